/** Building and reading blocks. Rules are defined in docs/protocol.md. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import type { Codec } from '../../../src/platform/codec.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { headerOffsets, readBlockId, readBlockHeader } from '../../../src/store/blocks/block-format.ts';
import { limits } from '../../../src/common/limits.ts';
import { BlockBuilder, type SealedBlock } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader, type SliceRange } from '../../../src/store/blocks/block-reader.ts';
import { CorruptionError, UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import { noId, ScopeTable } from '../../../src/store/blocks/scope-table.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { writeChecksum } from '../../../src/store/record.ts';
import { anyExports, encodeTestExport, type TestSpan, decodeSliceSpans, makeTraceId } from '../export-fixtures.ts';

const bootId = '0123456789abcdef'.repeat(2);
const walkLimits = { ...limits, spanBytesMax: 1 << 20 };
const targets = { blockRawBytesTarget: 3_000, frameRawBytesTarget: 600 };

/** Builds blocks from the exports, starting a new block whenever the current one is full. */
function buildBlocks(exports: readonly (readonly TestSpan[])[], options = targets): SealedBlock[] {
  const blocks: SealedBlock[] = [];
  let current = new BlockBuilder({ codec: realCodec, bootId, ...options });
  for (const spans of exports) {
    const request = encodeTestExport(spans);
    const walked = walkExportSync(request, walkLimits);
    let from = 0;
    for (;;) {
      from = current.add(request, walked, from);
      if (from === walked.spanCount) break;
      blocks.push(current.seal(blocks.length, 0));
      current = new BlockBuilder({ codec: realCodec, bootId, ...options });
    }
  }
  if (!current.isEmpty) blocks.push(current.seal(blocks.length, 0));
  return blocks;
}

const toSortedJson = (spans: readonly TestSpan[]): string[] => spans.map((span) => JSON.stringify(span)).toSorted();

const makeTraceSpans = (count: number, text = 'x'): TestSpan[] =>
  Array.from({ length: count }, (_, number) => ({
    trace: 1,
    resource: 'r',
    scope: 's',
    text: `${number} ${text}`,
    startNs: 5,
    endNs: 9,
  }));

const buildSingleBlock = (spans: readonly TestSpan[]): Uint8Array => {
  const [block] = buildBlocks([spans], { blockRawBytesTarget: 1e6, frameRawBytesTarget: 600 });
  if (block === undefined) throw new Error('no block was built');
  return block.payload;
};

const readTraceSlices = (reader: BlockReader, trace: number): SliceRange[] => [
  ...reader.traceSlices(computeFingerprint(makeTraceId(trace))),
];

describe('block', () => {
  test('returns every span exactly once under its trace, resource and scope, for any export and block boundaries', async () => {
    await fc.assert(
      fc.property(anyExports, (exports) => {
        const readers = buildBlocks(exports).map(({ payload }) => new BlockReader(payload, realCodec));
        const allSpans = exports.flat();
        for (const trace of new Set(allSpans.map((span) => span.trace))) {
          const slices = readers.flatMap((reader) => readTraceSlices(reader, trace));
          expect(toSortedJson(slices.flatMap(decodeSliceSpans))).toEqual(
            toSortedJson(allSpans.filter((span) => span.trace === trace)),
          );
        }
        expect(readers.reduce((sum, { header }) => sum + header.spanCount, 0)).toBe(allSpans.length);
      }),
      { numRuns: 60 },
    );
  });

  test('iterating over all slices returns every span, with the fingerprint of its trace', async () => {
    await fc.assert(
      fc.property(anyExports, (exports) => {
        const spans: TestSpan[] = [];
        for (const { payload } of buildBlocks(exports)) {
          const reader = new BlockReader(payload, realCodec);
          const fingerprints: number[] = [];
          for (const slice of reader.slices()) {
            fingerprints.push(slice.fingerprint);
            for (const span of decodeSliceSpans(slice)) {
              expect(computeFingerprint(makeTraceId(span.trace))).toBe(slice.fingerprint);
              spans.push(span);
            }
          }
          expect(fingerprints).toEqual([...reader.fingerprints()]);
          expect(new Set(fingerprints).size).toBe(reader.header.traceCount);
        }
        expect(toSortedJson(spans)).toEqual(toSortedJson(exports.flat()));
      }),
      { numRuns: 40 },
    );
  });

  test('the header contains the boot ID, counter, counts and time bounds', () => {
    const spans = [
      { trace: 1, resource: 'r', scope: 's', text: 'a', startNs: 70, endNs: 80 },
      { trace: 2, resource: 'r', scope: 's', text: 'b', startNs: 50, endNs: 60 },
      { trace: 1, resource: 'r', scope: 's', text: 'c', startNs: 60, endNs: 99 },
    ];
    const request = encodeTestExport(spans);
    const builder = new BlockBuilder({ codec: realCodec, bootId });
    builder.add(request, walkExportSync(request, walkLimits));
    const { id, payload, spanCount } = builder.seal(2 ** 33 + 7, 0);
    expect([id, spanCount]).toEqual([`${bootId}:8589934599`, 3]);
    expect(readBlockId(payload)).toBe(id);
    expect(readBlockHeader(payload)).toMatchObject({
      id,
      spanCount: 3,
      traceCount: 2,
      minStartUnixNano: 50n,
      maxEndUnixNano: 99n,
    });
  });

  test('several exports share a block, and the spans of a trace are adjacent', () => {
    const [block, ...others] = buildBlocks([makeTraceSpans(2, 'first'), makeTraceSpans(3, 'second')]);
    expect(others).toEqual([]);
    const slices = readTraceSlices(new BlockReader(block?.payload ?? new Uint8Array(0), realCodec), 1);
    expect(slices.map((slice) => decodeSliceSpans(slice).length)).toEqual([5]);
  });

  test('splits a large trace across frames of the target size, and keeps the resource of each span', () => {
    const frameBytes: number[] = [];
    const measuringCodec: Codec = {
      ...realCodec,
      compress: (raw) => {
        frameBytes.push(raw.length);
        return realCodec.compress(raw);
      },
    };
    const spans = makeTraceSpans(20, 'y'.repeat(100));
    const request = encodeTestExport(spans);
    const builder = new BlockBuilder({ codec: measuringCodec, bootId, frameRawBytesTarget: 600 });
    builder.add(request, walkExportSync(request, walkLimits));
    const slices = readTraceSlices(new BlockReader(builder.seal(1, 0).payload, realCodec), 1);
    expect(slices.length).toBeGreaterThan(3);
    // The last call compresses the summary.
    expect(Math.max(...frameBytes.slice(0, -1))).toBeLessThanOrEqual(600);
    expect(toSortedJson(slices.flatMap(decodeSliceSpans))).toEqual(toSortedJson(spans));
  });

  test('reads a multi-frame trace one frame per step', () => {
    const payload = buildSingleBlock(makeTraceSpans(40, 'y'.repeat(100)));
    let decompressedFrames = 0;
    const countingCodec = {
      ...realCodec,
      decompress: (frame: Uint8Array, rawBytes: number) => {
        decompressedFrames += 1;
        return realCodec.decompress(frame, rawBytes);
      },
    };
    const sliceIterator = new BlockReader(payload, countingCodec).traceSlices(computeFingerprint(makeTraceId(1)));
    for (
      let before = decompressedFrames, step = sliceIterator.next();
      step.done !== true;
      before = decompressedFrames, step = sliceIterator.next()
    ) {
      // The first step also decompresses the frame that holds the resources and scopes.
      expect(decompressedFrames - before).toBeLessThanOrEqual(before === 0 ? 2 : 1);
    }
    expect(decompressedFrames).toBeGreaterThan(5);
  });

  test('decompresses only the frames of the requested trace', () => {
    let decompressedFrames = 0;
    const countingCodec = {
      ...realCodec,
      decompress: (frame: Uint8Array, rawBytes: number) => {
        decompressedFrames += 1;
        return realCodec.decompress(frame, rawBytes);
      },
    };
    const spans = Array.from({ length: 30 }, (_, trace) => ({
      ...(makeTraceSpans(1, 'z'.repeat(90))[0] as TestSpan),
      trace: trace + 1,
    }));
    const reader = new BlockReader(buildSingleBlock(spans), countingCodec);
    expect(readTraceSlices(reader, 17)).toHaveLength(1);
    // The trace's frame, and the frame that holds the resources and scopes.
    expect(decompressedFrames).toBe(2);
    expect(readTraceSlices(reader, 999)).toEqual([]);
    expect(decompressedFrames).toBe(2);
  });

  test('deduplicates scopes that share a large resource, without copying the resource', () => {
    const scopes = 2_000;
    const resource = Buffer.alloc(500_000, 7);
    const groups = Array.from({ length: scopes }, (_, n) => ({
      resourceBytes: resource,
      scopeBytes: Buffer.of(n % 3),
    }));
    const table = new ScopeTable();
    const scopeIds = groups.map((group) => {
      const existing = table.find(group);
      return existing === noId ? table.add(group) : existing;
    });
    expect(new Set(scopeIds)).toEqual(new Set([0, 1, 2]));
    expect(table.scopes.map(({ resourceBytes }) => resourceBytes === resource)).toEqual([true, true, true]);
    // Resources are compared by content, not by identity.
    expect(table.find({ resourceBytes: Buffer.from(resource), scopeBytes: Buffer.of(1) })).toBe(1);
    expect(table.find({ resourceBytes: resource.subarray(1), scopeBytes: Buffer.of(1) })).toBe(noId);
  });

  test('a large resource with many identical scopes fits in one block', () => {
    const span = messageField(2, [bytesField(1, makeTraceId(1)), bytesField(2, 'spanspan')]);
    const scopes = Array.from({ length: 300 }, () => messageField(2, [bytesField(3, 's'), span]));
    const request = messageField(1, [bytesField(3, 'r'.repeat(1_000_000)), ...scopes]);
    const builder = new BlockBuilder({ codec: realCodec, bootId });
    const unbounded = { ...walkLimits, sharedRatioMax: Number.POSITIVE_INFINITY };
    expect(builder.add(request, walkExportSync(request, unbounded))).toBe(300);
    expect(builder.rawBytes).toBeLessThan(1_100_000);
  });

  test('stores a resource once, even if many traces and exports share it', () => {
    const spans = Array.from({ length: 20 }, (_, trace) => ({
      ...(makeTraceSpans(1)[0] as TestSpan),
      trace: trace + 1,
      resource: 'r'.repeat(500),
    }));
    const [block, ...others] = buildBlocks([spans, spans]);
    expect(others).toEqual([]);
    expect(block?.rawBytes).toBeLessThan(targets.blockRawBytesTarget);
  });

  test('a span larger than the target size gets its own block', () => {
    const blocks = buildBlocks([[...makeTraceSpans(3), ...makeTraceSpans(1, 'y'.repeat(5_000)), ...makeTraceSpans(3)]]);
    expect(blocks.map(({ spanCount }) => spanCount)).toEqual([3, 1, 3]);
  });

  test('detects any changed byte and any truncation as corruption', () => {
    const payload = buildSingleBlock(makeTraceSpans(20, 'y'.repeat(100)));
    const readAll = (bytes: Uint8Array) => () => new BlockReader(bytes, realCodec).verifyFrames();
    readAll(payload)();
    for (let offset = 0; offset < payload.length; offset += 1) {
      const flipped = payload.slice();
      flipped[offset] = (flipped[offset] ?? 0) ^ 0x10;
      expect(readAll(flipped)).toThrow(CorruptionError);
      expect(readAll(payload.subarray(0, offset))).toThrow(CorruptionError);
    }
  });

  test('reports a block of a newer version as unsupported, not corrupt (rule B4)', () => {
    const payload = buildSingleBlock(makeTraceSpans(1)).slice();
    const { firstFrameOffset } = readBlockHeader(payload);
    payload[headerOffsets.version] = 2;
    writeChecksum(payload.subarray(0, firstFrameOffset));
    expect(() => readBlockHeader(payload)).toThrow(UnsupportedFormatError);
  });

  test('skips an unknown section', () => {
    const payload = buildSingleBlock(makeTraceSpans(3));
    const { firstFrameOffset } = readBlockHeader(payload);
    // A section with the tag 200 and three bytes of content.
    const extra = Uint8Array.of(200, 0, 0, 0, 3, 1, 2, 3);
    const longer = new Uint8Array(payload.length + extra.length);
    longer.set(payload.subarray(0, firstFrameOffset));
    longer.set(extra, firstFrameOffset);
    longer.set(payload.subarray(firstFrameOffset), firstFrameOffset + extra.length);
    const view = new DataView(longer.buffer);
    view.setUint32(headerOffsets.directoryBytes, view.getUint32(headerOffsets.directoryBytes) + extra.length);
    writeChecksum(longer.subarray(0, firstFrameOffset + extra.length));
    expect(readTraceSlices(new BlockReader(longer, realCodec), 1).flatMap(decodeSliceSpans)).toHaveLength(3);
  });
});
