/** Repeatedly kills the leader under light load, and then looks up every acknowledged span on every node. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { createSmallExport, type SmallExport } from '../../test/support/otlp-workload.ts';
import { waitForLeader, eventually, QuorateClient } from '../../test/support/quorate-client.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { runWorkers } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { sumBy } from '../harness/statistics.ts';

/** Pause between the background exports to each node. */
const exportPauseMs = 10;

export interface LeaderKillResult {
  readonly rounds: readonly Failover[];
  /** `spans` counts the acknowledged spans. `missing` lists those that some node did not return, as `trace/span`. */
  readonly spans: number;
  readonly missing: readonly string[];
}

export interface FailoverResult {
  readonly rounds: readonly Omit<Failover, 'firstAckMs'>[];
  /** Time until each survivor's first ack. */
  readonly firstAckMs: readonly number[];
  /** Number of acknowledged spans that some node did not return. */
  readonly missing: number;
  /** Number of acknowledged spans. */
  readonly spans: number;
}

/** The `failover` section. */
export async function measureFailover({ quorate, kills }: SharedClusterContext): Promise<FailoverResult> {
  const { rounds, missing, spans } = await killLeaders(quorate.cluster, kills);
  return {
    rounds: rounds.map(({ noticedMs, electedMs, terms }) => ({ noticedMs, electedMs, terms })),
    firstAckMs: rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()]),
    missing: missing.length,
    spans,
  };
}

export async function killLeaders(cluster: LocalCluster, killCount: number): Promise<LeaderKillResult> {
  const random = new SeededRandom(Date.now() % 2 ** 31);
  const ledger = new AckLedger();
  const clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  let isDone = false;
  const load = Promise.all(
    clients.map(async (client) => {
      while (!isDone) {
        const sent = createSmallExport(random, { spans: random.between(1, 3) });
        if ((await client.export(sent.body)).outcome === 'ok') ledger.recordAck(sent);
        await delay(exportPauseMs);
      }
    }),
  );
  const rounds: Failover[] = [];
  try {
    while (rounds.length < killCount) {
      const { id, term } = await waitForLeader(clients);
      // Wait a random time, so that the kill can land anywhere between two heartbeats.
      await delay(300 + random.below(300));
      const node = cluster.node(id);
      const survivors = clients.filter((client) => client.id !== id);
      const round = await measureOneFailover(node, term, survivors, { random, ledger });
      rounds.push(round);
      logProgress(`killed the leader ${id}`);
      await node.start();
    }
    isDone = true;
    await load;
    const missing = (await Promise.all(clients.map(async (client) => ledger.findMissing(client)))).flat();
    return { rounds, spans: ledger.spans, missing };
  } finally {
    isDone = true;
    await load;
    for (const client of clients) client.close();
  }
}

/** A new export is sent to each survivor at this interval, even while earlier ones are pending. */
const probeIntervalMs = 10;
const retryDelayMs = 5;
const pollIntervalMs = 3;
const timeoutMs = 30_000;

/** The timeline of one failover. All times are measured from the kill signal. */
export interface Failover {
  /** Time to the first ack of any export started after the kill, by survivor. */
  readonly firstAckMs: ReadonlyMap<string, number>;
  /** When a survivor first detected the failure, by reporting no leader or a newer term. */
  readonly noticedMs: number;
  /** When a survivor first reported itself as the leader. */
  readonly electedMs: number;
  /** Number of terms that the election took: 1, or more after a split vote. */
  readonly terms: number;
}

/** Kills `leader`, the leader of `term`, and measures the failover. Rejects if a survivor does not ack within 30 s. */
async function measureOneFailover(
  leader: LocalNode,
  term: number,
  survivors: readonly QuorateClient[],
  { random, ledger }: { random: SeededRandom; ledger: AckLedger },
): Promise<Failover> {
  const startedMs = performance.now();
  const getElapsedMs = (): number => performance.now() - startedMs;
  const killed = leader.kill('SIGKILL');
  const firstAckMs = new Map<string, number>();

  const exportUntilAcked = async (client: QuorateClient): Promise<void> => {
    const sent = createSmallExport(random, { spans: random.between(1, 3) });
    while (getElapsedMs() < timeoutMs) {
      const { outcome } = await client.export(sent.body);
      if (outcome === 'ok') {
        ledger.recordAck(sent);
        return;
      }
      await delay(retryDelayMs);
    }
    throw new Error(`an export through ${client.id} was not acknowledged within ${timeoutMs} ms of the kill`);
  };
  const probe = async (client: QuorateClient): Promise<void> => {
    const pending: Promise<void>[] = [];
    while (!firstAckMs.has(client.id) && getElapsedMs() < timeoutMs) {
      pending.push(
        exportUntilAcked(client).then(() => {
          if (!firstAckMs.has(client.id)) firstAckMs.set(client.id, getElapsedMs());
        }),
      );
      await Promise.race([delay(probeIntervalMs), pending.at(-1)]);
    }
    await Promise.all(pending);
  };

  let noticedMs = Number.NaN;
  let electedMs = Number.NaN;
  let electedTerm = term;
  const watchElection = async (client: QuorateClient): Promise<void> => {
    while (Number.isNaN(electedMs) && getElapsedMs() < timeoutMs) {
      const status = await client.fetchClusterView();
      if (status !== undefined && Number.isNaN(noticedMs) && (status.term > term || status.leader === undefined))
        noticedMs = getElapsedMs();
      if (status !== undefined && status.role === 'leader' && status.term > term && Number.isNaN(electedMs)) {
        electedMs = getElapsedMs();
        electedTerm = status.term;
      }
      await delay(pollIntervalMs);
    }
  };

  await Promise.all([killed, ...survivors.flatMap((client) => [probe(client), watchElection(client)])]);
  return { firstAckMs, noticedMs, electedMs, terms: electedTerm - term };
}

/** Concurrent lookups per node. */
const lookupConcurrency = 8;

/** Records the acknowledged spans, so that they can be verified on every node. */
class AckLedger {
  /** Acknowledged span IDs by trace ID. */
  readonly #acked = new Map<string, string[]>();

  get spans(): number {
    return sumBy([...this.#acked.values()], ({ length }) => length);
  }

  recordAck({ traceId, spanIds }: SmallExport): void {
    this.#acked.set(traceId, [...(this.#acked.get(traceId) ?? []), ...spanIds]);
  }

  /** Returns the acknowledged spans that the node lacks, as `trace/span`. Rejects if the node stays unresponsive. */
  async findMissing(client: QuorateClient): Promise<string[]> {
    const missing: string[] = [];
    await runWorkers(lookupConcurrency, this.#acked.entries(), async ([traceId, spanIds]) => {
      const stored = await eventually(`${client.id} to respond`, () =>
        client.fetchSpanIds(traceId).catch(() => undefined),
      );
      missing.push(...spanIds.filter((id) => !stored.includes(id)).map((id) => `${traceId}/${id}`));
    });
    return missing;
  }
}
