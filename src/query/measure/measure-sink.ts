/** Adds the columns and single spans that a scan selects to a `MeasureTable`. */
import { statusCode } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import {
  type ClassColumn,
  defineClassColumn,
  mergeProjections,
  type SpanProjection,
} from '../../store/segments/class-column.ts';
import { scopeColumn } from '../../store/segments/columns.ts';
import type { ColumnSpec } from '../../store/segments/segment.ts';
import type { Group } from '../aggregate/aggregator.ts';
import { CellSummarizer } from '../aggregate/cell-summarizer.ts';
import { createGroupValueReader, formatScopeValues, type SpanGroupValues } from '../aggregate/group-values.ts';
import { ClassEvaluator, type ClassFunction } from '../filter/class-evaluator.ts';
import type { SlotVerdicts } from '../filter/slot-verdicts.ts';
import type { ColumnSink, SpanSink } from '../scan/span-scan.ts';
import type { SpanVisitor } from '../scan/span-slice.ts';
import {
  findGridStep,
  readSegmentSteps,
  type SegmentSteps,
  type StepGrid,
  toSingleStepGrid,
} from '../scan/step-grid.ts';
import { defineColumnTask } from '../tasks/scan-tasks.ts';
import { restrictToBlocks, type Selection } from '../tasks/selection.ts';
import { type ColumnKernel, createMeasureInputs, type MeasureInput } from './measure-inputs.ts';
import type { MeasurePlan } from './measure-plan.ts';
import { type EncodedMeasureTable, MeasureTable, type Tally } from './measure-table.ts';

export interface RowGroup extends Group {
  readonly rowId: string;
  readonly isError: boolean;
}

export function toRowGroup(table: MeasureTable, values: readonly SpanGroupValues[], status: number): RowGroup {
  const [rowId, isError] = [table.toRowId(values), status === statusCode.error];
  return { key: isError ? `!${rowId}` : rowId, rowId, isError };
}

interface SegmentColumns {
  readonly scopes: readonly BlockScope[];
  readonly classes: ClassColumn;
  readonly verdicts: SlotVerdicts;
  readonly steps: SegmentSteps;
  readonly kernels: readonly ColumnKernel[];
}

const workPerYield = 256;

/** Reuses its buffers, so calls must not overlap. */
export class MeasureSink implements SpanSink {
  /** The fields that `classify` reads. */
  readonly projection: SpanProjection;
  readonly classify: ClassFunction<RowGroup>;
  readonly #table: MeasureTable;
  readonly #grid: StepGrid;
  readonly #inputs: readonly MeasureInput[];
  readonly #classColumn: ColumnSpec<ClassColumn>;
  readonly #evaluator: ClassEvaluator<RowGroup>;
  readonly #cells = new CellSummarizer();

  constructor(table: MeasureTable) {
    const readers = table.plan.keys.map(createGroupValueReader);
    this.projection = mergeProjections([...readers.map(({ projection }) => projection), { fieldTags: [statusTag] }]);
    this.classify = (scope, bytes, fields) => {
      const values = readers.map((reader) => reader.read(scope, bytes, fields));
      return toRowGroup(table, values, fields.statusCode);
    };
    this.#table = table;
    this.#grid = table.plan.grid;
    this.#inputs = createMeasureInputs(table.plan);
    this.#classColumn = defineClassColumn(this.projection);
    this.#evaluator = new ClassEvaluator(this.classify, { getScopeKey: (scope) => formatScopeValues(readers, scope) });
  }

  get columns(): ColumnSink<MeasurePlan, EncodedMeasureTable> {
    const table = this.#table;
    return {
      task: measureTask,
      // Once the table has stopped separating steps, the workers need not separate them either.
      params: table.hasSteps ? table.plan : { ...table.plan, grid: toSingleStepGrid(this.#grid.time) },
      *merge(outputs) {
        for (const output of outputs) yield* table.merge(output);
      },
    };
  }

  /** Ignores a span that starts outside the grid's time range. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields) => {
    const { startNs } = fields;
    if (startNs < this.#grid.time.fromNs || startNs > this.#grid.time.toNs) return;
    const { rowId, isError } = this.classify(scope, bytes, fields);
    const tally = this.#table.addSpans(rowId, findGridStep(this.#grid, startNs), 1, isError);
    for (const input of this.#inputs) input.addSpan(tally, scope, bytes, fields);
  };

  *addSelection(selection: Selection): WaitingJob<void> {
    const { reader } = selection;
    const steps = this.#table.hasOverflowed ? null : yield* readSegmentSteps(this.#grid, reader);
    if (steps === null) return;
    const kernels: ColumnKernel[] = [];
    for (const input of this.#inputs) kernels.push(yield* input.readColumn(reader));
    yield* this.#addColumns({
      steps,
      kernels,
      scopes: (yield* reader.read(scopeColumn)).scopes,
      classes: yield* reader.read(this.#classColumn),
      verdicts: yield* restrictToBlocks(selection),
    });
  }

  *#addColumns({ scopes, classes, verdicts, steps, kernels }: SegmentColumns): Generator<void, void, void> {
    const [cells, { codes, classCount }] = [this.#cells, classes];
    cells.begin(codes.length);
    if (steps.write === null) cells.slotCells.fill(0, 0, codes.length);
    else steps.write(cells.slotCells);
    if (typeof verdicts !== 'number') cells.applyVerdicts(verdicts);
    cells.assignCells(
      codes,
      new Int32Array(classCount).map((_, spanClass) => spanClass),
      classCount,
      steps.count,
    );
    // Classes that differ only in their scope or status share a tally.
    const positions = new Map<Tally, number>();
    const cellTallies = new Int32Array(cells.sizes.length);
    for (let cell = 0, cellCount = 0; cell < cellTallies.length; cell += 1) {
      const size = cells.sizes[cell] as number;
      if (size === 0) continue;
      const { rowId, isError } = this.#evaluator.evaluate(scopes, classes, cells.getGroup(cell));
      const tally = this.#table.addSpans(rowId, steps.first + cells.getStep(cell), size, isError);
      if (kernels.length > 0) {
        if (!positions.has(tally)) positions.set(tally, positions.size);
        cellTallies[cell] = positions.get(tally) as number;
      }
      cellCount += 1;
      if (cellCount % workPerYield === 0) yield;
    }
    if (kernels.length === 0) return;
    const [slotTallies, tallies] = [cells.slotCells.subarray(0, codes.length), [...positions.keys()]];
    replaceCells(slotTallies, cellTallies);
    for (const kernel of kernels) {
      kernel(slotTallies, tallies);
      yield;
    }
  }
}

export const measureTask = defineColumnTask('measure', (plan: MeasurePlan) => {
  const table = new MeasureTable(plan);
  const sink = new MeasureSink(table);
  return {
    get memoryBytes() {
      return table.measureBytes();
    },
    add: (selection) => sink.addSelection(selection),
    finish: () => table.encode(),
  };
});

function replaceCells(slotCells: Int32Array, replacements: Int32Array): void {
  for (let slot = 0; slot < slotCells.length; slot += 1) {
    const cell = slotCells[slot] as number;
    if (cell >= 0) slotCells[slot] = replacements[cell] as number;
  }
}
