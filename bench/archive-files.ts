/**
 * Measures three real nodes whose archive has many live files. They are hard links to a few real files, and are
 * recorded a thousand per journal entry. A long pause of a main thread would show as an election.
 *
 *   node bench/archive-files.ts [--files 100000]
 */
import assert from 'node:assert/strict';
import { copyFileSync, linkSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../src/cli/dev/local-node.ts';
import { getAppliedArchiveState } from '../src/archive/archive-state.ts';
import { formatFileName, toFilterKey, toParquetKey } from '../src/archive/file-name.ts';
import { listLiveFiles } from '../src/archive/live-files.ts';
import { dayMs, MiB } from '../src/common/units.ts';
import { readNodeConfig } from '../src/config/node-config.ts';
import { type RunningNode, startNode } from '../src/node.ts';
import { asIndex } from '../src/raft/types.ts';
import { RaftNode } from '../src/replication/raft-node.ts';
import type { ArchivedFile } from '../src/store/log/archive-record.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../test/support/json-spans.ts';
import { fetchMetric } from '../test/support/metrics.ts';
import { eventually } from '../test/support/quorate-client.ts';
import { LeakDetector } from '../test/support/secrets.ts';
import { parsePositiveInteger } from './harness/command-line.ts';

const { values } = parseArgs({ options: { files: { type: 'string', default: '100000' } } });
const fileCount = parsePositiveInteger(values, 'files');
const directory = mkdtempSync(join(tmpdir(), 'quorate-archive-files-'));
const location = join(directory, 'archive');
const environment = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s' };
const cluster = await LocalCluster.prepare({ data: join(directory, 'data'), environment, readyTimeoutMs: 600_000 });
const urls = cluster.nodes.map(({ http }) => http);
const [url = ''] = urls;
const patience = { timeoutMs: 1_800_000 };

async function archiveTrace(trace: string): Promise<void> {
  const countFiles = async () =>
    (await getJson<{ archive: { files: number } | null }>(`${url}/api/v1/cluster`)).archive?.files ?? 0;
  const [count, startNs] = [await countFiles(), toNs(Date.now())];
  await sendSpans(url, [{ trace, id: 'root', startNs, endNs: startNs }]);
  await eventually('a new file', async () => (await countFiles()) > count, patience);
}

/** Returns the record of a copy of `source`, as if another cluster had written it within the last seven years. */
function linkFile(source: ArchivedFile, number: number): ArchivedFile {
  const firstMs = source.firstMs - Math.floor((2_557 * dayMs * (fileCount - number)) / fileCount);
  const index = asIndex(number + 1);
  const name = formatFileName({
    epoch: '00000001',
    keep: 'always',
    firstMs,
    first: index,
    last: index,
    cleanTo: asIndex(0),
  });
  for (const [position, toKey] of [toParquetKey, toFilterKey].entries()) {
    // A file system limits the number of links to one file.
    const [path, target] = [join(location, toKey(name)), join(directory, `${position}-${Math.floor(number / 10_000)}`)];
    if (number % 10_000 === 0) copyFileSync(join(location, toKey(source.name)), target);
    mkdirSync(dirname(path), { recursive: true });
    linkSync(target, path);
  }
  return { ...source, name, first: asIndex(0), last: asIndex(0), firstMs, lastMs: firstMs };
}

/** Runs a node in this process, where its journal is accessible. */
function startInProcess({ options: { id, data, http, grpc, peer, members } }: LocalNode): Promise<RunningNode> {
  const flags = { id, data, http, grpc, peer, ...members };
  return startNode(readNodeConfig({ flags, environment, readFile: () => '' }).config, new LeakDetector().logger);
}

async function createArchive(): Promise<void> {
  const open = mock.method(RaftNode, 'open');
  const runningNodes = await Promise.all(cluster.nodes.map(startInProcess));
  const nodes = await Promise.all(open.mock.calls.map(async ({ result }) => result ?? assert.fail()));
  open.mock.restore();
  await eventually('readiness', async () => (await fetch(`${url}/readyz`)).ok, patience);
  await archiveTrace('source');
  const findLeader = (): Promise<RaftNode> =>
    eventually(
      'a leader',
      async () => nodes.find((node) => node.requireGroup().replica.status.role === 'leader'),
      patience,
    );
  const source = await eventually(
    'the file',
    async () => listLiveFiles((await findLeader()).context.archiveJournal.entries)[0],
  );
  const files = Array.from({ length: fileCount }, (_, number) => linkFile(source, number));
  while (files.length > 0) {
    await sleep(10);
    const node = await findLeader();
    const [{ archiveJournal }, state] = [node.context, getAppliedArchiveState(node)];
    if (!state) continue;
    const { settings } = (await archiveJournal.loadThrough(state)).at(-1) ?? assert.fail();
    const step = { what: 'files', first: state.to, to: state.to, files: files.slice(0, 1_000) } as const;
    const record = { ...step, ...archiveJournal.links, epoch: state.epoch, settings };
    if (node.requireGroup().replica.controlProposer.proposeArchive(record, state.newest.index) === 'appended')
      files.splice(0, 1_000);
  }
  const countFiles = async () =>
    (await getJson<{ files: unknown[] }>(`${url}/api/v1/cluster/archive/files`)).files.length;
  await eventually('the last entry', async () => (await countFiles()) > fileCount, patience);
  await Promise.all(runningNodes.map((node) => node.stop()));
  open.mock.resetCalls();
  for (const { data } of cluster.nodes) rmSync(join(data, 'archive'), { recursive: true, force: true });
}

/** The term stays the same unless there is an election. */
async function report(phase: string, run: () => Promise<unknown>): Promise<void> {
  const startedMs = performance.now();
  await run();
  const seconds = Math.round((performance.now() - startedMs) / 100) / 10;
  const { term } = await getJson<{ term: number }>(`${url}/api/v1/cluster`);
  const sizes = await Promise.all(urls.map((nodeUrl) => fetchMetric(nodeUrl, 'process_resident_memory_bytes')));
  const residentMiB = sizes.map((bytes) => Math.round(bytes / MiB));
  process.stdout.write(`${JSON.stringify({ phase, seconds, term, residentMiB })}\n`);
}

const lookUp = async (nodeUrl: string, trace: string): Promise<number> =>
  (await fetch(`${nodeUrl}/api/v1/traces/${deriveTraceId(trace)}`)).status;

try {
  await createArchive();
  await report('start', () => cluster.startAll());
  await report('build the indexes', async () => {
    for (const nodeUrl of urls)
      await eventually('the index', async () => (await lookUp(nodeUrl, 'absent')) === 404, {
        ...patience,
        intervalMs: 5_000,
      });
  });
  await report('archive ten files', async () => {
    for (let number = 0; number < 10; number += 1) await archiveTrace(`new-${number}`);
  });
  await report('look up 100 traces', async () => {
    for (let number = 0; number < 100; number += 1)
      assert.equal(await lookUp(url, `new-${number}`), number < 10 ? 200 : 404);
  });
} finally {
  await cluster.stop();
  rmSync(directory, { recursive: true, force: true });
}
