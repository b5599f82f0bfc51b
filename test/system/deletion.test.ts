/** Deleted traces are purged from every disk despite concurrent failures (docs/deletion.md). */
import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { decodeEntry } from '../../src/store/log/entry.ts';
import { entriesEndKey, entryKey } from '../../src/store/log/log-keys.ts';
import { runCli } from '../cli/run-quorate.ts';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { createKeywordExport } from '../support/keyword-export.ts';

const send = async (client: QuorateClient, body: Buffer): Promise<void> =>
  void (await eventually('an ack', async () => (await client.export(body)).outcome === 'ok'));

/** Deletes a trace through a node. Retries, because the leader may be killed meanwhile. */
async function deleteTrace(client: QuorateClient, traceId: string): Promise<void> {
  await eventually(`trace ${traceId} is deleted`, async () => {
    await runCli(['trace', 'delete', traceId, '--url', client.url]);
    return (await client.fetchSpanIds(traceId).catch(() => undefined))?.length === 0;
  });
}

/** Waits until `quorate deletions` reports that all nodes have purged the first `deletions` deletions. */
async function waitUntilPurged({ clients, ids }: TestCluster, deletions: number): Promise<void> {
  // Use JSON, because the text output splits nodes that finished in different minutes across lines.
  const fetchStates = async (): Promise<string[]> => {
    const { stdout } = await runCli(['deletions', '--json', '--url', clients[0]?.url ?? '']);
    const all = (JSON.parse(stdout) as { deletions: Deletion[] }).deletions.filter(
      (record) => record.deletion <= deletions,
    );
    return all.flatMap(({ nodes }) => nodes.map(({ id, state }) => `${id} ${state}`).toSorted());
  };
  const clean = Array.from({ length: deletions }, () => ids.map((id) => `${id} clean`)).flat();
  await expect.poll(fetchStates).toEqual(clean);
}

/**
 * Asserts that no node returns the traces and that all report them as purged. Then stops the nodes and checks that no
 * file contains the marker words.
 */
async function expectPurged(cluster: TestCluster, markers: Readonly<Record<string, string>>): Promise<void> {
  for (const client of cluster.clients)
    for (const [traceId, marker] of Object.entries(markers)) {
      for (const consistency of ['linearizable', 'stale'] as const)
        expect(await client.fetchSpanIds(traceId, consistency)).toEqual([]);
      expect((await client.search(`user.name=${marker}`)).traces).toEqual([]);
    }
  await waitUntilPurged(cluster, Object.keys(markers).length);
  for (const node of cluster.nodes) expect(await node.stop()).toBe('exit code 0');
  for (const { id, data } of cluster.nodes)
    expect([id, ...(await findStoredKeywords(data, Object.values(markers)))]).toEqual([id]);
}

/** Removes the first block that a purge has rewritten from the log of a stopped node. */
async function dropRewrittenBlock(dataDir: string): Promise<void> {
  const log = await (await openRealPlatform({ dataDir })).disk.openKeyValue('log');
  const entries = await log.range({ gte: entryKey(0), lt: entriesEndKey });
  const [key] = entries.find(([, record]) => decodeEntry(record).rewritten !== undefined) ?? [];
  if (key === undefined) throw new Error('no block has been rewritten');
  await log.batch([{ type: 'del', key }], { sync: true });
  await log.close();
}

test('two traces deleted under load while leaders are killed are purged everywhere, and stay deleted', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(40);
  const [early, fresh] = ['1'.repeat(32), '2'.repeat(32)];
  const markers = { [early]: 'Ada-Lovelace-4711', [fresh]: 'Grace-Hopper-1906' };
  const traffic = new TrafficGenerator(cluster, 40);
  traffic.start();
  const [first = cluster.client('n1')] = cluster.clients;
  const large = createSmallExport(random, { spans: 500, noiseBytes: 300 });
  await send(first, Buffer.concat([createKeywordExport(early, markers[early] ?? ''), large.body]));
  for (let index = 0; index < 5; index += 1)
    await send(first, createSmallExport(random, { spans: 2, traceId: early }).body);
  await traffic.waitForAcks(300);

  // This client is unaware of the deletion and keeps resending its spans.
  let isDone = false;
  const sending = (async () => {
    while (!isDone) await random.pick(cluster.clients).export(createKeywordExport(fresh, markers[fresh] ?? ''), 3_000);
  })();
  for (const traceId of [early, fresh]) {
    const { id } = await cluster.leader();
    const [other = first] = cluster.clientsExcept(id);
    const deleted = deleteTrace(other, traceId);
    await traffic.waitForAcks(random.between(1, 20));
    await cluster.node(id).kill('SIGKILL');
    await deleted;
    await cluster.node(id).start();
  }
  // Kill the leader again while the nodes are purging.
  const { id } = await cluster.leader();
  await cluster.node(id).kill('SIGKILL');
  await cluster.node(id).start();
  isDone = true;
  await sending;
  await traffic.finish();
  expect(await first.fetchSpanIds(large.traceId)).toHaveLength(500);
  await expectPurged(cluster, markers);

  // The traces must stay deleted after an index rebuild on n1, the repair of a lost block on n2, and a wipe of n3.
  expect((await runCli(['reindex', '--data', cluster.node('n1').data])).code).toBe(0);
  await dropRewrittenBlock(cluster.node('n2').data);
  rmSync(cluster.node('n3').data, { recursive: true });
  await cluster.startAll();
  for (const client of cluster.clients) {
    for (const [traceId, marker] of Object.entries(markers))
      await eventually('the span to be rejected as deleted', async () =>
        /^200 .*deleted/s.test((await client.export(createKeywordExport(traceId, marker))).detail),
      );
    expect(await client.fetchSpanIds(large.traceId)).toHaveLength(500);
  }
  expect(await runCli(['verify', '--url', first.url])).toMatchObject({ code: 0 });
  await expectPurged(cluster, markers);
  for (const { data } of cluster.nodes)
    expect(await runCli(['verify', '--data', data])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('No block contains spans of the 2 deleted traces.'),
    });
});
