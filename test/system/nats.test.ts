/** NATS as it is in use: several clusters with one broker, restores, purges, small messages, passwords, and people who look into it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { jetstream, jetstreamManager, type JetStreamManager, RetentionPolicy } from '@nats-io/jetstream';
import { connect, type NatsConnection } from 'nats';
import { expect, onTestFinished, test } from 'vitest';
import type { NatsConfig } from '../../src/config/nats-flags.ts';
import type { Logger } from '../../src/common/logger.ts';
import { recoverDirectory } from '../../src/cli/offline/recover-directory.ts';
import { readRecoverySource } from '../../src/cli/offline/recovery-source.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { OneNode } from '../api/one-node.ts';
import { NatsServer } from '../support/nats-server.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const random = new SeededRandom(Date.now());
const subject = 'quorate.events.committed';

interface Scene {
  readonly directory: string;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  readonly config: NatsConfig;
  /** What nodes warned of. */
  readonly warnings: string[];
  readonly node: (name: string, config?: Partial<NatsConfig>) => Promise<OneNode>;
}

async function scene(more = '', login: { readonly user?: string; readonly pass?: string } = {}): Promise<Scene> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-nats-'));
  const broker = await NatsServer.start(directory, more);
  const connection = await connect({ servers: broker.address, ...login });
  const warnings: string[] = [];
  const warn = ({ why }: { readonly why?: string }, message: string): void => {
    // A cluster of one is warned of its disk.
    if (!message.startsWith('A cluster of one')) warnings.push(why ?? message);
  };
  const logger = { info: () => undefined, warn, error: warn } as unknown as Logger;
  const config = { servers: [broker.address], isTls: false, credentials: null, subject, ingest: null };
  const running = new Set<OneNode>();
  onTestFinished(async () => {
    await Promise.all([...running].map(async (one) => one.node.stop()));
    await connection.close();
    await broker.kill();
    rmSync(directory, { recursive: true, force: true });
  });
  const node = async (name: string, changes: Partial<NatsConfig> = {}): Promise<OneNode> => {
    const one = await OneNode.start({ nats: { ...config, ...changes } }, join(directory, name), logger);
    running.add(one);
    const { end } = one;
    one.end = async () => {
      running.delete(one);
      await end.call(one);
    };
    return one;
  };
  return { directory, connection, manager: await jetstreamManager(connection), config, warnings, node };
}

async function send({ url }: OneNode, exports = 1): Promise<void> {
  const client = new QuorateClient({ id: 'n1', url });
  for (let count = 0; count < exports; count += 1)
    expect(await client.export(smallExport(random, { spans: 1 }).body)).toMatchObject({ outcome: 'ok' });
}

/** The traces in the events of a stream, one text for each event. */
async function published({ manager }: Scene, stream = 'EVENTS'): Promise<string[]> {
  const { state } = await manager.streams.info(stream);
  const found: string[] = [];
  for (let seq = Math.max(1, state.first_seq); seq <= state.last_seq; seq += 1) {
    const message = await manager.streams.getMessage(stream, { seq });
    if (message?.header.get('Nats-Msg-Id'))
      found.push(`${message.json<{ data: { traceIds: readonly string[] | null } }>().data.traceIds?.join()}`);
  }
  return found;
}

async function expectOnce(at: Scene, events: number): Promise<void> {
  await eventually(`${events} events`, async () => (await published(at)).length >= events, { timeoutMs: 30_000 });
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  const found = await published(at);
  expect(found).toHaveLength(events);
  expect(new Set(found).size).toBe(events);
}

/** As `quorate recover` does, and the last step of `quorate restore`. */
async function recover(data: string): Promise<void> {
  const reading = await openRealPlatform({ dataDir: data });
  const source = await readRecoverySource(reading.disk, data);
  await recoverDirectory(await openRealPlatform({ dataDir: data }), source);
}

test('two clusters with the same flags: each event is in the stream once, and the log names the other cluster', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e9 });
  const [east, west] = [await at.node('east'), await at.node('west')];
  for (let round = 0; round < 3; round += 1) {
    await send(east);
    await send(west);
    await new Promise((resolve) => setTimeout(resolve, 1_200));
  }
  expect(at.warnings.join()).toMatch(
    /another cluster \([\da-f]{32}\) has published to quorate\.events\.committed.*--nats-subject/,
  );
  await expectOnce(at, 6);
  // They take turns.
  await send(east, 2);
  await expectOnce(at, 8);
  await send(west, 2);
  await expectOnce(at, 10);
});

test('two busy clusters with the same flags: neither stops the other', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e8 });
  const clusters = [await at.node('east'), await at.node('west')];
  let sent = 0;
  // Many on one connection: a node takes 1,024 from one address.
  const each = 50;
  for (const endMs = performance.now() + 16_000; performance.now() < endMs; sent += 2 * each)
    await Promise.all(clusters.map(async (one) => send(one, each)));
  const epochs = new Set<string>();
  const { state } = await at.manager.streams.info('EVENTS');
  const ids: string[] = [];
  for (let seq = 1; seq <= state.last_seq; seq += 1)
    ids.push((await at.manager.streams.getMessage('EVENTS', { seq }))?.header.get('Nats-Msg-Id') ?? '');
  for (const id of ids) epochs.add(id.slice(0, 8));
  expect(epochs.size).toBe(2);
  await expectOnce(at, sent);
});

test('after a recovery, events and exports go on, and no event comes twice', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 1e9 });
  await at.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  const before = await at.node('n1', { ingest: 'otel.spans' });
  await send(before, 3);
  await expectOnce(at, 3);
  await before.end();
  await recover(before.data);
  const after = await at.node('n1', { ingest: 'otel.spans' });
  await jetstream(at.connection).publish('otel.spans', smallExport(random, { spans: 1 }).body);
  await expectOnce(at, 4);
  await send(after);
  await expectOnce(at, 5);
  const consumers = await at.manager.consumers.list('SPANS').next();
  expect(consumers).toHaveLength(1);
});

test('a second cluster on a work queue is told which consumer has it, and takes nothing away', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  await at.manager.consumers.add('SPANS', {
    durable_name: 'mine',
    filter_subject: 'otel.spans',
    ack_policy: 'explicit',
  });
  await at.node('n1', { ingest: 'otel.spans' });
  await eventually('the refusal', async () => /nats consumer rm SPANS mine/.test(at.warnings.join()));
  await at.manager.consumers.delete('SPANS', 'mine');
  await jetstream(at.connection).publish('otel.spans', smallExport(random, { spans: 1 }).body);
  await eventually('an empty stream', async () => (await at.manager.streams.info('SPANS')).state.messages === 0);
});

test('a consumer and its stream can be deleted and made again', async () => {
  const at = await scene();
  const add = async (): Promise<unknown> =>
    at.manager.streams.add({ name: 'SPANS', subjects: ['otel.spans'], retention: RetentionPolicy.Workqueue });
  await add();
  await at.node('n1', { ingest: 'otel.spans' });
  const taken = async (): Promise<void> => {
    await jetstream(at.connection).publish('otel.spans', smallExport(random, { spans: 1 }).body);
    await eventually('an empty stream', async () => (await at.manager.streams.info('SPANS')).state.messages === 0);
  };
  await taken();
  const [info] = await at.manager.consumers.list('SPANS').next();
  await at.manager.consumers.delete('SPANS', info?.name ?? '');
  await taken();
  await at.manager.streams.delete('SPANS');
  await add();
  await taken();
});

test('messages of people who try out the subject, and a purge, cost no event and bring none twice', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], duplicate_window: 3e9 });
  at.connection.publish(subject, 'test');
  const node = await at.node('n1');
  await send(node, 2);
  await expectOnce(at, 2);
  at.connection.publish(subject, 'does it work?');
  await send(node);
  await expectOnce(at, 3);
  await at.manager.streams.purge('EVENTS');
  await send(node);
  await expectOnce(at, 4);
  expect(at.warnings).toEqual([expect.stringContaining('duplicate window')]);
});

test('a stream with short messages gets all events, with less in them', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], max_msg_size: 1_024 });
  const node = await at.node('n1');
  const traces = Array.from({ length: 300 }, () => smallExport(random, { spans: 1 }).body);
  expect(await new QuorateClient({ id: 'n1', url: node.url }).export(Buffer.concat(traces))).toMatchObject({
    outcome: 'ok',
  });
  await send(node);
  await eventually('both events', async () => (await published(at)).length === 2);
  expect((await published(at))[0]).toBe('undefined');
  expect(at.warnings).toEqual([]);
});

test('a busy subject in a full stream does not make a silent cluster publish its log again', async () => {
  const at = await scene();
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'], max_msgs: 5, duplicate_window: 1e8 });
  const [quiet, busy] = [await at.node('quiet'), await at.node('busy', { subject: 'quorate.events.busy' })];
  await send(quiet, 4);
  await expectOnce(at, 4);
  await send(busy, 8);
  await eventually('a full stream', async () => (await at.manager.streams.info('EVENTS')).state.last_seq === 12);
  await send(quiet);
  await eventually('one more', async () => (await at.manager.streams.info('EVENTS')).state.last_seq >= 13);
  await new Promise((resolve) => setTimeout(resolve, 2_500));
  expect((await at.manager.streams.info('EVENTS')).state.last_seq).toBe(13);
});

test('user and password come from a file, which can be corrected while the node runs', async () => {
  const login = { user: 'shipper', pass: 'a:b#c d' };
  const at = await scene('authorization { user: shipper, password: "a:b#c d" }\n', login);
  await at.manager.streams.add({ name: 'EVENTS', subjects: ['quorate.events.>'] });
  const credentials = join(at.directory, 'login');
  writeFileSync(credentials, 'shipper:wrong\n');
  const node = await at.node('n1', { credentials });
  await eventually('the refusal', async () => /NATS does not let this node in/.test(at.warnings.join()));
  writeFileSync(credentials, 'shipper:a:b#c d\n');
  await send(node);
  await expectOnce(at, 1);
});
