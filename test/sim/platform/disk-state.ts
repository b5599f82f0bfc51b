/**
 * The persistent contents of one simulated disk, and the faults that can be injected into it. It outlives every boot; a
 * node accesses it through a `SimDisk`. All damage is drawn from the given random stream, so a run is reproducible.
 */
import { fromByteKey, toByteKey, type ByteKey } from './sorted-byte-map.ts';
import { DiskSpaceState } from './disk-space.ts';
import { KeyValueState } from './key-value-state.ts';
import type { SimRandom } from './random.ts';
import { addReadFault, loseTable, garbleValue, misplaceValue, type KeyRange } from './table-damage.ts';

/** Bounds of uniformly distributed latencies, in virtual milliseconds. */
export interface DiskLatency {
  readonly readMs: readonly [number, number];
  readonly writeMs: readonly [number, number];
  readonly syncMs: readonly [number, number];
  /** Probability that an operation takes 10 to 50 times as long. */
  readonly slowChance: number;
}

const defaultLatency: DiskLatency = {
  readMs: [0.02, 0.3],
  writeMs: [0.02, 0.2],
  syncMs: [0.2, 3],
  slowChance: 0.01,
};

/** A file of fixed-size slots, such as the hard state. */
export interface SlotState {
  /** The contents of the whole file. */
  bytes: Uint8Array;
  /** The bytes that the most recent writes overwrote, newest last. */
  readonly undoLog: { readonly offset: number; readonly bytes: Uint8Array }[];
  /** True if the file was damaged or torn after its last complete write. */
  isDamaged: boolean;
  /** Incremented on every change, including damage. */
  version: number;
}

/** The keys that an injected fault has affected. */
export interface Damage {
  readonly store: string;
  readonly keys: readonly Uint8Array[];
}

const sectorBytes = 512;
const maxUndoLogLength = 8;

export class SimDiskState {
  readonly keyValues = new Map<string, KeyValueState>();
  readonly slotFiles = new Map<string, SlotState>();
  latency: DiskLatency = defaultLatency;
  /** Injected write errors by store or slot file name. `*` matches all names. */
  readonly writeErrors = new Map<string, 'io' | 'full'>();
  /** No operation completes before this virtual time. Infinity means until `heal`. */
  stalledUntilMs = 0;
  /** Completions that are blocked until `heal`. */
  stalledCompletions: (() => void)[] = [];
  /** True if a write has failed since the node last started. */
  hasWriteFailed = false;
  /** True if a write has ever failed because the disk was full. */
  wasFull = false;
  readonly space = new DiskSpaceState();
  readonly #random: SimRandom;

  constructor(random: SimRandom) {
    this.#random = random;
  }

  keyValue(name: string): KeyValueState {
    let state = this.keyValues.get(name);
    if (state === undefined) this.keyValues.set(name, (state = new KeyValueState()));
    return state;
  }

  /** Returns the slot file `name`, and creates it with `size` zero bytes if it does not exist. */
  slotFile(name: string, size: number): SlotState {
    let file = this.slotFiles.get(name);
    if (file === undefined)
      this.slotFiles.set(name, (file = { bytes: new Uint8Array(size), undoLog: [], isDamaged: false, version: 0 }));
    if (file.bytes.length !== size)
      throw new Error(`the slot file ${name} has ${file.bytes.length} bytes, not ${size}`);
    return file;
  }

  /** Reads a value directly, without a node and without advancing time. */
  peek(name: string, key: Uint8Array): Uint8Array | undefined {
    return this.keyValues.get(name)?.contents.get(toByteKey(key));
  }

  /** Returns all entries of a store in key order, without advancing time. */
  entries(name: string): [key: Uint8Array, value: Uint8Array][] {
    const contents = this.keyValues.get(name)?.contents;
    if (contents === undefined) return [];
    return contents.all().map((key) => [fromByteKey(key), contents.get(key) ?? new Uint8Array(0)]);
  }

  /** Blocks the completion of all operations until `deadlineMs`. */
  stall(deadlineMs: number): void {
    this.stalledUntilMs = Math.max(this.stalledUntilMs, deadlineMs);
  }

  /** Makes all further writes to `name` (or `*`) fail with an I/O error or a full disk. */
  failWrites(name: string, errorCode: 'io' | 'full'): void {
    this.writeErrors.set(name, errorCode);
  }

  heal(): void {
    this.writeErrors.clear();
    this.space.externalBytes = 0;
    this.latency = defaultLatency;
    this.stalledUntilMs = 0;
    for (const complete of this.stalledCompletions.splice(0)) complete();
  }

  /** Simulates a power loss: a random subset of the unsynced batches is lost. Called by `SimDisk.crash`. */
  losePower(): void {
    for (const state of this.keyValues.values()) state.losePower(this.#random);
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.keyValues.clear();
    this.slotFiles.clear();
    this.space.wipe();
  }

  /** Drops one recent batch, even if it was synced. `age` 0 is the newest batch. Returns null if there is none. */
  dropBatch(name: string, age?: number): Damage | null {
    const state = this.keyValues.get(name);
    const history = state?.history ?? [];
    const victim = history.at(-1 - (age ?? this.#random.below(Math.max(1, history.length))));
    if (state === undefined || victim === undefined) return null;
    return { store: name, keys: state.retainBatches((batch) => batch !== victim).map(fromByteKey) };
  }

  /** Truncates the write-ahead log by its newest `count` batches. Returns null if it has none. */
  truncateWal(name: string, count?: number): Damage | null {
    const state = this.keyValues.get(name);
    if (state === undefined || state.history.length === 0) return null;
    const keptCount =
      state.history.length - Math.min(state.history.length, count ?? 1 + this.#random.below(state.history.length));
    const kept = new Set(state.history.slice(0, keptCount));
    return { store: name, keys: state.retainBatches((batch) => kept.has(batch)).map(fromByteKey) };
  }

  /** Flips one bit of one value in [gte, lt). Returns null if the range has no non-empty value. */
  flipBit(name: string, range?: KeyRange): Damage | null {
    const contents = this.keyValues.get(name)?.contents;
    if (contents === undefined) return null;
    const inRange = range === undefined ? contents.all() : contents.keys(toByteKey(range.gte), toByteKey(range.lt));
    const keys = inRange.filter((key: ByteKey) => (contents.get(key)?.length ?? 0) > 0);
    if (keys.length === 0) return null;
    const key = this.#random.pick(keys);
    const value = contents.get(key);
    // Modify in place: the history shares these bytes, so a later loss of batches cannot undo the damage.
    if (value !== undefined) this.#random.flipBit(value);
    this.keyValue(name).inPlaceChanges += 1;
    this.keyValue(name).onChange(null);
    return { store: name, keys: [fromByteKey(key)] };
  }

  /**
   * Simulates a lost table: adjacent keys in [gte, lt) revert to older values or disappear. Returns null if the range
   * is empty.
   */
  loseTable(name: string, range?: KeyRange): Damage | null {
    return this.#damage(name, (state) => loseTable(state, this.#random, range));
  }

  /** Corrupts several bytes of one value in [gte, lt), and possibly its length. */
  garble(name: string, range?: KeyRange): Damage | null {
    return this.#damage(name, (state) => garbleValue(state, this.#random, range));
  }

  /** Moves a value in [gte, lt) to another key in that range, which may or may not exist. */
  misplace(name: string, range?: KeyRange): Damage | null {
    return this.#damage(name, (state) => misplaceValue(state, this.#random, range));
  }

  /** Makes some keys in [gte, lt) stale, corrupt or invisible either to `get` or to scans in one direction. */
  hideKeys(name: string, range?: KeyRange): Damage | null {
    return this.#damage(name, (state) => addReadFault(state, this.#random, 'hides', range));
  }

  /** Makes reads of some keys in [gte, lt) fail with `damaged`. A scan over them fails only when it reaches its end. */
  failReads(name: string, range?: KeyRange): Damage | null {
    return this.#damage(name, (state) => addReadFault(state, this.#random, 'fails', range));
  }

  /** Makes the store fail to open until it is destroyed. */
  failOpen(name: string): Damage {
    const state = this.keyValue(name);
    state.openError = this.#random.pick(['damaged', 'io'] as const);
    return { store: name, keys: state.contents.all().map(fromByteKey) };
  }

  /** Deletes the whole store, so that it opens as a new one. */
  loseStore(name: string): Damage {
    const keys = this.entries(name).map(([key]) => key);
    this.keyValues.delete(name);
    return { store: name, keys };
  }

  #damage(name: string, inflict: (state: KeyValueState) => ByteKey[] | null): Damage | null {
    const state = this.keyValues.get(name);
    const keys = state === undefined ? null : inflict(state);
    return keys === null ? null : { store: name, keys: keys.map(fromByteKey) };
  }

  /** Flips one bit of a slot. Returns false if the file does not exist. */
  flipSlotBit(name: string, slot: number, slotBytes: number): boolean {
    const file = this.slotFiles.get(name);
    if (file === undefined) return false;
    this.#random.flipBit(file.bytes.subarray(slot * slotBytes, (slot + 1) * slotBytes));
    file.version += 1;
    return true;
  }

  /** Returns a copy of a slot, or null if the file does not exist. */
  readSlot(name: string, slot: number, bytes: number): Uint8Array | null {
    return this.slotFiles.get(name)?.bytes.slice(slot * bytes, (slot + 1) * bytes) ?? null;
  }

  /** Corrupts a slot with the given bytes. Does nothing if the file does not exist. */
  overwriteSlot(name: string, slot: number, bytes: Uint8Array): void {
    const file = this.slotFiles.get(name);
    if (file === undefined) return;
    file.bytes.set(bytes, slot * bytes.length);
    file.isDamaged = true;
    file.version += 1;
  }

  /**
   * Undoes the last `count` completed writes, as a disk that loses acknowledged writes would. Returns false if the undo
   * log is too short.
   */
  revertSlotWrites(name: string, count: number): boolean {
    const file = this.slotFiles.get(name);
    if (file === undefined || file.undoLog.length < count) return false;
    for (let n = 0; n < count; n++) {
      const write = file.undoLog.pop();
      if (write !== undefined) file.bytes.set(write.bytes, write.offset);
    }
    file.version += 1;
    return true;
  }

  /** Completes a slot write. Called by `SimSlotFile`. */
  writeSlots(file: SlotState, offset: number, bytes: Uint8Array): void {
    const oldest = file.undoLog.length === maxUndoLogLength ? file.undoLog.shift()?.bytes : undefined;
    const overwritten = oldest?.length === bytes.length ? oldest : new Uint8Array(bytes.length);
    overwritten.set(file.bytes.subarray(offset, offset + bytes.length));
    file.undoLog.push({ offset, bytes: overwritten });
    file.bytes.set(bytes, offset);
    file.isDamaged = false;
    file.version += 1;
  }

  /** Returns whether the slot file was damaged or torn after its last complete write. */
  isDamaged(name: string): boolean {
    return this.slotFiles.get(name)?.isDamaged === true;
  }

  /**
   * Tears an interrupted slot write: each sector is old or new or, after a power loss, possibly garbage. Called by
   * `SimSlotFile`.
   */
  tearSlots(file: SlotState, offset: number, bytes: Uint8Array, powerLost: boolean): void {
    for (let sectorOffset = 0; sectorOffset < bytes.length; sectorOffset += sectorBytes) {
      const sector = bytes.subarray(sectorOffset, sectorOffset + sectorBytes);
      const outcome = this.#random.below(powerLost ? 9 : 8);
      if (outcome < 4) continue;
      file.bytes.set(outcome < 8 ? sector : this.#random.bytes(sector.length), offset + sectorOffset);
    }
    file.isDamaged = true;
    file.version += 1;
  }
}
