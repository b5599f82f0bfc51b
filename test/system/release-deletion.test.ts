/** Traces deleted by an earlier release stay deleted after an upgrade, and the blocks it rewrote remain readable. */
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../cluster/local-process.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { createKeywordExport } from '../support/keyword-export.ts';

const releases: readonly Release[] = ['0.6.0', '0.7.0', '0.9.0', '0.10.0', '1.0.0-rc.1', '5dcdaf9c'];

test.each(releases)('a deletion made by %s stays in effect after the upgrade', async (release) => {
  const { program, remove } = unpackRelease(release);
  onTestFinished(remove);
  const cluster = await startTestCluster({ nodes: 1, program });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const [deleted, kept] = ['1'.repeat(32), '2'.repeat(32)];
  const body = Buffer.concat([createKeywordExport(deleted, 'Ada'), createKeywordExport(kept, 'Charles')]);
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  expect(await runCli(['trace', 'delete', deleted, '--ticket', 'DSR-812', '--url', client.url])).toMatchObject({
    code: 0,
  });
  const isPurged = async (): Promise<boolean> =>
    /DSR-812 +nowhere/.test((await runCli(['deletions', '--url', client.url])).stdout);
  await eventually('the node to be purged', isPurged);
  expect(await node.stop()).toBe('exit code 0');
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });

  node.program = currentProgramPath;
  await node.start();
  expect((await client.export(createKeywordExport(deleted, 'Ada'))).detail).toMatch(/^200 .*deleted/s);
  expect([await client.fetchSpanIds(deleted), await client.fetchSpanIds(kept)]).toEqual([[], [kept.slice(16)]]);
  await eventually('the upgraded node to report the purge', isPurged);
});
