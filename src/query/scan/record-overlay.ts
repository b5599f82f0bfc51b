/**
 * The log records on which the result of a span scan depends (rule S6 in docs/protocol.md). If they are few, they are
 * loaded once, for a hash join. Otherwise the records of each group of blocks are found through the trace index, so
 * that time follows the range of the scan, and memory follows the size of a group. Records without a span are ignored,
 * because a scan counts spans.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import { projectRecord } from '../../otlp/logs/project-record.ts';
import { recordScopeMarker } from '../../otlp/logs/stored-record.ts';
import { encodeProvenance, readProvenance } from '../../otlp/provenance.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { LogIndex } from '../../raft/types.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { allTime, type TimeRangeNs } from '../time-range.ts';
import { computeSpanKey } from './block-spans.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import { type RecordScan, scanRecordsWithinBudget } from './record-windows.ts';
import type { SpanVisitor } from './span-slice.ts';

export interface RecordOverlay {
  /** Returns a joiner with at least the records of the spans that `visitSpans` visits. */
  readonly getJoiner: (visitSpans: (visit: SpanVisitor) => WaitingJob<void>) => WaitingJob<RecordJoiner>;
  /** Whether a block may hold a span of one of the records. */
  readonly affects: (block: Pick<CandidateBlock, 'window' | 'index'>) => boolean;
}

/** Above this many traces, treating every block as affected is cheaper than looking each trace up in the index. */
const maxLookups = 2_000;
/** Loading one record takes about as long as looking up this many stored bytes of spans. */
const spanBytesPerRecord = 100;
const lookupConcurrency = 16;

/** `scan` finds the records that meet `condition`, at any time. Resolves with null if no record matches. */
export async function loadRecordOverlay(
  view: ReadView,
  scan: RecordScan,
  { condition, spanTime }: { readonly condition: SpanCondition; readonly spanTime: TimeRangeNs },
): Promise<RecordOverlay | null> {
  const keys = listAttributeKeys(condition);
  const [collector, traceIds] = [new RecordCollector(keys), new Set<string>()];
  const startMs = view.clock.monotonicMs();
  // Leave half of the time for the spans.
  const deadlineMs = startMs + Math.min(limits.searchStreamMs, view.deadlineMs - startMs) / 2;
  const isLoaded = await scanRecordsWithinBudget(view, {
    spanTime,
    scans: [{ scan, time: allTime }],
    getMaxOutliers: (spanBytes) => maxLookups + spanBytes / spanBytesPerRecord,
    shouldStop: () => collector.isFull || view.clock.monotonicMs() >= deadlineMs,
    visitRecord(scope, bytes, fields) {
      collector.add(scope, bytes, fields);
      if (traceIds.size <= maxLookups) traceIds.add(readTraceId(bytes, fields));
    },
  });
  if (!isLoaded) return createIndexedOverlay(view, scan, keys);
  const { joiner } = collector;
  if (joiner.isEmpty) return null;
  const blocks = traceIds.size > maxLookups ? null : await findTraceBlocks(view, traceIds);
  return {
    *getJoiner() {
      yield;
      return joiner;
    },
    affects: ({ window, index }) => blocks === null || blocks.get(window.log)?.has(index) === true,
  };
}

/** Its jobs throw `unavailable` if the records of a single group exceed the memory limit. */
function createIndexedOverlay(view: ReadView, scan: RecordScan, keys: ReadonlySet<string> | null): RecordOverlay {
  const windows = view.windows(allTime, 'records');
  const loadRecords = async (traceIds: ReadonlySet<string>, spanKeys: ReadonlySet<number>): Promise<RecordJoiner> => {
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
  return {
    affects: () => true,
    *getJoiner(visitSpans) {
      const [traceIds, spanKeys] = [new Set<string>(), new Set<number>()];
      yield* visitSpans((_, bytes, fields) => {
        traceIds.add(readTraceId(bytes, fields));
        spanKeys.add(computeSpanKey(bytes, fields.traceIdOffset, fields.spanIdOffset));
      });
      return yield* waitFor(loadRecords(traceIds, spanKeys));
    },
  };
}

const readTraceId = (bytes: Buffer, { traceIdOffset }: SpanFields): string =>
  bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes);

/** Returns the blocks that may hold one of the traces, by log. */
async function findTraceBlocks(view: ReadView, traceIds: ReadonlySet<string>): Promise<Map<string, Set<LogIndex>>> {
  const [ids, blocks] = [[...traceIds], new Map<string, Set<LogIndex>>()];
  const lookUp = function* (): WaitingJob<void> {
    for (let offset = 0; offset < ids.length; offset += lookupConcurrency) {
      const lookups = ids
        .slice(offset, offset + lookupConcurrency)
        .map((id) => view.findBlocks(Buffer.from(id, 'hex')));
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
      // The scope repeats the writer, so that the reduced records of two writers are never taken for a retry.
      reducedScope = { resourceBytes, scopeBytes: Buffer.concat([recordScopeMarker, resourceBytes]) };
      this.#reducedScopes.set(scope, reducedScope);
    }
    this.joiner.add(reducedScope, projectRecord(bytes.subarray(start, end), this.#keys));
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
