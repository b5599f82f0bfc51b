/** Feeds an aggregator with single spans, and with the summaries that workers compute from columns. */
import { toFineBucket } from '../../common/duration-buckets.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { invariant } from '../../raft/invariant.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { addToCount } from '../counts.ts';
import type { ColumnSink, ShiftedOutput } from '../scan/span-sink.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { findGridStep, type StepGrid } from '../time/step-grid.ts';
import { visitSpanBatch } from '../tasks/span-batch.ts';
import { createSummary, type Aggregator, type Group, needsSpans } from './aggregator.ts';
import {
  type ClassSummaries,
  countClassSpans,
  summarizeTask,
  type SummaryOutput,
  type SummaryParams,
  visitSummaries,
} from './summary-task.ts';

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
  readonly columns: ColumnSink<SummaryParams, SummaryOutput> | undefined;
  readonly #aggregator: Aggregator<unknown>;
  readonly #grid: StepGrid;
  readonly #summary = createSummary();
  readonly #spanBucket = new Uint16Array(1);
  readonly #spanCount = Uint32Array.of(1);

  /** The grid's time range must be that of the scan. */
  constructor(aggregator: Aggregator<unknown>, grid: StepGrid) {
    const { projection, scopeKeys, measure, resolution = 'fine', amount = null } = aggregator;
    this.#aggregator = aggregator;
    this.#grid = grid;
    if (projection === null) return;
    const params = { projection, scopeKeys, measure, resolution, amount, grid };
    this.columns = { task: summarizeTask, params, merge: (output) => this.#merge(output) };
  }

  #classify(scope: BlockScope, bytes: Buffer, fields: SpanFields, hasSummarizedAmount = false): Group | null {
    const group = this.#aggregator.classify({ kind: 'span', scope, bytes, fields, hasSummarizedAmount });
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

  *#merge({ output, firstStep = 0 }: ShiftedOutput<SummaryOutput>): Generator<void, void, void> {
    yield* this.#addSummaries(output.spans, firstStep, false);
    if (output.amounts !== null) yield* this.#addSummaries(output.amounts, firstStep, true);
  }

  *#addSummaries(output: ClassSummaries, firstStep: number, hasSummarizedAmount: boolean): Generator<void, void, void> {
    const aggregator = this.#aggregator;
    const groups: (Group | null)[] = [];
    yield* visitSpanBatch(output.classes, (scope, bytes, fields) =>
      groups.push(this.#classify(scope, bytes, fields, hasSummarizedAmount)),
    );
    if (aggregator.reserve !== undefined) {
      const sizes = countClassSpans(output);
      reserveGroups(
        aggregator,
        groups.flatMap((group, spanClass) => (group === null ? [] : [[group, sizes[spanClass] as number] as const])),
      );
    }
    yield* visitSummaries(output, (spanClass, step, summary) => {
      const group = groups[spanClass] ?? null;
      if (group !== null) aggregator.add(group, firstStep + step, summary);
    });
    yield;
  }
}
