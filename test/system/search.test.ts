/** Search on a cluster of real processes: exact pagination while the leader is killed. */
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../support/cluster.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient, type SearchPage } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const readers = 5;
const scansPerReader = 3;
const minKills = 3;
/** Concurrent exports share a block. With a block per trace, a page on a busy machine ends after its first trace. */
const writersPerNode = 16;
const tracesReadPerWrite = 50;

/** Exports traces through all nodes, and records the IDs of the acknowledged ones. */
class Writers {
  readonly acked: string[] = [];
  /**
   * Each scan covers all traces so far, so writers with a fixed pace would outrun the readers on a slow machine. The
   * readers raise this limit as they advance.
   */
  maxTraces = 1_500;
  #stopped = false;
  readonly #running: Promise<void>[];

  constructor(clients: readonly QuorateClient[]) {
    this.#running = clients
      .flatMap((client) => Array.from({ length: writersPerNode }, () => client))
      .map((client, index) => this.#write(client, new SeededRandom(index)));
  }

  async #write(client: QuorateClient, random: SeededRandom): Promise<void> {
    while (!this.#stopped) {
      const { body, traceId } = createSmallExport(random, { spans: 2 });
      if ((await client.export(body)).outcome === 'ok') this.acked.push(traceId);
      else await delay(20);
      while (this.acked.length >= this.maxTraces && !this.#stopped) await delay(20);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }
}

/** Returns the trace IDs of all pages, fetching each page from a random node. */
async function paginate(
  clients: readonly QuorateClient[],
  random: SeededRandom,
  onPage: (traceCount: number) => void,
): Promise<string[]> {
  const traceIds: string[] = [];
  let after: string | null = null;
  do {
    const before: string | null = after;
    const page: SearchPage = await eventually('a page', () =>
      random
        .pick(clients)
        .search('service:small', { limit: random.between(20, 200), after: before })
        .catch(() => undefined),
    );
    traceIds.push(...page.traces.map(({ traceId }) => traceId));
    after = page.next;
    onPage(page.traces.length);
  } while (after !== null);
  return traceIds;
}

test('five paginating clients see no duplicate or missing traces while the leader is killed', async () => {
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.stop());
  const writers = new Writers(cluster.clients);
  onTestFinished(() => writers.stop());
  await eventually('traces to search', async () => writers.acked.length > 1_000);

  let activeReaders = readers;
  let kills = 0;
  const scans = Array.from({ length: readers }, async (_, index) => {
    const random = new SeededRandom(100 + index);
    for (let round = 0; round < scansPerReader || kills < minKills; round += 1) {
      const expected = [...writers.acked];
      const traceIds = await paginate(cluster.clients, random, (traceCount) => {
        writers.maxTraces += traceCount / tracesReadPerWrite;
      });
      const seen = new Set(traceIds);
      expect(traceIds.length - seen.size, 'duplicate traces').toBe(0);
      expect(expected.filter((traceId) => !seen.has(traceId))).toEqual([]);
    }
    activeReaders -= 1;
  });
  const killing = (async () => {
    while (activeReaders > 0) {
      const { id } = await cluster.leader();
      await cluster.node(id).kill();
      kills += 1;
      await delay(500);
      await cluster.node(id).start();
      await delay(500);
    }
  })();
  await Promise.all(scans);
  await killing;
});
