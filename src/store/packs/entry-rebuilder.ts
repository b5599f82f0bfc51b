/**
 * Rebuilds the log entries of a pack (rule P1 in docs/protocol.md). A block is assembled, compressed and summarized
 * again, and must then match the payload hash of its entry. Another version of zstd can compress the same frames
 * differently. Such a block is accepted if its uncompressed frames match their checksum, and gets the rewrite mark of
 * rule J7. So does a block whose stored summary did not match its spans.
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import { encodeBlock, toBigInt, type Uint64 } from '../blocks/block-encoding.ts';
import { encodeSummary } from '../blocks/block-summary.ts';
import { FingerprintTable } from '../blocks/fingerprint.ts';
import { type ClosedFrame, encodeScopes } from '../blocks/frame-writer.ts';
import { type BlockScope, getScope } from '../blocks/scope-table.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { hashPayload } from '../log/entry.ts';
import { toDataView } from '../record.ts';
import type { BlockMetadata } from './entry-table.ts';
import { FieldBuffer } from './field-buffer.ts';
import type { Pack } from './pack.ts';
import { PackedBlock } from './packed-block.ts';

/**
 * Receives each rebuilt frame. Its slices are raw[0, end), and `raw` is reused afterward. It may return bytes that
 * decompress to `raw`, which saves compressing the frame.
 */
export type FrameListener = (frame: {
  readonly frameIndex: number;
  readonly raw: Uint8Array;
  readonly end: number;
  readonly firstRow: number;
  readonly scopes: readonly BlockScope[];
}) => Uint8Array | void;

/** Reuses its buffers, so its jobs must not overlap. */
export class EntryRebuilder {
  readonly #codec: Codec;
  readonly #summarizer = new Summarizer();
  readonly #frameBuffer = new FieldBuffer(limits.frameRawBytesTarget);

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  /** Like `rebuild`, for the entries [first, last]. */
  *rebuildRange(pack: Pack, first: LogIndex, last: LogIndex): Generator<void, Entry[], void> {
    const entries: Entry[] = [];
    for (let index = first; index <= last; index = asIndex(index + 1)) entries.push(yield* this.rebuild(pack, index));
    return entries;
  }

  /** Yields after each frame. `index` must be in the pack. Throws `CorruptionError`. */
  *rebuild(pack: Pack, index: LogIndex, onFrame?: FrameListener): Generator<void, Entry, void> {
    const tableEntry = (yield* pack.readEntryTable())[index - pack.first];
    if (tableEntry === undefined) throw new RangeError(`entry ${index} is not in the pack`);
    if ('payload' in tableEntry) return tableEntry;
    const { block: metadata, ...header } = tableEntry;
    const block = PackedBlock.open(pack, index) ?? pack.throwCorrupt(`block ${index} has no frames`);
    const { payload, contentChecksum } = yield* this.#rebuildBlock(block, metadata, onFrame);
    const payloadHash = hashPayload(payload);
    if (payloadHash === (header.rewritten ?? header).payloadHash) return { ...header, payload };
    if (contentChecksum() !== metadata.contentChecksum)
      pack.throwCorrupt(`the spans of entry ${index} do not match their checksum`);
    return { ...header, payload, rewritten: { payloadHash, cleanTo: header.rewritten?.cleanTo ?? emptyLog.index } };
  }

  *#rebuildBlock(
    block: PackedBlock,
    metadata: BlockMetadata,
    onFrame: FrameListener | undefined,
  ): Generator<void, { readonly payload: Uint8Array; readonly contentChecksum: () => number }, void> {
    const codec = this.#codec;
    const frame = this.#frameBuffer;
    const scopes = metadata.scopeNumbers.map((number) => getScope(block.scopes, number));
    const scopeIds = new Map(metadata.scopeNumbers.map((number, id) => [number, id]));
    const summarizer = metadata.summary === null ? null : this.#summarizer;
    if (metadata.summary !== null) summarizer?.begin(metadata.summary.blockTimeMs, metadata.summary.format);
    const traces = new FingerprintTable();
    const closedFrames: ClosedFrame[] = [];
    const sliceTraces: number[] = [];
    const sliceLengths: number[] = [];
    for (let frameIndex = 0; frameIndex < block.frameCount; frameIndex += 1) {
      frame.length = 0;
      const { fingerprints, ends } = block.writeFrame(frameIndex, frame, scopeIds);
      for (const [slice, fingerprint] of fingerprints.entries()) {
        sliceTraces.push(traces.add(fingerprint));
        sliceLengths.push((ends[slice] as number) - (ends[slice - 1] ?? 0));
      }
      const end = frame.length;
      if (frameIndex === block.frameCount - 1) {
        const encodedScopes = encodeScopes(scopes);
        frame.reserve(encodedScopes.length);
        frame.putBytes(encodedScopes, 0, encodedScopes.length);
      }
      const raw = frame.bytes.subarray(0, frame.length);
      summarizer?.add(raw, end, scopes);
      const firstRow = block.getRows(frameIndex).start;
      const compressed = onFrame?.({ frameIndex, raw, end, scopes, firstRow }) ?? codec.compress(raw);
      closedFrames.push({ rawBytes: raw.length, compressed, sliceCount: ends.length });
      yield;
    }
    const rows = block.getRows();
    const [minStartUnixNano, maxEndUnixNano] = getBlockTimeRange(block, metadata);
    const payload = encodeBlock({
      ...metadata,
      minStartUnixNano,
      maxEndUnixNano,
      spanCount: rows.end - rows.start,
      traces,
      frames: { closedFrames, sliceTraces, sliceLengths },
      extraSections: [
        ...(summarizer === null ? [] : encodeSummary(summarizer.finish(), codec)),
        ...metadata.otherSections,
      ],
    });
    const contentChecksum = (): number =>
      closedFrames.reduce((sum, { compressed, rawBytes }) => crc32(codec.decompress(compressed, rawBytes), sum), 0);
    return { payload, contentChecksum };
  }
}

export function getBlockTimeRange(
  block: PackedBlock,
  { timeRange }: BlockMetadata,
): [minStartNs: bigint, maxEndNs: bigint] {
  if (timeRange !== null) return [toDataView(timeRange).getBigUint64(0), toDataView(timeRange).getBigUint64(8)];
  const { pack } = block;
  const { startTimes, endTimes, rowShape } = pack.rows;
  const { start, end } = block.getRows();
  const [minStart, maxEnd] = [
    { high: 0xffff_ffff, low: 0xffff_ffff },
    { high: 0, low: 0 },
  ];
  for (let row = start; row < end; row += 1) {
    if (pack.isVerbatim(rowShape[row] as number)) continue;
    if (compareTime(startTimes, row, minStart) < 0) assignTime(minStart, startTimes, row);
    if (compareTime(endTimes, row, maxEnd) > 0) assignTime(maxEnd, endTimes, row);
  }
  return [toBigInt(minStart), toBigInt(maxEnd)];
}

const compareTime = (times: Uint32Array, row: number, { high, low }: Uint64): number =>
  (times[2 * row + 1] as number) - high || (times[2 * row] as number) - low;

function assignTime(target: { high: number; low: number }, times: Uint32Array, row: number): void {
  target.high = times[2 * row + 1] as number;
  target.low = times[2 * row] as number;
}
