/**
 * Special situations in the data of earlier releases, and the steps that docs/upgrade.md gives for them.
 * test/releases/README.md describes the fixtures.
 */
import { globSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { ArchiveFileList } from '../../src/archive/file-list.ts';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import type { AlertHistory } from '../../src/common/alert-history-types.ts';
import { dayMs } from '../../src/common/units.ts';
import { previewDeletion } from '../api/deletion/deletion-client.ts';
import { type BackupPlace, createBucketPlace, createDirectoryPlace, restore } from '../cli/backup/backup-fixtures.ts';
import { runCli } from '../cli/run-quorate.ts';
import {
  checkSearches,
  checkTraces,
  type ExpectedTrace,
  fetchHeldTraceIds,
  fetchSpans,
  fixtureRange,
  fixtureStartMs,
  searchTraceIds,
} from '../releases/fixture.ts';
import { createTraceExport } from '../releases/recording.ts';
import { createSpan, listRules } from '../support/alerts.ts';
import {
  DataFixture,
  expectSuccess,
  fetchStatus,
  waitForNewestFormatLevel,
  waitUntilRemoved,
} from '../support/data-fixtures.ts';
import { deriveTraceId, getJson, postSpans, sendSpans } from '../support/json-spans.ts';
import { fetchMetric } from '../support/metrics.ts';
import { packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

/** Starts the only node of a fixture, and waits until it has raised the format level. */
async function startNode(name: string, settings: Parameters<DataFixture['start']>[0] = {}) {
  const fixture = new DataFixture(name);
  const cluster = await fixture.start(settings);
  const node = cluster.node('n1');
  await waitForNewestFormatLevel(node.http);
  return { fixture, node, client: cluster.client('n1'), url: node.http };
}

async function send(client: QuorateClient, body: Buffer): Promise<void> {
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
}

const markDeleted = (traces: readonly ExpectedTrace[], label: string): ExpectedTrace[] =>
  traces.map((trace) => (trace.label === label ? { ...trace, state: 'deleted' } : trace));

/** Creates the nodes of a cluster fixture, without starting them. */
async function prepareCluster(fixture: DataFixture): Promise<LocalCluster> {
  const cluster = await LocalCluster.prepare({ data: fixture.directory, readyTimeoutMs: hangTimeoutMs });
  onTestFinished(async () => void (await cluster.stop()));
  return cluster;
}

describe('a restart of all nodes', () => {
  test('loses nothing of 862e87b if the first starts are killed', async () => {
    const fixture = new DataFixture('862e87b-cluster');
    const cluster = await prepareCluster(fixture);
    const random = new SeededRandom(3);
    for (let round = 0; round < 3; round += 1)
      await Promise.all(
        cluster.nodes.map(async (node) => {
          node.spawn();
          await delay(random.below(3_000));
          await node.kill();
        }),
      );
    await cluster.startAll();
    for (const { http } of cluster.nodes) await checkTraces(http, fixture.manifest.traces);
  });

  test.each([
    ['0.9.0-cluster', []],
    ['1.0.0-ap-cluster', ['--force']],
  ])('upgrades %s once its lost member is removed', async (name, flags) => {
    const fixture = new DataFixture(name);
    rmSync(fixture.resolve('n3'), { recursive: true });
    const cluster = await prepareCluster(fixture);
    const survivors = [cluster.node('n1'), cluster.node('n2')];
    for (const node of survivors) {
      node.environment = fixture.manifest.settings;
      node.spawn();
    }
    const { http } = cluster.node('n1');
    const fetchRejection = async (): Promise<string> => {
      const response = await postSpans(http, [createSpan('shop', 'rejected')]).catch(() => null);
      return `${response?.status} ${await response?.text()}`;
    };
    await expect.poll(fetchRejection, { interval: 200 }).toMatch(/^503 .*start n3 on .*quorate cluster remove/);
    expect(await cluster.node('n1').isReady()).toBe(false);

    await eventually('a leader', async () => (await fetchStatus(http)).leader !== null);
    await expectSuccess(['cluster', 'remove', 'n3', ...flags, '--url', http]);
    for (const node of survivors) {
      await node.waitUntilReady();
      await waitForNewestFormatLevel(node.http);
      // In `ap` mode, reads are stale.
      await vi.waitFor(() => checkTraces(node.http, fixture.manifest.traces), {
        timeout: hangTimeoutMs,
        interval: 200,
      });
    }
    await sendSpans(http, [createSpan('shop', 'accepted')]);
    expect(await fetchSpans(http, deriveTraceId('rejected'), 'default')).toEqual([]);
  });

  test('records the longest retention, and reports the flags that differ', async () => {
    const fixture = new DataFixture('0.9.0-cluster');
    const cluster = await fixture.start((id) => ({ QUORATE_RETENTION: id === 'n3' ? '36500d' : '1s' }));
    const { http } = cluster.node('n1');
    await expect
      .poll(() => fetchStatus(http))
      .toMatchObject({
        retentionPolicy: { ageMs: 36_500 * dayMs },
        disagreements: [{ setting: 'retention', confirmation: 'retention:1' }],
      });
    expect(await expectSuccess(['cluster', 'status', '--url', http])).toContain('--retention is pending');
    expect(await (await fetch(`${http}/metrics`)).text()).toContain('disagreement{setting="retention"} 1');
    await checkTraces(http, fixture.manifest.traces);
  });
});

describe('data from before the safety policy', () => {
  test('needs no confirmation, but dropping a flag afterward does', async () => {
    const { node, url } = await startNode('5dcdaf9c');
    await expect
      .poll(() => fetchStatus(url))
      .toMatchObject({ policy: { settings: [{ name: 'tenants' }, { name: 'redaction' }], conflicts: [] } });
    const restartAndSend = async (settings: Record<string, string>): Promise<number> => {
      await node.stop();
      node.environment = { ...node.environment, ...settings };
      await node.start();
      return (await postSpans(url, [createSpan('shop', 'new')])).status;
    };
    expect(await restartAndSend({ QUORATE_REDACT: 'other' })).toBe(503);
    await restartAndSend({ QUORATE_CONFIRM_POLICY_CHANGE: 'redaction:1' });
    await expect.poll(async () => (await postSpans(url, [createSpan('shop', 'new')])).status).toBe(200);
  });

  test("keeps other tenants' attribute names hidden if tenants are switched off in the upgrade", async () => {
    const { url } = await startNode('5dcdaf9c', { QUORATE_TENANT_HEADER: 'false' });
    const rangeInSeconds = { start: String(fixtureStartMs / 1_000), end: String(fixtureStartMs / 1_000 + 3_600) };
    for (const [path, range] of [
      ['/api/v1/attributes', fixtureRange],
      ['/tempo/api/v2/search/tags', rangeInSeconds],
    ] as const) {
      const names = JSON.stringify(await getJson(url + path, range));
      expect([names.includes('user.name'), names.includes('merger')], path).toEqual([true, false]);
    }
  });

  test('lets a deletion find a span that its summary omits, and spare one with an old hash', async () => {
    const { fixture, node, client, url } = await startNode('0.10.0-faulty-summary');
    const where = 'db.query.parameter.9=id-3';
    expect(await searchTraceIds(url, where)).toEqual([]);
    expect(await previewDeletion(client, { where })).toMatchObject({ traceIds: [deriveTraceId('missed')] });
    expect(await previewDeletion(client, { where: 'user.id=4711' })).toMatchObject({
      traceIds: [deriveTraceId('hashed')],
      complete: true,
    });

    await expect.poll(() => fetchStatus(url)).toMatchObject({ policy: { settings: [{ name: 'redaction' }] } });
    await node.stop();
    fixture.write('hash-key', 'b'.repeat(64));
    await node.start();
    expect(await previewDeletion(client, { where: 'user.id!=4711' })).toMatchObject({ traceIds: [], complete: false });
  });
});

describe('indexes', () => {
  const waitForRunIndex = (url: string): Promise<unknown> =>
    eventually('a run index', async () => (await fetchMetric(url, 'quorate_run_index_bytes')) > 0, { intervalMs: 200 });

  test('are built for the packs of 5dcdaf9c, even with packing off', async () => {
    // The scrub would read packs too.
    const { fixture, node, url } = await startNode('5dcdaf9c-unindexed-packs', { QUORATE_SCRUB_BYTES_PER_SECOND: '0' });
    // The packs fill no run, so they are indexed once the node is idle.
    await waitForRunIndex(url);
    await waitUntilIndexed(node);
    await checkSearches(url, fixture.manifest.searches);
    const packReads = await fetchMetric(url, 'quorate_pack_reads_total');
    await checkSearches(url, { '*=nobody': [], 'db.rows>1000000000': [] });
    expect(await fetchMetric(url, 'quorate_pack_reads_total')).toBe(packReads);
  });

  test.each(['1.0.0', '1.1.0'])('are built for a full run of %s, and aggregations stay right', async (release) => {
    const { node, url } = await startNode(`${release}-full-run`);
    const paymentCount = 1_120;
    const half = paymentCount / 2;
    const expectAnswers = async (): Promise<void> => {
      for (const [q, measure, answer] of [
        ['service:billing currency=EUR', 'sum(cents)', half * (half - 1)],
        ['service:billing', 'distinct(cents)', paymentCount],
        ['{service:billing} !{service:ledger}', 'count', Math.ceil(paymentCount / 100)],
      ] as const) {
        const parameters = { q, measure, timeout: 'max', ...fixtureRange };
        expect(await getJson<AggregateResponse>(`${url}/api/v1/aggregate`, parameters), q).toMatchObject({
          isComplete: true,
          total: { values: [answer] },
        });
      }
    };
    await expectAnswers();
    await waitForRunIndex(url);
    await waitUntilIndexed(node);
    await expectAnswers();
    expect(await node.stop()).toBe('exit code 0');
    await expectSuccess(['verify', '--data', node.data]);
  });

  test('keep the summaries of 1.1.0, in which a call that has only a URL has no destination', async () => {
    const { node, client, url } = await startNode('1.1.0-url-calls');
    const values = { 'http.url': `https://rates.example/${'x'.repeat(100)}` };
    // Only the larger export fills several frames, and so stores its summary.
    for (const length of [1, 2_000]) {
      const calls = Array.from({ length }, () => ({ service: 'after', name: 'GET', kind: 3, values }));
      await send(client, createTraceExport(`after ${length}`, calls));
    }
    // Packing verifies that each block is rebuilt byte for byte.
    await packLog(node);
    expect(await searchTraceIds(url, 'to:rates.example')).toHaveLength(4);
    for (const [service, to] of [
      ['before', undefined],
      ['after', 'rates.example'],
    ] as const) {
      const { series } = await getJson<{ series: { to?: string }[] }>(`${url}/api/v1/services/${service}/red`, {
        by: 'call',
        ...fixtureRange,
      });
      expect(series.map((calls) => calls.to || undefined)).toEqual([to]);
    }
    expect(await node.stop()).toBe('exit code 0');
    await expectSuccess(['verify', '--data', node.data]);
  });
});

describe('archives', () => {
  test('checkpoints and proofs of 1.0.0 verify after a purge that copies its row groups', async () => {
    const { fixture, url } = await startNode('1.0.0-row-groups');
    const run = (...args: string[]): Promise<string> => expectSuccess([...args, '--url', url]);
    await run('trace', 'delete', deriveTraceId('trace 0'));
    await expect
      .poll(() => getJson<ArchiveFileList>(`${url}/api/v1/cluster/archive/files`))
      .toMatchObject({ unpurgedFiles: 0 });
    expect(await run('trace', 'aggregate', '--archive', '--from', '2000-01-01', '--format', 'csv')).toMatch(
      /^51000\r?$/m,
    );
    const proofs = [fixture.resolve('proof')];
    for (const label of ['trace 1', 'trace 51'])
      proofs.push(fixture.write(label, await run('trace', 'prove', deriveTraceId(label))));
    for (const proof of proofs)
      await expectSuccess(['proof', 'verify', proof, '--checkpoint', fixture.resolve('checkpoint')]);
    await run('verify');
  });

  test('retention keeps the later span of a held trace whose archive 5dcdaf9c stopped', async () => {
    const { url } = await startNode('5dcdaf9c-stopped-archive', { QUORATE_RETENTION: '1s' });
    await expect.poll(async () => (await fetchStatus(url)).archive?.alarm).toContain('legal hold');
    expect(await fetchSpans(url, deriveTraceId('held'), 'default')).not.toEqual([]);
  });

  test('a backup of 0.6.0 that lacks the holds is restored only with --accept-loss', async () => {
    const fixture = new DataFixture('0.6.0-backup-without-holds');
    rmSync(fixture.resolve('n1'), { recursive: true });
    const args = ['restore', '--from', fixture.resolve('backup'), '--data', fixture.resolve('n1')];
    expect(await runCli(args)).toMatchObject({ code: 1, stderr: expect.stringContaining('legal holds') });
    expect(await expectSuccess([...args, '--accept-loss'])).toMatch(/may be lost: .*legal holds/);
    const { url } = (await fixture.start()).client('n1');
    await expectSuccess(['archive', 'take-over', '--yes', '--url', url]);
    await checkTraces(url, fixture.manifest.traces);
  });

  test('a cluster that 0.6.0 recovered regains its archive and its holds', async () => {
    const { fixture, client, url } = await startNode('0.6.0-recovered');
    const location = fixture.resolve('archive');
    await expect.poll(() => fetchStatus(url)).toMatchObject({ archive: { awaitsTakeOver: true } });
    await send(client, createTraceExport('5'));
    const hold = { traceId: deriveTraceId('5'), ticket: 'case 12' };
    expect(await client.sendAdminRequest('POST', '/api/v1/cluster/holds', hold)).toMatchObject({ status: 200 });
    const listFiles = (): string[] => globSync('{spans,filters}/*/*/*', { cwd: location });
    const files = listFiles();
    expect(await expectSuccess(['archive', 'take-over', '--in-place', '--yes', '--url', url])).not.toContain(
      'No checksum',
    );
    expect(listFiles()).toEqual(expect.arrayContaining(files));
    expect(await fetchHeldTraceIds(url)).toEqual(['1', '5'].map(deriveTraceId).toSorted());
    await expectSuccess(['trace', 'delete', deriveTraceId('2'), '--url', url]);
    await waitUntilRemoved(location, ['keyword-2']);
    await checkTraces(url, markDeleted(fixture.manifest.traces, '2'));
  });
});

describe('backups', () => {
  function copyInto(place: BackupPlace, directory: string): BackupPlace {
    for (const key of globSync('**/*', { cwd: directory }))
      if (statSync(join(directory, key)).isFile()) place.put(key, readFileSync(join(directory, key)));
    return place;
  }

  test.each([
    ['1.0.0', 'bucket'],
    ['1.1.0', 'bucket'],
    ['1.0.0-mixed-backups', 'backup'],
    ['1.0.0-mixed-backups', 'late-backup'],
  ])('the backup of %s in %s/ is continued, purged and restored', async (name, path) => {
    const { fixture, client, url } = await startNode(name);
    const emptyPlace = await (path === 'bucket' ? createBucketPlace() : createDirectoryPlace());
    const place = copyInto(emptyPlace, fixture.resolve(path));
    expect(await place.quorate('backup', 'verify', place.location)).toMatchObject({ code: 0 });
    expect(await place.findKeywords('keyword-doomed-in-log')).toHaveLength(1);

    await send(client, createTraceExport('new'));
    await expectSuccess(['trace', 'delete', deriveTraceId('doomed-in-log'), '--tenant', 'default', '--url', url]);
    expect(await place.quorate('backup', '--url', url, '--to', place.location)).toMatchObject({ code: 0 });
    expect(await place.findKeywords('keyword-doomed-in-log', 'keyword-purged', 'keyword-new')).toEqual(['keyword-new']);
    expect(await place.quorate('backup', 'verify', place.location)).toMatchObject({ code: 0 });

    const restored = await restore(place);
    expect(restored).toMatchObject({ code: 0 });
    // The restored node has no tenants. It has no archive either, so it cannot answer a lookup with 404.
    const traces = fixture.manifest.traces.filter(
      ({ label, tenant, state, spanCount }) =>
        tenant === 'default' && state === 'stored' && spanCount > 0 && label !== 'doomed-in-log',
    );
    await checkTraces(restored.url, traces);
    expect(await searchTraceIds(restored.url, 'user.name=keyword-doomed-in-log')).toEqual([]);
    expect(await fetchSpans(restored.url, deriveTraceId('new'), 'default')).toHaveLength(1);
  });
});

test('open alerts of 1.0.0, their overflow and a waiting trigger survive the upgrade', async () => {
  const { url } = await startNode('1.0.0-alerts');
  const traces = Array.from({ length: 105 }, (_, number) => `payment ${number}`);
  const slowRule = { openTraces: [{ traceId: deriveTraceId('waiting') }] };
  await expect.poll(() => listRules(url)).toMatchObject([{ overflowCount: 5 }, slowRule]);
  await sendSpans(
    url,
    traces.map((trace) => createSpan('ledger', trace)),
  );
  await expect.poll(() => listRules(url)).toMatchObject([{ state: 'ok' }, slowRule]);
  const query = { alert: 'PaymentWithoutLedger', limit: '1000', from: fixtureRange.from };
  const { transitions } = await getJson<AlertHistory>(`${url}/api/v1/alerts/history`, query);
  expect(transitions.map(({ traceId, state, reason }) => `${traceId} ${reason ?? state}`).toSorted()).toEqual(
    traces.flatMap((trace) => ['firing', 'recovered'].map((text) => `${deriveTraceId(trace)} ${text}`)).toSorted(),
  );
});
