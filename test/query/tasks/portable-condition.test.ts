import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getPrimarySpanCondition } from '../../../src/query/language/query-rewrites.ts';
import { everySpan, matchAttribute, type SpanCondition } from '../../../src/query/language/query.ts';
import { includePlaceholderSpans } from '../../../src/query/language/record-condition.ts';
import { fromPortableCondition, toPortableCondition } from '../../../src/query/tasks/portable-condition.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { toCandidateCondition } from '../../../src/query/traceql/translate.ts';

const fromTraceql = (source: string): SpanCondition =>
  getPrimarySpanCondition(toCandidateCondition(parseTraceql(source).spans));
const prefixLimit = { workFactor: 1, onUndecided: () => true };

test.each<[string, boolean, SpanCondition]>([
  ['a native query', true, getPrimarySpanCondition(parseQuery('service:shop url!=/a+/ amount>5').traces)],
  ['a deletion', true, getPrimarySpanCondition(includePlaceholderSpans(parseQuery('user=ada').traces))],
  ['TraceQL', true, fromTraceql('{ span.url =~ ".*orders.*" && .a + 1 > .b || event:name = "retry" }')],
  [
    'a long chain',
    true,
    Array.from({ length: 10_000 }).reduce<SpanCondition>((operands) => ({ kind: 'not', operands }), everySpan),
  ],
  ['a closure', false, { kind: 'predicate', operands: everySpan, passes: () => false, projection: {} }],
  ['a pattern with a callback', false, matchAttribute('url', { kind: 'pattern', pattern: 'a+', prefixLimit })],
])('%s can be sent to a worker (exact: %s)', (_, isExact, condition) => {
  const portable = toPortableCondition(condition);
  expect(portable.isExact).toBe(isExact);
  expect(toPortableCondition(fromPortableCondition(structuredClone(portable)))).toMatchObject({ ...portable });
});
