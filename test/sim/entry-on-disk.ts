/** A log entry as the checkers see it on a simulated disk, whether or not it is packed. */
import { getRequiredFormatLevel } from '../../src/raft/format-level.ts';
import type { Configuration, EntryKind, LogIndex } from '../../src/raft/types.ts';
import { decodeConfiguration } from '../../src/store/log/configuration-record.ts';
import { decodeEntry, hashPayload } from '../../src/store/log/entry.ts';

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
  /** The encoded entry, as the log store holds it. For a packed entry, it is rebuilt from the pack. */
  readonly record: Uint8Array;
  /** Size of the record. */
  readonly bytes: number;
  readonly configuration: Configuration | null;
  /** For a configuration entry, the index of the previous configuration. Otherwise null. */
  readonly previousConfiguration: LogIndex | null;
}

/** Returns null if the record is corrupt. */
export function tryDecodeEntry(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
  try {
    const { hash, previousHash, term, kind, payload, rewritten } = decodeEntry(record, index);
    const isRewritten = rewritten !== undefined;
    if (isRewritten && hashPayload(payload) !== rewritten.payloadHash) return null;
    const logged = kind === 'configuration' ? decodeConfiguration(payload) : null;
    const { configuration = null, previous: previousConfiguration = null } = logged ?? {};
    return {
      index,
      hash,
      previousHash,
      term,
      kind,
      payload,
      isRewritten,
      formatLevel: getRequiredFormatLevel({ kind, payload }),
      record,
      bytes: record.length,
      configuration,
      previousConfiguration,
    };
  } catch {
    return null;
  }
}
