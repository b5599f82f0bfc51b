/** Only `--accept-loss` overrides a legal hold. */
import { globSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const traceId = 'ab'.repeat(16);

test('accepting the loss of a held trace requires --accept-loss, even if its filter is lost too', async () => {
  const location = join(createTestDirectory('legal-holds'), 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s' };
  const client = (await startTestCluster({ nodes: 1, settings })).client('n1');
  const fetchStatus = async (): Promise<ArchiveStatus> =>
    ((await (await fetch(`${client.url}/api/v1/cluster`)).json()) as { archive: ArchiveStatus }).archive;
  const { body } = createSmallExport(new SeededRandom(51), { spans: 1, traceId });
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  await eventually('an archived span', async () => (await fetchStatus()).spans > 0);
  const hold = { traceId, ticket: 'case 12' };
  await eventually(
    'a hold',
    async () => (await client.sendAdminRequest('POST', '/api/v1/cluster/holds', hold)).status === 200,
  );
  const paths = globSync(join(location, '{spans,filters}/*/*/*'));
  for (const path of paths) rmSync(path);
  const args = ['archive', 'accept', paths[0] ?? '', '--lost', '--yes', '--ticket', 'INC-1', '--url', client.url];
  expect(await runCli(args)).toMatchObject({ code: 1, stderr: expect.stringContaining(`held trace ${traceId}`) });
  expect(await runCli([...args, '--accept-loss'])).toMatchObject({ code: 0 });
});
