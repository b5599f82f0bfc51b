/** Feeds an aggregator with the columns and single spans that a scan selects. */
import { toFineBucket } from '../../common/duration-buckets.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { invariant } from '../../raft/invariant.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { type ClassColumn, defineClassColumn } from '../../store/segments/class-column.ts';
import {
  type DurationColumn,
  durationColumn,
  type EntryColumn,
  entryColumn,
  scopeColumn,
} from '../../store/segments/columns.ts';
import type { ColumnSpec } from '../../store/segments/segment.ts';
import { addToCount } from '../counts.ts';
import { ClassEvaluator } from '../filter/class-evaluator.ts';
import type { SlotVerdicts } from '../filter/slot-verdicts.ts';
import { restrictToBlocks, type Selection } from '../scan/segment-scan.ts';
import type { SpanSink } from '../scan/span-scan.ts';
import type { SpanVisitor } from '../scan/span-slice.ts';
import { findGridStep, readSegmentSteps, type SegmentSteps, type StepGrid } from '../scan/step-grid.ts';
import { type Aggregator, type Group, needsSpans } from './aggregator.ts';
import { CellSummarizer, createSummary } from './cell-summarizer.ts';

interface SegmentColumns {
  readonly scopes: readonly BlockScope[];
  readonly classes: ClassColumn;
  readonly verdicts: SlotVerdicts;
  readonly steps: SegmentSteps;
  readonly durations: DurationColumn | null;
  readonly entries: EntryColumn | null;
}

/** The groups of a segment's selected spans. */
interface SegmentGroups {
  readonly groups: readonly Group[];
  /** Per group: its number of selected spans. */
  readonly sizes: readonly number[];
  /** Per class: its position in `groups`, or -1. */
  readonly classGroups: Int32Array;
}

const workPerYield = 128;

/** Passes the groups of a batch to `Aggregator.reserve`. Equal groups can occur more than once. */
export function reserveGroups(aggregator: Aggregator<unknown>, sizes: Iterable<readonly [Group, number]>): void {
  const [groupsByKey, sizesByKey] = [new Map<string, Group>(), new Map<string, number>()];
  for (const [group, size] of sizes) {
    groupsByKey.set(group.key, group);
    addToCount(sizesByKey, group.key, size);
  }
  const keys = [...sizesByKey].toSorted(([, a], [, b]) => b - a);
  aggregator.reserve?.(keys.map(([key]) => groupsByKey.get(key) as Group));
}

/** Reuses its buffers, so calls must not overlap. */
export class AggregatorSink implements SpanSink {
  readonly readSelection: SpanSink['readSelection'];
  readonly #aggregator: Aggregator<unknown>;
  readonly #grid: StepGrid;
  readonly #evaluator: ClassEvaluator<Group | null>;
  readonly #cells = new CellSummarizer();
  readonly #summary = createSummary();
  readonly #spanBucket = new Uint16Array(1);
  readonly #spanCount = Uint32Array.of(1);

  /** The grid's time range must be that of the scan. */
  constructor(aggregator: Aggregator<unknown>, grid: StepGrid) {
    const classColumn = aggregator.projection && defineClassColumn(aggregator.projection);
    this.#aggregator = aggregator;
    this.#grid = grid;
    this.#evaluator = new ClassEvaluator((scope, bytes, fields) => this.#classify(scope, bytes, fields));
    this.readSelection = classColumn && ((selection) => this.#readColumns(selection, classColumn));
  }

  #classify(scope: BlockScope, bytes: Buffer, fields: SpanFields): Group | null {
    const group = this.#aggregator.classify({ kind: 'span', scope, bytes, fields });
    invariant(group !== needsSpans, 'an aggregator must be able to classify any span');
    return group;
  }

  /** Ignores a span that starts outside the grid's time range. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields, entryTimeMs = 0) => {
    const { startNs, durationNs } = fields;
    if (startNs < this.#grid.time.fromNs || startNs > this.#grid.time.toNs) return;
    const group = this.#classify(scope, bytes, fields);
    if (group === null) return;
    const summary = this.#summary;
    this.#spanBucket[0] = toFineBucket(durationNs);
    summary.count = 1;
    summary.firstMs = summary.lastMs = entryTimeMs;
    summary.sumNs = summary.shortestNs = summary.longestNs = durationNs;
    summary.buckets = this.#spanBucket;
    summary.counts = this.#spanCount;
    this.#aggregator.add(group, findGridStep(this.#grid, startNs), summary);
  };

  *#readColumns(selection: Selection, classColumn: ColumnSpec<ClassColumn>): WaitingJob<Iterable<void>> {
    const { reader } = selection;
    const { measure } = this.#aggregator;
    const steps = yield* readSegmentSteps(this.#grid, reader);
    if (steps === null) return [];
    return this.#addColumns({
      steps,
      scopes: (yield* reader.read(scopeColumn)).scopes,
      classes: yield* reader.read(classColumn),
      verdicts: yield* restrictToBlocks(selection),
      durations: measure === 'durations' ? yield* reader.read(durationColumn) : null,
      entries: measure === 'entry-times' ? yield* reader.read(entryColumn) : null,
    });
  }

  *#addColumns(columns: SegmentColumns): Generator<void, void, void> {
    const { classes, verdicts, steps, durations, entries } = columns;
    const [aggregator, cells, summary] = [this.#aggregator, this.#cells, this.#summary];
    const { codes, classCount } = classes;
    const isWhole = typeof verdicts === 'number' && steps.write === null;
    const needsCells = steps.count > 1 || aggregator.measure !== 'count';
    if (!isWhole || needsCells) {
      cells.begin(codes.length);
      if (steps.write === null) cells.slotCells.fill(0, 0, codes.length);
      else steps.write(cells.slotCells);
      if (typeof verdicts !== 'number') cells.applyVerdicts(verdicts);
    }
    const classSizes = isWhole ? classes.sizes : cells.countClasses(codes, classCount);
    const { groups, sizes, classGroups } = yield* this.#groupClasses(columns, classSizes);
    if (aggregator.reserve !== undefined)
      reserveGroups(
        aggregator,
        groups.map((group, position) => [group, sizes[position] as number]),
      );
    if (!needsCells) {
      for (const [position, group] of groups.entries()) {
        summary.count = sizes[position] as number;
        aggregator.add(group, steps.first, summary);
        if (position % workPerYield === workPerYield - 1) yield;
      }
      return;
    }
    cells.assignCells(codes, classGroups, groups.length, steps.count);
    if (aggregator.measure !== 'count') cells.sortSlots();
    for (let cell = 0, cellCount = 0; cell < cells.sizes.length; cell += 1) {
      if (cells.sizes[cell] === 0) continue;
      summary.count = cells.sizes[cell] as number;
      if (durations !== null) cells.summarizeDurations(cell, durations, summary);
      if (entries !== null) cells.summarizeEntryTimes(cell, entries, summary);
      aggregator.add(groups[cells.getGroup(cell)] as Group, steps.first + cells.getStep(cell), summary);
      cellCount += 1;
      if (cellCount % workPerYield === 0) yield;
    }
  }

  /** Classifies only the classes that have a selected span. */
  *#groupClasses({ scopes, classes }: SegmentColumns, classSizes: Uint32Array): Generator<void, SegmentGroups, void> {
    const [groups, sizes]: [Group[], number[]] = [[], []];
    const positionsByKey = new Map<string, number>();
    const classGroups = new Int32Array(classSizes.length).fill(-1);
    for (let spanClass = 0; spanClass < classSizes.length; spanClass += 1) {
      if (spanClass % workPerYield === workPerYield - 1) yield;
      const size = classSizes[spanClass] as number;
      const group = size === 0 ? null : this.#evaluator.evaluate(scopes, classes, spanClass);
      if (group === null) continue;
      let position = positionsByKey.get(group.key);
      if (position === undefined) positionsByKey.set(group.key, (position = groups.push(group) - 1));
      sizes[position] = (sizes[position] ?? 0) + size;
      classGroups[spanClass] = position;
    }
    return { groups, sizes, classGroups };
  }
}
