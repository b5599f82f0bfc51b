/** Assembles the selected spans of a segment, for visitors that need whole spans and for undecided conditions. */
import { KiB } from '../../common/units.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { getScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import type { Pack } from '../../store/packs/pack.ts';
import type { ScopeMatcher, SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { maybe, no, yes } from '../vector/vector-constants.ts';
import { type Selection, toVerdictArray } from './selection.ts';

const spansPerYield = 32;
/** Bounds the buffer for assembled spans. */
const maxBufferBytes = 32 * KiB;

/** Reuses its buffers, so calls must not overlap. */
export class AssemblyScan {
  /** The number of spans that have been assembled. */
  assembledCount = 0;
  readonly #matcher: SpanMatcher | null;
  readonly #time: TimeRangeNs;
  readonly #fields = new SpanFields();
  readonly #buffer = new FieldBuffer(maxBufferBytes);
  /** A view of `#buffer`. Decoders cache by identity, so it is replaced whenever the buffer is overwritten. */
  #spanBytes = this.#buffer.bytes;
  #entryTimeMs = 0;
  #slot = 0;

  /** Without a matcher, all selected spans match. */
  constructor(matcher: SpanMatcher | null, time: TimeRangeNs) {
    this.#matcher = matcher;
    this.#time = time;
  }

  /** Replaces each `maybe` with `yes` or `no`. */
  *decide(selection: Selection): WaitingJob<Selection> {
    const { reader, verdicts } = selection;
    if (typeof verdicts === 'number' ? verdicts !== maybe : !verdicts.includes(maybe)) return selection;
    const { rowCount } = (yield* reader.openPack()).rows;
    const decided = toVerdictArray(verdicts, rowCount).map((verdict) => (verdict === maybe ? no : verdict));
    yield* this.visit(selection, () => (decided[this.#slot] = yes), maybe);
    return { ...selection, verdicts: decided };
  }

  /**
   * Visits the selected spans that match and start in the time range, in stored order within each block. If `onlyVerdict`
   * is given, skips the spans with another verdict.
   */
  *visit({ reader, blocks, verdicts }: Selection, visit: SpanVisitor, onlyVerdict?: number): WaitingJob<void> {
    const pack = yield* reader.openPack();
    const { rowSlot, startTimes } = pack.rows;
    // Rounding is monotonic, so comparing doubles never excludes a span in the range.
    const [fromNs, toNs] = [Number(this.#time.fromNs), Number(this.#time.toNs)];
    const matchers: (ScopeMatcher | undefined)[] = [];
    let spanCount = 0;
    for (const index of blocks) {
      const block = PackedBlock.open(pack, index);
      const { start = 0, end = 0 } = block?.getRows() ?? {};
      this.#entryTimeMs = block?.timeMs ?? 0;
      for (let row = start; row < end; row += 1) {
        const verdict = typeof verdicts === 'number' ? verdicts : verdicts[rowSlot[row] as number];
        if (verdict === no || (onlyVerdict !== undefined && verdict !== onlyVerdict)) continue;
        const startNs = (startTimes[2 * row + 1] as number) * 2 ** 32 + (startTimes[2 * row] as number);
        // The row of a verbatim span has no times.
        if (startNs !== 0 && (startNs < fromNs || startNs > toNs)) continue;
        this.#slot = rowSlot[row] as number;
        this.#visitRow(pack, matchers, row, visit);
        spanCount += 1;
        if (spanCount % spansPerYield === 0) yield;
      }
      yield;
    }
  }

  /** `matchers` caches the matcher of each scope. */
  #visitRow(
    { assembler, scopes }: Pack,
    matchers: (ScopeMatcher | undefined)[],
    row: number,
    visit: SpanVisitor,
  ): void {
    const scopeNumber = assembler.getScopeNumber(row);
    const scope = getScope(scopes, scopeNumber);
    const matcher = (matchers[scopeNumber] ??= this.#matcher?.forScope(scope));
    if (matcher?.verdict === 'none') return;
    const buffer = this.#buffer;
    if (buffer.length > maxBufferBytes / 2) buffer.length = 0;
    const start = buffer.length;
    assembler.writeSpan(row, buffer);
    this.assembledCount += 1;
    if (start === 0 || this.#spanBytes.buffer !== buffer.bytes.buffer) this.#spanBytes = buffer.bytes.subarray();
    const fields = this.#fields;
    fields.read(this.#spanBytes, start, buffer.length);
    if (matcher?.matches(this.#spanBytes, fields) === false) return;
    const { startNs } = fields;
    if (startNs >= this.#time.fromNs && startNs <= this.#time.toNs)
      visit(scope, this.#spanBytes, fields, this.#entryTimeMs);
  }
}
