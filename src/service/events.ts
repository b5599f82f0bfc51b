/**
 * One event for each committed block, in the order of the log (docs/events.md). The log is the queue: a node keeps nothing
 * for those who listen, and reads the log only when one of them asks for more.
 *
 * Every node has the same entries, so a place in the log means the same on all of them. Must always hold:
 *
 *   a listener that goes on after a place gets every block after it, or is told that some have expired
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { QueryThrottle } from '../query/scan/throttle.ts';
import type { Visibility } from '../query/visibility.ts';
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import type { NodeContext } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { decodeConfiguration } from '../store/log/configuration-record.ts';
import { DiskReadSemaphore } from '../store/log/disk-read-semaphore.ts';
import {
  type BlockEvent,
  type BlockFacts,
  type EventFilter,
  type EventName,
  eventOf,
  readingEvent,
  readingFacts,
  type VisibleEventFilter,
} from './block-event.ts';
import { changeEvent, changeIn } from './changes/change-event.ts';

export interface EventPage {
  readonly events: readonly BlockEvent[];
  /** All events up to this place are on this page or on earlier ones. */
  readonly upTo: LogIndex;
}

/** The epoch of the cluster, and the index of the entry. */
const idPattern = /^([\da-f]{8})-(\d{1,15})$/;
/** Log entries that are read for one page. */
const entriesAtOnce = 64;

/** What the newest blocks say, read once for all listeners of a node. */
class Shared<Read> {
  readonly #blocks = new Map<LogIndex, { readonly read: Promise<Read>; readonly traces: number }>();
  #traces = 0;

  /** `begin` reads the block if nobody has yet. */
  of(index: LogIndex, { header: { traceCount: traces } }: BlockReader, begin: () => Promise<Read>): Promise<Read> {
    const known = this.#blocks.get(index);
    if (known !== undefined) return known.read;
    const read = begin();
    this.#blocks.set(index, { read, traces });
    this.#traces += traces;
    while (this.#traces > limits.eventTracesKept) this.#forgetOldest();
    return read;
  }

  /** A listener that reads old blocks does not push out the new ones, which others are about to read. */
  #forgetOldest(): void {
    const oldest = asIndex(Math.min(...this.#blocks.keys()));
    this.#traces -= this.#blocks.get(oldest)?.traces ?? 0;
    this.#blocks.delete(oldest);
  }
}

/** What all listeners of a node share. */
export class EventMeans {
  readonly #log: NodeContext['log'];
  readonly #shown: NodeContext['shown'];
  /** Reads of listeners that are far behind. Lookups and writes do not wait for them. */
  readonly #reads: DiskReadSemaphore;
  readonly #pace: QueryThrottle;
  readonly #platform: NodeContext['platform'];
  /** `whole`: most listeners want events about all spans of a block. */
  readonly #shared: () => { readonly whole: Shared<BlockEvent | null>; readonly facts: Shared<BlockFacts> };

  /** A listener that is far behind works at this pace. */
  constructor({ parts }: RaftNode, pace: QueryThrottle) {
    const { platform, log, shown } = parts;
    this.#platform = platform;
    this.#log = log;
    this.#shown = shown;
    this.#shared = shown.keeping(() => ({ whole: new Shared(), facts: new Shared() }));
    this.#reads = new DiskReadSemaphore(platform.clock, limits.eventReadsAtOnce);
    this.#pace = pace;
  }

  /** The events of entries from `first` on. Rejects with `NotInLogError` if they have expired, and as `LogReader.readRange` does. */
  async read(
    first: LogIndex,
    last: LogIndex,
    filter: VisibleEventFilter & { readonly withChanges: boolean },
    nameOf: (index: LogIndex) => EventName,
  ): Promise<EventPage> {
    const { clock, executor, codec } = this.#platform;
    const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
    const read = (): Promise<Entry[]> => this.#shown.readRange(first, last, limits.appendBytesMax, deadlineMs);
    const { erasedTo } = this.#shown;
    const { whole, facts } = this.#shared();
    const isRecent = this.#log.getCached(first, last) !== null;
    const entries = await (isRecent ? read() : this.#reads.limiter(deadlineMs)(read));
    const pace = isRecent ? executor : this.#pace;
    const isAll = !filter.visibility.isRestricted && !filter.onlyErrors;
    const events = entries
      // A change from before a deletion may name what was deleted.
      .filter(({ kind, index }) => kind === 'block' || (kind === 'notice' && filter.withChanges && index > erasedTo))
      .map(async (entry) => {
        const { index } = entry;
        if (entry.kind === 'notice') return changeEvent(changeIn(entry), filter, nameOf(index));
        const block = new BlockReader(entry.payload, codec);
        if (isAll) return whole.of(index, block, () => pace.run(readingEvent(entry, block, nameOf(index))));
        return eventOf(await facts.of(index, block, () => pace.run(readingFacts(entry, block))), filter, nameOf(index));
      });
    return {
      events: (await Promise.all(events)).filter((event) => event !== null),
      upTo: entries.at(-1)?.index ?? first,
    };
  }
}

export class Events {
  readonly #node: RaftNode;
  readonly #means: EventMeans;
  readonly #visibility: Visibility;

  constructor(node: RaftNode, means: EventMeans, visibility: Visibility) {
    this.#node = node;
    this.#means = means;
    this.#visibility = visibility;
  }

  /** The place that this node has reached. Throws `not-ready`. */
  get now(): LogIndex {
    return this.#node.requireGroup().index.applied;
  }

  /** The time that the next entry would get: a wrong clock of this node alone does not count. Throws `not-ready`. */
  get nowMs(): number {
    return this.#node.requireGroup().expiry.entryTimeMs(this.#node.parts.log.lastTimeMs);
  }

  /** The place before the oldest event that is left. */
  get oldest(): LogIndex {
    return this.#base.position.index;
  }

  /**
   * The place that an id names. Throws `bad-request` if it is no id, and `expired` if events after it are gone, or if it is of
   * the cluster before a restore, which counted in another way.
   */
  placeOf(id: string): LogIndex {
    if (!idPattern.test(id))
      throw new QuorateError(
        'bad-request',
        `${JSON.stringify(id.slice(0, 64))} is not the id of an event: give the id of the last one that you have, or 0 for all events that are left`,
      );
    const place = this.placeIn(id);
    if (place === null)
      throw this.#expired('this id is of another cluster, or of this one before it was restored from a backup');
    this.#check(place);
    return place;
  }

  /** The place that an id names, whether or not it has expired; null if it is no id of this cluster. */
  placeIn(id: string): LogIndex | null {
    const [, epoch, digits] = idPattern.exec(id) ?? [];
    return epoch === this.epoch ? asIndex(Number(digits)) : null;
  }

  /**
   * The clusters that this one continues since a restore or `quorate recover`: the epoch of each, and the last place that both
   * logs share. A cluster is left out once that place has expired. Rejects as `read` does.
   */
  async ancestors(): Promise<ReadonlyMap<string, LogIndex>> {
    const { shown, platform } = this.#node.parts;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const shared = new Map<string, LogIndex>();
    let index = this.#node.requireGroup().replica.status.configuration.index;
    while (index > this.oldest) {
      const { previous, recovery } = decodeConfiguration((await shown.read(index, deadlineMs)).payload);
      if (recovery !== null) shared.set(getClusterEpoch(recovery.clusterId), asIndex(index - 1));
      index = previous;
    }
    return shared;
  }

  /** A place before all entries from this time on. Rejects as `read` does. */
  async placeBefore(timeMs: number): Promise<LogIndex> {
    const { shown, platform } = this.#node.parts;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    let [low, high] = [this.oldest, this.now];
    // Entry times never fall (rule E3).
    while (low < high) {
      const middle = asIndex(Math.ceil((low + high) / 2));
      const entry = await shown.read(middle, deadlineMs);
      if (entry.timeMs < timeMs) low = middle;
      else high = asIndex(middle - 1);
    }
    return low;
  }

  idOf(place: LogIndex): string {
    return `${this.epoch}-${place}`;
  }

  /**
   * The next events after a place, if this node has any. Throws `expired` if some of them are gone, `not-ready`, and
   * `unavailable` or `damaged` if the log cannot be read.
   */
  async read(after: LogIndex, { services: asked, onlyErrors }: EventFilter): Promise<EventPage> {
    const applied = this.now;
    const filter = {
      visibility: this.#visibility.narrow(asked),
      onlyErrors,
      // What changed may depend on services that this client must not see.
      withChanges: !this.#visibility.isRestricted,
    };
    if (applied <= after) return { events: [], upTo: after };
    this.#check(after);
    const last = asIndex(Math.min(applied, after + entriesAtOnce));
    const { source } = this;
    const nameOf = (index: LogIndex): EventName => ({ id: this.idOf(index), source });
    return this.#means.read(asIndex(after + 1), last, filter, nameOf).catch((error: unknown) => {
      // Retention was faster.
      if (error instanceof NotInLogError) this.#check(after);
      throw error;
    });
  }

  /** Whose events these are. */
  get source(): string {
    return `/clusters/${this.#base.clusterId}`;
  }

  #check(place: LogIndex): void {
    if (place < this.oldest) throw this.#expired(`some of the events after ${this.idOf(place)} have expired`);
  }

  #expired(what: string): QuorateError {
    const oldest = this.idOf(this.oldest);
    return new QuorateError(
      'expired',
      `${what}: to go on with the oldest event that is left, ask with ?after=${oldest}`,
      {
        details: { oldest },
      },
    );
  }

  get #base(): BaseRecord {
    const { base } = this.#node.parts.log;
    if (base === null) throw this.#node.withoutLog;
    return base;
  }

  /** Another cluster has other ids, and so has this one after a restore. */
  get epoch(): string {
    return getClusterEpoch(this.#base.clusterId);
  }
}
