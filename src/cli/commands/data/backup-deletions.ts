/**
 * Deletions in a backup. Its file `deletions` names all traces that were ever deleted, so a restore deletes them again. The other files are
 * written again without these traces.
 *
 * A run notes that its files may have deleted traces before it adds one. So the next run cleans what an interrupted one left.
 */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { toError } from '../../../common/errors.ts';
import { traceIdBytes } from '../../../otlp/constants.ts';
import { type BackupFile, openFile } from '../../offline/backup-file.ts';
import { BackupCleaner } from '../../offline/clean-backup.ts';
import { realCodec } from '../../../platform/real/codec.ts';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError, ignoreNotFound } from '../../../platform/real/system-error.ts';
import { isSameLineage } from '../../../raft/cluster-epoch.ts';
import type { LogIndex } from '../../../raft/types.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import {
  decodeDeletions,
  type DeletionList,
  encodeDeletions,
  mergeDeletionLists,
} from '../../../store/log/deletion-list.ts';
import { addFile, filesOf } from './backup-directory.ts';
import { CommandError } from '../../command.ts';
import { fetchResponse, ApiRequestError } from '../../client/fetch-json.ts';

const fileName = 'deletions';

/** null: there is no such file. Throws CommandError. */
export async function readDeletions(path: string): Promise<ReturnType<typeof decodeDeletions> | null> {
  const bytes = await readFile(path).catch((error: unknown) => {
    // A file stands where the directory should be. The backup itself explains that, so there is no list here.
    if ((error as NodeJS.ErrnoException).code !== 'ENOTDIR') ignoreNotFound(error);
    return null;
  });
  return bytes && decodeDeletions(bytes, path);
}

/** What the backup knows of deletions; null: there was none when it was made. Throws CommandError. */
export const deletionsOf = (directory: string): ReturnType<typeof readDeletions> =>
  readDeletions(join(directory, fileName)).catch((error: unknown) => {
    if (!(error instanceof CorruptionError)) throw error;
    throw new CommandError(
      `${error.message}. Delete that file: the next \`quorate backup\` writes it again. Without the cluster, restore with --deletions FILE.`,
    );
  });

async function replaceFile(path: string, bytes: Uint8Array): Promise<void> {
  const draft = `${path}.new`;
  try {
    await writeFile(draft, bytes, { flush: true });
    await rename(draft, path);
  } catch (error) {
    await rm(draft, { force: true });
    throw error;
  }
}

const writeDeletions = (path: string, list: DeletionList, isClean: boolean): Promise<void> =>
  replaceFile(path, encodeDeletions(list, isClean)).catch((error: unknown) => {
    throw toDiskError(error, path, 'directory');
  });

/** All deletions of the cluster. A node of an earlier version knows of none. */
async function fetchDeletions(url: string): Promise<DeletionList | null> {
  const accept = 'application/octet-stream';
  const answer = await fetchResponse(url, '/api/v1/deletions/traces', { accept }).catch((error: unknown) => {
    if (error instanceof ApiRequestError && error.details.code === 'no-such-path') return null;
    throw error;
  });
  return answer && decodeDeletions(answer.body, `the list of deletions from ${url}`);
}

/** `quorate deletions --export`. */
export async function exportDeletions(url: string, path: string): Promise<void> {
  const list = await fetchDeletions(url);
  if (list === null) throw new CommandError(`The node at ${url} runs an earlier version, which cannot delete traces.`);
  await replaceFile(path, encodeDeletions(list)).catch((error: unknown) => {
    throw new CommandError(`${path} cannot be written (${toError(error).message}). Give another file to --export.`);
  });
  const traces = list.parts.reduce((sum, { traceIds }) => sum + traceIds.length / traceIdBytes, 0);
  process.stdout.write(`${path} has the ids of ${traces.toLocaleString('en-GB')} deleted traces.\n`);
}

/** Called before files are added. Returns the last entry of those that are clean, as far as the backup knows; null: none may be. */
export async function beginChanges(directory: string): Promise<LogIndex | null> {
  const known = await deletionsOf(directory);
  if (known?.isClean !== true) return null;
  await writeDeletions(join(directory, fileName), known, false);
  return (await filesOf(directory)).at(-1)?.last ?? null;
}

export interface Cleaning {
  readonly url: string;
  /** See `beginChanges`. */
  readonly cleanTo: LogIndex | null;
  readonly progress: (done: number, of: number) => void;
}

/** Called once files were added. Returns how many files were written again. Throws CommandError if one is damaged, after all others. */
export const cleanBackup = async (directory: string, cleaning: Cleaning): Promise<number> =>
  cleanFiles(directory, await fetchDeletions(cleaning.url), cleaning);

/** The same for a backup that cannot go on. No entry shows that it is one of this cluster, so its last file must say so. */
export async function cleanEndedBackup(directory: string, cleaning: Cleaning): Promise<number> {
  const [fetched, last] = [await fetchDeletions(cleaning.url), (await filesOf(directory)).at(-1)];
  if (fetched === null || fetched.parts.length === 0 || last === undefined) return 0;
  const { base } = await openFile(last, null);
  // After `recover` or `restore`, the cluster has a new ID, but its deletions still apply to the backups of its predecessors.
  return isSameLineage(base.clusterId ?? '', fetched.clusterId) ? cleanFiles(directory, fetched, cleaning) : 0;
}

async function cleanFiles(
  directory: string,
  fetched: DeletionList | null,
  { cleanTo, progress }: Cleaning,
): Promise<number> {
  const known = await deletionsOf(directory);
  // The node may lack a deletion that the backup knows, for example after a restore.
  const list = mergeDeletionLists([known, fetched].filter((one) => one !== null));
  if (list === null || list.parts.length === 0) return 0;
  const path = join(directory, fileName);
  await writeDeletions(path, list, false);
  const isNew = list.parts.length !== (known?.parts.length ?? 0);
  const cleaner = new BackupCleaner(list, realCodec);
  const files = await filesOf(directory);
  let written = 0;
  let damage: CorruptionError | null = null;
  for (const [at, file] of files.entries()) {
    progress(at, files.length);
    if (!isNew && cleanTo !== null && file.last <= cleanTo) continue;
    try {
      if (await cleanFile(directory, cleaner, file, files[at - 1] ?? null)) written += 1;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      damage ??= error;
    }
  }
  if (damage === null) await writeDeletions(path, list, true);
  await syncDirectory(directory);
  if (damage === null) return written;
  throw new CommandError(
    `${damage.message}. Damaged files may still have deleted traces; the others have none. Begin another backup with --to EMPTY, then delete ${directory}.`,
  );
}

/** Returns whether it was written again. */
async function cleanFile(
  directory: string,
  cleaner: BackupCleaner,
  file: BackupFile,
  before: BackupFile | null,
): Promise<boolean> {
  if (!(await cleaner.isUnclean(file, before))) return false;
  await addFile(directory, {
    write: async (draft) => {
      for await (const bytes of cleaner.cleaned(file, before)) await draft.writeFile(bytes);
    },
    check: async (read) => {
      const copy = { ...file, read };
      if (await cleaner.isUnclean(copy, before)) throw new CommandError(`${file.name} still has deleted traces.`);
      return file;
    },
  });
  return true;
}
