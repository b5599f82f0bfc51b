/** The data directory: one LevelDB directory per store, one file per slot file, side by side under their names. */
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';
import type { KeyValueStore } from '../key-value.ts';
import type { Disk } from '../platform.ts';
import type { SlotFile } from '../slot-file.ts';
import { RealDiskSpace } from './disk-space.ts';
import { openLevel } from './key-value.ts';
import { realRandom } from './random.ts';
import { openRealSlotFile, syncDirectory } from './slot-file.ts';
import { ignoreAbsent, orDiskError } from './system-error.ts';

/** The suffix of a store that is being removed. Without it, a half-removed LevelDB would open as a shorter one. */
export const goneSuffix = '.gone';

/**
 * The memtables of the log. Blocks are large and already compressed: so there is no snappy, and memtables are larger,
 * to keep the files few. Their size is drawn at each open, because all nodes append the same bytes. With equal sizes,
 * all nodes would write a table at the same entry, and no majority could confirm entries meanwhile.
 */
const logBufferMiB = { min: 8, max: 16 };
const otherOptions = { compression: true, writeBufferBytes: 4 * MiB };

export class RealDisk implements Disk {
  readonly space: RealDiskSpace;
  readonly #dataDir: string;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
    this.space = new RealDiskSpace(dataDir);
  }

  /** Finishes removals that a crash cut short. Call once, before any store is opened. */
  async sweep(): Promise<void> {
    for (const name of await readdir(this.#dataDir)) {
      if (name.endsWith(goneSuffix)) await rm(join(this.#dataDir, name), { recursive: true, force: true });
    }
  }

  openKeyValue(name: string): Promise<KeyValueStore> {
    const options = name === 'log' || name.startsWith('log-') ? logOptions() : otherOptions;
    return openLevel(join(this.#dataDir, name), { ...options, dataDir: this.#dataDir });
  }

  destroyKeyValue(name: string): Promise<void> {
    const path = join(this.#dataDir, name);
    return orDiskError(this.#dataDir, async () => {
      await rm(path + goneSuffix, { recursive: true, force: true });
      await rename(path, path + goneSuffix).catch(ignoreAbsent);
      await syncDirectory(this.#dataDir);
      await rm(path + goneSuffix, { recursive: true, force: true });
    });
  }

  openSlotFile(name: string, shape: { readonly slotBytes: number; readonly slotCount: number }): Promise<SlotFile> {
    return openRealSlotFile(join(this.#dataDir, name), shape);
  }
}

function logOptions() {
  const kiB = realRandom.below((logBufferMiB.max - logBufferMiB.min) * 1024);
  return { compression: false, writeBufferBytes: logBufferMiB.min * MiB + kiB * 1024 };
}
