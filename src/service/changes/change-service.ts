/**
 * Reports what changed in the last three hours, as shown at the top of the web UI's first page. Changes are detected in
 * the watcher's call table, and their counts come from the queries that they link to. A client that may see only some
 * services gets the result that it would get if no others existed.
 */
import { toError } from '../../common/errors.ts';
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { ServiceSet } from '../../otlp/services.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { waitUntil } from '../../platform/timers.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import type { QueryThrottle } from '../../query/scan/throttle.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { EventFeed } from '../events.ts';
import type { SearchService } from '../searches.ts';
import { findAlternatives } from './alternatives.ts';
import { type CallChange, detectChanges } from './change-detection.ts';
import { retainedMinutes, type WatchedOperation } from './call-table.ts';
import { decodeChange } from './change-event.ts';
import { countChange, type ChangeCountDeps } from './count-change.ts';
import { type ChangeGroup, groupChangesByCause } from './change-groups.ts';
import { type WatchState, type WatchedLog, ChangeWatcher } from './watcher.ts';

export interface ChangeServiceOptions {
  readonly nodeContext: NodeContext;
  readonly events: Pick<EventFeed, 'appliedIndex' | 'logTimeMs' | 'findIndexBefore'>;
  readonly throttle: QueryThrottle;
  /** Returns the read operations for a client with this visibility. */
  readonly createReadApi: (
    visibility: Visibility,
  ) => ChangeCountDeps & { readonly searches: Pick<SearchService, 'readPage'> };
}

/** The latest result for one visibility. It stays valid until the watcher has counted another minute. */
interface CachedResult {
  response: ChangesResponse;
  pendingRefresh: Promise<void> | null;
}

/** An ongoing change can appear to have ended a minute or two ago. */
const ongoingToleranceMinutes = 2;
const maxChanges = 20;
const maxCachedResults = 16;
/** How long a request waits for a fresh result. */
const refreshTimeoutMs = 1_500;
const pollIntervalMs = 20;
const pendingResponse: ChangesResponse = { changes: [], looked: null, isReading: true, share: 1 };

export const compareOngoingFirst = (a: DetectedChange, b: DetectedChange): number =>
  Number(a.untilMs !== null) - Number(b.untilMs !== null);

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
  async read(services: ServiceSet): Promise<ChangesResponse> {
    const visibility = Visibility.forServices(services);
    const { clock } = this.#options.nodeContext.platform;
    // The watcher was idle, so the cached changes may have ended long ago.
    if (this.#watcher.state === null) this.#getCache().clear();
    this.#watcher.wake();
    const cachedResult = this.#getCachedResult(visibility);
    const isDone = (): boolean => this.#isCurrent(cachedResult);
    const deadlineMs = clock.monotonicMs() + refreshTimeoutMs;
    await waitUntil(clock, () => isDone() || this.#watcher.isUpToDate, {
      deadlineMs,
      pollIntervalMs,
    });
    const { state } = this.#watcher;
    if (state !== null && this.#watcher.isUpToDate && !isDone())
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
      pendingRefresh: null,
    }));
  }

  /** Whether no further minute has been counted since the result was computed. */
  #isCurrent({ response: { looked: analyzedRange } }: CachedResult): boolean {
    const { state, isUpToDate } = this.#watcher;
    return isUpToDate && analyzedRange?.toMs === (state?.endMinute ?? 0) * minuteMs;
  }

  async #refresh(cachedResult: CachedResult, state: WatchState, visibility: Visibility): Promise<void> {
    const { nodeContext, throttle } = this.#options;
    const { table, callees } = state.counter;
    const end = state.endMinute;
    const start = Math.min(table.findFirstMinute(visibility), end);
    const analyzedRange = { fromMs: (end - retainedMinutes) * minuteMs, toMs: end * minuteMs };
    try {
      const detectedChanges = start < end ? await throttle.run(detectChanges({ table, visibility, start, end })) : [];
      const groups = groupChangesByCause(detectedChanges, callees, visibility).slice(0, maxChanges);
      const changes: DetectedChange[] = [];
      for (const group of groups) {
        const change = await this.#describeChange(group, { start, end }, visibility);
        if (change.spans > 0) changes.push(change);
      }
      changes.sort(compareOngoingFirst);
      cachedResult.response = { changes, looked: analyzedRange, isReading: false, share: state.samplingFraction };
    } catch (error) {
      nodeContext.logger.warn(
        { error: toError(error).message },
        'failed to count spans for change detection; will retry',
      );
    }
  }

  async #describeChange(
    group: ChangeGroup,
    { start: firstMinute, end: endMinute }: { readonly start: number; readonly end: number },
    visibility: Visibility,
  ): Promise<DetectedChange> {
    const { primary: change } = group;
    const { kind, operation, attribute, changePointRange, baseline, durationMs, baselineMs } = change;
    const toEpochMs = (minute: number): number => (firstMinute + minute) * minuteMs;
    const isOngoing = firstMinute + change.end >= endMinute - ongoingToleranceMinutes;
    const time = { fromNs: msToNs(toEpochMs(change.start)), toNs: msToNs(toEpochMs(change.end)) - 1n };
    const { affectedQuery, totalQuery } = buildQueries(change);
    const readApi = this.#options.createReadApi(visibility);
    const counts = await countChange({ affectedQuery, totalQuery, time }, readApi);
    return {
      kind,
      service: operation.service,
      operation: operation.name,
      to: operation.peer?.value ?? null,
      attribute: attribute === null ? null : { key: attribute.key, value: attribute.value },
      sinceMs: [toEpochMs(changePointRange[0]), toEpochMs(changePointRange[1])],
      untilMs: isOngoing ? null : toEpochMs(change.end),
      q: formatQuery({ traces: affectedQuery, lastMs: null }),
      time: { from: String(time.fromNs), to: String(time.toNs) },
      qOf: formatQuery({ traces: totalQuery, lastMs: null }),
      ...counts,
      usual: baseline,
      tookMs: durationMs,
      usualMs: baselineMs,
      alternatives: findAlternatives(group),
      affects: await findAffectedRoots(affectedQuery, time, readApi.searches),
    };
  }
}

const msToNs = (ms: number): bigint => BigInt(ms) * 1_000_000n;

const maxRootSampleTraces = 40;
const rootSampleTimeBudgetMs = 300;
const maxAffectedRoots = 3;

/** Finds the external requests that a change affects: the roots of some matching traces, most frequent first. */
async function findAffectedRoots(
  affectedQuery: TraceCondition,
  time: TimeRangeNs,
  searchService: Pick<SearchService, 'readPage'>,
): Promise<NonNullable<DetectedChange['affects']>> {
  const request = {
    query: { traces: affectedQuery, lastMs: null },
    time,
    limit: maxRootSampleTraces,
    after: null,
    timeBudgetMs: rootSampleTimeBudgetMs,
  };
  const { traces } = await searchService.readPage(request, null);
  const roots = traces.flatMap(({ root }) => (root === null ? [] : { service: root.service, operation: root.name }));
  return [...Map.groupBy(roots, ({ service, operation }) => `${service}\0${operation}`).values()]
    .toSorted((a, b) => b.length - a.length)
    .slice(0, maxAffectedRoots)
    .flatMap(([root]) => root ?? []);
}

interface ChangeQueries {
  /** The calls that the change describes: the failed ones, the slow ones, or all of them. */
  readonly affectedQuery: TraceCondition;
  /** The denominator: all calls of the operation or, for a change in call volume, the requests that made them. */
  readonly totalQuery: TraceCondition;
}

const spanKindCodes = { server: 2, consumer: 5 } as const;
const failedSpanCondition: SpanCondition = { kind: 'status', value: 2 };
/** The same definition of a request as in the list of services. */
const requestSpanCondition: SpanCondition = {
  kind: 'or',
  operands: [
    { kind: 'span-kind', value: spanKindCodes.server },
    { kind: 'span-kind', value: spanKindCodes.consumer },
    { kind: 'root' },
  ],
};

/** Builds the queries that find the calls of a change. */
function buildQueries({ kind, operation, attribute }: CallChange): ChangeQueries {
  const { service } = operation;
  const serviceCondition: SpanCondition = { kind: 'service', test: { kind: 'equals', text: service } };
  const attributeConditions: SpanCondition[] = attribute === null ? [] : [buildAttributeCondition(attribute)];
  // An outgoing call inherits the attributes of its request, which is a different span of the trace.
  const isOnRequest = attribute !== null && !attribute.isResourceAttribute && !operation.isRequest;
  const callConditions = [
    serviceCondition,
    ...(operation.name === null ? [requestSpanCondition] : buildOperationConditions(operation)),
    ...(isOnRequest ? [] : attributeConditions),
  ];
  const buildQuery = (...extraConditions: readonly SpanCondition[]): TraceCondition => {
    const spans: TraceCondition = {
      kind: 'some',
      spans: { kind: 'and', operands: [...callConditions, ...extraConditions] },
    };
    if (!isOnRequest) return spans;
    return {
      kind: 'and',
      operands: [spans, { kind: 'some', spans: { kind: 'and', operands: [serviceCondition, ...attributeConditions] } }],
    };
  };
  switch (kind) {
    case 'failed':
      return { affectedQuery: buildQuery(failedSpanCondition), totalQuery: buildQuery() };
    case 'slow':
      return {
        affectedQuery: buildQuery({
          kind: 'duration',
          operator: '>',
          ns: toRoundedNs(operation.baseline.slowThresholdMs),
        }),
        totalQuery: buildQuery(),
      };
    default:
      return {
        affectedQuery: buildQuery(),
        totalQuery: { kind: 'some', spans: { kind: 'and', operands: [serviceCondition, requestSpanCondition] } },
      };
  }
}

function buildOperationConditions({ name, kind, peer }: WatchedOperation): SpanCondition[] {
  return [
    { kind: 'operation', test: { kind: 'equals', text: name ?? '' } },
    { kind: 'span-kind', value: kind },
    ...(peer === null ? [] : [buildAttributeCondition(peer)]),
  ];
}

const buildAttributeCondition = ({ key, value }: { readonly key: string; readonly value: string }): SpanCondition => ({
  kind: 'attribute',
  key,
  test: { kind: 'equals', text: value, isString: false },
});

/** Rounds to two significant digits, which keeps the query readable. */
const toRoundedNs = (ms: number): bigint => BigInt(Number((Math.min(ms, maxThresholdMs) * 1e6).toPrecision(2)));
const maxThresholdMs = 1e9;
