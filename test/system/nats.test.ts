/**
 * NATS under realistic conditions: clusters sharing a broker, recovery, purges, message size limits, passwords, and
 * unrelated messages.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DiscardPolicy, jetstream, jetstreamManager, type JetStreamManager, RetentionPolicy } from '@nats-io/jetstream';
import { connect, headers, type NatsConnection } from 'nats';
import { expect, onTestFinished, test } from 'vitest';
import type { NatsConfig } from '../../src/config/nats-flags.ts';
import type { AlertTransition } from '../../src/common/alert-types.ts';
import type { Logger } from '../../src/common/logger.ts';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../src/recovery/recovery-source.ts';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { encodeProvenance, readProvenance } from '../../src/otlp/provenance.ts';
import { encodeResourceSpans } from '../../src/otlp/regroup-spans.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createSpan, paymentRules, writeTestFile } from '../support/alerts.ts';
import { deriveTraceId, sendSpans } from '../support/json-spans.ts';
import { NatsServer } from '../support/nats-server.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const random = new SeededRandom(Date.now());
const subject = 'quorate.events.committed';

interface Fixture {
  readonly directory: string;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  readonly config: NatsConfig;
  /** Warnings that the nodes have logged. */
  readonly warnings: string[];
  readonly node: (name: string, config?: Partial<NatsConfig>) => Promise<TestNode>;
}

async function startFixture(
  brokerConfig = '',
  login: { readonly user?: string; readonly pass?: string } = {},
): Promise<Fixture> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-nats-'));
  const broker = await NatsServer.start(directory, brokerConfig);
  const connection = await connect({ servers: broker.address, ...login });
  const warnings: string[] = [];
  const warn = ({ why }: { readonly why?: string }, message: string): void => {
    // Ignore the durability warning that every single-node cluster logs.
    if (!message.startsWith('A single-node cluster')) warnings.push(why ?? message);
  };
  const logger = { info: () => undefined, warn, error: warn } as unknown as Logger;
  const config = { servers: [broker.address], isTls: false, credentials: null, subject, ingest: null };
  const running = new Set<TestNode>();
  onTestFinished(async () => {
    await Promise.all([...running].map(async (instance) => instance.node.stop()));
    await connection.close();
    await broker.kill();
    rmSync(directory, { recursive: true, force: true });
  });
  const node = async (name: string, overrides: Partial<NatsConfig> = {}): Promise<TestNode> => {
    const instance = await TestNode.start({ nats: { ...config, ...overrides } }, join(directory, name), logger);
    running.add(instance);
    const { stopAndKeepData } = instance;
    instance.stopAndKeepData = async () => {
      running.delete(instance);
      await stopAndKeepData.call(instance);
    };
    return instance;
  };
  return { directory, connection, manager: await jetstreamManager(connection), config, warnings, node };
}

async function send({ url }: TestNode, exports = 1): Promise<void> {
  const client = new QuorateClient({ id: 'n1', url });
  for (let count = 0; count < exports; count += 1)
    expect(await client.export(createSmallExport(random, { spans: 1 }).body)).toMatchObject({ outcome: 'ok' });
}

/** Returns the comma-separated trace IDs of each event in a stream. */
async function readPublished({ manager }: Fixture, stream = 'EVENTS'): Promise<string[]> {
  const { state } = await manager.streams.info(stream);
  const payloads: string[] = [];
  for (let seq = Math.max(1, state.first_seq); seq <= state.last_seq; seq += 1) {
    const message = await manager.streams.getMessage(stream, { seq });
    if (message?.header.get('Nats-Msg-Id'))
      payloads.push(`${message.json<{ data: { traceIds: readonly string[] | null } }>().data.traceIds?.join()}`);
  }
  return payloads;
}

async function expectPublishedOnce(fixture: Fixture, events: number): Promise<void> {
  await eventually(`${events} events`, async () => (await readPublished(fixture)).length >= events);
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  const payloads = await readPublished(fixture);
  expect(payloads).toHaveLength(events);
  expect(new Set(payloads).size).toBe(events);
}

/** Recovers a data directory, like `quorate recover` and the last step of `quorate restore`. */
async function recover(data: string): Promise<void> {
  const platform = await openRealPlatform({ dataDir: data });
  const source = await readRecoverySource(platform, data);
  await recoverDirectory(await openRealPlatform({ dataDir: data }), source);
}

test('two clusters sharing a subject publish each event once, and warn about each other', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e9 });
  const [east, west] = [await fixture.node('east'), await fixture.node('west')];
  for (let round = 0; round < 3; round += 1) {
    await send(east);
    await send(west);
    await new Promise((resolve) => setTimeout(resolve, 1_200));
  }
  expect(fixture.warnings.join()).toMatch(
    /another cluster \([\da-f]{32}\) has published to quorate\.events\.committed.*--nats-subject/,
  );
  await expectPublishedOnce(fixture, 6);
  // The clusters publish alternately.
  await send(east, 2);
  await expectPublishedOnce(fixture, 8);
  await send(west, 2);
  await expectPublishedOnce(fixture, 10);
});

test('two busy clusters sharing a subject do not block each other', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e8 });
  const clusters = [await fixture.node('east'), await fixture.node('west')];
  let sent = 0;
  // Send many exports per connection, because a node accepts only 1,024 connections from one address.
  const batchSize = 50;
  for (const endMs = performance.now() + 16_000; performance.now() < endMs; sent += 2 * batchSize)
    await Promise.all(clusters.map(async (instance) => send(instance, batchSize)));
  const epochs = new Set<string>();
  const { state } = await fixture.manager.streams.info('EVENTS');
  const ids: string[] = [];
  for (let seq = 1; seq <= state.last_seq; seq += 1)
    ids.push((await fixture.manager.streams.getMessage('EVENTS', { seq }))?.header.get('Nats-Msg-Id') ?? '');
  // A message ID starts with the eight hex digits that identify its cluster.
  for (const id of ids) epochs.add(id.slice(0, 8));
  expect(epochs.size).toBe(2);
  await expectPublishedOnce(fixture, sent);
});

test('publishing and ingestion resume after a recovery, without duplicate events', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e9 });
  await fixture.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  const before = await fixture.node('n1', { ingest: 'otel.spans' });
  await send(before, 3);
  await expectPublishedOnce(fixture, 3);
  await before.stopAndKeepData();
  await recover(before.dataDir);
  const after = await fixture.node('n1', { ingest: 'otel.spans' });
  await jetstream(fixture.connection).publish('otel.spans', createSmallExport(random, { spans: 1 }).body);
  await expectPublishedOnce(fixture, 4);
  await send(after);
  await expectPublishedOnce(fixture, 5);
  const consumers = await fixture.manager.consumers.list('SPANS').next();
  expect(consumers).toHaveLength(1);
});

test('a message stays in the stream while the flags of the node weaken the safety policy', async () => {
  const { config, connection, manager } = await startFixture();
  await manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  const nats = { ...config, ingest: 'otel.spans' };
  const redaction = { remove: ['password'], hash: [], hashKey: new Uint8Array(0), cards: false, prompts: false };
  let node = await TestNode.start({ redaction });
  onTestFinished(() => node.stop());
  await eventually('a recorded policy', async () =>
    (await (await fetch(`${node.url}/api/v1/cluster`)).text()).includes('"redaction"'),
  );
  await node.stopAndKeepData();
  node = await TestNode.start({ nats }, node.dataDir);
  const { body, traceId } = createSmallExport(random, { spans: 1 });
  const isStored = async (): Promise<boolean> => (await fetch(`${node.url}/api/v1/traces/${traceId}`)).ok;
  await jetstream(connection).publish('otel.spans', body);
  await eventually('a redelivery', async () =>
    (await manager.consumers.list('SPANS').next()).some(({ num_redelivered: count }) => count > 0),
  );
  expect(await isStored()).toBe(false);

  await node.stopAndKeepData();
  node = await TestNode.start({ nats, redaction }, node.dataDir);
  await eventually('the stored span', isStored);
});

test('a message cannot choose its tenant or writer', async () => {
  const { config, connection, manager } = await startFixture();
  await manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  const node = await TestNode.start({ nats: { ...config, ingest: 'otel.spans' }, trustsTenantHeader: true });
  onTestFinished(() => node.stop());
  const { body, traceId } = createSmallExport(random, { spans: 1 });
  const claim = encodeProvenance({ tenant: 'prod', writer: 'shop' });
  const resources = Array.from(splitByScope(body), ({ scope, spans }) =>
    encodeResourceSpans({ ...scope, resourceBytes: Buffer.concat([claim, scope.resourceBytes]) }, spans),
  );
  const messageHeaders = headers();
  messageHeaders.set('X-Scope-OrgID', 'prod');
  await jetstream(connection).publish('otel.spans', Buffer.concat(resources), { headers: messageHeaders });
  await eventually('an empty stream', async () => (await manager.streams.info('SPANS')).state.messages === 0);
  const response = await fetch(`${node.url}/api/v1/traces/${traceId}`, {
    headers: { accept: 'application/x-protobuf', 'x-scope-orgid': 'default|prod' },
  });
  const trace = new Uint8Array(await response.arrayBuffer());
  expect(Array.from(splitByScope(trace), ({ scope }) => readProvenance(scope))).toEqual([
    { tenant: 'default', writer: null },
  ]);
});

test('reports the existing consumer of a work queue, and does not replace it', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  await fixture.manager.consumers.add('SPANS', {
    durable_name: 'mine',
    filter_subject: 'otel.spans',
    ack_policy: 'explicit',
  });
  await fixture.node('n1', { ingest: 'otel.spans' });
  await eventually('the warning', async () => /nats consumer rm SPANS mine/.test(fixture.warnings.join()));
  await fixture.manager.consumers.delete('SPANS', 'mine');
  await jetstream(fixture.connection).publish('otel.spans', createSmallExport(random, { spans: 1 }).body);
  await eventually('an empty stream', async () => (await fixture.manager.streams.info('SPANS')).state.messages === 0);
});

test('ingestion resumes after the consumer or its stream is deleted and recreated', async () => {
  const fixture = await startFixture();
  const addStream = async (): Promise<unknown> =>
    fixture.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  await addStream();
  await fixture.node('n1', { ingest: 'otel.spans' });
  const expectIngested = async (): Promise<void> => {
    await jetstream(fixture.connection).publish('otel.spans', createSmallExport(random, { spans: 1 }).body);
    await eventually('an empty stream', async () => (await fixture.manager.streams.info('SPANS')).state.messages === 0);
  };
  await expectIngested();
  const [info] = await fixture.manager.consumers.list('SPANS').next();
  await fixture.manager.consumers.delete('SPANS', info?.name ?? '');
  await expectIngested();
  await fixture.manager.streams.delete('SPANS');
  await addStream();
  await expectIngested();
});

test('unrelated messages on the subject and a purge neither lose nor duplicate events', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 3e9 });
  fixture.connection.publish(subject, 'test');
  const node = await fixture.node('n1');
  await send(node, 2);
  await expectPublishedOnce(fixture, 2);
  fixture.connection.publish(subject, 'does it work?');
  await send(node);
  await expectPublishedOnce(fixture, 3);
  await fixture.manager.streams.purge('EVENTS');
  await send(node);
  await expectPublishedOnce(fixture, 4);
  expect(fixture.warnings).toEqual([expect.stringContaining('duplicate window')]);
});

test('publishes abbreviated events to a stream with a small message size limit', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], max_msg_size: 1_024 });
  const node = await fixture.node('n1');
  const traces = Array.from({ length: 300 }, () => createSmallExport(random, { spans: 1 }).body);
  expect(await new QuorateClient({ id: 'n1', url: node.url }).export(Buffer.concat(traces))).toMatchObject({
    outcome: 'ok',
  });
  await send(node);
  await eventually('both events', async () => (await readPublished(fixture)).length === 2);
  // The abbreviated event has no trace IDs.
  expect((await readPublished(fixture))[0]).toBe('undefined');
  expect(fixture.warnings).toEqual([]);
});

test('an idle cluster does not republish its log after a busy subject evicts its events from the stream', async () => {
  const fixture = await startFixture();
  await fixture.manager.streams.add({
    name: 'EVENTS',
    subjects: ['quorate.events.>'],
    max_msgs: 5,
    duplicate_window: 1e8,
  });
  const [quiet, busy] = [await fixture.node('quiet'), await fixture.node('busy', { subject: 'quorate.events.busy' })];
  await send(quiet, 4);
  await expectPublishedOnce(fixture, 4);
  await send(busy, 8);
  await eventually('a full stream', async () => (await fixture.manager.streams.info('EVENTS')).state.last_seq === 12);
  await send(quiet);
  await eventually('one more event', async () => (await fixture.manager.streams.info('EVENTS')).state.last_seq >= 13);
  await new Promise((resolve) => setTimeout(resolve, 2_500));
  expect((await fixture.manager.streams.info('EVENTS')).state.last_seq).toBe(13);
});

test('reloads the user and password from a file without a restart', async () => {
  const login = { user: 'shipper', pass: 'a:b#c d' };
  const fixture = await startFixture('authorization { user: shipper, password: "a:b#c d" }\n', login);
  await fixture.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'] });
  const credentials = join(fixture.directory, 'login');
  writeFileSync(credentials, 'shipper:wrong\n');
  const node = await fixture.node('n1', { credentials });
  await eventually('the warning', async () => /NATS authentication failed/.test(fixture.warnings.join()));
  writeFileSync(credentials, 'shipper:a:b#c d\n');
  await send(node);
  await expectPublishedOnce(fixture, 1);
});

test('publishes alert events with their transitions', async () => {
  const { manager, config } = await startFixture();
  await manager.streams.add({ name: 'EVENTS', subjects: [subject] });
  const node = await TestNode.start({ nats: config, alertRules: writeTestFile(paymentRules) });
  onTestFinished(() => node.stop());
  await sendSpans(node.url, [createSpan('payment', 'a')]);
  await expect
    .poll(async () => (await manager.streams.getMessage('EVENTS', { last_by_subj: subject }))?.json())
    .toMatchObject({
      type: 'io.quorate.alerts.changed',
      data: { transitions: [{ state: 'firing', traceId: deriveTraceId('a') }] },
    });
});

test('splits an oversized alert event, and resumes between its parts after a deletion and a restart', async () => {
  const { manager, config } = await startFixture('max_payload: 2048\n');
  // The stream is full after the block's event and two parts.
  const capacity = { max_msgs: 3, discard: DiscardPolicy.New };
  await manager.streams.add({ name: 'EVENTS', subjects: [subject], duplicate_window: 1e8, ...capacity });
  const readFiredTraces = async (): Promise<string[]> => {
    const { state } = await manager.streams.info('EVENTS');
    const traceIds: string[] = [];
    for (let seq = 1; seq <= state.last_seq; seq += 1) {
      const message = await manager.streams.getMessage('EVENTS', { seq });
      const event = message?.json<{ data: { transitions?: Required<AlertTransition>[] } | null }>();
      traceIds.push(...(event?.data?.transitions ?? []).map(({ traceId }) => traceId));
    }
    return traceIds;
  };
  let node = await TestNode.start({ nats: config, alertRules: writeTestFile(paymentRules) });
  onTestFinished(() => node.stop());
  const spans = Array.from({ length: 60 }, (_, trace) => createSpan('payment', String(trace)));
  const traceIds = spans.map(({ trace }) => deriveTraceId(trace)).toSorted();
  await sendSpans(node.url, spans);
  await expect.poll(async () => (await manager.streams.info('EVENTS')).state.messages).toBeGreaterThan(1);
  expect(await readFiredTraces()).toContain(traceIds[0]);
  expect(await runCli(['trace', 'delete', traceIds[0] as string, '--url', node.url])).toMatchObject({ code: 0 });
  await node.stopAndKeepData();
  await manager.streams.update('EVENTS', { max_msgs: -1 });
  node = await TestNode.start({ nats: config }, node.dataDir);
  await expect.poll(readFiredTraces).toEqual(traceIds);
});
