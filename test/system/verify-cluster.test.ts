/**
 * `quorate verify --url` on real nodes: replicas compare equal even if they flushed their indexes at different entries,
 * and a node that is down fails the check.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { TrafficGenerator } from '../support/traffic.ts';

const quorate = join(import.meta.dirname, '../../bin/quorate');

function verify(url: string): Promise<{ code: number; stdout: string }> {
  return new Promise((resolve) => {
    execFile(quorate, ['verify', '--url', url], (error, stdout) =>
      resolve({ code: error === null ? 0 : Number(error.code), stdout }),
    );
  });
}

test('nodes restarted at different times under load compare equal, and a stopped node cannot be compared', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 1);
  traffic.start();
  for (const id of ['n2', 'n3']) {
    await traffic.waitForAcks(30);
    await cluster.node(id).stop();
    await traffic.waitForAcks(10, ['n1']);
    await cluster.node(id).start();
  }
  const underLoad = await verify(cluster.node('n1').http);
  expect(underLoad.stdout).toMatch(/^Checked 3 nodes at entry \d+: no differences\./);
  expect(underLoad.code).toBe(0);
  await traffic.finish();
  await cluster.node('n3').stop();
  const withNodeDown = await verify(cluster.node('n1').http);
  expect(withNodeDown.stdout).toMatch(/n3 .*could not be compared/);
  expect(withNodeDown.code).toBe(1);
});
