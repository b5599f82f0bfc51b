/**
 * Like spans, log records survive crashes, packing, a reindex and a restore, and a deletion removes them from every
 * file (docs/logs.md).
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { type JsonLogRecord, sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

const timeNs = toNs(Date.now());

/**
 * Each trace has one record, whose body is the trace's label. A `Joined` trace also has a span; an `Orphan` has none.
 */
const traces = ['by-id', 'by-condition', 'kept'].flatMap((fate) => [`Joined-${fate}-4711`, `Orphan-${fate}-4711`]);
const keptTraces = traces.filter((trace) => trace.includes('kept'));
const toRecord = (trace: string): JsonLogRecord => ({ trace, span: 'work', timeNs, eventName: 'prompt', body: trace });

async function quorate(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

async function sendTraces(url: string): Promise<void> {
  const joinedTraces = traces.filter((trace) => trace.startsWith('Joined'));
  await sendSpans(
    url,
    joinedTraces.map((trace) => ({ trace, id: 'work', startNs: timeNs, endNs: timeNs + 1n })),
  );
  expect(await sendLogs(url, traces.map(toRecord))).toEqual({});
}

/** Checks that lookups and searches find the records of exactly these traces. */
async function expectRecords(url: string, expectedTraces: readonly string[]): Promise<void> {
  for (const trace of traces) {
    const logs = await (await fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}/logs`)).text();
    const page = await getJson<{ traces: object[] }>(`${url}/api/v1/traces`, { q: `log.body="${trace}"` });
    const count = expectedTraces.includes(trace) ? 1 : 0;
    expect([logs.split(trace).length - 1, page.traces.length], trace).toEqual([count, count]);
  }
}

test('deleted records are purged from the log, packs, index and backup, and the others survive reindex and restore', async () => {
  const cluster = await startTestCluster({ nodes: 1 });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const [{ url }, backup] = [client, join(cluster.directory, 'backup')];
  const workload = new OtlpWorkload({ seed: 7, batches: 4, spansPerBatch: 256, startMs: Date.now() });
  await sendTraces(url);
  for (let batch = 0; batch < 4; batch += 1) await client.export(workload.body(batch));
  await packLog(node);
  // Send the records again, so that there are both packed and unpacked copies.
  await sendLogs(url, traces.map(toRecord));
  await expectRecords(url, traces);
  await quorate('backup', '--url', url, '--to', backup);
  expect(await findStoredKeywords(backup, traces)).toEqual(traces);
  expect(await findStoredKeywords(join(node.data, packStoreName), traces, { openDatabases: false })).toEqual(traces);

  for (const trace of traces.filter((label) => label.includes('by-id')))
    expect(await quorate('trace', 'delete', deriveTraceId(trace), '--url', url)).toContain('was deleted');
  await quorate('trace', 'delete', '--where', 'text:by-condition-4711', '--confirm', '2', '--url', url);
  await expectRecords(url, keptTraces);
  await eventually('the purge', async () => {
    const { deletions } = await getJson<{ deletions: Deletion[] }>(`${url}/api/v1/deletions`);
    return deletions.every(({ nodes }) => nodes.every(({ state }) => state === 'clean'));
  });
  await quorate('backup', '--url', url, '--to', backup);
  expect(await findStoredKeywords(backup, traces)).toEqual(keptTraces);
  await quorate('backup', 'verify', backup);
  await node.kill('SIGKILL');
  expect(await findStoredKeywords(node.data, traces)).toEqual(keptTraces);

  for (const [command, ...flags] of [['reindex'], ['restore', '--from', backup]] as const) {
    if (command === 'restore') rmSync(node.data, { recursive: true });
    await quorate(command, '--data', node.data, ...flags);
    await node.start();
    await expectRecords(url, keptTraces);
    expect((await sendLogs(url, traces.map(toRecord))).partialSuccess, command).toMatchObject({
      rejectedLogRecords: String(traces.length - keptTraces.length),
    });
    await node.stop();
    await quorate('verify', '--data', node.data);
  }
});

test('records that a node acknowledges alone in ap mode survive its crash, and reach the other nodes', async () => {
  const cluster = await startTestCluster({ nodes: 3, settings: { QUORATE_MODE: 'ap' } });
  const [owner, others] = [cluster.node('n1'), [cluster.node('n2'), cluster.node('n3')]];
  // `uncopied.spans` counts unreplicated log records too.
  const countUnreplicated = async (): Promise<number | undefined> => {
    const { members } = await getJson<{ members: { id: string; uncopied: { spans: number } | null }[] }>(
      `${owner.http}/api/v1/cluster`,
    );
    return members.find(({ id }) => id === owner.id)?.uncopied?.spans;
  };
  await Promise.all(others.map((node) => node.kill('SIGKILL')));
  expect(await sendLogs(owner.http, traces.map(toRecord))).toEqual({});
  await owner.kill('SIGKILL');
  await owner.start();
  await expectRecords(owner.http, traces);
  await expect.poll(countUnreplicated).toBe(traces.length);

  await Promise.all(others.map((node) => node.start()));
  await expect.poll(countUnreplicated).toBe(0);
  await owner.kill('SIGKILL');
  await expect.poll(() => expectRecords(cluster.node('n2').http, traces).then(() => true)).toBe(true);
});
