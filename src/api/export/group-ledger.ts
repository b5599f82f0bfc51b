/** Reconciles the rows of an export of groups with the total of each step, and reports every difference. */
import { describeGroupOverlap, overlapWarning } from '../../common/aggregate-table.ts';
import { othersLabel } from '../../common/key-labels.ts';
import { formatCount, pluralize } from '../../common/format.ts';
import { formatMeasure } from '../../common/measures.ts';
import { sumCounts } from '../../query/counts.ts';
import type { KeyPartition } from '../../query/budget/key-partition.ts';
import { caveats } from '../../query/measure/caveats.ts';
import type { MeasureRequest } from '../../query/measure/report/group-ranking.ts';
import type { MeasuredSpans } from '../../service/measure-spans.ts';
import { describeAbsentName } from '../report/aggregate-report.ts';

const createStep = () => ({ spans: 0, spansInGroups: 0, hasUngrouped: false, hasOverlap: false, isDivided: false });

export class GroupLedger {
  readonly #keys: readonly string[];
  readonly #measures: readonly string[];
  readonly #missingKeyCounts: number[];
  readonly #missingValueCounts: number[];
  readonly #warnings = new Set<string>();
  #step = createStep();
  #spanCount = 0;
  /** The spans in the row of the other groups. */
  #otherCount = 0;
  /** The spans that are in no row. If groups overlap, it is only known whether there are any. */
  readonly #omitted = { count: 0, isExact: true };

  constructor({ by = [], measures }: MeasureRequest) {
    this.#keys = by;
    this.#measures = measures.map(formatMeasure);
    this.#missingKeyCounts = by.map(() => 0);
    this.#missingValueCounts = measures.map(() => 0);
  }

  /** Each partition has the total of its whole step. */
  addPartition({ result, caveats: found }: MeasuredSpans, { index, count }: KeyPartition): void {
    const { by, measures, total, groups, others, counted } = result;
    const step = this.#step;
    if (index === 0) {
      step.spans = total.spans;
      for (const [n, { missing }] of by.entries()) (this.#missingKeyCounts[n] as number) += missing;
      for (const [n, { missing }] of measures.entries()) (this.#missingValueCounts[n] as number) += missing;
    }
    step.isDivided = count > 1;
    step.spansInGroups += sumCounts(groups.map(({ spans }) => spans));
    step.hasUngrouped ||= found.has(caveats.ungroupedSpans);
    step.hasOverlap ||= found.has(caveats.overlappingGroups) || describeGroupOverlap(result) !== null;
    if (count === 1) this.#otherCount += others?.spans ?? 0;
    for (const { name, isApproximate } of measures) if (isApproximate) this.#warnings.add(`Approximate: ${name}.`);
    if (counted !== 'all') this.#warnings.add('Resent spans may be counted twice.');
  }

  finishStep(): void {
    const { spans, spansInGroups, hasUngrouped, hasOverlap, isDivided } = this.#step;
    this.#step = createStep();
    this.#spanCount += spans;
    if (hasOverlap || spansInGroups > spans) this.#warnings.add(overlapWarning);
    if (!isDivided || !hasUngrouped) return;
    this.#omitted.count += Math.max(Number(hasOverlap), spans - spansInGroups);
    this.#omitted.isExact &&= !hasOverlap;
  }

  listWarnings(): string[] {
    const { count, isExact } = this.#omitted;
    const reason = `whose value of ${this.#keys.join(' or ')} cannot name a group, such as null, a map or a very long string`;
    return [
      ...this.#warnings,
      ...(this.#otherCount > 0
        ? [`The rows ${othersLabel} have ${pluralize(this.#otherCount, 'span')} ${reason}.`]
        : []),
      ...(count > 0
        ? [
            `No row has ${isExact ? '' : 'at least '}${pluralize(count, 'span')} ${reason}: use a shorter step, whose fewer groups leave room for a row ${othersLabel}.`,
          ]
        : []),
      ...this.#keys
        .filter((_, n) => this.#spanCount > 0 && this.#missingKeyCounts[n] === this.#spanCount)
        .map((name) => describeAbsentName('key', name)),
      ...this.#missingValueCounts.flatMap((missing, n) =>
        missing === 0
          ? []
          : `${this.#measures[n]}: no value in ${formatCount(missing)} of ${pluralize(this.#spanCount, 'span')}.`,
      ),
    ];
  }
}
