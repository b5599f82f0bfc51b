/**
 * The log records on which the result of a span scan depends (rule S6 in docs/protocol.md). A query first scans their
 * columns for their traces and values. Only the spans of those traces that a record may change are assembled, for a
 * hash join, and all other spans stay in columns.
 *
 * The records themselves are read once a span needs them. For a few spans, or if all records exceed the memory limit,
 * they are found through the trace index. If even the first scan costs too much, every trace is looked up in that way.
 * Records without a span are left to orphan-scan.ts.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { KiB, MiB } from '../../common/units.ts';
import { projectRecord } from '../../otlp/logs/project-record.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import { recordScopeMarker } from '../../otlp/logs/stored-record.ts';
import { encodeProvenance, readProvenance } from '../../otlp/provenance.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import { sumCounts } from '../counts.ts';
import type { OmittedRecordsHandler } from './joined-records.ts';
import type { SpanCondition } from '../language/query.ts';
import { everyRecord, isPlaceholderTest, readsRecordScope } from '../language/record-condition.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import { toCacheKey } from '../tasks/cache-key.ts';
import type { TraceDiversion } from '../tasks/scan-protocol.ts';
import { type AssembledSpans, visitAssembledSpans } from '../tasks/span-batch.ts';
import { TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { computeSpanKey } from '../spans/block-spans.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import {
  estimateSpanBytes,
  type RecordColumnScan,
  type RecordScan,
  scanRecordColumns,
  scanRecordsWithinBudget,
} from './record-windows.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { TraceValueSink } from '../scan/trace-value-sink.ts';

export interface RecordOverlay {
  /** The traces that have a record. Null if any trace may have one. */
  readonly traceIds: TraceIdSet | null;
  /** Whether a block may hold one of those traces. */
  readonly affects: (block: Pick<CandidateBlock, 'window' | 'index'>) => boolean;
  /** The values of the records by trace. Null unless only their values of some attributes matter. */
  readonly recordedValues: TraceDiversion['recordedValues'];
  /** Returns false once it is known that the records cannot all be loaded. */
  readonly fitsInMemory: () => boolean;
  /**
   * Returns a joiner with at least the records of these spans. Throws `unavailable` if they exceed the memory limit.
   * With `mayGiveUp`, it returns null if not all records fit, so that the caller can try fewer spans.
   */
  readonly getJoiner: (
    spans: readonly AssembledSpans[],
    options: { readonly mayGiveUp: boolean },
  ) => WaitingJob<Pick<RecordJoiner, 'join'> | null>;
}

interface RecordSelection {
  readonly condition: SpanCondition;
  readonly spanTime: TimeRangeNs;
}

/** What a query knows about some records. The first three fields are null if computing them would cost too much. */
interface ScannedRecords extends Pick<RecordOverlay, 'traceIds' | 'recordedValues'> {
  /** The blocks that may hold the traces, by log. */
  readonly blocks: ReadonlyMap<string, ReadonlySet<LogIndex>> | null;
  all: RecordJoiner | 'not-loaded' | 'too-large';
  /** The number of spans whose records have been looked up. */
  lookupCount: number;
}

/** Loading one record takes about as long as looking up this many stored bytes of spans. */
const spanBytesPerRecord = 100;
/** This many records are loaded however few spans the time range has. */
const minOutlierBudget = 2_000;
/** Looking a trace up in the index takes about as long as probing the trace IDs of this many stored bytes of spans. */
const spanBytesPerLookup = 256 * KiB;
const minLookupBudget = 64;
const maxTraceValueBytes = 64 * MiB;
/** Looking up the records of one span takes about as long as loading those of this many traces. */
const loadedTracesPerLookup = 32;
const lookupConcurrency = 16;

/** Keyed by an object that lives as long as the query. The views of a long query share their progress. */
const recordsByQuery = new WeakMap<object, BoundedCache<string, ScannedRecords>>();

/** `scan` finds the records that meet the condition, at any time. Resolves with null if no record matches. */
export async function loadRecordOverlay(
  view: ReadView,
  scan: RecordColumnScan,
  selection: RecordSelection,
): Promise<RecordOverlay | null> {
  const query = view.progress ?? view.memory;
  const cache = recordsByQuery.getOrInsertComputed(
    query,
    () => new BoundedCache<string, ScannedRecords>(limits.joinedRecordBytesMax),
  );
  const { condition, spanTime } = selection;
  const key = toCacheKey([view.visibility.cacheKey, condition === everyRecord ? null : condition, spanTime]);
  const records = (key === null ? null : cache.get(key)) ?? (await scanRecordTraces(view, scan, selection));
  const { traceIds, recordedValues, blocks } = records;
  const remember = (): void => {
    const joinerBytes = typeof records.all === 'string' ? 0 : records.all.bytes;
    const traceBytes = (traceIds?.ids.buffer.byteLength ?? 0) + (recordedValues?.bytes.buffer.byteLength ?? 0);
    if (key !== null) cache.set(key, records, key.length + joinerBytes + traceBytes);
  };
  remember();
  if (traceIds?.size === 0) return null;
  if (typeof records.all !== 'string') records.all.rewind();
  const lookUpRecords = createRecordLookup(view, scan, listAttributeKeys(condition));
  return {
    traceIds,
    recordedValues,
    affects: ({ window, index }) => blocks === null || blocks.get(window.log)?.has(index) === true,
    fitsInMemory: () => records.all !== 'too-large',
    *getJoiner(spans, { mayGiveUp }) {
      records.lookupCount += sumCounts(spans.map(({ entryTimesMs }) => entryTimesMs.length));
      if (records.all === 'not-loaded' && records.lookupCount * loadedTracesPerLookup > (traceIds?.size ?? 0)) {
        records.all = (yield* waitFor(loadAllRecords(view, scan, selection))) ?? 'too-large';
        remember();
      }
      if (records.all === 'too-large' && mayGiveUp) return null;
      const source = typeof records.all === 'string' ? yield* lookUpRecords(spans) : records.all;
      return view.onOmittedRecords === undefined ? source : tolerateOmissions(source, view.onOmittedRecords);
    },
  };
}

/** The result treats a span that did not get its records as one that has none. */
const tolerateOmissions = (joiner: RecordJoiner, onOmitted: OmittedRecordsHandler): Pick<RecordJoiner, 'join'> => ({
  join(scope, span, traceId, spanId) {
    const joined = joiner.join(scope, span, traceId, spanId);
    if (joined === null || joined.records.length > 0) return joined;
    onOmitted(traceId.toHex());
    return null;
  },
});

/** Leaves half of the time for the spans. */
function computeDeadlineMs({ clock, progress, deadlineMs }: ReadView): number {
  const nowMs = clock.monotonicMs();
  return nowMs + Math.min(progress === undefined ? limits.searchStreamMs : Infinity, deadlineMs - nowMs) / 2;
}

async function scanRecordTraces(
  view: ReadView,
  scan: RecordColumnScan,
  { condition, spanTime }: RecordSelection,
): Promise<ScannedRecords> {
  const tests = condition.kind === 'or' ? condition.operands : [condition];
  const areValuesEnough = tests.every(
    (test) => test.kind === 'attribute' && !isPlaceholderTest(test) && !readsRecordScope(test),
  );
  const keys = areValuesEnough ? [...(listAttributeKeys(condition) ?? [])] : [];
  const sink = new TraceValueSink(
    toSingleStepGrid(allTime),
    keys.map((name) => ({ kind: 'record-attribute', name })),
  );
  const shouldStop = (): boolean => sink.memoryBytes > maxTraceValueBytes;
  if (!(await scanRecordColumns(view, scan, sink, { spanTime, deadlineMs: computeDeadlineMs(view), shouldStop })))
    return { traceIds: null, recordedValues: null, blocks: null, all: 'too-large', lookupCount: 0 };
  const { traceIds, ...values } = await view.executor.run(sink.collect());
  const isLookupCheaper =
    traceIds.size <= minLookupBudget || traceIds.size <= (await estimateSpanBytes(view, spanTime)) / spanBytesPerLookup;
  const blocks = isLookupCheaper ? await findTraceBlocks(view, traceIds) : null;
  return {
    traceIds,
    recordedValues: keys.length === 0 ? null : { ...values, keys },
    blocks,
    all: 'not-loaded',
    lookupCount: 0,
  };
}

/** Resolves with null if the records take too much memory or time. */
async function loadAllRecords(
  view: ReadView,
  scan: RecordScan,
  { condition, spanTime }: RecordSelection,
): Promise<RecordJoiner | null> {
  const collector = new RecordCollector(listAttributeKeys(condition));
  const deadlineMs = computeDeadlineMs(view);
  const reservation = view.recordMemory?.reserve();
  const state = { isFull: false };
  const isComplete = await scanRecordsWithinBudget(view, {
    spanTime,
    scans: [{ scan, time: allTime }],
    getMaxOutliers: (spanBytes) => minOutlierBudget + spanBytes / spanBytesPerRecord,
    shouldStop: () => state.isFull || view.clock.monotonicMs() >= deadlineMs,
    visitRecord(scope, bytes, fields) {
      collector.add(scope, bytes, fields);
      state.isFull = collector.isFull || reservation?.tryResize(collector.joiner.bytes) === false;
    },
  });
  if (isComplete) return collector.joiner;
  reservation?.release();
  return null;
}

function createRecordLookup(
  view: ReadView,
  scan: RecordScan,
  keys: ReadonlySet<string> | null,
): (spans: readonly AssembledSpans[]) => WaitingJob<RecordJoiner> {
  let windows: readonly ViewWindow[] | null = null;
  const loadRecords = async (traceIds: TraceIdSet, spanKeys: ReadonlySet<number>): Promise<RecordJoiner> => {
    windows ??= view.windows(allTime, 'records');
    const collector = new RecordCollector(keys);
    const addRecord: SpanVisitor = (scope, bytes, fields) => {
      if (!spanKeys.has(computeSpanKey(bytes, fields.traceIdOffset, fields.spanIdOffset))) return;
      collector.add(scope, bytes, fields);
      if (collector.isFull)
        throw new QuorateError(
          'unavailable',
          'some spans have too many matching log records to be counted: use a more specific query',
          { limit: 'joinedRecordBytesMax' },
        );
    };
    for (const [log, indexSet] of await findTraceBlocks(view, traceIds)) {
      const indexes = [...indexSet].toSorted((a, b) => a - b);
      for (const window of windows) {
        if (window.log !== log || !hasIndexInRange(indexes, window.first, window.last)) continue;
        const blocks = await scan.findCandidates(window, (index) => indexSet.has(index));
        await scan.visit(blocks, addRecord);
      }
    }
    return collector.joiner;
  };
  return function* (spans) {
    const traceIds = new TraceIdSet(spans.reduce((count, { entryTimesMs }) => count + entryTimesMs.length, 0));
    const spanKeys = new Set<number>();
    yield* visitAssembledSpans(spans, (_, bytes, fields) => {
      traceIds.add(bytes, fields.traceIdOffset);
      spanKeys.add(computeSpanKey(bytes, fields.traceIdOffset, fields.spanIdOffset));
    });
    return yield* waitFor(loadRecords(traceIds, spanKeys));
  };
}

/** Returns the blocks that may hold one of the traces, by log. */
async function findTraceBlocks(view: ReadView, traceIds: TraceIdSet): Promise<Map<string, Set<LogIndex>>> {
  const blocks = new Map<string, Set<LogIndex>>();
  const lookUp = function* (): WaitingJob<void> {
    for (let first = 0; first < traceIds.size; first += lookupConcurrency) {
      const length = Math.min(lookupConcurrency, traceIds.size - first);
      const lookups = Array.from({ length }, (_, offset) => view.findBlocks(traceIds.getId(first + offset)));
      for (const { source, index } of (yield* waitFor(Promise.all(lookups))).flat())
        blocks.set(source.log, (blocks.get(source.log) ?? new Set<LogIndex>()).add(index));
    }
  };
  await runWaitingJob(view.executor, lookUp());
  return blocks;
}

/** Copies into a joiner only the parts of records that a query reads. */
class RecordCollector {
  readonly joiner = new RecordJoiner({ mergesExceptions: false });
  readonly #keys: ReadonlySet<string> | null;
  readonly #reducedScopes = new WeakMap<BlockScope, BlockScope>();

  constructor(keys: ReadonlySet<string> | null) {
    this.#keys = keys;
  }

  get isFull(): boolean {
    return this.joiner.bytes > limits.joinedRecordBytesMax;
  }

  add(scope: BlockScope, bytes: Buffer, { start, end }: SpanFields): void {
    let reducedScope = this.#reducedScopes.get(scope);
    if (reducedScope === undefined) {
      const resourceBytes = encodeProvenance(readProvenance(scope));
      reducedScope = { resourceBytes, scopeBytes: recordScopeMarker };
      this.#reducedScopes.set(scope, reducedScope);
    }
    this.joiner.add(reducedScope, projectRecord(scope, bytes.subarray(start, end), this.#keys));
  }
}

/**
 * Returns the attribute keys that a condition from `toRecordCondition` reads, or null if it may need the whole log
 * record.
 */
function listAttributeKeys(condition: SpanCondition): ReadonlySet<string> | null {
  const tests = (condition.kind === 'or' ? condition.operands : [condition]).filter(({ kind }) => kind !== 'writer');
  const keys = tests.flatMap((test) => (test.kind === 'attribute' && test.key !== null ? [test.key] : []));
  return keys.length === tests.length ? new Set(keys) : null;
}
