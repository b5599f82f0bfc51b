/**
 * A handle to a simulated file of fixed-size slots, valid until the node restarts. A write interrupted by a crash
 * leaves each sector old, new or garbage.
 */
import type { DiskError } from '../../../src/platform/disk-error.ts';
import type { SlotFile } from '../../../src/platform/slot-file.ts';
import type { CrashKind, DiskIo } from './disk-io.ts';
import type { SimDiskState, SlotState } from './disk-state.ts';

interface Options {
  readonly name: string;
  readonly slotBytes: number;
  readonly slotCount: number;
  readonly file: SlotState;
  readonly disk: SimDiskState;
  readonly io: DiskIo;
}

export class SimSlotFile implements SlotFile {
  readonly slotBytes: number;
  readonly slotCount: number;
  readonly #options: Options;
  #pendingWrite: { readonly offset: number; readonly bytes: Uint8Array } | null = null;
  /** Holds the bytes of the write in flight. */
  readonly #buffer: Uint8Array;
  #failure: DiskError | null = null;

  constructor(options: Options) {
    this.slotBytes = options.slotBytes;
    this.slotCount = options.slotCount;
    this.#options = options;
    this.#buffer = new Uint8Array(options.slotBytes * options.slotCount);
  }

  read(): Promise<Uint8Array[]> {
    const { file, io } = this.#options;
    return io.after('readMs', () =>
      Array.from({ length: this.slotCount }, (_, slot) =>
        file.bytes.slice(slot * this.slotBytes, (slot + 1) * this.slotBytes),
      ),
    );
  }

  async write(firstSlot: number, bytes: Uint8Array): Promise<void> {
    const count = bytes.length / this.slotBytes;
    if (!Number.isInteger(count) || count < 1 || firstSlot < 0 || firstSlot + count > this.slotCount) {
      throw new RangeError(
        `write of ${bytes.length} bytes at slot ${firstSlot} must cover whole slots within the file`,
      );
    }
    if (this.#pendingWrite !== null) throw new Error('a slot file write is already in progress');
    if (this.#failure !== null) throw this.#failure;
    const { name, file, disk, io } = this.#options;
    io.crashPoint(`before a write of ${name}`);
    const write = { offset: firstSlot * this.slotBytes, bytes: this.#buffer.subarray(0, bytes.length) };
    write.bytes.set(bytes);
    this.#pendingWrite = write;
    // If the process dies, this promise never settles.
    await io.after('syncMs', () => {
      this.#pendingWrite = null;
      this.#failure = io.admitWrite(name);
      if (this.#failure !== null) {
        disk.tearSlots(file, write.offset, write.bytes, false);
        throw this.#failure;
      }
      disk.writeSlots(file, write.offset, write.bytes);
      io.crashPoint(`after a write of ${name}`);
    });
    if (!io.alive) await new Promise(() => undefined);
  }

  close(): Promise<void> {
    return this.#options.io.after('readMs', () => {});
  }

  crash(kind: CrashKind): void {
    if (this.#pendingWrite === null) return;
    const { file, disk } = this.#options;
    disk.tearSlots(file, this.#pendingWrite.offset, this.#pendingWrite.bytes, kind === 'power');
    this.#pendingWrite = null;
  }
}
