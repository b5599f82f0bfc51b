/**
 * After two of three disks are lost under load, `quorate recover` turns the third into a cluster that serves all its
 * data (docs/backup.md).
 */
import { execFile } from 'node:child_process';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

const quorate = join(import.meta.dirname, '../../bin/quorate');

function run(...args: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  return new Promise((resolve) => {
    execFile(quorate, [...args], (error, out, err) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? -1), out, err }),
    );
  });
}

test('the recovered node serves every acknowledged span, admits two new nodes, and rejects a former voter', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 12);
  traffic.start();
  await traffic.waitForAcks(200);
  await traffic.stop();

  // Once every node has served a linearizable read, these spans are on every disk.
  const random = new SeededRandom(3);
  const sent = Array.from({ length: 20 }, () => createSmallExport(random, { spans: 2 }));
  for (const { body } of sent) expect(await cluster.client('n2').export(body)).toMatchObject({ outcome: 'ok' });
  for (const client of cluster.clients) expect(await client.fetchSpanIds(sent.at(-1)?.traceId ?? '')).toHaveLength(2);

  const members = cluster.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  const [n1, n2, n3] = ['n1', 'n2', 'n3'].map((id) => cluster.node(id)) as [LocalNode, LocalNode, LocalNode];
  const preserved = `${n2.data}-preserved`;

  expect(await run('recover', '--data', n1.data, '--cluster', members)).toMatchObject({
    code: 1,
    err: expect.stringContaining('in use'),
  });
  await n1.kill('SIGKILL');
  const whilePeersRun = await run('recover', '--data', n1.data, '--cluster', members, '--yes');
  expect(whilePeersRun).toMatchObject({
    code: 1,
    err: expect.stringMatching(
      /^recovery aborted: n[23] appears to be running, because 127\.0\.0\.1:\d+ accepts connections; stop it/,
    ),
  });
  // A paused node counts as running, because it may resume.
  await n2.kill('SIGKILL');
  await n3.kill('SIGSTOP');
  expect(await run('recover', '--data', n1.data, '--cluster', members, '--yes')).toMatchObject({
    code: 1,
    err: expect.stringContaining('recovery aborted: n3 appears to be running'),
  });
  await n3.kill('SIGKILL');

  cpSync(n2.data, preserved, { recursive: true });
  for (const { data } of [n2, n3]) rmSync(data, { recursive: true });

  expect(await run('recover', '--data', n1.data)).toMatchObject({
    code: 1,
    err: expect.stringContaining('cannot check that n1 is stopped'),
  });
  const unusualPath = `${n1.data} $(id)`;
  cpSync(n1.data, unusualPath, { recursive: true });
  expect((await run('recover', '--data', unusualPath, '--cluster', members)).out).toContain(`--data '${unusualPath}' `);
  const dryRun = await run('recover', '--data', n1.data, '--cluster', members);
  expect(dryRun.err).toBe('');
  expect(dryRun.out).toMatch(/^n1 .*\n\nvoters: n1, n2 \(not provided\), n3 \(not provided\)\nlongest log: n1, /m);
  expect(dryRun.out).toContain('may be lost: n2 and n3 could have acknowledged spans without the provided nodes');
  expect(dryRun.out).toContain('Nothing was changed. To recover the cluster from n1');
  const recovery = await run('recover', '--data', n1.data, '--cluster', members, '--yes');
  expect(recovery.out).toMatch(/^n1 is now the only node of cluster [0-9a-f]{32}\.1\.[0-9a-f]{16}\. /m);
  expect(await run('recover', '--data', n1.data, '--cluster', members, '--yes')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/^recovery aborted: n1 .* only voter .* no recovery is needed\n$/),
  });

  await n1.start();
  const first = cluster.client('n1');
  for (const { traceId, spanIds } of sent) expect(new Set(await first.fetchSpanIds(traceId))).toEqual(new Set(spanIds));
  await cluster.retireNode('n2');
  await cluster.retireNode('n3');
  for (const id of ['n4', 'n5']) {
    await cluster.startJoiningNode(id);
    await eventually(`${id} is added`, async () => {
      const { status, json } = await first.sendAdminRequest('POST', '/api/v1/cluster/members', { id });
      return status === 200 || JSON.stringify(json).includes('is already a member');
    });
    await cluster.node(id).waitUntilReady();
  }
  traffic.start();
  await traffic.waitForAcks(50, ['n4', 'n5']);
  const counts = await traffic.finish();
  expect(counts.acked).toBeGreaterThan(200);

  const formerVoter = new LocalNode({ ...n2.options, data: preserved, onUnexpectedExit: () => undefined });
  formerVoter.spawn();
  onTestFinished(async () => formerVoter.kill('SIGKILL'));
  expect(await formerVoter.exited).toBe('exit code 1');
  expect(formerVoter.lastLines.join('\n')).toContain(
    'rejected by n1: the cluster was recovered or restored on n1 and no longer includes n2',
  );
  expect(await first.isReady()).toBe(true);
});
