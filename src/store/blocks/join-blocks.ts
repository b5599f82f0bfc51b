/**
 * Joins small blocks, of several nodes, to one: every node then indexes and stores one block instead of several. The joined
 * block keeps the ids of all of them, so the node that built one still finds it in its log (rule C2).
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import { digestBytes } from '../../platform/digest.ts';
import { CorruptionError } from '../storage-errors.ts';
import { getUint64, toHex, setUint64, toDataView } from '../record.ts';
import { encodeBlock, type Uint64 } from './block-encoding.ts';
import { blockIdFrom, blockIdOf, headerAt, sectionHeadBytes, sectionTags } from './block-format.ts';
import { BlockReader, type Slice } from './block-reader.ts';
import { FingerprintTable } from './fingerprint.ts';
import { FrameWriter } from './frame-writer.ts';
import { none, ScopeTable } from './scope-table.ts';
import { SpanCursor } from './span-cursor.ts';

/** The boot id, and the counter. */
const idBytes = digestBytes + 8;

/** A slice of one of the blocks, with the new numbers of its scopes. */
interface NumberedSlice extends Slice {
  readonly numbers: readonly number[];
}

export class BlockJoiner {
  readonly #codec: Codec;
  readonly #room = Buffer.allocUnsafeSlow(limits.frameRawBytesTarget);

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  /**
   * The blocks as one, with their spans regrouped by trace. null if they do not fit into one frame: then joining them saves
   * nothing. Also null if one of them cannot be read: a node that builds such blocks must not stop its leader.
   */
  join(payloads: readonly Uint8Array[]): Uint8Array | null {
    try {
      return this.#join(payloads);
    } catch (error) {
      if (error instanceof CorruptionError) return null;
      throw error;
    }
  }

  #join(payloads: readonly Uint8Array[]): Uint8Array | null {
    // Blocks that are too large even before they are decompressed need not be opened.
    if (payloads.reduce((sum, { length }) => sum + length, 0) > limits.frameRawBytesTarget) return null;
    const readers = payloads.map((payload) => new BlockReader(payload, this.#codec));
    const rawBytes = readers.reduce((sum, { rawBytes: bytes }) => sum + bytes, 0);
    if (rawBytes > limits.frameRawBytesTarget || readers.some(({ frameCount }) => frameCount > 1)) return null;
    const [scopes, traces] = [new ScopeTable(), new FingerprintTable()];
    const slices: NumberedSlice[][] = [];
    for (const reader of readers) {
      const numbers = reader.scopes.map((scope) => {
        const known = scopes.find(scope);
        return known === none ? scopes.add(scope) : known;
      });
      for (const slice of reader.slices()) (slices[traces.add(slice.fingerprint)] ??= []).push({ ...slice, numbers });
    }
    const frames = new FrameWriter(this.#codec, limits.frameRawBytesTarget, this.#room);
    for (const [trace, ofTrace] of slices.entries()) {
      for (const slice of ofTrace) copySpans(slice, frames);
      frames.endSlice(trace);
    }
    frames.finish(scopes.scopes);
    const headers = payloads.map((payload) => toDataView(payload));
    const exportList = Buffer.concat(readers.map((reader) => reader.exportList));
    const [first] = headers as [DataView, ...DataView[]];
    return encodeBlock({
      bootId: toHex(new Uint8Array(first.buffer, first.byteOffset + headerAt.bootId, digestBytes)),
      counter: getUint64(first, headerAt.counter),
      spanCount: headers.reduce((sum, header) => sum + header.getUint32(headerAt.spanCount), 0),
      minStart: extreme(headers, headerAt.minStart, (one, other) => one < other),
      maxEnd: extreme(headers, headerAt.maxEnd, (one, other) => one > other),
      traces,
      frames,
      more: [
        [sectionTags.joined, encodeIds(payloads.slice(1))],
        ...(exportList.length === 0 ? [] : [[sectionTags.exports, exportList] as const]),
      ],
    });
  }
}

function copySpans({ raw, start, end, numbers }: NumberedSlice, frames: FrameWriter): void {
  const source = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
  for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
    const scope = numbers[cursor.scope];
    if (scope === undefined) throw new CorruptionError('a block', 'a span has no part');
    frames.span(scope, source, cursor.start, cursor.end);
  }
}

function extreme(headers: readonly DataView[], at: number, isBetter: (one: bigint, other: bigint) => boolean): Uint64 {
  const values = headers.map((header) => header.getBigUint64(at));
  const best = values.reduce((found, value) => (isBetter(value, found) ? value : found));
  return { high: Number(best >> 32n), low: Number(best & 0xffff_ffffn) };
}

function encodeIds(payloads: readonly Uint8Array[]): Uint8Array {
  const section = new Uint8Array(payloads.length * idBytes);
  for (const [number, payload] of payloads.entries()) {
    section.set(payload.subarray(headerAt.bootId, headerAt.bootId + digestBytes), number * idBytes);
    setUint64(toDataView(section), number * idBytes + digestBytes, getUint64(toDataView(payload), headerAt.counter));
  }
  return section;
}

/** The ids of the blocks that were joined to this one, its own first. Throws `DamagedError` when it is no block. */
export function blockIdsOf(payload: Uint8Array): string[] {
  const ids = [blockIdOf(payload)];
  const view = toDataView(payload);
  const directoryEnd = headerAt.end + view.getUint32(headerAt.directoryBytes);
  let at: number = headerAt.end;
  while (at + sectionHeadBytes <= directoryEnd) {
    const start = at + sectionHeadBytes;
    const end = start + view.getUint32(at + 1);
    if (view.getUint8(at) === sectionTags.joined) {
      for (let id = start; id + idBytes <= end; id += idBytes)
        ids.push(blockIdFrom(toHex(payload.subarray(id, id + digestBytes)), getUint64(view, id + digestBytes)));
    }
    at = end;
  }
  return ids;
}
