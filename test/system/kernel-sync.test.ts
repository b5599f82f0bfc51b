/**
 * Verifies at the system call level that acknowledged writes are synced. `kill -9` cannot reveal a missing sync,
 * because the page cache survives it. Each node therefore runs under strace, and between the start and the
 * acknowledgement of every write, a majority must sync first the log and then the hard state. Removing any one sync
 * must fail the check.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { readKernelSyncs, type KernelSync, buildStraceCommand } from '../support/strace.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import type { Plant } from '../support/plant.ts';
import { QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const writes = 12;
const plantLoader = join(import.meta.dirname, '../support/plant.ts');

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-sync-'));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

interface Run {
  /** The interval from before the first node started until all nodes were ready. */
  readonly bootstrapRangeMs: readonly [number, number];
  readonly acks: readonly { readonly startMs: number; readonly endMs: number }[];
  readonly stoppedMs: number;
  readonly syncs: readonly (readonly KernelSync[])[];
}

async function run(plant?: Plant): Promise<Run> {
  const getStracePath = (id: string): string => join(directory, `${id}.strace`);
  const startedMs = Date.now();
  const cluster = await LocalCluster.start({
    data: directory,
    wrapper: (id) => buildStraceCommand(getStracePath(id)),
    ...(plant === undefined
      ? {}
      : { environment: { PLANT: JSON.stringify(plant), NODE_OPTIONS: `--import=${plantLoader}` } }),
  });
  const readyMs = Date.now();
  const acks: { startMs: number; endMs: number }[] = [];
  try {
    const clients = cluster.nodes.map((node) => new QuorateClient({ id: node.id, url: node.http }));
    const random = new SeededRandom(7);
    for (let n = 0; n < writes; n += 1) {
      const client = clients[n % clients.length];
      const startMs = Date.now();
      const response = await client?.export(createSmallExport(random, { spans: 2 }).body);
      expect(response?.outcome, response?.detail).toBe('ok');
      acks.push({ startMs, endMs: Date.now() + 1 });
    }
  } finally {
    await cluster.stop();
  }
  return {
    bootstrapRangeMs: [startedMs, readyMs],
    acks,
    stoppedMs: acks.at(-1)?.endMs ?? readyMs,
    syncs: cluster.nodes.map(({ id }) => readKernelSyncs(getStracePath(id))),
  };
}

const isLog = ({ path }: KernelSync): boolean => /\/log\/\d+\.log$/.test(path);
const isHardState = ({ path }: KernelSync): boolean => path.endsWith('/hard-state');

/** Counts the nodes that synced their log and then their hard state within [startMs, endMs]. */
function countSyncedNodes({ syncs }: Run, { startMs, endMs }: { startMs: number; endMs: number }): number {
  return syncs.filter((node) => {
    const within = node.filter((sync) => sync.endedMs >= startMs && sync.endedMs <= endMs);
    const log = within.find(isLog);
    return log !== undefined && within.some((sync) => isHardState(sync) && sync.endedMs > log.endedMs);
  }).length;
}

/** Describes each sync that is missing from a run. */
function findMissingSyncs(result: Run): string[] {
  const missing = result.acks.flatMap((ack, n) =>
    countSyncedNodes(result, ack) >= 2 ? [] : [`write ${n} was acknowledged before a majority synced`],
  );
  const [from, to] = result.bootstrapRangeMs;
  result.syncs.forEach((node, n) => {
    if (!node.some((sync) => isLog(sync) && sync.endedMs >= from && sync.endedMs <= to))
      missing.push(`node ${n + 1} was ready before it synced its bootstrap record`);
    if (!node.some((sync) => /\/index\/\d+\.log$/.test(sync.path)))
      missing.push(`node ${n + 1} never synced its index`);
  });
  return missing;
}

test('a majority syncs the log and the hard state before every acknowledgement', async () => {
  expect(findMissingSyncs(await run())).toEqual([]);
});

const syncRemovals: [string, Plant][] = [
  [
    'the log',
    {
      file: 'src/store/log/log-storage.ts',
      find: 'batch(operations, { sync: true })',
      replace: 'batch(operations, { sync: false })',
    },
  ],
  [
    'the index',
    {
      file: 'src/store/index/trace-index.ts',
      find: '(await this.#store.kvStore).batch(operations, { sync: true })',
      replace: '(await this.#store.kvStore).batch(operations, { sync: false })',
    },
  ],
  [
    'the hard state',
    {
      file: 'src/platform/real/slot-file.ts',
      find: 'constants.O_RDWR | constants.O_DSYNC',
      replace: 'constants.O_RDWR',
    },
  ],
];
test.each(syncRemovals)('the check fails if %s is not synced', async (_, plant) => {
  expect(findMissingSyncs(await run(plant))).not.toEqual([]);
});
