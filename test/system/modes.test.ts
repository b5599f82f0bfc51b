/**
 * The network is repeatedly partitioned and healed under load while an operator switches between CP and AP mode. No
 * span acknowledged in either mode is lost or duplicated, and all nodes converge.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { modes } from '../../src/raft/types.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { LinkProxies } from '../support/link-proxies.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

const quorate = join(import.meta.dirname, '../../bin/quorate');
const partitions = 50;
const writersPerNode = 3;
const exportsPerTrace = 40;
/** An unused address, advertised so that peers cannot bypass the proxies. */
const unusedAddress = '127.0.0.1:1';

interface Ack {
  readonly node: string;
  readonly mode: string | undefined;
}

test(
  `no acknowledged span is lost or duplicated across ${partitions} partitions and mode switches under load`,
  { timeout: 600_000 },
  async () => {
    const links = new LinkProxies();
    onTestFinished(() => links.close());
    const mapPeerAddress = async (from: string, to: string, address: string): Promise<string> =>
      from === to ? unusedAddress : links.open(from, to, address);
    const cluster = await startTestCluster({ mapPeerAddress, settings: { QUORATE_MODE: 'ap' } });
    const random = new SeededRandom(testSeed);
    /** Acknowledgements by trace ID and span ID. */
    const acked = new Map<string, Map<string, Ack>>();
    let isDone = false;

    const write = async (client: QuorateClient): Promise<void> => {
      while (!isDone) {
        const { traceId } = createSmallExport(random, { spans: 1 });
        const spans = new Map<string, Ack>();
        acked.set(traceId, spans);
        for (let sent = 0; sent < exportsPerTrace && !isDone; sent += 1) {
          const { body, spanIds } = createSmallExport(random, { spans: 2, traceId });
          const { outcome, mode } = await client.export(body, 3_000);
          if (outcome === 'ok') for (const spanId of spanIds) spans.set(spanId, { node: client.id, mode });
          if (outcome === 'ok' && mode === 'ap' && random.below(10) === 0) {
            // The node that acknowledged a span must return it from then on.
            const returned = new Set(await client.fetchSpanIds(traceId, 'stale', 10_000));
            expect([...spans.keys()].filter((spanId) => !returned.has(spanId))).toEqual([]);
          }
          await delay(random.below(30));
        }
      }
    };
    const writers = cluster.clients.flatMap((client) => Array.from({ length: writersPerNode }, () => write(client)));
    const writersDone = Promise.all(writers).then(() => undefined);
    writersDone.catch(() => undefined);

    let switchCount = 0;
    for (let round = 0; round < partitions; round += 1) {
      const node = random.pick(cluster.ids);
      for (const { id } of random.below(4) === 0
        ? [random.pick(cluster.clientsExcept(node))]
        : cluster.clientsExcept(node)) {
        links.cut(node, id, 'bytes');
        links.cut(id, node, 'bytes');
      }
      await delay(random.between(100, 2_000));
      if (random.below(2) === 0) {
        const { status } = await random
          .pick(cluster.clients)
          .sendAdminRequest('POST', '/api/v1/cluster/mode', { mode: random.pick(modes) });
        expect([200, 409, 503]).toContain(status);
        if (status === 200) switchCount += 1;
      }
      links.heal();
      await delay(random.between(50, 800));
    }
    isDone = true;
    await writersDone;
    expect(switchCount).toBeGreaterThan(3);

    await eventually('a switch to cp', async () => {
      const { status } = await random
        .pick(cluster.clients)
        .sendAdminRequest('POST', '/api/v1/cluster/mode', { mode: 'cp' });
      return status === 200;
    });
    // `unsettled` lists the members that may still have unreplicated spans.
    await eventually('all local logs to drain', async () => {
      const views = await Promise.all(cluster.clients.map(async (client) => client.fetchClusterView()));
      return views.every((view) => view?.mode === 'cp' && view.unsettled.length === 0);
    });
    const allAcks = [...acked.values()].flatMap((spans) => [...spans.values()]);
    expect(allAcks.filter(({ mode }) => mode === 'ap').length).toBeGreaterThan(200);
    expect(allAcks.filter(({ mode }) => mode === 'cp').length).toBeGreaterThan(50);
    for (const client of cluster.clients) {
      for (const [traceId, spans] of acked) {
        const returned = await client.fetchSpanIds(traceId);
        expect(new Set(returned).size, `${traceId} on ${client.id} has a span twice`).toBe(returned.length);
        const missing = [...spans].filter(([spanId]) => !returned.includes(spanId));
        expect(missing, `${traceId} on ${client.id}`).toEqual([]);
      }
    }
    const { stdout } = await promisify(execFile)(quorate, ['verify', '--url', cluster.nodes[0]?.http ?? '']);
    expect(stdout).toMatch(/^Checked 3 nodes at entry \d+: no differences\./);
  },
);
