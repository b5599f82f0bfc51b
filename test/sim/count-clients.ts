/**
 * Simulated clients that send spans across several minutes, and query their counts on any node (invariant Q6 in
 * invariants.ts).
 */
import { serviceGrouping } from '../../src/query/aggregate/call-rates.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createStepsWithin } from '../../src/query/scan/time-steps.ts';
import { type ClientOptions, type ClientTarget, finalCheckClient } from './client.ts';
import {
  allMinutes,
  type CountedExport,
  countedServices,
  type CountedSpans,
  type CountedRange,
} from './counted-spans.ts';
import type { SimRandom } from './platform/random.ts';

export interface CountClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for a response until the client's timeout. Resolves to null on a timeout or a rejection. */
  readonly awaitResponse: <Result>(target: ClientTarget, response: Promise<Result>) => Promise<Result | null>;
  readonly spans: CountedSpans;
  /** True if blocks are large enough to exceed the limit on distinct span names in their per-minute statistics. */
  readonly hasLargeBlocks: boolean;
}

export class CountClients {
  readonly #options: CountClientsOptions;
  /** Exports that got no response, and that clients will resend. */
  readonly #pendingRetries: CountedExport[] = [];
  readonly counts = { responses: 0 };

  constructor(options: CountClientsOptions) {
    this.#options = options;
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
    else await this.#count(client, target, pickTimeRange(random));
  }

  async #send(client: string, target: ClientTarget): Promise<void> {
    const { random, awaitResponse, spans, reportViolation, recordOperation, scheduler, hasLargeBlocks } = this.#options;
    const retry = random.below(3) === 0 ? this.#pendingRetries.shift() : undefined;
    const request = retry ?? spans.createExport(random, hasLargeBlocks && random.below(8) === 0);
    const startMs = scheduler.nowMs;
    spans.onSend(request, target.id);
    const result = await awaitResponse(target, target.store.write(request.body));
    if (result === null) this.#pendingRetries.push(request);
    else if (result.mode === 'cp' && !spans.isCommitted(request))
      reportViolation(
        `R12: ${target.id} acknowledged ${request.spans} counted spans, but not all of them are committed`,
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
      if ((await this.#count(finalCheckClient, target, time)) === null) return null;
    return true;
  }

  async #count(client: string, target: ClientTarget, time: CountedRange): Promise<true | null> {
    const { awaitResponse, apObserver, random, spans, reportViolation, recordOperation, scheduler } = this.#options;
    const startMs = scheduler.nowMs;
    const isFinalCheck = client === finalCheckClient;
    const consistency = apObserver === null || (!isFinalCheck && random.below(4) === 0) ? 'linearizable' : null;
    const { replica, retention } = target.store.cluster.status;
    const snapshots = {
      all: spans.takeSnapshot(null),
      applied: spans.takeSnapshot({ id: target.id, applied: replica?.applied ?? 0, base: retention.trimmedTo }),
    };
    const response = await awaitResponse(
      target,
      target.store.statistics.computeCallRates(consistency, createStepsWithin(time, minuteMs), serviceGrouping),
    );
    // `summarisedFrom` is set if the counts cover only part of the time range.
    const isComplete = response !== null && response.result.summarisedFrom === null;
    recordOperation({ client, node: target.id, action: 'count', startMs, outcome: isComplete ? 'ok' : 'refused' });
    if (!isComplete) return null;
    this.counts.responses += 1;
    const { fromMs, series } = response.result;
    const isStale = response.consistency === 'stale';
    const bounds = spans.computeBounds(isStale ? snapshots.applied : snapshots.all, time, isStale && !isFinalCheck);
    const firstMinute = fromMs / minuteMs;
    const actual = new Map(
      series
        .filter((entry) => countedServices.some((service) => service === entry.name))
        .flatMap((entry) => entry.calls.map((calls, step) => [`${entry.name} ${firstMinute + step}`, calls] as const)),
    );
    for (const key of new Set([...actual.keys(), ...bounds.atLeast.keys()])) {
      const [count, min, max] = [actual, bounds.atLeast, bounds.atMost].map((counts) => counts.get(key) ?? 0);
      if (count === undefined || min === undefined || max === undefined || (count >= min && count <= max)) continue;
      const [from, to] = [time.fromNs, time.toNs];
      reportViolation(
        `Q6: ${target.id} counted ${count} spans for service and minute "${key}" between ${from} and ${to}, expected ${min} to ${max}`,
      );
    }
    return true;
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
