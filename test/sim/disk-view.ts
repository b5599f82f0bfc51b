/**
 * The durable state of one simulated disk: what would survive a power loss now. It is read directly from the disk,
 * without relying on the node under test.
 */
import { localStoreNames } from '../../src/replication/ap/local-log.ts';
import { minFormatLevelForRollups, getRequiredFormatLevel } from '../../src/raft/format-level.ts';
import { asIndex, type Configuration, type Entry, type EntryKind, type LogIndex } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { type BaseRecord, decodeBaseRecord } from '../../src/store/log/base-record.ts';
import { decodeEntry, hashPayload } from '../../src/store/log/entry.ts';
import { decodeConfiguration } from '../../src/store/log/configuration-record.ts';
import { type HardState, hardStateSlots, readHardState } from '../../src/store/log/hard-state.ts';
import { baseKey, entriesEndKey, entryKey, parseEntryKey } from '../../src/store/log/log-keys.ts';
import { simCodec } from './platform/codec.ts';
import type { SimDiskState } from './platform/disk-state.ts';
import type { Batch, KeyValueState } from './platform/key-value-state.ts';
import { fromByteKey, toByteKey, type ByteKey } from './platform/ordered-bytes.ts';

export interface EntryOnDisk {
  readonly index: LogIndex;
  readonly hash: string;
  readonly previousHash: string;
  readonly term: number;
  readonly kind: EntryKind;
  readonly payload: Uint8Array;
  /** True if deleted traces have been purged from the payload. */
  readonly isRewritten: boolean;
  /** The format level that a binary needs to read this entry. */
  readonly formatLevel: number;
  /** Size of the stored record. */
  readonly bytes: number;
  readonly configuration: Configuration | null;
  /** For a configuration entry, the index of the previous configuration. Otherwise null. */
  readonly previousConfiguration: LogIndex | null;
}

type CountedHardState = { readonly state: HardState; readonly counter: number };

const baseByteKey = toByteKey(baseKey);
const emptySlots: readonly Uint8Array[] = Array.from({ length: hardStateSlots.slotCount }, () => new Uint8Array(0));

export class DiskView {
  readonly #disk: SimDiskState;
  readonly #onWritten: (entry: EntryOnDisk) => void;
  /** The latest durable hard state, cached for one version of its file. */
  #hardState: { readonly file: object; readonly version: number; readonly newest: CountedHardState | null } | null =
    null;
  /** The record last decoded from each half of the hard-state file. */
  readonly #slotRecords: { readonly record: string; readonly newest: CountedHardState | null }[] = [];
  /** Decoded entries by stored value, valid as of `#inPlaceChanges`. */
  readonly #decoded = new Map<Uint8Array, EntryOnDisk>();
  #inPlaceChanges = 0;
  #version = 0;
  /** The durable entries of the log, or null if they must be reloaded. */
  #entries: Map<LogIndex, EntryOnDisk> | null = null;
  #base: BaseRecord | null = null;
  #indexWrittenBelowBase: LogIndex | null = null;
  #log: KeyValueState | null = null;

  /** `onWritten` is called for each entry as it becomes durable. */
  constructor(disk: SimDiskState, onWritten: (entry: EntryOnDisk) => void) {
    this.#disk = disk;
    this.#onWritten = onWritten;
  }

  /** Returns the latest durable hard state, or null if there is none. */
  hardState(): HardState | null {
    return this.#readLatestHardState()?.state ?? null;
  }

  /** The write counter of the latest durable hard state. */
  get hardStateCounter(): number {
    return this.#readLatestHardState()?.counter ?? 0;
  }

  #readLatestHardState(): CountedHardState | null {
    const file = this.#disk.slotFiles.get('hard-state');
    if (file === undefined) return null;
    const cached = this.#hardState;
    if (cached?.file === file && cached.version === file.version) return cached.newest;
    const { slotBytes, slotCount } = hardStateSlots;
    const bytes = Buffer.from(file.bytes.buffer, file.bytes.byteOffset, file.bytes.length);
    let newest: CountedHardState | null = null;
    for (let slot = 0; slot < slotCount; slot += 1) {
      const candidate = this.#readSlot(slot, bytes.subarray(slot * slotBytes, (slot + 1) * slotBytes));
      if (candidate !== null && candidate.counter > (newest?.counter ?? 0)) newest = candidate;
    }
    this.#hardState = { file, version: file.version, newest };
    return newest;
  }

  /** Decodes each record once: a write leaves half of the slots unchanged, and puts equal copies into the others. */
  #readSlot(position: number, slot: Buffer): CountedHardState | null {
    const record = slot.toString('latin1', 0, 4 + slot.readUint32BE(0));
    const half = position < hardStateSlots.slotCount / 2 ? 0 : 1;
    const cached = this.#slotRecords[half];
    if (cached?.record === record) return cached.newest;
    const { newest } = readHardState(emptySlots.with(position, slot), Infinity);
    this.#slotRecords[half] = { record, newest };
    return newest;
  }

  /** Returns a durable entry above the base, or null if it is missing or corrupt. */
  entry(index: LogIndex): EntryOnDisk | null {
    const entry = this.#loadEntries().get(index) ?? null;
    return index > (this.#base?.position.index ?? 0) ? entry : null;
  }

  /** Increases whenever the log on this disk changes. */
  get logVersion(): number {
    this.#loadEntries();
    return this.#version;
  }

  /** The durable base record, or null if it is missing or corrupt. */
  get baseRecord(): BaseRecord | null {
    this.#loadEntries();
    return this.#base;
  }

  /** The log starts after this index. Entries up to it have expired, and count as present (rule E1). */
  get base(): LogIndex {
    return this.baseRecord?.position.index ?? asIndex(0);
  }

  /** The index of an entry that was written at or below the base, which violates rule E1. Null if there is none. */
  get indexWrittenBelowBase(): LogIndex | null {
    return this.#indexWrittenBelowBase;
  }

  /** Number of entries at or below the base that still take up space. */
  get trimmedEntryCount(): number {
    const { base } = this;
    return [...this.#loadEntries().keys()].filter((index) => index <= base).length;
  }

  /**
   * Returns the highest index that is followed by at least `tailBytes` of entries, but never less than the base of a
   * non-empty log.
   */
  findIndexBeforeTail(tailBytes: number): number {
    const entries = this.#loadEntries();
    let index = Math.max(0, ...entries.keys());
    for (let bytes = 0; index > this.base && bytes < tailBytes; index -= 1)
      bytes += entries.get(asIndex(index))?.bytes ?? 0;
    return index;
  }

  /** Returns whether a synced record of the local log contains these bytes (rule H1). */
  localLogContains(bytes: Buffer): boolean {
    const localLog = this.#disk.keyValues.get(localStoreNames.log);
    if (localLog === undefined) return false;
    const pending = new Set(
      localLog.history.filter(({ durable }) => !durable).flatMap(({ writes }) => writes.map(({ key }) => key)),
    );
    return localLog.contents.all().some((key) => {
      const { buffer, byteOffset, length } = localLog.contents.get(key) ?? new Uint8Array(0);
      return !pending.has(key) && Buffer.from(buffer, byteOffset, length).includes(bytes);
    });
  }

  #loadEntries(): Map<LogIndex, EntryOnDisk> {
    const log = this.#disk.keyValue('log');
    if (this.#log !== log) {
      this.#log = log;
      this.#version += 1;
      this.#entries = null;
      log.onChange = (batch) => this.#onLogChanged(batch);
    }
    return (this.#entries ??= this.#readAll(log));
  }

  #onLogChanged(batch: Readonly<Batch> | null): void {
    this.#version += 1;
    if (batch?.durable !== true || this.#entries === null) {
      this.#entries = null;
      return;
    }
    const base = this.#base?.position.index ?? 0;
    for (const { key, value } of batch.writes) {
      if (key === baseByteKey) this.#base = tryDecodeBase(value);
      const index = parseIndex(key);
      if (index === null) continue;
      if (index <= base && value !== undefined) this.#indexWrittenBelowBase = index;
      this.#entries.delete(index);
      const entry = value === undefined ? null : this.#decode(index, value);
      if (entry === null) continue;
      this.#entries.set(index, entry);
      this.#onWritten(entry);
    }
  }

  #decode(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
    const cached = this.#decoded.get(record);
    if (cached?.index === index) return cached;
    const entry = tryDecodeEntry(index, record);
    if (entry !== null) this.#decoded.set(record, entry);
    return entry;
  }

  #readAll(log: KeyValueState): Map<LogIndex, EntryOnDisk> {
    const pending = new Set(
      log.history.filter(({ durable }) => !durable).flatMap(({ writes }) => writes.map(({ key }) => key)),
    );
    if (this.#inPlaceChanges !== log.inPlaceChanges) this.#decoded.clear();
    this.#inPlaceChanges = log.inPlaceChanges;
    const entries = new Map<LogIndex, EntryOnDisk>();
    this.#base = tryDecodeBase(log.contents.get(baseByteKey));
    for (const key of log.contents.keys(toByteKey(entryKey(0)), toByteKey(entriesEndKey))) {
      const index = parseIndex(key);
      const value = log.contents.get(key);
      if (index === null || value === undefined || pending.has(key)) continue;
      const entry = this.#decode(index, value);
      if (entry !== null) entries.set(index, entry);
    }
    return entries;
  }
}

function tryDecodeBase(record: Uint8Array | undefined): BaseRecord | null {
  try {
    return record === undefined ? null : decodeBaseRecord(record, Infinity);
  } catch {
    return null;
  }
}

function parseIndex(key: ByteKey): LogIndex | null {
  const index = parseEntryKey(fromByteKey(key));
  return index === null ? null : asIndex(index);
}

/** Blocks list their exports since the format level that introduced rollups, so the list identifies that level. */
function getFormatLevel(entry: Pick<Entry, 'kind' | 'payload'>): number {
  const listsExports = entry.kind === 'block' && new BlockReader(entry.payload, simCodec).exportList.length > 0;
  return listsExports ? minFormatLevelForRollups : getRequiredFormatLevel(entry);
}

function tryDecodeEntry(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
  try {
    const { hash, previousHash, term, kind, payload, rewritten } = decodeEntry(record, index);
    const isRewritten = rewritten !== undefined;
    if (isRewritten && hashPayload(payload) !== rewritten.payloadHash) return null;
    const logged = kind === 'configuration' ? decodeConfiguration(payload) : null;
    const { configuration = null, previous: previousConfiguration = null } = logged ?? {};
    const [formatLevel, bytes] = [getFormatLevel({ kind, payload }), record.length];
    return {
      index,
      hash,
      previousHash,
      term,
      kind,
      payload,
      isRewritten,
      formatLevel,
      bytes,
      configuration,
      previousConfiguration,
    };
  } catch {
    return null;
  }
}
