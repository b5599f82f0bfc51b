/** During a rolling restart under load, clients that retry once on another node see no failures. */
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { type BufferedResponse, HttpClient } from '../support/http.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

const writersPerNode = 2;

/** Writers for every node. Each retries an unacknowledged export once, on the next node. */
class RetryingClients {
  /** The spans of every acknowledged export, by trace. */
  readonly acked = new Map<string, readonly string[]>();
  /** The errors of exports that both nodes failed to acknowledge. */
  readonly failures: string[] = [];
  retried = 0;
  readonly #cluster: TestCluster;
  readonly #random = new SeededRandom(5);
  #running: readonly Promise<void>[] = [];
  #stopped = false;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  start(): void {
    const { clients } = this.#cluster;
    this.#running = clients.flatMap((first, index) =>
      Array.from({ length: writersPerNode }, async () =>
        this.#write(first, clients[(index + 1) % clients.length] ?? first),
      ),
    );
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }

  async waitForAcks(count: number): Promise<void> {
    const target = this.acked.size + count;
    await eventually(`${count} more acks`, async () => this.acked.size >= target);
  }

  async #write(first: QuorateClient, second: QuorateClient): Promise<void> {
    while (!this.#stopped) {
      const { body, traceId, spanIds } = createSmallExport(this.#random, { spans: 2 });
      const firstAttempt = await first.export(body);
      const response = firstAttempt.outcome === 'ok' ? firstAttempt : await second.export(body);
      if (firstAttempt.outcome !== 'ok') this.retried += 1;
      if (response.outcome === 'ok') this.acked.set(traceId, spanIds);
      else this.failures.push(`${first.id}: ${firstAttempt.detail}; then ${second.id}: ${response.detail}`);
      await delay(this.#random.below(60));
    }
  }
}

test('during a rolling restart, no write fails twice and every acknowledged span reaches every node', async () => {
  const cluster = await startTestCluster();
  const clients = new RetryingClients(cluster);
  clients.start();
  await clients.waitForAcks(50);
  let transfers = 0;
  // Restart the leader first, so that its successor is also stopped while it leads.
  for (const id of await listLeaderFirst(cluster)) {
    expect(await cluster.node(id).stop()).toBe('exit code 0');
    if (cluster.node(id).lastLines.some((line) => line.includes('transferred leadership'))) transfers += 1;
    await clients.waitForAcks(30);
    await cluster.node(id).start();
    await clients.waitForAcks(30);
  }
  await clients.stop();
  expect(transfers).toBeGreaterThan(0);
  expect(clients.retried).toBeGreaterThan(0);
  expect(clients.failures).toEqual([]);
  for (const node of cluster.clients) {
    for (const [trace, spans] of clients.acked)
      expect((await node.fetchSpanIds(trace)).toSorted()).toEqual([...spans].toSorted());
  }
});

async function listLeaderFirst(cluster: TestCluster): Promise<readonly string[]> {
  const leader = await cluster.leader();
  return [leader.id, ...cluster.clientsExcept(leader.id).map(({ id }) => id)];
}

test('POST /api/v1/cluster/leader on any node transfers leadership under load, without a redirect', async () => {
  const cluster = await startTestCluster();
  const clients = new RetryingClients(cluster);
  clients.start();
  for (const client of cluster.clients) {
    // On an overloaded machine, a concurrent election can make the transfer fail, so retry.
    const [before, response] = await eventually('another leader', async () => {
      const leader = await cluster.leader();
      const { status, body } = await transferLeadership(client.url, cluster.clientsExcept(leader.id)[0]?.id ?? '');
      return status === 200 && ([leader, JSON.parse(body.toString()) as { leader: string; term: number }] as const);
    });
    expect(response.leader).toBe(cluster.clientsExcept(before.id)[0]?.id);
    expect(response.term).toBeGreaterThan(before.term);
    await clients.waitForAcks(20);
  }
  await clients.stop();
  expect(clients.failures).toEqual([]);
});

async function transferLeadership(url: string, to: string): Promise<BufferedResponse> {
  const http = new HttpClient(url);
  const body = Buffer.from(JSON.stringify({ to }));
  const headers = { 'content-type': 'application/json' };
  try {
    return await http.send({ method: 'POST', path: '/api/v1/cluster/leader', headers, body, timeoutMs: 10_000 });
  } finally {
    http.close();
  }
}
