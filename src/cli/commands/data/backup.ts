/**
 * `quorate backup`: copies the committed log of a running node into files, and adds only what the files do not have yet.
 * `quorate backup verify` reads such files without a node.
 */
import type { FileHandle } from 'node:fs/promises';
import { resolve } from 'node:path';
import { MiB } from '../../../common/units.ts';
import { backupSettings } from '../../../config/command-flags.ts';
import { checkFile, type FileRange } from '../../offline/backup-file.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import { getPosition } from '../../../store/log/entry.ts';
import { readSegment } from '../../../store/log/log-segment.ts';
import { backUpJournal, readBackupJournal } from './backup-archive.ts';
import { addFile, filesOf, someFilesOf } from './backup-directory.ts';
import { beginChanges, cleanBackup, cleanEndedBackup, deletionsOf } from './backup-deletions.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchChunks, ApiRequestError } from '../../client/fetch-json.ts';
import { ProgressBar } from '../../output/progress-bar.ts';

const syncBytes = 8 * MiB;

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;
const timeText = (ms: number): string => new Date(ms).toISOString();

/** The cluster's log does not continue the backup: the next entries have expired, or the log has diverged. */
class GapError extends CommandError {}

function tellCleaned(files: number): void {
  if (files === 0) return;
  process.stdout.write(
    `Deleted traces were taken out of ${files === 1 ? 'a file' : `${files} files`}. Copies of this backup still have them.\n`,
  );
}

const backupVerify = defineCommand({
  command: 'verify <dir>',
  describe: 'Read every byte of a backup, and name what is damaged',
  args: { dir: 'Directory of the backup' },
  settings: {},
  run: async (_, argv) => {
    const directory = resolve(String(argv['dir']));
    const files = await someFilesOf(directory);
    const bar = new ProgressBar();
    let [entries, bytes, endTimeMs, damaged] = [0, 0, 0, 0];
    for (const [at, file] of files.entries()) {
      bar.show('files', at, files.length);
      try {
        const checked = await checkFile(file, files[at - 1] ?? null);
        entries += checked.entries;
        bytes += checked.bytes;
        ({ endTimeMs } = checked);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        damaged += 1;
        bar.clear();
        process.stdout.write(`${error.message}\n`);
      }
    }
    bar.clear();
    const isListIntact = await Promise.all([deletionsOf(directory), readBackupJournal(directory)]).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof CommandError)) throw error;
        process.stdout.write(`${error.message}\n`);
        return false;
      },
    );
    if (damaged > 0 || !isListIntact) process.exitCode = 1;
    const [first, last] = [files[0]?.first, files.at(-1)?.last];
    if (damaged > 0)
      process.stdout.write(
        `${damaged} of ${files.length} files are damaged. While the cluster runs, begin another backup in an empty directory.\n`,
      );
    else if (isListIntact)
      process.stdout.write(
        `The backup is intact: entries ${first} to ${last}, written until ${timeText(endTimeMs)}, ${files.length} files, ${megabytes(bytes)}.\n`,
      );
  },
});

export const backup = defineCommand({
  command: 'backup',
  describe: 'Back up a running cluster, and check a backup',
  subcommands: [backupVerify],
  settings: backupSettings,
  run: async ({ url, to }) => {
    const bar = new ProgressBar();
    let [files, bytes, endTimeMs, mode] = [0, 0, 0, ''];
    const progress = (done: number, of: number): void => bar.show('files', done, of);
    const cleaning = { url, cleanTo: await beginChanges(to), progress };
    // People keep such a backup, so deleted traces must leave it, too.
    const cleanAtGap = async (failure: unknown): Promise<never> => {
      if (failure instanceof GapError) tellCleaned(await cleanEndedBackup(to, cleaning).finally(() => bar.clear()));
      throw failure;
    };
    for (let goal = Number.POSITIVE_INFINITY; ;) {
      const added = await addPiece(url, to, (written) => bar.showStatus(`${megabytes(bytes + written)} written`)).catch(
        cleanAtGap,
      );
      // What is committed later comes with the next backup.
      goal = Math.min(goal, added.commit);
      ({ mode } = added);
      if (added.range === null) break;
      files += 1;
      bytes += added.bytes;
      ({ endTimeMs } = added);
      if (added.range.last >= goal) break;
    }
    const cleaned = await cleanBackup(to, cleaning).finally(() => bar.clear());
    await backUpJournal(url, to);
    const all = await filesOf(to);
    const range = `entries ${all[0]?.first} to ${all.at(-1)?.last}`;
    process.stdout.write(
      all.length === 0
        ? `${url} has nothing to back up yet.\n`
        : files === 0
          ? `${url} has nothing new. ${to} has ${range}.\n`
          : `${megabytes(bytes)} were added to ${to} and read back. It has ${range}, written until ${timeText(endTimeMs)}.\n`,
    );
    tellCleaned(cleaned);
    if (mode === 'ap')
      process.stdout.write(
        'In mode ap, spans that only one node had until now are not in this backup. The next one has them.\n',
      );
  },
});

interface Added {
  /** null: the node has nothing new. */
  readonly range: FileRange | null;
  readonly bytes: number;
  readonly endTimeMs: number;
  /** The last entry that the node knew to be committed. */
  readonly commit: number;
  readonly mode: string;
}

/** Adds a file with what comes next. */
async function addPiece(url: string, to: string, progress: (bytes: number) => void): Promise<Added> {
  let added: Added = { range: null, bytes: 0, endTimeMs: 0, commit: 0, mode: '' };
  let before: FileRange | null = null;
  await addFile(to, {
    write: async (file) => {
      before = (await filesOf(to)).at(-1) ?? null;
      const { headers, bytes } = await download(url, { after: before?.last ?? null, file, progress, to });
      added = {
        ...added,
        bytes,
        commit: Number(headers.get('quorate-commit-index')),
        mode: headers.get('quorate-mode') ?? '',
      };
    },
    check: async (read) => {
      const { base, entries } = await readSegment(read());
      if (before !== null && base.position.hash !== before.hash)
        throw new GapError(
          `The node at ${url} has another entry ${before.last} than the backup in ${to}: it belongs to another cluster, or was restored to an earlier time. Begin another backup with --to EMPTY.`,
        );
      let end = base.position;
      for await (const entry of entries) {
        end = getPosition(entry);
        added = { ...added, endTimeMs: entry.timeMs };
      }
      if (end.index === base.position.index) return null;
      const range = { first: base.position.index + 1, last: end.index, hash: end.hash } as FileRange;
      added = { ...added, range };
      return range;
    },
  });
  return added;
}

interface Download {
  readonly after: number | null;
  readonly file: FileHandle;
  readonly progress: (bytes: number) => void;
  readonly to: string;
}

/** Writes the answer of the node to `file`. */
async function download(
  url: string,
  { after, file, progress, to }: Download,
): Promise<{ headers: Headers; bytes: number }> {
  const path = `/api/v1/log${after === null ? '' : `?after=${after}`}`;
  let [headers, bytes] = [new Headers(), 0];
  try {
    for await (const piece of fetchChunks(url, path, 'application/octet-stream', (given) => (headers = given))) {
      await file.writeFile(piece);
      // One large sync at the end would hold up a node that uses the same disk.
      if (Math.floor((bytes + piece.length) / syncBytes) > Math.floor(bytes / syncBytes)) await file.datasync();
      bytes += piece.length;
      progress(bytes);
    }
    return { headers, bytes };
  } catch (error) {
    if (error instanceof ApiRequestError && error.details.code === 'expired')
      throw new GapError(
        `The backup in ${to} ends with entry ${after}, and the cluster has deleted entries after it: they have expired. Keep that backup as it is, and begin another one with --to EMPTY.`,
      );
    throw error;
  }
}
