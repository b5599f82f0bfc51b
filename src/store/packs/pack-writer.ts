/** Builds a pack from consecutive log entries. The result must pass `verifyPack` before it replaces them. */
import { KiB } from '../../common/units.ts';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { invariant } from '../../raft/invariant.ts';
import type { Entry } from '../../raft/types.ts';
import { headerOffsets } from '../blocks/block-format.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import { encodeScopes } from '../blocks/frame-writer.ts';
import { type BlockScope, noId, ScopeTable } from '../blocks/scope-table.ts';
import { getEntryStats } from '../log/entry.ts';
import { EntryTableWriter } from './entry-table.ts';
import { binaryStream, codesStream, lengthsStream, spanStreamCount, textsStream } from './pack-constants.ts';
import { encodePack } from './pack-format.ts';
import { PackWasm } from './pack-wasm.ts';

/**
 * These streams are cut between columns once a chunk has reached the given size. Larger chunks let similar columns
 * share matches, but a query must then decompress more. Codes use small chunks, because they compress better with an
 * entropy table for each column.
 */
const minChunkBytes = new Map([
  [lengthsStream, 8 * KiB],
  [textsStream, 32 * KiB],
  [binaryStream, 32 * KiB],
  [codesStream, 1 * KiB],
]);

/** Yields after each frame, column and chunk. Throws `CorruptionError` if a block is corrupt. */
export function* writePack(entries: readonly Entry[], codec: Codec): Generator<void, Uint8Array, void> {
  const [firstEntry, lastEntry] = [entries[0], entries.at(-1)];
  invariant(firstEntry !== undefined && lastEntry !== undefined, 'a pack must contain entries');
  const writer = new PackWriter(codec);
  for (const entry of entries) yield* writer.add(entry);
  return yield* writer.finish(firstEntry, lastEntry);
}

class PackWriter {
  readonly #codec: Codec;
  readonly #instance = PackWasm.acquire();
  readonly #entryTable = new EntryTableWriter();
  readonly #scopes = new ScopeTable();
  #entryBytes = 0;

  constructor(codec: Codec) {
    this.#codec = codec;
    this.#instance.wasm.beginEncoding();
  }

  *add(entry: Entry): Generator<void, void, void> {
    this.#entryBytes += getEntryStats(entry).bytes;
    if (entry.kind !== 'block') {
      this.#entryTable.add(entry);
      return;
    }
    const { payload } = entry;
    const instance = this.#instance;
    const { wasm } = instance;
    const reader = new BlockReader(payload, this.#codec);
    const scopeNumbers = this.#addScopes(reader.scopes);
    const scopeNumbersStart = wasm.allocate(4 * scopeNumbers.length);
    new Uint32Array(wasm.memory.buffer, scopeNumbersStart, scopeNumbers.length).set(scopeNumbers);
    wasm.beginBlock(scopeNumbersStart);
    const frameSpanCounts: number[] = [];
    let contentChecksum = 0;
    // The codec needs one spare byte after a frame.
    const blockStart = wasm.allocate(reader.rawBytes + 1);
    const blockEnd = blockStart + reader.rawBytes + 1;
    for (let frame = 0, start = blockStart; frame < reader.frameCount; frame += 1) {
      const target = instance.getBytes(start, blockEnd - start);
      // The reader has already decompressed the last frame, to read its scopes.
      const { raw, end } = reader.frame(frame, frame === reader.frameCount - 1 ? undefined : target);
      if (raw.buffer !== target.buffer) target.set(raw.subarray(0, end));
      contentChecksum = crc32(raw, contentChecksum);
      frameSpanCounts.push(wasm.addFrame(start, start + end));
      start += end;
      yield;
    }
    const { bootId, counter, flags, minStartUnixNano, maxEndUnixNano } = reader.header;
    const isTimeRangeDerivable =
      minStartUnixNano === BigInt.asUintN(64, wasm.minStartNs.value) &&
      maxEndUnixNano === BigInt.asUintN(64, wasm.maxEndNs.value);
    const summary = reader.storedSummary;
    const metadata = {
      bootId,
      counter,
      flags,
      timeRange: isTimeRangeDerivable ? null : payload.subarray(headerOffsets.minStart, headerOffsets.directoryBytes),
      scopeNumbers,
      summary: summary && { format: summary.format, blockTimeMs: summary.blockTimeMs },
      otherSections: reader.otherSections,
      contentChecksum,
    };
    this.#entryTable.add(entry, metadata, frameSpanCounts);
  }

  /** Returns each scope's number in the pack. Duplicates in a block get distinct numbers, to preserve their IDs. */
  #addScopes(scopes: readonly BlockScope[]): number[] {
    const usedNumbers = new Set<number>();
    return scopes.map((scope) => {
      let number = this.#scopes.find(scope);
      if (number === noId || usedNumbers.has(number)) number = this.#scopes.add(scope);
      usedNumbers.add(number);
      return number;
    });
  }

  *finish(firstEntry: Entry, lastEntry: Entry): Generator<void, Uint8Array, void> {
    const instance = this.#instance;
    const { wasm } = instance;
    for (const encode of [wasm.encodeTraces, wasm.encodeSpanIds, wasm.encodeTimes, wasm.beginColumns]) {
      encode();
      yield;
    }
    const chunkStarts = Array.from({ length: spanStreamCount }, () => [0]);
    for (let column = 0; column < wasm.getColumnCount(); column += 1) {
      wasm.encodeColumn(column);
      for (const [stream, minBytes] of minChunkBytes) {
        const length = wasm.getStreamLength(stream);
        if (length - (chunkStarts[stream]?.at(-1) ?? 0) >= minBytes) chunkStarts[stream]?.push(length);
      }
      yield;
    }
    wasm.encodeShapes();
    const spanStreams = chunkStarts.map((starts, stream) => {
      const bytes = instance.getBytes(wasm.getStreamStart(stream), wasm.getStreamLength(stream));
      return starts.map((start, chunk) => bytes.subarray(start, starts[chunk + 1])).filter(({ length }) => length > 0);
    });
    const { frames, numbers, bytes } = this.#entryTable;
    const otherStreams = [encodeScopes(this.#scopes.scopes), frames.bytes, numbers.bytes, bytes.bytes];
    const record = yield* encodePack(
      { first: firstEntry.index, last: lastEntry.index, entryBytes: this.#entryBytes },
      [...spanStreams, ...otherStreams.map((stream) => [stream])],
      this.#codec,
    );
    instance.release();
    return record;
  }
}
