/** Fills a `MeasureTable` from rollups, which suffice for counts and for percentiles of the duration by indexed fields. */
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { minuteMs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import { mergeProjections } from '../../store/segments/class-column.ts';
import {
  type Aggregator,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import {
  createGroupValueReader,
  type KeyReader,
  type SpanGroupValues,
  getLabelValue,
  isLabelIncomplete,
  listGroupScopeKeys,
} from '../values/group-values.ts';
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
  /** The rows of the step that was added last. Most rollups of a group are in the same step as the previous one. */
  last: { readonly step: number; readonly rows: readonly number[] } | null;
}

/** Bounds memory that the table's reservation does not cover. */
const maxRememberedGroups = 10_000;

export class MeasureAggregator implements Aggregator<{ readonly table: MeasureTable }, RowGroup> {
  readonly projection;
  readonly scopeKeys;
  readonly measure = 'durations';
  readonly #table: MeasureTable;
  readonly #readers: readonly KeyReader[];
  readonly #groups = new Map<string, RowGroup>();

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
      return this.#toRowGroup(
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
    return this.#toRowGroup(values, labels.status);
  }

  #toRowGroup(values: readonly SpanGroupValues[], status: number): RowGroup {
    const isError = status === statusCode.error;
    const key = JSON.stringify([values, isError]);
    const group = this.#groups.get(key) ?? { key, values, isError, last: null };
    if (this.#groups.size < maxRememberedGroups) this.#groups.set(key, group);
    return group;
  }

  add(group: RowGroup, step: number, spans: SpanSummary): void {
    if (group.last?.step !== step) group.last = { step, rows: this.#table.openRows(group.values, step) };
    const { rows } = group.last;
    this.#table.addSpans(rows, spans.count, group.isError);
    if (this.#table.plan.numbers.length > 0) this.#table.addHistogram(rows, spans.count, spans);
  }

  result(): { readonly table: MeasureTable } {
    return { table: this.#table };
  }
}
