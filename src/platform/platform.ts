import type { Clock } from './clock.ts';
import type { Codec } from './codec.ts';
import type { DiskSpace } from './disk-space.ts';
import type { Executor } from './executor.ts';
import type { KeyValueStore } from './key-value.ts';
import type { Random } from './random.ts';
import type { SlotFile } from './slot-file.ts';

/**
 * Everything that a node's replica and store need from the machine. `real/` is for production; the simulator has its
 * own.
 */
export interface Platform {
  readonly clock: Clock;
  readonly random: Random;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly disk: Disk;
}

/** The node's data directory: named key-value stores and slot files. */
export interface Disk {
  readonly space: DiskSpace;
  /** Opens the store `name`, and creates it when it is absent. One handle at a time. */
  openKeyValue(name: string): Promise<KeyValueStore>;
  /** Removes the store `name` and all it holds. It must not be open. */
  destroyKeyValue(name: string): Promise<void>;
  /** Opens the slot file `name`. When it is absent, creates it with zeros, and syncs it and its directory. */
  openSlotFile(name: string, shape: { readonly slotBytes: number; readonly slotCount: number }): Promise<SlotFile>;
}
