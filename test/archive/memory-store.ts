/** Presents in-memory archive files as an object store, so that tests and the simulator run the production sweep. */
import { toFilterKey, toParquetKey } from '../../src/archive/file-name.ts';
import { FilterBuilder } from '../../src/archive/filter-file.ts';
import { parseObjectKey, type SweepStore } from '../../src/archive/sweep.ts';
import { scanTraceIds } from '../sim/deleted-traces.ts';

export interface MemoryFiles {
  names(): Iterable<string>;
  /** Returns the blocks of a file, or undefined if it does not exist. */
  payloads(name: string): readonly Uint8Array[] | undefined;
  remove(name: string): void;
  /** Awaited before each request takes effect. */
  delay(): Promise<void>;
}

/** A file and its filter exist together: removing the Parquet key removes both. */
export function createMemoryStore(files: MemoryFiles): SweepStore {
  return {
    async *list(prefix) {
      // Listing `logs/` is not delayed, because an extra delay would change the schedules of recorded simulator seeds.
      if (prefix !== 'logs/') await files.delay();
      const keys = [...files.names()].flatMap((name) => [toParquetKey(name), toFilterKey(name)]);
      for (const key of keys) if (key.startsWith(prefix)) yield { key };
    },
    async read(key, start, end) {
      await files.delay();
      const name = parseObjectKey(key);
      if (name === null || key !== toFilterKey(name)) throw new Error(`only filters can be read, not ${key}`);
      const payloads = files.payloads(name);
      return payloads === undefined ? null : buildFilter(payloads).subarray(start, end);
    },
    async remove(key) {
      const name = parseObjectKey(key);
      if (name === null || key !== toParquetKey(name)) return;
      await files.delay();
      files.remove(name);
    },
    removeStaleTempFiles: () => Promise.resolve(),
  };
}

function buildFilter(payloads: readonly Uint8Array[]): Uint8Array {
  const builder = new FilterBuilder();
  builder.finishRowGroup(
    payloads.flatMap(scanTraceIds).map((traceId) => ({ raw: Buffer.from(traceId, 'hex'), traceIdOffset: 0 })),
  );
  return builder.finish();
}
