/** Implements `DiskSpace` with `statfs` and a `ballast` file next to the stores. */
import { randomFillSync } from 'node:crypto';
import { open, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';
import type { DiskSpace, DiskUsage } from '../disk-space.ts';
import { syncDirectory } from './slot-file.ts';
import { withDiskErrors } from './system-error.ts';

const chunkBytes = MiB;

export async function readFileSystemSpace(path: string): Promise<Pick<DiskUsage, 'freeBytes' | 'totalBytes'>> {
  const { bavail, blocks, bsize, frsize } = await statfs(path);
  // Blocks are counted in `frsize`, which early versions of Node.js 26 lack. `bsize` is the preferred I/O size, which is
  // 256 times larger on the bind mounts of Docker Desktop.
  const blockBytes = frsize || bsize;
  return { freeBytes: bavail * blockBytes, totalBytes: blocks * blockBytes };
}

export class RealDiskSpace implements DiskSpace {
  readonly #dataDir: string;
  readonly #ballastPath: string;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
    this.#ballastPath = join(dataDir, 'ballast');
  }

  getUsage(): Promise<DiskUsage> {
    return withDiskErrors(this.#dataDir, async () => {
      const space = await readFileSystemSpace(this.#dataDir);
      const ballast = await stat(this.#ballastPath).catch(() => null);
      return { ...space, ballastBytes: ballast?.size ?? 0 };
    });
  }

  addBallast(bytes: number): Promise<void> {
    return withDiskErrors(this.#dataDir, async () => {
      try {
        const handle = await open(this.#ballastPath, 'a');
        try {
          // Use random bytes, because a compressing file system would store zeros in almost no space.
          const chunk = randomFillSync(new Uint8Array(Math.min(bytes, chunkBytes)));
          for (let remaining = bytes; remaining > 0; remaining -= chunk.length)
            await handle.writeFile(chunk.subarray(0, remaining));
          await handle.sync();
        } finally {
          await handle.close();
        }
      } catch (error) {
        await rm(this.#ballastPath, { force: true });
        throw error;
      }
    });
  }

  releaseBallast(): Promise<void> {
    return withDiskErrors(this.#dataDir, async () => {
      await rm(this.#ballastPath, { force: true });
      await syncDirectory(this.#dataDir);
    });
  }
}
