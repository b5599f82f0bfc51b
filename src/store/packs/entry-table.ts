/**
 * The part of a pack's entries that cannot be derived from their spans. Directories, summaries, filters and the hash
 * chain are omitted, because entry-rebuilder.ts computes them again. There are three streams:
 *
 * - `frames` is all that queries need. Per entry: its time; its number of frames, which is 0 unless it is a block; the
 *   number of spans in each frame.
 * - `entries` holds the remaining numbers, in the order of `EntryTableWriter.add`.
 * - `entryBytes` holds hashes, IDs, opaque sections and the payloads of other entries, which hardly compress.
 *
 * Times, terms and counters are stored as differences from the previous one.
 */
import { digestSizeBytes } from '../../platform/digest.ts';
import { asHash, asIndex, asTerm, type Entry, type EntryHash, entryKinds } from '../../raft/types.ts';
import type { Section } from '../blocks/block-encoding.ts';
import type { BlockHeader } from '../blocks/block-format.ts';
import { type SummaryFormat, toSummaryFormat } from '../blocks/block-summary.ts';
import { computeEntryHash, kindsByCode } from '../log/entry.ts';
import { getUint32, setUint32, toHex } from '../record.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { entriesStream, entryBytesStream, framesStream, type PackStreams } from './pack-format.ts';

/** What a block holds besides its spans. */
export interface BlockMetadata extends Pick<BlockHeader, 'bootId' | 'counter' | 'flags'> {
  /** The 16 bytes of the header's time range, or null if it is exactly that of the block's rows. */
  readonly timeRange: Uint8Array | null;
  /** Maps the block's scope IDs to the scope numbers of the pack. */
  readonly scopeNumbers: readonly number[];
  readonly summary: { readonly format: SummaryFormat; readonly blockTimeMs: number } | null;
  readonly otherSections: readonly Section[];
  /** The CRC-32 of the uncompressed frames. It proves that a block is intact even if it compresses differently now. */
  readonly contentChecksum: number;
}

/** An entry without the payload of its block. */
export type TableEntry = Omit<Entry, 'payload'> &
  ({ readonly block: BlockMetadata } | { readonly payload: Uint8Array });

const timeRangeBytes = 16;

export class EntryTableWriter {
  readonly frames = new ByteWriter();
  /** Becomes the `entries` stream. */
  readonly numbers = new ByteWriter();
  /** Becomes the `entryBytes` stream. */
  readonly bytes = new ByteWriter();
  /** Per boot ID in the block headers: its number in this table, and the counter of its previous block. */
  readonly #boots = new Map<string, { readonly number: number; counter: number }>();
  #previous: Pick<Entry, 'term' | 'timeMs'> | null = null;

  /** `block` and `frameSpanCounts` are given if and only if the entry is a block. */
  add(entry: Entry, block: BlockMetadata | null = null, frameSpanCounts: readonly number[] = []): void {
    const { frames, numbers } = this;
    if (this.#previous === null) this.#writeHex(entry.previousHash);
    frames.writeSigned(entry.timeMs - (this.#previous?.timeMs ?? 0));
    for (const count of [frameSpanCounts.length, ...frameSpanCounts]) frames.writeVarint(count);
    numbers.writeByte(entryKinds[entry.kind].code);
    numbers.writeSigned(entry.term - (this.#previous?.term ?? 0));
    this.#writeHex(entry.payloadHash);
    numbers.writeSigned(entry.rewritten === undefined ? 0 : entry.rewritten.cleanTo + 1);
    if (entry.rewritten !== undefined) this.#writeHex(entry.rewritten.payloadHash);
    if (block === null) this.#writeBytes(entry.payload);
    else this.#addBlock(block, entry.timeMs);
    this.#previous = entry;
  }

  #addBlock(block: BlockMetadata, timeMs: number): void {
    const { numbers } = this;
    const boot = this.#boots.get(block.bootId) ?? { number: this.#boots.size, counter: 0 };
    numbers.writeVarint(boot.number);
    if (!this.#boots.has(block.bootId)) this.#writeHex(block.bootId);
    this.#boots.set(block.bootId, boot);
    numbers.writeSigned(block.counter - boot.counter);
    boot.counter = block.counter;
    numbers.writeByte(block.flags);
    numbers.writeByte(Number(block.timeRange !== null));
    if (block.timeRange !== null) this.bytes.writeBytes(block.timeRange);
    numbers.writeByte(block.summary?.format ?? 0);
    if (block.summary !== null) numbers.writeSigned(block.summary.blockTimeMs - timeMs);
    numbers.writeVarint(block.otherSections.length);
    for (const [tag, bytes] of block.otherSections) {
      numbers.writeByte(tag);
      this.#writeBytes(bytes);
    }
    for (const number of [block.scopeNumbers.length, ...block.scopeNumbers]) numbers.writeVarint(number);
    const checksum = new Uint8Array(4);
    setUint32(checksum, 0, block.contentChecksum);
    this.bytes.writeBytes(checksum);
  }

  #writeHex(hex: string): void {
    this.bytes.writeBytes(Buffer.from(hex, 'hex'));
  }

  #writeBytes(bytes: Uint8Array): void {
    this.numbers.writeVarint(bytes.length);
    this.bytes.writeBytes(bytes);
  }
}

/** The decoded `frames` stream. Entries are numbered from 0. */
export interface FrameTable {
  readonly timesMs: Float64Array;
  /** Entry n has the frames [entryFirstFrame[n], entryFirstFrame[n + 1]). */
  readonly entryFirstFrame: Uint32Array;
  /** Frame n has the rows [frameFirstRow[n], frameFirstRow[n + 1]). */
  readonly frameFirstRow: readonly number[];
}

export function readFrameTable(streams: PackStreams): FrameTable {
  const entryCount = streams.last - streams.first + 1;
  const reader = new VarintReader(streams.read(framesStream));
  const [timesMs, entryFirstFrame] = [new Float64Array(entryCount), new Uint32Array(entryCount + 1)];
  const frameFirstRow = [0];
  for (let entry = 0, timeMs = 0, rowCount = 0; entry < entryCount; entry += 1) {
    timeMs += reader.readSigned();
    timesMs[entry] = timeMs;
    for (let count = reader.readVarint(); count > 0 && reader.isValid; count -= 1) {
      rowCount += reader.readVarint();
      frameFirstRow.push(rowCount);
    }
    entryFirstFrame[entry + 1] = frameFirstRow.length - 1;
  }
  if (!reader.isValid || !reader.isAtEnd) streams.throwCorrupt('frame table is malformed');
  return { timesMs, entryFirstFrame, frameFirstRow };
}

const entriesPerYield = 128;

/** Decodes all entries, and computes their hash chain. */
export function* readEntryTable(streams: PackStreams, { timesMs }: FrameTable): Generator<void, TableEntry[], void> {
  const reader = new EntryTableReader(streams);
  const entries: TableEntry[] = [];
  let previous = { hash: reader.readHash(), term: 0 };
  for (const [offset, timeMs] of timesMs.entries()) {
    const entry = reader.readEntry(streams.first + offset, timeMs, previous);
    entries.push(entry);
    previous = entry;
    if (entries.length % entriesPerYield === 0) yield;
  }
  if (!reader.isComplete) streams.throwCorrupt('entry table is malformed');
  return entries;
}

class EntryTableReader {
  readonly #streams: PackStreams;
  readonly #numbers: VarintReader;
  readonly #bytes: VarintReader;
  readonly #boots: { readonly id: string; counter: number }[] = [];

  constructor(streams: PackStreams) {
    this.#streams = streams;
    this.#numbers = new VarintReader(streams.read(entriesStream));
    this.#bytes = new VarintReader(streams.read(entryBytesStream));
  }

  get isComplete(): boolean {
    return [this.#numbers, this.#bytes].every((reader) => reader.isValid && reader.isAtEnd);
  }

  readHash(): EntryHash {
    const hash = this.#bytes.readBytes(digestSizeBytes);
    if (!this.#bytes.isValid) this.#streams.throwCorrupt('entry table is truncated');
    return asHash(toHex(hash));
  }

  readEntry(index: number, timeMs: number, previous: { readonly hash: EntryHash; readonly term: number }): TableEntry {
    const numbers = this.#numbers;
    const header = {
      index: asIndex(index),
      kind: kindsByCode.get(numbers.readByte()) ?? this.#streams.throwCorrupt(`entry ${index} has an unknown kind`),
      term: asTerm(previous.term + numbers.readSigned()),
      timeMs,
      previousHash: previous.hash,
      payloadHash: this.readHash(),
    };
    const cleanTo = numbers.readSigned() - 1;
    return {
      ...header,
      hash: computeEntryHash(header),
      ...(cleanTo >= 0 && { rewritten: { payloadHash: this.readHash(), cleanTo: asIndex(cleanTo) } }),
      ...(header.kind === 'block' ? { block: this.#readBlock(timeMs) } : { payload: this.#readBytes() }),
    };
  }

  #readBlock(timeMs: number): BlockMetadata {
    const numbers = this.#numbers;
    const bootNumber = numbers.readVarint();
    // A boot ID has the same size as a hash.
    const boot = (this.#boots[bootNumber] ??= { id: this.readHash(), counter: 0 });
    boot.counter += numbers.readSigned();
    const flags = numbers.readByte();
    const timeRange = numbers.readByte() === 0 ? null : this.#bytes.readBytes(timeRangeBytes);
    const format = numbers.readByte();
    return {
      bootId: boot.id,
      counter: boot.counter,
      flags,
      timeRange,
      summary: format === 0 ? null : { format: toSummaryFormat(format), blockTimeMs: timeMs + numbers.readSigned() },
      otherSections: this.#readList(() => [numbers.readByte(), this.#readBytes()] as const),
      scopeNumbers: this.#readList(() => numbers.readVarint()),
      contentChecksum: getUint32(this.#bytes.readBytes(4), 0),
    };
  }

  #readList<Item>(readItem: () => Item): Item[] {
    const items: Item[] = [];
    for (let count = this.#numbers.readVarint(); count > 0 && this.#numbers.isValid; count -= 1) items.push(readItem());
    return items;
  }

  #readBytes(): Uint8Array {
    return this.#bytes.readBytes(this.#numbers.readVarint());
  }
}
