/**
 * Compares this build with an earlier release on one large store. The baseline loads the spans and is measured. The
 * same data directories are then upgraded and measured again, so the expensive load runs only once.
 */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { formatCount } from '../../src/common/format.ts';
import { hourMs } from '../../src/common/units.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { fetchJson } from '../harness/clients.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { getPid, measureStoredBytes, readCpuUs, startCpuMeter, timeMs } from '../harness/measure.ts';
import { median } from '../harness/statistics.ts';
import { formatFigure, formatTable, formatVerdict } from '../harness/table.ts';
import { runSearch } from '../search/search-client.ts';
import { Checkpoint } from './checkpoint.ts';
import { Dataset, minSpans, needle, spansPerMs } from './dataset.ts';
import { longWait, packAfterMs, ScaleCluster } from './scale-cluster.ts';

/** Each row has a label, and the highest ratio to the baseline that meets its target. */
const rows = {
  bytesPerSpan: ['Bytes per span', 1.25],
  firstSearchMs: ['Rare value, first search after a restart: ms', null],
  searchMs: ['Rare value: median ms', 1 / 10],
  searchCpuMs: ['Rare value: CPU ms', null],
  promotionCpuSeconds: ['Replacement until ready: CPU s on all nodes', 1 / 8],
  newNodeCpuSeconds: ['Replacement until ready: CPU s on the new node', null],
  promotionSeconds: ['Replacement until ready: s', null],
  settledCpuSeconds: ['Replacement until packed and indexed: CPU s on the new node', null],
} as const;
type Results = Record<keyof typeof rows, number>;

const searchCount = 9;

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    spans: { type: 'string', default: '30000000' },
    dir: { type: 'string', default: join(tmpdir(), 'quorate-large-store') },
    'baseline-only': { type: 'boolean', default: false },
  },
});
const [spans, directory] = [Number(values.spans), resolve(values.dir)];
if (!Number.isSafeInteger(spans) || spans < minSpans) exitWithUsageError(`--spans must be at least ${minSpans}.`);
mkdirSync(directory, { recursive: true });
const checkpoint = new Checkpoint(directory, () => ({
  requestedSpans: [spans],
  stages: [],
  startMs: hourMs * Math.floor((Date.now() - spans / spansPerMs) / hourMs),
  nextExport: 0,
  resentExports: 0,
}));
const dataset = new Dataset(checkpoint);

/** Waits for packing, and for the scan indexes of a release that has them. */
async function settle(cluster: ScaleCluster): Promise<void> {
  await cluster.settle();
  const isIndexed = async ({ http }: LocalNode): Promise<boolean> =>
    !/^quorate_(packs_unindexed|run_index_pending_packs)\S* [1-9]/m.test(await (await fetch(`${http}/metrics`)).text());
  for (const node of cluster.nodes)
    await eventually('the scan indexes', () => isIndexed(node), { ...longWait, intervalMs: 1_000 });
}

async function measure(cluster: ScaleCluster): Promise<Results> {
  await settle(cluster);
  await cluster.restart();
  const { follower } = await cluster.findRoles();
  const { total, ballast } = measureStoredBytes(follower.data);
  const search = async (): Promise<void> => {
    const { traceIds } = await runSearch(cluster.getClients(follower).http, `user.id=${needle.userId}`);
    assert.deepEqual(traceIds, [needle.traceId]);
  };
  const firstSearchMs = await timeMs(search);
  const readSearchUs = startCpuMeter([getPid(follower)]);
  const latenciesMs: number[] = [];
  for (let n = 0; n < searchCount; n += 1) latenciesMs.push(await timeMs(search));
  const searchCpuMs = readSearchUs() / searchCount / 1e3;

  logProgress(`replacing ${follower.id}`);
  await follower.stop();
  rmSync(follower.data, { recursive: true });
  const readPeersUs = startCpuMeter(cluster.nodes.filter((node) => node !== follower).map(getPid));
  // A node is ready once it is a voter, and has applied the log.
  const promotionMs = await timeMs(() => follower.start());
  const [newNodeUs, peersUs] = [readCpuUs(getPid(follower)), readPeersUs()];
  await settle(cluster);
  const settledUs = readCpuUs(getPid(follower));
  await search();
  return {
    bytesPerSpan: (total - ballast) / dataset.spanCount,
    firstSearchMs,
    searchMs: median(latenciesMs),
    searchCpuMs,
    promotionCpuSeconds: (newNodeUs + peersUs) / 1e6,
    newNodeCpuSeconds: newNodeUs / 1e6,
    promotionSeconds: promotionMs / 1e3,
    settledCpuSeconds: settledUs / 1e6,
  };
}

/** The results are saved, because the baseline cannot open the data once it has been upgraded. */
async function measureBaseline(): Promise<Results> {
  const path = join(directory, 'baseline.json');
  if (existsSync(path)) return JSON.parse(readFileSync(path, 'utf8')) as Results;
  if (values.baseline === undefined) exitWithUsageError('--baseline must name the program of an earlier release.');
  const cluster = await ScaleCluster.start(directory, resolve(values.baseline));
  try {
    await dataset.load(cluster, spans);
    checkpoint.save();
    // A clean shutdown flushes the index, which makes the last entries eligible for packing.
    await cluster.restart();
    await delay(packAfterMs);
    const results = await measure(cluster);
    writeFileSync(path, JSON.stringify(results, null, 2));
    return results;
  } finally {
    await cluster.stop();
  }
}

async function measureUpgrade(): Promise<Results> {
  logProgress('upgrading');
  const cluster = await ScaleCluster.start(directory);
  try {
    for (const node of cluster.nodes)
      await eventually('the newest format level', async () => {
        const { formatLevel } = await fetchJson<{ formatLevel: number }>(
          cluster.getClients(node).http,
          '/api/v1/cluster',
        );
        return formatLevel === supportedFormatLevels.newest;
      });
    return await measure(cluster);
  } finally {
    await cluster.stop();
  }
}

const baseline = await measureBaseline();
if (!values['baseline-only']) {
  const current = await measureUpgrade();
  const lines = (Object.keys(rows) as (keyof Results)[]).map((name) => {
    const [[label, maxRatio], ratio] = [rows[name], current[name] / baseline[name]];
    const verdict = maxRatio === null ? '' : `${maxRatio}: ${formatVerdict(ratio <= maxRatio)}`;
    return [label, formatFigure(baseline[name]), formatFigure(current[name]), ratio.toFixed(3), verdict];
  });
  const header = [`${formatCount(dataset.spanCount)} spans`, 'baseline', 'this build', 'ratio', 'target'];
  console.log(formatTable(header, lines).join('\n'));
}
