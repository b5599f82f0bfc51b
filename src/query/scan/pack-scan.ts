/**
 * Scans blocks in a pack for the spans that meet a condition and start in a time range. Most spans are ruled out from
 * the columns alone, and only the remaining ones are assembled. A visitor that needs few fields can also receive the
 * matches in batches, for which no span is assembled at all.
 */
import { KiB } from '../../common/units.ts';
import { spanIdBytes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Executor } from '../../platform/executor.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { Arena } from '../../store/packs/arena.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { PackedBlock, type RowRange } from '../../store/packs/packed-block.ts';
import { noClass, SpanClasses, type SpanProjection } from '../../store/packs/span-classes.ts';
import { toDataView } from '../../store/record.ts';
import { compilePackSelector, type PackSelector, selectAllowedScopes } from '../filter/pack-selector.ts';
import { combineVerdicts, no, type SlotVerdicts, yes } from '../filter/slot-verdicts.ts';
import type { ScopeMatcher, SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { computeKeyHigh, computeKeyLow } from './block-spans.ts';
import { type CandidateBlock, findPack } from './candidate-blocks.ts';
import type { SpanVisitor } from './span-slice.ts';
import { SpanBatchTimes } from './span-times.ts';

/** Receives spans that have the same scope and the same values in `projection`, and differ only in their times. */
export interface BatchVisitor {
  readonly projection: SpanProjection;
  /**
   * `fields` describes a partial span in `bytes`, without IDs or times. All arguments are valid only during the call.
   */
  addBatch(scope: BlockScope, bytes: Buffer, fields: SpanFields, times: SpanBatchTimes): void;
}

export interface SpanKeyRecorder {
  /**
   * Receives the two words of a span's key (see `computeSpanKey`) before the span joins a batch. Returns false if it
   * must be visited individually instead.
   */
  tryAddKey(high: number, low: number, block: CandidateBlock): boolean;
}

export interface BatchOptions {
  /** Receives packed spans in place of the span visitor, where the columns decide the condition. */
  readonly batchVisitor?: BatchVisitor | null;
  readonly spanKeys?: SpanKeyRecorder;
}

interface PackState {
  readonly verdicts: SlotVerdicts;
  /** Indexed by scope number. */
  readonly matchers: ScopeMatcher[];
}

/** The matching rows that a scan has collected for the `BatchVisitor`. */
interface BatchRows {
  readonly slotClasses: Int32Array;
  readonly spanKeys: SpanKeyRecorder | null;
  readonly spanIds: DataView;
  readonly rows: Int32Array;
  /** The class of each row in `rows`. Spans of one class have the same scope and projected values. */
  readonly classes: Int32Array;
  length: number;
}

const spansPerYield = 32;
/** Bounds the buffer for assembled spans. */
const maxBufferBytes = 32 * KiB;

/** Reuses its buffers, so calls must not overlap. */
export class PackScan {
  readonly #selectSlots: PackSelector;
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  /** The bounds of the time range, as high and low words. */
  readonly #timeBoundWords: Uint32Array;
  readonly #states = new WeakMap<Pack, PackState>();
  readonly #mayMatchByPack = new Map<EntryRange, boolean>();
  readonly #arena = new Arena();
  readonly #fields = new SpanFields();
  readonly #buffer = new FieldBuffer(maxBufferBytes);
  /** A view of `#buffer`. Decoders cache by identity, so it is replaced whenever the buffer is overwritten. */
  #spanBytes = this.#buffer.bytes;

  /** `matcher` must be compiled from `condition`. */
  constructor(
    condition: SpanCondition,
    matcher: SpanMatcher,
    time: TimeRangeNs,
    allowsScope: (scope: BlockScope) => boolean,
  ) {
    const selectMatches = compilePackSelector(condition);
    this.#selectSlots = function* (pack) {
      const verdicts = selectAllowedScopes(pack, allowsScope);
      return verdicts === no ? no : combineVerdicts(verdicts, yield* selectMatches(pack), 'and');
    };
    this.#matcher = matcher;
    this.#time = time;
    const clamp = (ns: bigint): bigint => (ns < 0n ? 0n : ns > maxNs ? maxNs : ns);
    const toWords = (ns: bigint): number[] => [Number(ns >> 32n), Number(ns & 0xffff_ffffn)];
    const isEmpty = time.toNs < 0n || time.fromNs > maxNs;
    // An empty range is stored as [1, 0], which no time is within.
    this.#timeBoundWords = Uint32Array.from(
      (isEmpty ? [1n, 0n] : [clamp(time.fromNs), clamp(time.toNs)]).flatMap(toWords),
    );
  }

  /** Opens the pack of a block without caching it. The pack is valid until this method or `mayMatch` runs again. */
  async openUncached({ window, index }: CandidateBlock): Promise<Pack | null> {
    return (await window.packs?.open(index, this.#arena)) ?? null;
  }

  /** Resolves with false if the block is in a pack in which no span matches. Each pack is tested once. */
  async mayMatch(block: CandidateBlock, executor: Pick<Executor, 'run'>): Promise<boolean> {
    const range = findPack(block);
    if (range === null) return true;
    let result = this.#mayMatchByPack.get(range);
    if (result === undefined) {
      const pack = await this.openUncached(block);
      const isSamePack = pack?.first === range.first && pack.last === range.last;
      result = !isSamePack || (await executor.run(this.#getState(pack))).verdicts !== no;
      this.#mayMatchByPack.set(range, result);
    }
    return result;
  }

  *#getState(pack: Pack): Generator<void, PackState, void> {
    const state = this.#states.get(pack) ?? { verdicts: yield* this.#selectSlots(pack), matchers: [] };
    this.#states.set(pack, state);
    return state;
  }

  /** All `blocks` must be in `pack`. Spans are visited in stored order within each block, and batches come last. */
  *scan(
    pack: Pack,
    blocks: readonly CandidateBlock[],
    visit: SpanVisitor,
    { batchVisitor = null, spanKeys }: BatchOptions = {},
  ): Generator<void, void, void> {
    const state = yield* this.#getState(pack);
    if (state.verdicts === no) return;
    const classes = batchVisitor && new SpanClasses(pack, batchVisitor.projection, true);
    const batchRows = classes && createBatchRows(pack, classes, spanKeys ?? null);
    let spanCount = 0;
    for (const block of blocks) {
      for (const { start, end } of listRowRanges(pack, block))
        for (let row = start; ; row += 1) {
          row = this.#findRowToAssemble(pack, block, state.verdicts, row, end, batchRows);
          if (row === end) break;
          this.#visitRow(pack, state, row, visit);
          spanCount += 1;
          if (spanCount % spansPerYield === 0) yield;
        }
      yield;
    }
    if (batchVisitor !== null && classes !== null && batchRows !== null)
      yield* visitBatches(pack, classes, batchRows, batchVisitor);
  }

  /** Returns the next row to assemble, or `end`. Skips rows that cannot match, and collects those for batches. */
  #findRowToAssemble(
    pack: Pack,
    block: CandidateBlock,
    verdicts: SlotVerdicts,
    start: number,
    end: number,
    batchRows: BatchRows | null,
  ): number {
    const { rowSlot, rowShape, rowTrace, startTimes } = pack.rows;
    const bounds = this.#timeBoundWords;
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
        // A verbatim span is stored whole rather than in columns, so its row has no times, and cannot be skipped.
        if (high === 0 && pack.isVerbatim(rowShape[row] as number)) return row;
        continue;
      }
      if (batchRows === null || verdict !== yes || batchRows.slotClasses[slot] === noClass) return row;
      const { spanKeys, spanIds } = batchRows;
      if (spanKeys !== null) {
        const spanIdOffset = spanIdBytes * row;
        const fingerprint = pack.fingerprints[rowTrace[row] as number] as number;
        const idHigh = spanIds.getInt32(spanIdOffset);
        const idLow = spanIds.getInt32(spanIdOffset + 4);
        const keyHigh = computeKeyHigh(fingerprint, idHigh, idLow);
        const keyLow = computeKeyLow(fingerprint, idHigh, idLow);
        if (!spanKeys.tryAddKey(keyHigh, keyLow, block)) return row;
      }
      batchRows.rows[batchRows.length] = row;
      batchRows.classes[batchRows.length] = batchRows.slotClasses[slot] as number;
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
}

const maxNs = 2n ** 64n - 1n;

/**
 * Ignores the block's `frameMask`, because the columns are more selective. `sampleMask` still applies: bit n selects
 * the frames whose number is n modulo 8.
 */
function listRowRanges(pack: Pack, { index, sampleMask }: CandidateBlock): RowRange[] {
  const block = PackedBlock.open(pack, index);
  if (block === null) return [];
  if (sampleMask === undefined) return [block.getRows()];
  const frames = Array.from({ length: block.frameCount }, (_, frame) => frame);
  return frames
    .filter((frame) => (sampleMask & (1 << (frame & 7))) !== 0)
    .map((frame) => block.getRows(frame, frame + 1));
}

const createBatchRows = (pack: Pack, { slotClasses }: SpanClasses, spanKeys: SpanKeyRecorder | null): BatchRows => ({
  slotClasses,
  spanKeys,
  spanIds: toDataView(pack.spanIds),
  rows: new Int32Array(slotClasses.length),
  classes: new Int32Array(slotClasses.length),
  length: 0,
});

const batchesPerYield = 8;

function* visitBatches(
  pack: Pack,
  classes: SpanClasses,
  batchRows: BatchRows,
  visitor: BatchVisitor,
): Generator<void, void, void> {
  const { sortedRows, classEnds } = sortByClass(batchRows, classes.classCount);
  const fields = new SpanFields();
  for (let spanClass = 0, start = 0, batchCount = 0; spanClass < classEnds.length; spanClass += 1) {
    const end = classEnds[spanClass] as number;
    if (end === start) continue;
    const sample = classes.createSample(spanClass);
    fields.read(sample.bytes, sample.start, sample.end);
    const times = new SpanBatchTimes(pack.rows, sortedRows.subarray(start, end));
    visitor.addBatch(getScope(pack.scopes, sample.scopeNumber), sample.bytes, fields, times);
    start = end;
    batchCount += 1;
    if (batchCount % batchesPerYield === 0) yield;
  }
}

/** A counting sort. */
function sortByClass(
  { rows, classes, length }: BatchRows,
  classCount: number,
): { readonly sortedRows: Int32Array; readonly classEnds: Int32Array } {
  const positions = new Int32Array(classCount);
  for (let index = 0; index < length; index += 1) {
    const spanClass = classes[index] as number;
    positions[spanClass] = (positions[spanClass] as number) + 1;
  }
  for (let spanClass = 0, start = 0; spanClass < classCount; spanClass += 1) {
    const count = positions[spanClass] as number;
    positions[spanClass] = start;
    start += count;
  }
  const sortedRows = new Int32Array(length);
  for (let index = 0; index < length; index += 1) {
    const spanClass = classes[index] as number;
    sortedRows[positions[spanClass] as number] = rows[index] as number;
    positions[spanClass] = (positions[spanClass] as number) + 1;
  }
  return { sortedRows, classEnds: positions };
}
