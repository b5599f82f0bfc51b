/** Finds the traces with the newest selected spans, from columns. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { type ColumnParams, defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import type { Address, Vector } from '../vector/operators.ts';
import { type Part, readSelectedTraces } from '../vector/part.ts';
import { bitwiseOr, rejected } from '../vector/vector-constants.ts';

export interface NewestTraceParams extends ColumnParams {
  /** The task may omit all but this many traces. It returns up to twice as many, and any that tie with the last one. */
  readonly limit: number;
}

export interface NewestTraces {
  /** The concatenated trace IDs, in latin1. */
  readonly ids: string;
  /** Per trace: the start of its newest selected span. */
  readonly newestNs: BigUint64Array;
  /** Only the spans that start before this time may have been omitted. */
  readonly cutoffNs: bigint;
}

class NewestTraceCollector implements PartCollector<NewestTraces> {
  readonly #limit: number;
  readonly #newestNsByTrace = new Map<string, bigint>();
  #cutoffNs = 0n;

  constructor({ limit }: NewestTraceParams) {
    this.#limit = limit;
  }

  get memoryBytes(): number {
    return (traceIdBytes + 8) * this.#newestNsByTrace.size;
  }

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const starts = yield* part.readStarts();
    this.#applyCutoff(part, mask, starts, slotCount);
    if (op.findCommon(mask, slotCount) === rejected) return;
    const { count, ids, slotTraces } = yield* readSelectedTraces(part, mask);
    const newest = op.findNewestStarts(slotTraces, slotCount, starts, count);
    if (count - op.countEqual(ids, count, rejected) > 2 * this.#limit) {
      // The other traces have the time 0, so they sort first.
      this.#raiseCutoff(new BigUint64Array(kernel.copyBytes(newest, 8 * count).buffer));
      this.#applyCutoff(part, ids, newest, count);
    }
    for (const trace of kernel.copyList(op.listEqual(op.choose(ids, count, rejected, rejected, 0), count, 0))) {
      const address = kernel.getWord(ids, trace);
      const id = kernel.bytes.toString('latin1', address, address + traceIdBytes);
      const startNs = kernel.bytes.readBigUInt64LE(newest + 8 * trace);
      if (startNs > (this.#newestNsByTrace.get(id) ?? -1n)) this.#newestNsByTrace.set(id, startNs);
    }
    if (this.#newestNsByTrace.size > 2 * this.#limit)
      this.#raiseCutoff(BigUint64Array.from(this.#newestNsByTrace.values()));
  }

  /** Rejects the elements of a vector whose time is before the cutoff. */
  #applyCutoff({ kernel }: Part, vector: Vector, times: Address, length: number): void {
    if (this.#cutoffNs === 0n) return;
    const bounds = kernel.put(BigUint64Array.of(this.#cutoffNs));
    const isLate = kernel.op.findIntervals(times, length, bounds, 1, kernel.putVector([rejected, 0]));
    kernel.op.combine(vector, isLate, length, bitwiseOr);
  }

  /** Takes the times of more than `limit` distinct traces, none of which is before the cutoff. */
  #raiseCutoff(timesNs: BigUint64Array): void {
    this.#cutoffNs = timesNs.toSorted().at(-this.#limit) as bigint;
    for (const [id, startNs] of this.#newestNsByTrace) if (startNs < this.#cutoffNs) this.#newestNsByTrace.delete(id);
  }

  *finish(): WaitingJob<NewestTraces> {
    yield;
    const traces = this.#newestNsByTrace;
    return {
      ids: [...traces.keys()].join(''),
      newestNs: BigUint64Array.from(traces.values()),
      cutoffNs: this.#cutoffNs,
    };
  }
}

export const newestTracesTask = defineColumnTask(
  'newest-traces',
  (params: NewestTraceParams) => new NewestTraceCollector(params),
);
