/**
 * Simulated clients that send and resend spans across several minutes, and query their counts on any node, from
 * rollups, by scanning and from the service map (invariants Q6, Q8, Q10 and Q11 in invariants.ts).
 */
import type { CountAccuracy } from '../../src/common/api-types.ts';
import { serviceGrouping } from '../../src/query/statistics/call-rates.ts';
import { minuteMs } from '../../src/common/units.ts';
import { everySpan, matchName, type SpanCondition } from '../../src/query/language/query.ts';
import { addToCount, sumCounts } from '../../src/query/counts.ts';
import { createSingleStep, createStepsWithin, type TimeSteps } from '../../src/query/time/time-steps.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';
import { groupSpans } from '../../src/service/span-groups.ts';
import { type ClientOptions, type ClientTarget, finalCheckClient } from './client.ts';
import { findAccuracyError } from './count-accuracy.ts';
import {
  allMinutes,
  type CountedExport,
  countedServices,
  type CountedSpans,
  type CountedRange,
  type QuerySnapshot,
  serviceAttribute,
} from './counted-spans.ts';
import { groupByJoin, longCountExtraMs, runInLaterSlice } from './long-counts.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

export interface CountClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for a response until `extraMs` after the client's timeout. Resolves to null on a timeout or a rejection. */
  readonly awaitResponse: <Result>(
    target: ClientTarget,
    response: Promise<Result>,
    extraMs?: number,
  ) => Promise<Result | null>;
  readonly spans: CountedSpans;
  /** True if blocks are large enough to exceed the limit on distinct span names in their per-minute statistics. */
  readonly hasLargeBlocks: boolean;
  /** If undefined, the seed decides. */
  readonly hasLongQueries?: boolean | undefined;
}

/** The rollups lack attributes, so grouping by one always scans. */
type CountSource = 'rollups' | 'scan';

interface CountResponse {
  readonly consistency: Consistency;
  readonly series: readonly { readonly name: string; readonly calls: readonly number[] }[];
  readonly counted: CountAccuracy;
  /** Set if the counts cover only part of the time range. */
  readonly summarisedFrom: number | null;
}

/** Each of these conditions selects all counted spans, through different columns. */
const scanConditions: readonly SpanCondition[] = [
  everySpan,
  { kind: 'or', operands: countedServices.map((service) => matchName('service', service)) },
  { kind: 'attribute', key: serviceAttribute, test: { kind: 'exists' } },
  { kind: 'operation', test: { kind: 'prefix', text: 'name ' } },
];

export class CountClients {
  readonly #options: CountClientsOptions;
  /** Exports that got no response, and that clients will resend. */
  readonly #pendingRetries: CountedExport[] = [];
  readonly counts = { responses: 0, deduplicated: 0, bounded: 0, mapsFromTables: 0 };
  /** Whether some exports look as if another cell may have them too, which leaves their counts with bounds. */
  readonly #flagsExports: boolean;
  readonly #hasLongQueries: boolean;

  constructor(options: CountClientsOptions) {
    this.#options = options;
    this.#hasLongQueries = options.hasLongQueries ?? options.random.fork('long queries').below(2) === 0;
    this.#flagsExports = options.random.fork('flagged exports').below(4) === 0;
  }

  /**
   * Whether a client should send or count now. Uses a separate random stream, so it does not affect reads and writes.
   */
  get isDue(): boolean {
    return this.#options.random.below(3) === 0;
  }

  async sendOrCount(client: string): Promise<void> {
    const { random, getTargets } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    if (random.below(3) > 0) await this.#send(client, target);
    else if (random.below(3) === 0) await this.#checkMap(client, target, pickTimeRange(random));
    else await this.#count(client, target, pickTimeRange(random), random.pick(['rollups', 'scan']));
  }

  async #send(client: string, target: ClientTarget): Promise<void> {
    const { random, awaitResponse, spans, reportViolation, recordOperation, scheduler, hasLargeBlocks } = this.#options;
    const retry = random.below(3) === 0 ? this.#pendingRetries.shift() : undefined;
    const resent = retry ?? (random.below(4) === 0 ? spans.createRebatchedExport(random) : null);
    const request = resent ?? spans.createExport(random, hasLargeBlocks && random.below(8) === 0);
    const startMs = scheduler.nowMs;
    spans.onSend(request, target.id);
    const source = this.#flagsExports && random.below(2) === 0 ? { origin: { isSecondTry: true } } : {};
    const result = await awaitResponse(target, target.store.write(request.body, source));
    if (result === null) this.#pendingRetries.push(request);
    else if (result.mode === 'cp' && !spans.isCommitted(request))
      reportViolation(
        `R12: ${target.id} acknowledged ${request.spans.length} counted spans, but not all of them are committed`,
      );
    recordOperation({
      client,
      node: target.id,
      action: 'write',
      startMs,
      outcome: result === null ? 'unknown' : 'ok',
    });
  }

  /** The final check, after all nodes have converged. Resolves to null if the node rejects a query. */
  async countAll(target: ClientTarget): Promise<true | null> {
    const { random } = this.#options;
    for (const time of [allMinutes, pickTimeRange(random), pickTimeRange(random)])
      if ((await this.#count(finalCheckClient, target, time, 'rollups')) === null) return null;
    return (await this.#count(finalCheckClient, target, pickTimeRange(random), 'scan')) && true;
  }

  /** A final check that all duplicates get marked. Resolves to null unless the node reports an exact count. */
  async countExactly(target: ClientTarget): Promise<true | null> {
    for (const source of this.#flagsExports ? [] : (['scan', 'rollups'] as const))
      if ((await this.#count(finalCheckClient, target, allMinutes, source)) !== 'all') return null;
    return true;
  }

  /** A final check, after the purge. Resolves to null if the node rejects a query. */
  async checkWholeMap(target: ClientTarget): Promise<true | null> {
    const { random, awaitResponse, reportViolation } = this.#options;
    for (const time of [allMinutes, pickTimeRange(random)])
      if ((await this.#checkMap(finalCheckClient, target, time)) === null) return null;
    const { statistics } = target.store;
    const steps = createSingleStep(0, 2 * epochMs);
    const map = await awaitResponse(target, statistics.readCallRows('stale', steps.time));
    const all = await awaitResponse(
      target,
      statistics.computeHistogram('stale', steps, { kind: 'some', spans: everySpan }),
    );
    if (map === null || all === null) return null;
    const { counts, counted, searchedTo } = all.result;
    if (map.applied !== all.applied || counted !== 'all' || searchedTo !== null) return true;
    const actual = sumCounts(map.result.rows.map(({ count }) => count));
    const expected = sumCounts(counts);
    if (actual !== expected || map.result.isTruncated === true)
      reportViolation(`Q11: the service map of ${target.id} counts ${actual} spans, but its rollups ${expected}`);
    return true;
  }

  #takeSnapshots({ id, store }: ClientTarget): Record<'all' | 'applied', QuerySnapshot> {
    const { spans } = this.#options;
    const { replica, retention } = store.cluster.status;
    return {
      all: spans.takeSnapshot(null),
      applied: spans.takeSnapshot({ id, applied: replica?.applied ?? 0, base: retention.trimmedTo }),
    };
  }

  /** Resolves to null if the node rejects the query. */
  async #checkMap(client: string, target: ClientTarget, time: CountedRange): Promise<true | null> {
    const { awaitResponse, apObserver, spans, reportViolation, recordOperation, scheduler } = this.#options;
    const startMs = scheduler.nowMs;
    const snapshots = this.#takeSnapshots(target);
    const { statistics, edgeTables } = target.store;
    const tableCount = edgeTables.readCounts.window;
    const consistency = apObserver === null ? 'linearizable' : null;
    const response = await awaitResponse(target, statistics.readCallRows(consistency, time));
    recordOperation({
      client,
      node: target.id,
      action: 'count',
      startMs,
      outcome: response === null ? 'refused' : 'ok',
    });
    if (response === null) return null;
    if (edgeTables.readCounts.window > tableCount) this.counts.mapsFromTables += 1;
    const isStale = response.consistency === 'stale';
    const includesLocal = isStale && client !== finalCheckClient;
    const { mapBounds } = spans.computeBounds(isStale ? snapshots.applied : snapshots.all, time, includesLocal);
    const actual = new Map<string, number>();
    for (const { labels, count } of response.result.rows) {
      addToCount(actual, labels.service, count);
      if (labels.parentService !== null) addToCount(actual, `${labels.service} from ${labels.parentService}`, count);
    }
    for (const key of new Set([...actual.keys(), ...mapBounds.keys()])) {
      const count = actual.get(key) ?? 0;
      const { min = 0, max = 0 } = mapBounds.get(key) ?? {};
      if (count < min || count > max)
        reportViolation(
          `Q10: the service map of ${target.id} (${response.consistency}, ${time.fromNs} to ${time.toNs}) counted ${count} spans for "${key}", expected ${min} to ${max}`,
        );
    }
    return true;
  }

  /** Resolves to null if the node rejects the query, or does not finish it. */
  async #count(
    client: string,
    target: ClientTarget,
    time: CountedRange,
    source: CountSource,
  ): Promise<CountAccuracy | null> {
    const { awaitResponse, apObserver, random, spans, reportViolation, recordOperation, scheduler } = this.#options;
    const startMs = scheduler.nowMs;
    const isFinalCheck = client === finalCheckClient;
    const consistency = apObserver === null || (!isFinalCheck && random.below(4) === 0) ? 'linearizable' : null;
    const snapshots = this.#takeSnapshots(target);
    const steps = createStepsWithin(time, minuteMs);
    const isLong = this.#hasLongQueries && !isFinalCheck && random.below(2) === 0;
    const query = (reads: NodeReadApi): Promise<CountResponse> => this.#query(reads, consistency, steps, source);
    const response = await awaitResponse(
      target,
      isLong ? runInLaterSlice(target.store, consistency, query) : query(target.store),
      isLong ? longCountExtraMs : 0,
    );
    const isComplete = response !== null && response.summarisedFrom === null;
    recordOperation({ client, node: target.id, action: 'count', startMs, outcome: isComplete ? 'ok' : 'refused' });
    if (!isComplete) return null;
    this.counts.responses += 1;
    const { series, counted } = response;
    const isStale = response.consistency === 'stale';
    const bounds = spans.computeBounds(isStale ? snapshots.applied : snapshots.all, time, isStale && !isFinalCheck);
    const firstMinute = steps.fromMs / minuteMs;
    const actual = new Map<string, number>(
      series.flatMap(({ name, calls }) =>
        calls.map((count, step) => [`${name} ${firstMinute + step}`, count] as const),
      ),
    );
    const description = `${target.id} (${response.consistency}, ${source}, ${time.fromNs} to ${time.toNs})`;
    let [total, copies] = [0, 0];
    for (const key of new Set([...actual.keys(), ...bounds.atLeast.keys()])) {
      const [count, min, max] = [actual.get(key) ?? 0, bounds.atLeast.get(key) ?? 0, bounds.atMost.get(key) ?? 0];
      if (count < min || count > max)
        reportViolation(
          `Q6: ${description} counted ${count} spans for service and minute "${key}", expected ${min} to ${max}`,
        );
      total += count;
      copies += Math.max(0, count - (bounds.distinctAtMost.get(key) ?? 0));
    }
    const error = findAccuracyError(counted, total, copies);
    if (error !== null) reportViolation(`Q8: ${description} ${error}`);
    if (counted !== 'all') this.counts.bounded += 1;
    else if (bounds.hasCopies) this.counts.deduplicated += 1;
    return counted;
  }

  async #query(
    reads: NodeReadApi,
    requestedConsistency: Consistency | null,
    steps: TimeSteps,
    source: CountSource,
  ): Promise<CountResponse> {
    const { statistics, progress } = reads;
    if (source === 'rollups') {
      const { consistency, result } = await statistics.computeCallRates(requestedConsistency, steps, serviceGrouping);
      return { ...result, consistency };
    }
    const request = { key: { attribute: serviceAttribute }, steps, limit: countedServices.length };
    const query = { kind: 'some', spans: this.#options.random.pick(scanConditions) } as const;
    const isJoin = progress !== undefined && this.#options.random.below(2) === 0;
    const { consistency, result } = await (isJoin
      ? groupByJoin(reads, request, query)
      : groupSpans(reads, requestedConsistency, request, query));
    const series = [
      ...result.groups.map(({ value, calls }) => ({ name: value, calls })),
      // No other spans start in these minutes, so any count here is a violation.
      { name: 'others', calls: result.others?.calls ?? [] },
      { name: 'without', calls: result.without?.calls ?? [] },
    ];
    return { ...result, series, consistency };
  }
}

/** Returns a range that starts and ends in any minute with spans, on or between minute boundaries. */
function pickTimeRange(random: SimRandom): CountedRange {
  const minuteNs = 60_000_000_000n;
  const lateRange = { fromNs: allMinutes.fromNs + minuteNs, toNs: allMinutes.fromNs + 2n * minuteNs - 1n };
  const firstNs = allMinutes.toNs + 1n - BigInt(1 + random.below(6)) * minuteNs;
  const recentRange = { fromNs: firstNs, toNs: firstNs + BigInt(1 + random.below(3)) * minuteNs - 1n };
  const { fromNs, toNs } = random.pick([lateRange, recentRange]);
  const isUnaligned = random.below(2) === 0;
  const shiftNs = isUnaligned ? BigInt(random.below(30_000)) * 1_000_000n : 0n;
  return { fromNs: fromNs + shiftNs, toNs: isUnaligned && random.below(2) === 0 ? toNs + shiftNs : toNs };
}
