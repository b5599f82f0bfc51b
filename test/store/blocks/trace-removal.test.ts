/** Removing deleted traces from stored blocks must preserve everything else. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { setLocalBlockId, readLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { BlockMerger, readAllBlockIds } from '../../../src/store/blocks/block-merger.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { type TraceSet, removeTracesSync } from '../../../src/store/blocks/trace-removal.ts';
import { anyExports, encodeTestExport, type TestSpan, decodeSliceSpans, makeTraceId } from '../export-fixtures.ts';

/** The set also matches the fingerprints of `collidingTraces`, but not their IDs, to simulate a collision. */
function createTraceSet(traces: readonly number[], collidingTraces: readonly number[] = []): TraceSet {
  const ids = new Set(traces.map((trace) => Buffer.from(makeTraceId(trace)).toString('hex')));
  const fingerprints = new Set([...traces, ...collidingTraces].map((trace) => computeFingerprint(makeTraceId(trace))));
  return {
    has: (bytes, offset) => ids.has(Buffer.from(bytes.subarray(offset, offset + 16)).toString('hex')),
    hasFingerprint: (fingerprint) => fingerprints.has(fingerprint),
  };
}

/** Uses small frames by default, so that a block has several. */
function buildBlock(exports: readonly (readonly TestSpan[])[], frameRawBytesTarget = 1_000): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
  for (const spans of exports) {
    const request = encodeTestExport(spans);
    builder.add(request, walkExportSync(request, limits));
  }
  return builder.seal(7, 1_000, 2).payload;
}

const readSpans = (payload: Uint8Array): string[] =>
  [...new BlockReader(payload, realCodec).slices()]
    .flatMap((slice) => decodeSliceSpans(slice))
    .map((span) => JSON.stringify(span));

const removeTraces = (payload: Uint8Array, traces: readonly number[]): Uint8Array =>
  removeTracesSync(payload, createTraceSet(traces, [6]), realCodec);

const anyTraces = fc.subarray([1, 2, 3, 4, 5]);

test("keeps the spans of all other traces in order, with the block's ID and export list and a valid summary", async () => {
  await fc.assert(
    fc.property(anyExports, anyTraces, (exports, traces) => {
      fc.pre(exports.length > 0);
      const before = buildBlock(exports);
      const after = removeTraces(before, traces);
      const isKept = (span: string): boolean => !traces.includes((JSON.parse(span) as TestSpan).trace);
      const remaining = readSpans(before).filter(isKept);
      expect(readSpans(after)).toEqual(remaining);
      expect(after === before).toBe(remaining.length === exports.flat().length);
      const [reader, originalReader] = [new BlockReader(after, realCodec), new BlockReader(before, realCodec)];
      reader.verifyFrames();
      expect(reader.header).toMatchObject({ id: originalReader.header.id, spanCount: remaining.length });
      expect(reader.header.traceCount).toBe(new Set(reader.fingerprints()).size);
      expect(reader.exportList).toEqual(originalReader.exportList);
      expect(reader.hasSummary).toBe(originalReader.hasSummary);
      expect(runSync(reader.verifySummary(new Summarizer()))).toBe(true);
    }),
    { numRuns: 30 },
  );
});

test('removing traces in several steps produces the same bytes as removing them at once', async () => {
  await fc.assert(
    fc.property(anyExports, anyTraces, anyTraces, (exports, firstTraces, secondTraces) => {
      fc.pre(exports.length > 0);
      const block = buildBlock(exports);
      const inOneStep = removeTraces(block, [...firstTraces, ...secondTraces]);
      expect(Buffer.compare(removeTraces(removeTraces(block, firstTraces), secondTraces), inOneStep)).toBe(0);
      expect(removeTraces(inOneStep, firstTraces)).toBe(inOneStep);
    }),
    { numRuns: 30 },
  );
});

const makeSpan = (trace: number, resource: string): TestSpan => ({
  ...{ trace, resource, scope: `scope of ${resource}`, text: `text of ${resource}`.repeat(20), startNs: 1, endNs: 2 },
});

test('also removes resources and scopes that only the removed traces used', () => {
  const block = buildBlock([[makeSpan(1, 'kept')], [makeSpan(2, 'gone')], [makeSpan(3, 'kept')]], 100);
  const after = removeTraces(block, [2]);
  const reader = new BlockReader(after, realCodec);
  const raw = Array.from({ length: reader.frameCount }, (_, frame) => Buffer.from(reader.frame(frame).raw));
  expect(Buffer.concat(raw).includes('gone')).toBe(false);
  expect(Buffer.concat(raw).includes('kept')).toBe(true);
  const summary = reader.getSummary(new Summarizer(), 0);
  expect(summary.spanCounts.reduce((sum, spans) => sum + spans, 0)).toBe(2);
});

test('a block with no spans left is readable and keeps its block IDs', () => {
  const localBlock = buildBlock([[makeSpan(1, 'gone')]]);
  const localId = { origin: 'cd'.repeat(8), start: 3, number: 4 };
  setLocalBlockId(localBlock, localId);
  const empty = removeTraces(localBlock, [1]);
  expect(readSpans(empty)).toEqual([]);
  expect(readLocalBlockId(empty)).toEqual(localId);
  const merged =
    new BlockMerger(realCodec).merge([localBlock, buildBlock([[makeSpan(2, 'kept')]])]) ??
    expect.fail('the blocks were not merged');
  expect(readAllBlockIds(removeTraces(merged, [1, 2]))).toEqual(readAllBlockIds(merged));
});
