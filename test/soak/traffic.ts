/**
 * The clients of a soak run. They export, look up, search and delete traces at fixed rates, and retry during faults.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { DeletionCoverage } from '../../src/common/api-types.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { realClock } from '../../src/platform/real/clock.ts';
import { Semaphore } from '../../src/platform/semaphore.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { retry, TransientError } from './deployment.ts';
import type { NatsClient } from './nats-client.ts';
import type { SoakRun } from './run.ts';
import {
  decodeLookup,
  encodeExport,
  getRound,
  hasLateSpans,
  type Item,
  lateExportDelayMs,
  lateService,
  listRoundTraces,
  natsTenant,
  retentionMs,
  roundMs,
  type Signal,
  type Tenant,
  tenants,
  type TraceRef,
  tracesPerRound,
} from './workload.ts';

const probeIntervalMs = 2_000;
const maxSearchPages = 5;
const deletionIntervalMs = 15_000;
/** The first lookup of a trace happens at a random age below this, so that it covers packed and unpacked traces. */
const maxLookupDelayMs = 0.75 * retentionMs;
/** The most rounds that may await their lookups. A longer backlog means that the run is not applying its load. */
const maxPendingRounds = 300;

// Without these limits, the backlog from an outage would arrive at once, and retries could keep the nodes overloaded.
const limitLookups = new Semaphore({ clock: realClock, permits: 2 }).createLimiter();
const limitRounds = new Semaphore({ clock: realClock, permits: 4 }).createLimiter();

/** Looks up the spans and records of a trace, and compares them with the oracle. */
export async function checkTrace(
  { deployment, oracle }: SoakRun,
  trace: TraceRef,
  { node, wasDeleted = oracle.has(trace, 'deleted') }: { node?: LocalNode; wasDeleted?: boolean } = {},
): Promise<void> {
  for (const signal of ['spans', 'records'] as const) {
    const path = `/api/v1/traces/${oracle.workload.getTraceId(trace)}${signal === 'spans' ? '' : '/logs'}`;
    const items = await retry(`a lookup of ${oracle.formatTrace(trace)}`, async () => {
      const mayBeQueued = signal === 'spans' && trace.tenant === natsTenant && !oracle.has(trace, 'lookedUp');
      const request = { client: trace.tenant, allowedStatus: 404, ...(node && { node }) };
      const { status, headers, body } = await limitLookups(() => deployment.send(path, request));
      if (/archive-unreachable|faulty-file/.test(String(headers['quorate-gaps'])))
        throw new TransientError('the archive is unavailable');
      const served = status === 200 ? decodeLookup(String(body)) : [];
      if (served.length === 0 && mayBeQueued && !oracle.has(trace, 'deleting'))
        throw new TransientError('the spans were published to NATS, but are not stored');
      return served;
    });
    oracle.checkLookup(trace, signal, items, wasDeleted);
  }
}

export class Traffic {
  readonly #run: SoakRun;
  readonly #nats: NatsClient;
  /** For each round, the Unix time at which all its traces had been looked up, or 0. */
  readonly #checkedAtMs: Float64Array;
  readonly #deletionRandom: SeededRandom;

  constructor(run: SoakRun, nats: NatsClient) {
    this.#run = run;
    this.#nats = nats;
    this.#checkedAtMs = new Float64Array(run.roundCount);
    this.#deletionRandom = run.createRandom('deletions');
  }

  /** Starts the rounds on schedule, even if earlier ones are still being retried. */
  async exportUntilEnd(onFailure: (error: unknown) => void): Promise<void> {
    const run = this.#run;
    const random = run.createRandom('exports');
    const pendingRounds = new Set<Promise<void>>();
    for (let round = 0; round < run.roundCount; round += 1) {
      await run.sleep(round * roundMs - run.elapsedMs);
      // A planted loss should be found at once.
      const lookupDelayMs = run.options.plantedLoss === null ? random.below(maxLookupDelayMs) : 0;
      const pending: Promise<void> = this.#runRound(round, lookupDelayMs)
        .catch(onFailure)
        .finally(() => pendingRounds.delete(pending));
      pendingRounds.add(pending);
      if (pendingRounds.size > maxPendingRounds)
        throw new Error('the cluster cannot keep up with the load: check that the machine has enough idle CPU time');
    }
    await Promise.all(pendingRounds);
  }

  /**
   * Reads random traces of any age. This also keeps the archive reader process alive on the node that is never killed.
   */
  async probeUntilEnd(): Promise<void> {
    const run = this.#run;
    const random = run.createRandom('probes');
    while (await run.sleep(probeIntervalMs)) {
      const trace = this.#pickTrace(random, Infinity);
      if (trace !== null && run.oracle.has(trace, 'lookedUp')) {
        const isExpired = this.#isExpired(trace);
        await checkTrace(run, trace, random.below(2) === 0 ? { node: run.deployment.survivor } : {});
        if (isExpired) run.count('traces looked up after they expired from the log');
      }
      const recentTrace = this.#pickTrace(random, retentionMs / 2);
      if (recentTrace !== null && run.oracle.has(recentTrace, 'lookedUp')) await this.#search(recentTrace);
    }
  }

  /** Deletes recent and old traces in turn. */
  async deleteUntilEnd(): Promise<void> {
    for (let turn = 0; await this.#run.sleep(deletionIntervalMs); turn += 1)
      await this.deleteRandomTrace(turn % 2 === 0 ? retentionMs / 2 : Infinity);
  }

  async deleteRandomTrace(maxAgeMs: number): Promise<void> {
    const run = this.#run;
    const { deployment, oracle } = run;
    const trace = this.#pickTrace(this.#deletionRandom, maxAgeMs);
    if (trace === null) return;
    const isExpired = this.#isExpired(trace);
    const body = Buffer.from(JSON.stringify({ traceId: oracle.workload.getTraceId(trace) }));
    oracle.mark(trace, 'deleting');
    await retry(`the deletion of ${oracle.formatTrace(trace)}`, async () => {
      const result = await deployment.sendForJson<DeletionCoverage>('/api/v1/deletions', {
        client: trace.tenant,
        body,
      });
      if (!result.complete) throw new TransientError(JSON.stringify(result.gaps));
    });
    oracle.mark(trace, 'deleted');
    run.count(isExpired ? 'deletions from the archive' : 'deletions from the log');
    // The other tenants must keep their traces with the same ID.
    for (const tenant of tenants)
      if (oracle.has({ ...trace, tenant }, 'acknowledged')) await checkTrace(run, { ...trace, tenant });
    await checkTrace(run, this.#deletionRandom.pick([...oracle.listTraces('deleted')]));
    run.count('deleted traces looked up', 2);
  }

  async #runRound(round: number, lookupDelayMs: number): Promise<void> {
    const run = this.#run;
    await limitRounds(() => Promise.all(tenants.map((tenant) => this.#exportRound(tenant, round))));
    const lateTenants = tenants.filter((tenant) => hasLateSpans(tenant, round));
    await Promise.all([run.sleep(lookupDelayMs), ...lateTenants.map((tenant) => this.#exportLateSpans(tenant, round))]);
    for (const trace of tenants.flatMap((tenant) => listRoundTraces(tenant, round))) {
      await checkTrace(run, trace);
      run.oracle.mark(trace, 'lookedUp');
      run.count('traces looked up');
    }
    this.#checkedAtMs[round] = Date.now();
  }

  /** Exports a round, except for its late spans. */
  async #exportRound(tenant: Tenant, round: number): Promise<void> {
    const { oracle, options } = this.#run;
    const traces = listRoundTraces(tenant, round);
    const isPartial = hasLateSpans(tenant, round);
    for (const trace of traces) oracle.mark(trace, 'sent');
    for (const signal of ['records', 'spans'] as const) {
      const items = traces
        .flatMap((trace) => oracle.workload.listItems(trace, signal))
        .filter(({ service }) => !(isPartial && signal === 'spans' && service === lateService));
      if (signal === options.plantedLoss && round === 1) items.pop();
      await this.#export(tenant, signal, items);
    }
    if (!isPartial) for (const trace of traces) oracle.mark(trace, 'acknowledged');
  }

  async #exportLateSpans(tenant: Tenant, round: number): Promise<void> {
    const { oracle } = this.#run;
    const traces = listRoundTraces(tenant, round);
    const spans = traces
      .flatMap((trace) => oracle.workload.listItems(trace, 'spans'))
      .filter(({ service }) => service === lateService);
    // Unlike `run.sleep`, this delay is not cut short by the end of the run.
    await delay(lateExportDelayMs);
    await this.#export(tenant, 'spans', spans);
    for (const trace of traces) oracle.mark(trace, 'acknowledged');
  }

  async #export(tenant: Tenant, signal: Signal, items: readonly Item[]): Promise<void> {
    const run = this.#run;
    const json = encodeExport(items, signal);
    if (signal === 'records') {
      await this.#post(tenant, signal, json);
      run.count('log records acknowledged', items.length);
    } else if (tenant === natsTenant) {
      await this.#nats.publishExport(json);
      run.count('spans acknowledged by NATS', items.length);
    } else if (tenant === 'production') {
      await this.#post(tenant, signal, Buffer.from(decodeJsonExport(json).request), 'application/x-protobuf');
      run.count('spans acknowledged as protobuf', items.length);
    } else {
      await this.#post(tenant, signal, json);
      run.count('spans acknowledged as JSON', items.length);
    }
  }

  async #post(client: Tenant, signal: Signal, body: Buffer, contentType = 'application/json'): Promise<void> {
    const path = signal === 'spans' ? '/v1/traces' : '/v1/logs';
    const response = await retry(`an export to ${path}`, () =>
      this.#run.deployment.send(path, { client, body, contentType }),
    );
    if (!['', '{}'].includes(String(response.body)))
      throw new Error(`an export to ${path} was partly rejected: ${String(response.body)}`);
  }

  async #search(trace: TraceRef): Promise<void> {
    const run = this.#run;
    const { deployment, oracle } = run;
    const client = trace.tenant;
    const wasDeleted = oracle.has(trace, 'deleted');
    const query = `order.id=${client}-${trace.number}`;
    const found = await retry(`the search for ${query}`, async () => {
      await deployment.send('/api/v1/services', { client });
      const traceIds: string[] = [];
      const params = new URLSearchParams({ q: query, archive: 'false' });
      // A page ends at its time limit, so even a search for one trace can have several.
      for (let count = 0; count < maxSearchPages; count += 1) {
        const { traces, next } = await deployment.sendForJson<{ traces: { traceId: string }[]; next: string | null }>(
          `/api/v1/traces?${params.toString()}`,
          { client },
        );
        for (const { traceId } of traces) traceIds.push(traceId);
        if (next === null) return traceIds.join();
        params.set('after', next);
      }
      throw new TransientError('the search timed out');
    });
    const mayBeAbsent = oracle.has(trace, 'deleting') || run.elapsedMs - getRound(trace) * roundMs > retentionMs;
    const isMissing = found === '' && !mayBeAbsent;
    const isUnexpected = found !== '' && (wasDeleted || found !== oracle.workload.getTraceId(trace));
    if (isMissing || isUnexpected) throw new Error(`the search for ${query} returned [${found}]`);
    run.count('searches');
  }

  /** Returns an acknowledged trace, or null if none was found. */
  #pickTrace(random: SeededRandom, maxAgeMs: number): TraceRef | null {
    const { elapsedMs, oracle } = this.#run;
    const toNumber = (ms: number): number => Math.floor(Math.max(0, ms) / roundMs) * tracesPerRound;
    for (let attempt = 0; attempt < 10; attempt += 1) {
      const number = random.between(toNumber(elapsedMs - maxAgeMs), toNumber(elapsedMs));
      const trace = { tenant: random.pick(tenants), number };
      if (oracle.has(trace, 'acknowledged')) return trace;
    }
    return null;
  }

  /** Whether the trace is certain to have left the log, so that only the archive has it. */
  #isExpired(trace: TraceRef): boolean {
    const checkedAtMs = this.#checkedAtMs[getRound(trace)] ?? 0;
    return checkedAtMs > 0 && checkedAtMs < (this.#run.deployment.lastStatus?.retention?.trimmedToMs ?? 0);
  }
}
