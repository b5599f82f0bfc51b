/**
 * Scans blocks in a pack for the spans that meet a condition and start in a time range. The columns rule out most spans,
 * and only the others are assembled. A visitor that needs few fields can also receive the matches in batches, for which
 * no span is assembled at all.
 */
import { KiB } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import type { Pack } from '../../store/packs/pack.ts';
import type { PackedBlock, RowRange } from '../../store/packs/packed-block.ts';
import { noClass, SpanClasses, type SpanProjection } from '../../store/packs/span-classes.ts';
import { compilePackSelector, type PackSelector } from '../filter/pack-selector.ts';
import { no, type SlotVerdicts, yes } from '../filter/slot-verdicts.ts';
import type { ScopeMatcher, SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { computeSpanKey } from './block-spans.ts';
import { allFrames } from './candidate-blocks.ts';
import type { SpanVisitor } from './span-slice.ts';
import { SpanTimes } from './span-times.ts';

/** Receives spans that have the same scope and the same values in `projection`, and differ only in their times. */
export interface BatchVisitor {
  readonly projection: SpanProjection;
  /** `fields` describes a partial span in `bytes`, without IDs or times. All arguments are valid only during the call. */
  addBatch(scope: BlockScope, bytes: Buffer, fields: SpanFields, times: SpanTimes): void;
}

/** The frames of a block whose number modulo 8 is a bit of `frameMask`. */
export interface PackedFrames {
  readonly block: PackedBlock;
  readonly frameMask: number;
  /** Returns false if the span with this key (`computeSpanKey`) must be visited individually instead of in a batch. */
  readonly canBatch?: ((spanKey: number) => boolean) | undefined;
}

interface PackState {
  readonly verdicts: SlotVerdicts;
  /** Indexed by scope number. */
  readonly matchers: ScopeMatcher[];
}

/** The rows that await their batch. */
interface BatchRows {
  readonly slotClasses: Int32Array;
  readonly rows: Int32Array;
  length: number;
}

const spansPerYield = 32;
/** Bounds the buffer for assembled spans. */
const maxBufferBytes = 32 * KiB;

export class PackScan {
  readonly #select: PackSelector;
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  /** The bounds of the time range, as high and low words. */
  readonly #bounds: Uint32Array;
  readonly #states = new WeakMap<Pack, PackState>();
  readonly #fields = new SpanFields();
  readonly #buffer = new FieldBuffer(maxBufferBytes);
  /** A view of `#buffer` that is replaced whenever the buffer is reused, because decoders cache by identity. */
  #spanBytes = this.#buffer.bytes;

  /** `matcher` must be compiled from `condition`. */
  constructor(condition: SpanCondition, matcher: SpanMatcher, time: TimeRangeNs) {
    this.#select = compilePackSelector(condition);
    this.#matcher = matcher;
    this.#time = time;
    const clamp = (ns: bigint): bigint => (ns < 0n ? 0n : ns > maxNs ? maxNs : ns);
    const toWords = (ns: bigint): number[] => [Number(ns >> 32n), Number(ns & 0xffff_ffffn)];
    const isEmpty = time.toNs < 0n || time.fromNs > maxNs;
    this.#bounds = Uint32Array.from((isEmpty ? [1n, 0n] : [clamp(time.fromNs), clamp(time.toNs)]).flatMap(toWords));
  }

  /** All `targets` must be in `pack`. Spans are visited in log order within each block, and batches come last. */
  *scan(
    pack: Pack,
    targets: readonly PackedFrames[],
    visit: SpanVisitor,
    batchVisitor: BatchVisitor | null = null,
  ): Generator<void, void, void> {
    let state = this.#states.get(pack);
    if (state === undefined) {
      state = { verdicts: yield* this.#select(pack), matchers: [] };
      this.#states.set(pack, state);
    }
    if (state.verdicts === no) return;
    const classes = batchVisitor && new SpanClasses(pack, batchVisitor.projection, true);
    const batchRows = classes && {
      slotClasses: classes.slotClasses,
      rows: new Int32Array(pack.rows.rowCount),
      length: 0,
    };
    let spanCount = 0;
    for (const target of targets) {
      for (const { start, end } of listRowRanges(target))
        for (
          let row = start;
          (row = this.#findRowToAssemble(target, state, { start: row, end }, batchRows)) < end;
          row += 1
        ) {
          this.#visitRow(pack, state, row, visit);
          spanCount += 1;
          if (spanCount % spansPerYield === 0) yield;
        }
      yield;
    }
    if (batchVisitor !== null && classes !== null && batchRows !== null)
      yield* this.#visitBatches(pack, classes, batchRows, batchVisitor);
  }

  /** Skips the rows that cannot match, and collects those that go into batches. Returns `end` if no other row is left. */
  #findRowToAssemble(
    { block: { pack }, canBatch }: PackedFrames,
    { verdicts }: PackState,
    { start, end }: RowRange,
    batchRows: BatchRows | null,
  ): number {
    const { rowSlot, rowShape, rowTrace, startTimes } = pack.rows;
    const ids = batchRows === null || canBatch === undefined ? null : { traces: pack.traceIds, spans: pack.spanIds };
    const bounds = this.#bounds;
    const [fromHigh, fromLow] = [bounds[0] as number, bounds[1] as number];
    const [toHigh, toLow] = [bounds[2] as number, bounds[3] as number];
    for (let row = start; row < end; row += 1) {
      const slot = rowSlot[row] as number;
      const verdict = typeof verdicts === 'number' ? verdicts : verdicts[slot];
      if (verdict === no) continue;
      const low = startTimes[2 * row] as number;
      const high = startTimes[2 * row + 1] as number;
      if (
        high < fromHigh ||
        (high === fromHigh && low < fromLow) ||
        high > toHigh ||
        (high === toHigh && low > toLow)
      ) {
        // The row of a verbatim span has no times.
        if (high === 0 && pack.isVerbatim(rowShape[row] as number)) return row;
        continue;
      }
      if (batchRows === null || verdict !== yes || batchRows.slotClasses[slot] === noClass) return row;
      const traceOffset = traceIdBytes * (rowTrace[row] as number);
      if (ids !== null && canBatch?.(computeSpanKey(ids.traces, traceOffset, spanIdBytes * row, ids.spans)) === false)
        return row;
      batchRows.rows[batchRows.length] = row;
      batchRows.length += 1;
    }
    return end;
  }

  /** Assembles a span, and lets the matcher decide. */
  #visitRow(pack: Pack, { matchers }: PackState, row: number, visit: SpanVisitor): void {
    const { assembler } = pack;
    const scopeNumber = assembler.getScopeNumber(row);
    const scope = getScope(pack.scopes, scopeNumber);
    const matcher = (matchers[scopeNumber] ??= this.#matcher.forScope(scope));
    if (matcher.verdict === 'none') return;
    const buffer = this.#buffer;
    if (buffer.length > maxBufferBytes / 2) buffer.length = 0;
    const start = buffer.length;
    assembler.writeSpan(row, buffer);
    if (start === 0 || this.#spanBytes.buffer !== buffer.bytes.buffer) this.#spanBytes = buffer.bytes.subarray();
    const fields = this.#fields;
    fields.read(this.#spanBytes, start, buffer.length);
    if (!matcher.matches(this.#spanBytes, fields)) return;
    const { startNs } = fields;
    if (startNs >= this.#time.fromNs && startNs <= this.#time.toNs) visit(scope, this.#spanBytes, fields);
  }

  /** Groups the collected rows by class with a counting sort. */
  *#visitBatches(
    pack: Pack,
    classes: SpanClasses,
    batchRows: BatchRows,
    visitor: BatchVisitor,
  ): Generator<void, void, void> {
    const { sortedRows, classEnds } = sortByClass(pack, batchRows, classes.classCount);
    const fields = new SpanFields();
    for (let spanClass = 0, start = 0; spanClass < classEnds.length; spanClass += 1) {
      const end = classEnds[spanClass] as number;
      if (end === start) continue;
      const sample = classes.createSample(spanClass);
      fields.read(sample.bytes, sample.start, sample.end);
      const times = new SpanTimes(pack.rows, sortedRows.subarray(start, end));
      visitor.addBatch(getScope(pack.scopes, sample.scopeNumber), sample.bytes, fields, times);
      start = end;
      if (spanClass % 8 === 0) yield;
    }
  }
}

const maxNs = 2n ** 64n - 1n;

function listRowRanges({ block, frameMask }: PackedFrames): RowRange[] {
  if (frameMask === allFrames) return [block.getRows()];
  const frames = Array.from({ length: block.frameCount }, (_, frame) => frame);
  return frames
    .filter((frame) => (frameMask & (1 << (frame & 7))) !== 0)
    .map((frame) => block.getRows(frame, frame + 1));
}

function sortByClass(
  { rows: { rowSlot } }: Pack,
  { slotClasses, rows, length }: BatchRows,
  classCount: number,
): { readonly sortedRows: Int32Array; readonly classEnds: Int32Array } {
  const positions = new Int32Array(classCount);
  for (let index = 0; index < length; index += 1) {
    const spanClass = slotClasses[rowSlot[rows[index] as number] as number] as number;
    positions[spanClass] = (positions[spanClass] as number) + 1;
  }
  for (let spanClass = 0, start = 0; spanClass < classCount; spanClass += 1) {
    const count = positions[spanClass] as number;
    positions[spanClass] = start;
    start += count;
  }
  const sortedRows = new Int32Array(length);
  for (let index = 0; index < length; index += 1) {
    const row = rows[index] as number;
    const spanClass = slotClasses[rowSlot[row] as number] as number;
    sortedRows[positions[spanClass] as number] = row;
    positions[spanClass] = (positions[spanClass] as number) + 1;
  }
  return { sortedRows, classEnds: positions };
}
