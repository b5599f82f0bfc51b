/** Traces deleted by an earlier release stay deleted after an upgrade, and the blocks it rewrote remain readable. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { createKeywordExport } from '../support/keyword-export.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { previewDeletion } from '../api/deletion/deletion-client.ts';

const releases: readonly Release[] = [
  '0.6.0',
  '0.7.0',
  '0.9.0',
  '0.10.0',
  '1.0.0-rc.1',
  '5dcdaf9c',
  '1.0.0',
  '1.1.0',
  '1.2.0',
];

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
    /DSR-812 +nowhere \(no backup is tracked\)/.test((await runCli(['deletions', '--url', client.url])).stdout);
  await eventually('the node to be purged', isPurged);
  expect(await node.stop()).toBe('exit code 0');
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });

  node.program = currentProgramPath;
  await node.start();
  expect((await client.export(createKeywordExport(deleted, 'Ada'))).detail).toMatch(/^200 .*deleted/s);
  expect([await client.fetchSpanIds(deleted), await client.fetchSpanIds(kept)]).toEqual([[], [kept.slice(16)]]);
  await eventually('the upgraded node to report the purge', isPurged);
});

test('a deletion finds a span that an early release omitted from its summary, and spares one with an old hash', async () => {
  const { program, remove } = unpackRelease('0.10.0');
  onTestFinished(remove);
  const keyFile = join(createTestDirectory('release-deletion'), 'key');
  writeFileSync(keyFile, 'a'.repeat(64));
  const environment = { QUORATE_REDACT_HASH: 'user.id', QUORATE_REDACT_KEY_FILE: keyFile, QUORATE_PACK_AFTER: 'off' };
  const cluster = await startTestCluster({ nodes: 1, program });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  await node.stop();
  node.environment = { ...node.environment, ...environment };
  await node.start();
  const startNs = toNs(Date.now());
  const createSpan = (trace: string, id: string, values: Record<string, string>) => ({
    trace,
    id,
    startNs,
    endNs: startNs,
    values,
  });
  await sendSpans(client.url, [
    // These two attributes have the same hash.
    createSpan('missed', 'a', { 'db.query.parameter.2': 'id-8' }),
    createSpan('missed', 'b', { 'db.query.parameter.9': 'id-3' }),
    createSpan('hashed', 'a', { 'user.id': '4711' }),
    // Only a block with several frames stores its summary.
    ...Array.from({ length: 40 }, (_, index) => createSpan(`padding ${index}`, 'a', { text: 'x'.repeat(8_000) })),
  ]);
  const where = 'db.query.parameter.9=id-3';
  await node.stop();
  node.program = currentProgramPath;
  await node.start();
  expect(await getJson(`${client.url}/api/v1/traces`, { q: where })).toMatchObject({ traces: [] });
  expect(await previewDeletion(client, { where })).toMatchObject({ traceIds: [deriveTraceId('missed')] });
  expect(await previewDeletion(client, { where: 'user.id=4711' })).toMatchObject({
    traceIds: [deriveTraceId('hashed')],
    complete: true,
  });

  await eventually('the policy to be recorded', async () =>
    JSON.stringify(await getJson(`${client.url}/api/v1/cluster`, {})).includes('"name":"redaction"'),
  );
  await node.stop();
  writeFileSync(keyFile, 'b'.repeat(64));
  await node.start();
  expect(await previewDeletion(client, { where: 'user.id!=4711' })).toMatchObject({ traceIds: [], complete: false });
});
