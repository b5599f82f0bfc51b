/** The process that writes the files of the archive. It ends with the node that started it. */
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { setPriority } from 'node:os';
import { realCodec } from '../../platform/real/codec.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { filterKey, spansKey, traceInName } from '../file-name.ts';
import { removeRanges, sweep } from '../sweep.ts';
import { cleanFile } from './clean-file.ts';
import { copyTraces, removeStrays } from './held-copies.ts';
import { claimPlace, placeAt } from './open-place.ts';
import { type BlockEntry, writeFiles } from './range-writer.ts';
import type { Asked, Task, Told } from './writing-process.ts';

const niceness = 10;
const [, , name = '', scratch = '', urgent] = process.argv;
const place = placeAt(name, scratch);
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

async function write(number: number, task: Task): Promise<readonly ArchivedFile[]> {
  await claimPlace(place, { cluster: task.cluster, isNew: task.isNew, writer: 'nodes' });
  return writeFiles(place, realCodec, {
    ...task,
    entries: () => blocksOf(number, 'blocks'),
    around: () => blocksOf(number, 'around'),
  });
}

async function remove(
  files: readonly ArchivedFile[],
  copies: readonly string[] | null,
): Promise<readonly ArchivedFile[]> {
  const named = copies && new Set(copies);
  for (const file of files) {
    if (named !== null && traceInName(file.name) === null) await removeStrays(place, file, named);
    for (const key of [spansKey(file.name), filterKey(file.name)]) await place.remove(key);
  }
  return [];
}

const pieceBytes = 4 * 1024 * 1024;

async function hasFile(key: string, bytes: number, sha256: string): Promise<boolean> {
  const hash = createHash('sha256');
  // One byte more, in case the file is longer.
  for (let at = 0; at <= bytes; at += pieceBytes) {
    const piece = await place.read(key, at, Math.min(bytes + 1, at + pieceBytes));
    if (piece === null) return false;
    hash.update(piece);
  }
  return hash.digest('hex') === sha256;
}

async function find(files: readonly ArchivedFile[]): Promise<readonly ArchivedFile[]> {
  const found: ArchivedFile[] = [];
  for (const file of files) {
    const { name: of, bytes, sha256, filterBytes, filterSha256 } = file;
    if ((await hasFile(spansKey(of), bytes, sha256)) && (await hasFile(filterKey(of), filterBytes, filterSha256)))
      found.push(file);
  }
  return found;
}

function run(asked: Exclude<Asked, { readonly kind: 'blocks' }>): Promise<readonly ArchivedFile[]> {
  if (asked.kind === 'write') return write(asked.number, asked.task);
  if (asked.kind === 'clean') return cleanFile(place, asked.task.file, asked.task);
  if (asked.kind === 'sweep') return sweep(place, asked.task).then(() => []);
  if (asked.kind === 'remove-ranges') return removeRanges(place, asked.ranges).then(() => []);
  if (asked.kind === 'copy') return copyTraces(place, realCodec, asked.file, asked.traceIds);
  return asked.kind === 'find' ? find(asked.files) : remove(asked.files, asked.copies);
}

process.on('message', (asked: Asked) => {
  const { number } = asked;
  if (asked.kind === 'blocks') {
    waiting.get(number)?.(asked.entries);
    return;
  }
  void run(asked).then(
    (files) => tell({ kind: 'done', number, files }),
    (error: unknown) =>
      tell({ kind: 'failed', number, sentence: error instanceof Error ? error.message : String(error) }),
  );
});
// Ctrl+C and systemd signal all processes. This one ends with its node, and deletes its drafts.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
process.once('disconnect', () => {
  place.abandon();
  process.exit();
});
