/**
 * The log records on which the result of a span scan depends (rule S6 in docs/protocol.md). A query scans for them once.
 * Only the spans of their traces are then assembled, for a hash join, and all other spans stay in columns.
 *
 * If the records exceed the memory limit, only their trace IDs are kept, and the records of each group of blocks are
 * found through the trace index. If even the scan costs too much, every trace is looked up in that way. Records without
 * a span are ignored, because a scan counts spans.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { KiB, MiB } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import { projectRecord } from '../../otlp/logs/project-record.ts';
import { recordScopeMarker } from '../../otlp/logs/stored-record.ts';
import { encodeProvenance, readProvenance } from '../../otlp/provenance.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { LogIndex } from '../../raft/types.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import type { OmittedRecordsHandler } from '../joined-records.ts';
import type { SpanCondition } from '../language/query.ts';
import { everyRecord } from '../language/record-condition.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import { toCacheKey } from '../tasks/cache-key.ts';
import { type AssembledSpans, visitAssembledSpans } from '../tasks/span-batch.ts';
import { TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../time-range.ts';
import { computeSpanKey } from './block-spans.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import { estimateSpanBytes, type RecordScan, scanRecordsWithinBudget } from './record-windows.ts';
import type { SpanVisitor } from './span-slice.ts';

export interface RecordOverlay {
  /** The traces that have a record. Null if any trace may have one. */
  readonly traceIds: TraceIdSet | null;
  /** Whether a block may hold one of those traces. */
  readonly affects: (block: Pick<CandidateBlock, 'window' | 'index'>) => boolean;
  /** Whether all records are in memory. */
  readonly isLoaded: boolean;
  /** Returns a joiner with at least the records of these spans. Throws `unavailable` if they exceed the memory limit. */
  readonly getJoiner: (spans: readonly AssembledSpans[]) => WaitingJob<Pick<RecordJoiner, 'join'>>;
}

interface RecordSelection {
  readonly condition: SpanCondition;
  readonly spanTime: TimeRangeNs;
}

/** A field is null if computing it would cost too much. */
interface ScannedRecords {
  readonly joiner: RecordJoiner | null;
  readonly traceIds: TraceIdSet | null;
  /** The blocks that may hold the traces, by log. */
  readonly blocks: ReadonlyMap<string, ReadonlySet<LogIndex>> | null;
}

/** Loading one record takes about as long as looking up this many stored bytes of spans. */
const spanBytesPerRecord = 100;
/** This many records are loaded however few spans the time range has. */
const minOutlierBudget = 2_000;
/** Looking a trace up in the index takes about as long as probing the trace IDs of this many stored bytes of spans. */
const spanBytesPerLookup = 256 * KiB;
const minLookupBudget = 64;
const maxTraceIdBytes = 32 * MiB;
const lookupConcurrency = 16;
const idsPerYield = 4_096;

/** Keyed by an object that lives as long as the query. The views of a long query share their progress. */
const recordsByQuery = new WeakMap<object, BoundedCache<string, ScannedRecords>>();

/** `scan` finds the records that meet the condition, at any time. Resolves with null if no record matches. */
export async function loadRecordOverlay(
  view: ReadView,
  scan: RecordScan,
  selection: RecordSelection,
): Promise<RecordOverlay | null> {
  const query = view.progress ?? view.memory;
  const cache = recordsByQuery.get(query) ?? new BoundedCache<string, ScannedRecords>(limits.joinedRecordBytesMax);
  recordsByQuery.set(query, cache);
  const { condition, spanTime } = selection;
  const key = toCacheKey([view.visibility.cacheKey, condition === everyRecord ? null : condition, spanTime]);
  const records = (key === null ? null : cache.get(key)) ?? (await scanRecords(view, scan, selection));
  const { joiner, traceIds, blocks } = records;
  if (key !== null) cache.set(key, records, key.length + (joiner?.bytes ?? 0) + (traceIds?.ids.buffer.byteLength ?? 0));
  if (traceIds?.size === 0) return null;
  joiner?.rewind();
  const lookUpRecords = createRecordLookup(view, scan, listAttributeKeys(selection.condition));
  return {
    traceIds,
    affects: ({ window, index }) => blocks === null || blocks.get(window.log)?.has(index) === true,
    isLoaded: joiner !== null,
    *getJoiner(spans) {
      const source = joiner ?? (yield* lookUpRecords(spans));
      return view.onOmittedRecords === undefined ? source : tolerateOmissions(source, view.onOmittedRecords);
    },
  };
}

/** The result treats a span that did not get its records as one that has none. */
const tolerateOmissions = (joiner: RecordJoiner, onOmitted: OmittedRecordsHandler): Pick<RecordJoiner, 'join'> => ({
  join(scope, span, traceId, spanId) {
    const joined = joiner.join(scope, span, traceId, spanId);
    if (joined === null || joined.records.length > 0) return joined;
    onOmitted(Buffer.from(traceId).toString('hex'));
    return null;
  },
});

async function scanRecords(
  view: ReadView,
  scan: RecordScan,
  { condition, spanTime }: RecordSelection,
): Promise<ScannedRecords> {
  const [collector, ids] = [new RecordCollector(listAttributeKeys(condition)), new FieldBuffer(KiB)];
  const startMs = view.clock.monotonicMs();
  const reservation = view.recordMemory?.reserve();
  const state = { isFull: false };
  const budgetMs = Math.min(view.progress === undefined ? limits.searchStreamMs : Infinity, view.deadlineMs - startMs);
  const isComplete = await scanRecordsWithinBudget(view, {
    spanTime,
    scans: [{ scan, time: allTime }],
    getMaxOutliers: (spanBytes) => minOutlierBudget + spanBytes / spanBytesPerRecord,
    // Leave half of the time for the spans.
    shouldStop: () => ids.length > maxTraceIdBytes || view.clock.monotonicMs() >= startMs + budgetMs / 2,
    visitRecord(scope, bytes, fields) {
      if (!state.isFull) collector.add(scope, bytes, fields);
      state.isFull ||= collector.isFull || reservation?.tryResize(collector.joiner.bytes) === false;
      ids.reserve(traceIdBytes);
      ids.putBytes(bytes, fields.traceIdOffset, traceIdBytes);
    },
  });
  if (!isComplete || state.isFull) reservation?.release();
  if (!isComplete) return { joiner: null, traceIds: null, blocks: null };
  const traceIds = await view.executor.run(buildTraceIdSet(ids));
  const isLookupCheaper =
    traceIds.size <= minLookupBudget || traceIds.size <= (await estimateSpanBytes(view, spanTime)) / spanBytesPerLookup;
  const blocks = isLookupCheaper ? await findTraceBlocks(view, traceIds) : null;
  return { joiner: state.isFull ? null : collector.joiner, traceIds, blocks };
}

function* buildTraceIdSet({ bytes, length }: FieldBuffer): Generator<void, TraceIdSet, void> {
  const traceIds = new TraceIdSet(length / traceIdBytes);
  for (let position = 0; position < length / traceIdBytes; position += 1) {
    traceIds.add(bytes, position * traceIdBytes);
    if (position % idsPerYield === 0) yield;
  }
  return traceIds;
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
        const blocks = (await scan.findCandidates(window)).filter(({ index }) => indexSet.has(index));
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
