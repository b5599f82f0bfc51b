/**
 * The disk cost of an export, in bytes and syncs. It is counted rather than timed, so machine load does not affect it.
 * `make bench` measures timing; this test fails if exports write more bytes or stop sharing syncs, or if packs grow
 * or a lookup reads more of them.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { measureLevelBytes, measureStoredBytes, readWrittenBytes } from '../../bench/harness/measure.ts';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { limits } from '../../src/common/limits.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { readKernelSyncs, buildStraceCommand } from '../support/strace.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually, waitForLeader, QuorateClient } from '../support/quorate-client.ts';

const exports = 64;

/** The cost on one node. Bytes are per OTLP byte, and syncs are per export. */
interface Cost {
  readonly stored: number;
  readonly written: number;
  readonly logSyncs: number;
  readonly hardStateSyncs: number;
}

let sequentialCosts: readonly Cost[];
let concurrentCosts: readonly Cost[];

beforeAll(async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-cost-'));
  const getStracePath = (id: string): string => join(directory, `${id}.strace`);
  const cluster = await LocalCluster.start({ data: directory, wrapper: (id) => buildStraceCommand(getStracePath(id)) });
  const clients = cluster.nodes.map((node) => new QuorateClient({ id: node.id, url: node.http }));
  const workload = new OtlpWorkload({ seed: 5, batches: exports, spansPerBatch: 512, startMs: 1_750_000_000_000 });
  let sent = 0;

  const exportNext = async (): Promise<number> => {
    const body = workload.body(sent);
    const client = clients[sent % clients.length];
    sent += 1;
    // On a busy machine, a node sheds part of a burst. A shed export has not reached the disk, so it is sent again.
    const response = await eventually('the node to admit the export', async () => {
      const attempt = await client?.export(body);
      return attempt?.detail.includes('too many exports are queued') === false && attempt;
    });
    expect(response.outcome, response.detail).toBe('ok');
    return body.length;
  };
  const measureCost = async (send: () => Promise<number[]>): Promise<() => Cost[]> => {
    const startMs = Date.now();
    const before = cluster.nodes.map(measureDiskUsage);
    const otlpBytes = (await send()).reduce((sum, bytes) => sum + bytes, 0);
    const after = cluster.nodes.map(measureDiskUsage);
    const endMs = Date.now();
    // The strace output is complete only after the nodes have exited.
    return () =>
      cluster.nodes.map(({ id, data }, n) => {
        const syncs = readKernelSyncs(getStracePath(id)).filter(({ endedMs }) => endedMs >= startMs && endedMs < endMs);
        const countSyncs = (prefix: string): number =>
          syncs.filter(({ path }) => path.startsWith(join(data, prefix))).length;
        const bytes = (kind: 'stored' | 'written'): number =>
          ((after[n]?.[kind] ?? 0) - (before[n]?.[kind] ?? 0)) / otlpBytes;
        return {
          stored: bytes('stored'),
          written: bytes('written'),
          logSyncs: countSyncs('log/') / exports,
          hardStateSyncs: countSyncs('hard-state') / exports,
        };
      });
  };

  try {
    await waitForLeader(clients);
    // Nodes reserve disk space by writing a ballast file in the background. It must not count as a cost of the exports.
    await eventually('the ballast files to be complete', async () =>
      cluster.nodes.every(({ data }) => measureStoredBytes(data).ballast >= limits.ballastBytes),
    );
    const serial = await measureCost(async () => {
      const sizes: number[] = [];
      while (sizes.length < exports) sizes.push(await exportNext());
      return sizes;
    });
    const burst = await measureCost(async () => Promise.all(Array.from({ length: exports }, exportNext)));
    await cluster.stop();
    sequentialCosts = serial();
    concurrentCosts = burst();
  } finally {
    for (const client of clients) client.close();
    await cluster.stop();
    rmSync(directory, { recursive: true, force: true });
  }
});

function measureDiskUsage(node: LocalNode): { stored: number; written: number } {
  const { total, ballast } = measureStoredBytes(node.data);
  // The spawned process is strace, and the node is its child.
  const pid = node.process?.pid ?? 0;
  const [child = ''] = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ');
  return { stored: total - ballast, written: readWrittenBytes(Number(child)) };
}

test('a sequential export costs one log sync and one hard state sync on every node', () => {
  for (const { logSyncs, hardStateSyncs } of sequentialCosts) {
    // Rotating a full log file may add a sync.
    expect(logSyncs).toBeLessThan(1.1);
    expect(hardStateSyncs).toBeLessThan(1.1);
  }
  // A lagging node may batch two exports, but the fastest node does not. This also proves that syncs were counted.
  expect(Math.max(...sequentialCosts.map(({ logSyncs }) => logSyncs))).toBeGreaterThan(0.9);
});

test('concurrent exports share their syncs', () => {
  for (const { logSyncs, hardStateSyncs } of concurrentCosts) {
    expect(logSyncs).toBeLessThan(0.6);
    expect(hardStateSyncs).toBeLessThan(0.6);
  }
});

test('stores about a quarter of the OTLP bytes, and writes less than half', () => {
  for (const { stored, written } of sequentialCosts) {
    expect(stored).toBeLessThan(0.26);
    expect(written).toBeLessThan(0.45);
  }
  for (const { written } of concurrentCosts) expect(written).toBeLessThan(0.35);
});

test('packs store an eighth of the OTLP bytes, and a lookup reads only the pack that holds its trace', async () => {
  // The scrub would read packs too.
  const settings = { QUORATE_SCRUB_BYTES_PER_SECOND: '0' };
  const cluster = await startTestCluster({ nodes: 1, settings });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const workload = new OtlpWorkload({ seed: 5, batches: exports, spansPerBatch: 512, startMs: 1_750_000_000_000 });
  for (let index = 0; index < exports; index += 1)
    expect(await client.export(workload.body(index))).toMatchObject({ outcome: 'ok' });
  const { packCount } = await packLog(node);
  expect(packCount).toBeGreaterThan(2);
  await waitUntilIndexed(node);

  const countPackReads = async (traceId: string, isStored: boolean): Promise<number> => {
    const before = await fetchMetric(node.http, 'quorate_pack_reads_total');
    expect((await client.fetchSpanIds(traceId)).length > 0).toBe(isStored);
    return (await fetchMetric(node.http, 'quorate_pack_reads_total')) - before;
  };
  expect(await countPackReads('f'.repeat(32), false)).toBe(0);
  const { traceId } = workload.ids(0, 0);
  expect(await countPackReads(traceId, true)).toBe(1);
  // Lookups do not cache packs, so a repeated lookup reads the pack again.
  expect(await countPackReads(traceId, true)).toBe(1);

  expect(await node.stop()).toBe('exit code 0');
  const storeBytes = ['log', packStoreName, 'index'].map((store) => measureLevelBytes(join(node.data, store)));
  expect(storeBytes.reduce((sum, bytes) => sum + bytes) / (exports * workload.averageBytes)).toBeLessThan(0.125);
});
