/** Searches of a cluster of real processes: exact pages while the leader is killed, and blocks of an earlier version. */
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { thisVersion } from '../../cluster/local-process.ts';
import { TestCluster } from '../support/cluster.ts';
import { OtlpWorkload, smallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient, type SearchPage } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const walkers = 5;
const walksEach = 3;

/** Exports traces through all nodes, and keeps the ids of those that were acknowledged. */
class Writers {
  readonly acked: string[] = [];
  #stopped = false;
  readonly #working: Promise<void>[];

  constructor(clients: readonly QuorateClient[]) {
    this.#working = clients.map((client, number) => this.#write(client, new SeededRandom(number)));
  }

  async #write(client: QuorateClient, random: SeededRandom): Promise<void> {
    while (!this.#stopped) {
      const { body, traceId } = smallExport(random, { spans: 2 });
      if ((await client.export(body)).outcome === 'ok') this.acked.push(traceId);
      else await delay(20);
      // Each walk covers all traces so far. At full speed, the writers would outpace the walkers on a slow machine.
      if (this.acked.length > 1_500) await delay(200);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#working);
  }
}

/** Walks through all pages, each from the next node that answers. */
async function walk(clients: readonly QuorateClient[], random: SeededRandom): Promise<string[]> {
  const found: string[] = [];
  let after: string | null = null;
  do {
    const before: string | null = after;
    const page: SearchPage = await eventually('a page', () =>
      random
        .pick(clients)
        .search('service:small', { limit: random.between(20, 200), after: before })
        .catch(() => undefined),
    );
    found.push(...page.traces.map(({ traceId }) => traceId));
    after = page.next;
  } while (after !== null);
  return found;
}

test(
  'the leader is killed while five clients walk through pages: no trace twice, none missing',
  { timeout: 300_000 },
  async () => {
    const cluster = await TestCluster.start();
    onTestFinished(() => cluster.stop());
    const writers = new Writers(cluster.clients);
    onTestFinished(() => writers.stop());
    await eventually('traces to search', async () => writers.acked.length > 1_000);

    let walking = walkers;
    const walks = Array.from({ length: walkers }, async (_, number) => {
      const random = new SeededRandom(100 + number);
      for (let round = 0; round < walksEach; round += 1) {
        const due = [...writers.acked];
        const found = await walk(cluster.clients, random);
        const seen = new Set(found);
        expect(found.length - seen.size, 'traces that came twice').toBe(0);
        expect(due.filter((traceId) => !seen.has(traceId))).toEqual([]);
      }
      walking -= 1;
    });
    let kills = 0;
    const killing = (async () => {
      while (walking > 0) {
        const { id } = await cluster.leader();
        await cluster.node(id).kill();
        kills += 1;
        await delay(500);
        await cluster.node(id).start();
        await delay(500);
      }
    })();
    await Promise.all(walks);
    await killing;
    expect(kills).toBeGreaterThan(1);
  },
);

test('spans that 0.2.0 stored are found at once, and summarised in the background', { timeout: 300_000 }, async () => {
  const { program: old, remove } = unpackRelease('0.2.0');
  onTestFinished(remove);
  const cluster = await TestCluster.start({ program: old });
  onTestFinished(() => cluster.stop());
  const workload = new OtlpWorkload({ seed: 5, batches: 20, spansPerBatch: 512, startMs: 1_750_000_000_000 });
  const [first, ...others] = cluster.clients;
  if (first === undefined) throw new Error('the cluster has nodes');
  for (let round = 0; round < 10; round += 1)
    await Promise.all(Array.from({ length: 8 }, (_, at) => first.export(workload.body(8 * round + at))));
  const random = new SeededRandom(9);
  const { body, traceId } = smallExport(random, { spans: 2 });
  expect((await first.export(body)).outcome).toBe('ok');

  for (const node of cluster.nodes) await node.stop();
  for (const node of cluster.nodes) node.program = thisVersion;
  await Promise.all(cluster.nodes.map((node) => node.start()));
  const everything = await walkAll(first, 'service:payment error');
  expect(everything.length).toBeGreaterThan(20);
  expect((await walkAll(first, 'service:small')).map(({ traceId: id }) => id)).toEqual([traceId]);
  for (const client of [first, ...others]) {
    await eventually('the end of the summaries', async () => (await summarisedFrom(client)) === null, {
      timeoutMs: 60_000,
    });
    expect(await walkAll(client, 'service:payment error')).toEqual(everything);
  }
});

async function walkAll(client: QuorateClient, q: string): Promise<SearchPage['traces'][number][]> {
  const traces: SearchPage['traces'][number][] = [];
  let after: string | null = null;
  do {
    const page: SearchPage = await client.search(q, { after });
    traces.push(...page.traces);
    after = page.next;
  } while (after !== null);
  return traces;
}

/** The time from which on the blocks of a node are summarised; null: all. */
async function summarisedFrom(client: QuorateClient): Promise<number | null> {
  const answer = await fetch(`${client.url}/api/v1/services`);
  return ((await answer.json()) as { readonly summarisedFrom: number | null }).summarisedFrom;
}
