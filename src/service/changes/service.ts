/**
 * What changed in the last three hours: the lines at the top of the web UI's first page. The watcher finds them, and each gets its
 * numbers from the query that it links to. A client that may only see some services gets the lines that it would get if there were
 * no others.
 */
import { toError } from '../../common/errors.ts';
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { Services } from '../../otlp/services.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { waitUntil } from '../../platform/timers.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import type { QueryThrottle } from '../../query/scan/throttle.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { Events } from '../events.ts';
import type { Searches } from '../searches.ts';
import { alternativesTo } from './alternatives.ts';
import { type CallChange, findingChanges } from './call-changes.ts';
import { minutesKept, type Operation } from './call-table.ts';
import { changeIn } from './change-event.ts';
import { countChange, type Counters } from './count-change.ts';
import { type ChangeLine, oneLineEach } from './one-line-each.ts';
import { type Watched, type WatchedLog, Watcher } from './watcher.ts';

export interface ChangesOptions {
  readonly parts: NodeContext;
  readonly events: Pick<Events, 'appliedIndex' | 'logTimeMs' | 'findIndexBefore'>;
  readonly pace: QueryThrottle;
  /** What counts for a client that may see these services. */
  readonly countersFor: (visibility: Visibility) => Counters & { readonly searches: Pick<Searches, 'page'> };
}

/** What was found at one minute, for clients with the same rights. */
interface Board {
  answer: ChangesResponse;
  work: Promise<void> | null;
}

/** A change that lasts may seem to end a minute or two before now. */
const stillMinutes = 2;
const linesMax = 20;
const boardsMax = 16;
/** A question waits so long for new lines. */
const timeoutMs = 1_500;
const pollIntervalMs = 20;
const nothing: ChangesResponse = { changes: [], looked: null, isReading: true, share: 1 };

/** What is over can wait. */
export const byEnd = (one: DetectedChange, other: DetectedChange): number =>
  Number(one.untilMs !== null) - Number(other.untilMs !== null);

export class Changes {
  readonly #options: ChangesOptions;
  readonly #log: WatchedLog;
  readonly #watcher: Watcher;
  readonly #boards: () => BoundedCache<string, Board>;

  constructor(options: ChangesOptions) {
    this.#options = options;
    const { parts, events, pace } = options;
    const { clock, codec } = parts.platform;
    this.#boards = parts.shown.keeping(() => new BoundedCache<string, Board>(boardsMax));
    this.#log = {
      get now() {
        return events.appliedIndex;
      },
      get nowMs() {
        return events.logTimeMs;
      },
      get erasedTo() {
        return parts.shown.erasedTo;
      },
      placeBefore: (timeMs) => events.findIndexBefore(timeMs),
      entriesAfter: async (place) => {
        const { appliedIndex } = events;
        if (appliedIndex <= place) return [];
        const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
        return parts.shown.readRange(asIndex(place + 1), appliedIndex, limits.appendBytesMax, deadlineMs);
      },
    };
    this.#watcher = new Watcher({ clock, codec, pace, logger: parts.logger, log: this.#log });
  }

  /** What is known by now. The first question begins the search, and gets `isReading` until that has read everything. */
  async read(services: Services): Promise<ChangesResponse> {
    const visibility = Visibility.forServices(services);
    const { clock } = this.#options.parts.platform;
    // Nobody has asked for a while: what was found then may be over.
    if (this.#watcher.watched === null) this.#boards().clear();
    this.#watcher.wake();
    const board = this.#boardOf(visibility);
    const isDone = (): boolean => this.#isNewest(board);
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    await waitUntil(clock, () => isDone() || this.#watcher.isUpToDate, {
      deadlineMs,
      pollIntervalMs,
    });
    const { watched } = this.#watcher;
    if (watched !== null && this.#watcher.isUpToDate && !isDone())
      board.work ??= this.#look(board, watched, visibility).finally(() => (board.work = null));
    await waitUntil(clock, () => board.work === null, { deadlineMs, pollIntervalMs });
    return isDone() ? board.answer : { ...board.answer, isReading: true };
  }

  /** What was told in the last three hours; null: this node still reads. Rejects as `LogReader.readRange` does. */
  async told(): Promise<readonly DetectedChange[] | null> {
    const { watched, isUpToDate } = this.#watcher;
    if (watched === null || !isUpToDate) return null;
    const notices = [...watched.notices];
    const { now } = this.#log;
    // The watcher may be some seconds behind.
    for (let { place } = watched; place < now;) {
      const entries = await this.#log.entriesAfter(place);
      notices.push(...entries.filter(({ kind }) => kind === 'notice'));
      place = entries.at(-1)?.index ?? now;
    }
    return notices.map(changeIn);
  }

  close(): Promise<void> {
    return this.#watcher.close();
  }

  #boardOf(visibility: Visibility): Board {
    return this.#boards().getOrCreate(visibility.cacheKey, () => ({ answer: nothing, work: null }));
  }

  /** Nothing has been counted since. */
  #isNewest({ answer: { looked } }: Board): boolean {
    const { watched, isUpToDate } = this.#watcher;
    return isUpToDate && looked?.toMs === (watched?.endMinute ?? 0) * minuteMs;
  }

  async #look(board: Board, watched: Watched, visibility: Visibility): Promise<void> {
    const { parts, pace } = this.#options;
    const { table, callees } = watched.counter;
    const end = watched.endMinute;
    const begin = Math.min(table.firstMinute(visibility), end);
    const looked = { fromMs: (end - minutesKept) * minuteMs, toMs: end * minuteMs };
    try {
      const found = begin < end ? await pace.run(findingChanges({ table, visibility, begin, end })) : [];
      const lines = oneLineEach(found, callees, visibility).slice(0, linesMax);
      const changes: DetectedChange[] = [];
      for (const line of lines) {
        const change = await this.#count(line, { begin, end }, visibility);
        if (change.spans > 0) changes.push(change);
      }
      changes.sort(byEnd);
      board.answer = { changes, looked, isReading: false, share: watched.share };
    } catch (error) {
      parts.logger.warn({ error: toError(error).message }, 'what changed could not be counted: it is tried again');
    }
  }

  async #count(
    line: ChangeLine,
    { begin: first, end: last }: { readonly begin: number; readonly end: number },
    visibility: Visibility,
  ): Promise<DetectedChange> {
    const { first: change } = line;
    const { kind, operation, attribute, since, before, tookMs, usualMs } = change;
    const atMs = (minute: number): number => (first + minute) * minuteMs;
    const goesOn = first + change.end >= last - stillMinutes;
    const time = { fromNs: nsOf(atMs(change.begin)), toNs: nsOf(atMs(change.end)) - 1n };
    const { such, all } = queriesFor(change);
    const reads = this.#options.countersFor(visibility);
    const numbers = await countChange({ such, all, time }, reads);
    return {
      kind,
      service: operation.service,
      operation: operation.name,
      to: operation.to?.value ?? null,
      attribute: attribute === null ? null : { key: attribute.key, value: attribute.value },
      sinceMs: [atMs(since[0]), atMs(since[1])],
      untilMs: goesOn ? null : atMs(change.end),
      q: formatQuery({ traces: such, lastMs: null }),
      time: { from: String(time.fromNs), to: String(time.toNs) },
      qOf: formatQuery({ traces: all, lastMs: null }),
      ...numbers,
      usual: before,
      tookMs,
      usualMs,
      alternatives: alternativesTo(line),
      affects: await affectedBy(such, time, reads.searches),
    };
  }
}

const nsOf = (ms: number): bigint => BigInt(ms) * 1_000_000n;

const tracesMax = 40;
const workMs = 300;
const namesMax = 3;

/** Finds the external requests that a change affects: the roots of some matching traces, most frequent first. */
async function affectedBy(
  such: TraceCondition,
  time: TimeRangeNs,
  searches: Pick<Searches, 'page'>,
): Promise<NonNullable<DetectedChange['affects']>> {
  const request = { query: { traces: such, lastMs: null }, time, limit: tracesMax, after: null, workMs };
  const { traces } = await searches.page(request, null);
  const roots = traces.flatMap(({ root }) => (root === null ? [] : { service: root.service, operation: root.name }));
  return [...Map.groupBy(roots, ({ service, operation }) => `${service}\0${operation}`).values()]
    .toSorted((one, other) => other.length - one.length)
    .slice(0, namesMax)
    .flatMap(([first]) => first ?? []);
}

interface ChangeQueries {
  /** Those that failed, those that were slow, or all calls: the ones that a line is about. */
  readonly such: TraceCondition;
  /** All of these calls, or the requests that made them. */
  readonly all: TraceCondition;
}

const kinds = { server: 2, consumer: 5 } as const;
const failed: SpanCondition = { kind: 'status', value: 2 };
/** As the list of services counts calls. */
const isAsked: SpanCondition = {
  kind: 'or',
  of: [{ kind: 'span-kind', value: kinds.server }, { kind: 'span-kind', value: kinds.consumer }, { kind: 'root' }],
};

/** Builds the queries that find the calls of a change. */
function queriesFor({ kind, operation, attribute }: CallChange): ChangeQueries {
  const { service } = operation;
  const ofService: SpanCondition = { kind: 'service', test: { kind: 'equals', text: service } };
  const has: SpanCondition[] = attribute === null ? [] : [attributeIs(attribute)];
  // A call has the attributes of its request: another span of the trace.
  const isOnRequest = attribute !== null && !attribute.isOfPlace && !operation.isRequest;
  const calls = [ofService, ...(operation.name === null ? [isAsked] : callsOf(operation)), ...(isOnRequest ? [] : has)];
  const query = (...more: readonly SpanCondition[]): TraceCondition => {
    const spans: TraceCondition = { kind: 'some', spans: { kind: 'and', of: [...calls, ...more] } };
    if (!isOnRequest) return spans;
    return { kind: 'and', of: [spans, { kind: 'some', spans: { kind: 'and', of: [ofService, ...has] } }] };
  };
  switch (kind) {
    case 'failed':
      return { such: query(failed), all: query() };
    case 'slow':
      return { such: query({ kind: 'duration', compare: '>', ns: limitNs(operation.usual.limitMs) }), all: query() };
    default:
      return { such: query(), all: { kind: 'some', spans: { kind: 'and', of: [ofService, isAsked] } } };
  }
}

function callsOf({ name, kind, to }: Operation): SpanCondition[] {
  return [
    { kind: 'operation', test: { kind: 'equals', text: name ?? '' } },
    { kind: 'span-kind', value: kind },
    ...(to === null ? [] : [attributeIs(to)]),
  ];
}

const attributeIs = ({ key, value }: { readonly key: string; readonly value: string }): SpanCondition => ({
  kind: 'attribute',
  key,
  test: { kind: 'equals', text: value, isString: false },
});

/** Two digits are easier to read, and as good. */
const limitNs = (ms: number): bigint => BigInt(Number((Math.min(ms, longestMs) * 1e6).toPrecision(2)));
const longestMs = 1e9;
