/**
 * Rolling upgrades from released versions and back, with writers on all nodes (rule B4 in docs/protocol.md). No
 * acknowledged span is lost in any mix of versions. test/replication/upgrade/format-upgrade.test.ts covers how an
 * old binary reports a newer format level.
 */
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { tenantHeader } from '../../src/common/tenants.ts';
import { hourMs } from '../../src/common/units.ts';
import { minFormatLevelForTenants, supportedFormatLevels } from '../../src/raft/format-level.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { deriveTraceId, postSpans, toNs } from '../support/json-spans.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { isReduced } from '../support/reduced-size.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

/** Reads the pages of one search alternately from two nodes. */
async function expectSharedPageTokens(oldUrl: string, newUrl: string): Promise<void> {
  const traces = ['a', 'b', 'c', 'd'];
  const spans = traces.map((trace, index) => {
    const startNs = toNs(Date.now() - 1_000 * index);
    return { trace, id: 'work', service: 'paged', startNs, endNs: startNs + 1n };
  });
  expect((await postSpans(newUrl, spans)).status).toBe(200);
  const parameters = new URLSearchParams({ q: 'service:paged', limit: '1' });
  for (const [index, trace] of traces.entries()) {
    const response = await fetch(`${index % 2 === 0 ? oldUrl : newUrl}/api/v1/traces?${parameters.toString()}`);
    const page = (await response.json()) as { readonly next: string | null };
    expect(page).toMatchObject({ traces: [{ traceId: deriveTraceId(trace) }] });
    parameters.set('after', page.next ?? '');
  }
}

async function waitForNewestFormatLevel(cluster: TestCluster): Promise<void> {
  await eventually(`format level ${supportedFormatLevels.newest} on every node`, async () => {
    const states = await Promise.all(cluster.clients.map((client) => client.fetchClusterView()));
    return states.every(
      (state) => (state as { formatLevel?: number } | undefined)?.formatLevel === supportedFormatLevels.newest,
    );
  });
}

const releases: readonly Release[] = [
  '0.2.0',
  'a611b5d',
  '0.3.1',
  '0.4.0',
  '0.5.0',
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

test.each<Release>(isReduced ? ['1.0.0', '1.2.0'] : releases)(
  'upgrades from %s under load, rolls back before the last node, upgrades again, and adds a member',
  { timeout: 600_000 },
  async (release) => {
    const { program: oldProgram, remove } = unpackRelease(release);
    onTestFinished(remove);
    const cluster = await TestCluster.start({ program: oldProgram });
    onTestFinished(() => cluster.stop());
    const traffic = new TrafficGenerator(cluster, 21);
    traffic.start();
    await traffic.waitForAcks(100);

    // Only one run enables tenants, so that the others cover the upgrade of a cluster without them.
    const hasTenants = release === '0.9.0';
    const inProd = { [tenantHeader]: 'prod' };
    const exportToProd = (id: string): Promise<Response> => {
      const startNs = toNs(Date.now());
      return postSpans(cluster.node(id).http, [{ trace: 'prod', id: 'work', startNs, endNs: startNs + 1n }], inProd);
    };

    /** Stops a node gracefully, and starts another version on its data. */
    const restartAs = async (id: string, program: string): Promise<void> => {
      const node = cluster.node(id);
      expect(await node.stop()).toBe('exit code 0');
      const others = cluster.clientsExcept(id).map(({ id: other }) => other);
      await traffic.waitForAcks(20, others);
      node.program = program;
      const { QUORATE_TENANT_HEADER: _, ...environment } = node.environment;
      const trustsHeader = hasTenants && program === currentProgramPath;
      node.environment = { ...environment, ...(trustsHeader && { QUORATE_TENANT_HEADER: 'true' }) };
      await node.start();
      await traffic.waitForAcks(20, [id]);
    };
    /** Lists the leader last, so that upgraded nodes vote for and follow the other version for as long as possible. */
    const listLeaderLast = async (): Promise<readonly string[]> => {
      const leader = await cluster.leader();
      return [...cluster.clientsExcept(leader.id).map(({ id }) => id), leader.id];
    };

    const [first = '', second = '', last = ''] = await listLeaderLast();
    for (const id of [first, second]) await restartAs(id, currentProgramPath);
    // Run the mixed cluster under both an old and a new leader.
    await eventually('a leader that runs this version', async () => {
      const leader = await cluster.leader();
      if (leader.id !== last) return true;
      await restartAs(last, oldProgram);
      return false;
    });
    await traffic.waitForAcks(100);
    if (release === '0.10.0') await expectSharedPageTokens(cluster.node(last).http, cluster.node(second).http);
    const switchToAp = (id: string): Promise<{ status: number }> =>
      cluster.client(id).sendAdminRequest('POST', '/api/v1/cluster/mode', { mode: 'ap' });
    if (release === '0.2.0') expect((await switchToAp(second)).status).toBe(409);
    if (hasTenants) {
      const response = await exportToProd(second);
      expect(response.status).toBe(503);
      expect(await response.text()).toContain(`format level ${minFormatLevelForTenants}`);
    }
    for (const id of [second, first]) await restartAs(id, oldProgram);
    await traffic.waitForAcks(100);
    for (const id of await listLeaderLast()) await restartAs(id, currentProgramPath);
    await waitForNewestFormatLevel(cluster);
    if (hasTenants) {
      await eventually('an export to a tenant', async () => (await exportToProd(second)).status === 200);
      const url = `${cluster.node(first).http}/api/v1/traces/${deriveTraceId('prod')}`;
      await eventually("the tenant's trace", async () => (await fetch(url, { headers: inProd })).status === 200);
      await eventually('404 in the default tenant', async () => (await fetch(url)).status === 404);
    }

    const n4 = await cluster.startJoiningNode('n4', undefined, { QUORATE_TENANT_HEADER: String(hasTenants) });
    await eventually('n4 is added', async () => {
      const { status } = await cluster.client(first).sendAdminRequest('POST', '/api/v1/cluster/members', { id: 'n4' });
      return status === 200;
    });
    await cluster.node('n4').waitUntilReady();
    traffic.addNode(n4);
    await traffic.waitForAcks(50, ['n4']);
    const counts = await traffic.finish();
    expect(counts.acked).toBeGreaterThan(400);
    expect(counts.linearizableReads).toBeGreaterThan(100);
    expect((await switchToAp(second)).status).toBe(200);
  },
);

/**
 * Returns a list from a query's response, or the first five results of a search. On a busy machine, any version ends a
 * page early, so this follows the cursor, and retries a query that timed out.
 */
async function fetchItems(firstUrl: string, field: string): Promise<unknown[]> {
  const [url, items] = [new URL(firstUrl), [] as unknown[]];
  await eventually(firstUrl, async () => {
    if (field === 'traces') url.searchParams.set('limit', String(5 - items.length));
    const response = await fetch(url);
    const body = (await response.json()) as Record<string, unknown>;
    if (response.status === 503 || body['summarisedFrom'] != null) return false;
    expect(body, firstUrl).toHaveProperty(field);
    items.push(...(body[field] as unknown[]));
    if (body['truncated'] !== true) return true;
    url.searchParams.set('after', body['next'] as string);
    return false;
  });
  expect(items, firstUrl).not.toEqual([]);
  return items;
}

test.each<Release>(isReduced ? ['1.0.0', '1.2.0'] : ['5dcdaf9c', '1.0.0', '1.1.0', '1.2.0'])(
  'queries return the same results while %s is upgraded under load, and on a node that then copies its data',
  { timeout: 600_000 },
  async (release) => {
    const { program, remove } = unpackRelease(release);
    onTestFinished(remove);
    const cluster = await TestCluster.start({ program });
    onTestFinished(() => cluster.stop());
    // The queries cover only these spans, which are older than those of the load.
    const startMs = hourMs * (Math.floor(Date.now() / hourMs) - 3);
    const workload = new OtlpWorkload({ seed: 92, batches: 8, spansPerBatch: 512, startMs });
    for (let index = 0; index < 8; index += 1)
      await eventually(
        'an ack',
        async () => (await cluster.client('n1').export(workload.body(index))).outcome === 'ok',
      );
    // n1 keeps its entries unpacked.
    for (const id of ['n2', 'n3']) await packLog(cluster.node(id));

    const range = `from=${startMs}&to=${startMs + hourMs}`;
    const queries = [
      ...[0, 7].map((index) => ['resourceSpans', `traces/${workload.ids(index, 0).traceId}`] as const),
      ...['status=error', '>5ms', 'db.rows>1', 'service:frontend'].flatMap((query) => [
        ['traces', `traces?q=${encodeURIComponent(query)}&${range}`] as const,
        ['groups', `groups?by=operation&q=${encodeURIComponent(query)}&${range}`] as const,
      ]),
      ['groups', `groups?by=service&${range}`] as const,
    ];
    const runQueries = async (id: string): Promise<Record<string, unknown>> => {
      const results: Record<string, unknown> = {};
      for (const [field, path] of queries)
        results[path] = await fetchItems(`${cluster.node(id).http}/api/v1/${path}`, field);
      return results;
    };
    const ids = ['n1', 'n2', 'n3'];
    const expected = await runQueries('n1');
    // A later release may add fields.
    const expectSameResults = async (): Promise<void> => {
      for (const id of ids) expect(await runQueries(id), id).toMatchObject(expected);
    };

    // With the seed of the workload, it could draw the IDs of those traces.
    const traffic = new TrafficGenerator(cluster, 93);
    traffic.start();
    for (const id of ids) {
      const node = cluster.node(id);
      expect(await node.stop()).toBe('exit code 0');
      node.program = currentProgramPath;
      await node.start();
      await traffic.waitForAcks(20, [id]);
      await expectSameResults();
    }
    await waitForNewestFormatLevel(cluster);

    const replaced = cluster.node('n3');
    await replaced.stop();
    rmSync(replaced.data, { recursive: true });
    replaced.spawn();
    await Promise.all([replaced.waitForLine('state transfer completed'), replaced.waitUntilReady()]);
    await traffic.waitForAcks(20, ['n3']);
    await expectSameResults();
    await traffic.finish();
  },
);
