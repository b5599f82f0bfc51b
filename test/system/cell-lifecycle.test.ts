/**
 * Several independent clusters (cells) behind a gateway: retention rules across cells, a retired cell, a corrupt
 * archive, and cells that run the previous release.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import type { CellState } from '../../src/config/cells-file.ts';
import { TestNode } from '../api/test-node.ts';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { requestJson, createExport, createTraceId } from '../gateway/proxied-cells.ts';
import { startArchivedNode, writeFakeDuckDb } from '../support/archived-node.ts';
import type { NodeEnvironment, TestCluster } from '../support/cluster.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { changeMembers, membersPath } from '../support/membership.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { trimLog } from '../support/trim-log.ts';

const createSettings = (location: string): NodeEnvironment => ({
  QUORATE_ARCHIVE: location,
  QUORATE_ARCHIVE_EVERY: '1s',
  QUORATE_DUCKDB: `${location}-duckdb`,
  QUORATE_ARCHIVE_PROOFS: 'true',
});

const getUrl = (cluster: TestCluster): string => cluster.node('n1').http;

async function startGateway(
  cells: Readonly<Record<string, readonly [state: CellState, url: string]>>,
): Promise<string> {
  const file = join(createTestDirectory('cells-file'), 'cells.json');
  const entries = Object.entries(cells).map(([name, [state, url]]) => ({ name, state, urls: [url] }));
  writeFileSync(file, JSON.stringify({ cells: entries }));
  const gateway = await TestGateway.start({ cells: file });
  onTestFinished(() => gateway.stop());
  return gateway.url;
}

async function store(url: string, body: object): Promise<void> {
  await eventually(
    'an acknowledgement',
    async () => (await requestJson(url, 'POST', '/v1/traces', body)).status === 200,
  );
}

async function fetchArchive(cluster: TestCluster): Promise<ArchiveStatus> {
  return (await requestJson(getUrl(cluster), 'GET', '/api/v1/cluster')).body['archive'] as ArchiveStatus;
}

async function countSpans(url: string, traceId: string): Promise<number> {
  const { status, body } = await requestJson(url, 'GET', `/api/v1/traces/${traceId}`);
  expect([200, 404], JSON.stringify(body)).toContain(status);
  return JSON.stringify(body).match(/"spanId"/g)?.length ?? 0;
}

test('per-service retention rules apply to whole traces, although their spans arrive in separate exports', async () => {
  const directory = createTestDirectory('cell-rules');
  const start = (name: string): Promise<TestCluster> =>
    startTestCluster({
      nodes: 1,
      settings: { ...createSettings(join(directory, name)), QUORATE_ARCHIVE_KEEP: 'payment=400d,*=30d' },
    });
  const [a, b] = await Promise.all([start('a'), start('b')]);
  const url = await startGateway({ a: ['write', getUrl(a)], b: ['write', getUrl(b)] });
  const traceIds = Array.from({ length: 12 }, createTraceId);
  for (const stringValue of ['cart', 'payment'])
    for (const traceId of traceIds) {
      const { resourceSpans } = createExport([traceId]) as { readonly resourceSpans: readonly object[] };
      const resource = { attributes: [{ key: 'service.name', value: { stringValue } }] };
      await store(url, { resourceSpans: resourceSpans.map((resourceSpan) => ({ ...resourceSpan, resource })) });
    }
  for (const cell of ['a', 'b'])
    expect(await fetchMetric(url, `quorate_gateway_failover_spans_total{cell="${cell}"}`)).toBe(0);
  await eventually(
    'all spans in the archives',
    async () => (await fetchArchive(a)).spans + (await fetchArchive(b)).spans >= 2 * traceIds.length,
    // With retention rules, a file is delayed by a minute. If the exports span two periods, the second file waits for
    // the first and then for another minute.
    { timeoutMs: 300_000 },
  );
  expect(globSync('*/spans/*', { cwd: directory }).toSorted()).toEqual(['a/spans/keep=400d', 'b/spans/keep=400d']);
});

test('a retired cell shrinks to one node, whose archive still supports reads, proofs, holds and deletions', async () => {
  const directory = createTestDirectory('retired-cell');
  const traceId = createTraceId();
  for (const name of ['old', 'current']) writeFakeDuckDb(join(directory, `${name}-duckdb`), [traceId]);
  const [old, current] = await Promise.all([
    startTestCluster({ nodes: 3, settings: createSettings(join(directory, 'old')) }),
    startTestCluster({ nodes: 1, settings: createSettings(join(directory, 'current')) }),
  ]);
  // The first file of a new cluster has no proofs if it begins before the members have agreed on their format level.
  for (const cluster of [old, current])
    await eventually('a file with proofs', async () => {
      await store(getUrl(cluster), createExport([createTraceId()]));
      return (await requestJson(getUrl(cluster), 'GET', '/api/v1/cluster/checkpoint')).status === 200;
    });
  await store(getUrl(old), createExport([traceId], { 'user.id': 'ada' }));
  const cells = { old: ['read', getUrl(old)], current: ['write', getUrl(current)] } as const;
  let url = await startGateway(cells);
  await store(url, createExport([traceId]));
  await eventually(
    'both spans in the archives',
    async () => (await requestJson(url, 'GET', `/api/v1/cluster/proofs/${traceId}`)).body['unproven'] === 0,
  );

  for (const id of ['n3', 'n2']) {
    await changeMembers(old.client('n1'), 'DELETE', `${membersPath}/${id}`);
    await old.retireNode(id);
  }
  const { archivedTo, spans } = await fetchArchive(old);
  const node = old.node('n1');
  await node.stop();
  const quorate = (...args: readonly string[]): Promise<CliResult> => runCli([...args, '--url', url]);
  expect(await quorate('trace', 'prove', traceId)).toEqual({
    code: 1,
    stdout: '',
    stderr: expect.stringContaining('cell old'),
  });
  expect(await quorate('checkpoint')).toEqual({
    code: 1,
    stdout: expect.stringMatching(/^quorate-checkpoint .*\n$/),
    stderr: expect.stringContaining('cell old'),
  });
  await trimLog(node.data, archivedTo);
  await node.start();

  await eventually(
    'the retired cell',
    async () => (await requestJson(url, 'GET', `/api/v1/traces/${traceId}`)).status === 200,
  );
  // Until its next health check, the first gateway may still try the removed members.
  url = await startGateway(cells);
  expect(await countSpans(url, traceId)).toBe(2);
  expect((await requestJson(url, 'GET', '/api/v1/traces?q=user.id%3Dada')).body).toMatchObject({ traces: [] });
  expect((await requestJson(url, 'GET', '/api/v1/traces?q=user.id%3Dada&archive=true')).body).toMatchObject({
    traces: [{ traceId, spans: 2 }],
  });

  const [checkpoints, proof] = [join(directory, 'auditor.txt'), join(directory, 'trace.proof')];
  const checkpoint = await quorate('checkpoint');
  expect(checkpoint).toMatchObject({ code: 0, stderr: '' });
  expect(checkpoint.stdout.match(/^quorate-checkpoint /gm)).toHaveLength(2);
  writeFileSync(checkpoints, checkpoint.stdout);
  writeFileSync(proof, (await quorate('trace', 'prove', traceId)).stdout);
  const verified = await runCli(['proof', 'verify', proof, '--checkpoint', checkpoints]);
  expect(verified).toMatchObject({ code: 0, stderr: '' });
  expect(verified.stdout.match(/GET \/cart/g)?.length).toBeGreaterThanOrEqual(2);

  const deletion = ['trace', 'delete', '--where', 'user.id=ada', '--confirm', '1'];
  expect(await quorate('trace', 'hold', traceId, '--ticket', 'case 12')).toMatchObject({ code: 0 });
  expect((await quorate('trace', 'holds')).stdout).toContain('old, current');
  expect(await quorate(...deletion)).toMatchObject({ code: 1, stderr: expect.stringContaining('case 12') });
  expect(await countSpans(url, traceId)).toBe(2);
  expect(await quorate('trace', 'release', traceId)).toMatchObject({ code: 0 });
  expect(await quorate(...deletion)).toMatchObject({ code: 0 });
  expect(await countSpans(url, traceId)).toBe(0);
  await eventually('the archive to be purged', async () => (await fetchArchive(old)).spans === spans - 1);
});

test('cells of the previous release keep accepting exports, and a new cell gets their deletions', async () => {
  const { program, remove } = unpackRelease('1.2.0');
  onTestFinished(remove);
  const [a, b, added] = await Promise.all([
    startTestCluster({ nodes: 1, program }),
    startTestCluster({ nodes: 1, program }),
    startTestCluster({ nodes: 1 }),
  ]);
  const [deleted, kept] = [createTraceId(), createTraceId()];
  await store(getUrl(a), createExport([deleted]));
  await eventually(
    'the deletion',
    async () => (await requestJson(getUrl(a), 'POST', '/api/v1/deletions', { traceId: deleted })).status === 200,
  );
  await store(await startGateway({ a: ['read', getUrl(a)], b: ['write', getUrl(b)] }), createExport([kept]));
  const url = await startGateway({ a: ['read', getUrl(a)], b: ['read', getUrl(b)], c: ['write', getUrl(added)] });
  await store(url, createExport([deleted, kept]));
  expect([await countSpans(url, deleted), await countSpans(url, kept)]).toEqual([0, 2]);
});

test('a flipped bit in the archive of one cell is reported by lookups and deletions through the gateway', async () => {
  const directory = createTestDirectory('corrupt-cell');
  const [location, duckdb] = [join(directory, 'archive'), join(directory, 'duckdb')];
  const [intact, { node: corrupt, traceIds }] = await Promise.all([
    TestNode.start(),
    startArchivedNode({ location, duckdb }),
  ]);
  onTestFinished(async () => void (await Promise.all([intact.stop(), corrupt.stop()])));
  const [traceId = ''] = traceIds;
  writeFakeDuckDb(duckdb, traceIds);
  const [name = ''] = globSync('spans/**/*.parquet', { cwd: location });
  const bytes = readFileSync(join(location, name));
  bytes.writeUInt8(bytes.readUInt8(100) ^ 1, 100);
  writeFileSync(join(location, name), bytes);
  await store(intact.url, createExport([traceId]));
  const url = await startGateway({ a: ['write', intact.url], b: ['read', corrupt.url] });

  const { status, headers } = await fetch(`${url}/api/v1/traces/${traceId}`);
  expect([status, headers.get('quorate-gaps')]).toEqual([200, `faulty-file; file=${name}; problem=corrupt`]);
  expect((await requestJson(url, 'POST', '/api/v1/deletions/found', { where: 'service:small' })).body).toMatchObject({
    complete: false,
    gaps: expect.arrayContaining([expect.objectContaining({ reason: 'archive-unreadable', cell: 'b', names: [name] })]),
  });
});
