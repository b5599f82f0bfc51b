/**
 * Merges small blocks from several nodes into one, so that every node stores and indexes fewer blocks. The merged block
 * keeps all the original IDs, so the node that built each one can still find it in its log (rule C2 in
 * docs/protocol.md).
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import { CorruptionError } from '../storage-errors.ts';
import { encodeRecordCount, encodeBlock } from './block-encoding.ts';
import {
  type BlockHeader,
  blockIdBytes,
  findSection,
  headerOffsets,
  readBlockId,
  readBlockIdAt,
  readRecordCount,
  sectionTags,
  urlAddressFlag,
} from './block-format.ts';
import { BlockReader, type Slice } from './block-reader.ts';
import { FingerprintTable } from './fingerprint.ts';
import { FrameWriter } from './frame-writer.ts';
import { noId, ScopeTable } from './scope-table.ts';
import { SpanCursor } from './span-cursor.ts';

/** A slice of an input block, with the mapping from its scope IDs to those of the merged block. */
interface RemappedSlice extends Slice {
  readonly scopeIds: readonly number[];
}

export class BlockMerger {
  readonly #codec: Codec;
  readonly #frameBuffer = Buffer.allocUnsafeSlow(limits.frameRawBytesTarget);

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  /**
   * Returns one block with all spans regrouped by trace. Returns null if they do not fit into one frame, because
   * merging would then save nothing. Also returns null if a block is corrupt, because a faulty follower must not stop
   * the leader.
   */
  merge(payloads: readonly Uint8Array[]): Uint8Array | null {
    try {
      return this.#merge(payloads);
    } catch (error) {
      if (error instanceof CorruptionError) return null;
      throw error;
    }
  }

  #merge(payloads: readonly Uint8Array[]): Uint8Array | null {
    // Skip parsing if even the compressed blocks are too large.
    if (payloads.reduce((sum, { length }) => sum + length, 0) > limits.frameRawBytesTarget) return null;
    const readers = payloads.map((payload) => new BlockReader(payload, this.#codec));
    const rawBytes = readers.reduce((sum, { rawBytes: bytes }) => sum + bytes, 0);
    if (rawBytes > limits.frameRawBytesTarget || readers.some(({ frameCount }) => frameCount > 1)) return null;
    const [scopes, traces] = [new ScopeTable(), new FingerprintTable()];
    const slicesByTrace: RemappedSlice[][] = [];
    for (const reader of readers) {
      const scopeIds = reader.scopes.map((scope) => {
        const existingId = scopes.find(scope);
        return existingId === noId ? scopes.add(scope) : existingId;
      });
      for (const slice of reader.slices())
        (slicesByTrace[traces.add(slice.fingerprint)] ??= []).push({ ...slice, scopeIds });
    }
    const frames = new FrameWriter(this.#codec, limits.frameRawBytesTarget, this.#frameBuffer);
    for (const [trace, traceSlices] of slicesByTrace.entries()) {
      for (const slice of traceSlices) copySpans(slice, frames);
      frames.endSlice(trace);
    }
    frames.finish(scopes.scopes);
    const headers = readers.map(({ header }) => header);
    const exportList = Buffer.concat(readers.map((reader) => reader.exportList));
    const { bootId, counter } = headers[0] as BlockHeader;
    return encodeBlock({
      bootId,
      counter,
      flags: headers.some(({ flags }) => (flags & urlAddressFlag) !== 0) ? urlAddressFlag : 0,
      spanCount: headers.reduce((sum, { spanCount }) => sum + spanCount, 0),
      minStartUnixNano: headers.map((header) => header.minStartUnixNano).reduce((a, b) => (a < b ? a : b)),
      maxEndUnixNano: headers.map((header) => header.maxEndUnixNano).reduce((a, b) => (a > b ? a : b)),
      traces,
      frames,
      extraSections: [
        [sectionTags.mergedIds, encodeIds(payloads.slice(1))],
        ...(exportList.length === 0 ? [] : [[sectionTags.exports, exportList] as const]),
        ...encodeRecordCount(payloads.reduce((sum, payload) => sum + readRecordCount(payload), 0)),
      ],
    });
  }
}

function copySpans({ raw, start, end, scopeIds }: RemappedSlice, frames: FrameWriter): void {
  const source = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
  for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
    const scope = scopeIds[cursor.scope];
    if (scope === undefined) throw new CorruptionError('block', 'span references an unknown scope');
    frames.writeSpan(scope, source, cursor.start, cursor.end);
  }
}

const encodeIds = (payloads: readonly Uint8Array[]): Uint8Array =>
  Buffer.concat(payloads.map((payload) => payload.subarray(headerOffsets.bootId, headerOffsets.bootId + blockIdBytes)));

/**
 * Returns the block's ID, followed by the IDs of the blocks merged into it. Throws `CorruptionError` if the payload is
 * not a block.
 */
export function readAllBlockIds(payload: Uint8Array): string[] {
  const ids = [readBlockId(payload)];
  const section = findSection(payload, sectionTags.mergedIds);
  if (section === null) return ids;
  for (let offset = 0; offset + blockIdBytes <= section.length; offset += blockIdBytes)
    ids.push(readBlockIdAt(section, offset));
  return ids;
}
