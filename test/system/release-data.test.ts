/**
 * The data that any release stored opens whole: its data directory, backup, archive and proof. test/releases/README.md
 * describes the fixtures, and release-cases.test.ts covers those that record a special situation.
 */
import { existsSync, globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import type { Deletion } from '../../src/common/api-types.ts';
import { sha256Hex } from '../../src/platform/digest.ts';
import {
  checkSearches,
  checkTraces,
  type ExpectedTrace,
  fetchHeldTraceIds,
  fetchSpans,
  type FixtureManifest,
  fixtureRange,
  listFixtures,
  searchTraceIds,
  toTenantHeaders,
} from '../releases/fixture.ts';
import { createTraceExport } from '../releases/recording.ts';
import {
  DataFixture,
  expectSuccess,
  fetchStatus,
  waitForNewestFormatLevel,
  waitUntilRemoved,
} from '../support/data-fixtures.ts';
import { deriveTraceId, getJson } from '../support/json-spans.ts';
import { fetchPackingStatus, packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

// Commands time out if many nodes start at once.
vi.setConfig({ maxConcurrency: 2 });

/** The nodes of newer fixtures have tenants. */
const inDefault = toTenantHeaders('default');
const polling = { intervalMs: 200 };

/** A release's main fixture is named after its version or commit, and after the release that upgraded it, if any. */
const nodeFixtures = listFixtures().filter((name) => /^[\w.]+(?:-rc\.\d+)?(?:-via-[\d.]+)?$/.test(name));
const clusterFixtures = listFixtures().filter((name) => name.endsWith('-cluster'));
/** A take-over must copy the files of these releases. */
const releasesWithoutFence = new Set(['0.5.0', '0.6.0']);

/** Checks lookups, searches, statistics and holds. */
async function expectAnswers(url: string, manifest: FixtureManifest): Promise<void> {
  await checkTraces(url, manifest.traces);
  await checkSearches(url, manifest.searches);
  const searchable = manifest.traces.filter(
    ({ tenant, state, spanCount }) => tenant === 'default' && state === 'stored' && spanCount > 0,
  );
  expect(await searchTraceIds(url, '')).toEqual(searchable.map(({ traceId }) => traceId).toSorted());
  const { series } = await eventually('complete statistics', async () => {
    const services = await getJson<ApiResponse<'listServices'>>(`${url}/api/v1/services`, fixtureRange, inDefault);
    return services.summarisedFrom === null && services;
  });
  const callsByService = series.map(({ name, calls }) => [name, calls.reduce((sum, count) => sum + count, 0)]);
  expect(Object.fromEntries(callsByService)).toMatchObject(manifest.callsByService);
  expect(await fetchHeldTraceIds(url)).toEqual(manifest.heldTraceIds);
}

/** Checks that deleted traces cannot be sent again, and that held traces cannot be deleted. */
async function expectRulesInForce(client: QuorateClient, { traces, heldTraceIds }: FixtureManifest): Promise<void> {
  for (const { label, traceId } of traces.filter(({ state }) => state === 'deleted')) {
    expect((await client.export(createTraceExport(label))).detail).toMatch(/^200 .*deleted/s);
    expect(await fetchSpans(client.url, traceId, 'default')).toEqual([]);
  }
  for (const traceId of heldTraceIds)
    expect(await client.sendAdminRequest('POST', '/api/v1/deletions', { traceId }, inDefault)).toMatchObject({
      status: 409,
    });
}

/** Sends a trace that starts outside the range of the fixtures' searches, and looks it up. */
async function expectNewWrite(client: QuorateClient): Promise<void> {
  const body = createTraceExport('new', [{}], 10_000_000);
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  expect(await fetchSpans(client.url, deriveTraceId('new'), 'default')).toHaveLength(1);
}

/** Each of these traces shares its block, pack or archive file with others. */
const doomedLabels = ['doomed-in-log', 'doomed-in-archive', 'doomed-in-pack'];

/** Deletes traces, waits for the purge, and returns the new answers. */
async function deleteTraces(
  client: QuorateClient,
  manifest: FixtureManifest,
  labels: readonly string[],
): Promise<FixtureManifest> {
  const doomed = manifest.traces.filter(({ label }) => labels.includes(label));
  expect(doomed).toHaveLength(labels.length);
  for (const { traceId } of doomed)
    expect(await client.sendAdminRequest('POST', '/api/v1/deletions', { traceId }, inDefault)).toMatchObject({
      status: 200,
    });
  const isPurged = async (): Promise<boolean> => {
    const { deletions } = await getJson<{ deletions: Deletion[] }>(`${client.url}/api/v1/deletions`, {}, inDefault);
    return deletions.every(
      ({ nodes, archive }) => nodes.every(({ state }) => state === 'clean') && (archive?.left ?? 0) === 0,
    );
  };
  await eventually('the purge', isPurged, polling);
  const traces = manifest.traces.map((trace): ExpectedTrace =>
    doomed.includes(trace) ? { ...trace, state: 'deleted' } : trace,
  );
  return { ...manifest, traces };
}

const listDeletedKeywords = ({ traces }: FixtureManifest): string[] =>
  traces.filter(({ state }) => state === 'deleted').map(({ label }) => `keyword-${label}`);

const hashArchiveFiles = (location: string): Record<string, string> =>
  Object.fromEntries(
    globSync('{spans,logs,filters}/*/*/*', { cwd: location }).map((name) => [
      name,
      sha256Hex(readFileSync(join(location, name))),
    ]),
  );

async function expectOldProofs(fixture: DataFixture, url: string): Promise<void> {
  const verify = (proof: string): Promise<string> =>
    expectSuccess(['proof', 'verify', proof, '--checkpoint', fixture.resolve('checkpoint')]);
  await verify(fixture.resolve('proof'));
  // The trace's file has been rewritten twice since the checkpoint.
  const proof = await expectSuccess(['trace', 'prove', deriveTraceId('proven'), '--tenant', 'default', '--url', url]);
  await verify(fixture.write('new-proof', proof));
}

describe.concurrent('a node', () => {
  test.for(nodeFixtures)('opens, changes, packs and reindexes the data of %s', async (name, { onTestFinished }) => {
    const fixture = new DataFixture(name, onTestFinished);
    const verifyData = (): Promise<string> => expectSuccess(['verify', '--data', fixture.resolve('n1')]);
    const archiveHashes = hashArchiveFiles(fixture.resolve('archive'));
    await verifyData();

    const cluster = await fixture.start({ QUORATE_PACK_AFTER: 'off' });
    const node = cluster.node('n1');
    const client = cluster.client('n1');
    await waitForNewestFormatLevel(client.url);
    await expectAnswers(client.url, fixture.manifest);
    const hasPacks = fixture.manifest.settings['QUORATE_PACK_AFTER'] !== undefined;
    expect((await fetchPackingStatus(node)).packCount > 0).toBe(hasPacks);
    await expectRulesInForce(client, fixture.manifest);
    const sentMs = Date.now();
    await expectNewWrite(client);
    if (existsSync(fixture.resolve('archive'))) {
      const isArchived = async (): Promise<boolean> =>
        ((await fetchStatus(client.url)).archive?.archivedToMs ?? 0) >= sentMs;
      await eventually('a new archive file', isArchived, polling);
      expect(Object.keys(archiveHashes)).not.toEqual([]);
      expect(hashArchiveFiles(fixture.resolve('archive'))).toMatchObject(archiveHashes);
    }

    // The old pack stays until the index has been rebuilt from it.
    let manifest = await deleteTraces(client, fixture.manifest, ['doomed-in-log', 'doomed-in-archive']);
    await checkTraces(client.url, manifest.traces);
    if (existsSync(fixture.resolve('proof'))) await expectOldProofs(fixture, client.url);
    if (existsSync(fixture.resolve('backup'))) {
      await expectSuccess(['backup', '--url', client.url, '--to', fixture.resolve('backup')]);
      await expectSuccess(['backup', 'verify', fixture.resolve('backup')]);
    }

    expect(await packLog(node)).toMatchObject({ error: null });
    await waitUntilIndexed(node);
    await expectAnswers(client.url, manifest);
    expect(await node.stop()).toBe('exit code 0');
    await verifyData();

    await expectSuccess(['reindex', '--data', node.data]);
    await node.start();
    await expectAnswers(client.url, manifest);
    manifest = await deleteTraces(client, manifest, ['doomed-in-pack']);
    await checkTraces(client.url, manifest.traces);
    expect(await node.stop()).toBe('exit code 0');
    rmSync(fixture.resolve('n1/ballast'), { force: true });
    const keptKeyword = 'keyword-unpacked';
    const keywords = [keptKeyword, ...listDeletedKeywords(manifest)];
    expect(await findStoredKeywords(node.data, keywords)).toEqual([keptKeyword]);
  });

  // The releases before format level 2 had no backups.
  test.for(nodeFixtures.filter((name) => !['0.2.0', '862e87b'].includes(name)))(
    'restores the backup of %s, and takes over its archive',
    async (name, { onTestFinished }) => {
      const fixture = new DataFixture(name, onTestFinished);
      rmSync(fixture.resolve('n1'), { recursive: true });
      await expectSuccess(['restore', '--from', fixture.resolve('backup'), '--data', fixture.resolve('n1')]);

      const client = (await fixture.start()).client('n1');
      await waitForNewestFormatLevel(client.url);
      const hasArchive = existsSync(fixture.resolve('archive'));
      if (hasArchive) {
        const plan = await expectSuccess(['archive', 'take-over', '--yes', '--url', client.url]);
        expect(plan.includes('will be copied to a new name')).toBe(releasesWithoutFence.has(name));
      }
      const lostState = hasArchive ? 'archived' : 'expired';
      const traces = fixture.manifest.traces.map((trace): ExpectedTrace =>
        trace.label === 'after-backup' ? { ...trace, state: lostState } : trace,
      );
      let manifest: FixtureManifest = { ...fixture.manifest, traces };
      await expectAnswers(client.url, manifest);
      await expectRulesInForce(client, manifest);
      await expectNewWrite(client);
      manifest = await deleteTraces(client, manifest, doomedLabels);
      await checkTraces(client.url, manifest.traces);
      if (hasArchive) await waitUntilRemoved(fixture.resolve('archive'), ['keyword-doomed']);
    },
  );
});

describe.concurrent('a cluster that crashed with unequal logs', () => {
  test.for(clusterFixtures)('keeps every acknowledged span of %s', async (name, { onTestFinished }) => {
    const fixture = new DataFixture(name, onTestFinished);
    const cluster = await fixture.start();
    for (const { url } of cluster.clients) {
      await waitForNewestFormatLevel(url);
      const check = (): Promise<void> => checkTraces(url, fixture.manifest.traces);
      // In `ap` mode, reads are stale, and n1 must first replicate its local log.
      if (name.endsWith('-ap-cluster')) await vi.waitFor(check, { timeout: hangTimeoutMs, interval: 200 });
      else await check();
    }
    await expectNewWrite(cluster.client('n3'));
    for (const node of cluster.nodes) expect(await node.stop()).toBe('exit code 0');
    for (const { data } of cluster.nodes) await expectSuccess(['verify', '--data', data]);
  });
});
