/**
 * Checks a whole log on disk and changes nothing. It checks the base record, the checksum, both hashes, chain, term,
 * time and place of every entry, and the block inside. `BlockLog` checks as much of what it opens and serves, but then
 * repairs or truncates; here every fault is reported.
 *
 * Entries are fetched one by one: a range read that meets an unreadable table would also skip intact entries.
 */
import type { Codec } from '../../platform/codec.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { finish } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { type BaseRecord, decodeBaseRecord } from './base-record.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeEntry, findHashError, getPosition } from './entry.ts';
import type { Finding } from '../finding.ts';
import { indexedBlock, type IndexedBlock, noBlock } from '../blocks/indexed-block.ts';
import { Summarizer } from '../blocks/summariser.ts';
import { baseKey, entriesEnd, entryKey, parseEntryKey } from './log-keys.ts';

/** An intact entry, and what the index must have of it. */
export interface CheckedEntry {
  readonly entry: Entry;
  readonly block: IndexedBlock;
}

export interface LogCheckOptions {
  /** How findings name this log. */
  readonly part?: 'log' | 'own log';
  readonly keyValue: KeyValueStore;
  readonly codec: Codec;
  readonly found: (finding: Finding) => void;
}

const entriesPerRead = 16;
/** One block in this many is decompressed, to compare its summary with its spans. That takes ten times as long as the other checks. */
const summaryCheckedEvery = 16;

export class LogCheck {
  readonly #options: LogCheckOptions;
  readonly #summariser = new Summarizer();
  readonly base: BaseRecord;
  /** The index in the last entry key; the base when there is none. */
  readonly last: LogIndex;
  #before: LogPosition | null;
  #timeMs: number;
  /** The first of the missing entries that are not reported yet. */
  #missingFrom: LogIndex | null = null;

  private constructor(options: LogCheckOptions, base: BaseRecord, last: LogIndex) {
    this.#options = options;
    this.base = base;
    this.last = last;
    this.#before = base.position;
    this.#timeMs = base.timeMs;
  }

  /** Finds the two ends of the log. null when it was never founded, or its base record is missing or damaged. */
  static async open(options: LogCheckOptions): Promise<LogCheck | null> {
    const { keyValue, found, part = 'log' } = options;
    const tell = (where: string, what: string): void => found({ part, where, what });
    const record = await keyValue.get(baseKey).catch(readFault);
    const keys = await keyValue.keys({ gte: entryKey(0), lt: entriesEnd, reverse: true, limit: 1 }).catch(readFault);
    const newest = Array.isArray(keys) ? keys[0] : undefined;
    if (keys instanceof DiskError) tell('its keys', keys.message);
    if (record === undefined) {
      if (newest !== undefined) tell('the base record', 'it is missing');
      return null;
    }
    let base: BaseRecord;
    try {
      if (record instanceof DiskError) throw new CorruptionError('the base record', record.message);
      base = decodeBaseRecord(record);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      tell('the base record', error.reason);
      return null;
    }
    const last = newest === undefined ? null : parseEntryKey(newest);
    if (newest !== undefined && last === null) tell('the last key', 'it is none that any version writes');
    return new LogCheck(options, base, asIndex(Math.max(last ?? 0, base.position.index)));
  }

  /** Every entry above the base, in order, up to `to`; null in the place of one that is missing or damaged. */
  async *entries(to: LogIndex = this.last): AsyncGenerator<{ index: LogIndex; checked: CheckedEntry | null }> {
    for (let first = this.base.position.index + 1; first <= to; first += entriesPerRead) {
      const indices = Array.from({ length: Math.min(entriesPerRead, to - first + 1) }, (_, n) => asIndex(first + n));
      const records = await Promise.all(
        indices.map((index) => this.#options.keyValue.get(entryKey(index)).catch(readFault)),
      );
      for (const [at, index] of indices.entries()) yield { index, checked: this.#check(index, records[at]) };
    }
    this.#tellMissing(asIndex(to + 1));
  }

  #check(index: LogIndex, record: Uint8Array | DiskError | undefined): CheckedEntry | null {
    if (record === undefined) {
      this.#missingFrom ??= index;
      this.#before = null;
      return null;
    }
    this.#tellMissing(index);
    const entry = this.#decode(index, record);
    if (entry === null) {
      this.#before = null;
      return null;
    }
    const before = this.#before;
    if (before !== null) {
      if (entry.previousHash !== before.hash)
        this.#tell(index, `it does not follow entry ${before.index}: the hash chain is broken`);
      if (entry.term < before.term)
        this.#tell(index, `its term ${entry.term} is below term ${before.term} of entry ${before.index}`);
    }
    if (entry.timeMs < this.#timeMs) this.#tell(index, 'its time is before that of an entry below it');
    this.#before = getPosition(entry);
    this.#timeMs = Math.max(this.#timeMs, entry.timeMs);
    const block = this.#blockIn(entry);
    return block === null ? null : { entry, block };
  }

  #decode(index: LogIndex, record: Uint8Array | DiskError): Entry | null {
    try {
      if (record instanceof DiskError) throw new CorruptionError(`entry ${index}`, record.message);
      const entry = decodeEntry(record, index);
      const fault = findHashError(entry);
      if (fault === null) return entry;
      this.#tell(index, fault);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#tell(index, error.reason);
    }
    return null;
  }

  #blockIn(entry: Entry): IndexedBlock | null {
    if (entry.kind !== 'block') return noBlock;
    const { codec } = this.#options;
    try {
      const reader = new BlockReader(entry.payload, codec);
      reader.verifyFrames();
      if (entry.index % summaryCheckedEvery === 0 && !finish(reader.checkingSummary(this.#summariser)))
        this.#tell(entry.index, 'the summary of its block is not that of its spans, so searches can miss some of them');
      const block = indexedBlock(entry, { codec, summariser: this.#summariser });
      return { ...block, fingerprints: [...block.fingerprints] };
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#tell(entry.index, `the block in it is damaged: ${error.reason}`);
      return null;
    }
  }

  #tell(index: LogIndex, what: string): void {
    this.#options.found({ part: this.#options.part ?? 'log', where: `entry ${index}`, what });
  }

  #tellMissing(next: LogIndex): void {
    const from = this.#missingFrom;
    if (from === null) return;
    this.#missingFrom = null;
    const many = next - from > 1;
    this.#options.found({
      part: this.#options.part ?? 'log',
      where: many ? `entries ${from} to ${next - 1}` : `entry ${from}`,
      what: many ? 'they are missing' : 'it is missing',
    });
  }
}

/** A failed read as a value, so that it can be reported. */
function readFault(error: unknown): DiskError {
  if (error instanceof DiskError) return error;
  throw error;
}
