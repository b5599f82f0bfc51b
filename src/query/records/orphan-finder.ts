/**
 * Finds the traces that may have log records without a span, by an anti-join on the IDs and the tenant. Many
 * applications log an amount for each span, so the join reads only ID columns, and keeps no object per record.
 */
import { badRequest } from '../../common/errors.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { readTenantBytes } from '../../otlp/provenance.ts';
import { crc32 } from '../../platform/digest.ts';
import { growArray } from '../../store/blocks/grow-array.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { createMemoryBusyError } from '../budget/memory-budget.ts';
import { createPartialSpanSink } from '../export/partial-span-task.ts';
import type { FindRequest, RemoteJoinSource, TraceSink } from '../join/join-source.ts';
import { LocalJoinSource } from '../join/local-source.ts';
import { roundingErrorNs, rowsPerYield, toTraceIdSet } from '../join/trace-table.ts';
import { everySpan, type SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { type ArchivedRows, scanSpans } from '../scan/span-scan.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import { computeSpanKey } from '../spans/block-spans.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';

/** A trace is in at most one batch for each time range, and those ranges are disjoint. */
export interface OrphanBatch {
  readonly traceIds: TraceIdSet;
  /** The times of the records. */
  readonly time: TimeRangeNs;
  /** False for a record whose span has been found. */
  readonly isOrphan: (...record: Parameters<SpanVisitor>) => boolean;
}

type OrphanBatches = AsyncGenerator<OrphanBatch | 'timeout', void, void>;

/** The records of a batch are in memory at once. */
const tracesPerBatch = 4_096;
/** Covers the columns of `RecordKeys` while they grow, and the set of their traces. */
const bytesPerRecord = 112;

const tenantHashes = new WeakMap<BlockScope, number>();
const hashTenant = (scope: BlockScope): number => crc32(readTenantBytes(scope));

const computeJoinKey = (...[scope, bytes, { traceIdOffset, spanIdOffset }]: Parameters<SpanVisitor>): number =>
  computeSpanKey(bytes, traceIdOffset, spanIdOffset) - tenantHashes.getOrInsertComputed(scope, hashTenant);

/** The build side of the join. All records must be added before `seal`, and all spans after it. */
class RecordKeys {
  count = 0;
  startsNs = new Float64Array(64);
  #keys = new Float64Array(64);
  #traceIds = new Uint8Array(64 * traceIdBytes);
  #sortedKeys = new Float64Array(0);
  /** Per position in `#sortedKeys`. Of equal keys, only the first has its flag. */
  #hasSpan = new Uint8Array(0);

  readonly addRecord: SpanVisitor = (scope, bytes, fields) => {
    if (this.count === this.#keys.length) {
      this.#keys = growArray(this.#keys);
      this.#traceIds = growArray(this.#traceIds);
      this.startsNs = growArray(this.startsNs);
    }
    bytes.copy(this.#traceIds, this.count * traceIdBytes, fields.traceIdOffset, fields.traceIdOffset + traceIdBytes);
    this.#keys[this.count] = computeJoinKey(scope, bytes, fields);
    this.startsNs[this.count] = fields.startHigh * 2 ** 32 + fields.startLow;
    this.count += 1;
  };

  seal(): void {
    this.#sortedKeys = this.#keys.subarray(0, this.count).toSorted();
    this.#hasSpan = new Uint8Array(this.count);
  }

  readonly addSpan: SpanVisitor = (scope, bytes, fields) => {
    const position = this.#find(computeJoinKey(scope, bytes, fields));
    if (position >= 0) this.#hasSpan[position] = 1;
  };

  readonly isOrphan: OrphanBatch['isOrphan'] = (...record) =>
    this.#hasSpan[this.#find(computeJoinKey(...record))] === 0;

  /** Returns the traces of the records whose span has not been added. */
  *listTraces(): Generator<void, TraceIdSet, void> {
    const traces = new TraceIdSet(this.count);
    for (let record = 0; record < this.count; record += 1) {
      if (this.#hasSpan[this.#find(this.#keys[record] as number)] === 0)
        traces.add(this.#traceIds, record * traceIdBytes);
      if (record % rowsPerYield === 0) yield;
    }
    return traces;
  }

  /** Returns the first position of the key, or -1. */
  #find(key: number): number {
    const keys = this.#sortedKeys;
    let low = 0;
    for (let high = keys.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((keys[middle] as number) < key) low = middle + 1;
      else high = middle;
    }
    return keys[low] === key ? low : -1;
  }
}

const toIdSink = (time: TimeRangeNs, addSpan: SpanVisitor): SpanSink => ({
  addSpan,
  columns: createPartialSpanSink(time, {}, addSpan),
});

interface OrphanConditions {
  readonly records: SpanCondition;
  /** Most spans of the records meet it. It affects only the cost. */
  readonly spans: SpanCondition;
}

/** Searches the logs of a node for the spans at any time, but the archive only in the time range. */
export class OrphanFinder {
  readonly #view: ReadView;
  readonly #archive: ArchivedRows | null;
  readonly #conditions: OrphanConditions;

  constructor(view: ReadView, archive: ArchivedRows | null, conditions: OrphanConditions) {
    this.#view = view;
    this.#archive = archive;
    this.#conditions = conditions;
  }

  /** Divides the time range if its records exceed the memory. */
  async *list(wholeTime: TimeRangeNs): OrphanBatches {
    const ranges = [wholeTime];
    for (let time = ranges.pop(); time !== undefined; time = ranges.pop()) {
      const reservation = this.#view.memory.reserve();
      try {
        const keys = new RecordKeys();
        const isFull = (): boolean => !reservation.tryResize(keys.count * bytesPerRecord);
        if (!(await this.#scan('records', time, keys.addRecord, { isFull }))) yield 'timeout';
        else if (isFull()) ranges.push(...divideRange(time, keys));
        else if (keys.count > 0) yield* this.#join(keys, time);
      } finally {
        reservation.release();
      }
    }
  }

  async *#join(keys: RecordKeys, time: TimeRangeNs): OrphanBatches {
    const { executor, deadlineMs } = this.#view;
    keys.seal();
    const traceIds = await executor.run(keys.listTraces());
    if (!(await this.#scan('spans', time, keys.addSpan, { traceIds }))) return yield 'timeout';
    const among = await executor.run(keys.listTraces());
    if (among.size === 0) return;
    const request = { condition: everySpan, contents: 'spans', time: allTime, among, deadlineMs } as const;
    const { state } = await new LocalJoinSource(this.#view).visit(request, toIdSink(allTime, keys.addSpan));
    if (state !== 'complete') return yield 'timeout';
    const { ids, size } = await executor.run(keys.listTraces());
    for (let start = 0; start < size; start += tracesPerBatch) {
      const batch = ids.subarray(start * traceIdBytes, Math.min(size, start + tracesPerBatch) * traceIdBytes);
      yield { traceIds: await executor.run(toTraceIdSet(batch)), time, isOrphan: keys.isOrphan };
    }
  }

  /** Resolves with false after a timeout. */
  async #scan(
    contents: keyof OrphanConditions,
    time: TimeRangeNs,
    visit: SpanVisitor,
    { traceIds, isFull = () => false }: { readonly traceIds?: TraceIdSet; readonly isFull?: () => boolean },
  ): Promise<boolean> {
    const selection = { contents, condition: this.#conditions[contents], time };
    const traces = traceIds && ({ mode: 'only', traceIds } as const);
    // The progress describes the scan of the report's spans, which nearly always takes much longer.
    const view = { ...this.#view, progress: undefined };
    const { searchedToNs } = await scanSpans({ ...selection, traces }, view, toIdSink(time, visit), isFull);
    return searchedToNs === null && ((await this.#archive?.visit(selection, visit, isFull)) ?? true);
  }
}

/** Returns the older half first. */
function divideRange({ fromNs, toNs }: TimeRangeNs, { startsNs, count }: RecordKeys): TimeRangeNs[] {
  if (fromNs === toNs) throw createMemoryBusyError();
  const medianNs = BigInt(Math.floor(startsNs.subarray(0, count).toSorted()[count >>> 1] ?? 0));
  const endNs = medianNs < fromNs ? fromNs : medianNs < toNs ? medianNs : toNs - 1n;
  return [
    { fromNs, toNs: endNs },
    { fromNs: endNs + 1n, toNs },
  ];
}

/** A record and its span can be in different cells, so a gateway must read every trace that has a record in the range. */
export async function* findRemoteCandidates(
  { executor, deadlineMs }: ReadView,
  source: RemoteJoinSource,
  { condition, time }: Pick<FindRequest, 'condition' | 'time'>,
): OrphanBatches {
  const candidates: Uint8Array[] = [];
  const sink: TraceSink = {
    isFull: false,
    maxSize: source.maxTraces,
    *add({ ids, timesNs }) {
      for (let trace = 0; trace * traceIdBytes < ids.length; trace += 1) {
        // A cell of release 1.2.0 ignores `recordTime`.
        const isInRange =
          (timesNs[2 * trace] as number) <= Number(time.toNs) + roundingErrorNs &&
          (timesNs[2 * trace + 1] as number) >= Number(time.fromNs) - roundingErrorNs;
        if (isInRange) candidates.push(ids.subarray(trace * traceIdBytes, (trace + 1) * traceIdBytes));
        if (trace % rowsPerYield === 0) yield;
      }
    },
  };
  const { state } = await source.find(
    { condition, contents: 'records', time, recordTime: time, times: 'starts', deadlineMs },
    sink,
  );
  if (state === 'full' || state === 'unsupported')
    throw badRequest(
      'a gateway cannot match so many log records, or so long a condition, with the spans of all cells: narrow the query, or send it to a node of each cell',
    );
  if (state === 'timeout') yield 'timeout';
  else yield { traceIds: await executor.run(toTraceIdSet(Buffer.concat(candidates))), time, isOrphan: () => true };
}
