/** The process that writes the files of the archive. It ends with the node that started it. */
import { readdirSync } from 'node:fs';
import { setPriority } from 'node:os';
import { realCodec } from '../../platform/real/codec.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError, skippedFilesOf } from '../../common/archive-faults.ts';
import { filterKey } from '../file-name.ts';
import type { OwnerClaim } from '../location-control.ts';
import { removeRanges, sweep, type SweepStore } from '../sweep.ts';
import { cleanFile } from './clean-file.ts';
import { controlLocation } from './control-location.ts';
import { FileReader } from './file-reader.ts';
import { copyTraces } from './held-copies.ts';
import { claimPlace, guardPlace, placeAt } from './object-store/open-place.ts';
import type { ArchivePlace } from './object-store/place.ts';
import { type BlockEntry, writeFiles } from './range-writer.ts';
import { removeFiles } from './remove-files.ts';
import { VerifiedFiles } from './object-store/verified-files.ts';
import type { Claimed, Task, Told } from './writing-process.ts';

const niceness = 10;
const [, , name = '', scratch = '', urgent] = process.argv;
/** Change it only through `guardPlace`. */
const unguarded = placeAt(name, scratch);
/** Who waits for blocks, by the number of the task. */
const waiting = new Map<number, (entries: readonly BlockEntry[] | null) => void>();

// On Linux, each thread has a priority of its own. New ones inherit it.
const threads = process.platform === 'linux' ? readdirSync('/proc/self/task').map(Number) : [process.pid];
try {
  if (urgent === undefined) for (const thread of threads) setPriority(thread, niceness);
} catch {
  // This is not allowed here, as in the systemd unit, so the process keeps the priority of the node.
}

const tell = (told: Told): void => {
  // The node may end at this moment. `disconnect` follows, and deletes the drafts.
  if (process.connected) process.send?.(told, undefined, undefined, () => undefined);
};

async function* blocksOf(number: number, which: 'blocks' | 'around'): AsyncGenerator<BlockEntry, void, undefined> {
  for (let begin: typeof which | null = which; ; begin = null) {
    const entries = await new Promise<readonly BlockEntry[] | null>((resolve) => {
      waiting.set(number, resolve);
      tell({ kind: 'more', number, begin });
    });
    if (entries === null) return;
    yield* entries;
  }
}

async function write(number: number, task: Task, claim: OwnerClaim | null): Promise<readonly ArchivedFile[]> {
  await claimPlace(unguarded, { cluster: task.cluster, isNew: task.isNew, ...claim, writer: 'nodes' });
  return writeFiles(guardPlace(unguarded, claim), realCodec, {
    ...task,
    entries: () => blocksOf(number, 'blocks'),
    around: () => blocksOf(number, 'around'),
  });
}

/** One for each task, so that a task never relies on what an earlier one found. */
const verifiedFiles = (place: ArchivePlace): VerifiedFiles =>
  new VerifiedFiles(place, { listener: (event) => tell({ kind: 'event', event }) });

async function remove(
  place: ArchivePlace,
  files: readonly ArchivedFile[],
  copies: readonly string[] | null,
): Promise<readonly ArchivedFile[]> {
  const warning = await removeFiles(verifiedFiles(place), files, copies);
  tell({ kind: 'event', event: { kind: 'removed', warning } });
  return [];
}

async function find(place: ArchivePlace, files: readonly ArchivedFile[]): Promise<readonly ArchivedFile[]> {
  const found: ArchivedFile[] = [];
  for (const file of files) if ((await verifiedFiles(place).verify(file)).length === 0) found.push(file);
  return found;
}

/** The store as a sweep sees it. A filter that can be neither verified nor derived counts as absent, so the sweep keeps what depends on it. */
function sweepStore(place: ArchivePlace, files: readonly ArchivedFile[]): SweepStore {
  return {
    list: (prefix) => place.list(prefix),
    remove: (key) => place.remove(key),
    removeLeftDrafts: (isAll) => place.removeLeftDrafts(isAll),
    removeVersions: async (isMeant, newest) => place.removeVersions?.(isMeant, newest),
    async read(key, start, end) {
      const file = files.find((one) => filterKey(one.name) === key);
      if (file === undefined) return null;
      try {
        return (await new FileReader({ files: verifiedFiles(place), duckdb: null, scratch }).filter(file)).subarray(
          start,
          end,
        );
      } catch (error) {
        if (error instanceof ArchiveFileError) return null;
        throw error;
      }
    },
  };
}

function run(asked: Exclude<Claimed, { readonly kind: 'blocks' }>): Promise<unknown> {
  const { claim = null } = asked;
  const place = guardPlace(unguarded, claim);
  if (asked.kind === 'control') return controlLocation(unguarded, claim, asked.request);
  if (asked.kind === 'write') return write(asked.number, asked.task, claim);
  if (asked.kind === 'clean') return cleanFile(verifiedFiles(place), asked.task);
  if (asked.kind === 'sweep') return sweep(sweepStore(place, asked.files), asked.task).then(() => []);
  if (asked.kind === 'remove-ranges') return removeRanges(place, asked.ranges).then(() => []);
  if (asked.kind === 'copy') return copyTraces(verifiedFiles(place), realCodec, asked.file, asked.traceIds);
  return asked.kind === 'find' ? find(place, asked.files) : remove(place, asked.files, asked.copies);
}

process.on('message', (asked: Claimed) => {
  const { number } = asked;
  if (asked.kind === 'blocks') {
    waiting.get(number)?.(asked.entries);
    return;
  }
  void run(asked).then(
    (result) => tell({ kind: 'done', number, result }),
    (error: unknown) =>
      tell({
        kind: 'failed',
        number,
        sentence: error instanceof Error ? error.message : String(error),
        faults: skippedFilesOf(error),
      }),
  );
});
// Ctrl+C and systemd signal all processes. This one ends with its node, and deletes its drafts.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
process.once('disconnect', () => {
  unguarded.abandon();
  process.exit();
});
