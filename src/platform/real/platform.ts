/** The production `Platform`, with the real disk, clock and randomness. */
import { mkdir, open, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { createInlineCompute } from '../compute.ts';
import { DiskError } from '../disk-error.ts';
import type { Platform } from '../platform.ts';
import { realClock } from './clock.ts';
import { realCodec } from './codec.ts';
import { createContentionDetector } from './cpu-contention.ts';
import { RealDisk } from './disk.ts';
import { realEventLoopMeter } from './event-loop-meter.ts';
import { openRealExecutor } from './executor.ts';
import { privateDirectoryMode } from './private-files.ts';
import { realRandom } from './random.ts';
import { toDiskError } from './system-error.ts';

/**
 * Creates the data directory if necessary, and checks that it is writable. A full disk is not an error, because the
 * caller waits for space. Rejects with a `DiskError` if the directory is not writable, is a file, or cannot be created.
 */
export async function openRealPlatform(options: { readonly dataDir: string }): Promise<Platform> {
  const dataDir = resolve(options.dataDir);
  await ensureWritable(dataDir);
  const disk = new RealDisk(dataDir);
  await disk.removeTrash();
  const executor = openRealExecutor();
  return {
    clock: realClock,
    random: realRandom,
    codec: realCodec,
    executor,
    // A node replaces this with a pool of threads.
    compute: createInlineCompute(realCodec, executor),
    disk,
    isCpuContended: createContentionDetector(realClock),
    eventLoopMeter: realEventLoopMeter,
  };
}

/**
 * Creates one level at a time, because a recursive `mkdir` hangs below a directory that cannot have entries, such as
 * /proc. Tolerates another process creating the same levels concurrently.
 */
async function makeDirectory(path: string, mode = 0o777): Promise<void> {
  const parent = dirname(path);
  for (let isRetry = false; ; isRetry = true) {
    try {
      await mkdir(path, { mode });
      return;
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      if (code === 'EEXIST') return;
      if (code !== 'ENOENT' || parent === path || isRetry) throw error;
      if ((await stat(parent).catch(() => null)) === null) await makeDirectory(parent);
    }
  }
}

async function ensureWritable(dataDir: string): Promise<void> {
  const probePath = join(dataDir, `probe-${process.pid}`);
  let isCreated = false;
  try {
    await makeDirectory(dataDir, privateDirectoryMode);
    isCreated = true;
    const handle = await open(probePath, 'w');
    try {
      await handle.writeFile(new Uint8Array(4096));
      await handle.sync();
    } finally {
      await handle.close();
      await rm(probePath, { force: true });
    }
  } catch (error) {
    const stats = await stat(dataDir).catch(() => null);
    if (stats !== null && !stats.isDirectory()) {
      throw new DiskError('not-a-directory', `${dataDir} is not a directory: set --data to a directory`, error);
    }
    const failure = toDiskError(error, dataDir);
    if (failure.code !== 'full' || !isCreated) throw failure;
  }
}
