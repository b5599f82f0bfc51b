/** Reads one block, and opens only the frames it needs. `SpanCursor` goes through the spans in them. */
import { isDeepStrictEqual } from 'node:util';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { runToCompletion } from '../../platform/executor.ts';
import {
  type BlockHeader,
  frameRecordBytes,
  headerAt,
  readBlockHeader,
  sectionHeadBytes,
  sectionTags,
} from './block-format.ts';
import { type BlockSummary, decodeSummary, newestFormat, type SummaryFormat } from './block-summary.ts';
import type { Section } from './block-encoding.ts';
import type { ClosedFrame } from './frame-writer.ts';
import type { Scope } from './scope-table.ts';
import type { Summarizer } from './summariser.ts';
import { CorruptionError } from '../storage-errors.ts';
import { type Fingerprint, fingerprintBytes, readFingerprint } from './fingerprint.ts';
import { toDataView } from '../record.ts';
import { VarintReader } from '../varint.ts';

interface Frame {
  readonly at: number;
  readonly rawBytes: number;
  readonly bytes: number;
  readonly checksum: number;
  /** Its slices are [firstSlice, sliceEnd). */
  readonly firstSlice: number;
  readonly sliceEnd: number;
  readonly sliceBytes: number;
}

/** Slices of a frame, as it was before compression: raw[start, end). */
export interface OpenSlices {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** The scopes of the block, by number. */
  readonly scopes: readonly Scope[];
}

/** The spans of one trace in a frame. */
export interface Slice extends OpenSlices {
  readonly fingerprint: Fingerprint;
}

/** The sections that `BlockReader` takes apart. */
const ownSections: ReadonlySet<number> = new Set([
  sectionTags.frames,
  sectionTags.fingerprints,
  sectionTags.lengths,
  sectionTags.summary,
  sectionTags.filter,
]);

const noExports = new Uint8Array(0);

/** Every method throws `DamagedError` when the block is not what was written. */
export class BlockReader {
  readonly header: BlockHeader;
  readonly #payload: Uint8Array;
  readonly #codec: Codec;
  readonly #frames: Frame[] = [];
  readonly #fingerprints: DataView;
  readonly #lengths: Uint32Array;
  readonly #summary: readonly [table: Uint8Array, filter: Uint8Array] | null;
  /** See `encodeExports`; empty in blocks of earlier versions. */
  readonly exportList: Uint8Array;
  /** The sections that depend neither on its frames nor on its spans. */
  readonly otherSections: readonly Section[];
  /** Raw bytes of the last frame, once it was opened: it holds the scopes, and perhaps slices. */
  #lastRaw: Uint8Array | null = null;
  #scopes: readonly Scope[] | null = null;

  /** Checks header and directory; throws like `readBlockHeader`. */
  constructor(payload: Uint8Array, codec: Codec) {
    this.header = readBlockHeader(payload);
    this.#payload = payload;
    this.#codec = codec;
    const sections = this.#readSections();
    this.#fingerprints = toDataView(sections.get(sectionTags.fingerprints) ?? this.#damaged('it names no traces'));
    if (this.#fingerprints.byteLength % fingerprintBytes !== 0) this.#damaged('its list of traces is cut');
    this.#lengths = this.#readLengths(sections.get(sectionTags.lengths) ?? this.#damaged('it has no slice lengths'));
    this.#readFrames(sections.get(sectionTags.frames) ?? this.#damaged('it lists no frames'));
    const [table, filter] = [sections.get(sectionTags.summary), sections.get(sectionTags.filter)];
    this.#summary = table === undefined || filter === undefined ? null : [table, filter];
    this.exportList = sections.get(sectionTags.exports) ?? noExports;
    this.otherSections = [...sections].filter(([tag]) => !ownSections.has(tag));
  }

  /** The traces in the block, for the index. A trace too large for one frame comes more than once. */
  *fingerprints(): Generator<Fingerprint> {
    for (let slice = 0; slice < this.#lengths.length; slice += 1) yield this.#fingerprintAt(slice);
  }

  /** Whether it names a trace that may be one of these. Each read of a block asks, and a generator takes ten times as long. */
  namesAny(traces: { hasFingerprint(fingerprint: Fingerprint): boolean }): boolean {
    for (let slice = 0; slice < this.#lengths.length; slice += 1)
      if (traces.hasFingerprint(this.#fingerprintAt(slice))) return true;
    return false;
  }

  /**
   * The slices of the traces with this fingerprint. Each frame is opened when its turn comes: by `opener`, which may have
   * kept it.
   */
  *slicesOf(fingerprint: Fingerprint, opener: Pick<BlockReader, 'frame'> = this): Generator<OpenSlices, void, void> {
    for (const { frame, start, end } of this.#placesOf(fingerprint))
      yield { raw: opener.frame(frame).raw, start, end, scopes: this.scopes };
  }

  /** A block has thousands of slices, and a generator takes longer to look through them. */
  #placesOf(fingerprint: Fingerprint): { readonly frame: number; readonly start: number; readonly end: number }[] {
    const places = [];
    for (const [frame, { firstSlice, sliceEnd }] of this.#frames.entries()) {
      let start = 0;
      for (let slice = firstSlice; slice < sliceEnd; slice += 1) {
        const end = start + (this.#lengths[slice] as number);
        if (this.#fingerprintAt(slice) === fingerprint) places.push({ frame, start, end });
        start = end;
      }
    }
    return places;
  }

  /** What its spans share, by number of the scope. */
  get scopes(): readonly Scope[] {
    if (this.#scopes !== null) return this.#scopes;
    const frame = this.#frames.at(-1);
    if (frame === undefined) return [];
    const reader = new VarintReader(this.#open(frame), frame.sliceBytes);
    const scopes = [];
    while (!reader.atEnd) {
      scopes.push({ resourceBytes: reader.take(reader.next()), scopeBytes: reader.take(reader.next()) });
    }
    if (!reader.ok) this.#damaged('its parts are cut');
    this.#scopes = scopes;
    return scopes;
  }

  /**
   * A frame before compression: its slices are raw[0, end). `SpanCursor` reads them. In the last frame, what the spans share
   * comes after them. With `room`, it uses that instead of new memory.
   */
  frame(number: number, room?: Uint8Array): { readonly raw: Uint8Array; readonly end: number } {
    const frame = this.#frames[number];
    if (frame === undefined) throw new RangeError(`block ${this.header.id} has no frame ${number}`);
    const raw = room === undefined ? this.#open(frame) : this.#decompress(frame, room);
    return { raw, end: frame.sliceBytes };
  }

  /** A frame as it is stored. */
  closedFrame(number: number): ClosedFrame {
    const frame = this.#frames[number];
    if (frame === undefined) throw new RangeError(`block ${this.header.id} has no frame ${number}`);
    const { rawBytes, firstSlice, sliceEnd } = frame;
    return { rawBytes, compressed: this.#compressed(frame), slices: sliceEnd - firstSlice };
  }

  /** The slices of a frame, with the fingerprints of their traces. */
  *slicesIn(number: number): Generator<Slice, void, void> {
    const frame = this.#frames[number];
    if (frame !== undefined) yield* this.#slicesIn(frame);
  }

  /** Every frame, opened when its turn comes. With `room`, it may use that instead of new memory. */
  *frames(room?: Uint8Array): Generator<OpenSlices, void, void> {
    const { scopes } = this;
    for (const frame of this.#frames) yield { raw: this.#open(frame, room), start: 0, end: frame.sliceBytes, scopes };
  }

  /** Every slice by itself, with the fingerprint of its trace. With `room`, it may use that for one frame after the other. */
  *slices(room?: Uint8Array): Generator<Slice, void, void> {
    for (const frame of this.#frames) yield* this.#slicesIn(frame, room);
  }

  *#slicesIn(frame: Frame, room?: Uint8Array): Generator<Slice, void, void> {
    const { scopes } = this;
    const raw = this.#open(frame, room);
    let start = 0;
    for (let slice = frame.firstSlice; slice < frame.sliceEnd; slice += 1) {
      const end = start + (this.#lengths[slice] as number);
      yield { fingerprint: this.#fingerprintAt(slice), raw, start, end, scopes };
      start = end;
    }
  }

  get hasSummary(): boolean {
    return this.#summary !== null;
  }
  /** The bytes of all frames before compression. */
  get rawBytes(): number {
    return this.#frames.reduce((sum, { rawBytes }) => sum + rawBytes, 0);
  }
  get frameCount(): number {
    return this.#frames.length;
  }

  /**
   * What the block says of itself, as it stands in it, or else made from its spans. Then `timeMs` is its block time: the
   * entry time.
   */
  summary(summariser: Summarizer, timeMs: number): BlockSummary {
    return this.storedSummary ?? this.summarise(summariser, timeMs);
  }

  /** null: none stands in the block. */
  get storedSummary(): BlockSummary | null {
    return this.#summary === null ? null : decodeSummary(...this.#summary, this.#codec);
  }

  /**
   * Whether the summary in the block is the one that its spans have. A wrong one would hide spans from searches. A job that
   * can pause after each frame.
   */
  *checkingSummary(summariser: Summarizer): Generator<void, boolean, void> {
    const summary = this.storedSummary;
    if (summary === null) return true;
    return isDeepStrictEqual(summary, yield* this.summarising(summariser, summary.blockTimeMs, summary.format));
  }

  /** Makes the summary from the spans. The newest format says most. */
  summarise(summariser: Summarizer, timeMs: number, format: SummaryFormat = newestFormat): BlockSummary {
    return runToCompletion(this.summarising(summariser, timeMs, format));
  }

  /** The same as a job that can pause after each frame. */
  *summarising(
    summariser: Summarizer,
    timeMs: number,
    format: SummaryFormat = newestFormat,
  ): Generator<void, BlockSummary, void> {
    summariser.begin(timeMs, format);
    for (const { raw, end, scopes } of this.frames()) {
      summariser.add(raw, end, scopes);
      yield;
    }
    return summariser.finish();
  }

  /** Checks every frame's checksum without decompressing it: for a block that came from another node. */
  verifyFrames(): void {
    for (const frame of this.#frames) this.#compressed(frame);
  }

  #fingerprintAt(slice: number): Fingerprint {
    return readFingerprint(this.#fingerprints, slice * fingerprintBytes);
  }

  #open(frame: Frame, room?: Uint8Array): Uint8Array {
    if (frame !== this.#frames.at(-1)) return this.#decompress(frame, room);
    this.#lastRaw ??= this.#decompress(frame);
    return this.#lastRaw;
  }

  #decompress(frame: Frame, room?: Uint8Array): Uint8Array {
    const compressed = this.#compressed(frame);
    try {
      return this.#codec.decompress(compressed, frame.rawBytes, room);
    } catch (error) {
      throw new CorruptionError(`block ${this.header.id}`, 'a frame cannot be decompressed', { cause: error });
    }
  }

  #compressed(frame: Frame): Uint8Array {
    const compressed = this.#payload.subarray(frame.at, frame.at + frame.bytes);
    if (crc32(compressed) !== frame.checksum) this.#damaged("a frame's checksum does not match");
    return compressed;
  }

  #readSections(): Map<number, Uint8Array> {
    const sections = new Map<number, Uint8Array>();
    const { headBytes } = this.header;
    const view = toDataView(this.#payload);
    let at: number = headerAt.end;
    while (at < headBytes) {
      const start = at + sectionHeadBytes;
      const end = start > headBytes ? Infinity : start + view.getUint32(at + 1);
      if (end > headBytes) this.#damaged('a section reaches behind its directory');
      sections.set(view.getUint8(at), this.#payload.subarray(start, end));
      at = end;
    }
    return sections;
  }

  #readLengths(section: Uint8Array): Uint32Array {
    const lengths = new Uint32Array(this.#fingerprints.byteLength / fingerprintBytes);
    const reader = new VarintReader(section);
    for (let slice = 0; slice < lengths.length; slice += 1) lengths[slice] = reader.next();
    if (!reader.ok || reader.offset !== section.length)
      this.#damaged('its slice lengths do not match its list of traces');
    return lengths;
  }

  #readFrames(section: Uint8Array): void {
    const view = toDataView(section);
    let at = this.header.headBytes;
    let firstSlice = 0;
    for (let record = 0; record + frameRecordBytes <= section.length; record += frameRecordBytes) {
      const bytes = view.getUint32(record + 4);
      const sliceEnd = firstSlice + view.getUint32(record + 12);
      const rawBytes = view.getUint32(record);
      const isLast = record + frameRecordBytes === section.length;
      let sliceBytes = 0;
      for (let slice = firstSlice; slice < sliceEnd; slice += 1) sliceBytes += this.#lengths[slice] ?? Infinity;
      if (isLast ? sliceBytes > rawBytes : sliceBytes !== rawBytes)
        this.#damaged('the slices of a frame do not fill it');
      this.#frames.push({
        at,
        rawBytes,
        bytes,
        checksum: view.getUint32(record + 8),
        firstSlice,
        sliceEnd,
        sliceBytes,
      });
      at += bytes;
      firstSlice = sliceEnd;
    }
    if (at !== this.#payload.length) this.#damaged('its frames do not end where it does');
    if (firstSlice !== this.#lengths.length) this.#damaged('its frames do not hold all of its slices');
  }

  #damaged(what: string): never {
    throw new CorruptionError(`block ${this.header.id}`, what);
  }
}
