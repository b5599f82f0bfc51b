/** Reads a block, decompressing only the frames that are needed. `SpanCursor` iterates over the spans in a frame. */
import { isDeepStrictEqual } from 'node:util';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { runSync } from '../../platform/executor.ts';
import {
  type BlockHeader,
  frameRecordBytes,
  headerOffsets,
  readBlockHeader,
  sectionHeaderBytes,
  sectionTags,
  urlAddressFlag,
} from './block-format.ts';
import { type BlockSummary, decodeSummary, type SummaryFormat } from './block-summary.ts';
import type { Section } from './block-encoding.ts';
import { type ClosedFrame, decodeScopes } from './frame-writer.ts';
import type { BlockScope } from './scope-table.ts';
import type { Summarizer } from './summarizer.ts';
import { CorruptionError } from '../storage-errors.ts';
import { type Fingerprint, fingerprintBytes, readFingerprint } from './fingerprint.ts';
import { toDataView } from '../record.ts';
import { VarintReader } from '../varint.ts';

interface Frame {
  readonly offset: number;
  readonly rawBytes: number;
  readonly compressedBytes: number;
  readonly checksum: number;
  /** The frame holds the slices [firstSlice, sliceEnd). */
  readonly firstSlice: number;
  readonly sliceEnd: number;
  readonly sliceBytes: number;
}

/** Consecutive slices in a decompressed frame: raw[start, end). */
export interface SliceRange {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** The block's scopes, indexed by scope ID. */
  readonly scopes: readonly BlockScope[];
}

/** The spans of one trace in a frame. */
export interface Slice extends SliceRange {
  readonly fingerprint: Fingerprint;
}

/** The spans of a block, whether it is stored as a log entry or in a pack. Scope IDs are valid only with `scopes`. */
export type SpanBlock = Pick<BlockReader, 'frameCount' | 'scopes' | 'frame' | 'frames' | 'slices' | 'traceSlices'>;

/** The sections that `BlockReader` parses. */
const parsedSections: ReadonlySet<number> = new Set([
  sectionTags.frames,
  sectionTags.fingerprints,
  sectionTags.lengths,
  sectionTags.summary,
  sectionTags.filter,
]);

const noExports = new Uint8Array(0);

/** Every method throws `CorruptionError` if the block is corrupt. */
export class BlockReader {
  readonly header: BlockHeader;
  readonly #payload: Uint8Array;
  readonly #codec: Codec;
  readonly #frames: Frame[] = [];
  readonly #fingerprints: DataView;
  readonly #sliceLengths: Uint32Array;
  readonly #summarySections: readonly [table: Uint8Array, filter: Uint8Array] | null;
  /** See export-list.ts. Empty if the block has no such section. */
  readonly exportList: Uint8Array;
  /**
   * The sections that this class does not parse. Except for the count of log records, they stay valid when spans are
   * removed, so a rewrite copies them unchanged.
   */
  readonly otherSections: readonly Section[];
  /** The last frame, cached after decompression. It holds the scopes, and may also hold slices. */
  #lastRawFrame: Uint8Array | null = null;
  #scopes: readonly BlockScope[] | null = null;

  /** Verifies the header and directory. Throws `CorruptionError` or `UnsupportedFormatError`. */
  constructor(payload: Uint8Array, codec: Codec) {
    this.header = readBlockHeader(payload);
    this.#payload = payload;
    this.#codec = codec;
    const sections = this.#readSections();
    this.#fingerprints = toDataView(
      sections.get(sectionTags.fingerprints) ?? this.#throwCorrupt('trace list is missing'),
    );
    if (this.#fingerprints.byteLength % fingerprintBytes !== 0) this.#throwCorrupt('trace list is truncated');
    this.#sliceLengths = this.#readSliceLengths(
      sections.get(sectionTags.lengths) ?? this.#throwCorrupt('slice lengths are missing'),
    );
    this.#readFrames(sections.get(sectionTags.frames) ?? this.#throwCorrupt('frame list is missing'));
    const [table, filter] = [sections.get(sectionTags.summary), sections.get(sectionTags.filter)];
    this.#summarySections = table === undefined || filter === undefined ? null : [table, filter];
    this.exportList = sections.get(sectionTags.exports) ?? noExports;
    this.otherSections = [...sections].filter(([tag]) => !parsedSections.has(tag));
  }

  /** Yields the fingerprint of each slice. A trace that spans several frames appears more than once. */
  *fingerprints(): Generator<Fingerprint> {
    for (let slice = 0; slice < this.#sliceLengths.length; slice += 1) yield this.#fingerprintAt(slice);
  }

  /**
   * Whether any fingerprint in the block is in `traces`. This runs on every block read, so it avoids the
   * `fingerprints()` generator, which is ten times slower.
   */
  mayContainAny(traces: { hasFingerprint(fingerprint: Fingerprint): boolean }): boolean {
    for (let slice = 0; slice < this.#sliceLengths.length; slice += 1)
      if (traces.hasFingerprint(this.#fingerprintAt(slice))) return true;
    return false;
  }

  /** Yields the slices with this fingerprint, decompressing their frames lazily. */
  *traceSlices(fingerprint: Fingerprint): Generator<SliceRange, void, void> {
    for (const { frame, start, end } of this.#findSlices(fingerprint))
      yield { raw: this.frame(frame).raw, start, end, scopes: this.scopes };
  }

  /** Returns an array because a generator is slower at scanning the thousands of slices in a block. */
  #findSlices(fingerprint: Fingerprint): { readonly frame: number; readonly start: number; readonly end: number }[] {
    const ranges = [];
    for (const [frame, { firstSlice, sliceEnd }] of this.#frames.entries()) {
      let start = 0;
      for (let slice = firstSlice; slice < sliceEnd; slice += 1) {
        const end = start + (this.#sliceLengths[slice] as number);
        if (this.#fingerprintAt(slice) === fingerprint) ranges.push({ frame, start, end });
        start = end;
      }
    }
    return ranges;
  }

  /** The block's scopes, indexed by scope ID. */
  get scopes(): readonly BlockScope[] {
    if (this.#scopes !== null) return this.#scopes;
    const frame = this.#frames.at(-1);
    if (frame === undefined) return [];
    const reader = new VarintReader(this.#getRawFrame(frame), frame.sliceBytes);
    const scopes = decodeScopes(reader);
    if (!reader.isValid) this.#throwCorrupt('scope table is truncated');
    this.#scopes = scopes;
    return scopes;
  }

  /**
   * Decompresses a frame. Its slices are raw[0, end), followed in the last frame by the scopes. If `scratch` is given,
   * the frame is decompressed into it instead of a new buffer.
   */
  frame(frameIndex: number, scratch?: Uint8Array): { readonly raw: Uint8Array; readonly end: number } {
    const frame = this.#getFrame(frameIndex);
    const raw = scratch === undefined ? this.#getRawFrame(frame) : this.#decompress(frame, scratch);
    return { raw, end: frame.sliceBytes };
  }

  /** Returns a frame in its stored, compressed form. */
  getClosedFrame(frameIndex: number): ClosedFrame {
    const frame = this.#getFrame(frameIndex);
    const { rawBytes, firstSlice, sliceEnd } = frame;
    return { rawBytes, compressed: this.#getCompressed(frame), sliceCount: sliceEnd - firstSlice };
  }

  /** Yields every frame, decompressing lazily. If `scratch` is given, it may be reused for each frame. */
  *frames(scratch?: Uint8Array): Generator<SliceRange, void, void> {
    const { scopes } = this;
    for (const frame of this.#frames)
      yield { raw: this.#getRawFrame(frame, scratch), start: 0, end: frame.sliceBytes, scopes };
  }

  /** Yields every slice. If `scratch` is given, it may be reused for each frame. */
  *slices(scratch?: Uint8Array): Generator<Slice, void, void> {
    for (const frameIndex of this.#frames.keys()) yield* this.frameSlices(frameIndex, scratch);
  }

  /** Yields the slices of one frame. */
  *frameSlices(frameIndex: number, scratch?: Uint8Array): Generator<Slice, void, void> {
    const frame = this.#getFrame(frameIndex);
    const { scopes } = this;
    const raw = this.#getRawFrame(frame, scratch);
    let start = 0;
    for (let slice = frame.firstSlice; slice < frame.sliceEnd; slice += 1) {
      const end = start + (this.#sliceLengths[slice] as number);
      yield { fingerprint: this.#fingerprintAt(slice), raw, start, end, scopes };
      start = end;
    }
  }

  get hasSummary(): boolean {
    return this.#summarySections !== null;
  }
  /** The total size of the frames before compression. */
  get rawBytes(): number {
    return this.#frames.reduce((sum, { rawBytes }) => sum + rawBytes, 0);
  }
  get frameCount(): number {
    return this.#frames.length;
  }

  /** Returns the stored summary, or computes one from the spans with the entry time `timeMs` as its block time. */
  getSummary(summarizer: Summarizer, timeMs: number): BlockSummary {
    return this.storedSummary ?? this.summarize(summarizer, timeMs);
  }

  /** Null if the block has no stored summary. */
  get storedSummary(): BlockSummary | null {
    return this.#summarySections === null ? null : decodeSummary(...this.#summarySections, this.#codec);
  }

  /**
   * Returns whether the stored summary matches the spans. An incorrect summary would hide spans from searches. Yields
   * after each frame.
   */
  *verifySummary(summarizer: Summarizer): Generator<void, boolean, void> {
    const summary = this.storedSummary;
    if (summary === null) return true;
    return isDeepStrictEqual(
      summary,
      yield* this.summarizeIncrementally(summarizer, summary.blockTimeMs, summary.format),
    );
  }

  /** The format of a summary that is computed on demand. It always has rollups. */
  get #computedFormat(): SummaryFormat {
    return (this.header.flags & urlAddressFlag) === 0 ? 2 : 3;
  }

  /** Computes the summary from the spans. */
  summarize(summarizer: Summarizer, timeMs: number, format = this.#computedFormat): BlockSummary {
    return runSync(this.summarizeIncrementally(summarizer, timeMs, format));
  }

  /** Like `summarize`, but yields after each frame. */
  *summarizeIncrementally(
    summarizer: Summarizer,
    timeMs: number,
    format = this.#computedFormat,
  ): Generator<void, BlockSummary, void> {
    summarizer.begin(timeMs, format);
    for (const { raw, end, scopes } of this.frames()) {
      summarizer.add(raw, end, scopes);
      yield;
    }
    return summarizer.finish();
  }

  /** Verifies the checksum of every frame without decompressing it, for example for a block received from a peer. */
  verifyFrames(): void {
    for (const frame of this.#frames) this.#getCompressed(frame);
  }

  #getFrame(frameIndex: number): Frame {
    const frame = this.#frames[frameIndex];
    if (frame === undefined) throw new RangeError(`block ${this.header.id} has no frame ${frameIndex}`);
    return frame;
  }

  #fingerprintAt(slice: number): Fingerprint {
    return readFingerprint(this.#fingerprints, slice * fingerprintBytes);
  }

  #getRawFrame(frame: Frame, scratch?: Uint8Array): Uint8Array {
    if (frame !== this.#frames.at(-1)) return this.#decompress(frame, scratch);
    this.#lastRawFrame ??= this.#decompress(frame);
    return this.#lastRawFrame;
  }

  #decompress(frame: Frame, scratch?: Uint8Array): Uint8Array {
    const compressed = this.#getCompressed(frame);
    try {
      return this.#codec.decompress(compressed, frame.rawBytes, scratch);
    } catch (error) {
      throw new CorruptionError(`block ${this.header.id}`, 'frame decompression failed', { cause: error });
    }
  }

  #getCompressed(frame: Frame): Uint8Array {
    const compressed = this.#payload.subarray(frame.offset, frame.offset + frame.compressedBytes);
    if (crc32(compressed) !== frame.checksum) this.#throwCorrupt('frame checksum mismatch');
    return compressed;
  }

  #readSections(): Map<number, Uint8Array> {
    const sections = new Map<number, Uint8Array>();
    const { firstFrameOffset } = this.header;
    const view = toDataView(this.#payload);
    let offset: number = headerOffsets.end;
    while (offset < firstFrameOffset) {
      const start = offset + sectionHeaderBytes;
      const end = start > firstFrameOffset ? Infinity : start + view.getUint32(offset + 1);
      if (end > firstFrameOffset) this.#throwCorrupt('section extends past the end of the directory');
      sections.set(view.getUint8(offset), this.#payload.subarray(start, end));
      offset = end;
    }
    return sections;
  }

  #readSliceLengths(section: Uint8Array): Uint32Array {
    const lengths = new Uint32Array(this.#fingerprints.byteLength / fingerprintBytes);
    const reader = new VarintReader(section);
    for (let slice = 0; slice < lengths.length; slice += 1) lengths[slice] = reader.readVarint();
    if (!reader.isValid || reader.offset !== section.length)
      this.#throwCorrupt('slice lengths do not match the trace list');
    return lengths;
  }

  #readFrames(section: Uint8Array): void {
    const view = toDataView(section);
    let offset = this.header.firstFrameOffset;
    let firstSlice = 0;
    for (let recordOffset = 0; recordOffset + frameRecordBytes <= section.length; recordOffset += frameRecordBytes) {
      const compressedBytes = view.getUint32(recordOffset + 4);
      const sliceEnd = firstSlice + view.getUint32(recordOffset + 12);
      const rawBytes = view.getUint32(recordOffset);
      const isLast = recordOffset + frameRecordBytes === section.length;
      let sliceBytes = 0;
      for (let slice = firstSlice; slice < sliceEnd; slice += 1) sliceBytes += this.#sliceLengths[slice] ?? Infinity;
      if (isLast ? sliceBytes > rawBytes : sliceBytes !== rawBytes)
        this.#throwCorrupt('slice lengths do not match the frame size');
      this.#frames.push({
        offset,
        rawBytes,
        compressedBytes,
        checksum: view.getUint32(recordOffset + 8),
        firstSlice,
        sliceEnd,
        sliceBytes,
      });
      offset += compressedBytes;
      firstSlice = sliceEnd;
    }
    if (offset !== this.#payload.length) this.#throwCorrupt('frame sizes do not match the block size');
    if (firstSlice !== this.#sliceLengths.length) this.#throwCorrupt('frames do not cover all slices');
  }

  #throwCorrupt(reason: string): never {
    throw new CorruptionError(`block ${this.header.id}`, reason);
  }
}
