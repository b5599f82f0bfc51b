/** Implements `Disk`. The data directory contains one LevelDB directory per store and one file per slot file. */
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';
import type { KeyValueStore } from '../key-value.ts';
import type { Disk } from '../platform.ts';
import type { SlotFile, SlotLayout } from '../slot-file.ts';
import { RealDiskSpace } from './disk-space.ts';
import { openLevel } from './key-value.ts';
import { realRandom } from './random.ts';
import { openRealSlotFile, syncDirectory } from './slot-file.ts';
import { ignoreNotFound, withDiskErrors } from './system-error.ts';
import { trashSuffix } from './trash.ts';

/**
 * The range of memtable sizes for log stores. Blocks are large and already compressed, so these stores disable Snappy
 * and use large memtables to limit the number of files. The size is randomized at each open, because all nodes append
 * the same bytes: with equal sizes, they would all flush at the same entry and stall commits.
 */
const logMemtableMiB = { min: 8, max: 16 };
const defaultOptions = { compression: true, writeBufferBytes: 4 * MiB };

export class RealDisk implements Disk {
  readonly space: RealDiskSpace;
  readonly #dataDir: string;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
    this.space = new RealDiskSpace(dataDir);
  }

  /** Completes removals that a crash interrupted. Call it once, before opening any store. */
  async removeTrash(): Promise<void> {
    for (const name of await readdir(this.#dataDir)) {
      if (name.endsWith(trashSuffix)) await rm(join(this.#dataDir, name), { recursive: true, force: true });
    }
  }

  openKeyValue(name: string): Promise<KeyValueStore> {
    const options = name === 'log' || name.startsWith('log-') ? chooseLogOptions() : defaultOptions;
    return openLevel(join(this.#dataDir, name), {
      ...options,
      growsTables: name === 'log-packs',
      dataDir: this.#dataDir,
    });
  }

  destroyKeyValue(name: string): Promise<void> {
    const path = join(this.#dataDir, name);
    return withDiskErrors(this.#dataDir, async () => {
      await rm(path + trashSuffix, { recursive: true, force: true });
      await rename(path, path + trashSuffix).catch(ignoreNotFound);
      await syncDirectory(this.#dataDir);
      await rm(path + trashSuffix, { recursive: true, force: true });
    });
  }

  openSlotFile(name: string, layout: SlotLayout): Promise<SlotFile> {
    return openRealSlotFile(join(this.#dataDir, name), layout);
  }
}

function chooseLogOptions() {
  const extraKiB = realRandom.below((logMemtableMiB.max - logMemtableMiB.min) * 1024);
  return { compression: false, writeBufferBytes: logMemtableMiB.min * MiB + extraKiB * 1024 };
}
