/** Fills a `MeasureTable` from rollups, which suffice for counts and for percentiles of the duration by indexed fields. */
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { minuteMs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import { mergeProjections } from '../../store/segments/class-column.ts';
import { type Aggregator, type Group, needsSpans, type SpanClass, type SpanSummary } from '../aggregate/aggregator.ts';
import {
  createGroupValueReader,
  type KeyReader,
  type SpanGroupValues,
  getLabelValue,
  isLabelIncomplete,
  listGroupScopeKeys,
} from '../aggregate/group-values.ts';
import type { MeasurePlan, MeasureQuery } from './measure-plan.ts';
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

interface RowGroup extends Group {
  readonly values: readonly SpanGroupValues[];
  readonly isError: boolean;
}

function toRowGroup(values: readonly SpanGroupValues[], status: number): RowGroup {
  const isError = status === statusCode.error;
  return { key: JSON.stringify([values, isError]), values, isError };
}

export class MeasureAggregator implements Aggregator<{ readonly table: MeasureTable }, RowGroup> {
  readonly projection;
  readonly scopeKeys;
  readonly measure = 'durations';
  readonly #table: MeasureTable;
  readonly #readers: readonly KeyReader[];

  constructor(table: MeasureTable) {
    this.#table = table;
    this.#readers = table.plan.keys.map((key) => createGroupValueReader(key));
    this.scopeKeys = table.plan.keys.flatMap(listGroupScopeKeys);
    this.projection = mergeProjections([
      ...this.#readers.map(({ projection }) => projection),
      { fieldTags: [statusTag] },
    ]);
  }

  get spanCount(): number {
    return this.#table.spanCount;
  }

  classify(spans: SpanClass): RowGroup | typeof needsSpans {
    if (spans.kind === 'span') {
      const { scope, bytes, fields } = spans;
      return toRowGroup(
        this.#readers.map((reader) => reader.read(scope, bytes, fields)),
        fields.statusCode,
      );
    }
    const { labels } = spans;
    if (labels === null) return needsSpans;
    const values: string[][] = [];
    for (const key of this.#table.plan.keys) {
      if (!('field' in key) || isLabelIncomplete(key.field, labels)) return needsSpans;
      const value = getLabelValue(key.field, labels);
      values.push(value === null ? [] : [value]);
    }
    return toRowGroup(values, labels.status);
  }

  add({ values, isError }: RowGroup, step: number, spans: SpanSummary): void {
    const rows = this.#table.openRows(values, step);
    this.#table.addSpans(rows, spans.count, isError);
    if (this.#table.plan.numbers.length > 0) this.#table.addHistogram(rows, spans.count, spans);
  }

  result(): { readonly table: MeasureTable } {
    return { table: this.#table };
  }
}
