/**
 * `kill -9` at random moments while a node trims, archives, packs, removes deleted traces, flushes its index and
 * catches up. After each kill, `verify --data` must pass and the node must start without reporting damage.
 * test/recovery/crash-points.test.ts covers every crash point of these jobs on a simulated disk; this test adds real
 * LevelDB files and the archive.
 */
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { measureLevelBytes } from '../../bench/harness/measure.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { runCli } from '../cli/run-quorate.ts';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { fetchPackingStatus, stopForPacking, waitUntilPacked } from '../support/node-packing.ts';
import { createSmallExport, OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const rounds = 6;
const maxExports = 20_000;
const waitOptions = { timeoutMs: hangTimeoutMs };
const corruptionPattern = /damaged|corrupt|cannot be opened|empty --data|start [\w ]+ with an empty data directory/;

/** Exports and deletes traces through random nodes. Requests may fail, because nodes are killed meanwhile. */
class Workload {
  readonly counts = { stored: 0, deleted: 0 };
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(cluster: TestCluster, random: SeededRandom) {
    this.#running = this.#run(cluster, random);
  }

  async #run(cluster: TestCluster, random: SeededRandom): Promise<void> {
    const traceIds: string[] = [];
    for (let sent = 1; sent <= maxExports && !this.#isStopped; sent += 1) {
      const client = random.pick(cluster.clients);
      const { body, traceId } = createSmallExport(random, { spans: 2, noiseBytes: 16_000 });
      if ((await client.export(body)).outcome === 'ok') this.counts.stored = traceIds.push(traceId);
      if (sent % 20 === 0 && traceIds.length > 0) {
        // Some of these are still in the log, and others only in the archive.
        const request = { traceId: random.pick(traceIds.slice(-200)) };
        const response = await client.sendAdminRequest('POST', '/api/v1/deletions', request).catch(() => null);
        if (response !== null && response.status < 300) this.counts.deleted += 1;
      }
      await delay(20);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }
}

async function killAndVerify(node: LocalNode): Promise<void> {
  await node.kill('SIGKILL');
  const { code, stdout, stderr } = await runCli(['verify', '--data', node.data]);
  expect(code, stdout + stderr).toBe(0);
}

test.each([
  { mode: 'cp', seed: 1 },
  { mode: 'ap', seed: 2 },
])(
  'in mode $mode, verify passes and the node starts after every kill (seed $seed)',
  { timeout: 1_800_000 },
  async ({ mode, seed }) => {
    const random = new SeededRandom(seed);
    const directory = createTestDirectory('crash-verify');
    const cluster = await startTestCluster({
      settings: (id) => ({
        ...{ QUORATE_MODE: mode, QUORATE_RETENTION_BYTES: '4MB', QUORATE_AUDIT: join(directory, `${id}.audit`) },
        ...{ QUORATE_ARCHIVE: join(directory, 'archive'), QUORATE_ARCHIVE_EVERY: '3s' },
      }),
    });
    const corruptionReports: string[] = [];
    const spawn = (node: LocalNode): void => {
      node.spawn();
      for (const stream of [node.process?.stdout, node.process?.stderr])
        stream?.on('data', (bytes: Buffer) => {
          corruptionReports.push(
            ...String(bytes)
              .split('\n')
              .filter((line) => corruptionPattern.test(line)),
          );
        });
    };
    const workload = new Workload(cluster, new SeededRandom(seed + 100));
    try {
      for (let round = 0; round < rounds; round += 1) {
        const goal = workload.counts.stored + random.between(20, 80);
        await eventually('more acknowledged exports', async () => workload.counts.stored >= goal, waitOptions);
        // Alternate between the leader, because only it archives, and n1, because repeated crashes make a node check
        // its LevelDB tables at startup.
        const node = cluster.node(round % 2 === 0 ? (await cluster.leader()).id : 'n1');
        await delay(random.below(1_000));
        await killAndVerify(node);
        if (round % 3 === 1) rmSync(join(node.data, 'index'), { recursive: true, force: true });
        // The second kill interrupts LevelDB recovery, the index rebuild, or catch-up.
        spawn(node);
        await (random.below(2) === 0 ? node.waitUntilReady() : delay(random.between(500, 3_000)));
        await killAndVerify(node);
        spawn(node);
        await node.waitUntilReady();
      }
      const isTrimmed = async (): Promise<boolean> =>
        ((await cluster.client('n1').fetchClusterView())?.retention.trimmedTo ?? 0) > 0;
      await eventually('a trim, which waits for the archive', isTrimmed, waitOptions);
    } finally {
      await workload.stop();
    }
    expect(corruptionReports).toEqual([]);
    expect(workload.counts.deleted).toBeGreaterThan(0);
    // The comparison covers the archive, and can be inconclusive while a trim or a deletion spreads.
    const verifyCluster = async (): Promise<unknown> => runCli(['verify', '--url', cluster.client('n1').url]);
    await expect.poll(verifyCluster, { timeout: hangTimeoutMs }).toMatchObject({ code: 0 });
  },
);

test('verify passes after a kill in each step of packing, and the node then packs every span', async () => {
  const cluster = await startTestCluster({ nodes: 1 });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  // Enough for three packs, which are written together and then replace their entries one at a time.
  const batches = 64;
  const workload = new OtlpWorkload({ seed: 3, batches, spansPerBatch: 512, startMs: Date.now() });
  for (let index = 0; index < batches; index += 1)
    expect(await client.export(workload.body(index))).toMatchObject({ outcome: 'ok' });
  const fetchSample = async (): Promise<string[][]> => {
    const traces: string[][] = [];
    for (let index = 0; index < batches; index += 1)
      traces.push(await client.fetchSpanIds(workload.ids(index, 0).traceId));
    return traces;
  };
  const expected = await fetchSample();
  await stopForPacking(node);
  const unpackedCopy = createTestDirectory('crash-packing');
  cpSync(node.data, unpackedCopy, { recursive: true, filter: (path) => !path.includes('ballast') });

  const packDirectory = join(node.data, packStoreName);
  const steps: Record<string, () => Promise<boolean>> = {
    'the packs to be written': async () => measureLevelBytes(packDirectory) > 0,
    'the packs to be read back': async () => measureLevelBytes(packDirectory, /\.ldb$/) > 0,
    'a pack to replace its entries': async () =>
      (await node.isReady()) && (await fetchPackingStatus(node)).packCount > 0,
  };
  for (const [step, hasReached] of Object.entries(steps)) {
    rmSync(node.data, { recursive: true });
    cpSync(unpackedCopy, node.data, { recursive: true });
    node.spawn();
    await eventually(step, hasReached, { intervalMs: 5 });
    await killAndVerify(node);
    await node.start();
    await waitUntilPacked(node);
    expect(await fetchSample(), `killed after waiting for ${step}`).toEqual(expected);
    await node.kill('SIGKILL');
  }
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
});
