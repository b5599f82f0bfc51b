/**
 * `KeyValue` on LevelDB, without any encoding. LevelDB neither syncs by default nor checks what it reads: callers do
 * both.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { KiB } from '../../common/units.ts';
import { DiskError } from '../disk-error.ts';
import type { KeyValueStore, KeyValueOperation, KeyValueRange } from '../key-value.ts';
import { noteRead, noteWritten } from './heap-growth.ts';
import { toDiskError, orDiskError } from './system-error.ts';

export interface LevelOptions {
  /** snappy inside tables. Off where values are compressed already. */
  readonly compression: boolean;
  /** Bytes of the memtable: memory per store about 2-5 times this, file count = data / this. */
  readonly writeBufferBytes: number;
  /** The data directory, for error messages. */
  readonly dataDir: string;
}

/** Bytes an iterator fetches per trip to the thread pool. */
const iteratorBytes = 256 * KiB;

/** The types of `level` leave out this method, because its store in browsers does not have it. */
type Store = Level<Uint8Array, Uint8Array> & { compactRange(start: Uint8Array, end: Uint8Array): Promise<void> };

export async function openLevel(path: string, options: LevelOptions): Promise<KeyValueStore> {
  // Check before `Level` is created: it opens itself in the next turn.
  await refuseHeadless(path, options.dataDir);
  const store = new Level<Uint8Array, Uint8Array>(path, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    compression: options.compression,
    writeBufferSize: options.writeBufferBytes,
  }) as Store;
  try {
    await store.open();
  } catch (error) {
    throw toDiskError(error, options.dataDir);
  }
  return new LevelKeyValue(store, options.dataDir);
}

/**
 * Refuses a store without a valid file CURRENT. LevelDB would begin an empty store and delete all tables, though they
 * are sound. A CURRENT that names a missing MANIFEST is refused, too. Both are easily repaired by hand.
 */
async function refuseHeadless(path: string, dataDir: string): Promise<void> {
  const files = await readdir(path).catch((): string[] => []);
  // A crash during the creation of a store leaves only a MANIFEST.
  if (!files.some((file) => /\.(ldb|sst|log)$/.test(file))) return;
  const current = await readFile(join(path, 'CURRENT'), 'latin1').catch(() => '');
  if (files.includes(current.trimEnd()) && current.endsWith('\n')) return;
  const [manifest = 'its MANIFEST'] = files.filter((file) => file.startsWith('MANIFEST-'));
  throw new DiskError(
    'damaged',
    `${dataDir} is damaged: its file CURRENT is missing or wrong, and opening the directory now would delete its other files. ` +
      `Write the line ${manifest} into ${join(path, 'CURRENT')}, or start this node with an empty --data`,
  );
}

class LevelKeyValue implements KeyValueStore {
  readonly #store: Store;
  readonly #dataDir: string;
  readonly #reads = new RunningReads();
  #failure: DiskError | null = null;

  constructor(store: Store, dataDir: string) {
    this.#store = store;
    this.#dataDir = dataDir;
  }

  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#read(async () => plain(await this.#store.get(key)));
  }

  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    return this.#read(async () => (await this.#store.getMany([...keys])).map((value) => plain(value)));
  }

  #read<T>(read: () => Promise<T>): Promise<T> {
    return this.#reads.run(() => orDiskError(this.#dataDir, read));
  }

  async batch(operations: readonly KeyValueOperation[], options: { readonly sync: boolean }): Promise<void> {
    // No write after a failed one: it could be acknowledged though an earlier write is missing (rule A5).
    if (this.#failure !== null) throw this.#failure;
    noteWritten(operations);
    try {
      await this.#store.batch([...operations], { sync: options.sync });
    } catch (error) {
      this.#failure ??= toDiskError(error, this.#dataDir);
      throw this.#failure;
    }
  }

  range(options: KeyValueRange): Promise<[key: Uint8Array, value: Uint8Array][]> {
    return this.#read(async () => {
      const pairs = await this.#store.iterator(iteratorOptions(options)).all();
      return pairs.map(([key, value]): [Uint8Array, Uint8Array] => [plain(key), plain(value)]);
    });
  }

  keys(options: KeyValueRange): Promise<Uint8Array[]> {
    return this.#read(async () => (await this.#store.keys(iteratorOptions(options)).all()).map((key) => plain(key)));
  }

  /**
   * LevelDB alone would keep some of the former values:
   *
   * - It writes all that it has in memory into one table, also a value and what replaced it, and merges a table only with another one that
   *   overlaps it. So two deletions of keys that never exist, around the range, make such a table.
   * - It keeps what a read that has begun earlier may see, and deletes the former tables only if no read uses them just then.
   */
  async compact({ gte, lt }: { readonly gte: Uint8Array; readonly lt: Uint8Array }): Promise<void> {
    await this.#writeMemory();
    const around = [below(gte), behind(lt)];
    await this.batch(
      around.map((key) => ({ type: 'del', key })),
      { sync: false },
    );
    await this.#reads.end();
    await orDiskError(this.#dataDir, () => this.#store.compactRange(gte, lt));
    await this.#reads.end();
    // Deletes the files that nothing needs any more, too.
    await this.#writeMemory();
  }

  #writeMemory(): Promise<void> {
    return orDiskError(this.#dataDir, () => this.#store.compactRange(behindAll, behindAll));
  }

  close(): Promise<void> {
    return orDiskError(this.#dataDir, () => this.#store.close());
  }
}

const end = new Uint8Array(8).fill(0xff);
const behindAll = Uint8Array.of(...end, ...end);

/** A key right behind `key` that no store has. */
const behind = (key: Uint8Array): Uint8Array => Uint8Array.of(...key, ...end);

/** The same right before `key`. */
function below(key: Uint8Array): Uint8Array {
  const before = behind(key);
  for (let at = key.length - 1; at >= 0; at -= 1) {
    const byte = before[at] ?? 0;
    before[at] = (byte + 0xff) & 0xff;
    if (byte > 0) return before;
  }
  return new Uint8Array(0);
}

function iteratorOptions(range: KeyValueRange) {
  return {
    gte: range.gte,
    lt: range.lt,
    reverse: range.reverse ?? false,
    limit: range.limit ?? -1,
    highWaterMarkBytes: iteratorBytes,
  };
}

/** The same bytes as a plain Uint8Array, because `slice` of a Buffer does not copy. */
function plain(bytes: Uint8Array): Uint8Array;
function plain(bytes: Uint8Array | undefined): Uint8Array | undefined;
function plain(bytes: Uint8Array | undefined): Uint8Array | undefined {
  if (bytes === undefined) return undefined;
  noteRead(bytes.length);
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

interface Generation {
  running: number;
  ended: () => void;
}

const newGeneration = (): Generation => ({ running: 0, ended: () => undefined });

/** The reads of a store that have begun and not ended, so that a compaction can wait for them. Counted, because there are many. */
class RunningReads {
  #now = newGeneration();
  #earlier: Promise<unknown> = Promise.resolve();

  async run<T>(read: () => Promise<T>): Promise<T> {
    const generation = this.#now;
    generation.running += 1;
    try {
      return await read();
    } finally {
      generation.running -= 1;
      if (generation.running === 0) generation.ended();
    }
  }

  /** Resolves when all reads that have begun until now have ended. */
  async end(): Promise<void> {
    const generation = this.#now;
    if (generation.running > 0) {
      this.#now = newGeneration();
      const ended = new Promise<void>((resolve) => (generation.ended = resolve));
      this.#earlier = Promise.all([this.#earlier, ended]);
    }
    await this.#earlier;
  }
}
