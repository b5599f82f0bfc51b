/** A selector finds the rows of a pack that may match. It must yield regularly, so as not to block the event loop. */
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { compilePackSelector } from '../../../src/query/filter/pack-selector.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { LogBuilder, packEntries } from '../../store/packs/pack-fixtures.ts';

function createPack(resourceCount: number): Pack {
  const span = { scope: 's', text: 'GET', startNs: 1, endNs: 2 };
  const spans = Array.from({ length: resourceCount }, (_, n) => ({ ...span, trace: n + 1, resource: `pod ${n}` }));
  return new Pack(packEntries(new LogBuilder().appendBlock([encodeTestExport(spans)]).entries), realCodec);
}

const countYields = (condition: SpanCondition, pack: Pack): number => [...compilePackSelector(condition)(pack)].length;

test('a selector yields between the operands of a long list', () => {
  const operands = Array.from({ length: 400 }, (_, n): SpanCondition => {
    return { kind: 'trace-id', id: Buffer.from(makeTraceId(n + 1)).toString('hex') };
  });
  expect(countYields({ kind: 'or', operands }, createPack(2))).toBeGreaterThanOrEqual(operands.length - 1);
});

test('a selector yields while it matches a pattern against many resources', () => {
  const condition: SpanCondition = { kind: 'attribute', key: null, test: { kind: 'pattern', pattern: '[a-z]+\\d' } };
  expect(countYields(condition, createPack(1_000))).toBeGreaterThanOrEqual(10);
});
