/** A trace whose spans are in files with different retention periods stays whole (rule J11 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { dayMs } from '../../src/common/units.ts';
import type { StoreClusterOptions } from '../service/store-cluster.ts';
import { everyMs, HoldCluster } from './hold-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const keep = [
  { service: '*', days: 2 },
  { service: 'payment', days: 400 },
];

function createCluster(options: Partial<StoreClusterOptions> = {}): HoldCluster {
  const worker = new MemoryWorker();
  return new HoldCluster(worker, { archive: { location: 'memory', settings: { everyMs, keep }, worker }, ...options });
}

/** Archives a span of trace 1 for each retention period, with a trace whose number is that period. */
async function archiveParts(cluster: HoldCluster, periodsDays: readonly number[], gapMs: number): Promise<void> {
  const archiveDelayMs = 2 * everyMs + 2_000;
  await cluster.startAll();
  for (const days of periodsDays) {
    cluster.worker.keepDays = days;
    await cluster.write(cluster.nodes[0], [1, days]);
    await cluster.runFor(archiveDelayMs);
    for (const { skew } of cluster.nodes) skew.offsetMs += gapMs - archiveDelayMs - 3_000;
    await cluster.runFor(3_000);
  }
  cluster.worker.keepDays = 9_000;
}

const countParts = (cluster: HoldCluster): number[] => [1, 2].map((trace) => cluster.findFilesWithTrace(trace).length);

test.each([
  { periods: [400, 2], gapMs: 70_000 },
  { periods: [2, 400], gapMs: 20 * 60_000 },
  { periods: [2, 400], gapMs: 1.9 * dayMs },
  { periods: [400, 2], gapMs: 100 * dayMs },
])('parts kept for $periods days and $gapMs ms apart both outlive the shorter period', async ({ periods, gapMs }) => {
  const cluster = createCluster();
  await archiveParts(cluster, periods, gapMs);
  await cluster.advanceDays(3, 10);
  expect(countParts(cluster)).toEqual([2, 0]);
  await cluster.advanceDays(400, 11);
  expect(countParts(cluster)).toEqual([0, 0]);
});

/** Archives another part of trace 1. */
async function archiveLatePart(cluster: HoldCluster, days: number): Promise<void> {
  cluster.worker.keepDays = days;
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  cluster.worker.keepDays = 9_000;
}

test('a part that one match has kept is kept again by a later match', async () => {
  const cluster = createCluster();
  await archiveParts(cluster, [2, 30], 70_000);
  await cluster.advanceDays(20, 10);
  await archiveLatePart(cluster, 400);
  await cluster.advanceDays(20, 11);
  expect(countParts(cluster)).toEqual([3, 0]);
});

test('a part whose period is shorter than --retention is kept if the match arrives while the log has it', async () => {
  const cluster = createCluster({ retention: { ageMs: 10 * dayMs, bytes: null } });
  await archiveParts(cluster, [2], 70_000);
  await cluster.advanceDays(5, 10);
  await archiveLatePart(cluster, 400);
  await cluster.advanceDays(20, 11);
  expect(countParts(cluster)).toEqual([2, 0]);
});

test('a held trace is copied only when its longest period ends', async () => {
  const cluster = createCluster();
  await archiveParts(cluster, [400, 2], 70_000);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  const listPeriods = (): unknown[] => cluster.findFilesWithTrace(1).map((name) => name.split('/')[0]);
  await cluster.advanceDays(3, 10);
  expect(listPeriods()).toEqual(['keep=400d', 'keep=2d']);
  await cluster.advanceDays(400, 11);
  expect(listPeriods()).toEqual(['keep=hold', 'keep=hold']);
});

test('a file does not expire while its neighbor is unreadable', async () => {
  const cluster = createCluster();
  await archiveParts(cluster, [400, 2], 70_000);
  cluster.worker.findSharedTraces = () => Promise.reject(new Error('the file is in cold storage'));
  await cluster.advanceDays(3, 10);
  expect(countParts(cluster)).toEqual([2, 1]);
});

test.each([
  { queryRules: [], parts: 0 },
  { queryRules: [{ name: 'errors', tenant: 'default', query: 'error', samplePpm: 1e6, days: 400 }], parts: 1 },
])(
  'without service rules, expiry waits for a part that is not archived yet only under query rules: $queryRules',
  async ({ queryRules, parts }) => {
    const worker = new MemoryWorker();
    const settings = { everyMs, keep: keep.slice(0, 1) };
    const archive = { location: 'memory', settings, queryRules, worker };
    const tuning = { archiveMarginMs: 100_000, archiveExpireEveryMs: 1_000 };
    const cluster = new HoldCluster(worker, { archive, tuning, retention: { ageMs: 60_000, bytes: null } });
    worker.keepDays = 0;
    await cluster.startAll();
    await cluster.write(cluster.nodes[0], [1, 2]);
    await cluster.runFor(50_000);
    await cluster.write(cluster.nodes[0], [10]);
    await cluster.runFor(90_000);
    expect(worker.writeCount).toBe(1);
    expect(countParts(cluster)).toEqual([parts, parts]);
  },
);
