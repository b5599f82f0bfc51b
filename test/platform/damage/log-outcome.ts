/** Opens the block log on a damaged store, and checks the entries that it returns. */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import type { Entry, EntryHash } from '../../../src/raft/types.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { decodeEntry, hashPayload } from '../../../src/store/log/entry.ts';
import { parseEntryKey } from '../../../src/store/log/log-keys.ts';
import { fromByteKey } from '../../sim/platform/sorted-byte-map.ts';
import type { WriteHistory } from './history.ts';

export type LogOutcome =
  | {
      readonly kind: 'opened';
      readonly isBootstrapped: boolean;
      /** Why the log was truncated on opening, or null if it was not. */
      readonly reason: string | null;
      /** The hash of the last entry, as verified on opening. */
      readonly lastHash: EntryHash;
      readonly entries: readonly EntryReadResult[];
    }
  /** Opening failed with a `DiskError`. */
  | { readonly kind: 'refused'; readonly message: string }
  /** LevelDB aborted the process. */
  | { readonly kind: 'died' };

/** An entry's hashes, or the error that reading it caused. */
export type EntryReadResult =
  | { readonly hash: EntryHash; readonly payloadDigest: string }
  | { readonly damaged: string }
  | { readonly unreadable: string };

export async function openLog(open: () => Promise<KeyValueStore>, verifyBytes: number): Promise<LogOutcome> {
  let kvStore: KeyValueStore | undefined;
  let log: BlockLog;
  try {
    kvStore = await open();
    log = await BlockLog.open({ kvStore, verifyBytes, maxCacheBytes: 0 });
  } catch (error) {
    await kvStore?.close();
    if (!(error instanceof DiskError)) throw error;
    return { kind: 'refused', message: error.message };
  }
  const entries: EntryReadResult[] = [];
  for (let index = 1; index <= log.last.index; index += 1) entries.push(await readEntry(log, index));
  const outcome: LogOutcome = {
    kind: 'opened',
    isBootstrapped: log.base !== null,
    reason: log.recoveryResult.reason,
    lastHash: log.last.hash,
    entries,
  };
  await log.close();
  return outcome;
}

async function readEntry(log: BlockLog, index: number): Promise<EntryReadResult> {
  try {
    const { hash, payload } = await log.read(asIndex(index));
    return { hash, payloadDigest: hashPayload(payload) };
  } catch (error) {
    if (error instanceof CorruptionError) return { damaged: error.message };
    if (error instanceof DiskError) return { unreadable: error.message };
    throw error;
  }
}

/** Returns every entry that was ever written to the log, by hash. */
export function collectWrittenEntries(history: WriteHistory): Map<EntryHash, Entry> {
  const values = history
    .flat()
    .flatMap(({ key, value }) => (value === undefined || parseEntryKey(fromByteKey(key)) === null ? [] : [value]));
  return new Map(values.map((value) => decodeEntry(fromByteKey(value))).map((entry) => [entry.hash, entry]));
}

export interface WrongEntry {
  readonly index: number;
  /** True if the entry was at this index until a conflict replaced it, and false if it was never written there. */
  readonly wasReplaced: boolean;
}

/** Follows the hash chain back from the end, and returns the first entry that does not match, or null. */
export function findWrongEntry(
  writtenEntries: ReadonlyMap<EntryHash, Entry>,
  { lastHash, entries }: { readonly lastHash: EntryHash; readonly entries: readonly EntryReadResult[] },
): WrongEntry | null {
  let expectedHash = lastHash;
  for (let index = entries.length; index > 0; index -= 1) {
    const entry = writtenEntries.get(expectedHash);
    const readResult = entries[index - 1];
    if (readResult === undefined || entry?.index !== index) return { index, wasReplaced: false };
    if ('hash' in readResult && (readResult.hash !== entry.hash || readResult.payloadDigest !== entry.payloadHash)) {
      const original = writtenEntries.get(readResult.hash);
      return { index, wasReplaced: original?.index === index && original.payloadHash === readResult.payloadDigest };
    }
    expectedHash = entry.previousHash;
  }
  return null;
}
