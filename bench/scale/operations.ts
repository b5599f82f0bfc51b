/** Loads the data set, and measures resource usage, restarts, backup, reindexing, deletion and node replacement. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { currentProgramPath, getInheritedEnvironment } from '../../src/cli/dev/local-process.ts';
import type { DeletionPreview } from '../../src/common/api-types.ts';
import { MiB } from '../../src/common/units.ts';
import { fetchPackingStatus } from '../../test/support/node-packing.ts';
import { createSmallExport } from '../../test/support/otlp-workload.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { sendChecked, postJson } from '../harness/clients.ts';
import {
  measureStoredBytes,
  readChildrenCpuUs,
  readCpuUs,
  readMemoryMiB,
  getPid,
  startCpuMeter,
  timeMs,
} from '../harness/measure.ts';
import { percentile, sum } from '../harness/statistics.ts';
import { needle } from './dataset.ts';
import type { Figures } from './figures.ts';
import { lookUpSpan, measureLookups, measureSearches, measureStatistics } from './queries.ts';
import { longWait, packAfterMs } from './scale-cluster.ts';
import type { StepContext } from './step.ts';

const loadShareBeforeQueries = 0.9;
const idleMs = 5_000;
const deletedTraceCount = 20;
const probePauseMs = 50;

/** Rejects unless the command succeeds. Like a node, the command stops if this process is killed. */
async function runCommand(...args: string[]): Promise<void> {
  const env = getInheritedEnvironment();
  const child = spawn(currentProgramPath, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'], env });
  const [exitCode] = (await once(child, 'exit')) as [number | null];
  assert.equal(exitCode, 0, `quorate ${args.join(' ')} failed`);
}

/**
 * A node's memory depends on what it has done since it started: queries fill its caches, and the allocator retains
 * freed memory. To make the peaks comparable, each load starts with new processes, and runs the queries near its end.
 */
export async function loadSpans(context: StepContext): Promise<Figures> {
  const { cluster, dataset, stage } = context;
  await cluster.restart();
  // The queries check the number of spans, so a round that was interrupted must be completed first.
  const spansBeforeQueries = Math.min(
    stage.spans,
    Math.max(loadShareBeforeQueries * stage.spans, dataset.uncertainSpanCount),
  );
  const coldPeakMiB = await dataset.load(cluster, spansBeforeQueries);
  await cluster.settle();
  for (const runQueries of [measureLookups, measureSearches, measureStatistics]) await runQueries(context);
  const warmPeakMiB = await dataset.load(cluster, stage.spans);
  await delay(packAfterMs);
  return { ingestMemoryMiB: Math.max(coldPeakMiB, warmPeakMiB) };
}

/** Restarts every node, so that, for each data set size, the later steps start with empty caches. */
export async function measureRestarts({ cluster }: StepContext): Promise<Figures> {
  const [crashed, clean]: [number[], number[]] = [[], []];
  for (const node of cluster.nodes) {
    await node.kill('SIGKILL');
    crashed.push(await timeMs(() => node.start()));
    assert.equal(await node.stop(), 'exit code 0');
    clean.push(await timeMs(() => node.start()));
  }
  return { crashRestartMs: percentile(crashed, 0.5), restartMs: percentile(clean, 0.5) };
}

export async function measureResources({ cluster }: StepContext): Promise<Figures> {
  const pids = cluster.nodes.map(getPid);
  const memoryMiB = Math.max(...pids.map(readMemoryMiB));
  const readUsedUs = startCpuMeter(pids);
  await delay(idleMs);
  const idleCpuPercent = (100 * readUsedUs()) / (1_000 * idleMs * pids.length);
  const sizes = cluster.nodes.map(({ data }) => measureStoredBytes(data));
  return {
    memoryMiB,
    idleCpuPercent,
    storedMiB: Math.max(...sizes.map(({ total, ballast }) => total - ballast)) / MiB,
  };
}

export async function measureBackup({ cluster, directory }: StepContext): Promise<Figures> {
  const target = join(directory, 'backup');
  const { follower } = await cluster.findRoles();
  rmSync(target, { recursive: true, force: true });
  const backupMs = await timeMs(() => runCommand('backup', '--url', follower.http, '--to', target));
  const { entryBytes } = await fetchPackingStatus(follower);
  assert(measureStoredBytes(target).total >= entryBytes, 'the backup is smaller than the log');
  rmSync(target, { recursive: true });
  return { backupSeconds: backupMs / 1_000 };
}

export async function measureReindex({ cluster }: StepContext): Promise<Figures> {
  const { follower } = await cluster.findRoles();
  await follower.stop();
  // Otherwise the command would resume an interrupted reindex.
  rmSync(join(follower.data, 'index'), { recursive: true });
  const startCpuUs = readChildrenCpuUs();
  const reindexMs = await timeMs(() => runCommand('reindex', '--data', follower.data));
  const reindexCpuSeconds = (readChildrenCpuUs() - startCpuUs) / 1e6;
  await follower.start();
  return { reindexSeconds: reindexMs / 1_000, reindexCpuSeconds };
}

/** Deletes traces that are spread across the store, so that each is in a different pack. */
export async function measureDeletion({ cluster, dataset }: StepContext): Promise<Figures> {
  const { api, http } = cluster.getClients(cluster.pickNode(0));
  const deletionSearchMs = await timeMs(async () => {
    const { body } = await postJson(http, '/api/v1/deletions/found', { where: `user.id=${needle.userId}` });
    assert.equal((JSON.parse(String(body)) as DeletionPreview).traces, 1);
  });
  const random = new SeededRandom(100 + (await cluster.listDeletions()).length);
  const spanCounts = new Map<string, number>();
  while (spanCounts.size < deletedTraceCount) {
    const { traceId } = dataset.pickSpan(random, 'deletable');
    const { length } = await api.fetchSpanIds(traceId);
    if (length > 0) spanCounts.set(traceId, length);
  }
  const purgeMs = await timeMs(async () => {
    await sendChecked(http, {
      method: 'POST',
      path: `/api/v1/deletions?spans=${sum([...spanCounts.values()])}`,
      headers: { 'content-type': 'application/octet-stream' },
      body: Buffer.from([...spanCounts.keys()].join(''), 'hex'),
    });
    await cluster.settle();
  });
  for (const node of cluster.nodes)
    for (const traceId of spanCounts.keys())
      assert.deepEqual(await cluster.getClients(node).api.fetchSpanIds(traceId), []);
  return { deletionSearchMs, purgeSeconds: purgeMs / 1_000 };
}

/** Wipes a follower, and waits until it is a voter again and has packed its log. Meanwhile, clients use the leader. */
export async function measureReplacement(context: StepContext): Promise<Figures> {
  const { cluster } = context;
  const { leader, follower, term } = await cluster.findRoles();
  await follower.stop();
  rmSync(follower.data, { recursive: true });
  const readLeaderUsedUs = startCpuMeter([getPid(leader)]);
  follower.spawn();
  let [isDone, failedRequests, newNodeMemoryMiB] = [false, 0, 0];
  const probe = async (request: () => Promise<void>): Promise<number> => {
    const latenciesMs: number[] = [];
    const countFailure = (error: unknown): void => {
      failedRequests += 1;
      console.error(`a request failed during the replacement: ${String(error)}`);
    };
    for (; !isDone; await delay(probePauseMs)) {
      latenciesMs.push(await timeMs(() => request().catch(countFailure)));
      newNodeMemoryMiB = Math.max(newNodeMemoryMiB, readMemoryMiB(getPid(follower)));
    }
    return percentile(latenciesMs, 0.99);
  };
  const random = new SeededRandom(term);
  const waitForReplacement = async (): Promise<void> => {
    await follower.waitUntilReady();
    await eventually('the first pack', async () => (await fetchPackingStatus(follower)).packCount > 0, longWait);
    await cluster.settle();
  };
  const [replacementMs, exportP99Ms, busyLookupP99Ms] = await Promise.all([
    timeMs(waitForReplacement).finally(() => (isDone = true)),
    // These spans are older than the data set, so they do not affect the results of its queries.
    probe(async () => {
      const { outcome, detail } = await cluster
        .getClients(leader)
        .api.export(createSmallExport(random, { spans: 1 }).body);
      assert.equal(outcome, 'ok', detail);
    }),
    probe(() => lookUpSpan(context, leader, random)),
  ]);
  const leaderCpuSeconds = readLeaderUsedUs() / 1e6;
  const newNodeCpuSeconds = readCpuUs(getPid(follower)) / 1e6;
  const elections = (await cluster.findRoles()).term - term;
  // The new node must have every span.
  await measureStatistics(context);
  for (let n = 0; n < 100; n += 1) await lookUpSpan(context, follower, random);
  return {
    replacementSeconds: replacementMs / 1_000,
    leaderCpuSeconds,
    newNodeCpuSeconds,
    newNodeMemoryMiB,
    exportP99Ms,
    busyLookupP99Ms,
    failedRequests,
    elections,
  };
}
