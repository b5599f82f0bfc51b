/** Lists the traces of the spans that a scan selects, from the columns of its segments. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import {
  durationColumn,
  slotTraceColumn,
  startColumn,
  startTickColumn,
  traceIdColumn,
} from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { no } from '../filter/slot-verdicts.ts';
import { isInPartition } from '../keys/key-partition.ts';
import { readSegmentSteps } from '../scan/segment-steps.ts';
import { type ColumnParams, defineColumnTask } from '../tasks/column-task.ts';
import type { ColumnSelection } from '../tasks/selection.ts';
import type { FindRequest, TraceBatch } from './join-source.ts';

type TraceIdParams = ColumnParams & Pick<FindRequest, 'times' | 'partition'>;

export class TraceBatchWriter {
  readonly #params: Omit<TraceIdParams, 'grid'>;
  readonly #ids = new FieldBuffer(64 * traceIdBytes);
  readonly #timesNs: number[] = [];

  constructor(params: Omit<TraceIdParams, 'grid'> = {}) {
    this.#params = params;
  }

  get memoryBytes(): number {
    return this.#ids.length + Float64Array.BYTES_PER_ELEMENT * this.#timesNs.length;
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

export const traceIdsTask = defineColumnTask('trace-ids', (params: TraceIdParams) => {
  const writer = new TraceBatchWriter(params);
  return {
    get memoryBytes() {
      return writer.memoryBytes;
    },
    add: (selection) => addSelection(writer, selection, params),
    *finish() {
      yield;
      return writer.take();
    },
  };
});

/** Per slot: bounds on a time. */
type SlotTimes = Readonly<Record<'lowNs' | 'highNs', Float64Array>>;

/** Returns the start times or, in a run index, the seconds that contain them. */
function* readStartTimes(reader: SegmentReader): WaitingJob<SlotTimes> {
  if (reader.part !== null) {
    const { ticks } = yield* reader.read(startTickColumn);
    const [lowNs, highNs] = [new Float64Array(ticks.length), new Float64Array(ticks.length)];
    for (let slot = 0; slot < ticks.length; slot += 1) {
      lowNs[slot] = Math.floor((ticks[slot] as number) / 2) * 1e9;
      highNs[slot] = Math.ceil((ticks[slot] as number) / 2) * 1e9;
    }
    return { lowNs, highNs };
  }
  const startsNs = yield* readExactStarts(reader);
  return { lowNs: startsNs, highNs: startsNs };
}

function* readExactStarts(reader: SegmentReader): WaitingJob<Float64Array> {
  const { words } = yield* reader.read(startColumn);
  const startsNs = new Float64Array(words.length / 2);
  for (let slot = 0; slot < startsNs.length; slot += 1)
    startsNs[slot] = (words[2 * slot + 1] as number) * 2 ** 32 + (words[2 * slot] as number);
  return startsNs;
}

function* readExtents(reader: SegmentReader): WaitingJob<SlotTimes> {
  const [lowNs, { durationsNs }] = [yield* readExactStarts(reader), yield* reader.read(durationColumn)];
  return { lowNs, highNs: lowNs.map((startNs, slot) => startNs + (durationsNs[slot] as number)) };
}

function* addSelection(
  writer: TraceBatchWriter,
  { reader, verdicts }: ColumnSelection,
  { grid, times }: TraceIdParams,
): WaitingJob<void> {
  const steps = yield* readSegmentSteps(grid, reader);
  if (steps === null) return;
  const [{ ids }, { traces }] = [yield* reader.read(traceIdColumn), yield* reader.read(slotTraceColumn)];
  const slotTimes = times === undefined ? null : yield* (times === 'extent' ? readExtents : readStartTimes)(reader);
  const slotSteps = new Int32Array(traces.length);
  steps.write?.(slotSteps);
  if (typeof verdicts !== 'number')
    for (let slot = 0; slot < traces.length; slot += 1) if (verdicts[slot] === no) slotSteps[slot] = -1;
  addTraces(writer, ids, traces, slotSteps, slotTimes);
}

/** Skips the slots whose step is negative. */
function addTraces(
  writer: TraceBatchWriter,
  ids: Uint8Array,
  traces: Uint16Array | Uint32Array,
  slotSteps: Int32Array,
  times: SlotTimes | null,
): void {
  const firstNs = new Float64Array(ids.length / traceIdBytes).fill(Infinity);
  const lastNs = new Float64Array(firstNs.length);
  for (let slot = 0; slot < traces.length; slot += 1) {
    if ((slotSteps[slot] as number) < 0) continue;
    const trace = traces[slot] as number;
    firstNs[trace] = times === null ? 0 : Math.min(firstNs[trace] as number, times.lowNs[slot] as number);
    if (times !== null) lastNs[trace] = Math.max(lastNs[trace] as number, times.highNs[slot] as number);
  }
  for (let trace = 0; trace < firstNs.length; trace += 1)
    if (firstNs[trace] !== Infinity) writer.add(ids, trace * traceIdBytes, firstNs[trace], lastNs[trace]);
}
