/** Adds the columns and single spans that a scan selects to a `MeasureTable`. */
import { statusCode } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { asIndex } from '../../raft/types.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import {
  type ClassColumn,
  defineClassColumn,
  mergeProjections,
  type SpanProjection,
} from '../../store/segments/class-column.ts';
import { readScopes } from '../../store/segments/columns.ts';
import type { ColumnSpec } from '../../store/segments/segment.ts';
import { expandRepeats } from '../../store/segments/stored-classes.ts';
import type { Group } from '../aggregate/aggregator.ts';
import { TallySummarizer } from '../aggregate/tally-summarizer.ts';
import { needsWholeSpans, type RootValueReader, type SpanGroupValues } from '../aggregate/group-values.ts';
import { ClassEvaluator, type ClassFunction } from '../filter/class-evaluator.ts';
import { no, type SlotVerdicts } from '../filter/slot-verdicts.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ColumnSink } from '../scan/run-scan.ts';
import { readSegmentSteps } from '../scan/segment-steps.ts';
import type { SpanSink } from '../scan/span-scan.ts';
import type { SpanVisitor } from '../scan/span-slice.ts';
import { findGridStep, type SegmentSteps, type StepGrid } from '../scan/step-grid.ts';
import { AssemblyScan } from '../tasks/assembly-scan.ts';
import { defineColumnTask } from '../tasks/column-task.ts';
import { fromPortableCondition } from '../tasks/portable-condition.ts';
import type { ColumnSelection } from '../tasks/selection.ts';
import { AmountPairing } from './amount-pairing.ts';
import { toMapArrayCaveat } from './caveats.ts';
import { type ColumnKernel, createMeasureInputs, watchKey } from './measure-inputs.ts';
import { listPlanKeys, type MeasurePlan } from './measure-plan.ts';
import { type EncodedMeasureTable, MeasureTable } from './measure-table.ts';
import type { Tally } from './tally.ts';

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

interface SinkOptions {
  /** The original of the plan's `amountCondition`, which can have parts that only the main thread can evaluate. */
  readonly condition?: SpanCondition;
  readonly readRoot?: RootValueReader | undefined;
}

const workPerYield = 256;

/** Reuses its buffers, so calls must not overlap. */
export class MeasureSink implements SpanSink {
  /** The fields that `classify` reads. */
  readonly projection: SpanProjection;
  readonly classify: ClassFunction<RowGroup>;
  readonly #table: MeasureTable;
  readonly #grid: StepGrid;
  readonly #inputs: ReturnType<typeof createMeasureInputs>;
  readonly #pairing: AmountPairing | null;
  readonly #classColumn: ColumnSpec<ClassColumn>;
  readonly #evaluator: ClassEvaluator<RowGroup>;
  readonly #summarizer = new TallySummarizer();

  constructor(table: MeasureTable, { condition, readRoot }: SinkOptions = {}) {
    const { keys, amountCondition } = table.plan;
    const readers = keys.map((key) => watchKey(table, key, readRoot));
    this.projection = mergeProjections([...readers.map(({ reader }) => reader.projection), { fieldTags: [statusTag] }]);
    this.classify = (scope, bytes, fields) => {
      const values = readers.map((reader) => reader.read(scope, bytes, fields));
      return toRowGroup(table, values, fields.statusCode);
    };
    this.#table = table;
    this.#grid = table.plan.grid;
    this.#inputs = createMeasureInputs(table, readRoot);
    this.#classColumn = defineClassColumn(this.projection);
    this.#pairing =
      amountCondition &&
      new AmountPairing(
        table.plan,
        condition ?? fromPortableCondition(amountCondition),
        readers.map(({ reader }) => reader),
        this.#classColumn,
      );
    this.#evaluator = new ClassEvaluator(this.classify, {
      getScopeKey: (scope) => readers.map((reader) => reader.formatScope(scope)).join(),
    });
  }

  get columns(): ColumnSink<MeasurePlan, EncodedMeasureTable> | undefined {
    const table = this.#table;
    if (listPlanKeys(table.plan).some(needsWholeSpans)) return undefined;
    return {
      task: measureTask,
      params: table.remainingPlan,
      merge: ({ output, firstStep }) => table.merge(output, firstStep),
    };
  }

  /** Ignores a span that starts outside the grid's time range. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields) => {
    const { startNs } = fields;
    if (startNs < this.#grid.time.fromNs || startNs > this.#grid.time.toNs) return;
    const step = findGridStep(this.#grid, startNs);
    const paired = this.#pairing?.pair(scope, bytes, fields) ?? null;
    const isMatch = this.#pairing?.isMatch(scope, bytes, fields) ?? true;
    for (const operand of this.#pairing?.listUnpairedOperands(scope, bytes, fields) ?? [])
      this.#table.caveats.add(toMapArrayCaveat(operand));
    if (isMatch) {
      const { rowId, isError } = this.classify(scope, bytes, fields);
      const tally = this.#table.addSpans(rowId, step, 1, isError);
      for (const input of this.#inputs.others) input.addSpan(tally, scope, bytes, fields);
      if (paired === null) for (const input of this.#inputs.amounts) input.addSpan(tally, scope, bytes, fields);
    }
    let lastPosition = -1;
    for (const { position, keyValues, amounts } of paired ?? []) {
      const { numbers } = this.#table.addSpans(this.#table.toRowId(keyValues), step, 0, false);
      numbers[position]?.addAll(amounts, isMatch && position !== lastPosition);
      lastPosition = position;
    }
  };

  *addSelection(selection: ColumnSelection): WaitingJob<void> {
    const { reader } = selection;
    const steps = yield* readSegmentSteps(this.#grid, reader);
    if (steps === null) return;
    const { columnar: verdicts, whole } =
      this.#pairing === null ? { columnar: selection.verdicts, whole: no } : yield* this.#pairing.split(selection);
    if (whole !== no) {
      const { first, last } = reader.segment;
      const blocks = Array.from({ length: last - first + 1 }, (_, offset) => asIndex(first + offset));
      // A run index has no whole spans, so this makes the scan read the run's packs.
      yield* new AssemblyScan(null, this.#grid.time).visit({ reader, blocks, verdicts: whole }, this.addSpan);
    }
    const kernels: ColumnKernel[] = [];
    for (const input of [...this.#inputs.amounts, ...this.#inputs.others])
      kernels.push(yield* input.readColumn(reader));
    yield* this.#addColumns({
      steps,
      kernels,
      scopes: yield* readScopes(reader),
      classes: yield* reader.read(this.#classColumn),
      verdicts,
    });
  }

  *#addColumns({ scopes, classes, verdicts, steps, kernels }: SegmentColumns): Generator<void, void, void> {
    const [summarizer, { slotCount, classCount }] = [this.#summarizer, classes];
    // If all spans count and are in one step, each class is one tally, and repeats need not be expanded.
    const repeats = typeof verdicts === 'number' && steps.write === null ? classes.repeats : null;
    summarizer.begin(slotCount);
    if (repeats === null) {
      if (steps.write === null) summarizer.slotTallies.fill(0, 0, slotCount);
      else steps.write(summarizer.slotTallies);
      if (typeof verdicts !== 'number') summarizer.applyVerdicts(verdicts);
      const classGroups = new Int32Array(classCount);
      for (let spanClass = 0; spanClass < classCount; spanClass += 1) classGroups[spanClass] = spanClass;
      summarizer.assignTallies(classes.codes, classGroups, classCount, steps.count);
    } else summarizer.useClasses(classes.sizes);
    // Classes that differ only in their scope or status share a tally.
    const positions = new Map<Tally, number>();
    const tallyPositions = new Int32Array(summarizer.sizes.length);
    const groups = new Map<number, RowGroup>();
    for (let number = 0, tallyCount = 0; number < tallyPositions.length; number += 1) {
      const size = summarizer.sizes[number] as number;
      if (size === 0) continue;
      const spanClass = summarizer.getGroup(number);
      const group = groups.get(spanClass) ?? this.#evaluator.evaluate(scopes, classes, spanClass);
      if (steps.count > 1) groups.set(spanClass, group);
      const tally = this.#table.addSpans(group.rowId, steps.first + summarizer.getStep(number), size, group.isError);
      if (kernels.length > 0) {
        if (!positions.has(tally)) positions.set(tally, positions.size);
        tallyPositions[number] = positions.get(tally) as number;
      }
      tallyCount += 1;
      if (tallyCount % workPerYield === 0) yield;
    }
    if (kernels.length === 0) return;
    const [slotTallies, tallies] = [summarizer.slotTallies.subarray(0, slotCount), [...positions.keys()]];
    if (repeats === null) renumberTallies(slotTallies, tallyPositions);
    else expandRepeats(repeats, slotTallies, tallyPositions);
    for (const kernel of kernels) {
      kernel(slotTallies, tallies);
      yield;
    }
  }
}

export const measureTask = defineColumnTask(
  'measure',
  (plan: MeasurePlan) => {
    const table = new MeasureTable(plan, null);
    const sink = new MeasureSink(table);
    return {
      get memoryBytes() {
        return table.tallyBytes + table.valueBytes;
      },
      add: (selection) => sink.addSelection(selection),
      finish: () => table.encode(),
    };
  },
  { isCached: true },
);

function renumberTallies(slotTallies: Int32Array, replacements: Int32Array): void {
  for (let slot = 0; slot < slotTallies.length; slot += 1) {
    const number = slotTallies[slot] as number;
    if (number >= 0) slotTallies[slot] = replacements[number] as number;
  }
}
