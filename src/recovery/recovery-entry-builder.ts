/** Builds the entries that a recovery appends to the log of the previous cluster. */
import { asIndex, emptyLog, type Entry, type EntryKind, type LogPosition, type EntryRef } from '../raft/types.ts';
import { hashPayload, sealEntry } from '../store/log/entry.ts';
import { encodeTombstoneRecord, type TombstoneRecord } from '../store/log/tombstone-record.ts';

export class RecoveryEntryBuilder {
  /** The last entry of the previous cluster. */
  readonly previousLogEnd: LogPosition;
  readonly #header: Pick<Entry, 'term' | 'timeMs'>;
  readonly #entries: Entry[] = [];

  constructor(end: LogPosition, header: Pick<Entry, 'term' | 'timeMs'>) {
    this.previousLogEnd = end;
    this.#header = header;
  }

  get entries(): readonly Entry[] {
    return this.#entries;
  }

  append(kind: EntryKind, payload: Uint8Array): Entry {
    const { index, hash } = this.#entries.at(-1) ?? this.previousLogEnd;
    const position = { index: asIndex(index + 1), previousHash: hash };
    const entry = sealEntry({ ...this.#header, ...position, kind, payload, payloadHash: hashPayload(payload) });
    this.#entries.push(entry);
    return entry;
  }

  /** Starts a new tombstone journal. It does not link to entries of the old log, which may be missing. */
  appendTombstones(records: readonly TombstoneRecord[]): void {
    let previousEntry: EntryRef = emptyLog;
    for (const record of records)
      previousEntry = this.append('erase', encodeTombstoneRecord({ ...record, previous: previousEntry }));
  }
}
