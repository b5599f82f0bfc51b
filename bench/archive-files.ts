/**
 * Measures a real node whose archive has many live files. They are hard links to a few real files, and are recorded a
 * thousand per journal entry. A pause of the main thread above the election timeout would cost a leader its term.
 *
 *   node --expose-gc bench/archive-files.ts [--files 100000]
 */
import assert from 'node:assert/strict';
import { copyFileSync, linkSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { getAppliedArchiveState } from '../src/archive/archive-state.ts';
import { formatFileName, toFilterKey, toParquetKey } from '../src/archive/file-name.ts';
import { listLiveFiles } from '../src/archive/live-files.ts';
import { dayMs, MiB } from '../src/common/units.ts';
import { asIndex } from '../src/raft/types.ts';
import { RaftNode } from '../src/replication/raft-node.ts';
import type { ArchivedFile } from '../src/store/log/archive-record.ts';
import { TestNode } from '../test/api/test-node.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../test/support/json-spans.ts';
import { eventually } from '../test/support/quorate-client.ts';
import { parsePositiveInteger } from './harness/command-line.ts';

const { values } = parseArgs({ options: { files: { type: 'string', default: '100000' } } });
const fileCount = parsePositiveInteger(values, 'files');
const directory = mkdtempSync(join(tmpdir(), 'quorate-archive-files-'));
const location = join(directory, 'archive');
const start = (): Promise<TestNode> =>
  TestNode.start({ archive: { location, everyMs: 1_000, keep: [], duckdb: null } }, join(directory, 'data'));
const patience = { timeoutMs: 1_800_000 };

async function archiveTrace({ url }: TestNode, trace: string): Promise<void> {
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

async function createArchive(): Promise<void> {
  const open = mock.method(RaftNode, 'open');
  const testNode = await start();
  const node = await open.mock.calls[0]?.result;
  assert.ok(node);
  open.mock.restore();
  await archiveTrace(testNode, 'source');
  const { archiveJournal } = node.context;
  const [source] = listLiveFiles(archiveJournal.entries);
  assert.ok(source);
  const files = Array.from({ length: fileCount }, (_, number) => linkFile(source, number));
  while (files.length > 0) {
    const state = getAppliedArchiveState(node);
    assert.ok(state);
    const { settings } = (await archiveJournal.loadThrough(state)).at(-1) ?? assert.fail();
    const step = { what: 'files', first: state.to, to: state.to, files: files.slice(0, 1_000) } as const;
    const record = { ...step, ...archiveJournal.links, epoch: state.epoch, settings };
    if (node.requireGroup().replica.controlProposer.proposeArchive(record, state.newest.index) === 'appended')
      files.splice(0, 1_000);
    await sleep(10);
  }
  await eventually(
    'the last entry',
    async () =>
      (await getJson<{ files: unknown[] }>(`${testNode.url}/api/v1/cluster/archive/files`)).files.length > fileCount,
    patience,
  );
  await testNode.stopAndKeepData();
  open.mock.resetCalls();
  rmSync(join(directory, 'data/archive'), { recursive: true, force: true });
}

async function report<Result>(phase: string, run: () => Promise<Result>): Promise<Result> {
  const [delays, startedMs] = [monitorEventLoopDelay(), performance.now()];
  delays.enable();
  const result = await run();
  delays.disable();
  const [seconds, longestPauseMs] = [
    Math.round((performance.now() - startedMs) / 100) / 10,
    Math.round(delays.max / 1e6),
  ];
  globalThis.gc?.();
  const heapMiB = Math.round(process.memoryUsage().heapUsed / MiB);
  process.stdout.write(`${JSON.stringify({ phase, seconds, longestPauseMs, heapMiB })}\n`);
  return result;
}

const lookUp = async ({ url }: TestNode, trace: string): Promise<number> =>
  (await fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}`)).status;

try {
  await createArchive();
  const node = await report('start', start);
  await report('build the index', () =>
    eventually('the index', async () => (await lookUp(node, 'absent')) === 404, { ...patience, intervalMs: 5_000 }),
  );
  await report('archive ten files', async () => {
    for (let number = 0; number < 10; number += 1) await archiveTrace(node, `new-${number}`);
  });
  await report('look up 100 traces', async () => {
    for (let number = 0; number < 100; number += 1)
      assert.equal(await lookUp(node, `new-${number}`), number < 10 ? 200 : 404);
  });
  await node.stop();
} finally {
  rmSync(directory, { recursive: true, force: true });
}
