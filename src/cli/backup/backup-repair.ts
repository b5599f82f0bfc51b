/**
 * Finds the log files that are missing or have the wrong size, and copies them again while the cluster has their
 * entries (rule BK8 in docs/protocol.md). A run checks the newest files and one older page, in rotation.
 */
import { dayMs } from '../../common/units.ts';
import { asIndex } from '../../raft/types.ts';
import { type BackupFileRange, checkBackupFile, readFileBase } from '../../recovery/backup-file.ts';
import { encodeEntry, getPosition } from '../../store/log/entry.ts';
import { encodeLogStreamHeader, readLogStream } from '../../store/log/log-stream.ts';
import { ignoreCorruption } from '../../store/storage-errors.ts';
import { hasErrorCode } from '../client/fetch-json.ts';
import { LogDownload } from '../client/log-download.ts';
import { recordGap } from '../../backup/backup-gaps.ts';
import { selectUnlistedKeys } from '../../backup/backup-sweeper.ts';
import type { BackupWriter, NewBackupFile } from '../../backup/backup-writer.ts';
import type { DamagedFile, Page } from '../../backup/file-catalog.ts';
import { type BackupGap, formatPagePrefix, toOwnerKey } from '../../backup/manifest.ts';
import { setPurgedParts } from '../../backup/purge-progress.ts';

/** A file with a key of format 1 takes a request of its own, so a page with more of them is checked daily. */
const singleRequestsMax = 64;

/** Call this before any other change, because it also marks unlisted objects as obsolete. */
export async function findDamagedFiles(backup: BackupWriter, checksAllPages: boolean): Promise<DamagedFile[]> {
  const { closedPages, openPage } = backup.catalog;
  // A time that is more than a day ahead came from a wrong clock.
  const getDueMs = ({ checkDueMs }: Page): number => (checkDueMs > Date.now() + dayMs ? 0 : checkDueMs);
  const [nextPage] = closedPages
    .filter((page) => getDueMs(page) <= Date.now())
    .toSorted((a, b) => getDueMs(a) - getDueMs(b));
  const selectedPages = checksAllPages
    ? closedPages
    : [nextPage, closedPages.find(({ damagedCount }) => damagedCount > 0)];
  const damaged: DamagedFile[] = [];
  for (const page of new Set([...selectedPages, openPage]))
    if (page !== undefined) damaged.push(...(await checkPage(backup, page)));
  return damaged.toSorted((a, b) => a.file.first - b.file.first);
}

async function checkPage(backup: BackupWriter, page: Page): Promise<DamagedFile[]> {
  const [{ store, state }, files, prefix] = [backup, await backup.readPage(page), formatPagePrefix(page.id)];
  const isCostly =
    store.layout === 'bucket' && files.filter(({ key }) => !key.startsWith(prefix)).length > singleRequestsMax;
  const lists =
    page === backup.catalog.openPage ? [state.deletions, state.archive].filter((list) => list !== null) : [];
  const sizes = await store.readSizes(
    [...files, ...lists].map(({ key }) => key),
    prefix,
  );
  // The run then reads the list, and recreates it.
  if (lists.some(({ key, bytes }) => sizes.get(key) !== bytes)) backup.forgetCachedLists();
  const orphans = [...sizes.keys()].filter(await selectUnlistedKeys(backup, [page])).map(toOwnerKey);
  if (orphans.length > 0) backup.change({ obsolete: [...new Set([...backup.state.obsolete, ...orphans])] });
  const damaged: DamagedFile[] = [];
  for (const file of files) {
    const bytes = sizes.get(file.key);
    if (bytes === file.bytes) continue;
    // A purge replaces a file in a directory before it commits the new size. An operator may also have put back a copy
    // from before a purge, so neither the filter nor the progress applies.
    const mayBeIntact = bytes !== undefined && store.layout === 'directory';
    if (mayBeIntact && (await checkBackupFile(backup.openFile(file), null).catch(ignoreCorruption(null))) !== null) {
      await backup.editFile(page, { ...file, bytes, hasFilter: false });
      backup.change({ purged: setPurgedParts(backup.state.purged, file, 0) });
    } else
      damaged.push({
        page,
        file,
        problem: bytes === undefined ? 'it is missing' : `it has ${bytes} bytes instead of ${file.bytes}`,
      });
  }
  [page.checkDueMs, page.damagedCount] = [Date.now() + (isCostly ? dayMs : 0), damaged.length];
  return damaged;
}

/** Returns false if the node's log does not have the file's entries. */
export async function repairFile(backup: BackupWriter, { page, file }: DamagedFile, url: string): Promise<boolean> {
  if (!(await backup.replaceFile(page, file, copyRange(url, file)).catch(ignoreMissingEntries))) return false;
  page.damagedCount = Math.max(0, page.damagedCount - 1);
  // The backup may know deletions that this node does not.
  backup.change({ purged: setPurgedParts(backup.state.purged, file, 0) });
  return true;
}

/** Like `repairFile`, for a file that no manifest lists. The next file's header has the hash of its last entry. */
export async function repairGap(backup: BackupWriter, { first, last }: BackupGap, url: string): Promise<boolean> {
  const page = backup.catalog.pages.find((candidate) => candidate.last > last);
  const nextFile = page && (await backup.readPage(page)).find((file) => file.first === last + 1);
  const base = nextFile && (await readFileBase(backup.openFile(nextFile)).catch(ignoreCorruption(null)));
  if (base == null) return false;
  const range = { first: asIndex(first), last: asIndex(last), hash: base.position.hash };
  return backup.addFileInGap(range, copyRange(url, range)).catch(ignoreMissingEntries);
}

function ignoreMissingEntries(error: unknown): false {
  if (hasErrorCode(error, 'expired', 'not-ready')) return false;
  throw error;
}

const copyRange = (url: string, range: BackupFileRange): NewBackupFile => ({
  chunks: downloadRange(url, range),
  check: async (read, visit) => {
    const { base, entries } = await readLogStream(read());
    let end = base.position;
    for await (const entry of entries) {
      visit(entry);
      end = getPosition(entry);
    }
    // The hash covers all earlier entries too.
    return end.hash === range.hash ? range : null;
  },
});

async function* downloadRange(
  url: string,
  { first, last }: BackupFileRange,
): AsyncGenerator<Uint8Array, void, undefined> {
  for (let copiedThrough = first - 1; ;) {
    const startIndex = copiedThrough;
    const { base, entries } = await readLogStream(new LogDownload(url, copiedThrough).chunks);
    if (copiedThrough < first) yield encodeLogStreamHeader(base);
    for await (const entry of entries) {
      yield encodeEntry(entry);
      copiedThrough = entry.index;
      if (copiedThrough === last) return;
    }
    if (copiedThrough === startIndex) return;
  }
}

/** Replaces a file with a gap. */
export async function dropFile(backup: BackupWriter, { page, file }: DamagedFile): Promise<void> {
  const previous =
    (await backup.readPage(page)).findLast(({ last }) => last < file.first) ??
    backup.catalog.pages.findLast(({ last }) => last < file.first);
  const startMs = previous?.endTimeMs ?? backup.state.startMs ?? 0;
  await backup.removeFiles(page, [file]);
  page.damagedCount = Math.max(0, page.damagedCount - 1);
  recordGap(backup, { first: file.first, last: file.last, startMs, endMs: file.endTimeMs, cause: 'missing' });
}
