/**
 * Retention on real disks: space is reclaimed during writes, reads race with trims, nodes rejoin after the entries they
 * lack have been trimmed, and every command works on a trimmed log. The invariants that the titles cite are defined in
 * test/sim/invariants.ts.
 */
import { execFile } from 'node:child_process';
import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { TestCluster } from '../support/cluster.ts';
import { countPartlyExpiredReads } from '../support/expiry.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport, type SmallExport, createWideExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

const quorate = join(import.meta.dirname, '../../bin/quorate');
const MB = 1_000_000;

function run(...args: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  return new Promise((resolve) => {
    execFile(quorate, [...args], (error, out, err) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? -1), out, err }),
    );
  });
}

/** Returns the allocated size of a store's files, like `du`. Files deleted during the scan count as zero. */
function measureAllocatedBytes(directory: string): number {
  return readdirSync(directory)
    .map((file) => statSync(join(directory, file), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + blocks * 512, 0);
}

/** Sends incompressible exports sequentially, and records them so that the newest can be verified. */
class Writer {
  readonly #random: SeededRandom;
  readonly #cluster: TestCluster;
  readonly sent: SmallExport[] = [];

  constructor(cluster: TestCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new SeededRandom(seed);
  }

  /** Sends `count` exports round-robin through the given clients, retrying each until it is acknowledged. */
  async write(count: number, noiseBytes: number, targets = this.#cluster.clients): Promise<void> {
    for (let n = 0; n < count; n += 1) {
      await this.send(createSmallExport(this.#random, { spans: 1, noiseBytes }), targets);
    }
  }

  async send(request: SmallExport, targets = this.#cluster.clients): Promise<void> {
    const client = targets[this.sent.length % targets.length] as QuorateClient;
    await eventually('an ack', async () => (await client.export(request.body)).outcome === 'ok');
    this.sent.push(request);
  }

  /** Sends small exports until the condition holds. The store must reclaim space during writes, not only when idle. */
  async writeUntil(
    description: string,
    condition: () => Promise<boolean>,
    targets = this.#cluster.clients,
  ): Promise<void> {
    await eventually(description, async () => {
      await this.write(4, 1_000, targets);
      return condition();
    });
  }

  /** Asserts that each node returns the newest `count` exports in full. */
  async expectNewest(count: number, clients = this.#cluster.clients): Promise<void> {
    for (const client of clients) {
      for (const { traceId, spanIds } of this.sent.slice(-count)) {
        const trace = await eventually('a lookup', async () => client.lookUp(traceId).catch(() => undefined));
        expect({ by: client.id, ...trace }).toEqual({ by: client.id, spanIds, expired: false });
      }
    }
  }
}

const fetchTrimIndex = async (client: QuorateClient): Promise<number> =>
  (await client.fetchClusterView())?.retention.trimmedTo ?? 0;

/** Returns whether all the nodes have trimmed beyond `index`. */
async function haveAllTrimmed(clients: readonly QuorateClient[], index: number): Promise<boolean> {
  return (await Promise.all(clients.map(fetchTrimIndex))).every((trimIndex) => trimIndex > index);
}

async function expectReplicasEqual(cluster: TestCluster, nodes: number): Promise<void> {
  const [first] = cluster.clients as [QuorateClient];
  let result = await run('verify', '--url', first.url);
  // A trim that is still propagating can make the comparison inconclusive.
  for (let tries = 0; result.code !== 0 && tries < 3; tries += 1) result = await run('verify', '--url', first.url);
  expect(result.out).toMatch(new RegExp(`^Checked ${nodes} nodes at entry \\d+: no differences\\.`));
  expect(result.code).toBe(0);
}

test('reclaims log space during writes, even after kill -9 during a trim (invariant K4)', async () => {
  const cluster = await startTestCluster({ settings: { QUORATE_RETENTION_BYTES: '8MB' } });
  const writer = new Writer(cluster, 1);
  let peakBytes = 0;
  for (let round = 0; round < 6; round += 1) {
    const before = await fetchTrimIndex(cluster.client('n1'));
    await writer.write(96, 256 * 1024);
    // In every second round, kill a node mid-trim: it has its new base, but has not deleted the entries below it.
    const victim = round % 2 === 1 ? cluster.ids[(round - 1) / 2] : undefined;
    if (victim !== undefined) {
      await eventually('a trim', async () => haveAllTrimmed([cluster.client(victim)], before));
      await cluster.node(victim).kill('SIGKILL');
      await cluster.node(victim).start();
    }
    // The bound includes LevelDB's 16 MiB write-ahead log and the data that one trim step deletes.
    await writer.writeUntil('space to be reclaimed', async () => {
      const sizes = cluster.nodes.map(({ data }) => measureAllocatedBytes(join(data, 'log')));
      peakBytes = Math.max(peakBytes, ...sizes);
      return sizes.every((bytes) => bytes < 40 * MB) && (await haveAllTrimmed(cluster.clients, before));
    });
    for (const { data } of cluster.nodes) expect(measureAllocatedBytes(join(data, 'index'))).toBeLessThan(16 * MB);
    await writer.expectNewest(20);
  }
  expect(writer.sent.filter(({ body }) => body.length > 256 * 1024)).toHaveLength(576);
  // Prove that the data reached the disk, and that the polling observed it before it was trimmed.
  expect(peakBytes).toBeGreaterThan(8 * MB);
  expect((await run('cluster', 'status', '--url', cluster.client('n2').url)).out).toMatch(
    /^retention: 8MB; spans stored up to .* have expired \(log entry \d+\)$/m,
  );
  await expectReplicasEqual(cluster, 3);
});

test('reclaims index space, keeping less than half of the 20 MB or more written to it', async () => {
  const cluster = await startTestCluster({ settings: { QUORATE_RETENTION_BYTES: '8MB' } });
  const random = new SeededRandom(4);
  const writer = new Writer(cluster, 5);
  for (let round = 0; round < 6; round += 1) {
    const before = await fetchTrimIndex(cluster.client('n1'));
    // Each trace adds about 7 bytes to the index.
    for (let n = 0; n < 120; n += 1) await writer.send(createWideExport(random, 4_000));
    await writer.writeUntil('space to be reclaimed', async () => {
      const sizes = cluster.nodes.map(({ data }) => measureAllocatedBytes(join(data, 'index')));
      return sizes.every((bytes) => bytes < 10 * MB) && (await haveAllTrimmed(cluster.clients, before));
    });
    await writer.expectNewest(20);
  }
});

test('reads that race with trims and kills are either complete or marked as partly expired', async () => {
  // Longer than the downtime of a killed node. A node that rejoins with a base beyond its log cannot tell which spans
  // expired.
  const retentionMs = 20_000;
  const cluster = await startTestCluster({ settings: { QUORATE_RETENTION: `${retentionMs / 1_000}s` } });
  const traffic = new TrafficGenerator(cluster, 21, { retentionMs });
  traffic.start();
  const waitForTrims = async (count: number, targets: readonly QuorateClient[]): Promise<void> => {
    for (let n = 0; n < count; n += 1) {
      const before = Math.max(...(await Promise.all(targets.map(fetchTrimIndex))));
      await eventually('a trim', async () => haveAllTrimmed(targets, before));
    }
  };
  await waitForTrims(4, cluster.clients);
  expect(countPartlyExpiredReads(traffic.recorder.history())).toBeGreaterThan(0);
  for (const role of ['leader', 'follower']) {
    const { id: leader } = await cluster.leader();
    const victim = role === 'leader' ? leader : (cluster.clientsExcept(leader)[0]?.id ?? '');
    await waitForTrims(1, [cluster.client(victim)]);
    await cluster.node(victim).kill('SIGKILL');
    await traffic.waitForAcks(
      20,
      cluster.clientsExcept(victim).map(({ id }) => id),
    );
    await cluster.node(victim).start();
    await waitForTrims(1, cluster.clients);
  }
  const counts = await traffic.finish();
  expect(counts.acked).toBeGreaterThan(200);
  // A read may fail for lack of a leader, but never because spans expired.
  const allowedFailure =
    /returned 503: \{"error":\{"code":"(unavailable|not-ready)","message":"(?!part of the trace expired)/;
  expect(traffic.readErrors.filter((error) => error.includes(' returned ') && !allowedFailure.test(error))).toEqual([]);
  await expectReplicasEqual(cluster, 3);
});

/**
 * Each export fills 1/24 of an index window, and a trim removes whole windows. The last `newest` exports are therefore
 * always retained.
 */
const sizing = { settings: { QUORATE_RETENTION_BYTES: '4MB' }, noiseBytes: 48 * 1024, newest: 40 } as const;

/** Writes until the nodes have trimmed beyond `above`, which defaults to their highest trim index. */
async function writeUntilTrimmed(writer: Writer, targets: readonly QuorateClient[], above?: number): Promise<void> {
  const trimIndex = above ?? Math.max(...(await Promise.all(targets.map(fetchTrimIndex))));
  await writer.write(120, sizing.noiseBytes, targets);
  await writer.writeUntil(`a trim above entry ${trimIndex}`, async () => haveAllTrimmed(targets, trimIndex), targets);
  // Write full-size exports again, so that the newest `sizing.newest` are certain to be retained.
  await writer.write(sizing.newest, sizing.noiseBytes, targets);
}

/** Starts a node whose log ends below the leader's base, and kills it as soon as it has persisted the new base. */
async function startAndKill(cluster: TestCluster, id: string): Promise<void> {
  await cluster.node(id).start({ ready: false });
  await cluster.node(id).waitForLine('removed expired log entries');
  await cluster.node(id).kill('SIGKILL');
}

async function addMember(client: QuorateClient, body: object): Promise<void> {
  await eventually(`the change ${JSON.stringify(body)}`, async () => {
    const { status, json } = await client.sendAdminRequest('POST', '/api/v1/cluster/members', body);
    return status === 200 || JSON.stringify(json).includes('is already a member');
  });
}

test(
  'lagging, wiped, replaced and added nodes catch up from a trimmed log, which survives kills, verify and reindex (invariant K8)',
  { timeout: 600_000 },
  async () => {
    const cluster = await startTestCluster({ settings: sizing.settings });
    const writer = new Writer(cluster, 2);
    await writeUntilTrimmed(writer, cluster.clients);

    const indexBeforeKill = (await cluster.client('n3').fetchClusterView())?.appliedIndex ?? 0;
    await cluster.node('n3').kill('SIGKILL');
    await writeUntilTrimmed(writer, cluster.clientsExcept('n3'), indexBeforeKill);
    await startAndKill(cluster, 'n3');
    await cluster.node('n3').start();
    expect(await fetchTrimIndex(cluster.client('n3'))).toBeGreaterThan(indexBeforeKill);
    await writer.expectNewest(sizing.newest);

    await cluster.node('n2').stop();
    rmSync(cluster.node('n2').data, { recursive: true });
    await startAndKill(cluster, 'n2');
    await cluster.node('n2').start();
    await writeUntilTrimmed(writer, cluster.clients);
    await writer.expectNewest(sizing.newest);
    await expectReplicasEqual(cluster, 3);

    const n4 = await cluster.startJoiningNode('n4');
    await addMember(cluster.client('n2'), { id: 'n4', replaces: 'n3' });
    await cluster.node('n4').waitUntilReady();
    await eventually('n3 to leave the cluster', async () => !(await cluster.node('n3').isReady()));
    await cluster.retireNode('n3');
    const n5 = await cluster.startJoiningNode('n5');
    await addMember(n4, { id: 'n5' });
    await cluster.node('n5').waitUntilReady();
    for (const client of [n4, n5]) expect(await fetchTrimIndex(client)).toBeGreaterThan(indexBeforeKill);
    await writeUntilTrimmed(writer, cluster.clients);
    await writer.expectNewest(sizing.newest);
    await expectReplicasEqual(cluster, 4);

    await Promise.all(cluster.nodes.map(async (node) => node.kill('SIGKILL')));
    await Promise.all(cluster.ids.map(async (id) => cluster.node(id).start()));
    await writer.expectNewest(sizing.newest);
    await writeUntilTrimmed(writer, cluster.clients);

    const { data } = cluster.node('n1');
    await cluster.node('n1').stop();
    expect(await run('verify', '--data', data)).toMatchObject({ code: 0, err: '' });
    expect(await run('reindex', '--data', data)).toMatchObject({ code: 0 });
    expect(await run('verify', '--data', data)).toMatchObject({ code: 0, err: '' });
    await cluster.node('n1').start();
    await writer.expectNewest(sizing.newest);
    await writeUntilTrimmed(writer, cluster.clients);
    await writer.expectNewest(sizing.newest);
    await expectReplicasEqual(cluster, 4);
  },
);

test('recovers a lost quorum from a trimmed log, and continues trimming', { timeout: 600_000 }, async () => {
  const cluster = await startTestCluster({ settings: sizing.settings });
  const writer = new Writer(cluster, 3);
  await writeUntilTrimmed(writer, cluster.clients);
  await writer.expectNewest(sizing.newest);
  const before = await fetchTrimIndex(cluster.client('n1'));
  const members = cluster.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  const { data } = cluster.node('n1');
  await Promise.all(cluster.nodes.map(async (node) => node.kill('SIGKILL')));
  for (const id of ['n2', 'n3']) rmSync(cluster.node(id).data, { recursive: true });

  const recovery = await run('recover', '--data', data, '--cluster', members, '--yes');
  expect(recovery.out).toMatch(/^n1 is now the only node of cluster /m);
  await cluster.node('n1').start();
  // The old cluster's index was discarded and rebuilt from the base of the log.
  await cluster.node('n1').stop();
  expect(await run('verify', '--data', data)).toMatchObject({ code: 0, err: '' });
  await cluster.node('n1').start();
  await cluster.retireNode('n2');
  await cluster.retireNode('n3');
  const first = cluster.client('n1');
  expect(await fetchTrimIndex(first)).toBeGreaterThanOrEqual(before);
  await writer.expectNewest(sizing.newest);
  await writeUntilTrimmed(writer, [first]);
  await writeUntilTrimmed(writer, [first]);
  for (const id of ['n4', 'n5']) {
    await cluster.startJoiningNode(id);
    await addMember(first, { id });
    await cluster.node(id).waitUntilReady();
  }
  await writeUntilTrimmed(writer, cluster.clients);
  await writer.expectNewest(sizing.newest);
  await expectReplicasEqual(cluster, 3);
});
