/** Takes deleted traces out of a file of a backup. Names and hashes of the file and its entries stay, as on the disks of the nodes. */
import type { Codec } from '../../platform/codec.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import { type TraceSet, withoutTraces } from '../../store/blocks/trace-removal.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { encodeEntry, withPurgedPayload } from '../../store/log/entry.ts';
import { encodeSegmentHeader } from '../../store/log/log-segment.ts';
import { type BackupFile, openFile } from './backup-file.ts';

export class BackupCleaner {
  readonly #traces: TraceSet;
  readonly #cleanTo;
  readonly #codec: Codec;

  constructor({ parts }: DeletionList, codec: Codec) {
    this.#traces = toTraceSet(Buffer.concat(parts.map(({ traceIds }) => traceIds)));
    this.#cleanTo = parts.at(-1)?.index ?? asIndex(0);
    this.#codec = codec;
  }

  /** Whether the file has spans of these traces. Throws `DamagedError`. */
  async isUnclean(file: BackupFile, before: BackupFile | null): Promise<boolean> {
    for await (const entry of (await openFile(file, before)).entries) if (this.#clean(entry) !== entry) return true;
    return false;
  }

  /** The bytes of the file without them. */
  async *cleaned(file: BackupFile, before: BackupFile | null): AsyncGenerator<Uint8Array, void, undefined> {
    const { base, entries } = await openFile(file, before);
    yield encodeSegmentHeader(base);
    for await (const entry of entries) yield encodeEntry(this.#clean(entry));
  }

  /** The same object if it has none of these traces. */
  #clean(entry: Entry): Entry {
    if (entry.kind !== 'block') return entry;
    const payload = withoutTraces(entry.payload, this.#traces, this.#codec);
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, this.#cleanTo);
  }
}
