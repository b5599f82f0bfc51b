/** Clients of a simulated cluster that send spans of many minutes, and ask any node how many there are (invariant Q6). */
import { byService } from '../../src/query/aggregate/call-rates.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createStepsWithin } from '../../src/query/scan/time-steps.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import {
  allMinutes,
  type CountedExport,
  countedServices,
  type CountedSpans,
  type CountedTime,
} from './counted-spans.ts';
import type { SimRandom } from './platform/random.ts';

export interface CountClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for an answer as long as a client does; null if there is none, or if the node refused. */
  readonly ask: <Answer>(target: ClientTarget, answer: Promise<Answer>) => Promise<Answer | null>;
  readonly spans: CountedSpans;
  /** Blocks are large enough for more names than they keep. */
  readonly hasLargeBlocks: boolean;
}

export class CountClients {
  readonly #options: CountClientsOptions;
  /** Exports without an answer, which clients send again. */
  readonly #unanswered: CountedExport[] = [];
  readonly counts = { answers: 0 };

  constructor(options: CountClientsOptions) {
    this.#options = options;
  }

  /** Whether a client should send or count now. It draws from a stream of its own, so reads and writes stay as they are. */
  get isDue(): boolean {
    return this.#options.random.below(3) === 0;
  }

  async sendOrCount(name: string): Promise<void> {
    const { random, getTargets } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    if (random.below(3) > 0) await this.#send(name, target);
    else await this.#count(name, target, randomTime(random));
  }

  async #send(name: string, target: ClientTarget): Promise<void> {
    const { random, ask, spans, reportViolation, recordOperation, scheduler, hasLargeBlocks } = this.#options;
    const again = random.below(3) === 0 ? this.#unanswered.shift() : undefined;
    const request = again ?? spans.export(random, hasLargeBlocks && random.below(8) === 0);
    const startMs = scheduler.nowMs;
    spans.sending(request);
    const answer = await ask(target, target.store.write(request.body));
    if (answer === null) this.#unanswered.push(request);
    else if (answer.mode === 'cp' && !spans.isCommitted(request))
      reportViolation(`R12: ${target.id} acknowledged ${request.spans} spans to count, which are not all committed`);
    recordOperation({
      client: name,
      node: target.id,
      action: 'write',
      startMs,
      outcome: answer === null ? 'unknown' : 'ok',
    });
  }

  /** What a node says when all is well, and no node has spans that others lack. Resolves with null if it refused. */
  async countAll(target: ClientTarget): Promise<true | null> {
    const { random } = this.#options;
    for (const time of [allMinutes, randomTime(random), randomTime(random)])
      if ((await this.#count('at last', target, time)) === null) return null;
    return true;
  }

  async #count(name: string, target: ClientTarget, time: CountedTime): Promise<true | null> {
    const { ask, apObserver, random, spans, reportViolation, recordOperation, scheduler } = this.#options;
    const startMs = scheduler.nowMs;
    const isLast = name === 'at last';
    const asked = apObserver === null || (!isLast && random.below(4) === 0) ? 'linearizable' : null;
    const before = { all: spans.asks(null), applied: spans.asks(target.store.cluster.replicaStatus?.applied ?? 0) };
    const read = await ask(
      target,
      target.store.statistics.callRates(asked, createStepsWithin(time, minuteMs), byService),
    );
    const isWhole = read !== null && read.result.summarisedFrom === null;
    recordOperation({ client: name, node: target.id, action: 'count', startMs, outcome: isWhole ? 'ok' : 'refused' });
    if (!isWhole) return null;
    this.counts.answers += 1;
    const { fromMs, series } = read.result;
    const isStale = read.consistency === 'stale';
    const bounds = spans.boundsOf(isStale ? before.applied : before.all, time, isStale && !isLast);
    const firstMinute = fromMs / minuteMs;
    const found = new Map(
      series
        .filter((one) => countedServices.some((service) => service === one.name))
        .flatMap((one) => one.calls.map((calls, step) => [`${one.name} ${firstMinute + step}`, calls] as const)),
    );
    for (const cell of new Set([...found.keys(), ...bounds.atLeast.keys()])) {
      const [count, least, most] = [found, bounds.atLeast, bounds.atMost].map((counts) => counts.get(cell) ?? 0);
      if (count === undefined || least === undefined || most === undefined || (count >= least && count <= most))
        continue;
      const [from, to] = [time.fromNs, time.toNs];
      reportViolation(
        `Q6: ${target.id} counts ${count} spans of service and minute "${cell}" in ${from} to ${to}, and there are ${least} to ${most}`,
      );
    }
    return true;
  }
}

/** It begins and ends in any minute with spans, or between two of them. */
function randomTime(random: SimRandom): CountedTime {
  const minuteNs = 60_000_000_000n;
  const late = { fromNs: allMinutes.fromNs + minuteNs, toNs: allMinutes.fromNs + 2n * minuteNs - 1n };
  const firstNs = allMinutes.toNs + 1n - BigInt(1 + random.below(6)) * minuteNs;
  const now = { fromNs: firstNs, toNs: firstNs + BigInt(1 + random.below(3)) * minuteNs - 1n };
  const { fromNs, toNs } = random.pick([late, now]);
  const isCut = random.below(2) === 0;
  const cutNs = isCut ? BigInt(random.below(30_000)) * 1_000_000n : 0n;
  return { fromNs: fromNs + cutNs, toNs: isCut && random.below(2) === 0 ? toNs + cutNs : toNs };
}
