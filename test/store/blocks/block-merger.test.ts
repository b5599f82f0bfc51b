/** Small blocks of several nodes, joined to one (rules C1, C2). */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder, type SealedBlock } from '../../../src/store/blocks/block-builder.ts';
import { readBlockHeader } from '../../../src/store/blocks/block-format.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BlockMerger, readAllBlockIds } from '../../../src/store/blocks/block-merger.ts';
import { anyExports, exportOf, type SpanText, spansInSlices } from '../exports.ts';

const joiner = new BlockMerger(realCodec);

/** One block for each export, each of another node. */
const blocksOf = (exports: readonly (readonly SpanText[])[]): SealedBlock[] =>
  exports.map((spans, node) => {
    const request = exportOf(spans);
    const builder = new BlockBuilder({ codec: realCodec, bootId: `${node}`.padStart(32, 'a') });
    builder.add(request, walkExportSync(request, limits));
    return builder.seal(7 + node, 0);
  });

/** The spans of every slice, by trace. */
function spansOf(payloads: readonly Uint8Array[]): Map<number, string[]> {
  const byTrace = new Map<number, string[]>();
  for (const payload of payloads)
    for (const slice of new BlockReader(payload, realCodec).slices())
      byTrace.set(slice.fingerprint, [
        ...(byTrace.get(slice.fingerprint) ?? []),
        ...spansInSlices(slice).map((span) => JSON.stringify(span)),
      ]);
  for (const spans of byTrace.values()) spans.sort();
  return byTrace;
}

test('hold the same spans under the same traces, and name all blocks', () => {
  fc.assert(
    fc.property(anyExports, (exports) => {
      fc.pre(exports.length > 0);
      const blocks = blocksOf(exports);
      const payloads = blocks.map(({ payload }) => payload);
      const joined = joiner.merge(payloads) ?? expect.fail('the blocks are small');
      const reader = new BlockReader(joined, realCodec);
      expect(spansOf([joined])).toEqual(spansOf(payloads));
      expect(new Set(reader.fingerprints()).size).toBe([...reader.fingerprints()].length);
      expect(readAllBlockIds(joined)).toEqual(blocks.map(({ id }) => id));
      const headers = payloads.map((payload) => readBlockHeader(payload));
      const least = headers.map(({ minStartUnixNano }) => minStartUnixNano).toSorted((a, b) => (a < b ? -1 : 1))[0];
      const most = headers.map(({ maxEndUnixNano }) => maxEndUnixNano).toSorted((a, b) => (a > b ? -1 : 1))[0];
      expect(reader.header).toMatchObject({
        spanCount: exports.flat().length,
        traceCount: spansOf(payloads).size,
        minStartUnixNano: least,
        maxEndUnixNano: most,
      });
    }),
  );
});

test('are left apart when they do not fit into one frame', () => {
  const text = 'x'.repeat(limits.frameRawBytesTarget * 0.6);
  const span: SpanText = { trace: 1, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 };
  const payloads = blocksOf([[span], [span]]).map(({ payload }) => payload);
  expect(joiner.merge(payloads)).toBeNull();
  expect(payloads.map((payload) => readAllBlockIds(payload).length)).toEqual([1, 1]);
});

test('are left apart when one of them cannot be read: its builder must not stop the leader', () => {
  const span: SpanText = { trace: 1, resource: 'r', scope: 's', text: 'x', startNs: 1, endNs: 2 };
  const payloads = blocksOf([[span], [span]]).map(({ payload }) => payload);
  const damaged = payloads[1] as Uint8Array;
  damaged[damaged.length - 1] = (damaged.at(-1) as number) ^ 1;
  expect(joiner.merge(payloads)).toBeNull();
});
