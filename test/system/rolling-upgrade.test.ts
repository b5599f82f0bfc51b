/**
 * A rolling upgrade from the previous release and back, with writers on all nodes (rule B4 in docs/protocol.md). No
 * acknowledged span is lost in any mix of versions, and queries return the same results throughout.
 */
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { hourMs } from '../../src/common/units.ts';
import type { TestCluster } from '../support/cluster.ts';
import { waitForNewestFormatLevel } from '../support/data-fixtures.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { deriveTraceId, postSpans, toNs } from '../support/json-spans.ts';
import { changeMembers, membersPath } from '../support/membership.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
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

/** Stores spans that are older than those of the load, and returns a function that queries them on a node. */
async function storeQueriedSpans(cluster: TestCluster): Promise<(id: string) => Promise<Record<string, unknown>>> {
  const startMs = hourMs * (Math.floor(Date.now() / hourMs) - 3);
  const workload = new OtlpWorkload({ seed: 92, batches: 8, spansPerBatch: 512, startMs });
  for (let index = 0; index < 8; index += 1)
    await eventually('an ack', async () => (await cluster.client('n1').export(workload.body(index))).outcome === 'ok');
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
  return async (id) => {
    const results: Record<string, unknown> = {};
    for (const [field, path] of queries)
      results[path] = await fetchItems(`${cluster.node(id).http}/api/v1/${path}`, field);
    return results;
  };
}

test('upgrades from 1.2.0 under load, rolls back before the last node, upgrades again, and adds a member', async () => {
  const { program: oldProgram, remove } = unpackRelease('1.2.0');
  onTestFinished(remove);
  const cluster = await startTestCluster({ program: oldProgram });
  const runQueries = await storeQueriedSpans(cluster);
  const expected = await runQueries('n1');
  // A later release may add fields.
  const expectSameResults = async (id: string): Promise<void> =>
    expect(await runQueries(id), id).toMatchObject(expected);
  // With the seed of the workload, it could draw the IDs of those traces.
  const traffic = new TrafficGenerator(cluster, 21);
  traffic.start();
  await traffic.waitForAcks(100);

  /** Stops a node gracefully, and starts another version on its data. */
  const restartAs = async (id: string, program: string): Promise<void> => {
    const node = cluster.node(id);
    expect(await node.stop()).toBe('exit code 0');
    const others = cluster.clientsExcept(id).map(({ id: other }) => other);
    await traffic.waitForAcks(20, others);
    node.program = program;
    await node.start();
    await traffic.waitForAcks(20, [id]);
    await expectSameResults(id);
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
  await expectSharedPageTokens(cluster.node(last).http, cluster.node(second).http);
  for (const id of [second, first]) await restartAs(id, oldProgram);
  await traffic.waitForAcks(100);
  for (const id of await listLeaderLast()) await restartAs(id, currentProgramPath);
  for (const { id, http } of cluster.nodes) {
    await waitForNewestFormatLevel(http);
    await expectSameResults(id);
  }

  const n4 = await cluster.startJoiningNode('n4');
  const added = cluster.node('n4');
  await Promise.all([
    added.waitForLine('state transfer completed'),
    changeMembers(cluster.client(first), 'POST', membersPath, { id: 'n4' }),
  ]);
  await added.waitUntilReady();
  traffic.addNode(n4);
  await traffic.waitForAcks(50, ['n4']);
  await expectSameResults('n4');
  const counts = await traffic.finish();
  expect(counts.acked).toBeGreaterThan(400);
  expect(counts.linearizableReads).toBeGreaterThan(100);
});
