/** Builds real LevelDB stores that resemble those of the block log and the index, and records their write history. */
import { join } from 'node:path';
import type { KeyValueStore, KeyValueOperation } from '../../../src/platform/key-value.ts';
import { openLevel, type LevelOptions } from '../../../src/platform/real/key-value.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, emptyLog, type Entry } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { recordBatches, type Write } from './history.ts';

export interface RealStore {
  readonly name: string;
  readonly path: string;
  readonly options: LevelOptions;
  readonly history: (readonly Write[])[];
  readonly kind: 'log' | 'index';
}

/** The simulated disk can undo only its 64 newest batches, so a history must be shorter than that. */
const maxBatches = 60;

/** Small enough that a few batches produce many tables. */
const writeBufferBytes = 64 * 1024;
/** Large enough never to fill up, so that all data stays in the write-ahead log. */
const largeWriteBufferBytes = 4 * 1024 * 1024;
const walOnly = { writeBufferBytes: largeWriteBufferBytes };
const logOptions: LevelOptions = { compression: false, writeBufferBytes, dataDir: 'the data directory' };
const indexOptions: LevelOptions = { ...logOptions, compression: true };

/**
 * Builds one store of each kind. A session is one open-close cycle; its write-ahead log becomes a table at the next
 * open.
 */
export async function buildStores(root: string, random: SeededRandom): Promise<RealStore[]> {
  return [
    await buildLog(root, 'log-wal', { sessions: 1, batches: 24, largeChance: 0, ...walOnly }, random),
    await buildLog(root, 'log-wal-large', { sessions: 1, batches: 24, largeChance: 0.15, ...walOnly }, random),
    await buildLog(root, 'log-sessions', { sessions: 4, batches: 8, largeChance: 0 }, random),
    await buildLog(root, 'log-tables', { sessions: 1, batches: 24, largeChance: 0.3 }, random),
    await buildLog(root, 'log-compacted', { sessions: 3, batches: 16, largeChance: 0.15 }, random),
    await buildIndex(root, 'index-wal', { sessions: 1, batches: 10 }, random),
    await buildIndex(root, 'index-sessions', { sessions: 3, batches: 4 }, random),
    await buildIndex(root, 'index-compacted', { sessions: 6, batches: 5 }, random),
  ];
}

/**
 * Writes synced batches of one to three entries of mixed sizes. Occasionally, a conflict truncates the end of the log.
 */
async function buildLog(
  root: string,
  name: string,
  shape: {
    readonly sessions: number;
    readonly batches: number;
    readonly largeChance: number;
    readonly writeBufferBytes?: number;
  },
  random: SeededRandom,
): Promise<RealStore> {
  const path = join(root, name);
  const store: RealStore = {
    name,
    path,
    options: { ...logOptions, writeBufferBytes: shape.writeBufferBytes ?? writeBufferBytes },
    history: [],
    kind: 'log',
  };
  let term = 1;
  for (let session = 0; session < shape.sessions; session += 1) {
    const log = await BlockLog.open({ kvStore: recordBatches(await openLevel(path, store.options), store.history) });
    if (log.base === null)
      await log.bootstrap({
        clusterId: 'c1',
        configuration: createVoterConfiguration([asReplicaId('n1#a')]),
        formatLevel: 1,
      });
    for (let sequence = 1; sequence <= shape.batches && store.history.length < maxBatches; sequence += 1) {
      // Truncation is most likely in the first batch of a session, where the replaced entries are in another table.
      const truncateCount =
        random.below(sequence === 1 ? 2 : 6) === 0 ? Math.min(log.last.index, random.between(1, 3)) : 0;
      if (truncateCount > 0) term += 1;
      let previous = emptyLog;
      if (log.last.index > truncateCount)
        previous = getPosition(await log.read(asIndex(log.last.index - truncateCount)));
      const entries: Entry[] = [];
      for (let count = random.between(1, 3); count > 0; count -= 1) {
        const isLarge = random.fraction() < shape.largeChance;
        const payload = random.bytes(isLarge ? random.between(25_000, 45_000) : random.between(20, 900));
        const entry = makeEntryAfter(previous, { term, payload });
        entries.push(entry);
        previous = getPosition(entry);
      }
      log.stage({ sequence, truncateFrom: truncateCount > 0 ? (entries[0]?.index ?? null) : null, entries });
      await log.flush();
    }
    await log.close();
  }
  return store;
}

/**
 * Writes several keys per batch, including overwrites and deletions. Most batches are unsynced, and about half of each
 * value is compressible.
 */
async function buildIndex(
  root: string,
  name: string,
  shape: { readonly sessions: number; readonly batches: number },
  random: SeededRandom,
): Promise<RealStore> {
  const path = join(root, name);
  const store: RealStore = { name, path, options: indexOptions, history: [], kind: 'index' };
  for (let session = 0; session < shape.sessions; session += 1) {
    const kvStore: KeyValueStore = recordBatches(await openLevel(path, store.options), store.history);
    for (let batch = 0; batch < shape.batches; batch += 1) {
      const operations = Array.from({ length: random.between(2, 6) }, (): KeyValueOperation => {
        const key = entryKey(1 + random.below(40));
        const value = Buffer.concat([random.bytes(random.between(12, 300)), Buffer.alloc(random.below(300), 7)]);
        return random.below(6) === 0 ? { type: 'del', key } : { type: 'put', key, value: new Uint8Array(value) };
      });
      await kvStore.batch(operations, { sync: random.below(4) === 0 });
    }
    await kvStore.close();
  }
  return store;
}
