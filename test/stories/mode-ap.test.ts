/**
 * AP mode with real processes: a single survivor of three keeps serving, and the spans it acknowledged are never lost.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const quorate = join(import.meta.dirname, '../../bin/quorate');
const run = async (...args: string[]): Promise<string> => (await promisify(execFile)(quorate, args)).stdout;

test('a lone survivor serves writes and reads across its own crash, and its spans eventually reach all nodes', async () => {
  const cluster = await startTestCluster({ settings: { QUORATE_MODE: 'ap' } });
  const [n1, n2, n3] = cluster.clients as [QuorateClient, QuorateClient, QuorateClient];
  const random = new SeededRandom(15);
  const exports = Array.from({ length: 4 }, () => createSmallExport(random, { spans: 2 }));
  const [beforeKills, whileAlone, afterRestart, inCpMode] = exports as [
    (typeof exports)[0],
    (typeof exports)[0],
    (typeof exports)[0],
    (typeof exports)[0],
  ];
  expect(await n3.export(beforeKills.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  await eventually('a copy on n1', async () => (await n1.fetchSpanIds(beforeKills.traceId, 'stale')).length === 2);

  for (const { id } of [n1, n2]) await cluster.node(id).kill('SIGKILL');
  expect(await n3.export(whileAlone.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  await cluster.node('n3').kill('SIGKILL');
  await cluster.node('n3').start();
  expect(await n3.export(afterRestart.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  for (const { traceId, spanIds } of [beforeKills, whileAlone, afterRestart])
    expect(new Set(await n3.fetchSpanIds(traceId, 'stale'))).toEqual(new Set(spanIds));

  expect(await sendLogs(n3.url, [{ trace: 'alone', span: 'pay', eventName: 'order.paid' }])).toEqual({});

  // Keep n3 down, and recover its unreplicated spans from its disk with `quorate export`.
  await cluster.node('n3').kill('SIGKILL');
  const { data } = cluster.node('n3');
  expect(await run('verify', '--data', data)).toMatch(/^[34] blocks may exist only on this disk/m);
  for (const { id } of [n1, n2]) await cluster.node(id).start();
  expect(await run('export', '--data', data, '--url', n1.url)).toMatch(
    /^Sent [46] spans and 1 log record in [34] blocks to /,
  );
  expect(await (await fetch(`${n1.url}/api/v1/traces/${deriveTraceId('alone')}/logs`)).text()).toContain('order.paid');
  const nodeWithoutLogs = await TestNode.start({ logs: 'off' });
  onTestFinished(() => nodeWithoutLogs.stop());
  await expect(run('export', '--data', data, '--url', nodeWithoutLogs.url)).rejects.toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^Sent [46] spans and 0 log records /),
    stderr: expect.stringContaining('Rejected: 1 log record'),
  });

  expect(await run('cluster', 'mode', 'cp', '--url', n2.url)).toMatch(
    /^The cluster is now in cp mode: .*\n.*n3 is unreachable/,
  );
  expect(await n2.export(inCpMode.body)).toMatchObject({ outcome: 'ok', mode: 'cp' });
  for (const { traceId, spanIds } of exports) expect(new Set(await n2.fetchSpanIds(traceId))).toEqual(new Set(spanIds));

  // When n3 rejoins, it replicates the same spans again. Each must be returned only once.
  await cluster.node('n3').start();
  for (const client of cluster.clients)
    for (const { traceId, spanIds } of exports)
      expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
});

test('a gateway reads the log records of a trace from all members', async () => {
  const cluster = await startTestCluster({ settings: { QUORATE_MODE: 'ap' } });
  const gateway = await TestGateway.start({ members: cluster.clients.map(({ url }) => url) });
  onTestFinished(() => gateway.stop());
  const url = `${gateway.url}/api/v1/traces/${deriveTraceId('spread')}/logs`;
  // A response that is merged from several members has no applied index.
  await eventually('a merged response', async () => {
    const { ok, headers } = await fetch(url);
    return ok && !headers.has('quorate-applied-index');
  });
  for (const client of cluster.clients)
    await sendLogs(client.url, [{ trace: 'spread', span: 'pay', eventName: `from ${client.id}` }]);
  await eventually('the records of all members', async () => {
    const logs = await (await fetch(url)).text();
    return cluster.clients.every(({ id }) => logs.includes(`from ${id}`));
  });
});
