/** Merging small blocks from several nodes into one (rules C1 and C2 in docs/protocol.md). */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder, type SealedBlock } from '../../../src/store/blocks/block-builder.ts';
import { readBlockHeader } from '../../../src/store/blocks/block-format.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BlockMerger, readAllBlockIds } from '../../../src/store/blocks/block-merger.ts';
import { anyExports, encodeTestExport, type TestSpan, decodeSliceSpans } from '../export-fixtures.ts';

const merger = new BlockMerger(realCodec);

/** Builds one block per export, each as if on a different node. */
const buildBlocks = (exports: readonly (readonly TestSpan[])[]): SealedBlock[] =>
  exports.map((spans, node) => {
    const request = encodeTestExport(spans);
    const builder = new BlockBuilder({ codec: realCodec, bootId: `${node}`.padStart(32, 'a') });
    builder.add(request, walkExportSync(request, limits));
    return builder.seal(7 + node, 0);
  });

/** Returns the sorted spans of the blocks, keyed by trace fingerprint. */
function groupSpansByTrace(payloads: readonly Uint8Array[]): Map<number, string[]> {
  const byTrace = new Map<number, string[]>();
  for (const payload of payloads)
    for (const slice of new BlockReader(payload, realCodec).slices())
      byTrace.set(slice.fingerprint, [
        ...(byTrace.get(slice.fingerprint) ?? []),
        ...decodeSliceSpans(slice).map((span) => JSON.stringify(span)),
      ]);
  for (const spans of byTrace.values()) spans.sort();
  return byTrace;
}

test('a merged block has the same spans under the same traces, and keeps all block IDs', async () => {
  await fc.assert(
    fc.property(anyExports, (exports) => {
      fc.pre(exports.length > 0);
      const blocks = buildBlocks(exports);
      const payloads = blocks.map(({ payload }) => payload);
      const merged = merger.merge(payloads) ?? expect.fail('the blocks were not merged');
      const reader = new BlockReader(merged, realCodec);
      expect(groupSpansByTrace([merged])).toEqual(groupSpansByTrace(payloads));
      expect(new Set(reader.fingerprints()).size).toBe([...reader.fingerprints()].length);
      expect(readAllBlockIds(merged)).toEqual(blocks.map(({ id }) => id));
      const headers = payloads.map((payload) => readBlockHeader(payload));
      const minStartNs = headers
        .map(({ minStartUnixNano }) => minStartUnixNano)
        .toSorted((a, b) => (a < b ? -1 : 1))[0];
      const maxEndNs = headers.map(({ maxEndUnixNano }) => maxEndUnixNano).toSorted((a, b) => (a > b ? -1 : 1))[0];
      expect(reader.header).toMatchObject({
        spanCount: exports.flat().length,
        traceCount: groupSpansByTrace(payloads).size,
        minStartUnixNano: minStartNs,
        maxEndUnixNano: maxEndNs,
      });
    }),
  );
});

test('does not merge blocks that exceed one frame together', () => {
  const text = 'x'.repeat(limits.frameRawBytesTarget * 0.6);
  const span: TestSpan = { trace: 1, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 };
  const payloads = buildBlocks([[span], [span]]).map(({ payload }) => payload);
  expect(merger.merge(payloads)).toBeNull();
  expect(payloads.map((payload) => readAllBlockIds(payload).length)).toEqual([1, 1]);
});

test('returns null for a corrupt block, so that its sender cannot crash the leader', () => {
  const span: TestSpan = { trace: 1, resource: 'r', scope: 's', text: 'x', startNs: 1, endNs: 2 };
  const payloads = buildBlocks([[span], [span]]).map(({ payload }) => payload);
  const corrupt = payloads[1] as Uint8Array;
  corrupt[corrupt.length - 1] = (corrupt.at(-1) as number) ^ 1;
  expect(merger.merge(payloads)).toBeNull();
});
