/**
 * The log as people may see it: its blocks come without the spans of deleted traces. Everything that answers clients reads the log
 * here, so no answer can forget a deletion. The lint rule `quorate/no-raw-log` enforces this.
 *
 * The blocks on the disk are rewritten in the background. Until then, a block with such spans is built again for each read.
 */
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import { mayContainTraces, removeTraces } from '../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { Limiter } from '../platform/semaphore.ts';
import { withPurgedPayload } from '../store/log/entry.ts';
import type { LogReader } from '../store/log/log-reader.ts';
import type { Platform } from '../platform/platform.ts';

export interface ShownLogOptions {
  readonly platform: Pick<Platform, 'codec' | 'executor'>;
  readonly entries: Pick<LogReader, 'read' | 'readRange'>;
  /** null: this node has no log yet. */
  readonly erased: () => TombstoneSet | null;
}

export class FilteredLog {
  readonly #options: ShownLogOptions;

  constructor(options: ShownLogOptions) {
    this.#options = options;
  }

  /** See `LogReader.read`. */
  async read(index: LogIndex, deadlineMs?: number, limiter?: Limiter): Promise<Entry> {
    return this.shown(await this.#options.entries.read(index, deadlineMs, limiter));
  }

  /** See `LogReader.readRange`. */
  async readRange(first: LogIndex, last: LogIndex, bytesMax: number, deadlineMs?: number): Promise<Entry[]> {
    const entries = await this.#options.entries.readRange(first, last, bytesMax, deadlineMs);
    if (this.erased === null) return entries;
    const shown: Entry[] = [];
    for (const entry of entries) shown.push(await this.shown(entry));
    return shown;
  }

  /** An entry of any log, as clients may see it. */
  async shown(entry: Entry): Promise<Entry> {
    const { erased } = this;
    const { codec, executor } = this.#options.platform;
    if (erased === null || entry.kind !== 'block' || !mayContainTraces(entry.payload, erased, codec)) return entry;
    const { newest } = erased;
    const payload = await executor.run(removeTraces(entry.payload, erased, codec));
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, newest);
  }

  /**
   * The log for those who look for the spans of one trace alone; null: it is deleted. A lookup opens no other slices, so it need not
   * check the blocks.
   */
  for(traceId: Uint8Array): Pick<LogReader, 'read'> | null {
    return this.erased?.has(traceId) === true ? null : this.#options.entries;
  }

  /** null: no trace was ever deleted. */
  get erased(): TombstoneSet | null {
    const traces = this.#options.erased();
    return traces === null || traces.isEmpty ? null : traces;
  }

  /** The newest deletion that it respects. */
  get erasedTo(): LogIndex {
    return this.erased?.newest ?? emptyLog.index;
  }

  /**
   * For what is made of spans, and kept: returns the same until traces are deleted, and then makes it anew. Those who began before the
   * deletion must go on with what they had.
   */
  keeping<Kept>(make: () => Kept): () => Kept {
    let { erasedTo } = this;
    let kept = make();
    return () => {
      if (this.erasedTo !== erasedTo) {
        ({ erasedTo } = this);
        kept = make();
      }
      return kept;
    };
  }
}
