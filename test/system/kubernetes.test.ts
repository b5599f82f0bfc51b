/**
 * Emulates a StatefulSet controller against real processes: it deletes pods as Kubernetes does, sometimes several at
 * once, and restarts each after a delay. The settings and the `preStop` hook come from cluster/k8s/statefulset.yaml.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { derivePod, type StatefulSet } from '../cluster/pod.ts';
import type { NodeEnvironment, TestCluster } from '../support/cluster.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

const manifest = join(import.meta.dirname, '../../cluster/k8s/statefulset.yaml');
const statefulSet = parse(readFileSync(manifest, 'utf8')) as StatefulSet;
/** Simulated time to schedule a pod, attach its volume and pull the image. */
const schedulingMs = 1_500;

/** Returns a pod's settings, without its node ID and member list. */
function getPodSettings(id: string): NodeEnvironment {
  const { environment } = derivePod(statefulSet, Number(id.slice(1)) - 1);
  const { QUORATE_ID, QUORATE_CLUSTER, ...settings } = environment;
  if (QUORATE_ID === undefined || QUORATE_CLUSTER === undefined) throw new Error('a pod needs an id and a cluster');
  return settings;
}

class Controller {
  readonly #cluster: TestCluster;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** Runs the `preStop` hook and `check`, then stops the pod and waits for it to exit. */
  async stop(node: LocalNode, check: () => Promise<void>): Promise<void> {
    const [program, ...args] = derivePod(statefulSet, 0).preStop;
    expect(program).toBe('quorate');
    const { code, stderr } = await runCli(args, { QUORATE_URL: node.http });
    expect([code, stderr]).toEqual([0, '']);
    await check();
    expect(await node.stop()).toBe('exit code 0');
  }

  /** Deletes and recreates a pod, and waits until it is ready. */
  async replace(node: LocalNode): Promise<void> {
    await this.stop(node, async () => {
      for (const other of this.#cluster.nodes.filter((member) => member !== node)) {
        expect(other.process, `${other.id} runs when ${node.id} stops`).not.toBeNull();
        await eventually(`${other.id} to be ready when ${node.id} stops`, async () => other.isReady());
      }
    });
    await delay(schedulingMs);
    await node.start();
  }
}

/** Writes continuously, and fails over to the next member after an error. */
class Writer {
  readonly acked = new Map<string, readonly string[]>();
  longestPauseMs = 0;
  readonly #running: Promise<void>;
  #stopped = false;

  constructor(cluster: TestCluster) {
    this.#running = this.#write(cluster);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  async #write({ clients }: TestCluster): Promise<void> {
    const random = new SeededRandom(19);
    let ackedMs = performance.now();
    for (let clientIndex = 0; !this.#stopped;) {
      const { body, traceId, spanIds } = createSmallExport(random, { spans: 2 });
      const response = await clients[clientIndex % clients.length]?.export(body, 2_000);
      if (response?.outcome !== 'ok') {
        clientIndex += 1;
        continue;
      }
      this.acked.set(traceId, spanIds);
      this.longestPauseMs = Math.max(this.longestPauseMs, performance.now() - ackedMs);
      ackedMs = performance.now();
      await delay(30);
    }
  }
}

test('writes continue while the controller replaces any number of pods at once', async () => {
  const cluster = await startTestCluster({ settings: getPodSettings });
  const controller = new Controller(cluster);
  const writer = new Writer(cluster);
  const replaceAll = async (...ids: readonly string[]): Promise<void> => {
    await Promise.all(ids.map(async (id) => controller.replace(cluster.node(id))));
    const ackedCount = writer.acked.size;
    await expect.poll(() => writer.acked.size).toBeGreaterThan(ackedCount);
  };
  // A rolling update replaces the last pod first, and waits for each to become ready.
  for (const id of ['n3', 'n2', 'n1']) await replaceAll(id);
  // Then replace two pods at once, and finally all three.
  await replaceAll('n1', 'n2');
  await replaceAll('n3', 'n2', 'n1');
  await writer.stop();
  process.stdout.write(`the longest time without an acknowledged write: ${Math.round(writer.longestPauseMs)} ms\n`);
  for (const [trace, spans] of writer.acked)
    expect((await cluster.client('n1').fetchSpanIds(trace)).toSorted()).toEqual(spans.toSorted());
});

test('all pods can stop and restart at once after `ok-to-stop --all`', async () => {
  const cluster = await startTestCluster({ settings: getPodSettings });
  const controller = new Controller(cluster);
  const result = await runCli(['cluster', 'ok-to-stop', '--all'], { QUORATE_URL: cluster.node('n1').http });
  expect(result.code).toBe(0);
  await Promise.all(cluster.nodes.map(async (node) => controller.stop(node, async () => undefined)));
  await cluster.startAll();
});
