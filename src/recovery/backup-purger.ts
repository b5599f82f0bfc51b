/**
 * Purges deleted traces from a backup file. The file's name and its entries' hashes do not change, as on the nodes'
 * disks.
 */
import type { Codec } from '../platform/codec.ts';
import { asIndex, type Entry } from '../raft/types.ts';
import { type TraceSet, removeTracesSync } from '../store/blocks/trace-removal.ts';
import { toTraceSet } from '../store/tombstone-set.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { encodeEntry, withPurgedPayload } from '../store/log/entry.ts';
import { encodeLogStreamHeader } from '../store/log/log-stream.ts';
import { type BackupFile, openBackupFile } from './backup-file.ts';

export class BackupPurger {
  readonly #deletedTraces: TraceSet;
  readonly #purgedThrough;
  readonly #codec: Codec;

  constructor({ parts }: DeletionList, codec: Codec) {
    this.#deletedTraces = toTraceSet(parts);
    this.#purgedThrough = parts.at(-1)?.index ?? asIndex(0);
    this.#codec = codec;
  }

  /** Whether the file contains spans of deleted traces. Throws `CorruptionError`. */
  async needsPurge(file: BackupFile, previousFile: BackupFile | null): Promise<boolean> {
    for await (const entry of (await openBackupFile(file, previousFile)).entries)
      if (this.#purgeEntry(entry) !== entry) return true;
    return false;
  }

  /** Streams the contents of the file without the deleted traces. */
  async *streamPurgedFile(
    file: BackupFile,
    previousFile: BackupFile | null,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const { base, entries } = await openBackupFile(file, previousFile);
    yield encodeLogStreamHeader(base);
    for await (const entry of entries) yield encodeEntry(this.#purgeEntry(entry));
  }

  /** Returns the same object if the entry contains no deleted trace. */
  #purgeEntry(entry: Entry): Entry {
    if (entry.kind !== 'block') return entry;
    const payload = removeTracesSync(entry.payload, this.#deletedTraces, this.#codec);
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, this.#purgedThrough);
  }
}
