/**
 * Builds one block out of concurrent exports. Every span passes here, so the builder keeps columns of numbers instead
 * of an object per span, and copies the bytes of a span once, from the request into its frame.
 *
 *   exports come in -> spans are chained per trace -> seal: a slice per trace fills frames, and these are compressed
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import { runToCompletion } from '../../platform/executor.ts';
import { blockIdFrom, sectionTags } from './block-format.ts';
import { encodeBlock } from './block-encoding.ts';
import { grown } from './columns.ts';
import { encodeExports, type ExportOrigin, exportsIn, type ListedExport } from './export-list.ts';
import { fingerprintAt, FingerprintTable } from './fingerprint.ts';
import { FrameWriter } from './frame-writer.ts';
import { encodeSummary, type SummaryFormat } from './block-summary.ts';
import { Summarizer } from './summariser.ts';
import { invariant } from '../../raft/invariant.ts';
import { none, type Scope, ScopeTable } from './scope-table.ts';
import { toDataView } from '../record.ts';

/** What the builder needs of a walked export (`WalkedExport`). Columns have one value per span. */
export interface WalkedSpans {
  readonly spanCount: number;
  readonly scopes: readonly Scope[];
  readonly spans: {
    readonly scope: Uint32Array;
    readonly start: Uint32Array;
    readonly end: Uint32Array;
    readonly traceIdOffset: Uint32Array;
    readonly spanIdOffset: Uint32Array;
    readonly startTimeHigh: Uint32Array;
    readonly startTimeLow: Uint32Array;
    readonly endTimeHigh: Uint32Array;
    readonly endTimeLow: Uint32Array;
  };
}

export interface SealedBlock {
  readonly id: string;
  readonly payload: Uint8Array;
  readonly spanCount: number;
  /** Bytes of all frames before compression. */
  readonly rawBytes: number;
}

export interface BlockBuilderOptions {
  readonly codec: Codec;
  /** 32 hex digits. With the counter given to `seal` they name one block for ever: take new ones at every start. */
  readonly bootId: string;
  readonly blockRawBytesTarget?: number;
  readonly frameRawBytesTarget?: number;
}

/** Scope number and length in front of a span, at most. */
const spanOverheadBytesMax = 7;
/** A builder with columns for more spans is not reused. */
const reusedSpansMax = 32_768;

export class BlockBuilder {
  readonly #codec: Codec;
  readonly #bootId: string;
  readonly #rawBytesTarget: number;
  readonly #frameBytesTarget: number;
  #scopes = new ScopeTable();
  /** Where spans lie: one source for each scope of every export taken. `scope` is its number in the block. */
  #sources: { readonly request: Buffer; readonly scope: number }[] = [];
  #exports: ListedExport[] = [];
  readonly #traces = new FingerprintTable();
  // Per trace: the rows of the first and last span of its chain, plus one, so that zero means none; its bytes at most.
  #head = new Int32Array(64);
  #tail = new Int32Array(64);
  #traceBytes = new Int32Array(64);
  // Per span.
  #source = new Int32Array(256);
  #start = new Int32Array(256);
  #end = new Int32Array(256);
  #next = new Int32Array(256);
  #spanCount = 0;
  #rawBytes = 0;
  #minStart = { high: 0xffff_ffff, low: 0xffff_ffff };
  #maxEnd = { high: 0, low: 0 };
  readonly #summariser = new Summarizer();
  /** Where frames are put together. */
  readonly #frameRoom: Buffer;

  constructor(options: BlockBuilderOptions) {
    invariant(/^[0-9a-f]{32}$/.test(options.bootId), 'a builder is named by 32 hex digits');
    this.#codec = options.codec;
    this.#bootId = options.bootId;
    this.#rawBytesTarget = options.blockRawBytesTarget ?? limits.blockRawBytesTarget;
    this.#frameBytesTarget = options.frameRawBytesTarget ?? limits.frameRawBytesTarget;
    this.#frameRoom = Buffer.allocUnsafeSlow(this.#frameBytesTarget);
  }

  /** Clears the builder for another block, and keeps its memory. False when that memory is too large to keep. */
  reuse(): boolean {
    if (this.#source.length > reusedSpansMax) return false;
    this.#scopes = new ScopeTable();
    this.#sources = [];
    this.#exports = [];
    this.#traces.clear();
    this.#head.fill(0);
    this.#tail.fill(0);
    this.#traceBytes.fill(0);
    this.#spanCount = 0;
    this.#rawBytes = 0;
    this.#minStart = { high: 0xffff_ffff, low: 0xffff_ffff };
    this.#maxEnd = { high: 0, low: 0 };
    return true;
  }

  /** The bytes of the frames before compression, at most. */
  get rawBytes(): number {
    return this.#rawBytes;
  }
  get spanCount(): number {
    return this.#spanCount;
  }
  get isEmpty(): boolean {
    return this.#spanCount === 0;
  }

  /**
   * Adds the spans of `walked` from number `from` on, as long as they fit; an empty block takes a span of any size.
   * Returns the number of the first span that did not fit, or `walked.spanCount`. In the first case, seal the block and
   * add the rest to the next one. `request` must not change before the block is sealed.
   */
  add(request: Uint8Array, walked: WalkedSpans, from = 0, origin: ExportOrigin = {}): number {
    const { scope, start, end, traceIdOffset } = walked.spans;
    const buffer = Buffer.from(request.buffer, request.byteOffset, request.length);
    const view = toDataView(request);
    let walkedScope = none;
    let span = from;
    for (; span < walked.spanCount; span += 1) {
      const newScope = scope[span] !== walkedScope ? walked.scopes[scope[span] as number] : undefined;
      const bytes = (end[span] as number) - (start[span] as number) + spanOverheadBytesMax;
      const known = newScope === undefined ? none : this.#scopes.find(newScope);
      const sharedBytes =
        newScope === undefined || known !== none
          ? 0
          : newScope.resourceBytes.length + newScope.scopeBytes.length + spanOverheadBytesMax;
      if (this.#rawBytes + bytes + sharedBytes > this.#rawBytesTarget && this.#spanCount > 0) break;
      if (newScope !== undefined) {
        walkedScope = scope[span] as number;
        this.#sources.push({ request: buffer, scope: known === none ? this.#scopes.add(newScope) : known });
        this.#rawBytes += sharedBytes;
      }
      const row = this.#addRow();
      this.#source[row] = this.#sources.length - 1;
      this.#start[row] = start[span] as number;
      this.#end[row] = end[span] as number;
      this.#chain(this.#traces.add(fingerprintAt(view, traceIdOffset[span] as number)), row, bytes);
      this.#rawBytes += bytes;
      this.#noteTimes(walked.spans, span);
    }
    this.#exports.push(...exportsIn(request, walked, { ...origin, from, to: span }));
    return span;
  }

  #addRow(): number {
    const row = this.#spanCount;
    if (row === this.#source.length) {
      this.#source = grown(this.#source);
      this.#start = grown(this.#start);
      this.#end = grown(this.#end);
      this.#next = grown(this.#next);
    }
    this.#spanCount = row + 1;
    return row;
  }

  /** Adds a span to the end of its trace's chain. */
  #chain(trace: number, row: number, bytes: number): void {
    if (trace === this.#head.length) {
      this.#head = grown(this.#head);
      this.#tail = grown(this.#tail);
      this.#traceBytes = grown(this.#traceBytes);
    }
    const last = (this.#tail[trace] as number) - 1;
    this.#next[row] = none;
    if (last === none) this.#head[trace] = row + 1;
    else this.#next[last] = row;
    this.#tail[trace] = row + 1;
    this.#traceBytes[trace] = (this.#traceBytes[trace] as number) + bytes;
  }

  #noteTimes(spans: WalkedSpans['spans'], span: number): void {
    const startHigh = spans.startTimeHigh[span] as number;
    const startLow = spans.startTimeLow[span] as number;
    const minStart = this.#minStart;
    if (startHigh < minStart.high || (startHigh === minStart.high && startLow < minStart.low)) {
      minStart.high = startHigh;
      minStart.low = startLow;
    }
    const endHigh = spans.endTimeHigh[span] as number;
    const endLow = spans.endTimeLow[span] as number;
    const maxEnd = this.#maxEnd;
    if (endHigh > maxEnd.high || (endHigh === maxEnd.high && endLow > maxEnd.low)) {
      maxEnd.high = endHigh;
      maxEnd.low = endLow;
    }
  }

  /**
   * Makes the block at once. A full one takes about 15 ms: see `sealing`. `timeMs`: the time now. `format`: one that all nodes can
   * read (`summaryFormatAt`).
   */
  seal(counter: number, timeMs: number, format: SummaryFormat = 1): SealedBlock {
    return runToCompletion(this.sealing(counter, timeMs, format));
  }

  /** Like `seal`, but as a job for `Executor.run` that may pause after every frame. Add nothing during or after it. */
  *sealing(counter: number, timeMs: number, format: SummaryFormat = 1): Generator<void, SealedBlock, void> {
    invariant(!this.isEmpty, 'a block holds spans');
    invariant(Number.isSafeInteger(counter) && counter >= 0, `not a block counter: ${counter}`);
    const summariser = this.#rawBytes > this.#frameBytesTarget ? this.#summariser : null;
    summariser?.begin(timeMs, format);
    const frames = new FrameWriter(this.#codec, this.#frameBytesTarget, this.#frameRoom, (raw, end) =>
      summariser?.add(raw, end, this.#scopes.scopes),
    );
    for (let trace = 0; trace < this.#traces.size; trace += 1) {
      if (frames.makeRoom(this.#traceBytes[trace] as number)) yield;
      yield* this.#writeTrace(trace, frames);
    }
    frames.finish(this.#scopes.scopes);
    const payload = encodeBlock({
      bootId: this.#bootId,
      counter,
      spanCount: this.#spanCount,
      minStart: this.#minStart,
      maxEnd: this.#maxEnd,
      traces: this.#traces,
      frames,
      more: [
        ...(summariser === null ? [] : encodeSummary(summariser.finish(), this.#codec)),
        ...(format === 1 ? [] : [[sectionTags.exports, encodeExports(this.#exports)] as const]),
      ],
    });
    return {
      id: blockIdFrom(this.#bootId, counter),
      payload,
      spanCount: this.#spanCount,
      rawBytes: frames.rawBytesClosed,
    };
  }

  /** Writes the trace as one slice, or as several when it is larger than a frame. */
  *#writeTrace(trace: number, frames: FrameWriter): Generator<void, void, void> {
    for (let row = (this.#head[trace] as number) - 1; row !== none; row = this.#next[row] as number) {
      const start = this.#start[row] as number;
      const end = this.#end[row] as number;
      if (frames.sliceBytes > 0 && frames.wouldExceed(end - start + spanOverheadBytesMax)) {
        frames.endSlice(trace);
        frames.close();
        yield;
      }
      const source = this.#sources[this.#source[row] as number];
      invariant(source !== undefined, 'every span has a group');
      frames.span(source.scope, source.request, start, end);
    }
    frames.endSlice(trace);
  }
}
