/**
 * Verifies a whole log on disk without modifying it: the base record, and each entry's checksum, hashes, chain link,
 * term, time, index and block. `BlockLog` runs the same checks on the entries that it opens and serves, but then
 * repairs or truncates. This class changes nothing, and reports every problem instead of stopping at the first.
 *
 * Entries are fetched individually, because a range read that hits an unreadable LevelDB table would also skip intact
 * entries.
 */
import type { Codec } from '../../platform/codec.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { runSync } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { type BaseRecord, decodeBaseRecord } from './base-record.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeVerifiedEntry, getPosition } from './entry.ts';
import type { Finding } from '../finding.ts';
import { readIndexedBlock, type IndexedBlock, nonBlockEntry } from '../blocks/indexed-block.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { baseKey, entriesEndKey, entryKey, parseEntryKey } from './log-keys.ts';

/** An intact entry, and the data that the trace index must contain for it. */
export interface VerifiedEntry {
  readonly entry: Entry;
  readonly block: IndexedBlock;
}

export interface LogVerifierOptions {
  /** The name of this log in findings. `own log` is the local log of `ap` mode. */
  readonly part?: 'log' | 'own log';
  readonly kvStore: KeyValueStore;
  readonly codec: Codec;
  readonly onFinding: (finding: Finding) => void;
}

const entriesPerRead = 16;
/**
 * Block summaries are verified only at every Nth log index. Comparing a summary with its spans requires decompressing
 * the block, which takes ten times as long as the other checks.
 */
const summaryCheckInterval = 16;

export class LogVerifier {
  readonly #options: LogVerifierOptions;
  readonly #summarizer = new Summarizer();
  readonly base: BaseRecord;
  /** The index in the last entry key, or the base index if there are no entries. */
  readonly last: LogIndex;
  #previousPosition: LogPosition | null;
  #latestTimeMs: number;
  /** The start of the run of missing entries that has not been reported yet. */
  #firstMissingIndex: LogIndex | null = null;

  private constructor(options: LogVerifierOptions, base: BaseRecord, last: LogIndex) {
    this.#options = options;
    this.base = base;
    this.last = last;
    this.#previousPosition = base.position;
    this.#latestTimeMs = base.timeMs;
  }

  /**
   * Finds both ends of the log. Returns null if the log was never bootstrapped, or if its base record is missing or
   * corrupt.
   */
  static async open(options: LogVerifierOptions): Promise<LogVerifier | null> {
    const { kvStore, onFinding, part = 'log' } = options;
    const report = (location: string, problem: string): void => onFinding({ part, where: location, what: problem });
    const record = await kvStore.get(baseKey).catch(captureDiskError);
    const keys = await kvStore
      .keys({ gte: entryKey(0), lt: entriesEndKey, reverse: true, limit: 1 })
      .catch(captureDiskError);
    const lastKey = Array.isArray(keys) ? keys[0] : undefined;
    if (keys instanceof DiskError) report('keys', keys.message);
    if (record === undefined) {
      if (lastKey !== undefined) report('base record', 'record is missing');
      return null;
    }
    let base: BaseRecord;
    try {
      if (record instanceof DiskError) throw new CorruptionError('base record', record.message);
      base = decodeBaseRecord(record);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      report('base record', error.reason);
      return null;
    }
    const last = lastKey === undefined ? null : parseEntryKey(lastKey);
    if (lastKey !== undefined && last === null) report('last key', 'invalid key');
    return new LogVerifier(options, base, asIndex(Math.max(last ?? 0, base.position.index)));
  }

  /** Yields the entries from the base up to `lastIndex`, in order. `checked` is null for a missing or corrupt entry. */
  async *entries(lastIndex: LogIndex = this.last): AsyncGenerator<{ index: LogIndex; checked: VerifiedEntry | null }> {
    for (let first = this.base.position.index + 1; first <= lastIndex; first += entriesPerRead) {
      const indexes = Array.from({ length: Math.min(entriesPerRead, lastIndex - first + 1) }, (_, n) =>
        asIndex(first + n),
      );
      const records = await Promise.all(
        indexes.map((index) => this.#options.kvStore.get(entryKey(index)).catch(captureDiskError)),
      );
      for (const [i, index] of indexes.entries()) yield { index, checked: this.#checkEntry(index, records[i]) };
    }
    this.#reportMissingEntries(asIndex(lastIndex + 1));
  }

  #checkEntry(index: LogIndex, record: Uint8Array | DiskError | undefined): VerifiedEntry | null {
    if (record === undefined) {
      this.#firstMissingIndex ??= index;
      this.#previousPosition = null;
      return null;
    }
    this.#reportMissingEntries(index);
    const entry = this.#decode(index, record);
    if (entry === null) {
      this.#previousPosition = null;
      return null;
    }
    const previous = this.#previousPosition;
    if (previous !== null) {
      if (entry.previousHash !== previous.hash)
        this.#report(index, `hash chain is broken after entry ${previous.index}`);
      if (entry.term < previous.term)
        this.#report(index, `term ${entry.term} is lower than term ${previous.term} of entry ${previous.index}`);
    }
    if (entry.timeMs < this.#latestTimeMs) this.#report(index, 'timestamp is earlier than that of a preceding entry');
    this.#previousPosition = getPosition(entry);
    this.#latestTimeMs = Math.max(this.#latestTimeMs, entry.timeMs);
    const block = this.#verifyBlock(entry);
    return block === null ? null : { entry, block };
  }

  #decode(index: LogIndex, record: Uint8Array | DiskError): Entry | null {
    try {
      if (record instanceof DiskError) throw new CorruptionError(`entry ${index}`, record.message);
      return decodeVerifiedEntry(record, `entry ${index}`, index);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#report(index, error.reason);
      return null;
    }
  }

  #verifyBlock(entry: Entry): IndexedBlock | null {
    if (entry.kind !== 'block') return nonBlockEntry;
    const { codec } = this.#options;
    try {
      const reader = new BlockReader(entry.payload, codec);
      reader.verifyFrames();
      if (entry.index % summaryCheckInterval === 0 && !runSync(reader.verifySummary(this.#summarizer)))
        this.#report(entry.index, 'block summary does not match its spans, so searches may miss some of them');
      const block = readIndexedBlock(entry, { codec, summarizer: this.#summarizer });
      return { ...block, fingerprints: [...block.fingerprints] };
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#report(entry.index, `block is corrupt: ${error.reason}`);
      return null;
    }
  }

  #report(index: LogIndex, problem: string): void {
    this.#options.onFinding({ part: this.#options.part ?? 'log', where: `entry ${index}`, what: problem });
  }

  #reportMissingEntries(nextIndex: LogIndex): void {
    const firstMissing = this.#firstMissingIndex;
    if (firstMissing === null) return;
    this.#firstMissingIndex = null;
    const isRange = nextIndex - firstMissing > 1;
    this.#options.onFinding({
      part: this.#options.part ?? 'log',
      where: isRange ? `entries ${firstMissing} to ${nextIndex - 1}` : `entry ${firstMissing}`,
      what: isRange ? 'records are missing' : 'record is missing',
    });
  }
}

/** Returns a `DiskError` as a value so that it can be reported, and rethrows any other error. */
function captureDiskError(error: unknown): DiskError {
  if (error instanceof DiskError) return error;
  throw error;
}
