/**
 * Fetches journal entries, including trimmed ones, from memory, the local disk or a peer. A journal refers to its
 * entries by hash, and every copy is verified against that hash.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Entry, LogIndex, EntryRef, NodeId } from '../../raft/types.ts';
import type { BlockLog } from './block-log.ts';
import { findHashError } from './entry.ts';
import type { JournalKind } from './log-keys.ts';
import type { LogReaderOptions } from './log-reader.ts';

const journalDescriptions = { archive: 'the list of archived files', erase: 'the list of deleted traces' } as const;

export interface JournalEntryFetcherOptions extends Pick<LogReaderOptions, 'peers' | 'sendFetch'> {
  readonly log: BlockLog;
  readonly clock: Clock;
}

export class JournalEntryFetcher {
  readonly #kind: JournalKind;
  readonly #options: JournalEntryFetcherOptions;
  /** Outstanding requests to peers. */
  readonly #pendingRequests = new Map<LogIndex, { readonly hash: string; readonly resolve: (entry: Entry) => void }>();

  constructor(kind: JournalKind, options: JournalEntryFetcherOptions) {
    this.#kind = kind;
    this.#options = options;
  }

  /** Rejects with `unavailable` if no connected node has the entry. */
  async fetch(ref: EntryRef): Promise<Entry> {
    const { log } = this.#options;
    const { index, hash } = ref;
    const journalCopy = await log.journal.read(index, this.#kind);
    if (journalCopy?.hash === hash && findHashError(journalCopy) === null) return journalCopy;
    // The journal copy is corrupt or missing, or the log was restored from a backup. The log itself still has the entry
    // unless it was trimmed.
    const logCopy = log.getCachedEntries(index, index)?.[0] ?? (await log.readStoredEntry(index).catch(() => null));
    const entry = logCopy?.hash === hash && findHashError(logCopy) === null ? logCopy : await this.#fetchFromPeers(ref);
    await log.journal.put(entry);
    return entry;
  }

  async #fetchFromPeers(ref: EntryRef): Promise<Entry> {
    for (const peer of this.#options.peers()) {
      const entry = await this.#fetchFromPeer(ref, peer);
      if (entry !== null) return entry;
    }
    throw new QuorateError(
      'unavailable',
      `this node is missing part of ${journalDescriptions[this.#kind]} and could not fetch it from another node: retry later`,
    );
  }

  /** Resolves with null if the peer is not connected or does not respond in time. */
  #fetchFromPeer(ref: EntryRef, peer: NodeId): Promise<Entry | null> {
    const { sendFetch, clock } = this.#options;
    return new Promise((resolve) => {
      if (!sendFetch(peer, ref)) {
        resolve(null);
        return;
      }
      const finish = (entry: Entry | null): void => {
        cancel();
        this.#pendingRequests.delete(ref.index);
        resolve(entry);
      };
      const cancel = clock.after(limits.repairRetryMs, () => finish(null));
      this.#pendingRequests.set(ref.index, { hash: ref.hash, resolve: finish });
    });
  }

  /** Handles an entry from a peer. Unrequested entries are ignored. */
  receive(entry: Entry): void {
    const request = this.#pendingRequests.get(entry.index);
    if (request?.hash === entry.hash && findHashError(entry) === null) request.resolve(entry);
  }
}
