/** Finds the traces of the spans that a scan selects, each with the start of its newest such span. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { Executor } from '../../platform/executor.ts';
import { runWaitingJob } from '../../platform/waiting-job.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { RemainingEntries, RunGroup } from '../scan/run-scan.ts';
import type { SpanScan } from '../scan/span-scan.ts';
import type { ColumnSink } from '../scan/span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type NewestTraceParams, type NewestTraces, newestTracesTask } from './newest-traces-task.ts';

const tracesPerYield = 1_024;

/** Serves one step of a search. */
export class TraceFinder {
  /** By trace ID, in latin1. */
  readonly newestNsByTrace = new Map<string, bigint>();
  /** Only the spans of runs that start before this time may have been omitted. */
  cutoffNs = 0n;
  readonly #scan: SpanScan;
  readonly #time: TimeRangeNs;
  readonly #executor: Pick<Executor, 'run'>;

  constructor(scan: SpanScan, time: TimeRangeNs, executor: Pick<Executor, 'run'>) {
    this.#scan = scan;
    this.#time = time;
    this.#executor = executor;
  }

  /** Finds at least the newest `limit` traces. Resolves with the entries of each run that its index cannot decide. */
  searchRuns(groups: readonly RunGroup[], limit: number): Promise<readonly RemainingEntries[]> {
    return this.#scan.visitRuns(groups, this.#createColumnSink(limit), Infinity);
  }

  /** Finds all traces in groups of blocks (see `groupBlocks`). */
  searchBlocks(groups: readonly (readonly CandidateBlock[])[]): Promise<void> {
    const addSpan: SpanVisitor = (_, bytes, { traceIdOffset, startNs }) =>
      this.#add(bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes), startNs);
    const sink = { addSpan, columns: this.#createColumnSink(Infinity) };
    return runWaitingJob(this.#executor, this.#scan.visitGroups(groups, sink));
  }

  #createColumnSink(limit: number): ColumnSink {
    return {
      task: newestTracesTask,
      params: { grid: toSingleStepGrid(this.#time), limit },
      merge: ({ output }) => this.#merge(output),
    } satisfies ColumnSink<NewestTraceParams, NewestTraces>;
  }

  *#merge({ ids, newestNs, cutoffNs }: NewestTraces): Generator<void, void, void> {
    if (cutoffNs > this.cutoffNs) this.cutoffNs = cutoffNs;
    for (const [position, startNs] of newestNs.entries()) {
      this.#add(ids.slice(traceIdBytes * position, traceIdBytes * (position + 1)), startNs);
      if (position % tracesPerYield === 0) yield;
    }
  }

  #add(id: string, startNs: bigint): void {
    if (startNs > (this.newestNsByTrace.get(id) ?? -1n)) this.newestNsByTrace.set(id, startNs);
  }
}
