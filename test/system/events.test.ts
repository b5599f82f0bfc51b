/**
 * Event delivery while leaders and the broker are killed: subscribers miss no span, and NATS receives each event
 * exactly once.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { jetstream, jetstreamManager, RetentionPolicy } from '@nats-io/jetstream';
import { connect } from 'nats';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../support/cluster.ts';
import { type CommitEvent, streamEvents } from '../support/event-stream-client.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { NatsServer } from '../support/nats-server.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

/** Set `KILL_SECONDS=300` for a longer run. */
const seconds = Number(process.env['KILL_SECONDS'] ?? 60);
const killIntervalMs = 4_000;
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Streams events from randomly chosen nodes, and resumes from its last position after each disconnect. */
class Subscriber {
  readonly events = new Map<string, CommitEvent>();
  disconnects = 0;
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;

  constructor(clients: readonly QuorateClient[], random: SeededRandom) {
    this.#running = this.#run(clients, random);
  }

  async #run(clients: readonly QuorateClient[], random: SeededRandom): Promise<void> {
    let position = '0';
    while (!this.#stop.signal.aborted) {
      const url = `${random.pick(clients).url}/api/v1/events`;
      try {
        for await (const { cursor: reached, event } of streamEvents(url, {
          after: position,
          signal: this.#stop.signal,
        })) {
          if (event !== null) this.events.set(event.id, event);
          position = reached;
          // Occasionally switch nodes even without a failure.
          if (random.below(200) === 0) break;
        }
      } catch {
        this.disconnects += 1;
        await sleep(100);
      }
    }
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }
}

/** Returns the IDs of all events on a node, following the pagination links. */
async function fetchEventIds({ url }: QuorateClient): Promise<string[]> {
  const ids: string[] = [];
  for (let path = '/api/v1/events?after=0'; ;) {
    const response = await fetch(url + path);
    const events = (await response.json()) as CommitEvent[];
    const next = /<(.+)>/.exec(response.headers.get('link') ?? '')?.[1] ?? '';
    ids.push(...events.map(({ id }) => id));
    if (next === path) return ids;
    path = next;
  }
}

test(
  `no span is missed and the stream has each event once while leaders and the broker are killed for ${seconds} s`,
  { timeout: (seconds + 240) * 1_000 },
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-nats-'));
    const broker = await NatsServer.start(directory);
    const admin = await connect({ servers: broker.address, maxReconnectAttempts: -1 });
    const manager = await jetstreamManager(admin);
    await manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'] });
    const cluster = await TestCluster.start({ settings: { QUORATE_NATS: `nats://${broker.address}` } });
    onTestFinished(async () => {
      await admin.close();
      await cluster.stop();
      await broker.kill();
      rmSync(directory, { recursive: true, force: true });
    });
    const subscriber = new Subscriber(cluster.clients, new SeededRandom(1));
    const acked = new Set<string>();
    let isDone = false;
    const write = async (client: QuorateClient, random: SeededRandom): Promise<void> => {
      while (!isDone) {
        const { traceId, body } = createSmallExport(random, { spans: 3 });
        if ((await client.export(body)).outcome === 'ok') acked.add(traceId);
        else await sleep(50);
      }
    };
    const writing = cluster.clients.map(async (client, index) => write(client, new SeededRandom(10 + index)));

    let kills = 0;
    for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs; kills += 1) {
      await sleep(killIntervalMs);
      if (kills % 2 === 0) {
        const { id } = await cluster.leader();
        await cluster.node(id).kill('SIGKILL');
        await sleep(1_000);
        await cluster.node(id).start();
      } else {
        await broker.kill();
        await sleep(1_000);
        await broker.start();
      }
    }
    isDone = true;
    await Promise.all(writing);

    const [client] = cluster.clients as [QuorateClient];
    const expected = await fetchEventIds(client);
    const fetchLastSequence = async (): Promise<number> => (await manager.streams.info('EVENTS')).state.last_seq;
    // Requests fail until the NATS client has reconnected.
    const hasAll = async (): Promise<boolean> => (await fetchLastSequence()) >= expected.length;
    await eventually('all events in the stream', async () => hasAll().catch(() => false));
    const published: string[] = [];
    const consumer = await jetstream(admin).consumers.get('EVENTS');
    while (published.length < expected.length) {
      const messages = await consumer.fetch({ max_messages: 500, expires: 5_000 });
      const before = published.length;
      for await (const { headers } of messages) published.push(headers?.get('Nats-Msg-Id') ?? '');
      expect(published.length).toBeGreaterThan(before);
    }
    expect(published).toEqual(expected);
    expect(await fetchLastSequence()).toBe(expected.length);

    await eventually('the subscriber to receive all events', async () => subscriber.events.size >= expected.length);
    await subscriber.stop();
    expect([...subscriber.events.keys()].toSorted()).toEqual(expected.toSorted());
    const receivedTraceIds = new Set([...subscriber.events.values()].flatMap(({ data }) => data.traceIds));
    expect([...acked].filter((traceId) => !receivedTraceIds.has(traceId))).toEqual([]);
    expect(Math.min(kills, subscriber.disconnects, acked.size)).toBeGreaterThan(1);
    console.log(`${kills} kills, ${acked.size} acknowledged exports, ${expected.length} events`);
  },
);

test('a stream buffers exports while the cluster has no quorum, and the nodes ingest them afterward', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-nats-'));
  const broker = await NatsServer.start(directory);
  const admin = await connect({ servers: broker.address });
  const manager = await jetstreamManager(admin);
  await manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  const cluster = await TestCluster.start({
    settings: { QUORATE_NATS: `nats://${broker.address}`, QUORATE_NATS_INGEST: 'otel.spans' },
  });
  onTestFinished(async () => {
    await admin.close();
    await cluster.stop();
    await broker.kill();
    rmSync(directory, { recursive: true, force: true });
  });
  const [first = '', second = ''] = cluster.ids;
  await Promise.all([first, second].map(async (id) => cluster.node(id).kill('SIGKILL')));
  const random = new SeededRandom(5);
  const sent = Array.from({ length: 20 }, () => createSmallExport(random, { spans: 2 }));
  const stream = jetstream(admin);
  await stream.publish('otel.spans', 'no export');
  for (const { body } of sent) await stream.publish('otel.spans', body);
  const countPending = async (): Promise<number> => (await manager.streams.info('SPANS')).state.messages;
  expect(await countPending()).toBeGreaterThanOrEqual(sent.length);

  await cluster.startAll();
  for (const { traceId, spanIds } of sent)
    await eventually(
      `the spans of ${traceId}`,
      async () => (await cluster.client(first).fetchSpanIds(traceId)).length === spanIds.length,
    );
  await eventually('only the invalid message to remain in the stream', async () => (await countPending()) <= 1);
});
