/**
 * Reads the log, and repairs committed entries that the disk lost or altered (rule A4 in docs/protocol.md). A read that
 * encounters a corrupt entry waits until a peer has sent a copy. Invariants:
 *
 * - Only committed entries are repaired, so an entry under repair is never truncated.
 * - An entry is requested by the hash stored in its successor. If the successor is also corrupt, it is repaired first.
 * - Peers are not trusted: a copy is written only if it has the expected index, hash and term, and its payload matches
 *   its header.
 *
 * Requests and responses can be lost, duplicated or delayed, so a request is retried round-robin across the peers until
 * a copy arrives. If a peer responds that it lacks the entry, the next peer is tried immediately. Otherwise a long run
 * of missing entries would cost one retry interval each.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import { Sleeper } from '../../platform/timers.ts';
import {
  asIndex,
  emptyLog,
  type Entry,
  type EntryHash,
  type LogIndex,
  type EntryRef,
  type NodeId,
  type Term,
} from '../../raft/types.ts';
import { CorruptEntryError } from '../storage-errors.ts';
import { type BlockLog, NotInLogError } from './block-log.ts';
import { findHashError } from './entry.ts';

/** The Raft core's view of this log. */
export interface RaftLogState {
  readonly committed: () => LogIndex;
  /** Returns the term of the entry at `index`, or undefined if it is unknown. */
  readonly termAt: (index: LogIndex) => Term | undefined;
}

export interface LogReaderOptions {
  readonly log: BlockLog;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the nodes that may have the entries missing here. */
  readonly peers: () => readonly NodeId[];
  /** Queues a fetch request to a peer. Returns false if the peer is not connected. */
  readonly sendFetch: (peer: NodeId, ref: EntryRef) => boolean;
  /**
   * Removes deleted traces that the peer's copy may still contain. Resolves with null if that is not possible yet. By
   * default, the copy is written unchanged.
   */
  readonly purge?: (entry: Entry) => Promise<Entry | null>;
  /** Called when the node must stop because a write failed or an invariant was violated (rule A5). */
  readonly fatal: (error: Error) => void;
}

interface Waiter {
  readonly resume: () => void;
  readonly fail: (error: Error) => void;
}

interface PendingRepair {
  readonly index: LogIndex;
  readonly reason: string;
  readonly waiters: Set<Waiter>;
  /** The hash in the most recent request. */
  hash: EntryHash | null;
  /** The earliest monotonic time for the next request. */
  retryAtMs: number;
  /** The round-robin position in the list of peers. */
  peerCursor: number;
  lastPeer: NodeId | null;
  requestCount: number;
  /** A copy has arrived, and is queued or being written. */
  hasCopy: boolean;
}

export class LogReader {
  readonly #options: LogReaderOptions;
  readonly #sleeper: Sleeper;
  readonly #repairs = new Map<LogIndex, PendingRepair>();
  #raftState: RaftLogState = { committed: () => emptyLog.index, termAt: () => undefined };
  #repairedCount = 0;
  #fetchesInFlight = 0;
  #repairLoop: Promise<void> | null = null;
  #writeQueue: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: LogReaderOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /**
   * Sets the source of the commit index and terms. Until then, no entry is considered committed and nothing is
   * repaired.
   */
  setRaftState(state: RaftLogState): void {
    this.#raftState = state;
  }

  /** The number of corrupt entries that await repair. */
  get corruptCount(): number {
    return this.#repairs.size;
  }
  get corruptIndexes(): Iterable<LogIndex> {
    return this.#repairs.keys();
  }
  /** The number of entries repaired since startup. */
  get repairedCount(): number {
    return this.#repairedCount;
  }

  /**
   * Returns the error for a read that is blocked on the repair of `index`, or null if the entry is not known to be
   * corrupt.
   */
  getRepairError(index: LogIndex): QuorateError | null {
    if (!this.#repairs.has(index)) return null;
    return new QuorateError(
      'unavailable',
      `log entry ${index} is corrupt on this node and is being repaired: retry later or try another node`,
    );
  }

  /**
   * Like `BlockLog.read`, but waits for repairs as `readRange` does. Disk reads go through `limiter`, and a read holds
   * no permit while it waits for a repair.
   */
  async read(index: LogIndex, deadlineMs = Infinity, limiter: Limiter = unlimited): Promise<Entry> {
    const readEntry = (): Promise<Entry[]> => this.tryReadRange(index, index, 0);
    const isInMemory = this.#options.log.getCachedEntries(index, index) !== null;
    const [entry] = await this.#retryAfterRepair(isInMemory ? readEntry : () => limiter(readEntry), deadlineMs);
    if (entry === undefined) throw new Error('a range read must return at least one entry');
    return entry;
  }

  /**
   * Like `BlockLog.readRange`, but waits for the repair of a corrupt committed entry and then continues. Rejects with
   * `unavailable` at the monotonic time `deadlineMs`.
   */
  readRange(first: LogIndex, last: LogIndex, maxBytes: number, deadlineMs = Infinity): Promise<Entry[]> {
    return this.#retryAfterRepair(() => this.tryReadRange(first, last, maxBytes), deadlineMs);
  }

  /** Retries `operation` after each repair until it encounters no corrupt entry. */
  async #retryAfterRepair(operation: () => Promise<Entry[]>, deadlineMs: number): Promise<Entry[]> {
    for (;;) {
      try {
        return await operation();
      } catch (error) {
        const repair = error instanceof CorruptEntryError ? this.#repairs.get(error.index) : undefined;
        if (repair === undefined) throw error;
        if (this.#isClosed) throw createClosedError();
        await this.#waitForRepair(repair, deadlineMs);
      }
    }
  }

  /** Like `BlockLog.readRange`, but also starts the repair of a corrupt entry. For callers that retry on their own. */
  async tryReadRange(first: LogIndex, last: LogIndex, maxBytes: number): Promise<Entry[]> {
    try {
      return await this.#verifyEntryTerms(await this.#options.log.readRange(first, last, maxBytes));
    } catch (error) {
      if (error instanceof CorruptEntryError) this.reportCorruption(error.index, error.reason);
      throw error;
    }
  }

  /**
   * Reads an entry from disk for the scrubber, bypassing the cache. Returns null if the entry is not written yet. If
   * the entry is corrupt, starts its repair and rejects.
   */
  async readStoredEntry(index: LogIndex): Promise<Entry | null> {
    try {
      const entry = await this.#options.log.readStoredEntry(index);
      if (entry !== null) await this.#verifyEntryTerms([entry]);
      return entry;
    } catch (error) {
      if (error instanceof CorruptEntryError) this.reportCorruption(error.index, error.reason);
      throw error;
    }
  }

  /**
   * Returns the entries that precede the first stale entry. A stale entry is an overwritten entry that reappeared
   * through disk corruption, and is recognized by its wrong term. If the first entry is stale, deletes it and rejects
   * with `CorruptEntryError`.
   */
  async #verifyEntryTerms(entries: Entry[]): Promise<Entry[]> {
    const { committed, termAt } = this.#raftState;
    const getExpectedTerm = (index: LogIndex): Term | undefined => (index <= committed() ? termAt(index) : undefined);
    const staleOffset = entries.findIndex(({ index, term }) => (getExpectedTerm(index) ?? term) !== term);
    const staleEntry = entries[staleOffset];
    if (staleEntry === undefined) return entries;
    if (staleOffset > 0) return entries.slice(0, staleOffset);
    const { index, term } = staleEntry;
    const reason = `expected term ${getExpectedTerm(index)}, got ${term}`;
    await this.#options.log.deleteStaleEntry(index);
    throw new CorruptEntryError(index, reason);
  }

  #waitForRepair(repair: PendingRepair, deadlineMs: number): Promise<void> {
    const { clock } = this.#options;
    return new Promise((resolve, reject) => {
      const cancel =
        deadlineMs === Infinity
          ? (): void => undefined
          : clock.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
              repair.waiters.delete(waiter);
              reject(this.getRepairError(repair.index) ?? createClosedError());
            });
      const waiter: Waiter = {
        resume: () => {
          cancel();
          resolve();
        },
        fail: (error) => {
          cancel();
          reject(error);
        },
      };
      repair.waiters.add(waiter);
    });
  }

  /** Starts the repair of a corrupt entry if it is committed. Only Raft may replace an uncommitted entry. */
  reportCorruption(index: LogIndex, reason: string): void {
    const { log, logger } = this.#options;
    const base = log.base?.position.index ?? Infinity;
    const isCommitted = index > base && index <= this.#raftState.committed();
    if (this.#isClosed || this.#repairs.has(index) || !isCommitted) return;
    logger.warn({ index, reason }, 'found a corrupt log entry; repairing it from another node');
    this.#repairs.set(index, {
      index,
      reason,
      waiters: new Set(),
      hash: null,
      retryAtMs: 0,
      peerCursor: index,
      lastPeer: null,
      requestCount: 0,
      hasCopy: false,
    });
    this.#sleeper.wake();
    this.#startRepairLoop();
  }

  #startRepairLoop(): void {
    if (this.#repairs.size === 0 || this.#isClosed) return;
    this.#repairLoop ??= this.#runRepairLoop()
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        this.#repairLoop = null;
        // Pick up any corruption that was reported while the loop was exiting.
        this.#startRepairLoop();
      });
  }

  /** Requests copies of the corrupt entries, with limited concurrency, until none are left. */
  async #runRepairLoop(): Promise<void> {
    while (this.#repairs.size > 0 && !this.#isClosed) {
      this.#cancelTrimmedRepairs();
      // Start the retry timer before sending, so that a response that arrives during the sends interrupts the wait.
      const delay = this.#sleeper.sleep(limits.repairRetryMs);
      for (const repair of this.#getDueRepairs()) {
        await this.#requestCopy(repair);
        if (this.#isClosed) return;
      }
      await delay;
    }
  }

  /** Cancels the repair of trimmed entries (rule E1). Their readers resume and find that the entry is gone. */
  #cancelTrimmedRepairs(): void {
    const base = this.#options.log.base?.position.index ?? emptyLog.index;
    for (const repair of this.#repairs.values()) if (repair.index <= base) this.#endRepair(repair);
  }

  /**
   * Returns the repairs to request now, most overdue first. An entry whose successor is corrupt must wait, because its
   * hash is unknown.
   */
  #getDueRepairs(): PendingRepair[] {
    const nowMs = this.#options.clock.monotonicMs();
    const eligibleRepairs = [...this.#repairs.values()].filter(
      ({ index, hasCopy }) => !hasCopy && !this.#repairs.has(asIndex(index + 1)),
    );
    const dueRepairs = eligibleRepairs.filter(({ retryAtMs }) => retryAtMs <= nowMs);
    const capacity = limits.concurrentRepairsMax - (eligibleRepairs.length - dueRepairs.length);
    return dueRepairs.toSorted((a, b) => a.retryAtMs - b.retryAtMs).slice(0, Math.max(0, capacity));
  }

  async #requestCopy(repair: PendingRepair): Promise<void> {
    const { log, clock, logger, peers, sendFetch } = this.#options;
    const { index } = repair;
    repair.retryAtMs = clock.monotonicMs() + limits.repairRetryMs;
    const hash = await this.#getExpectedHash(index);
    // The successor is also corrupt, so retry as soon as it has been repaired.
    if (this.#repairs.has(asIndex(index + 1))) repair.retryAtMs = 0;
    if (hash === null || this.#isClosed || this.#repairs.get(index) !== repair || repair.hasCopy) return;
    const storedEntry = await log.readStoredEntry(index).catch(() => null);
    if (storedEntry?.hash === hash) {
      // Nothing to repair: the read error was transient, or the corrupt entry was the successor.
      this.#endRepair(repair);
      return;
    }
    repair.hash = hash;
    const [cachedEntry] = log.getCachedEntries(index, index) ?? [];
    if (cachedEntry?.hash === hash) {
      this.#enqueueWrite(repair, cachedEntry, 'memory');
      return;
    }
    const nodes = peers();
    for (let attempt = 0; attempt < nodes.length; attempt += 1) {
      const peer = nodes[repair.peerCursor % nodes.length];
      repair.peerCursor += 1;
      if (peer === undefined || !sendFetch(peer, { index, hash })) continue;
      repair.lastPeer = peer;
      repair.requestCount += 1;
      if (repair.requestCount === 3 * nodes.length)
        logger.error({ index, hash }, 'no peer has provided an intact copy of a corrupt log entry; will retry');
      return;
    }
  }

  /** Returns the hash that the entry must have, or null if its successor is currently unreadable or stale. */
  async #getExpectedHash(index: LogIndex): Promise<EntryHash | null> {
    const { log } = this.#options;
    try {
      const { hash, sourceTerm } = await log.getExpectedHash(index);
      const nextIndex = asIndex(Math.min(index + 1, log.last.index));
      const expectedTerm = this.#raftState.termAt(nextIndex);
      // An index and a term identify the same entry in all logs, so a different term means that corruption resurrected
      // a stale entry.
      if (expectedTerm === undefined || expectedTerm === sourceTerm) return hash;
      this.reportCorruption(nextIndex, `expected term ${expectedTerm}, got ${sourceTerm}`);
    } catch (error) {
      if (error instanceof CorruptEntryError) this.reportCorruption(error.index, error.reason);
      // A failed disk read is retried later, and a trimmed entry needs no repair.
      else if (!(error instanceof DiskError || error instanceof NotInLogError)) throw error;
    }
    return null;
  }

  /**
   * Returns the entry that a peer requested. Returns null if there is no intact local copy, or if too many fetches are
   * in flight.
   */
  async handleFetch({ index, hash }: EntryRef): Promise<Entry | null> {
    // Peers also send requests to a node whose disk was replaced and is still empty.
    if (this.#options.log.base === null || this.#fetchesInFlight >= limits.concurrentRepairsMax) return null;
    this.#fetchesInFlight += 1;
    try {
      const { base } = this.#options.log;
      const entry =
        index <= (base?.position.index ?? 0)
          ? await this.#readFromJournal({ index, hash })
          : (await this.tryReadRange(index, index, 0))[0];
      return entry?.hash === hash && findHashError(entry) === null ? entry : null;
    } catch (error) {
      if (error instanceof CorruptEntryError || error instanceof NotInLogError || error instanceof DiskError)
        return null;
      if (this.#isClosed) return null;
      throw error;
    } finally {
      this.#fetchesInFlight -= 1;
    }
  }

  /**
   * Reads a trimmed entry from the journals, which keep copies of `erase` and `archive` entries. The request does not
   * include the entry's kind, so both are tried.
   */
  async #readFromJournal({ index, hash }: EntryRef): Promise<Entry | null> {
    const { log } = this.#options;
    const entry = await log.journal.read(index, 'erase');
    return entry?.hash === hash ? entry : log.journal.read(index);
  }

  /**
   * Handles a response that the peer lacks the entry. The next peer is tried immediately, or after the retry interval
   * once all have been tried.
   */
  handleFetchMiss(peer: NodeId, { index, hash }: EntryRef): void {
    const repair = this.#repairs.get(index);
    if (repair === undefined || repair.lastPeer !== peer || repair.hash !== hash) return;
    repair.lastPeer = null;
    if (repair.requestCount % this.#options.peers().length === 0) return;
    repair.retryAtMs = 0;
    this.#sleeper.wake();
  }

  /** Handles an entry from a peer. It is ignored unless it was requested and has the expected hash. */
  handleFetchResponse(peer: NodeId, entry: Entry): void {
    const repair = this.#repairs.get(entry.index);
    if (this.#isClosed || repair === undefined || repair.hasCopy || repair.hash !== entry.hash) return;
    const expectedTerm = this.#raftState.termAt(entry.index) ?? entry.term;
    const copyError =
      findHashError(entry) ?? (expectedTerm === entry.term ? null : `expected term ${expectedTerm}, got ${entry.term}`);
    if (copyError !== null) {
      this.#options.logger.warn(
        { index: entry.index, peer, fault: copyError },
        'peer sent an invalid copy of a corrupt log entry; will retry',
      );
      return;
    }
    this.#enqueueWrite(repair, entry, peer);
  }

  #enqueueWrite(repair: PendingRepair, entry: Entry, peer: NodeId | 'memory'): void {
    repair.hasCopy = true;
    this.#writeQueue = this.#writeQueue
      .then(() => this.#writeCopy(repair, entry, peer))
      .catch((error: unknown) => this.#fail(error));
  }

  async #writeCopy(repair: PendingRepair, entry: Entry, peer: NodeId | 'memory'): Promise<void> {
    const { log, logger } = this.#options;
    const { index, reason } = repair;
    if (this.#isClosed) return;
    const { purge = async (unchangedEntry: Entry) => unchangedEntry } = this.#options;
    const purgedEntry = await purge(entry);
    if (purgedEntry === null) {
      // Request the entry again later.
      repair.hasCopy = false;
      return;
    }
    try {
      // The corrupt bytes may still contain deleted traces that the trace index never recorded for this entry.
      // Request a compaction to remove them.
      if (await log.repair(purgedEntry, { needsCompaction: purgedEntry.rewritten !== undefined })) {
        this.#repairedCount += 1;
        logger.info({ index, reason, from: peer }, 'repaired a corrupt log entry');
      }
    } catch (error) {
      // The successor, which holds this entry's hash, became corrupt after the request. Repair it first.
      if (!(error instanceof CorruptEntryError)) throw error;
      this.reportCorruption(error.index, error.reason);
      repair.hasCopy = false;
      repair.retryAtMs = 0;
      return;
    }
    this.#endRepair(repair);
  }

  /**
   * Overwrites a committed entry with its purged version (see `withPurgedPayload`). Resolves with false if the entry
   * has expired. If its successor is corrupt, starts that entry's repair and rejects with `CorruptEntryError`.
   */
  rewrite(entry: Entry): Promise<boolean> {
    // Calls to `BlockLog.repair` must not overlap.
    const pendingWrite = this.#writeQueue.then(() => !this.#isClosed && this.#options.log.repair(entry));
    this.#writeQueue = pendingWrite.then(
      () => undefined,
      (error: unknown) =>
        error instanceof CorruptEntryError ? this.reportCorruption(error.index, error.reason) : this.#fail(error),
    );
    return pendingWrite;
  }

  /** Resumes the readers of the entry, and wakes the repair loop. */
  #endRepair(repair: PendingRepair): void {
    this.#repairs.delete(repair.index);
    for (const waiter of repair.waiters) waiter.resume();
    repair.waiters.clear();
    this.#sleeper.wake();
  }

  #fail(error: unknown): void {
    if (this.#isClosed) return;
    this.close();
    this.#options.fatal(toError(error));
  }

  /** Rejects all reads that are waiting for a repair. */
  close(): void {
    this.#isClosed = true;
    for (const { waiters } of this.#repairs.values()) {
      for (const waiter of waiters) waiter.fail(createClosedError());
      waiters.clear();
    }
    this.#sleeper.wake();
  }

  /** Resolves when the background repair work has finished. Call it after `close`. */
  async waitUntilIdle(): Promise<void> {
    await Promise.all([this.#repairLoop, this.#writeQueue]);
  }
}

function createClosedError(): Error {
  return new Error('the log is closed');
}
