/**
 * A feed with one event per committed block, in log order (docs/events.md). The log is the queue: a node keeps no state
 * for subscribers, and reads the log only when one requests more events. Every node has the same entries, so a log
 * index is a valid cursor on all of them.
 *
 * Invariant: a subscriber that resumes after an index receives every later block, or an error if some have expired.
 */
import { badRequest, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { defaultTenant } from '../common/tenants.ts';
import type { QueryThrottle } from '../query/budget/throttle.ts';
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
  type BlockTraceCounts,
  type EventFilter,
  type EventIdentity,
  createFilteredEvent,
  readBlockEvent,
  readTraceCounts,
  type SpansEvent,
  type VisibleEventFilter,
} from './block-event.ts';
import { createAlertEvent } from './alerts/alert-event.ts';
import { createChangeEvent, decodeChange } from './changes/change-event.ts';

export interface EventPage {
  readonly events: readonly BlockEvent[];
  /** All events up to this index are on this page or an earlier one. */
  readonly lastIndex: LogIndex;
}

/** An event ID consists of the cluster's epoch and the log index. */
const idPattern = /^([\da-f]{8})-(\d{1,15})$/;
const maxPageEntries = 64;
/** A cached block counts as at least this many traces, which bounds the number of blocks that an eviction scans. */
const minBlockWeight = 64;

/** Caches a value derived from each of the newest blocks, so that a block is decoded once for all subscribers. */
class RecentBlockCache<Value> {
  readonly #blocks = new Map<LogIndex, { readonly value: Promise<Value>; readonly weight: number }>();
  #totalWeight = 0;

  /** Calls `load` on a cache miss. */
  getOrLoad(index: LogIndex, { header: { traceCount } }: BlockReader, load: () => Promise<Value>): Promise<Value> {
    const cached = this.#blocks.get(index);
    if (cached !== undefined) return cached.value;
    const value = load();
    const weight = Math.max(traceCount, minBlockWeight);
    this.#blocks.set(index, { value, weight });
    this.#totalWeight += weight;
    while (this.#totalWeight > limits.eventCacheTracesMax) this.#evictOldest();
    return value;
  }

  /** Evicts by log index, so that a lagging subscriber cannot push out the new blocks that others are about to read. */
  #evictOldest(): void {
    const oldestIndex = asIndex(Math.min(...this.#blocks.keys()));
    this.#totalWeight -= this.#blocks.get(oldestIndex)?.weight ?? 0;
    this.#blocks.delete(oldestIndex);
  }
}

/** Reads events from the log. All subscribers of a node share one instance. */
export class EventReader {
  readonly #context: NodeContext;
  /** Limits the disk reads of lagging subscribers, so that lookups and writes do not queue behind them. */
  readonly #diskReadSemaphore: DiskReadSemaphore;
  readonly #throttle: QueryThrottle;
  /** Most subscribers use no filter, so their finished events are cached separately. */
  readonly #getCaches: () => {
    readonly unfilteredEvents: RecentBlockCache<SpansEvent | null>;
    readonly traceCounts: RecentBlockCache<BlockTraceCounts>;
  };

  /** `throttle` applies to lagging subscribers. */
  constructor({ context }: RaftNode, throttle: QueryThrottle) {
    this.#context = context;
    this.#getCaches = context.filteredLog.memoizeUntilDeletion(() => ({
      unfilteredEvents: new RecentBlockCache(),
      traceCounts: new RecentBlockCache(),
    }));
    this.#diskReadSemaphore = new DiskReadSemaphore(context.platform.clock, limits.concurrentEventReadsMax);
    this.#throttle = throttle;
  }

  /**
   * Returns the events of the entries from `firstIndex` on. Rejects with `NotInLogError` if they have expired, and
   * otherwise with the same errors as `LogReader.readRange`.
   */
  async read(
    firstIndex: LogIndex,
    lastIndex: LogIndex,
    filter: VisibleEventFilter & { readonly withChanges: boolean },
    getIdentity: (index: LogIndex) => EventIdentity,
  ): Promise<EventPage> {
    const { platform, log, filteredLog } = this.#context;
    const { clock, executor, codec } = platform;
    const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
    const read = (): Promise<Entry[]> =>
      filteredLog.readRange(firstIndex, lastIndex, limits.appendBytesMax, deadlineMs);
    const { unfilteredEvents, traceCounts } = this.#getCaches();
    const isRecent = log.getCachedEntries(firstIndex, lastIndex) !== null;
    const entries = await (isRecent
      ? read()
      : this.#diskReadSemaphore.createLimiter(deadlineMs, filter.visibility.tenants)(read));
    const runner = isRecent ? executor : this.#throttle;
    const isUnfiltered = !filter.visibility.isRestricted && !filter.onlyErrors;
    const events = entries
      .filter(({ kind }) => kind === 'block' || (kind === 'notice' && filter.withChanges) || kind === 'alert')
      .map(async (entry) => {
        const { index } = entry;
        if (entry.kind === 'alert')
          return filter.onlyErrors
            ? null
            : createAlertEvent(entry, filter.visibility, filteredLog.tombstones, getIdentity(index));
        // A `notice` entry holds a change event.
        if (entry.kind === 'notice') {
          const change = decodeChange(entry);
          // A change event from before a deletion in its tenant may mention deleted data.
          const isStale = index <= filteredLog.getTombstoneIndex([change.tenant ?? defaultTenant]);
          return isStale ? null : createChangeEvent(change, filter, getIdentity(index));
        }
        const block = new BlockReader(entry.payload, codec);
        if (isUnfiltered) {
          const event = await unfilteredEvents.getOrLoad(index, block, () =>
            runner.run(readBlockEvent(entry, block, getIdentity(index))),
          );
          // A node that is configured without tenants can still store spans of tenants, which its clients must not see.
          if (event === null || event.hasOnlyDefaultTenant || filter.visibility.tenants === null) return event;
        }
        const counts = await traceCounts.getOrLoad(index, block, () => runner.run(readTraceCounts(entry, block)));
        return createFilteredEvent(counts, filter, getIdentity(index));
      });
    return {
      events: (await Promise.all(events)).filter((event) => event !== null),
      lastIndex: entries.at(-1)?.index ?? firstIndex,
    };
  }
}

export class EventFeed {
  readonly #node: RaftNode;
  readonly #reader: EventReader;
  readonly #visibility: Visibility;

  constructor(node: RaftNode, reader: EventReader, visibility: Visibility) {
    this.#node = node;
    this.#reader = reader;
    this.#visibility = visibility;
  }

  /** Throws `not-ready`. */
  get appliedIndex(): LogIndex {
    return this.#node.requireGroup().index.applied;
  }

  /**
   * The time that the next entry would get, which a wrong clock on this node alone does not affect. Throws `not-ready`.
   */
  get logTimeMs(): number {
    return this.#node.requireGroup().expiry.computeEntryTimeMs(this.#node.context.log.lastTimeMs);
  }

  /** The index just before the oldest retained event. */
  get baseIndex(): LogIndex {
    return this.#base.position.index;
  }

  /**
   * Returns the log index of an event ID. Throws `bad-request` if the ID is malformed. Throws `expired` if later events
   * have expired, or if the ID belongs to another cluster or predates a restore.
   */
  resolveId(id: string): LogIndex {
    if (!idPattern.test(id))
      throw badRequest(
        `invalid event ID ${JSON.stringify(id.slice(0, 64))}: use the ID of the last event you received, or 0 for all retained events`,
      );
    const index = this.parseId(id);
    if (index === null)
      throw this.#createExpiredError(
        'this event ID is from another cluster, or from before this cluster was restored from a backup',
      );
    this.#requireRetained(index);
    return index;
  }

  /** Returns the log index of an event ID, even if it has expired. Returns null if it is not an ID of this cluster. */
  parseId(id: string): LogIndex | null {
    const [, epoch, digits] = idPattern.exec(id) ?? [];
    return epoch === this.epoch ? asIndex(Number(digits)) : null;
  }

  /**
   * Returns the clusters from which this one was created by a restore or `quorate recover`. Maps the epoch of each to
   * the last index that both logs share. A cluster is omitted once that index has expired. See `read` for the errors.
   */
  async listAncestors(): Promise<ReadonlyMap<string, LogIndex>> {
    const { filteredLog, platform } = this.#node.context;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const lastSharedIndexes = new Map<string, LogIndex>();
    let index = this.#node.requireGroup().replica.status.configuration.index;
    while (index > this.baseIndex) {
      const { previous, recovery } = decodeConfiguration((await filteredLog.read(index, deadlineMs)).payload);
      if (recovery !== null) lastSharedIndexes.set(getClusterEpoch(recovery.clusterId), asIndex(index - 1));
      index = previous;
    }
    return lastSharedIndexes;
  }

  /** Binary search for the index just before the first entry at or after `timeMs`. See `read` for the errors. */
  async findIndexBefore(timeMs: number): Promise<LogIndex> {
    const { filteredLog, platform } = this.#node.context;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    let [low, high] = [this.baseIndex, this.appliedIndex];
    // Entry times never decrease (rule E3 in docs/protocol.md).
    while (low < high) {
      const middle = asIndex(Math.ceil((low + high) / 2));
      const entry = await filteredLog.read(middle, deadlineMs);
      if (entry.timeMs < timeMs) low = middle;
      else high = asIndex(middle - 1);
    }
    return low;
  }

  formatId(index: LogIndex): string {
    return `${this.epoch}-${index}`;
  }

  /**
   * Returns the next events after an index, if this node has any. Throws `expired` if some have expired, `not-ready`,
   * and `unavailable` or `damaged` if the log cannot be read.
   */
  async read(afterIndex: LogIndex, { services: requestedServices, onlyErrors }: EventFilter): Promise<EventPage> {
    const appliedIndex = this.appliedIndex;
    const filter = {
      visibility: this.#visibility.narrow(requestedServices),
      onlyErrors,
      // Change events can be derived from services that this client may not see.
      withChanges: this.#visibility.includesAllServices,
    };
    if (appliedIndex <= afterIndex) return { events: [], lastIndex: afterIndex };
    this.#requireRetained(afterIndex);
    const lastIndex = asIndex(Math.min(appliedIndex, afterIndex + maxPageEntries));
    const { source } = this;
    const getIdentity = (index: LogIndex): EventIdentity => ({ id: this.formatId(index), source });
    return this.#reader.read(asIndex(afterIndex + 1), lastIndex, filter, getIdentity).catch((error: unknown) => {
      // Retention trimmed the entries during the read.
      if (error instanceof NotInLogError) this.#requireRetained(afterIndex);
      throw error;
    });
  }

  /** The CloudEvents `source` attribute. */
  get source(): string {
    return `/clusters/${this.#base.clusterId}`;
  }

  #requireRetained(index: LogIndex): void {
    if (index < this.baseIndex)
      throw this.#createExpiredError(`some events after ${this.formatId(index)} have expired`);
  }

  #createExpiredError(problem: string): QuorateError {
    const oldestId = this.formatId(this.baseIndex);
    return new QuorateError('expired', `${problem}: use ?after=${oldestId} to resume from the oldest retained event`, {
      details: { oldest: oldestId },
    });
  }

  get #base(): BaseRecord {
    const { base } = this.#node.context.log;
    if (base === null) throw this.#node.noClusterError;
    return base;
  }

  /** The prefix of event IDs. It differs between clusters, and changes with a restore. */
  get epoch(): string {
    return getClusterEpoch(this.#base.clusterId);
  }
}
