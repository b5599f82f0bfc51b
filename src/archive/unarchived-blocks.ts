/** Compares the blocks of one tenant's trace with the archive, to find spans and log records that only the log has. */
import { QuorateError } from '../common/errors.ts';
import { defaultTenant } from '../common/tenants.ts';
import { isRecordScope } from '../otlp/logs/stored-record.ts';
import { readTenant } from '../otlp/provenance.ts';
import type { Codec } from '../platform/codec.ts';
import type { Entry, LogIndex } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import { getScope } from '../store/blocks/scope-table.ts';
import { SpanCursor } from '../store/blocks/span-cursor.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { toHex } from '../store/record.ts';
import type { ArchiveReader } from './archive-reader.ts';
import {
  type FileContentKind,
  getContentKind,
  isHeldByOtherTenant,
  parseFileRange,
  parseHeldTraceId,
} from './file-name.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { listLiveFiles } from './live-files.ts';
import { selectTenantSpans } from './tenant-spans.ts';

export interface TraceBlocks {
  readonly traceId: Uint8Array;
  readonly tenant?: string;
  /** Blocks in the log that may contain the trace, in ascending order. */
  readonly blocks: readonly LogIndex[];
  readonly entries: readonly JournalEntry[];
  readonly reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace'> | null;
  /** Whether to read a file even if the journal shows that it has the trace. This detects lost and corrupt files. */
  readonly readsAllFiles?: boolean;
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

/** The ranges of this log that the live files and the removed files cover. */
const listFileRanges = memoizeByJournal((entries) => {
  // An adopted file has its range only in its name, and that range refers to this log only up to the recovery.
  const sharedThrough = entries.findLast(({ what }) => what === 'inherit')?.index ?? Infinity;
  const parseRange = (name: string) => parseFileRange(name) ?? { first: 0, last: 0 };
  return {
    live: listLiveFiles(entries).map((file) => {
      if (file.last > 0) return { file, first: file.first, last: file.last };
      const { first, last } = parseRange(file.name);
      return { file, first, last: Math.min(last, sharedThrough) };
    }),
    removed: entries
      .flatMap((entry) => ('names' in entry ? entry.names : []))
      .map((name) => ({ ...parseRange(name), kind: getContentKind(name) })),
  };
});

/**
 * Returns the first block whose part of the trace is in no archive file, or null. Rejects if a file must be read, but is
 * faulty, or there is no reader.
 */
export async function findUnarchivedBlock(trace: TraceBlocks): Promise<LogIndex | null> {
  const { traceId, tenant = defaultTenant, blocks, entries, readsAllFiles = false } = trace;
  const { live, removed } = listFileRanges(entries);
  const [hexId, tenants] = [toHex(traceId), new Set([tenant])];
  const confirmedFiles = new Set<ArchivedFile>();
  for (const block of blocks) {
    const isCovering = ({ first, last }: Record<'first' | 'last', number>): boolean => first <= block && block <= last;
    // Spans and log records are in separate files, and either file can be lost without the other.
    for (const kind of await trace.readBlockKinds(block)) {
      const files = live
        .filter(isCovering)
        .map(({ file }) => file)
        .filter(({ name }) => getContentKind(name) === kind && !isHeldByOtherTenant(name, tenants))
        .filter(({ name }) => (parseHeldTraceId(name) ?? hexId) === hexId);
      if (files.length === 0) return block;
      // A range has one file per retention period, so if one was removed, the others may hold only other traces. Even
      // a rewritten file can lack the trace, if an operator edited and accepted it.
      const isRecorded =
        files.some(({ name }) => parseHeldTraceId(name) === hexId) ||
        !removed.some((range) => range.kind === kind && isCovering(range));
      if ((isRecorded && !readsAllFiles) || files.some((file) => confirmedFiles.has(file))) continue;
      const file = await findFileWithTrace(trace, files);
      if (file === null) return block;
      confirmedFiles.add(file);
    }
  }
  return null;
}

/** Returns one of `files` that contains the tenant's trace, or null. */
export async function findFileWithTrace(
  { traceId, tenant = defaultTenant, reader }: Pick<TraceBlocks, 'traceId' | 'tenant' | 'reader'>,
  files: readonly ArchivedFile[],
): Promise<ArchivedFile | null> {
  if (reader === null)
    throw new QuorateError('unavailable', 'only a node that runs with --archive can check the archive files');
  // The trace index has no tenants, and another tenant's trace with the same ID can have a longer retention period.
  for (const { file, groups } of await reader.locateTrace(traceId, files))
    for (const group of groups)
      if (selectTenantSpans(await reader.readTrace(traceId, [{ file, groups: [group] }]), tenant).length > 0)
        return file;
  return null;
}
