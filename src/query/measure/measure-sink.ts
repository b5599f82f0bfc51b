/** Receives the spans of a scan on the main thread, and adds them to a `MeasureTable`. */
import type { RootValueReader } from '../values/group-values.ts';
import { allKeys } from '../budget/key-partition.ts';
import { readsSpanId } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ColumnSink } from '../scan/span-sink.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import type { SharedRoots } from '../vector/trace-values.ts';
import { listPlanKeys, listRootKeys } from './measure-plan.ts';
import type { MeasureTable, TablePart } from './measure-table.ts';
import { type MeasureParams, measureTask } from './measure-task.ts';
import { SpanMeasurer } from './span-measurer.ts';

interface SinkOptions extends Pick<MeasureParams, 'isCached'> {
  /** The original of the plan's `amountCondition`, which can have parts that only the main thread can evaluate. */
  readonly condition: SpanCondition;
  /** Required if the plan has a key of the root span. */
  readonly roots: { readonly read: RootValueReader; readonly shared: SharedRoots | null } | undefined;
}

export class MeasureSink implements SpanSink {
  readonly addSpan: SpanVisitor;
  readonly #table: MeasureTable;
  readonly #options: SinkOptions;

  constructor(table: MeasureTable, options: SinkOptions) {
    const { condition, roots } = options;
    this.addSpan = new SpanMeasurer(table, { condition, readRoot: roots?.read }).addSpan;
    this.#table = table;
    this.#options = options;
  }

  get columns(): ColumnSink<MeasureParams, TablePart> | undefined {
    const table = this.#table;
    const roots = this.#options.roots?.shared ?? null;
    if (roots === null && listRootKeys(table.plan).length > 0) return undefined;
    // Columns have no span IDs.
    if (listPlanKeys(table.plan).some(readsSpanId)) return undefined;
    // Workers keep all groups and values, so the passes of a query share their cached results.
    const everything = { selectedGroups: null, groupPartition: null, rowPartition: null, valuePartition: allKeys };
    return {
      task: measureTask,
      params: { ...table.plan, ...everything, distinctState: 'values', roots, isCached: this.#options.isCached },
      ignoresRepeatedValues: true,
      merge: ({ output, firstStep }) => table.merge(output, { firstStep }),
    };
  }
}
