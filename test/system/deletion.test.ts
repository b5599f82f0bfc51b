/** Deleted traces leave every disk, whatever happens meanwhile, and also if an older release stored them (docs/deletion.md). */
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { thisVersion } from '../../cluster/local-process.ts';
import type { Deletion } from '../../src/common/http-answers.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { formatRange } from '../../src/raft/format-level.ts';
import { decodeEntry } from '../../src/store/log/entry.ts';
import { entriesEnd, entryKey } from '../../src/store/log/log-keys.ts';
import { run } from '../cli/run-quorate.ts';
import type { TestCluster } from '../support/cluster.ts';
import { clusterForTest } from '../support/for-test.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { wordsStored } from '../support/stored-bytes.ts';
import { Traffic } from '../support/traffic.ts';
import { exportWithWord } from '../support/word-in-span.ts';

const patience = { timeoutMs: 60_000 };

const send = async (client: QuorateClient, body: Buffer): Promise<void> =>
  void (await eventually('an ack', async () => (await client.export(body)).outcome === 'ok', patience));

/** Deletes a trace through a node. A leader may die meanwhile, so the command may have to be given again. */
async function deleteTrace(client: QuorateClient, traceId: string): Promise<void> {
  await eventually(
    `trace ${traceId} is deleted`,
    async () => {
      await run(['trace', 'delete', traceId, '--url', client.url]);
      return (await client.spanIds(traceId).catch(() => undefined))?.length === 0;
    },
    patience,
  );
}

/** Resolves when `quorate deletions` says that all nodes are clean of so many deletions. */
async function areClean({ clients, ids }: TestCluster, deletions: number): Promise<void> {
  // Not by its text: nodes that became clean in different minutes have a line each.
  const states = async (): Promise<string[]> => {
    const { stdout } = await run(['deletions', '--json', '--url', clients[0]?.url ?? '']);
    const all = (JSON.parse(stdout) as { deletions: Deletion[] }).deletions.filter((one) => one.deletion <= deletions);
    return all.flatMap(({ nodes }) => nodes.map(({ id, state }) => `${id} ${state}`).toSorted());
  };
  const clean = Array.from({ length: deletions }, () => ids.map((id) => `${id} clean`)).flat();
  await expect.poll(states, { timeout: patience.timeoutMs }).toEqual(clean);
}

/** No read of any node finds the words, all nodes say that they are clean, and then no file of a stopped node has them. */
async function expectForgotten(cluster: TestCluster, words: Readonly<Record<string, string>>): Promise<void> {
  for (const client of cluster.clients)
    for (const [traceId, word] of Object.entries(words)) {
      for (const consistency of ['linearizable', 'stale'] as const)
        expect(await client.spanIds(traceId, consistency)).toEqual([]);
      expect((await client.search(`user.name=${word}`)).traces).toEqual([]);
    }
  await areClean(cluster, Object.keys(words).length);
  for (const node of cluster.nodes) expect(await node.stop()).toBe('exit code 0');
  for (const { id, data } of cluster.nodes)
    expect([id, ...(await wordsStored(data, Object.values(words)))]).toEqual([id]);
}

/** A stopped node loses the first block that traces were taken out of. */
async function loseRewritten(dataDir: string): Promise<void> {
  const log = await (await openRealPlatform({ dataDir })).disk.openKeyValue('log');
  const entries = await log.range({ gte: entryKey(0), lt: entriesEnd });
  const [key] = entries.find(([, record]) => decodeEntry(record).rewritten !== undefined) ?? [];
  if (key === undefined) throw new Error('a block was written again');
  await log.batch([{ type: 'del', key }], { sync: true });
  await log.close();
}

test('two traces are deleted under load while leaders are killed: nothing is left of them, and it stays so', async () => {
  const cluster = await clusterForTest();
  const random = new SeededRandom(40);
  const [early, fresh] = ['1'.repeat(32), '2'.repeat(32)];
  const words = { [early]: 'Ada-Lovelace-4711', [fresh]: 'Grace-Hopper-1906' };
  const traffic = new Traffic(cluster, 40);
  traffic.start();
  const [first = cluster.client('n1')] = cluster.clients;
  const large = smallExport(random, { spans: 500, noiseBytes: 300 });
  await send(first, Buffer.concat([exportWithWord(early, words[early] ?? ''), large.body]));
  for (let at = 0; at < 5; at += 1) await send(first, smallExport(random, { spans: 2, traceId: early }).body);
  await traffic.moreAcks(300);

  // A client that does not know of the deletion, and sends its spans again and again.
  let isOver = false;
  const sending = (async () => {
    while (!isOver) await random.pick(cluster.clients).export(exportWithWord(fresh, words[fresh] ?? ''), 3_000);
  })();
  for (const traceId of [early, fresh]) {
    const { id } = await cluster.leader();
    const [other = first] = cluster.others(id);
    const deleted = deleteTrace(other, traceId);
    await traffic.moreAcks(random.between(1, 20));
    await cluster.node(id).kill('SIGKILL');
    await deleted;
    await cluster.node(id).start();
  }
  // While the nodes clean their files.
  const { id } = await cluster.leader();
  await cluster.node(id).kill('SIGKILL');
  await cluster.node(id).start();
  isOver = true;
  await sending;
  await traffic.finish();
  expect(await first.spanIds(large.traceId)).toHaveLength(500);
  await expectForgotten(cluster, words);

  expect((await run(['reindex', '--data', cluster.node('n1').data])).code).toBe(0);
  await loseRewritten(cluster.node('n2').data);
  rmSync(cluster.node('n3').data, { recursive: true });
  await cluster.startAll();
  for (const client of cluster.clients) {
    for (const [traceId, word] of Object.entries(words))
      await eventually(
        'the answer that the span was not stored',
        async () => /^200 .*deleted/s.test((await client.export(exportWithWord(traceId, word))).why),
        patience,
      );
    expect(await client.spanIds(large.traceId)).toHaveLength(500);
  }
  expect(await run(['verify', '--url', first.url])).toMatchObject({ code: 0 });
  await expectForgotten(cluster, words);
  for (const { data } of cluster.nodes)
    expect(await run(['verify', '--data', data])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('No block has spans of the 2 deleted traces.'),
    });
});

test('a trace that the release a611b5d stored is deleted after the upgrade, and all others stay as they were, byte for byte', async () => {
  const { program, remove } = unpackRelease('a611b5d');
  onTestFinished(remove);
  const cluster = await clusterForTest({ program });
  const random = new SeededRandom(41);
  const [secret, word] = ['1'.repeat(32), 'Ada-Lovelace-4711'];
  const [first = cluster.client('n1')] = cluster.clients;
  const others: string[] = [];
  for (let at = 0; at < 40; at += 1) {
    const { traceId, body } = smallExport(random, { spans: random.between(1, 30), noiseBytes: 100 });
    others.push(traceId);
    await send(first, at % 10 === 5 ? Buffer.concat([body, exportWithWord(secret, word)]) : body);
  }
  const bytesOf = async ({ url }: QuorateClient, traceId: string): Promise<string> => {
    const answer = await fetch(`${url}/api/v1/traces/${traceId}`, { headers: { accept: 'application/x-protobuf' } });
    expect(answer.status).toBe(200);
    return Buffer.from(await answer.arrayBuffer()).toString('hex');
  };
  const allOf = (client: QuorateClient): Promise<string[]> => Promise.all(others.map((id) => bytesOf(client, id)));
  const before = await allOf(first);
  expect(await first.spanIds(secret)).not.toEqual([]);

  for (const node of cluster.nodes) {
    expect(await node.stop()).toBe('exit code 0');
    node.program = thisVersion;
    await node.start();
  }
  const isRaised = async (): Promise<boolean> => {
    const states = await Promise.all(cluster.clients.map((client) => client.cluster()));
    return states.every((state) => (state as { formatLevel?: number } | undefined)?.formatLevel === formatRange.newest);
  };
  await eventually(`format level ${formatRange.newest} on every node`, isRaised, patience);
  await deleteTrace(first, secret);
  await areClean(cluster, 1);
  for (const client of cluster.clients) expect(await allOf(client)).toEqual(before);
  await expectForgotten(cluster, { [secret]: word });
  for (const { data } of cluster.nodes)
    expect(await run(['verify', '--data', data])).toMatchObject({ code: 0, stderr: '' });
});
