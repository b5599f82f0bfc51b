/**
 * A node that cannot safely start or continue prints one actionable error message, and damages no data. Cited rules are
 * defined in docs/protocol.md, and invariants in test/sim/invariants.ts.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

let directory: string;
const running: { stop(): Promise<unknown> }[] = [];
const mounts: string[] = [];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-refusal-'));
});
afterEach(async () => {
  await Promise.all(running.splice(0).map((resource) => resource.stop()));
  for (const path of mounts.splice(0)) execFileSync('umount', [path]);
  rmSync(directory, { recursive: true, force: true });
});

async function startCluster(name = 'cluster'): Promise<LocalCluster> {
  const cluster = await LocalCluster.start({ data: join(directory, name) });
  running.push(cluster);
  return cluster;
}

/** Waits for the node to exit, and returns its exit status and its final output other than JSON log lines. */
async function waitForExit(node: LocalNode): Promise<{ exitStatus: string; messages: readonly string[] }> {
  running.push(node);
  if (node.process === null) node.spawn();
  const exitStatus = await node.exited;
  return { exitStatus, messages: node.lastLines.filter((line) => !line.startsWith('{')) };
}

/** Prepares a single-node cluster on free ports. */
async function prepareSingleNode(data: string): Promise<LocalNode> {
  const { nodes } = await LocalCluster.prepare({ data: join(directory, 'unused'), nodes: 1 });
  const [node] = nodes;
  if (node === undefined) throw new Error('no node');
  return new LocalNode({ ...node.options, data });
}

test('rejects a data directory that is in use', async () => {
  const cluster = await startCluster();
  const { exitStatus, messages } = await waitForExit(await prepareSingleNode(cluster.node('n1').data));
  expect(exitStatus).toBe('exit code 1');
  expect(messages).toHaveLength(1);
  expect(messages[0]).toMatch(/in use by another process: stop that process, or choose another --data/);
  expect(await cluster.node('n1').isReady()).toBe(true);
});

test('rejects a port that is in use', async () => {
  const cluster = await startCluster();
  const busy = cluster.node('n1');
  const http = new LocalNode({
    ...(await prepareSingleNode(join(directory, 'a'))).options,
    http: busy.http.replace('http://', ''),
  });
  const first = await waitForExit(http);
  expect(first).toEqual({
    exitStatus: 'exit code 1',
    messages: [expect.stringMatching(/^--http .* is already in use/)],
  });
  const free = await prepareSingleNode(join(directory, 'b'));
  const peer = new LocalNode({ ...free.options, peer: busy.peer, members: { cluster: `n1=${busy.peer}` } });
  const second = await waitForExit(peer);
  expect(second).toEqual({
    exitStatus: 'exit code 1',
    messages: [expect.stringMatching(/^--peer .* is already in use/)],
  });
});

test('rejects a node ID that is not in --cluster', async () => {
  const node = await prepareSingleNode(join(directory, 'x'));
  const { exitStatus, messages } = await waitForExit(new LocalNode({ ...node.options, id: 'n9' }));
  expect(exitStatus).toBe('exit code 78');
  expect(messages).toEqual([expect.stringMatching(/--id.*"n9" is not in --cluster/)]);
});

test("a node with another cluster's data exits, and the other nodes keep serving", async () => {
  const cluster = await startCluster('ours');
  const other = await startCluster('theirs');
  await other.stop();
  const n3 = cluster.node('n3');
  await n3.stop();
  const { exitStatus, messages } = await waitForExit(new LocalNode({ ...n3.options, data: other.node('n3').data }));
  expect(exitStatus).toBe('exit code 1');
  expect(messages).toEqual([expect.stringMatching(/belongs to cluster [0-9a-f]{32}.*Check --cluster and --data/)]);
  const client = new QuorateClient({ id: 'n1', url: cluster.node('n1').http });
  expect((await client.export(createSmallExport(new SeededRandom(1), { spans: 1 }).body)).outcome).toBe('ok');
  await n3.start();
});

test("rejects another node's directory, and a hard state from another cluster", async () => {
  const cluster = await startCluster('ours');
  const other = await startCluster('theirs');
  await Promise.all([cluster.stop(), other.stop()]);
  const n1 = cluster.node('n1');
  const swapped = await waitForExit(new LocalNode({ ...n1.options, data: cluster.node('n2').data }));
  expect(swapped).toEqual({
    exitStatus: 'exit code 1',
    messages: [expect.stringMatching(/^the data directory belongs to n2, not n1: check --id and --data/)],
  });

  cpSync(join(other.node('n1').data, 'hard-state'), join(n1.data, 'hard-state'));
  const mixed = await waitForExit(n1);
  expect(mixed).toEqual({
    exitStatus: 'exit code 1',
    messages: [
      expect.stringMatching(/^the data directory contains files from two clusters .*: restore the whole directory/),
    ],
  });
});

function mountTmpfs(name: string, options: string): string {
  const path = join(directory, name);
  mkdirSync(path);
  execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'tmpfs', path]);
  mounts.push(path);
  return path;
}

test('waits on a full disk, and rejects a read-only disk and a data path that is a file', async () => {
  const full = mountTmpfs('full', 'size=64m');
  expect(() => writeFileSync(join(full, 'foreign'), Buffer.alloc(1 << 27))).toThrow('ENOSPC');
  const onFull = await prepareSingleNode(join(full, 'n1'));
  running.push(onFull);
  onFull.spawn();
  expect(await onFull.waitForLine('waiting for free space')).toContain('"neededBytes":4194304');
  rmSync(join(full, 'foreign'));
  await onFull.waitUntilReady();

  const readOnly = mountTmpfs('read-only', 'ro');
  const onReadOnly = await waitForExit(await prepareSingleNode(join(readOnly, 'n1')));
  expect(onReadOnly).toEqual({
    exitStatus: 'exit code 1',
    messages: [expect.stringMatching(/^no permission to write to .*read-only/)],
  });

  const file = join(directory, 'file');
  writeFileSync(file, 'not a directory');
  const onFile = await waitForExit(await prepareSingleNode(file));
  expect(onFile).toEqual({
    exitStatus: 'exit code 1',
    messages: [expect.stringMatching(/is not a directory: set --data to a directory/)],
  });
});

test('two wiped nodes of three do not erase the third, and suggest recovery (rule B1, invariant W1)', async () => {
  const cluster = await startCluster();
  const clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  const { body, traceId, spanIds } = createSmallExport(new SeededRandom(2), { spans: 3 });
  expect((await clients[0]?.export(body))?.outcome).toBe('ok');
  await clients[2]?.fetchSpanIds(traceId);
  await cluster.stop();
  for (const id of ['n1', 'n2']) renameSync(cluster.node(id).data, `${cluster.node(id).data}.kept`);

  for (const node of cluster.nodes) node.spawn();
  await Promise.all(['n1', 'n2'].map((id) => cluster.node(id).waitForLine('quorate recover')));
  expect(await Promise.all(cluster.nodes.map((node) => node.isReady()))).toEqual([false, false, false]);
  expect((await clients[2]?.fetchSpanIds(traceId, 'stale'))?.toSorted()).toEqual(spanIds.toSorted());
  await cluster.stop();

  for (const id of ['n1', 'n2']) {
    rmSync(cluster.node(id).data, { recursive: true });
    renameSync(`${cluster.node(id).data}.kept`, cluster.node(id).data);
  }
  await cluster.startAll();
  for (const client of clients) expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual(spanIds.toSorted());
});
