/** A selector finds the spans of a segment that may match. It must yield regularly, so as not to block the event loop. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import { PackPart } from '../../../src/query/vector/pack-part.ts';
import { compileSelector } from '../../../src/query/vector/selector.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { writePack } from '../../../src/store/packs/pack-writer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { ColumnCache } from '../../../src/store/segments/column-cache.ts';
import { Segment, SegmentReader } from '../../../src/store/segments/segment.ts';
import { encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { LogBuilder } from '../../store/packs/pack-fixtures.ts';

function createReader(resourceCount: number): SegmentReader {
  const span = { scope: 's', text: 'GET', startNs: 1, endNs: 2 };
  const spans = Array.from({ length: resourceCount }, (_, n) => ({ ...span, trace: n + 1, resource: `pod ${n}` }));
  const { entries } = new LogBuilder().appendBlock([encodeTestExport(spans)]);
  const pack = new Pack(runSync(writePack(entries, realCodec)), realCodec);
  const columns = new ColumnCache(limits.columnCacheBytesMin).beginScan();
  const openPack = function* (): Generator<void, Pack, void> {
    yield;
    return pack;
  };
  return new SegmentReader(new Segment(pack, pack), { openPack, columns });
}

function countYields(condition: SpanCondition, reader: SegmentReader): number {
  const job = Kernel.lend(function* (kernel) {
    return yield* compileSelector(condition)((yield* PackPart.open(kernel, reader)) as PackPart);
  });
  return [...job].length;
}

test('a selector yields between the operands of a long list', () => {
  const operands = Array.from({ length: 400 }, (_, n): SpanCondition => {
    return { kind: 'trace-id', id: Buffer.from(makeTraceId(n + 2)).toString('hex') };
  });
  expect(countYields({ kind: 'or', operands }, createReader(2))).toBeGreaterThanOrEqual(operands.length - 1);
});

test('a selector yields while it matches a pattern against many resources', () => {
  const condition: SpanCondition = { kind: 'attribute', key: null, test: { kind: 'pattern', pattern: '[a-z]+\\d' } };
  expect(countYields(condition, createReader(1_000))).toBeGreaterThanOrEqual(10);
});
