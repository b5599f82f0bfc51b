/** Hides the latency of a bucket by downloading the files of a backup before they are needed. */
import { MiB } from '../common/units.ts';
import type { BackupFile } from './backup-file.ts';

const concurrencyMax = 64;
const bufferedBytesMax = 128 * MiB;
/** A larger file is streamed, and its stream has its own read-ahead. */
const fileBytesMax = 16 * MiB;

/**
 * Yields the results of `load` in order, and keeps later calls in flight as far as `getBytes` allows. The window doubles
 * with each round trip, as in TCP slow start, so a caller that stops early wastes little.
 */
export async function* mapAhead<Item, Result>(
  items: readonly Item[],
  load: (item: Item) => Promise<Result>,
  getBytes: (item: Item) => number,
): AsyncGenerator<Result, void, undefined> {
  const pending: { readonly result: Promise<Result>; readonly bytes: number }[] = [];
  let [next, bufferedBytes] = [0, 0];
  for (let window = 1; ; window = Math.min(concurrencyMax, window + 1)) {
    for (; next < items.length && pending.length < window && bufferedBytes < bufferedBytesMax; next += 1) {
      const item = items[next] as Item;
      const [result, bytes] = [load(item), getBytes(item)];
      // The caller may stop before it gets this failure.
      result.catch(() => undefined);
      pending.push({ result, bytes });
      bufferedBytes += bytes;
    }
    const oldest = pending.shift();
    if (oldest === undefined) return;
    yield await oldest.result;
    bufferedBytes -= oldest.bytes;
  }
}

const getBufferedBytes = ({ bytes = Infinity }: BackupFile): number => (bytes <= fileBytesMax ? bytes : 0);

/** Yields the files in order. A read of a yielded file fails at the same point as a read of the original. */
export const readAhead = (files: readonly BackupFile[]): AsyncGenerator<BackupFile, void, undefined> =>
  mapAhead(files, async (file) => (getBufferedBytes(file) === 0 ? file : bufferFile(file)), getBufferedBytes);

async function bufferFile(file: BackupFile): Promise<BackupFile> {
  const chunks: Uint8Array[] = [];
  const failures: unknown[] = [];
  try {
    for await (const chunk of file.read()) chunks.push(chunk);
  } catch (error) {
    failures.push(error);
  }
  return {
    ...file,
    async *read() {
      yield* chunks;
      if (failures.length > 0) throw failures[0];
    },
  };
}
