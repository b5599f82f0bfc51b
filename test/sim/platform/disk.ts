/**
 * The simulated disk, as seen by one run (boot) of a node's process. `crash` decides which operations in flight take
 * effect (rule I2 in docs/protocol.md). After a crash, no operation on this handle completes or takes effect.
 */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import type { DiskSpace } from '../../../src/platform/disk-space.ts';
import type { Disk } from '../../../src/platform/platform.ts';
import type { SlotFile } from '../../../src/platform/slot-file.ts';
import { DiskIo, type CrashKind } from './disk-io.ts';
import type { SimDiskState } from './disk-state.ts';
import { SimKeyValue } from './key-value.ts';
import type { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';
import { SimDiskSpace } from './disk-space.ts';
import { SimSlotFile } from './slot-file.ts';

/** Space needed to create a store: a MANIFEST and one table, scaled down for the simulation. */
const storeCreationBytes = 4_096;

const lockedMessage =
  'the data directory (simulated) is in use by another process: stop that process, or choose another --data';

function formatOpenError(name: string): string {
  return `the data directory (simulated) is damaged (${name} does not open); start this node with an empty --data`;
}

export class SimDisk implements Disk {
  readonly space: DiskSpace;
  readonly #state: SimDiskState;
  readonly #process: SimProcess;
  readonly #io: DiskIo;
  readonly #stores = new Map<string, SimKeyValue>();
  readonly #files: SimSlotFile[] = [];

  constructor(state: SimDiskState, process: SimProcess, random: SimRandom) {
    this.#state = state;
    this.#process = process;
    this.#io = new DiskIo(state, process, random);
    this.space = new SimDiskSpace(state.space, process);
  }

  openKeyValue(name: string): Promise<KeyValueStore> {
    return this.#io.after('syncMs', () => {
      if (this.#stores.has(name)) throw new DiskError('locked', lockedMessage);
      // Creating a store writes files, so it can fail.
      const failure = this.#state.keyValues.has(name) ? null : this.#io.admitWrite(name, storeCreationBytes);
      if (failure !== null) throw failure;
      const state = this.#state.keyValue(name);
      if (state.openError !== null) throw new DiskError(state.openError, formatOpenError(name));
      // On open, LevelDB replays its log into a synced table, so everything that this boot can read is durable.
      state.markDurable();
      const store = new SimKeyValue({ name, state, io: this.#io, onClosed: () => this.#stores.delete(name) });
      this.#stores.set(name, store);
      return store;
    });
  }

  destroyKeyValue(name: string): Promise<void> {
    return this.#io.after('syncMs', () => {
      if (this.#stores.has(name)) throw new Error(`the store ${name} is open`);
      this.#state.keyValues.delete(name);
    });
  }

  openSlotFile(name: string, shape: { readonly slotBytes: number; readonly slotCount: number }): Promise<SlotFile> {
    return this.#io.after('syncMs', () => {
      const file = this.#state.slotFile(name, shape.slotBytes * shape.slotCount);
      const handle = new SimSlotFile({ name, ...shape, file, disk: this.#state, io: this.#io });
      this.#files.push(handle);
      return handle;
    });
  }

  /** Kills the process, or cuts the machine's power. */
  crash(kind: CrashKind): void {
    this.#process.kill();
    for (const store of this.#stores.values()) store.crash(kind);
    for (const file of this.#files) file.crash(kind);
    this.#stores.clear();
    if (kind === 'power') this.#state.losePower();
  }
}
