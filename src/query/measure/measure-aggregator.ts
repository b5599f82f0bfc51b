/** Fills a `MeasureTable` from rollups, which suffice for counts and for percentiles of the duration by indexed fields. */
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { minuteMs } from '../../common/units.ts';
import { type Aggregator, needsSpans, type SpanClass, type SpanSummary } from '../aggregate/aggregator.ts';
import { getLabelValue, isLabelIncomplete, listGroupScopeKeys } from '../aggregate/group-values.ts';
import type { MeasurePlan, MeasureQuery } from './measure-plan.ts';
import { MeasureSink, type RowGroup, toRowGroup } from './measure-sink.ts';
import type { MeasureTable } from './measure-table.ts';

const isInRollups = (measure: SpanMeasure): boolean =>
  'operand' in measure ? measure.kind === 'percentile' : measure.kind !== 'traces';

/** The rollups may still fail to decide the condition. */
export const canMeasureRollups = (
  { measures, stepMs, zonedSteps }: MeasureQuery,
  { keys, numbers, groupPartition }: MeasurePlan,
): boolean =>
  groupPartition === null &&
  measures.every(isInRollups) &&
  numbers.every(({ operand }) => operand === durationOperand) &&
  keys.every((key) => 'field' in key) &&
  [stepMs ?? 0, ...(zonedSteps?.startsMs ?? [])].every((ms) => ms % minuteMs === 0);

export class MeasureAggregator implements Aggregator<{ readonly table: MeasureTable }, RowGroup> {
  readonly projection;
  readonly scopeKeys;
  readonly measure = 'durations';
  readonly #table: MeasureTable;
  readonly #sink: MeasureSink;

  constructor(table: MeasureTable) {
    this.#table = table;
    this.#sink = new MeasureSink(this.#table);
    this.scopeKeys = table.plan.keys.flatMap(listGroupScopeKeys);
    this.projection = this.#sink.projection;
  }

  get spanCount(): number {
    return this.#table.spanCount;
  }

  classify(spans: SpanClass): RowGroup | typeof needsSpans {
    if (spans.kind === 'span') return this.#sink.classify(spans.scope, spans.bytes, spans.fields);
    const { labels } = spans;
    if (labels === null) return needsSpans;
    const values: string[][] = [];
    for (const key of this.#table.plan.keys) {
      if (!('field' in key) || isLabelIncomplete(key.field, labels)) return needsSpans;
      const value = getLabelValue(key.field, labels);
      values.push(value === null ? [] : [value]);
    }
    return toRowGroup(this.#table, values, labels.status);
  }

  add({ rowId, isError }: RowGroup, step: number, spans: SpanSummary): void {
    this.#table.addSpans(rowId, step, spans.count, isError).numbers[0]?.addHistogram(spans);
  }

  result(): { readonly table: MeasureTable } {
    return { table: this.#table };
  }
}
