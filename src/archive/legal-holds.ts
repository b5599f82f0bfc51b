/**
 * Legal holds: validates `quorate trace hold` and `release`, and finds the held traces that skipping a log range would
 * lose, and the spans that a hold cannot protect.
 */
import type { Entry, LogIndex } from '../raft/types.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { defaultTenant } from '../common/tenants.ts';
import { isRecordScope } from '../otlp/logs/stored-record.ts';
import { readTenant } from '../otlp/provenance.ts';
import type { Codec } from '../platform/codec.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import { getScope } from '../store/blocks/scope-table.ts';
import { SpanCursor } from '../store/blocks/span-cursor.ts';
import type { TraceIndexer } from '../store/index/trace-indexer.ts';
import type { ArchivedFile, Hold } from '../store/log/archive-record.ts';
import { createHoldsUpdate, formatTenantSuffix, selectTraceHolds, toHeldTrace } from '../store/log/hold-list.ts';
import type { ArchiveJournal, JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';
import type { ArchiveReader } from './archive-reader.ts';
import {
  type FileContentKind,
  getContentKind,
  isHeldByOtherTenant,
  parseFileRange,
  parseHeldTraceId,
  selectFiles,
} from './file-name.ts';
import { listLiveFiles } from './live-files.ts';
import { selectTenantSpans } from './tenant-spans.ts';

type HoldRequest = Extract<ArchiveChange, { readonly what: 'hold' | 'release' }>;
type Rejection = Extract<ArchiveChangeResult, { readonly outcome: 'refused' }>;

export const createRejection = (code: Rejection['code'], message: string): Rejection => ({
  outcome: 'refused',
  code,
  sentence: message,
});
export const createNotHeldRejection = ({ traceId }: Pick<HoldRequest, 'traceId'>): Rejection =>
  createRejection('not-found', `trace ${traceId} is not under legal hold`);

/** Returns the next `holds` entry, a rejection, or null if the trace is already held for this ticket. */
export function planHoldChange(
  { entries, holds, holdsEntries }: Pick<ArchiveJournal, 'entries' | 'holds' | 'holdsEntries'>,
  change: HoldRequest,
  nowMs: number,
): ReturnType<typeof createHoldsUpdate> | Rejection | null {
  const { traceId, ticket } = change;
  const trace = toHeldTrace(traceId, change.tenant);
  const traceHolds = selectTraceHolds(holds, trace);
  const matchingHolds = traceHolds.filter((hold) => ticket === null || hold.ticket === ticket);
  if (change.what === 'release') {
    const [match, secondMatch] = matchingHolds;
    if (traceHolds.length === 0) return createNotHeldRejection(change);
    if (match === undefined)
      return createRejection(
        'conflict',
        `trace ${traceId} has no legal hold with that ticket: it is held for ${formatTickets(traceHolds)}`,
      );
    if (secondMatch !== undefined)
      return createRejection(
        'conflict',
        `trace ${traceId} is held for ${formatTickets(matchingHolds)}: specify which ticket to release`,
      );
    return createHoldsUpdate(holdsEntries, { added: [], ended: [{ ...trace, ticket: match.ticket }] });
  }
  if (matchingHolds.length > 0) return null;
  // `seen` is the latest `archive` entry when the caller looked up the trace. Its file may have expired since then.
  if (entries.some(({ index, what: action }) => index > change.seen && (action === 'expire' || action === 'skip')))
    return createRejection('unavailable', 'part of the archive expired during the request: retry');
  if (holds.length >= limits.holdsMax)
    return createRejection(
      'conflict',
      `the limit of ${limits.holdsMax} legal holds has been reached: release some first`,
    );
  return createHoldsUpdate(holdsEntries, {
    added: [{ ...trace, ticket: change.ticket, sinceMs: nowMs, by: change.by }],
    ended: [],
  });
}

const lookupConcurrency = 64;

/**
 * Returns the holds whose traces may have spans in the log range [first, last]. The trace index does not distinguish
 * tenants, so those spans may belong to another tenant's trace with the same ID.
 */
export async function findHoldsInRange(
  traceIndex: Pick<TraceIndexer, 'lookup'>,
  holds: readonly Hold[],
  { first, last }: { readonly first: LogIndex; readonly last: LogIndex },
): Promise<readonly Hold[]> {
  const affectedHolds: Hold[] = [];
  for (let start = 0; start < holds.length; start += lookupConcurrency) {
    const batch = holds.slice(start, start + lookupConcurrency);
    const blockIndexesByHold = await Promise.all(
      batch.map(({ traceId }) => traceIndex.lookup(computeFingerprint(Buffer.from(traceId, 'hex')))),
    );
    affectedHolds.push(
      ...batch.filter((_, i) => blockIndexesByHold[i]?.some((blockIndex) => blockIndex >= first && blockIndex <= last)),
    );
  }
  return affectedHolds;
}

export interface ArchivedBlocks {
  readonly traceId: Uint8Array;
  readonly tenant?: string;
  /** The trace's blocks that are still in the log, and whose range has already been archived or skipped. */
  readonly blocks: readonly LogIndex[];
  readonly entries: readonly JournalEntry[];
  readonly reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace'> | null;
  /** Reads a block from the log, and returns whether the trace has spans or log records in it. */
  readonly readBlockKinds: (block: LogIndex) => Promise<ReadonlySet<FileContentKind>>;
}

/** Returns the kinds of content that the tenant's trace has in these blocks: spans, log records, both or neither. */
export function findContentKinds(
  blocks: readonly Entry[],
  codec: Codec,
  { traceId, tenant }: { readonly traceId: Uint8Array; readonly tenant: string },
): ReadonlySet<FileContentKind> {
  const kinds = new Set<FileContentKind>();
  for (const { payload } of blocks)
    for (const { raw, start, end, scopes } of new BlockReader(payload, codec).traceSlices(computeFingerprint(traceId)))
      for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
        const scope = getScope(scopes, cursor.scope);
        if (readTenant(scope) === tenant) kinds.add(isRecordScope(scope) ? 'records' : 'spans');
      }
  return kinds;
}

/**
 * Whether one of the blocks is in no archive file, because its range was skipped, or its file has expired or is lost. A
 * hold copies spans only from files, so it cannot keep that block from expiring. Throws `unavailable` if the check
 * must read the files, and there is no reader.
 */
export async function hasUnarchivedBlock(trace: ArchivedBlocks): Promise<boolean> {
  // Spans and log records are in separate files, and either file can be lost without the other.
  return (await hasUnarchivedContent(trace, 'spans')) || hasUnarchivedContent(trace, 'records');
}

async function hasUnarchivedContent(
  { traceId, tenant = defaultTenant, blocks, entries, reader, readBlockKinds }: ArchivedBlocks,
  kind: FileContentKind,
): Promise<boolean> {
  const [firstBlock] = blocks;
  if (firstBlock === undefined) return false;
  const tenants = new Set([tenant]);
  const liveFiles = listLiveFiles(entries).filter(({ name }) => !isHeldByOtherTenant(name, tenants));
  const isCovered = (block: LogIndex, ranges: readonly (Pick<ArchivedFile, 'first' | 'last'> | null)[]): boolean =>
    ranges.some((range) => range !== null && range.first <= block && block <= range.last);
  // A held copy that a take-over adopted has its range only in its name.
  const hexId = Buffer.from(traceId).toString('hex');
  const heldCopies = liveFiles.filter(({ name }) => parseHeldTraceId(name) === hexId);
  const liveRanges = [...liveFiles, ...heldCopies.map(({ name }) => parseFileRange(name))];
  if (blocks.some((block) => !isCovered(block, liveRanges))) return true;
  const copiedRanges = selectFiles(heldCopies, kind).map(({ name }) => parseFileRange(name));
  // A range has one file per retention period, so if one was removed, the others may hold only other traces. Even a
  // rewritten file can lack the trace, if an operator edited and accepted it.
  const removedRanges = entries
    .flatMap((entry) => ('names' in entry && entry.index > firstBlock ? entry.names : []))
    .filter((name) => getContentKind(name) === kind)
    .map(parseFileRange);
  const blocksToCheck: LogIndex[] = [];
  for (const block of blocks)
    if (isCovered(block, removedRanges) && !isCovered(block, copiedRanges) && (await readBlockKinds(block)).has(kind))
      blocksToCheck.push(block);
  if (blocksToCheck.length === 0) return false;
  if (reader === null)
    throw new QuorateError('unavailable', 'only a node that runs with --archive can check the archive files');
  const files = selectFiles(liveFiles, kind).filter((file) => blocksToCheck.some((block) => isCovered(block, [file])));
  const filesWithTrace: ArchivedFile[] = [];
  // The trace index has no tenants, and another tenant's trace with the same ID can have a longer retention period.
  for (const { file, groups } of await reader.locateTrace(traceId, files, listLiveFiles(entries)))
    for (const group of groups)
      if (selectTenantSpans(await reader.readTrace(traceId, [{ file, groups: [group] }]), tenant).length > 0) {
        filesWithTrace.push(file);
        break;
      }
  return blocksToCheck.some((block) => !isCovered(block, filesWithTrace));
}

/** Explains that an operator cannot skip a range or stop the archive, because held traces would lose spans. */
export const formatHoldConflict = (action: 'skip' | 'stop', affectedHolds: readonly Hold[]): string =>
  `traces held for ${formatTickets(affectedHolds)} would lose spans: ${action === 'stop' ? 'run all nodes with --archive until they are archived, or release the holds' : 'release the holds first'} (see \`quorate trace holds\`)`;

const maxListedTickets = 5;

function formatTickets(holds: readonly Hold[]): string {
  const tickets = [...new Set(holds.map((hold) => `${JSON.stringify(hold.ticket)}${formatTenantSuffix(hold)}`))];
  const overflowNote = tickets.length > maxListedTickets ? [`${tickets.length - maxListedTickets} more`] : [];
  return new Intl.ListFormat('en-GB').format([...tickets.slice(0, maxListedTickets), ...overflowNote]);
}
