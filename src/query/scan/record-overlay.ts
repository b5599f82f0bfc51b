/**
 * The log records on which the result of a span scan depends (rule S6 in docs/protocol.md). A scan visits each span
 * once, so it loads these records first, and joins them to their spans as it goes. Records without a span are ignored,
 * because a scan counts spans.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import { projectRecord } from '../../otlp/logs/project-record.ts';
import { recordScopeMarker } from '../../otlp/logs/stored-record.ts';
import { encodeProvenance, readTenant } from '../../otlp/provenance.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { SpanCondition } from '../language/query.ts';
import type { BlockAddress, ReadView } from '../read-view.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import type { SpanVisitor } from './span-slice.ts';

export interface RecordOverlay {
  readonly joiner: RecordJoiner;
  /** Whether a block may hold a span of one of the records. */
  readonly affects: (block: Pick<CandidateBlock, 'window' | 'index'>) => boolean;
}

/** The scan that finds the records. */
interface RecordScan {
  readonly findCandidates: (window: CandidateBlock['window']) => Promise<CandidateBlock[]>;
  readonly visit: (blocks: readonly CandidateBlock[], visitRecord: SpanVisitor) => Promise<void>;
}

/** Above this many traces, treating every block as affected is cheaper than looking each trace up in the index. */
const maxLookups = 2_000;
/** The joiner's memory for one record, in addition to its bytes. */
const recordOverheadBytes = 400;

/** Resolves with null if no record matches. Rejects with `unavailable` if there are too many. */
export async function loadRecordOverlay(
  view: ReadView,
  scan: RecordScan,
  { condition, time }: { readonly condition: SpanCondition; readonly time: TimeRangeNs },
): Promise<RecordOverlay | null> {
  const joiner = new RecordJoiner({ mergesExceptions: false });
  const traceIds = new Set<string>();
  const keys = listAttributeKeys(condition);
  let memoryBytes = 0;
  // The joiner retains the scope of each record, and needs only its tenant.
  const scopesByTenant = new Map<string, BlockScope>();
  const getEmptyScope = (tenant: string): BlockScope => {
    const scope = scopesByTenant.get(tenant) ?? {
      resourceBytes: encodeProvenance({ tenant, writer: null }),
      scopeBytes: recordScopeMarker,
    };
    scopesByTenant.set(tenant, scope);
    return scope;
  };
  const addRecord: SpanVisitor = (scope, bytes, { start, end, traceIdOffset }) => {
    const record = projectRecord(bytes.subarray(start, end), keys);
    memoryBytes += 2 * record.length + recordOverheadBytes;
    if (memoryBytes > limits.joinedRecordBytesMax)
      throw new QuorateError(
        'unavailable',
        'too many log records match to count their spans: use a more specific query or a later start time',
        { limit: 'joinedRecordBytesMax' },
      );
    joiner.add(getEmptyScope(readTenant(scope)), record);
    if (traceIds.size <= maxLookups) traceIds.add(bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes));
  };
  const deadlineMs = view.clock.monotonicMs() + limits.searchStreamMs;
  for (const window of view.windows(time, 'records')) {
    if (view.clock.monotonicMs() >= deadlineMs)
      throw new QuorateError('unavailable', 'query timed out while reading log records: use a later start time');
    await scan.visit(await scan.findCandidates(window), addRecord);
  }
  if (joiner.isEmpty) return null;
  if (traceIds.size > maxLookups) return { joiner, affects: () => true };
  const affectedBlockKeys = new Set<string>();
  const toKey = ({ source: { log }, index }: BlockAddress): string => `${log} ${index}`;
  for (const traceId of traceIds)
    for (const block of await view.findBlocks(Buffer.from(traceId, 'hex'))) affectedBlockKeys.add(toKey(block));
  return { joiner, affects: ({ window, index }) => affectedBlockKeys.has(toKey({ source: window, index })) };
}

/**
 * Returns the attribute keys that a condition from `toRecordCondition` reads, or null if it may need the whole log
 * record.
 */
function listAttributeKeys(condition: SpanCondition): ReadonlySet<string> | null {
  const tests = condition.kind === 'or' ? condition.operands : [condition];
  const keys = tests.flatMap((test) => (test.kind === 'attribute' && test.key !== null ? [test.key] : []));
  return keys.length === tests.length ? new Set(keys) : null;
}
