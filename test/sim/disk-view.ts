/** What would be left on one simulated disk if its machine lost power now: read from the platter, not from the code under test. */
import { localStores } from '../../src/replication/ap/local-log.ts';
import { formatLevelOfRollups, getRequiredFormatLevel } from '../../src/raft/format-level.ts';
import { asIndex, type Configuration, type Entry, type EntryKind, type LogIndex } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { type BaseRecord, decodeBaseRecord } from '../../src/store/log/base-record.ts';
import { decodeEntry, hashPayload } from '../../src/store/log/entry.ts';
import { decodeConfiguration } from '../../src/store/log/configuration-record.ts';
import { type HardState, hardStateSlots, readHardState } from '../../src/store/log/hard-state.ts';
import { baseKey, entriesEnd, entryKey, parseEntryKey } from '../../src/store/log/log-keys.ts';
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
  /** Deleted traces were taken out of the payload. */
  readonly isRewritten: boolean;
  /** The format level that a binary must read to take it. */
  readonly level: number;
  /** Of its record. */
  readonly bytes: number;
  readonly configuration: Configuration | null;
  /** The index of the configuration before it; null for other entries. */
  readonly previousConfiguration: LogIndex | null;
}

type Newest = { readonly state: HardState; readonly counter: number };

const baseByteKey = toByteKey(baseKey);
const emptySlots: readonly Uint8Array[] = Array.from({ length: hardStateSlots.slotCount }, () => new Uint8Array(0));

export class DiskView {
  readonly #disk: SimDiskState;
  readonly #written: (entry: EntryOnDisk) => void;
  /** The newest durable hard state, of this version of its file. */
  #hardState: { readonly file: object; readonly version: number; readonly newest: Newest | null } | null = null;
  /** The record last decoded from each half of the hard-state file. */
  readonly #slotRecords: { readonly record: string; readonly newest: Newest | null }[] = [];
  /** By stored value, as of `#inPlaceChanges`. */
  readonly #decoded = new Map<Uint8Array, EntryOnDisk>();
  #inPlaceChanges = 0;
  #version = 0;
  /** The log's durable entries as they were put; null: to be read again. */
  #entries: Map<LogIndex, EntryOnDisk> | null = null;
  #base: BaseRecord | null = null;
  #writtenBelow: LogIndex | null = null;
  #log: KeyValueState | null = null;

  /** @param written sees each entry as it becomes durable */
  constructor(disk: SimDiskState, written: (entry: EntryOnDisk) => void) {
    this.#disk = disk;
    this.#written = written;
  }

  /** The newest durable hard state; null when there is none. */
  hardState(): HardState | null {
    return this.#newest()?.state ?? null;
  }

  /** How often the newest durable hard state says it was written. */
  get hardStateCounter(): number {
    return this.#newest()?.counter ?? 0;
  }

  #newest(): Newest | null {
    const file = this.#disk.slotFiles.get('hard-state');
    if (file === undefined) return null;
    const known = this.#hardState;
    if (known?.file === file && known.version === file.version) return known.newest;
    const { slotBytes, slotCount } = hardStateSlots;
    const bytes = Buffer.from(file.bytes.buffer, file.bytes.byteOffset, file.bytes.length);
    let newest: Newest | null = null;
    for (let slot = 0; slot < slotCount; slot += 1) {
      const found = this.#readSlot(slot, bytes.subarray(slot * slotBytes, (slot + 1) * slotBytes));
      if (found !== null && found.counter > (newest?.counter ?? 0)) newest = found;
    }
    this.#hardState = { file, version: file.version, newest };
    return newest;
  }

  /** Decodes each record once: a write leaves half of the slots unchanged, and puts equal copies into the others. */
  #readSlot(position: number, slot: Buffer): Newest | null {
    const record = slot.toString('latin1', 0, 4 + slot.readUint32BE(0));
    const half = position < hardStateSlots.slotCount / 2 ? 0 : 1;
    const known = this.#slotRecords[half];
    if (known?.record === record) return known.newest;
    const { newest } = readHardState(emptySlots.with(position, slot), Infinity);
    this.#slotRecords[half] = { record, newest };
    return newest;
  }

  /** A durable entry above the base; null when there is none, or it is damaged. */
  entry(index: LogIndex): EntryOnDisk | null {
    const entry = this.#current().get(index) ?? null;
    return index > (this.#base?.position.index ?? 0) ? entry : null;
  }

  /** Increases whenever the log on this disk changes. */
  get logVersion(): number {
    this.#current();
    return this.#version;
  }

  /** The durable base record; null when there is none, or it is damaged. */
  get baseRecord(): BaseRecord | null {
    this.#current();
    return this.#base;
  }

  /** The log begins after this entry: what is at or below it has expired, and counts as held (rule E1). */
  get base(): LogIndex {
    return this.baseRecord?.position.index ?? asIndex(0);
  }

  /** An entry that was written at or below the base, where nothing is written any more (rule E1). */
  get writtenBelow(): LogIndex | null {
    return this.#writtenBelow;
  }

  /** Entries at or below the base that take up space. */
  get trimmedEntries(): number {
    const { base } = this;
    return [...this.#current().keys()].filter((index) => index <= base).length;
  }

  /** The newest entry with at least so many bytes of entries behind it; 0 when there is none. */
  newestBelow(tailBytes: number): number {
    const entries = this.#current();
    let index = Math.max(0, ...entries.keys());
    for (let bytes = 0; index > this.base && bytes < tailBytes; index -= 1)
      bytes += entries.get(asIndex(index))?.bytes ?? 0;
    return index;
  }

  /** Whether a synced record of the own log holds these bytes (rule H1). */
  ownLogHolds(bytes: Buffer): boolean {
    const own = this.#disk.keyValues.get(localStores.log);
    if (own === undefined) return false;
    const pending = new Set(
      own.history.filter(({ durable }) => !durable).flatMap(({ writes }) => writes.map(({ key }) => key)),
    );
    return own.contents.all().some((key) => {
      const { buffer, byteOffset, length } = own.contents.get(key) ?? new Uint8Array(0);
      return !pending.has(key) && Buffer.from(buffer, byteOffset, length).includes(bytes);
    });
  }

  #current(): Map<LogIndex, EntryOnDisk> {
    const log = this.#disk.keyValue('log');
    if (this.#log !== log) {
      this.#log = log;
      this.#version += 1;
      this.#entries = null;
      log.onChange = (batch) => this.#changed(batch);
    }
    return (this.#entries ??= this.#readAll(log));
  }

  #changed(batch: Readonly<Batch> | null): void {
    this.#version += 1;
    if (batch?.durable !== true || this.#entries === null) {
      this.#entries = null;
      return;
    }
    const base = this.#base?.position.index ?? 0;
    for (const { key, value } of batch.writes) {
      if (key === baseByteKey) this.#base = baseIn(value);
      const index = indexOf(key);
      if (index === null) continue;
      if (index <= base && value !== undefined) this.#writtenBelow = index;
      this.#entries.delete(index);
      const entry = value === undefined ? null : this.#decode(index, value);
      if (entry === null) continue;
      this.#entries.set(index, entry);
      this.#written(entry);
    }
  }

  #decode(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
    const known = this.#decoded.get(record);
    if (known?.index === index) return known;
    const entry = decoded(index, record);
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
    this.#base = baseIn(log.contents.get(baseByteKey));
    for (const key of log.contents.keys(toByteKey(entryKey(0)), toByteKey(entriesEnd))) {
      const index = indexOf(key);
      const value = log.contents.get(key);
      if (index === null || value === undefined || pending.has(key)) continue;
      const entry = this.#decode(index, value);
      if (entry !== null) entries.set(index, entry);
    }
    return entries;
  }
}

function baseIn(record: Uint8Array | undefined): BaseRecord | null {
  try {
    return record === undefined ? null : decodeBaseRecord(record, Infinity);
  } catch {
    return null;
  }
}

function indexOf(key: ByteKey): LogIndex | null {
  const index = parseEntryKey(fromByteKey(key));
  return index === null ? null : asIndex(index);
}

/** Blocks of the level that brought rows also name their exports, and earlier ones do not. */
function levelOf(entry: Pick<Entry, 'kind' | 'payload'>): number {
  const namesExports = entry.kind === 'block' && new BlockReader(entry.payload, simCodec).exportList.length > 0;
  return namesExports ? formatLevelOfRollups : getRequiredFormatLevel(entry);
}

function decoded(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
  try {
    const { hash, previousHash, term, kind, payload, rewritten } = decodeEntry(record, index);
    const isRewritten = rewritten !== undefined;
    if (isRewritten && hashPayload(payload) !== rewritten.payloadHash) return null;
    const logged = kind === 'configuration' ? decodeConfiguration(payload) : null;
    const { configuration = null, previous: previousConfiguration = null } = logged ?? {};
    const [level, bytes] = [levelOf({ kind, payload }), record.length];
    return {
      index,
      hash,
      previousHash,
      term,
      kind,
      payload,
      isRewritten,
      level,
      bytes,
      configuration,
      previousConfiguration,
    };
  } catch {
    return null;
  }
}
