/** Traces are taken out of stored blocks, and all else stays (deletion). */
import fc from 'fast-check';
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
import { type TraceSet, withoutTraces } from '../../../src/store/blocks/trace-removal.ts';
import { anyExports, exportOf, type SpanText, spansInSlices, traceIdOf } from '../exports.ts';

/** `alsoSuspects`: traces that share a fingerprint with one of them. */
function setOf(traces: readonly number[], alsoSuspects: readonly number[] = []): TraceSet {
  const ids = new Set(traces.map((trace) => Buffer.from(traceIdOf(trace)).toString('hex')));
  const fingerprints = new Set([...traces, ...alsoSuspects].map((trace) => computeFingerprint(traceIdOf(trace))));
  return {
    has: (bytes, at = 0) => ids.has(Buffer.from(bytes.subarray(at, at + 16)).toString('hex')),
    hasFingerprint: (fingerprint) => fingerprints.has(fingerprint),
  };
}

/** Small frames, so that a block has several. */
function blockOf(exports: readonly (readonly SpanText[])[], frameRawBytesTarget = 1_000): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
  for (const spans of exports) {
    const request = exportOf(spans);
    builder.add(request, walkExportSync(request, limits));
  }
  return builder.seal(7, 1_000, 2).payload;
}

const spansOf = (payload: Uint8Array): string[] =>
  [...new BlockReader(payload, realCodec).slices()]
    .flatMap((slice) => spansInSlices(slice))
    .map((span) => JSON.stringify(span));

const without = (payload: Uint8Array, traces: readonly number[]): Uint8Array =>
  withoutTraces(payload, setOf(traces, [6]), realCodec);

const anyTraces = fc.subarray([1, 2, 3, 4, 5]);

test('a block keeps exactly the spans of all other traces, in their order, and its names, exports and summary', () => {
  fc.assert(
    fc.property(anyExports, anyTraces, (exports, traces) => {
      fc.pre(exports.length > 0);
      const before = blockOf(exports);
      const after = without(before, traces);
      const isKept = (span: string): boolean => !traces.includes((JSON.parse(span) as SpanText).trace);
      const kept = spansOf(before).filter(isKept);
      expect(spansOf(after)).toEqual(kept);
      expect(after === before).toBe(kept.length === exports.flat().length);
      const [reader, was] = [new BlockReader(after, realCodec), new BlockReader(before, realCodec)];
      reader.verifyFrames();
      expect(reader.header).toMatchObject({ id: was.header.id, spanCount: kept.length });
      expect(reader.header.traceCount).toBe(new Set(reader.fingerprints()).size);
      expect(reader.exportList).toEqual(was.exportList);
      expect(reader.hasSummary).toBe(was.hasSummary);
      expect(runSync(reader.verifySummary(new Summarizer()))).toBe(true);
    }),
    { numRuns: 30 },
  );
});

test('traces can be taken out in any parts: the bytes are the same', () => {
  fc.assert(
    fc.property(anyExports, anyTraces, anyTraces, (exports, some, others) => {
      fc.pre(exports.length > 0);
      const block = blockOf(exports);
      const atOnce = without(block, [...some, ...others]);
      expect(Buffer.compare(without(without(block, some), others), atOnce)).toBe(0);
      expect(without(atOnce, some)).toBe(atOnce);
    }),
    { numRuns: 30 },
  );
});

const spanOf = (trace: number, resource: string): SpanText => ({
  ...{ trace, resource, scope: `scope of ${resource}`, text: `text of ${resource}`.repeat(20), startNs: 1, endNs: 2 },
});

test('nothing is left of what only these traces had, also in their resource and scope', () => {
  const block = blockOf([[spanOf(1, 'kept')], [spanOf(2, 'gone')], [spanOf(3, 'kept')]], 100);
  const after = without(block, [2]);
  const reader = new BlockReader(after, realCodec);
  const raw = Array.from({ length: reader.frameCount }, (_, frame) => Buffer.from(reader.frame(frame).raw));
  expect(Buffer.concat(raw).includes('gone')).toBe(false);
  expect(Buffer.concat(raw).includes('kept')).toBe(true);
  const summary = reader.summary(new Summarizer(), 0);
  expect(summary.spanCounts.reduce((sum, spans) => sum + spans, 0)).toBe(2);
});

test('a block without any spans left can be read, and keeps the names by which its nodes know it', () => {
  const own = blockOf([[spanOf(1, 'gone')]]);
  const name = { origin: 'cd'.repeat(8), start: 3, number: 4 };
  setLocalBlockId(own, name);
  const empty = without(own, [1]);
  expect(spansOf(empty)).toEqual([]);
  expect(readLocalBlockId(empty)).toEqual(name);
  const joined =
    new BlockMerger(realCodec).merge([own, blockOf([[spanOf(2, 'kept')]])]) ?? expect.fail('they are small');
  expect(readAllBlockIds(without(joined, [1, 2]))).toEqual(readAllBlockIds(joined));
});
