/**
 * Reports what changed in the last three hours, as shown at the top of the web UI's first page. Changes are detected in
 * the watcher's call table, and reported only once exact counts have confirmed them. A client that may see only some
 * services gets the result that it would get if no others existed.
 */
import { toError } from '../../common/errors.ts';
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { QueryThrottle } from '../../query/scan/throttle.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { EventFeed } from '../events.ts';
import type { ChangeReads } from './call-series.ts';
import { retainedMinutes } from './call-table.ts';
import { detectChanges } from './change-detection.ts';
import { decodeChange } from './change-event.ts';
import { confirmGroups } from './confirm-groups.ts';
import { type WatchState, type WatchedLog, ChangeWatcher } from './watcher.ts';

export interface ChangeServiceOptions {
  readonly nodeContext: NodeContext;
  readonly events: Pick<EventFeed, 'appliedIndex' | 'logTimeMs' | 'findIndexBefore'>;
  readonly throttle: QueryThrottle;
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

const maxCachedResults = 16;
/** How long a request waits for a fresh result. */
const refreshTimeoutMs = 1_500;
const pollIntervalMs = 20;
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
        if (appliedIndex <= index) return [];
        const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
        return nodeContext.filteredLog.readRange(asIndex(index + 1), appliedIndex, limits.appendBytesMax, deadlineMs);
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
    const cachedResult = this.#getCachedResult(visibility);
    const isDone = (): boolean => this.#isCurrent(cachedResult);
    const deadlineMs = clock.monotonicMs() + refreshTimeoutMs;
    await waitUntil(clock, () => isDone() || this.#canRefresh, {
      deadlineMs,
      pollIntervalMs,
    });
    const { state } = this.#watcher;
    if (state !== null && this.#canRefresh && !isDone())
      cachedResult.pendingRefresh ??= this.#refresh(cachedResult, state, visibility).finally(
        () => (cachedResult.pendingRefresh = null),
      );
    await waitUntil(clock, () => cachedResult.pendingRefresh === null, { deadlineMs, pollIntervalMs });
    return isDone() ? cachedResult.response : { ...cachedResult.response, isReading: true };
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
      changeEntries.push(...entries.filter(({ kind }) => kind === 'notice'));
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
    const { nodeContext, throttle, createReadApi } = this.#options;
    const { logger, platform } = nodeContext;
    const { table, callees } = state.counter;
    const { endMinute: end, countedLateSpans, samplingFraction } = state;
    const start = Math.min(table.findFirstMinute(visibility), end);
    const analyzedRange = { start: end - retainedMinutes, end };
    try {
      const suspects = start < end ? await throttle.run(detectChanges({ table, visibility, start, end })) : [];
      const { changes, unconfirmed } =
        suspects.length === 0
          ? { changes: [], unconfirmed: 0 }
          : await confirmGroups(
              { suspects, firstMinute: start, analyzedRange, callees, visibility },
              { reads: createReadApi(visibility), clock: platform.clock, logger },
            );
      const looked = { fromMs: analyzedRange.start * minuteMs, toMs: end * minuteMs };
      cachedResult.response = { changes, looked, isReading: false, share: samplingFraction, unconfirmed };
      cachedResult.countedLateSpans = countedLateSpans;
    } catch (error) {
      logger.warn({ error: toError(error).message }, 'change detection failed and will be retried');
    }
  }
}
