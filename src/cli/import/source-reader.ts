/**
 * Reads every trace from a running store, newest first. Most stores do not paginate, so a search that may have hit a
 * limit is repeated for each half of its period. Limits are inferred from rejections, and by comparing a result with
 * those of its halves. Whatever is still missing is recorded in `gaps`, or in `suspectedGaps` if that is uncertain.
 */
import { pluralize } from '../../common/format.ts';
import { dayMs, hourMs, minuteMs } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import type { ListedTrace, SearchPeriod, SourceAdapter } from './source-adapters.ts';
import type { InputRecord } from './read-records.ts';
import { RequestRejectedError, type SourceClient } from './source-client.ts';

/** The result limit of a normal search, and of a search whose period cannot be split further. */
const [defaultLimit, shortestPeriodLimit] = [100, 10_000];
/** Results with at most this many traces are assumed to be complete, because no store has so low a limit. */
const assumedCompleteCount = 10;
const readConcurrency = 8;
/**
 * The size of each of the two generations of seen trace IDs. IDs are tracked because a trace that spans several
 * services is listed once for each service.
 */
const maxSeenIds = 200_000;

/** Returns the parts of `fullPeriod` that an interrupted import has not covered, newer part first. */
export function getRemainingPeriods(
  fullPeriod: SearchPeriod,
  importedPeriod: SearchPeriod | null,
): readonly SearchPeriod[] {
  if (importedPeriod === null) return [fullPeriod];
  const periods = [
    { fromMs: Math.max(fullPeriod.fromMs, importedPeriod.toMs), toMs: fullPeriod.toMs },
    { fromMs: fullPeriod.fromMs, toMs: Math.min(fullPeriod.toMs, importedPeriod.fromMs) },
  ];
  return periods.filter(({ fromMs, toMs }) => fromMs < toMs);
}

export class SourceReader {
  readonly #adapter: SourceAdapter;
  #seenIds = new Set<string>();
  #previousSeenIds = new Set<string>();
  /** The store's result limit, as inferred so far. */
  #inferredResultLimit = Infinity;
  /** The largest result size that has been shown not to be truncated by the store. */
  #maxCompleteCount = assumedCompleteCount;
  /** The size of the largest result so far. The store's result limit is at least this high. */
  #maxListedCount = 0;
  #suspectedGaps: string[] = [];
  /** The longest period that the store accepts, as inferred so far. */
  #maxStepMs = dayMs;
  /** Descriptions of missing data. Each completes a sentence that starts with the name of the store. */
  readonly gaps: Set<string>;
  /** The number of traces that searches listed, and how many of them could not be read. */
  readonly counts = { found: 0, missing: 0 };
  /** The source tenant. Null if the store reports no tenants and none was requested. */
  readonly tenant: string | null;

  private constructor(adapter: SourceAdapter, gaps: Set<string>, requestedTenant: string | null) {
    this.tenant = adapter.tenant ?? requestedTenant;
    this.#adapter = adapter;
    this.gaps = gaps;
  }

  /** Throws CommandError if the server is not a supported store. */
  static async open(client: SourceClient): Promise<SourceReader> {
    // Loaded on demand, because its schemas would slow the start of every other command.
    const { detectSource } = await import('./source-adapters.ts');
    const gaps = new Set<string>();
    const adapter = await detectSource(client, (gap) => gaps.add(gap));
    if (adapter !== null) return new SourceReader(adapter, gaps, client.requestedTenant);
    throw new CommandError(
      `the server at ${client.url} is not Jaeger, Tempo, Zipkin or Quorate: set --from to its API address, such as http://jaeger:16686, and use --from-headers if it requires a token or tenant`,
    );
  }

  get name(): string {
    return this.#adapter.name;
  }

  /**
   * The gaps that exist only if the store silently limits its results to `#maxListedCount`. A later search can dismiss
   * them, or move them to `gaps`.
   */
  get suspectedGaps(): readonly string[] {
    return this.#suspectedGaps;
  }

  /**
   * Yields all traces of the period, working backward from its end. After each step, calls `onProgress` with the start
   * of the range covered so far.
   */
  async *readTraces(
    { fromMs, toMs }: SearchPeriod,
    onProgress: (yieldedBackToMs: number) => Promise<void>,
  ): AsyncGenerator<InputRecord, void, undefined> {
    const services = await this.#adapter.listServices();
    let stepMs = hourMs;
    for (let endMs = toMs; endMs > fromMs;) {
      const period = { fromMs: Math.max(fromMs, endMs - stepMs), toMs: endMs };
      let traceCount = 0;
      for (const service of services) {
        for await (const record of this.#readPeriod(service, period)) {
          traceCount += 1;
          yield record;
        }
      }
      endMs = period.fromMs;
      await onProgress(endMs);
      stepMs = traceCount > defaultLimit ? Math.max(stepMs / 2, minuteMs) : stepMs * 2;
      stepMs = Math.ceil(Math.min(stepMs, this.#maxStepMs));
    }
  }

  /**
   * Yields the period's unseen traces, and bisects the period if the search result may be truncated. In the return
   * value, `listedCount` covers only this period's own search, while `ids` also covers the recursive searches.
   */
  async *#readPeriod(
    service: string | null,
    period: SearchPeriod,
  ): AsyncGenerator<InputRecord, PeriodResult, undefined> {
    const { fromMs, toMs } = period;
    const { minPeriodMs, isPaginated } = this.#adapter;
    const isShortest = toMs - fromMs <= minPeriodMs;
    const { traces, limit } = await this.#search(service, period, isShortest ? shortestPeriodLimit : defaultLimit);
    const ids = new Set(traces?.map(({ id }) => id));
    const listedCount = traces?.length ?? Infinity;
    const mayBeTruncated =
      traces === null || (!isPaginated && (listedCount >= limit || listedCount > this.#maxCompleteCount));
    if (mayBeTruncated && !isShortest) {
      const middleMs = toMs - Math.max(minPeriodMs, Math.floor((toMs - fromMs) / 2 / minPeriodMs) * minPeriodMs);
      const newerHalf = yield* this.#readPeriod(service, { fromMs: middleMs, toMs });
      const olderHalf = yield* this.#readPeriod(service, { fromMs, toMs: middleMs });
      for (const id of newerHalf.ids.union(olderHalf.ids)) ids.add(id);
      if (traces !== null && ids.size > this.#maxListedCount) await this.#checkSuspectedGaps(service, period);
      const maxHalfCount = Math.max(newerHalf.listedCount, olderHalf.listedCount);
      if (listedCount < limit && ids.size > listedCount && maxHalfCount <= listedCount)
        // The halves had traces that this result lacked, so the store silently truncated it.
        this.#inferredResultLimit = Math.min(this.#inferredResultLimit, listedCount);
      else if (listedCount < limit && maxHalfCount < listedCount)
        // This result was complete, but its size may equal the store's limit, so only smaller results are safe.
        this.#maxCompleteCount = listedCount - 1;
    } else if (mayBeTruncated) {
      const serviceSuffix = service === null ? '' : ` of ${service}`;
      const gap = `returned only ${pluralize(listedCount, 'trace')}${serviceSuffix} at ${new Date(fromMs).toISOString()}, and may have more`;
      if (listedCount >= limit) this.gaps.add(gap);
      else if (listedCount === this.#maxListedCount) this.#suspectedGaps.push(gap);
    }
    yield* this.#readUnseenTraces(traces ?? []);
    return { listedCount, ids };
  }

  /**
   * Reports the suspected gaps, unless the store can return a larger result than it has so far. `period` must contain
   * more than `#maxListedCount` traces.
   */
  async #checkSuspectedGaps(service: string | null, period: SearchPeriod): Promise<void> {
    if (this.#suspectedGaps.length === 0) return;
    // A larger result clears the suspected gaps.
    await this.#search(service, period, this.#maxListedCount + 1);
    for (const gap of this.#suspectedGaps.splice(0)) this.gaps.add(gap);
  }

  /** `traces` is null if the store rejected the search, and a shorter period may succeed. */
  async #search(
    service: string | null,
    period: SearchPeriod,
    desiredLimit: number,
  ): Promise<{ readonly traces: readonly ListedTrace[] | null; readonly limit: number }> {
    const limit = Math.min(desiredLimit, this.#inferredResultLimit);
    try {
      const traces = await this.#adapter.search(service, period, limit);
      if (traces.length > this.#maxListedCount) {
        this.#maxListedCount = traces.length;
        this.#suspectedGaps = [];
      }
      return { traces, limit };
    } catch (error) {
      if (!(error instanceof RequestRejectedError)) throw error;
      const allowedLimit = Number(/exceeds max limit (\d+)/.exec(error.message)?.[1]);
      if (allowedLimit > 0 && allowedLimit < limit) {
        this.#inferredResultLimit = allowedLimit;
        return this.#search(service, period, desiredLimit);
      }
      if (period.toMs - period.fromMs <= this.#adapter.minPeriodMs) throw error;
      if (error.message.includes('range specified by start and end exceeds'))
        this.#maxStepMs = Math.min(this.#maxStepMs, (period.toMs - period.fromMs) / 2);
      return { traces: null, limit };
    }
  }

  async *#readUnseenTraces(traces: readonly ListedTrace[]): AsyncGenerator<InputRecord, void, undefined> {
    const unseenTraces = traces.filter(({ id }) => !this.#seenIds.has(id) && !this.#previousSeenIds.has(id));
    for (let offset = 0; offset < unseenTraces.length; offset += readConcurrency) {
      const batch = unseenTraces.slice(offset, offset + readConcurrency);
      const records = await Promise.all(batch.map((trace) => this.#readTrace(trace)));
      if (this.#seenIds.size >= maxSeenIds) [this.#previousSeenIds, this.#seenIds] = [this.#seenIds, new Set()];
      for (const { id } of batch) this.#seenIds.add(id);
      yield* records.filter((record) => record !== null);
    }
  }

  async #readTrace({ id, read }: ListedTrace): Promise<InputRecord | null> {
    this.counts.found += 1;
    let cause = '';
    try {
      const record = await read();
      if (record !== null) return record;
    } catch (error) {
      if (!(error instanceof RequestRejectedError)) throw error;
      cause = `: ${error.message.replace(/\.$/, '')}`;
    }
    this.counts.missing += 1;
    this.gaps.add(`listed trace ${id}, but did not return it${cause}`);
    return null;
  }
}

interface PeriodResult {
  /** Infinity if the search was rejected. */
  readonly listedCount: number;
  readonly ids: ReadonlySet<string>;
}
