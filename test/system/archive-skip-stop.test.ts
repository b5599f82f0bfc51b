/** While the archive directory is unavailable, an operator skips a file and then stops archiving. */
import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

/** Runs the command until its output contains `text`, and returns that output. */
const waitForOutput = async (cluster: TestCluster, args: readonly string[], text: string): Promise<string> => {
  let output = '';
  await eventually(`"${text}" in \`quorate ${args.join(' ')}\``, async () => {
    output = (await runCli([...args, '--url', cluster.clients[0]?.url ?? ''])).stdout;
    return output.includes(text);
  }).catch((error: unknown) => {
    throw new Error(`last output: ${output}`, { cause: error });
  });
  return output;
};

test('skipping a file and stopping the archive both unblock retention', async () => {
  const location = join(createTestDirectory('archive-skip-stop'), 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '2s' };
  const cluster = await startTestCluster({ settings });
  const [first, second] = cluster.clients;
  if (first === undefined || second === undefined) throw new Error('expected three nodes');
  const random = new SeededRandom(6);
  const send = async (): Promise<void> => {
    const { outcome } = await first.export(createSmallExport(random, { spans: 2 }).body);
    expect(outcome).toBe('ok');
  };
  await send();
  await waitForOutput(cluster, ['archive'], '1 file,');

  renameSync(location, `${location}-away`);
  mkdirSync(location);
  await send();
  // Publishing the list of files can fail with the same message before there is a file to skip.
  await waitForOutput(cluster, ['archive'], 'A file is due now.');
  await waitForOutput(cluster, ['archive'], 'Mount its disk or check the location');
  const { url } = second;
  expect((await runCli(['archive', 'skip', '--url', url])).stdout).toContain('Nothing was changed. Add --yes');
  expect((await runCli(['archive', 'stop', '--yes', '--url', url])).stderr).toContain('restart all nodes without');
  expect(await runCli(['archive', 'skip', '--yes', '--url', url])).toMatchObject({ code: 0 });
  await waitForOutput(cluster, ['archive'], 'Spans do not expire until they are archived.');
  expect((await runCli(['archive', 'skip', '--yes', '--url', url])).stderr).toContain('no archive file is pending');

  await send();
  for (const node of cluster.nodes) {
    await node.stop();
    const { QUORATE_ARCHIVE: _, QUORATE_ARCHIVE_EVERY: __, ...remainingSettings } = node.environment;
    node.environment = remainingSettings;
    await node.start();
    if (node.id === 'n1')
      await waitForOutput(cluster, ['cluster', 'status'], '--archive differs between nodes: n1 not set; n2 /');
  }
  expect(await waitForOutput(cluster, ['cluster', 'status'], 'ALARM')).toContain('`quorate archive stop`');
  expect(await runCli(['archive', 'stop', '--yes', '--url', url])).toMatchObject({ code: 0 });
  expect(await waitForOutput(cluster, ['cluster', 'status'], 'Archiving is stopped')).not.toContain('ALARM');
  expect((await runCli(['archive', 'stop', '--yes', '--url', url])).stderr).toContain('archiving is not active');
});
