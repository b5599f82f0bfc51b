/**
 * Reports what changed in the last three hours, as shown at the top of the web UI's first page. Changes are detected in
 * the watcher's call table, and reported only once exact counts have confirmed them. A client that may see only some
 * services gets the result that it would get if no others existed. Each tenant is analyzed separately.
 */
import { toError } from '../../common/errors.ts';
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { maxTenants } from '../../common/tenants.ts';
import { minuteMs } from '../../common/units.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { QueryThrottle } from '../../query/budget/throttle.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import type { EventFeed } from '../events.ts';
import type { ChangeReads } from './call-series.ts';
import { type MinuteRange, retainedMinutes } from './call-table.ts';
import { detectChanges } from './change-detection.ts';
import { decodeChange } from './change-event.ts';
import { compareOngoingFirst, confirmGroups, type Suspicions } from './confirm-groups.ts';
import { WatchedEntryReader } from './watched-entries.ts';
import { type WatchState, type WatchedLog, ChangeWatcher } from './watcher.ts';

export interface ChangeServiceOptions {
  readonly nodeContext: NodeContext;
  readonly events: Pick<EventFeed, 'appliedIndex' | 'logTimeMs' | 'findIndexBefore'>;
  readonly throttle: QueryThrottle;
  /** Returns the index window of a packed entry, and nothing for any other. */
  readonly findPackedWindow: (index: LogIndex) => SearchableWindow | undefined;
  /** Returns the read operations for a client with this visibility. */
  readonly createReadApi: (visibility: Visibility) => ChangeReads;
}

/**
 * The latest result for one visibility. It stays valid until the watcher has counted another minute, or until a
 * backfill adds to earlier minutes.
 */
interface CachedResult {
  response: ChangesResponse;
  /** The value of `WatchState.countedLateSpans` when `response` was computed. */
  countedLateSpans: number;
  pendingRefresh: Promise<void> | null;
}

/** One result for each tenant, and some for clients with other permissions. */
const maxCachedResults = maxTenants + 16;
/** Well under a minute, after which the result is out of date. */
const confirmationTimeoutMs = 30_000;
/** How long a request waits for a fresh result. */
const refreshTimeoutMs = 1_500;
const pollIntervalMs = 20;
/** In a response, `looked` is the analyzed time range, and `share` is the watcher's sampling fraction. */
const pendingResponse: ChangesResponse = { changes: [], looked: null, isReading: true, share: 1, unconfirmed: 0 };

export class ChangeService {
  readonly #options: ChangeServiceOptions;
  readonly #log: WatchedLog;
  readonly #watcher: ChangeWatcher;
  readonly #getCache: () => BoundedCache<string, CachedResult>;

  constructor(options: ChangeServiceOptions) {
    this.#options = options;
    const { nodeContext, events, throttle } = options;
    const { clock, codec } = nodeContext.platform;
    this.#getCache = nodeContext.filteredLog.memoizeUntilDeletion(
      () => new BoundedCache<string, CachedResult>(maxCachedResults),
    );
    const reader = new WatchedEntryReader(nodeContext, options.findPackedWindow);
    this.#log = {
      get appliedIndex() {
        return events.appliedIndex;
      },
      get logTimeMs() {
        return events.logTimeMs;
      },
      get lastDeletionIndex() {
        return nodeContext.filteredLog.tombstoneIndex;
      },
      findIndexBefore: (timeMs) => events.findIndexBefore(timeMs),
      readAfter: async (index) => {
        const { appliedIndex } = events;
        return appliedIndex <= index ? [] : reader.read(asIndex(index + 1), appliedIndex, events.logTimeMs);
      },
    };
    this.#watcher = new ChangeWatcher({ clock, codec, throttle, logger: nodeContext.logger, log: this.#log });
  }

  /**
   * Returns the latest result. The first request starts the watcher, and `isReading` is set until the watcher has
   * caught up.
   */
  async read(access: ReadAccess | null): Promise<ChangesResponse> {
    const visibility = access === null ? Visibility.all : Visibility.forClient(access);
    const { clock } = this.#options.nodeContext.platform;
    // The watcher was idle, so the cached changes may have ended long ago.
    if (this.#watcher.state === null) this.#getCache().clear();
    this.#watcher.wake();
    // The result is fetched again after every wait, because a deletion discards the cache.
    const isDone = (): boolean => this.#isCurrent(this.#getCachedResult(visibility));
    const deadlineMs = clock.monotonicMs() + refreshTimeoutMs;
    await waitUntil(clock, () => isDone() || this.#canRefresh, { deadlineMs, pollIntervalMs });
    const cachedResult = this.#getCachedResult(visibility);
    const { state } = this.#watcher;
    if (state !== null && this.#canRefresh && !isDone())
      cachedResult.pendingRefresh ??= this.#refresh(cachedResult, state, visibility).finally(
        () => (cachedResult.pendingRefresh = null),
      );
    await waitUntil(clock, () => cachedResult.pendingRefresh === null, { deadlineMs, pollIntervalMs });
    const { response } = this.#getCachedResult(visibility);
    return isDone() ? response : { ...response, isReading: true };
  }

  /**
   * Returns the changes published in the last three hours, or null while the watcher is catching up. Rejects with
   * the same errors as `LogReader.readRange`.
   */
  async listPublished(): Promise<readonly DetectedChange[] | null> {
    const { state, isUpToDate } = this.#watcher;
    if (state === null || !isUpToDate) return null;
    const changeEntries = [...state.changeEntries];
    const { appliedIndex } = this.#log;
    // The watcher may be some seconds behind.
    for (let { lastIndex } = state; lastIndex < appliedIndex;) {
      const entries = await this.#log.readAfter(lastIndex);
      changeEntries.push(...entries.filter((entry): entry is Entry => entry.kind === 'notice'));
      lastIndex = entries.at(-1)?.index ?? appliedIndex;
    }
    return changeEntries.map(decodeChange);
  }

  close(): Promise<void> {
    return this.#watcher.close();
  }

  #getCachedResult(visibility: Visibility): CachedResult {
    return this.#getCache().getOrCreate(visibility.cacheKey, () => ({
      response: pendingResponse,
      countedLateSpans: 0,
      pendingRefresh: null,
    }));
  }

  /** False while the watcher is catching up or assembling the traces of a backfill. */
  get #canRefresh(): boolean {
    const { state, isUpToDate } = this.#watcher;
    return isUpToDate && state !== null && !state.isMissingLateSpans(state.countedLateSpans);
  }

  #isCurrent({ response: { looked: analyzedRange }, countedLateSpans }: CachedResult): boolean {
    const { state, isUpToDate } = this.#watcher;
    if (state === null || !isUpToDate) return false;
    return analyzedRange?.toMs === state.endMinute * minuteMs && !state.isMissingLateSpans(countedLateSpans);
  }

  async #refresh(cachedResult: CachedResult, state: WatchState, visibility: Visibility): Promise<void> {
    const { endMinute: end, countedLateSpans, samplingFraction } = state;
    const analyzedRange = { start: end - retainedMinutes, end };
    try {
      const { changes, unconfirmed } = await this.#confirm(await this.#detect(state, visibility, analyzedRange));
      const looked = { fromMs: analyzedRange.start * minuteMs, toMs: end * minuteMs };
      cachedResult.response = { changes, looked, isReading: false, share: samplingFraction, unconfirmed };
      cachedResult.countedLateSpans = countedLateSpans;
    } catch (error) {
      const { logger } = this.#options.nodeContext;
      logger.warn({ error: toError(error).message }, 'change detection failed and will be retried');
    }
  }

  /** Returns one element for each visible tenant that has suspected changes. */
  async #detect(state: WatchState, clientVisibility: Visibility, analyzedRange: MinuteRange): Promise<Suspicions[]> {
    const { table } = state;
    const { end } = analyzedRange;
    // Only a client that selects several tenants needs a tenant condition in its queries. The unrestricted result has
    // none, because it is published as events, which go to the clients of single tenants.
    const includesTenant = clientVisibility.hasSeveralTenants;
    const suspicions: Suspicions[] = [];
    for (const tenant of table.listTenants(clientVisibility)) {
      const visibility = clientVisibility.narrowToTenant(tenant);
      const start = table.findFirstMinute(visibility);
      if (start >= end) continue;
      const suspects = await this.#options.throttle.run(detectChanges({ table, visibility, start, end }));
      const callees = state.getCallees(tenant);
      if (suspects.length > 0)
        suspicions.push({ suspects, firstMinute: start, analyzedRange, callees, visibility, includesTenant });
    }
    return suspicions;
  }

  /** Each tenant gets an equal share of the remaining time, so that its scans cannot starve the others. */
  async #confirm(suspicions: readonly Suspicions[]): Promise<{ changes: DetectedChange[]; unconfirmed: number }> {
    const { nodeContext, createReadApi } = this.#options;
    const { logger, platform } = nodeContext;
    const { clock } = platform;
    const totalDeadlineMs = clock.monotonicMs() + confirmationTimeoutMs;
    const changes: DetectedChange[] = [];
    let unconfirmed = 0;
    // Tenants with few suspects come first, and leave their unused time to the rest.
    const queue = suspicions.toSorted((a, b) => a.suspects.length - b.suspects.length);
    for (const [position, tenantSuspicions] of queue.entries()) {
      const nowMs = clock.monotonicMs();
      const deadlineMs = nowMs + (totalDeadlineMs - nowMs) / (queue.length - position);
      const reads = createReadApi(tenantSuspicions.visibility);
      const result = await confirmGroups(tenantSuspicions, { reads, clock, deadlineMs, logger });
      changes.push(...result.changes);
      unconfirmed += result.unconfirmed;
    }
    return { changes: changes.toSorted(compareOngoingFirst), unconfirmed };
  }
}
