/** The caches of decoded names and of match results must never confuse two tenants or two writers. */
import { expect, test } from 'vitest';
import { readProvenance, readTenant, withProvenance } from '../../../src/otlp/provenance.ts';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import { everySpan, type SpanCondition } from '../../../src/query/language/query.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';

const emptyScope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };
const createScope = (tenant: string, writer: string | null): BlockScope =>
  withProvenance([emptyScope], { tenant, writer })[0] as BlockScope;
const equals = (kind: 'tenant' | 'writer', text: string): SpanCondition => ({ kind, test: { kind: 'equals', text } });

test('reads back the tenant and writer when there are more names than the caches hold', () => {
  const provenances = Array.from({ length: 5_000 }, (_, index) => ({
    tenant: `t${index >> 1}`,
    writer: index % 2 === 0 ? null : `w${index}`,
  }));
  // These two names have the same hash.
  provenances.push({ tenant: 'Aa', writer: null }, { tenant: 'BB', writer: null });
  const repeated = [...provenances, ...provenances.toReversed()];
  expect(repeated.map(({ tenant, writer }) => readProvenance(createScope(tenant, writer)))).toEqual(repeated);
});

test.each<[string, string[], SpanCondition, string]>([
  ['no condition', ['a', 'default'], everySpan, 'a/x a/y default/x'],
  ['no tenants', [], everySpan, ''],
  ['a tenant', ['a', 'b'], equals('tenant', 'b'), 'b/x'],
  ['a hidden tenant', ['a'], equals('tenant', 'b'), ''],
  ['a negated writer', ['a', 'b'], { kind: 'not', operands: equals('writer', 'y') }, 'a/x b/x'],
  ['a nested writer', ['a', 'b'], { kind: 'or', operands: [equals('writer', 'y')] }, 'a/y'],
  ['a nested set', ['a', 'b'], { kind: 'not', operands: { kind: 'tenant-set', tenants: new Set('a') } }, 'b/x'],
])('distinguishes scopes that differ only in tenant and writer, given %s', (_, tenants, condition, expected) => {
  const visibility = Visibility.forClient({ tenants: new Set(tenants), services: null });
  const matcher = compileSpanCondition(visibility.restrictSpans(condition));
  const scopes = [createScope('a', 'x'), createScope('b', 'x'), createScope('a', 'y'), createScope('default', 'x')];
  const matches = scopes.filter((scope) => matcher.forScope(scope).verdict !== 'none');
  expect(matches.map((scope) => `${readTenant(scope)}/${readProvenance(scope).writer}`).join(' ')).toBe(expected);
});
