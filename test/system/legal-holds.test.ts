/** Legal holds are enforced across an upgrade, and only `--accept-loss` overrides them. */
import { globSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const traceId = 'ab'.repeat(16);
const random = new SeededRandom(51);

/** Starts a node, and holds a trace whose only span is archived. */
async function startWithHeldTrace(program: string, extraSettings: Record<string, string> = {}) {
  const location = join(createTestDirectory('legal-holds'), 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s', ...extraSettings };
  const cluster = await startTestCluster({ nodes: 1, program, settings });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const storeSpan = async (): Promise<void> => {
    const { body } = createSmallExport(random, { spans: 1, traceId });
    await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  };
  const fetchStatus = async (): Promise<ArchiveStatus> =>
    ((await (await fetch(`${client.url}/api/v1/cluster`)).json()) as { archive: ArchiveStatus }).archive;
  const post = (path: string, body: object): Promise<unknown> =>
    eventually(
      path,
      async () => (await client.sendAdminRequest('POST', `/api/v1/cluster/${path}`, body)).status === 200,
    );
  await storeSpan();
  await eventually('an archived span', async () => (await fetchStatus()).spans > 0);
  await post('holds', { traceId, ticket: 'case 12' });
  return { location, node, client, storeSpan, fetchStatus, post };
}

test('retention keeps the later span of a held trace whose archive an older version stopped', async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  const { node, client, storeSpan, fetchStatus, post } = await startWithHeldTrace(program);
  await node.stop();
  const { QUORATE_ARCHIVE: _, QUORATE_ARCHIVE_EVERY: __, ...environment } = node.environment;
  node.environment = environment;
  await node.start();
  await eventually('the archive status', async () => (await fetchStatus())?.spans > 0);
  await post('archive', { what: 'stop', archivedTo: (await fetchStatus()).archivedTo });
  await storeSpan();
  await node.stop();

  node.program = currentProgramPath;
  node.environment = { ...environment, QUORATE_RETENTION: '1s' };
  await node.start();
  await eventually('the alarm', async () => (await fetchStatus())?.alarm?.includes('legal hold') === true);
  expect((await client.lookUp(traceId)).spanIds.length).toBeGreaterThan(0);
});

test('accepting the loss of a held trace requires --accept-loss, even if its filter is lost too', async () => {
  const { location, client, fetchStatus } = await startWithHeldTrace(currentProgramPath, {
    QUORATE_ARCHIVE_TRACE_WINDOW: '6h',
  });
  expect((await fetchStatus()).settings?.traceWindowMs).toBe(6 * 3_600_000);
  const paths = globSync(join(location, '{spans,filters}/*/*/*'));
  for (const path of paths) rmSync(path);
  const args = ['archive', 'accept', paths[0] ?? '', '--lost', '--yes', '--ticket', 'INC-1', '--url', client.url];
  expect(await runCli(args)).toMatchObject({ code: 1, stderr: expect.stringContaining(`held trace ${traceId}`) });
  expect(await runCli([...args, '--accept-loss'])).toMatchObject({ code: 0 });
});
