/** Continuous backup to a versioned bucket on a real S3 server (docs/backup.md, rules BK1 to BK4). */
import { spawn, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { TestNode } from '../api/test-node.ts';
import { createCleanEnvironment, quorateExecutable, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { getJson } from '../support/json-spans.ts';
import {
  deleteKeywordTrace,
  findKeywordTraces,
  sendKeywordTrace,
  toKeywordTraceId,
} from '../support/keyword-traces.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { fullSizeTest } from '../support/reduced-size.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { BucketProxy } from './bucket-proxy.ts';
import type { Skip } from './install.ts';
import { startS3 } from './s3-server.ts';

const location = 's3://backups/quorate';
const keywords = ['Ada-Lovelace', 'Charles-Babbage', 'Grace-Hopper'] as const;
const [ada, charles, grace] = keywords;

async function startNode(data?: string): Promise<TestNode> {
  const node = await TestNode.start({}, data);
  onTestFinished(() => node.stop());
  return node;
}

async function setUp(skip: Skip, { isVersioned = true } = {}) {
  const directory = createTestDirectory('bucket-backup');
  const { endpoint, client, environment: s3Environment } = await startS3(join(directory, 'minio'), skip);
  const bucket = `${endpoint}/backups`;
  // Object Lock implies versioning, and locks nothing by default.
  const headers = { 'x-amz-bucket-object-lock-enabled': String(isVersioned) };
  expect((await client.fetch(bucket, { method: 'PUT', headers })).status).toBe(200);
  const proxy = new BucketProxy();
  const environment = { ...s3Environment, AWS_ENDPOINT_URL: await proxy.listen(endpoint), TMPDIR: directory };
  onTestFinished(() => proxy.close());
  const quorate = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCli(args, environment);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  };
  /** Returns the URL of each object version. */
  const listVersions = async (): Promise<string[]> => {
    const xml = await (await client.fetch(`${bucket}?versions`)).text();
    const versions = xml.matchAll(/<Version>.*?<Key>(.*?)<.*?<VersionId>(.*?)</g);
    return Array.from(versions, ([, key, id]) => `${bucket}/${key}?versionId=${id}`);
  };
  return {
    directory,
    client,
    proxy,
    quorate,
    listVersions,
    backUp: (url: string, ...flags: string[]) => quorate('backup', '--url', url, '--to', location, ...flags),
    spawnBackup: (url: string, ...flags: string[]) => {
      const env = { ...createCleanEnvironment(), ...environment };
      const child = spawn(quorateExecutable, ['backup', '--url', url, '--to', location, ...flags], { env });
      const backup = { child, output: '', exited: once(child, 'close') };
      for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (backup.output += String(text)));
      onTestFinished(async () => {
        child.kill('SIGKILL');
        await backup.exited;
      });
      return backup;
    },
    restore: async (from = location, ...flags: string[]) => {
      const data = createTestDirectory('restored');
      return { data, output: await quorate('restore', '--from', from, '--data', data, ...flags) };
    },
    findKeywordsInVersions: async (): Promise<string[]> => {
      const copy = createTestDirectory('versions');
      for (const [index, url] of (await listVersions()).entries())
        writeFileSync(join(copy, String(index)), await (await client.fetch(url)).bytes());
      return findStoredKeywords(copy, keywords);
    },
  };
}

test('restores all spans, holds and deletions after the backup was killed repeatedly and all nodes were lost', async ({
  skip,
}) => {
  const { directory, proxy, quorate, spawnBackup, restore, listVersions, findKeywordsInVersions } = await setUp(skip);
  const archive = join(directory, 'archive');
  const cluster = await startTestCluster({ settings: { QUORATE_ARCHIVE: archive } });
  const { url } = cluster.client('n2');
  const acks: { traceId: string; spanIds: readonly string[]; atMs: number }[] = [];
  let isWriting = true;
  onTestFinished(() => void (isWriting = false));
  const writers = cluster.clients.map(async (client, seed) => {
    for (const random = new SeededRandom(seed); isWriting; await new Promise((resolve) => setTimeout(resolve, 50))) {
      const traceId = toKeywordTraceId(`load ${acks.length >> 5}`);
      const { body, spanIds } = createSmallExport(random, { spans: 5, traceId });
      if ((await client.export(body)).outcome === 'ok') acks.push({ traceId, spanIds, atMs: Date.now() });
    }
  });
  const killBefore = async (pattern: RegExp): Promise<void> => {
    const { child, exited } = spawnBackup(url, '--every', '1s');
    proxy.intercept = (request) => !(pattern.test(request) && child.kill('SIGKILL'));
    expect(await exited).toEqual([null, 'SIGKILL']);
    proxy.intercept = () => true;
  };
  for (const keyword of [ada, charles]) await sendKeywordTrace(url, keyword);
  for (const step of [/^PUT .*\.log$/, /^PUT .*\.filter$/, /^PUT .*manifest$/, /^DELETE .*manifest/])
    await killBefore(step);
  await quorate('trace', 'hold', toKeywordTraceId(charles), '--ticket', 'case 12', '--url', url);
  await deleteKeywordTrace(url, ada);
  for (const step of [/^GET .*\.log$/, /^DELETE .*\.log$/, /^DELETE .*\.log\?versionId/]) await killBefore(step);

  const backup = spawnBackup(url, '--every', '1s');
  await eventually('a complete run', async () => backup.output.includes('backup complete'));
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  backup.child.kill('SIGKILL');
  isWriting = false;
  await Promise.all([...writers, backup.exited]);
  for (const { data } of cluster.nodes) rmSync(data, { recursive: true });
  expect(await findKeywordsInVersions()).toEqual([charles]);

  // This is the manual's restore drill, which starts the node without --archive, and changes nothing.
  const listProduction = async () => [await listVersions(), readdirSync(archive, { recursive: true })];
  await quorate('backup', 'verify', location);
  const production = await listProduction();
  proxy.requests = [];
  const restored = await startNode((await restore()).data);
  const asOfMs = Date.parse(backup.output.match(/(?<="asOf":")[^"]+/g)?.at(-1) ?? '');
  const expected = Map.groupBy(
    acks.filter(({ atMs }) => atMs < asOfMs),
    ({ traceId }) => traceId,
  );
  expect(expected.size).toBeGreaterThan(0);
  for (const [traceId, exports] of expected) {
    const trace = await (await fetch(`${restored.url}/api/v1/traces/${traceId}`)).text();
    expect(exports.flatMap(({ spanIds }) => spanIds).filter((spanId) => !trace.includes(spanId))).toEqual([]);
  }
  await sendKeywordTrace(restored.url, ada);
  expect(await findKeywordTraces(restored.url, [ada, charles])).toEqual([charles]);
  expect(await quorate('trace', 'holds', '--url', restored.url)).toContain('case 12');
  await quorate('trace', 'search', '--url', restored.url);
  await quorate('deletions', '--url', restored.url);
  expect(proxy.requests.filter((request) => !request.startsWith('GET '))).toEqual([]);
  expect(await listProduction()).toEqual(production);
});

fullSizeTest('--until gives the same result from an unversioned bucket as from a directory', async ({ skip }) => {
  const { directory, quorate, backUp, restore } = await setUp(skip, { isVersioned: false });
  const { url } = await startNode();
  const copy = join(directory, 'backup');
  await sendKeywordTrace(url, ada);
  await backUp(url);
  await sendKeywordTrace(url, charles);
  const [, index = '', time = ''] =
    /to (\d+), last written at (\S+)\./.exec(await quorate('backup', '--url', url, '--to', copy)) ?? [];
  await sendKeywordTrace(url, grace);
  await deleteKeywordTrace(url, ada);
  await backUp(url);
  await quorate('backup', '--url', url, '--to', copy);
  for (const until of [index, time])
    for (const from of [location, copy]) {
      const { data, output } = await restore(from, '--until', until);
      expect(output).toContain(`Restored entries 1 to ${index} `);
      expect(await findKeywordTraces((await startNode(data)).url, keywords)).toEqual([charles]);
    }
});

fullSizeTest(
  'one run removes a deleted trace from all versions, and downloads only the affected file',
  async ({ skip }) => {
    const { proxy, backUp, findKeywordsInVersions } = await setUp(skip);
    const { url } = await startNode();
    for (const keyword of keywords) {
      await sendKeywordTrace(url, keyword);
      await backUp(url);
    }
    expect(await findKeywordsInVersions()).toEqual(keywords);
    await deleteKeywordTrace(url, charles);
    expect(await backUp(url)).toContain('Purged deleted traces from 1 file');
    expect(await findKeywordsInVersions()).toEqual([ada, grace]);
    expect(new Set(proxy.requests.filter((request) => /^GET [^?]*\.log$/.test(request))).size).toBe(1);
  },
);

fullSizeTest('a deletion is incomplete for as long as Object Lock protects an old version', async ({ skip }) => {
  const { client, backUp, spawnBackup, listVersions, findKeywordsInVersions } = await setUp(skip);
  const { url } = await startNode();
  await sendKeywordTrace(url, ada);
  await backUp(url);
  const version = (await listVersions()).find((candidate) => candidate.includes('.log?'));
  const setLock = async (status: string): Promise<void> => {
    const body = `<LegalHold><Status>${status}</Status></LegalHold>`;
    const headers = { 'content-md5': hash('md5', body, 'base64') };
    expect((await client.fetch(`${version}&legal-hold`, { method: 'PUT', headers, body })).status).toBe(200);
  };
  await setLock('ON');
  await deleteKeywordTrace(url, ada);
  const address = `127.0.0.1:${await allocatePort()}`;
  const backup = spawnBackup(url, '--every', '1s', '--metrics', address);
  await eventually('two failed runs', async () => backup.output.split('deletion is incomplete').length > 2);
  expectAlerts(await scrape(address), ['QuorateBackupIncomplete'], 70);
  await setLock('OFF');
  await eventually('a complete run', async () => backup.output.includes('backup complete'));
  expectAlerts(await scrape(address), [], 70);
  expect(await findKeywordsInVersions()).toEqual([]);
});

test.for(['.log', '.manifest'])(
  'a writer that is paused while uploading a %s file cannot bring back a purged trace',
  async (suffix, { skip }) => {
    const { proxy, backUp, spawnBackup, restore, findKeywordsInVersions } = await setUp(skip);
    const { url } = await startNode();
    await sendKeywordTrace(url, charles);
    await backUp(url);
    await sendKeywordTrace(url, ada);
    const [paused, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<boolean>()];
    proxy.intercept = (request) => {
      if (!request.startsWith('PUT ') || !request.endsWith(suffix)) return true;
      proxy.intercept = () => true;
      paused.resolve();
      return resumed.promise;
    };
    const oldWriter = spawnBackup(url);
    await paused.promise;
    await backUp(url);
    await deleteKeywordTrace(url, ada);
    expect(await backUp(url)).toContain('Purged');
    resumed.resolve(true);
    expect(await oldWriter.exited).toEqual([1, null]);
    expect(await findKeywordsInVersions()).toEqual([charles]);
    expect(await findKeywordTraces((await startNode((await restore()).data)).url, keywords)).toEqual([charles]);
    expect(oldWriter.output).toContain('another `quorate backup`');
  },
);

test('a pruned backup restores its holds and deletions, and the held trace is read from the archive', async ({
  skip,
}) => {
  const { directory, quorate, backUp, findKeywordsInVersions } = await setUp(skip);
  const settings = { QUORATE_ARCHIVE: join(directory, 'archive'), QUORATE_ARCHIVE_EVERY: '1s' };
  const node = (await startTestCluster({ nodes: 1, settings })).node('n1');
  const url = node.http;
  const waitForArchive = (spans: number) =>
    eventually(
      'the archive',
      async () =>
        (await getJson<{ archive: { spans: number } | null }>(`${url}/api/v1/cluster`)).archive?.spans === spans,
    );
  await deleteKeywordTrace(url, ada);
  await sendKeywordTrace(url, charles);
  await waitForArchive(1);
  await quorate('trace', 'hold', toKeywordTraceId(charles), '--ticket', 'case 12', '--url', url);
  await backUp(url);
  await sendKeywordTrace(url, grace);
  await waitForArchive(2);
  await eventually('a file to be pruned', async () =>
    (await backUp(url, '--keep', '1s', '--prune-unexpired')).includes('Pruned'),
  );
  expect(await findKeywordsInVersions()).not.toContain(charles);
  await node.stop();
  await quorate('backup', 'verify', location);
  rmSync(node.data, { recursive: true });
  expect(await quorate('restore', '--from', location, '--data', node.data)).toMatch(
    /^may be lost: .* the backup starts after them/m,
  );
  await node.start();
  await sendKeywordTrace(url, ada);
  expect(await findKeywordTraces(url, keywords)).toEqual([charles, grace]);
  expect(await quorate('trace', 'holds', '--url', url)).toContain('case 12');
});

async function scrape(address: string): Promise<Record<string, number>> {
  const samples = (await (await fetch(`http://${address}/metrics`)).text()).matchAll(/^(\w+) (\S+)$/gm);
  return Object.fromEntries(Array.from(samples, ([, name = '', value]) => [name, Number(value)]));
}

/**
 * Evaluates the shipped rules as if the scraped state lasted for `minutes`. A timestamp keeps advancing if it has changed
 * since the `previous` scrape.
 */
function expectAlerts(
  metrics: Record<string, number>,
  alerts: string[],
  minutes: number,
  previous: Record<string, number> = {},
): void {
  const series = Object.entries(metrics).map(([name, value]) => ({
    series: `${name}{job="quorate-backup"}`,
    values: `${name.includes('timestamp') ? `0+${value > (previous[name] ?? 0) ? 60 : 0}` : value}x${minutes}`,
  }));
  const check = {
    expr: 'group by (alertname) (ALERTS{alertstate="firing", job="quorate-backup"})',
    eval_time: `${minutes}m`,
    exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
  };
  const [rules, file] = [
    join(import.meta.dirname, '../../cluster/prometheus/alerts.yaml'),
    join(createTestDirectory('alerts'), 'test.yaml'),
  ];
  writeFileSync(
    file,
    JSON.stringify({
      rule_files: [rules],
      tests: [{ interval: '1m', input_series: series, promql_expr_test: [check] }],
    }),
  );
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  expect(status, stdout + stderr).toBe(0);
}

fullSizeTest(
  'an unreachable bucket triggers the alert, the backup catches up afterward, and a lost file is copied again',
  async ({ skip }) => {
    const { client, proxy, spawnBackup, restore, listVersions } = await setUp(skip);
    const { url } = await startNode();
    const address = `127.0.0.1:${await allocatePort()}`;
    await sendKeywordTrace(url, ada);
    const backup = spawnBackup(url, '--every', '1s', '--metrics', address);
    const waitForRun = async (text: string): Promise<Record<string, number>> => {
      backup.output = '';
      await eventually(text, async () => backup.output.includes(text));
      return scrape(address);
    };
    await waitForRun('backup complete');
    proxy.intercept = () => false;
    const failed = await waitForRun('is unreachable');
    await sendKeywordTrace(url, charles);
    const failedAgain = await waitForRun('is unreachable');
    expect(failedAgain['quorate_backup_failures_total']).toBeGreaterThan(1);
    expectAlerts(failedAgain, ['QuorateBackupStale'], 15, failed);
    proxy.intercept = () => true;
    expectAlerts(await waitForRun('backup complete'), [], 15, failedAgain);
    expect(await findKeywordTraces((await startNode((await restore()).data)).url, keywords)).toEqual([ada, charles]);

    await client.fetch((await listVersions()).find((version) => version.includes('.log?')) ?? '', { method: 'DELETE' });
    await waitForRun('has been copied again');
    await waitForRun('backup complete');
    expect(await findKeywordTraces((await startNode((await restore()).data)).url, keywords)).toEqual([ada, charles]);
    backup.child.kill('SIGTERM');
    expect(await backup.exited).toEqual([0, null]);
  },
);
