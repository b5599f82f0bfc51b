/** Lists the traces of the spans that a scan selects. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { concatUnpooled } from '../../store/segments/columns.ts';
import { allKeys, isInPartition } from '../budget/key-partition.ts';
import { type ColumnParams, defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import type { SharedTraceIds } from '../tasks/trace-id-set.ts';
import { none } from '../vector/operators.ts';
import { readSelectedTraces } from '../vector/part.ts';
import { probeTraces } from '../vector/trace-probe.ts';
import type { FindRequest, TraceBatch } from './join-source.ts';

type TraceIdParams = ColumnParams & Pick<FindRequest, 'times' | 'partition'>;

/** Lists the traces of whole spans. */
export class TraceBatchWriter {
  readonly #params: Omit<TraceIdParams, 'grid'>;
  readonly #ids = new FieldBuffer(64 * traceIdBytes);
  readonly #timesNs: number[] = [];

  constructor(params: Omit<TraceIdParams, 'grid'> = {}) {
    this.#params = params;
  }

  /** Ignores a trace outside the partition. All cells must use the same hash function. */
  add(bytes: Uint8Array, offset = 0, firstNs = 0, lastNs = 0): void {
    const { partition, times } = this.#params;
    if (partition && partition.count > 1 && !isInPartition(computeFingerprint(bytes, offset) >>> 0, partition)) return;
    this.#ids.reserve(traceIdBytes);
    this.#ids.putBytes(bytes, offset, traceIdBytes);
    if (times !== undefined) this.#timesNs.push(firstNs, lastNs);
  }

  /** Returns the traces that were added since the last call. */
  take(): TraceBatch {
    const ids = new Uint8Array(this.#ids.bytes.subarray(0, this.#ids.length));
    this.#ids.length = 0;
    return { ids, timesNs: Float64Array.from(this.#timesNs.splice(0)) };
  }
}

class TraceIdCollector implements PartCollector<TraceBatch> {
  memoryBytes = 0;
  readonly #params: TraceIdParams;
  readonly #ids: Uint8Array[] = [];
  readonly #timesNs: Uint8Array[] = [];

  constructor(params: TraceIdParams) {
    this.#params = params;
  }

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const { times, partition = allKeys } = this.#params;
    const { kernel, slotCount } = part;
    const { ids, count, slotTraces } = yield* readSelectedTraces(part, mask);
    // Two times take as much space as an ID.
    const bytes = traceIdBytes * kernel.op.partitionTraces(ids, count, partition.index, partition.count);
    this.#ids.push(kernel.copyBytes(kernel.op.collectTraceIds(ids, count), bytes));
    this.memoryBytes += bytes;
    if (times === undefined) return;
    const starts = yield* part.readStarts();
    const durations = times === 'extent' ? yield* part.readDurations() : none;
    const timesNs = kernel.op.collectTraceTimes(ids, count, slotTraces, slotCount, starts, durations);
    this.#timesNs.push(kernel.copyBytes(timesNs, bytes));
    this.memoryBytes += bytes;
  }

  *finish(): WaitingJob<TraceBatch> {
    const ids = new Uint8Array(concatUnpooled(this.#ids).buffer);
    yield;
    return { ids, timesNs: new Float64Array(concatUnpooled(this.#timesNs).buffer) };
  }
}

export interface TraceRowParams extends ColumnParams {
  readonly among: SharedTraceIds;
}

class TraceRowCollector implements PartCollector<readonly Int32Array[]> {
  memoryBytes = 0;
  readonly #among: SharedTraceIds;
  readonly #rows: Int32Array[] = [];

  constructor({ among }: TraceRowParams) {
    this.#among = among;
  }

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const { kernel } = part;
    const traces = yield* readSelectedTraces(part, mask);
    const rows = kernel.copyList(kernel.op.listSelected(probeTraces(kernel, traces, this.#among), traces.count));
    this.#rows.push(rows);
    this.memoryBytes += rows.byteLength;
  }

  *finish(): WaitingJob<readonly Int32Array[]> {
    yield;
    return this.#rows;
  }
}

/** Lists the rows that the traces of the selected spans have in a set. A row can occur more than once. */
export const traceRowsTask = defineColumnTask('trace-rows', (params: TraceRowParams) => new TraceRowCollector(params));

export const traceIdsTask = defineColumnTask('trace-ids', (params: TraceIdParams) => new TraceIdCollector(params), {
  isCached: true,
});
