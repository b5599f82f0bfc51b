/** A trace whose spans are in files with different retention periods stays whole (rule J11 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { dayMs } from '../../src/common/units.ts';
import type { ArchiveSettings } from '../../src/store/log/archive-record.ts';
import { everyMs, HoldCluster } from './hold-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const keep = [
  { service: '*', days: 2 },
  { service: 'payment', days: 400 },
];

function createCluster(settings: Partial<ArchiveSettings> = {}): HoldCluster {
  const worker = new MemoryWorker();
  return new HoldCluster(worker, { archive: { location: 'memory', settings: { everyMs, keep, ...settings }, worker } });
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
  { periods: [400, 2], gapMs: 70_000, settings: {}, parts: 2 },
  { periods: [2, 400], gapMs: 295_000, settings: {}, parts: 2 },
  { periods: [400, 2], gapMs: 310_000, settings: {}, parts: 1 },
  { periods: [400, 2], gapMs: 3_500_000, settings: { traceWindowMs: 3_600_000 }, parts: 2 },
])('of parts kept for $periods days and $gapMs ms apart, $parts outlive the shorter period', async (scenario) => {
  const cluster = createCluster(scenario.settings);
  await archiveParts(cluster, scenario.periods, scenario.gapMs);
  // The window in the log applies even if the leader's flags have changed.
  for (const node of cluster.nodes) {
    node.crash();
    node.archive = { location: 'memory', settings: { everyMs, keep }, worker: cluster.worker };
  }
  await cluster.startAll();
  await cluster.advanceDays(3, 10);
  expect(countParts(cluster)).toEqual([scenario.parts, 0]);
  await cluster.advanceDays(400, 11);
  expect(countParts(cluster)).toEqual([0, 0]);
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
  'without service rules, expiry waits for the trace window only under query rules: $queryRules',
  async ({ queryRules, parts }) => {
    const worker = new MemoryWorker();
    const settings = { everyMs, keep: keep.slice(0, 1), traceWindowMs: 4 * dayMs };
    const cluster = new HoldCluster(worker, { archive: { location: 'memory', settings, queryRules, worker } });
    await archiveParts(cluster, [2], 70_000);
    await cluster.advanceDays(3, 10);
    expect(countParts(cluster)).toEqual([parts, parts]);
  },
);
