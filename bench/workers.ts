/**
 * Measures how much work stays on the main thread of a single node, compared with an earlier release. CPU
 * times are meaningful on few cores, but throughput and latency do not show scaling.
 */
import { readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { LocalNode } from '../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../src/cli/dev/local-process.ts';
import type { GroupsResponse } from '../src/common/api-types.ts';
import { hourMs, minuteMs } from '../src/common/units.ts';
import { waitUntilPacked } from '../test/support/node-packing.ts';
import { eventually } from '../test/support/quorate-client.ts';
import { fetchJson, withBackground, withClient } from './harness/clients.ts';
import { exitWithUsageError, logProgress, parsePositiveInteger } from './harness/command-line.ts';
import { getPid, readCpuUs, readMemoryMiB } from './harness/measure.ts';
import type { QuorateUnderTest } from './harness/system-under-test.ts';
import { formatFigure, formatTable, formatVerdict } from './harness/table.ts';
import { Testbed } from './harness/testbed.ts';
import { openLoop, peakLoad, spansPerBatch } from './load/load-messages.ts';
import { waitUntilIdle } from './peers/stores.ts';
import { runSearch } from './search/search-client.ts';

/** `maxRatio` is the highest ratio to the baseline that meets the target. */
type Row = readonly [label: string, value: number, maxRatio?: number];

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    program: { type: 'string', default: currentProgramPath },
    spans: { type: 'string', default: '2000000' },
    seconds: { type: 'string', default: '10' },
    dir: { type: 'string', default: tmpdir() },
  },
});
const baselineProgram =
  values.baseline ?? exitWithUsageError('--baseline must name the program of an earlier release.');
const [spans, seconds] = [parsePositiveInteger(values, 'spans'), parsePositiveInteger(values, 'seconds')];
const [warmUpScans, measuredScans] = [5, 5];
/** Both programs receive a quarter of the baseline's peak. */
let baselinePeakBytesPerSecond: number | undefined;

/** Resolves with the CPU time that the node used during `body`. */
async function measureCpuUs(node: LocalNode, body: () => Promise<void>): Promise<{ main: number; total: number }> {
  const pid = getPid(node);
  const readMainUs = (): number => Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'latin1'), 10) / 1e3;
  const [mainUs, totalUs] = [readMainUs(), readCpuUs(pid)];
  await body();
  return { main: readMainUs() - mainUs, total: readCpuUs(pid) - totalUs };
}

/** Groups all spans by an attribute. Resolves with whether the scan covered all of them. */
async function scan({ http }: LocalNode): Promise<boolean> {
  const toMs = minuteMs * Math.ceil(Date.now() / minuteMs + 1);
  const path = `/api/v1/groups?by=http.method&from=${toMs - hourMs}&to=${toMs}`;
  const { summarisedFrom } = await withClient(http, (client) => fetchJson<GroupsResponse>(client, path));
  return summarisedFrom === null;
}

async function measureIngest(quorate: QuorateUnderTest, node: LocalNode): Promise<Row[]> {
  let peakBytesPerSecond = 0;
  const { main, total } = await measureCpuUs(node, async () => {
    while (quorate.acked.spans < spans) {
      const { bytesPerSecond } = await quorate.runLoad({ ...peakLoad, seconds: 1 });
      peakBytesPerSecond = Math.max(peakBytesPerSecond, bytesPerSecond);
    }
    await delay(2_000);
    await waitUntilPacked(node, hourMs);
    const isIndexed = async (): Promise<boolean> =>
      !/^quorate_run_index_pending_packs\S* [1-9]/m.test(await (await fetch(`${node.http}/metrics`)).text());
    await eventually('the run indexes', isIndexed, { timeoutMs: hourMs, intervalMs: 500 });
    // Duplicate marking can outlast packing.
    await waitUntilIdle({ name: 'Quorate', pid: getPid(node) });
  });
  baselinePeakBytesPerSecond ??= peakBytesPerSecond;
  return [
    ['Peak ingest: MB/s', peakBytesPerSecond / 1e6],
    ['Ingest and packing: main thread, us per span', main / quorate.acked.spans, 1 / 2],
    ['Ingest and packing: all threads, us per span', total / quorate.acked.spans, 1.3],
  ];
}

async function measureScans({ acked }: QuorateUnderTest, node: LocalNode, label: string): Promise<Row[]> {
  for (let count = 0; count < warmUpScans; count += 1) await scan(node);
  const { main, total } = await measureCpuUs(node, async () => {
    for (let count = 0; count < measuredScans; count += 1)
      if (!(await scan(node))) logProgress(`${label}: a scan timed out, so its cost is understated`);
  });
  const scale = 1e3 / measuredScans / acked.spans;
  return [
    [`${label}: main thread, ms per million spans`, scale * main, 1 / 20],
    [`${label}: all threads, ms per million spans`, scale * total],
  ];
}

async function measureAcks(quorate: QuorateUnderTest, node: LocalNode): Promise<Row[]> {
  const runLoad = () => quorate.runLoad({ ...openLoop((baselinePeakBytesPerSecond ?? 0) / 4), seconds });
  await quorate.runLoad({ ...openLoop((baselinePeakBytesPerSecond ?? 0) / 4), seconds: 2 });
  const alone = await runLoad();
  const [scanCount, beside] = await withBackground(async (signal) => {
    let count = 0;
    // A scan that times out is not counted.
    while (!signal.aborted) count += Number(await scan(node).catch(() => false));
    return count;
  }, runLoad);
  return [
    ['Ack p99 at a quarter of peak: ms', alone.ack.p99],
    ['Ack p99 beside continuous uncached scans: ms', beside.ack.p99],
    ['Scans completed in that time', scanCount],
  ];
}

/** Searches directly after a burst of writes, before the node has converted all of them to columns. */
async function measureFirstSearches(testbed: Testbed, program: string): Promise<Row[]> {
  const quorate = await testbed.startQuorate({}, { program: resolve(program) });
  await quorate.setBatchSize(spansPerBatch);
  await quorate.runLoad({ ...openLoop((baselinePeakBytesPerSecond ?? 0) / 2), seconds: 3 });
  const rows: Row[] = [];
  for (const query of ['service:frontend', 'text:zzq']) {
    const { elapsedMs } = await withClient(quorate.cluster.node('n1').http, (client) => runSearch(client, query));
    rows.push([`First search of unpacked spans for ${query}: ms`, elapsedMs]);
  }
  quorate.generator.stop();
  await testbed.removeCluster(quorate.cluster);
  return rows;
}

async function measureProgram(testbed: Testbed, program: string): Promise<Row[]> {
  logProgress(`measuring ${program}`);
  const environment = { QUORATE_PACK_AFTER: '1s', QUORATE_SCRUB_BYTES_PER_SECOND: '0' };
  const quorate = await testbed.startQuorate(environment, { program: resolve(program) });
  const node = quorate.cluster.node('n1');
  // The first start fills the compile cache, which takes memory.
  await node.stop();
  await node.start();
  await quorate.setBatchSize(spansPerBatch);
  await delay(2_000);
  const rows: Row[] = [['Idle memory: MiB', readMemoryMiB(getPid(node)), 1.1]];
  rows.push(...(await measureIngest(quorate, node)), ...(await measureScans(quorate, node, 'Cached group-by')));
  rows.push(['Memory after that: MiB', readMemoryMiB(getPid(node))]);
  // A cache that holds almost nothing stands in for a scan that is much larger than the cache.
  await node.stop();
  node.environment = { ...node.environment, QUORATE_COLUMN_CACHE: '1MiB' };
  await node.start();
  await waitUntilPacked(node, hourMs);
  rows.push(...(await measureScans(quorate, node, 'Uncached group-by')), ...(await measureAcks(quorate, node)));
  quorate.generator.stop();
  await testbed.removeCluster(quorate.cluster);
  return [...rows, ...(await measureFirstSearches(testbed, program))];
}

await Testbed.run({ parentDirectory: values.dir, nodeCount: 1 }, async (testbed) => {
  const baseline = await measureProgram(testbed, baselineProgram);
  const lines = (await measureProgram(testbed, values.program)).map(([label, value, maxRatio], position) => {
    const [, before] = baseline[position] as Row;
    const verdict = maxRatio === undefined ? '' : `${maxRatio}: ${formatVerdict(value / before <= maxRatio)}`;
    return [label, formatFigure(before), formatFigure(value), (value / before).toFixed(3), verdict];
  });
  console.log(formatTable(['', 'baseline', 'this build', 'ratio', 'target'], lines).join('\n'));
});
