/**
 * Reads the log, and repairs committed entries that the disk lost or altered (rule A4). A read that meets a damaged
 * entry waits here until another node has sent a copy. Must always hold:
 * - only committed entries are repaired, so an entry under repair is never truncated;
 * - an entry is requested by its hash, which the next entry names; if the next entry is damaged too, that one is
 *   repaired first;
 * - no peer is trusted: an entry is written only with the expected index, hash and term, and with the payload of its
 *   header.
 *
 * A request or an answer may be lost, doubled or late. So this node repeats the request, each time to the next peer,
 * until it has the entry. When a peer cannot give the entry, this node asks the next peer at once: otherwise a long run
 * of missing entries would take a retry time for each.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Pause } from '../../platform/pause.ts';
import { type BlockLog, NotInLogError } from './block-log.ts';
import { CorruptEntryError } from '../storage-errors.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import { findHashError } from './entry.ts';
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

/** What Raft knows of this log. */
export interface LogStanding {
  readonly committed: () => LogIndex;
  /** The term of the entry at an index; undefined where that is not known. */
  readonly termAt: (index: LogIndex) => Term | undefined;
}

export interface LogReaderOptions {
  readonly log: BlockLog;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The nodes that may have the entries missing here. */
  readonly peers: () => readonly NodeId[];
  /** Queues the request for a peer; false when the peer is not connected. */
  readonly ask: (peer: NodeId, wanted: EntryRef) => boolean;
  /** The entry without deleted traces, which another node may still have had; null: not yet. Absent: as it is. */
  readonly cleaned?: (entry: Entry) => Promise<Entry | null>;
  /** The node must stop: a write failed or an invariant broke (rule A5). */
  readonly fatal: (error: Error) => void;
}

interface Reader {
  readonly goOn: () => void;
  readonly fail: (error: Error) => void;
}

interface Damage {
  readonly index: LogIndex;
  readonly reason: string;
  readonly readers: Set<Reader>;
  /** The hash that was requested last. */
  hash: EntryHash | null;
  /** The entry is not requested again before this monotonic time. */
  retryAtMs: number;
  /** Counts through the peers: which one is asked next. */
  turn: number;
  askedLast: NodeId | null;
  asked: number;
  /** An answer is being written, or waits for that. */
  answered: boolean;
}

export class LogReader {
  readonly #options: LogReaderOptions;
  readonly #pause: Pause;
  readonly #damaged = new Map<LogIndex, Damage>();
  #standing: LogStanding = { committed: () => emptyLog.index, termAt: () => undefined };
  #repaired = 0;
  #answering = 0;
  #working: Promise<void> | null = null;
  #writing: Promise<void> = Promise.resolve();
  #closed = false;

  constructor(options: LogReaderOptions) {
    this.#options = options;
    this.#pause = new Pause(options.clock);
  }

  /** Sets what counts as committed. Before the first call nothing does, and no damage is repaired. */
  judgeBy(standing: LogStanding): void {
    this.#standing = standing;
  }

  /** Damaged entries that are not repaired yet. */
  get damaged(): number {
    return this.#damaged.size;
  }
  /** Entries put back since the start. */
  get repaired(): number {
    return this.#repaired;
  }

  /** Why a read of the entry at `index` has to wait; null when it is not known to be damaged. */
  waitingFor(index: LogIndex): QuorateError | null {
    if (!this.#damaged.has(index)) return null;
    return new QuorateError(
      'unavailable',
      `log entry ${index} is damaged on this node, which is getting it from another node: ask another node, or retry later`,
    );
  }

  /**
   * Like `BlockLog.read`, but waits for repairs as `readRange` does. Disk reads go through `limiter`; a read that waits
   * for a repair keeps no place there.
   */
  async read(index: LogIndex, deadlineMs = Infinity, limiter: Limiter = unlimited): Promise<Entry> {
    const look = (): Promise<Entry[]> => this.tryReadRange(index, index, 0);
    const isInMemory = this.#options.log.cached(index, index) !== null;
    const [entry] = await this.#mending(isInMemory ? look : () => limiter(look), deadlineMs);
    if (entry === undefined) throw new Error('a range has at least one entry');
    return entry;
  }

  /**
   * Like `BlockLog.readRange`, but when it meets a damaged committed entry, it waits for the repair and goes on.
   * Rejects with `unavailable` at `untilMs` of monotonic time.
   */
  readRange(first: LogIndex, last: LogIndex, bytesMax: number, deadlineMs = Infinity): Promise<Entry[]> {
    return this.#mending(() => this.tryReadRange(first, last, bytesMax), deadlineMs);
  }

  /** Calls `look` until it meets no damaged entry, and waits for each repair. */
  async #mending(look: () => Promise<Entry[]>, deadlineMs: number): Promise<Entry[]> {
    for (;;) {
      try {
        return await look();
      } catch (error) {
        const damage = error instanceof CorruptEntryError ? this.#damaged.get(error.index) : undefined;
        if (damage === undefined) throw error;
        await this.#repairOf(damage, deadlineMs);
      }
    }
  }

  /** Like `BlockLog.readRange`, but also begins the repair of a damaged entry. For callers that try again later. */
  async tryReadRange(first: LogIndex, last: LogIndex, bytesMax: number): Promise<Entry[]> {
    try {
      return await this.#ofThisLog(await this.#options.log.readRange(first, last, bytesMax));
    } catch (error) {
      if (error instanceof CorruptEntryError) this.meet(error.index, error.reason);
      throw error;
    }
  }

  /**
   * The entry on disk, even if memory has a copy; null while the entry is not written yet. Rejects at a damaged entry,
   * and begins its repair. For the scrub.
   */
  async readStored(index: LogIndex): Promise<Entry | null> {
    try {
      const entry = await this.#options.log.readStored(index);
      if (entry !== null) await this.#ofThisLog([entry]);
      return entry;
    } catch (error) {
      if (error instanceof CorruptEntryError) this.meet(error.index, error.reason);
      throw error;
    }
  }

  /** The entries before the first one with a wrong term: an entry that was replaced, and that damage brought back. */
  async #ofThisLog(entries: Entry[]): Promise<Entry[]> {
    const { committed, termAt } = this.#standing;
    const known = (index: LogIndex): Term | undefined => (index <= committed() ? termAt(index) : undefined);
    const at = entries.findIndex(({ index, term }) => (known(index) ?? term) !== term);
    const stranger = entries[at];
    if (stranger === undefined) return entries;
    if (at > 0) return entries.slice(0, at);
    const { index, term } = stranger;
    const reason = `it is of term ${term} instead of ${known(index)}`;
    await this.#options.log.removeStranger(index);
    throw new CorruptEntryError(index, reason);
  }

  #repairOf(damage: Damage, deadlineMs: number): Promise<void> {
    const { clock } = this.#options;
    return new Promise((resolve, reject) => {
      const cancel =
        deadlineMs === Infinity
          ? (): void => undefined
          : clock.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
              damage.readers.delete(reader);
              reject(this.waitingFor(damage.index) ?? closedError());
            });
      const reader: Reader = {
        goOn: () => {
          cancel();
          resolve();
        },
        fail: (error) => {
          cancel();
          reject(error);
        },
      };
      damage.readers.add(reader);
    });
  }

  /** Reports a damaged entry, and begins its repair if it is committed. Only Raft may replace an uncommitted entry. */
  meet(index: LogIndex, reason: string): void {
    const { log, logger } = this.#options;
    const base = log.base?.position.index ?? Infinity;
    const isCommitted = index > base && index <= this.#standing.committed();
    if (this.#closed || this.#damaged.has(index) || !isCommitted) return;
    logger.warn({ index, reason }, 'a log entry is damaged on this node, which gets it from another node by itself');
    this.#damaged.set(index, {
      index,
      reason,
      readers: new Set(),
      hash: null,
      retryAtMs: 0,
      turn: index,
      askedLast: null,
      asked: 0,
      answered: false,
    });
    this.#pause.end();
    this.#start();
  }

  #start(): void {
    if (this.#damaged.size === 0 || this.#closed) return;
    this.#working ??= this.#work()
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        this.#working = null;
        // For damage that was reported while the last round was ending.
        this.#start();
      });
  }

  /** Requests the damaged entries, at most `repairsAtOnce` at a time, until none is left. */
  async #work(): Promise<void> {
    while (this.#damaged.size > 0 && !this.#closed) {
      this.#forgetTrimmed();
      // Made before the requests, so that an answer that comes during them ends the pause.
      const woken = this.#pause.for(limits.repairRetryMs);
      for (const damage of this.#due()) {
        await this.#ask(damage);
        if (this.#closed) return;
      }
      await woken;
    }
  }

  /** Ends the repair of trimmed entries (rule E1). Their readers go on, and find that the entry is gone. */
  #forgetTrimmed(): void {
    const base = this.#options.log.base?.position.index ?? emptyLog.index;
    for (const damage of this.#damaged.values()) if (damage.index <= base) this.#endRepair(damage);
  }

  /** What to request now, the longest due first. An entry below a damaged one must wait: nothing names it yet. */
  #due(): Damage[] {
    const nowMs = this.#options.clock.monotonicMs();
    const named = [...this.#damaged.values()].filter(
      ({ index, answered }) => !answered && !this.#damaged.has(asIndex(index + 1)),
    );
    const due = named.filter(({ retryAtMs }) => retryAtMs <= nowMs);
    const room = limits.repairsAtOnce - (named.length - due.length);
    return due.toSorted((left, right) => left.retryAtMs - right.retryAtMs).slice(0, Math.max(0, room));
  }

  async #ask(damage: Damage): Promise<void> {
    const { log, clock, logger, peers, ask } = this.#options;
    const { index } = damage;
    damage.retryAtMs = clock.monotonicMs() + limits.repairRetryMs;
    const hash = await this.#nameOf(index);
    // The next entry is damaged too: ask again as soon as that one is repaired.
    if (this.#damaged.has(asIndex(index + 1))) damage.retryAtMs = 0;
    if (hash === null || this.#closed || this.#damaged.get(index) !== damage || damage.answered) return;
    const stored = await log.readStored(index).catch(() => null);
    if (stored?.hash === hash) {
      // Nothing to repair: the disk failed for a moment only, or it was the next entry that was damaged.
      this.#endRepair(damage);
      return;
    }
    damage.hash = hash;
    const [kept] = log.cached(index, index) ?? [];
    if (kept?.hash === hash) {
      this.#answer(damage, kept, 'memory');
      return;
    }
    const nodes = peers();
    for (let tried = 0; tried < nodes.length; tried += 1) {
      const peer = nodes[damage.turn % nodes.length];
      damage.turn += 1;
      if (peer === undefined || !ask(peer, { index, hash })) continue;
      damage.askedLast = peer;
      damage.asked += 1;
      if (damage.asked === 3 * nodes.length)
        logger.error(
          { index, hash },
          'no other node has given this node an intact copy of a damaged log entry. It keeps asking; start all nodes',
        );
      return;
    }
  }

  /** The hash that the entry must have; null while the next entry cannot tell it. */
  async #nameOf(index: LogIndex): Promise<EntryHash | null> {
    const { log } = this.#options;
    try {
      const { hash, by } = await log.nameOf(index);
      const above = asIndex(Math.min(index + 1, log.last.index));
      const known = this.#standing.termAt(above);
      // Index and term name one entry in all logs. Another term means that damage brought back a replaced entry.
      if (known === undefined || known === by) return hash;
      this.meet(above, `it is of term ${by} instead of ${known}`);
    } catch (error) {
      if (error instanceof CorruptEntryError) this.meet(error.index, error.reason);
      // A failed disk read is tried again later, and ends the node elsewhere if it must. A trimmed entry is no error.
      else if (!(error instanceof DiskError || error instanceof NotInLogError)) throw error;
    }
    return null;
  }

  /** The entry that a peer asks for, if it is intact here. null also while this node answers too many such requests. */
  async answer({ index, hash }: EntryRef): Promise<Entry | null> {
    // Peers also ask a node whose disk was replaced and is still empty.
    if (this.#options.log.base === null || this.#answering >= limits.repairsAtOnce) return null;
    this.#answering += 1;
    try {
      const { base } = this.#options.log;
      const entry =
        index <= (base?.position.index ?? 0)
          ? await this.#inJournal({ index, hash })
          : (await this.tryReadRange(index, index, 0))[0];
      return entry?.hash === hash && findHashError(entry) === null ? entry : null;
    } catch (error) {
      if (error instanceof CorruptEntryError || error instanceof NotInLogError || error instanceof DiskError)
        return null;
      if (this.#closed) return null;
      throw error;
    } finally {
      this.#answering -= 1;
    }
  }

  async #inJournal({ index, hash }: EntryRef): Promise<Entry | null> {
    const { log } = this.#options;
    const entry = await log.journal.read(index, 'erase');
    return entry?.hash === hash ? entry : log.journal.read(index);
  }

  /** The peer cannot give this entry. The next peer is asked at once; after all were asked, at the retry time. */
  lacking(from: NodeId, { index, hash }: EntryRef): void {
    const damage = this.#damaged.get(index);
    if (damage === undefined || damage.askedLast !== from || damage.hash !== hash) return;
    damage.askedLast = null;
    if (damage.asked % this.#options.peers().length === 0) return;
    damage.retryAtMs = 0;
    this.#pause.end();
  }

  /** Takes an entry from a peer. An entry that was not requested, or has another hash, is dropped. */
  receive(from: NodeId, entry: Entry): void {
    const damage = this.#damaged.get(entry.index);
    if (this.#closed || damage === undefined || damage.answered || damage.hash !== entry.hash) return;
    const known = this.#standing.termAt(entry.index) ?? entry.term;
    const fault =
      findHashError(entry) ?? (known === entry.term ? null : `it is of term ${entry.term} instead of ${known}`);
    if (fault !== null) {
      this.#options.logger.warn(
        { index: entry.index, peer: from, fault },
        'another node sent a wrong copy of a damaged log entry. This node drops it and asks again',
      );
      return;
    }
    this.#answer(damage, entry, from);
  }

  #answer(damage: Damage, entry: Entry, from: NodeId | 'memory'): void {
    damage.answered = true;
    this.#writing = this.#writing
      .then(() => this.#repair(damage, entry, from))
      .catch((error: unknown) => this.#fail(error));
  }

  async #repair(damage: Damage, entry: Entry, from: NodeId | 'memory'): Promise<void> {
    const { log, logger } = this.#options;
    const { index, reason } = damage;
    if (this.#closed) return;
    const { cleaned = async (one: Entry) => one } = this.#options;
    const written = await cleaned(entry);
    if (written === null) {
      // It is asked for again.
      damage.answered = false;
      return;
    }
    try {
      // The damaged bytes still have the deleted traces, and the index may never have named them in this block.
      if (await log.repair(written, { forgets: written.rewritten !== undefined })) {
        this.#repaired += 1;
        logger.info({ index, reason, from }, 'a damaged log entry was repaired');
      }
    } catch (error) {
      // The next entry, which names this one, was damaged since the request. It is repaired first.
      if (!(error instanceof CorruptEntryError)) throw error;
      this.meet(error.index, error.reason);
      damage.answered = false;
      damage.retryAtMs = 0;
      return;
    }
    this.#endRepair(damage);
  }

  /**
   * Writes a committed entry again, without traces that were deleted (`withPurgedPayload`). Resolves with whether it was written: not if it
   * has expired. Rejects with `CorruptEntryError`.
   */
  rewrite(entry: Entry): Promise<boolean> {
    // A log writes one entry at a time in this way.
    const written = this.#writing.then(() => !this.#closed && this.#options.log.repair(entry));
    this.#writing = written.then(
      () => undefined,
      (error: unknown) => (error instanceof CorruptEntryError ? undefined : this.#fail(error)),
    );
    return written;
  }

  /** Ends a repair: the readers of the entry go on, and the next damaged entries are requested. */
  #endRepair(damage: Damage): void {
    this.#damaged.delete(damage.index);
    for (const reader of damage.readers) reader.goOn();
    damage.readers.clear();
    this.#pause.end();
  }

  #fail(error: unknown): void {
    if (this.#closed) return;
    this.close();
    this.#options.fatal(toError(error));
  }

  /** Rejects all reads that wait for a repair. */
  close(): void {
    this.#closed = true;
    for (const { readers } of this.#damaged.values()) {
      for (const reader of readers) reader.fail(closedError());
      readers.clear();
    }
    this.#pause.end();
  }

  /** Resolves when nothing reads or writes the log here any more. Call it after `close`. */
  async idle(): Promise<void> {
    await Promise.all([this.#working, this.#writing]);
  }
}

function closedError(): Error {
  return new Error('the log is closed');
}
