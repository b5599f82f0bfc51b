import type { Clock } from './clock.ts';
import type { Codec } from './codec.ts';
import type { Compute } from './compute.ts';
import type { DiskSpace } from './disk-space.ts';
import type { EventLoopMeter } from './event-loop-meter.ts';
import type { Executor } from './executor.ts';
import type { KeyValueStore } from './key-value.ts';
import type { Random } from './random.ts';
import type { SlotFile, SlotLayout } from './slot-file.ts';

/**
 * Everything that a node's replica and store need from the machine. `real/` implements it for production, and the
 * simulator has its own implementation.
 */
export interface Platform {
  readonly clock: Clock;
  readonly random: Random;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly compute: Compute;
  readonly disk: Disk;
  /** Whether this process has recently had to wait for a CPU. Absent on a platform where that cannot happen. */
  readonly isCpuContended?: () => boolean;
  /** Absent on a platform where computation takes no time. */
  readonly eventLoopMeter?: EventLoopMeter;
}

/** The node's data directory: named key-value stores and slot files. */
export interface Disk {
  readonly space: DiskSpace;
  /** Opens or creates a store. Only one handle may be open at a time. */
  openKeyValue(name: string): Promise<KeyValueStore>;
  /** Deletes a store and its contents. The store must not be open. */
  destroyKeyValue(name: string): Promise<void>;
  /** Opens a slot file. If it does not exist, creates it filled with zeros, and syncs it and its directory. */
  openSlotFile(name: string, layout: SlotLayout): Promise<SlotFile>;
}
