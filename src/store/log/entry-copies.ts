/**
 * Finds entries of a journal, also those that the log has trimmed: in memory, on this disk, or on another node. A journal names them by their
 * hashes, so it trusts no copy.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Entry, LogIndex, EntryRef, NodeId } from '../../raft/types.ts';
import type { BlockLog } from './block-log.ts';
import { faultOf } from './entry.ts';
import type { JournalKind } from './log-keys.ts';
import type { LogReaderOptions } from './log-reader.ts';

const names = { archive: 'the list of archived files', erase: 'the list of deleted traces' } as const;

export interface EntryCopiesOptions extends Pick<LogReaderOptions, 'peers' | 'ask'> {
  readonly log: BlockLog;
  readonly clock: Clock;
}

export class EntryCopies {
  readonly #kind: JournalKind;
  readonly #options: EntryCopiesOptions;
  /** What other nodes were asked for. */
  readonly #wanted = new Map<LogIndex, { readonly hash: string; readonly take: (entry: Entry) => void }>();

  constructor(kind: JournalKind, options: EntryCopiesOptions) {
    this.#kind = kind;
    this.#options = options;
  }

  /** Rejects with `unavailable` while no node that is connected has the entry. */
  async find(named: EntryRef): Promise<Entry> {
    const { log } = this.#options;
    const { index, hash } = named;
    const kept = await log.journal.read(index, this.#kind);
    if (kept?.hash === hash && faultOf(kept) === null) return kept;
    // The copy is damaged, or lost, or the log was restored from a backup. The log itself has the entry until it is trimmed.
    const here = log.cached(index, index)?.[0] ?? (await log.readStored(index).catch(() => null));
    const entry = here?.hash === hash && faultOf(here) === null ? here : await this.#fromPeers(named);
    await log.journal.put(entry);
    return entry;
  }

  async #fromPeers(named: EntryRef): Promise<Entry> {
    for (const peer of this.#options.peers()) {
      const entry = await this.#askFor(named, peer);
      if (entry !== null) return entry;
    }
    throw new QuorateError(
      'unavailable',
      `this node lacks a part of ${names[this.#kind]}, and no other node has sent it: retry later`,
    );
  }

  /** Resolves with null if the node does not answer in time. */
  #askFor(named: EntryRef, peer: NodeId): Promise<Entry | null> {
    const { ask, clock } = this.#options;
    return new Promise((resolve) => {
      if (!ask(peer, named)) {
        resolve(null);
        return;
      }
      const end = (entry: Entry | null): void => {
        cancel();
        this.#wanted.delete(named.index);
        resolve(entry);
      };
      const cancel = clock.after(limits.repairRetryMs, () => end(null));
      this.#wanted.set(named.index, { hash: named.hash, take: end });
    });
  }

  /** An entry from another node. One that was not asked for is dropped. */
  receive(entry: Entry): void {
    const wanted = this.#wanted.get(entry.index);
    if (wanted?.hash === entry.hash && faultOf(entry) === null) wanted.take(entry);
  }
}
