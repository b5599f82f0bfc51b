/**
 * Applies deletions to a backup. Its `deletions` file lists every trace that was ever deleted, so that a restore
 * deletes them again. The log files are rewritten without these traces.
 *
 * A run marks the backup as dirty before it adds a file, so that the next run purges whatever an interrupted run left
 * behind.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pluralize } from '../../../common/format.ts';
import { toError } from '../../../common/errors.ts';
import { traceIdBytes } from '../../../otlp/constants.ts';
import { type BackupFile, openBackupFile } from '../../offline/backup-file.ts';
import { BackupPurger } from '../../offline/backup-purger.ts';
import { realCodec } from '../../../platform/real/codec.ts';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError, ignoreNotFound } from '../../../platform/real/system-error.ts';
import { isSameLineage } from '../../../raft/cluster-id.ts';
import type { LogIndex } from '../../../raft/types.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import {
  decodeDeletions,
  type DeletionList,
  encodeDeletions,
  mergeDeletionLists,
} from '../../../store/log/deletion-list.ts';
import { addBackupFile, listBackupFiles } from './backup-directory.ts';
import { CommandError } from '../../command.ts';
import { fetchResponse, reportSkippedCells, hasErrorCode } from '../../client/fetch-json.ts';
import { fetchLinearizableOrStale } from '../../client/linearizable-read.ts';
import { writeFileAtomically } from '../../files.ts';

const fileName = 'deletions';
const staleBackupConsequence = 'the backup may lack recent legal holds, and may still contain deleted traces';

/** Returns null if the file does not exist. Throws CorruptionError if it is corrupt. */
export async function readDeletions(path: string): Promise<ReturnType<typeof decodeDeletions> | null> {
  const bytes = await readFile(path).catch((error: unknown) => {
    // ENOTDIR means that the backup's path is a file, which the backup command reports later.
    if ((error as NodeJS.ErrnoException).code !== 'ENOTDIR') ignoreNotFound(error);
    return null;
  });
  return bytes && decodeDeletions(bytes, path);
}

/** Returns the deletions recorded in a backup, or null if there were none when it was made. Throws CommandError. */
export const readBackupDeletions = (directory: string): ReturnType<typeof readDeletions> =>
  readDeletions(join(directory, fileName)).catch((error: unknown) => {
    if (!(error instanceof CorruptionError)) throw error;
    throw new CommandError(
      `${error.message}; delete the file, and the next \`quorate backup\` will recreate it (if the cluster is gone, restore with --deletions FILE)`,
    );
  });

const writeDeletions = (path: string, list: DeletionList, isPurged: boolean): Promise<void> =>
  writeFileAtomically(path, encodeDeletions(list, isPurged)).catch((error: unknown) => {
    throw toDiskError(error, path, 'directory');
  });

/**
 * Returns all deletions of the cluster, or null if the node's version does not support deletion. `consequence` appears
 * in the warning if the node cannot confirm that it is up to date.
 */
async function fetchDeletions(url: string, consequence = staleBackupConsequence): Promise<DeletionList | null> {
  const download = (path: string) => fetchResponse(url, path, { accept: 'application/octet-stream' });
  const response = await fetchLinearizableOrStale('/api/v1/deletions/traces', download, consequence).catch(
    (error: unknown) => {
      if (hasErrorCode(error, 'no-such-path')) return null;
      throw error;
    },
  );
  if (response === null) return null;
  reportSkippedCells(response.headers);
  return decodeDeletions(response.body, `the list of deletions from ${url}`);
}

/**
 * Waits until the node has every committed entry, and warns if it cannot confirm that. `GET /api/v1/log` has no read
 * barrier, so a linearizable read of the deletions, which requires the same client role, serves as one. Also reports
 * the cells that a gateway skipped.
 */
export async function waitUntilLogIsCurrent(url: string, destination: 'backup' | 'archive'): Promise<void> {
  await fetchDeletions(url, `the ${destination} may lack recent spans`);
}

/** Implements `quorate deletions --export`. */
export async function exportDeletions(url: string, path: string): Promise<void> {
  const list = await fetchDeletions(url, 'the file may lack recent deletions');
  if (list === null)
    throw new CommandError(`the node at ${url} runs a version that does not support deletion: upgrade it`);
  await writeFileAtomically(path, encodeDeletions(list)).catch((error: unknown) => {
    throw new CommandError(`failed to write the --export file ${path}: ${toError(error).message}`);
  });
  const traceCount = list.parts.reduce((sum, { traceIds }) => sum + traceIds.length / traceIdBytes, 0);
  process.stdout.write(`Wrote ${pluralize(traceCount, 'deleted trace ID')} to ${path}.\n`);
}

/**
 * Marks the backup as possibly containing deleted traces. Call this before adding files. Returns the last index through
 * which the backup is known to be purged, or null if that is unknown.
 */
export async function markBackupDirty(directory: string): Promise<LogIndex | null> {
  const existingList = await readBackupDeletions(directory);
  if (existingList?.isClean !== true) return null;
  await writeDeletions(join(directory, fileName), existingList, false);
  return (await listBackupFiles(directory)).at(-1)?.last ?? null;
}

export interface BackupPurgeOptions {
  readonly url: string;
  /** The last index through which the backup is known to be purged, as returned by `markBackupDirty`. */
  readonly purgedThrough: LogIndex | null;
  readonly onProgress: (done: number, total: number) => void;
}

/**
 * Removes deleted traces from the backup. Call this after adding files. Returns the number of files rewritten. If a
 * file is corrupt, purges the others and then throws CommandError.
 */
export const purgeBackup = async (directory: string, options: BackupPurgeOptions): Promise<number> =>
  purgeFiles(directory, await fetchDeletions(options.url), options);

/**
 * Like `purgeBackup`, for a backup that cannot be extended because the next entries have expired or the log has
 * diverged. The hash chain cannot tie such a backup to this cluster, so the cluster ID in its last file must match.
 */
export async function purgeDiscontinuedBackup(directory: string, options: BackupPurgeOptions): Promise<number> {
  const [fetchedList, lastFile] = [await fetchDeletions(options.url), (await listBackupFiles(directory)).at(-1)];
  if (fetchedList === null || fetchedList.parts.length === 0 || lastFile === undefined) return 0;
  const { base } = await openBackupFile(lastFile, null);
  // A recovered or restored cluster has a new ID, but its deletions still apply to the backups of its predecessors.
  return isSameLineage(base.clusterId ?? '', fetchedList.clusterId) ? purgeFiles(directory, fetchedList, options) : 0;
}

async function purgeFiles(
  directory: string,
  fetchedList: DeletionList | null,
  { purgedThrough, onProgress }: BackupPurgeOptions,
): Promise<number> {
  const existingList = await readBackupDeletions(directory);
  // The node may lack a deletion that the backup has, for example after a restore.
  const list = mergeDeletionLists([existingList, fetchedList].filter((candidate) => candidate !== null));
  if (list === null || list.parts.length === 0) return 0;
  const path = join(directory, fileName);
  await writeDeletions(path, list, false);
  const hasNewDeletions = list.parts.length !== (existingList?.parts.length ?? 0);
  const purger = new BackupPurger(list, realCodec);
  const files = await listBackupFiles(directory);
  let rewrittenFileCount = 0;
  let corruptionError: CorruptionError | null = null;
  for (const [index, file] of files.entries()) {
    onProgress(index, files.length);
    if (!hasNewDeletions && purgedThrough !== null && file.last <= purgedThrough) continue;
    try {
      if (await purgeBackupFile(directory, purger, file, files[index - 1] ?? null)) rewrittenFileCount += 1;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      corruptionError ??= error;
    }
  }
  if (corruptionError === null) await writeDeletions(path, list, true);
  await syncDirectory(directory);
  if (corruptionError === null) return rewrittenFileCount;
  throw new CommandError(
    `${corruptionError.message}; deleted traces were purged from the intact files, but corrupt files may still contain them: start a new backup in an empty directory, then delete ${directory}`,
  );
}

/** Returns whether the file was rewritten. */
async function purgeBackupFile(
  directory: string,
  purger: BackupPurger,
  file: BackupFile,
  previousFile: BackupFile | null,
): Promise<boolean> {
  if (!(await purger.needsPurge(file, previousFile))) return false;
  await addBackupFile(directory, {
    write: async (output) => {
      for await (const bytes of purger.streamPurgedFile(file, previousFile)) await output.writeFile(bytes);
    },
    check: async (read) => {
      if (await purger.needsPurge({ ...file, read }, previousFile))
        throw new CommandError(`failed to purge deleted traces from ${file.name}`);
      return file;
    },
  });
  return true;
}
