/**
 * The build that calls itself 0.2.0-dev has formats with numbers of its own. This version opens its data directories
 * whole, and does not form one cluster with it (docs/upgrade.md).
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import type { LocalNode } from '../../cluster/local-node.ts';
import { thisVersion } from '../../cluster/local-process.ts';
import { formatRange, formatReleases } from '../../src/raft/format-level.ts';
import { run } from '../cli/run-quorate.ts';
import { TestCluster } from '../support/cluster.ts';
import { directoryForTest } from '../support/for-test.ts';
import { changeMembers, members } from '../support/members.ts';
import { OtlpWorkload, smallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const old = unpackEarlyBuild();

function unpackEarlyBuild(): string {
  const { program, remove } = unpackRelease('862e87b');
  process.on('exit', remove);
  return program;
}

async function rawSpansOf(client: QuorateClient, traceId: string): Promise<RawSpans> {
  const headers = { accept: 'application/x-protobuf' };
  const answer = await fetch(`${client.url}/api/v1/traces/${traceId}`, { headers });
  const spans: RawSpans = new Map();
  if (answer.status === 200) addRawSpans(spans, Buffer.from(await answer.arrayBuffer()));
  return spans;
}

/** The level rises once all members have met. */
const raised = (client: QuorateClient): Promise<unknown> =>
  eventually(`format level ${formatRange.newest}`, async () => {
    const state = (await client.cluster()) as { readonly formatLevel?: number } | undefined;
    return state?.formatLevel === formatRange.newest;
  });

async function tracesFound(client: QuorateClient, q: string): Promise<ReadonlySet<string>> {
  const found = new Set<string>();
  let after: string | null = null;
  do {
    const page = await client.search(q, { after });
    for (const { traceId } of page.traces) found.add(traceId);
    after = page.next;
  } while (after !== null);
  return found;
}

test('all that 0.2.0-dev stored is there, byte for byte, once all nodes run this version', async () => {
  const cluster = await TestCluster.start({ program: old, settings: { QUORATE_RETENTION: '2s' } });
  onTestFinished(() => cluster.stop());
  const nodes = [...cluster.nodes];
  const clients = [...cluster.clients];
  const [n1] = clients as [QuorateClient];
  const random = new SeededRandom(3);

  // First a log that is trimmed, and whose members change.
  await eventually('a trimmed log', async () => {
    await n1.export(smallExport(random, { spans: 5, noiseBytes: 40_000 }).body);
    return ((await n1.cluster())?.retention.trimmedTo ?? 0) > 0;
  });
  await cluster.newcomer('n4', old);
  await changeMembers(n1, 'POST', members, { id: 'n4' });
  await cluster.node('n4').waitUntilReady();
  await changeMembers(n1, 'DELETE', `${members}/n4`);
  await cluster.retire('n4');
  for (const node of nodes) await node.stop();
  for (const node of nodes) node.environment = {};
  await Promise.all(nodes.map((node) => node.start()));

  const sent: RawSpans = new Map();
  const send = async (at: number, body: Buffer): Promise<void> => {
    await eventually('an ack', async () => (await clients[at % clients.length]?.export(body))?.outcome === 'ok');
    addRawSpans(sent, body);
  };
  const checkAll = async (): Promise<void> => {
    for (const [at, [traceId, spans]] of [...sent].entries()) {
      const found = await rawSpansOf(clients[at % clients.length] ?? n1, traceId);
      expect(found.get(traceId)).toEqual(spans);
    }
    // Some traces of the first minute have not expired, either.
    for (const client of clients) {
      const found = await tracesFound(client, '');
      expect([...sent.keys()].filter((traceId) => !found.has(traceId))).toEqual([]);
    }
  };
  // Several services, events, links and errors; then a span of nearly a megabyte, and a trace in many exports.
  const workload = new OtlpWorkload({ seed: 5, batches: 20, spansPerBatch: 512, startMs: Date.now() });
  for (let at = 0; at < 40; at += 1) await send(at, Buffer.from(workload.body(at)));
  await send(1, smallExport(random, { spans: 1, noiseBytes: 700_000 }).body);
  const { traceId } = smallExport(random, { spans: 1 });
  for (let at = 0; at < 20; at += 1) await send(at, smallExport(random, { spans: 50, traceId }).body);

  // One of them crashes.
  await nodes[2]?.kill();
  for (const node of nodes) {
    await node.stop();
    node.program = thisVersion;
  }
  // The first starts are cut off at any moment.
  for (const node of nodes) {
    for (let start = 0; start < 4; start += 1) {
      node.spawn();
      await delay(random.below(2_000));
      await node.kill();
    }
  }
  await Promise.all(nodes.map((node) => node.start()));
  await raised(n1);
  await checkAll();
  await send(2, Buffer.from(workload.body(40)));

  for (const node of nodes) expect(await node.stop()).toBe('exit code 0');
  for (const node of nodes) expect(await run(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });
  await Promise.all(nodes.map((node) => node.start()));
  await checkAll();
});

test('0.2.0-dev and this version do not form one cluster, and say so; nothing is lost when nodes are upgraded one by one', async () => {
  const directory = directoryForTest('early-build');
  const cluster = await LocalCluster.prepare({ data: directory });
  onTestFinished(async () => void (await cluster.stop()));
  const [n1, n2, n3] = cluster.nodes as [LocalNode, LocalNode, LocalNode];
  for (const node of cluster.nodes) node.program = old;
  await cluster.startAll();
  const random = new SeededRandom(8);
  const sent: string[] = [];
  const send = async ({ id, http: url }: LocalNode): Promise<void> => {
    const client = new QuorateClient({ id, url });
    const { body, traceId } = smallExport(random, { spans: 2 });
    await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
    sent.push(traceId);
    client.close();
  };
  await send(n1);

  const message =
    /runs Quorate 0\.2\.0-dev, which cannot be in one cluster with Quorate \S+: stop all nodes, then start/;
  await n3.stop();
  n3.program = thisVersion;
  await n3.start({ ready: false });
  expect(await n3.waitForLine('0.2.0-dev')).toMatch(message);
  await send(n1);
  await send(n2);

  await n2.stop();
  n2.program = thisVersion;
  await n2.start();
  await n3.waitUntilReady();
  expect(await n1.ended).toBe('exit code 1');
  expect(n1.lastLines.at(-1)).toMatch(message);
  await send(n3);
  n1.program = thisVersion;
  await n1.start();
  const client = new QuorateClient({ id: 'n1', url: n1.http });
  onTestFinished(() => client.close());
  for (const traceId of sent) expect(await client.spanIds(traceId)).toHaveLength(2);

  // There is no way back, and the attempt changes nothing.
  await raised(client);
  await n1.stop();
  const before = readFileSync(join(n1.data, 'hard-state'));
  n1.program = old;
  await expect(n1.start()).rejects.toThrow(
    `was written by a newer version (hard-state format 3); start Quorate ${formatReleases[formatRange.newest]} or newer`,
  );
  expect(readFileSync(join(n1.data, 'hard-state'))).toEqual(before);
});
