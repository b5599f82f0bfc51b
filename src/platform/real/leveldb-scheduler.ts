/**
 * Orders the operations on one LevelDB store so that no compaction keeps two versions of a key.
 * LevelDB 1.20 can put those versions into adjacent tables and then move only the newer one down a
 * level, after which reads return the older one (https://github.com/google/leveldb/issues/320).
 *
 * A compaction keeps an old version only for a snapshot that predates the new one, and every read holds a snapshot. A
 * write cannot be compacted until its memtable is flushed, which only a later write or a manual compaction triggers:
 *
 * - A write or a manual compaction starts only after the reads that predate the end of the previous write.
 * - During a manual compaction, which may flush at any moment, a write does not overlap any read.
 */
import { createMutex } from '../semaphore.ts';

/** Reads are numerous, so they are counted by generation instead of being tracked individually. */
interface ReadGeneration {
  readCount: number;
  onDrained: () => void;
}

const createGeneration = (): ReadGeneration => ({ readCount: 0, onDrained: () => undefined });

export class LevelScheduler {
  readonly #withWriteLock = createMutex();
  #generation = createGeneration();
  #earlierReadsDrained = Promise.resolve();
  #readGate: Promise<unknown> | null = null;
  #compactionCount = 0;

  async read<T>(read: () => Promise<T>): Promise<T> {
    const generation = this.#generation;
    generation.readCount += 1;
    try {
      if (this.#readGate !== null) await this.#readGate;
      return await read();
    } finally {
      generation.readCount -= 1;
      if (generation.readCount === 0) generation.onDrained();
    }
  }

  /** `write` must pass any work that cannot overlap a read to `withoutReads`. */
  write(write: (withoutReads: (work: () => Promise<void>) => Promise<void>) => Promise<void>): Promise<void> {
    return this.#withWriteLock(async () => {
      await this.#earlierReadsDrained;
      try {
        if (this.#compactionCount === 0) await write((work) => this.#withoutReads(work));
        else await this.#withoutReads(() => write((work) => work()));
      } finally {
        void this.#drainReads();
      }
    });
  }

  /** Starts a manual compaction after all earlier reads and writes. Later ones do not wait for it to finish. */
  async compact(compact: () => Promise<void>): Promise<void> {
    const { compaction } = await this.#withWriteLock(async () => {
      await this.#drainReads();
      const started = compact();
      this.#compactionCount += 1;
      return { compaction: started.finally(() => (this.#compactionCount -= 1)) };
    });
    await compaction;
  }

  async #withoutReads(work: () => Promise<void>): Promise<void> {
    const result = this.#drainReads().then(work);
    this.#readGate = result.catch(() => undefined);
    try {
      await result;
    } finally {
      this.#readGate = null;
    }
  }

  /** Resolves once all reads that started before the call have finished. */
  #drainReads(): Promise<void> {
    const generation = this.#generation;
    if (generation.readCount > 0) {
      this.#generation = createGeneration();
      const drained = new Promise<void>((resolve) => (generation.onDrained = resolve));
      this.#earlierReadsDrained = this.#earlierReadsDrained.then(() => drained);
    }
    return this.#earlierReadsDrained;
  }
}
