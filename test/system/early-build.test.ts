/**
 * The 0.2.0-dev build uses its own format numbers. The current version opens its data directories without loss, but
 * cannot form a cluster with it (docs/upgrade.md).
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { supportedFormatLevels, firstReleaseByFormatLevel } from '../../src/raft/format-level.ts';
import { runCli } from '../cli/run-quorate.ts';
import { TestCluster } from '../support/cluster.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { changeMembers, membersPath } from '../support/membership.ts';
import { OtlpWorkload, createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const oldProgram = unpackEarlyBuild();

function unpackEarlyBuild(): string {
  const { program, remove } = unpackRelease('862e87b');
  process.on('exit', remove);
  return program;
}

async function fetchRawSpans(client: QuorateClient, traceId: string): Promise<RawSpans> {
  const headers = { accept: 'application/x-protobuf' };
  const response = await fetch(`${client.url}/api/v1/traces/${traceId}`, { headers });
  const spans: RawSpans = new Map();
  if (response.status === 200) addRawSpans(spans, Buffer.from(await response.arrayBuffer()));
  return spans;
}

/** Waits for the newest format level, which is reached once all members have connected. */
const waitForNewestFormat = (client: QuorateClient): Promise<unknown> =>
  eventually(`format level ${supportedFormatLevels.newest}`, async () => {
    const state = (await client.fetchClusterView()) as { readonly formatLevel?: number } | undefined;
    return state?.formatLevel === supportedFormatLevels.newest;
  });

async function searchTraceIds(client: QuorateClient, q: string): Promise<ReadonlySet<string>> {
  const traceIds = new Set<string>();
  let after: string | null = null;
  do {
    const page = await client.search(q, { after });
    for (const { traceId } of page.traces) traceIds.add(traceId);
    after = page.next;
  } while (after !== null);
  return traceIds;
}

test('preserves everything that 0.2.0-dev stored, byte for byte, after all nodes are upgraded', async () => {
  const cluster = await TestCluster.start({ program: oldProgram, settings: { QUORATE_RETENTION: '2s' } });
  onTestFinished(() => cluster.stop());
  const nodes = [...cluster.nodes];
  const clients = [...cluster.clients];
  const [n1] = clients as [QuorateClient];
  const random = new SeededRandom(3);

  // Start with a log that has been trimmed and contains membership changes.
  await eventually('a trimmed log', async () => {
    await n1.export(createSmallExport(random, { spans: 5, noiseBytes: 40_000 }).body);
    return ((await n1.fetchClusterView())?.retention.trimmedTo ?? 0) > 0;
  });
  await cluster.startJoiningNode('n4', oldProgram);
  await changeMembers(n1, 'POST', membersPath, { id: 'n4' });
  await cluster.node('n4').waitUntilReady();
  await changeMembers(n1, 'DELETE', `${membersPath}/n4`);
  await cluster.retireNode('n4');
  for (const node of nodes) await node.stop();
  for (const node of nodes) node.environment = {};
  await Promise.all(nodes.map((node) => node.start()));

  const sent: RawSpans = new Map();
  const send = async (index: number, body: Buffer): Promise<void> => {
    await eventually('an ack', async () => (await clients[index % clients.length]?.export(body))?.outcome === 'ok');
    addRawSpans(sent, body);
  };
  const checkAll = async (): Promise<void> => {
    for (const [index, [traceId, spans]] of [...sent].entries()) {
      const actual = await fetchRawSpans(clients[index % clients.length] ?? n1, traceId);
      expect(actual.get(traceId)).toEqual(spans);
    }
    // Check only for inclusion, because some traces from the first phase have not expired.
    for (const client of clients) {
      const actual = await searchTraceIds(client, '');
      expect([...sent.keys()].filter((traceId) => !actual.has(traceId))).toEqual([]);
    }
  };
  // Send several services with events, links and errors, then a span of nearly 1 MB, then a trace split across many
  // exports.
  const workload = new OtlpWorkload({ seed: 5, batches: 20, spansPerBatch: 512, startMs: Date.now() });
  for (let index = 0; index < 40; index += 1) await send(index, Buffer.from(workload.body(index)));
  await send(1, createSmallExport(random, { spans: 1, noiseBytes: 700_000 }).body);
  const { traceId } = createSmallExport(random, { spans: 1 });
  for (let index = 0; index < 20; index += 1) await send(index, createSmallExport(random, { spans: 50, traceId }).body);

  // One node crashes instead of stopping cleanly.
  await nodes[2]?.kill();
  for (const node of nodes) {
    await node.stop();
    node.program = currentProgramPath;
  }
  // Interrupt the first starts at random points.
  for (const node of nodes) {
    for (let start = 0; start < 4; start += 1) {
      node.spawn();
      await delay(random.below(2_000));
      await node.kill();
    }
  }
  await Promise.all(nodes.map((node) => node.start()));
  await waitForNewestFormat(n1);
  await checkAll();
  await send(2, Buffer.from(workload.body(40)));

  for (const node of nodes) expect(await node.stop()).toBe('exit code 0');
  for (const node of nodes)
    expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });
  await Promise.all(nodes.map((node) => node.start()));
  await checkAll();
});

test('0.2.0-dev and this version report that they cannot form a cluster, and a node-by-node upgrade loses nothing', async () => {
  const directory = createTestDirectory('early-build');
  const cluster = await LocalCluster.prepare({ data: directory });
  onTestFinished(async () => void (await cluster.stop()));
  const [n1, n2, n3] = cluster.nodes as [LocalNode, LocalNode, LocalNode];
  for (const node of cluster.nodes) node.program = oldProgram;
  await cluster.startAll();
  const random = new SeededRandom(8);
  const sent: string[] = [];
  const send = async ({ id, http: url }: LocalNode): Promise<void> => {
    const client = new QuorateClient({ id, url });
    const { body, traceId } = createSmallExport(random, { spans: 2 });
    await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
    sent.push(traceId);
    client.close();
  };
  await send(n1);

  const message = /runs Quorate 0\.2\.0-dev, which is incompatible with Quorate \S+: stop all nodes, then restart/;
  await n3.stop();
  n3.program = currentProgramPath;
  await n3.start({ ready: false });
  expect(await n3.waitForLine('0.2.0-dev')).toMatch(message);
  await send(n1);
  await send(n2);

  await n2.stop();
  n2.program = currentProgramPath;
  await n2.start();
  await n3.waitUntilReady();
  expect(await n1.exited).toBe('exit code 1');
  expect(n1.lastLines.at(-1)).toMatch(message);
  await send(n3);
  n1.program = currentProgramPath;
  await n1.start();
  const client = new QuorateClient({ id: 'n1', url: n1.http });
  onTestFinished(() => client.close());
  for (const traceId of sent) expect(await client.fetchSpanIds(traceId)).toHaveLength(2);

  // A downgrade fails, and leaves the data unchanged.
  await waitForNewestFormat(client);
  await n1.stop();
  const before = readFileSync(join(n1.data, 'hard-state'));
  n1.program = oldProgram;
  await expect(n1.start()).rejects.toThrow(
    `was written by a newer version (hard-state format 3); start Quorate ${firstReleaseByFormatLevel[supportedFormatLevels.newest]} or newer`,
  );
  expect(readFileSync(join(n1.data, 'hard-state'))).toEqual(before);
});
