/** Kills leader after leader under a small load, and at the end looks up every acked span on every node. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalCluster } from '../../cluster/local-cluster.ts';
import type { LocalNode } from '../../cluster/local-node.ts';
import { smallExport, type SmallExport } from '../../test/support/otlp-workload.ts';
import { agreedLeader, eventually, QuorateClient } from '../../test/support/quorate-client.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';

/** Pause between two exports of the steady load through each node. */
const loadRestMs = 10;

export interface Kills {
  readonly rounds: readonly Failover[];
  /** `spans` counts acked spans. `missing` lists those that a node does not show, as `trace/span`. */
  readonly spans: number;
  readonly missing: readonly string[];
}

export async function killLeaders(
  cluster: LocalCluster,
  kills: number,
  onRound: (killed: string, round: Failover) => void,
): Promise<Kills> {
  const random = new SeededRandom(Date.now() % 2 ** 31);
  const ledger = new AckLedger();
  const clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  let isOver = false;
  const load = Promise.all(
    clients.map(async (client) => {
      while (!isOver) {
        const sent = smallExport(random, { spans: random.between(1, 3) });
        if ((await client.export(sent.body)).outcome === 'ok') ledger.acked(sent);
        await delay(loadRestMs);
      }
    }),
  );
  const rounds: Failover[] = [];
  try {
    while (rounds.length < kills) {
      const { id, term } = await agreedLeader(clients);
      // A random wait, so that the kill comes at any moment between two heartbeats.
      await delay(300 + random.below(300));
      const node = cluster.node(id);
      const survivors = clients.filter((client) => client.id !== id);
      const round = await failover(node, term, survivors, { random, ledger });
      rounds.push(round);
      onRound(id, round);
      await node.start();
    }
    isOver = true;
    await load;
    const missing = (await Promise.all(clients.map(async (client) => ledger.missingOn(client)))).flat();
    return { rounds, spans: ledger.spans, missing };
  } finally {
    isOver = true;
    await load;
    for (const client of clients) client.close();
  }
}

// Kills one leader, and measures how long each survivor takes to acknowledge again, and which steps took the time.

/** A new export begins this often through each survivor, even if earlier ones have no answer yet. */
const beginEveryMs = 10;
const retryMs = 5;
const watchEveryMs = 3;
const patienceMs = 30_000;

/** All times in ms from the moment the signal was sent. */
export interface Failover {
  /** First ack of any export begun after the kill, by survivor. */
  readonly firstAckMs: ReadonlyMap<string, number>;
  /**
   * Ack of the first export after the kill, by survivor: the wait of a client that exports at the moment of the kill.
   */
  readonly firstExportMs: ReadonlyMap<string, number>;
  /** When the first survivor had noticed the loss: it had no leader, or was in a newer term. */
  readonly noticedMs: number;
  /** When a survivor first reported that it is the leader. */
  readonly electedMs: number;
  /** Terms that the election took: 1, or more when votes were split. */
  readonly terms: number;
}

/**
 * Kills `leader`, which led in `term`, and measures its survivors. Rejects when one of them does not ack within 30 s.
 */
async function failover(
  leader: LocalNode,
  term: number,
  survivors: readonly QuorateClient[],
  { random, ledger }: { random: SeededRandom; ledger: AckLedger },
): Promise<Failover> {
  const startedMs = performance.now();
  const sinceMs = (): number => performance.now() - startedMs;
  const killed = leader.kill('SIGKILL');
  const firstAckMs = new Map<string, number>();
  const firstExportMs = new Map<string, number>();

  const exportUntilAcked = async (client: QuorateClient): Promise<void> => {
    const sent = smallExport(random, { spans: random.between(1, 3) });
    while (sinceMs() < patienceMs) {
      const { outcome } = await client.export(sent.body);
      if (outcome === 'ok') {
        ledger.acked(sent);
        return;
      }
      await delay(retryMs);
    }
    throw new Error(`an export through ${client.id} was not acknowledged within ${patienceMs} ms of the kill`);
  };
  const probe = async (client: QuorateClient): Promise<void> => {
    const begun: Promise<void>[] = [];
    while (!firstAckMs.has(client.id) && sinceMs() < patienceMs) {
      const isFirst = begun.length === 0;
      begun.push(
        exportUntilAcked(client).then(() => {
          if (!firstAckMs.has(client.id)) firstAckMs.set(client.id, sinceMs());
          if (isFirst) firstExportMs.set(client.id, sinceMs());
        }),
      );
      await Promise.race([delay(beginEveryMs), begun.at(-1)]);
    }
    await Promise.all(begun);
  };

  let noticedMs = Number.NaN;
  let electedMs = Number.NaN;
  let reached = term;
  const watch = async (client: QuorateClient): Promise<void> => {
    while (Number.isNaN(electedMs) && sinceMs() < patienceMs) {
      const view = await client.cluster();
      if (view !== undefined && Number.isNaN(noticedMs) && (view.term > term || view.leader === undefined))
        noticedMs = sinceMs();
      if (view !== undefined && view.role === 'leader' && view.term > term && Number.isNaN(electedMs)) {
        electedMs = sinceMs();
        reached = view.term;
      }
      await delay(watchEveryMs);
    }
  };

  await Promise.all([killed, ...survivors.flatMap((client) => [probe(client), watch(client)])]);
  return { firstAckMs, firstExportMs, noticedMs, electedMs, terms: reached - term };
}

/** Lookups in progress at a time, on each node. */
const lookupsMax = 8;

/** Records which spans were acknowledged, and looks them all up on every node at the end. */
class AckLedger {
  /** Acked span ids by trace id. */
  readonly #acked = new Map<string, string[]>();
  #spans = 0;

  /** Spans acknowledged so far. */
  get spans(): number {
    return this.#spans;
  }

  acked({ traceId, spanIds }: SmallExport): void {
    const of = this.#acked.get(traceId) ?? [];
    this.#acked.set(traceId, of);
    of.push(...spanIds);
    this.#spans += spanIds.length;
  }

  /** Acked spans that this node does not show, as `trace/span`. Rejects when the node keeps giving no answer. */
  async missingOn(client: QuorateClient): Promise<string[]> {
    const missing: string[] = [];
    const left = this.#acked.entries();
    const look = async (): Promise<void> => {
      for (const [traceId, spanIds] of left) {
        const answer = await eventually(`${client.id} to answer`, async () =>
          client.spanIds(traceId).catch(() => undefined),
        );
        const shown = new Set(answer);
        missing.push(...spanIds.filter((id) => !shown.has(id)).map((id) => `${traceId}/${id}`));
      }
    };
    await Promise.all(Array.from({ length: lookupsMax }, look));
    return missing;
  }
}
