/**
 * The log index from which a cluster resumes publishing events, depending on the contents of the NATS stream.
 * `test/system/nats.test.ts` covers this with a real broker.
 */
import type { JetStreamManager } from '@nats-io/jetstream';
import { expect, test } from 'vitest';
import { otherClustersHeader, SubjectReader } from '../../../src/api/nats/stream-end.ts';
import { TurnScheduler, turnDurationMs } from '../../../src/api/nats/turn-scheduler.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const subject = 'quorate.events.committed';
/**
 * An event ID has the form `EPOCH-INDEX`, where the epoch identifies a cluster. This cluster was restored from its
 * ancestor, and they share the log up to index 50.
 */
const [ownEpoch, ancestorEpoch, otherEpoch] = ['aaaaaaaa', 'bbbbbbbb', 'cccccccc'];
/** Where publishing starts if the stream has no event of this cluster or its ancestor. */
const initialIndex = 7;

interface Message {
  readonly id?: string;
  /** The header that lists the last event ID of each other cluster. Release 0.3.0 does not send it. */
  readonly otherClusters?: string;
  readonly subject?: string;
}

/** Creates a reader of a fake stream that holds `messages`, numbered from 1. */
function setUp(messages: readonly Message[], config: object = {}) {
  const clock = new ManualClock();
  const requestedTimesMs: number[] = [];
  const toStoredMessages = (contents: readonly Message[]) =>
    contents.map((message, index) => ({
      seq: index + 1,
      subject: message.subject ?? subject,
      header: { get: (name: string) => (name === otherClustersHeader ? message.otherClusters : message.id) ?? '' },
      string: () => `{"source":"/clusters/cluster-${message.id}"}`,
      time: new Date(1_000 * (index + 1)),
    }));
  let stored = toStoredMessages(messages);
  const manager = {
    streams: {
      find: async () => 'EVENTS',
      info: async () => ({
        config: {
          name: 'EVENTS',
          retention: 'limits',
          max_age: 0,
          max_msgs: -1,
          max_bytes: -1,
          max_msg_size: -1,
          ...config,
        },
        state: { first_seq: 1, messages: stored.length, bytes: stored.length },
      }),
      getMessage: async (_: string, query: { readonly seq?: number }) =>
        (query.seq === undefined ? stored.findLast((message) => message.subject === subject) : stored[query.seq - 1]) ??
        null,
    },
  } as unknown as JetStreamManager;
  const events = {
    parseId: (id: string) => (id.startsWith(ownEpoch) ? asIndex(Number(id.split('-')[1])) : null),
    listAncestors: async () => new Map([[ancestorEpoch, asIndex(50)]]),
    findIndexBefore: async (timeMs: number) => {
      requestedTimesMs.push(timeMs);
      return asIndex(initialIndex);
    },
  };
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const scheduler = new TurnScheduler({ clock, logger, subject });
  const reader = new SubjectReader({ events, subject, clock, scheduler });
  const recreateStream = (contents: readonly Message[]): void => void (stored = toStoredMessages(contents));
  return { clock, requestedTimesMs, warnings, scheduler, recreateStream, findEnd: async () => reader.findEnd(manager) };
}

test.each<
  [string, readonly Message[], { readonly position: number; readonly sequence: number; readonly otherClusters: string }]
>([
  ['an empty stream', [], { position: initialIndex, sequence: 0, otherClusters: 'none' }],
  ['its own event', [{ id: `${ownEpoch}-20` }], { position: 20, sequence: 1, otherClusters: 'none' }],
  ['a manual test message', [{}], { position: initialIndex, sequence: 1, otherClusters: 'none' }],
  [
    'manual test messages that follow an event',
    [{ id: `${ownEpoch}-20` }, {}, { id: 'x' }],
    { position: 20, sequence: 3, otherClusters: 'none' },
  ],
  [
    'events of other clusters on other subjects',
    [{ id: `${otherEpoch}-9`, subject: 'x' }],
    { position: initialIndex, sequence: 0, otherClusters: 'none' },
  ],
])('resumes immediately after %s', async (_, messages, expected) => {
  expect(await setUp(messages).findEnd()).toMatchObject(expected);
});

test.each<[string, readonly Message[], { readonly position: number; readonly otherClusters: string }]>([
  ['an unknown cluster', [{ id: `${otherEpoch}-9` }], { position: initialIndex, otherClusters: `${otherEpoch}-9` }],
  [
    'a cluster that recorded the position of this one',
    [{ id: `${otherEpoch}-9`, otherClusters: `${ownEpoch}-20,${ancestorEpoch}-3` }],
    { position: 20, otherClusters: `${otherEpoch}-9,${ancestorEpoch}-3` },
  ],
  [
    'a 0.3.0 cluster, which records no positions',
    [{ id: `${ownEpoch}-20` }, { id: `${otherEpoch}-8` }, { id: `${otherEpoch}-9` }],
    { position: 20, otherClusters: `${otherEpoch}-9` },
  ],
  [
    'its ancestor, which was behind the restore point',
    [{ id: `${ancestorEpoch}-40` }],
    { position: 40, otherClusters: `${ancestorEpoch}-40` },
  ],
  [
    'its ancestor, which was past the restore point',
    [{ id: `${ancestorEpoch}-90` }],
    { position: 50, otherClusters: `${ancestorEpoch}-90` },
  ],
])('waits for its turn after an event from %s', async (_, messages, expected) => {
  const { clock, findEnd } = setUp(messages);
  expect(await findEnd()).toBeNull();
  clock.advance(turnDurationMs - 1);
  expect(await findEnd()).toBeNull();
  clock.advance(1);
  expect(await findEnd()).toMatchObject(expected);
});

test.each<[Message, number, number]>([
  [{ id: `${ownEpoch}-20.8` }, 19, 8],
  [{ id: `${otherEpoch}-9.3`, otherClusters: `${ownEpoch}-20.8,${ancestorEpoch}-20.4` }, 19, 8],
  [{ id: `${ancestorEpoch}-50.8` }, 49, 8],
  [{ id: `${ancestorEpoch}-51.8` }, 50, 0],
])('the part %j of a split event leads to position %d and offset %d', async (message, position, offset) => {
  const { clock, findEnd } = setUp([message]);
  await findEnd();
  clock.advance(turnDurationMs);
  expect(await findEnd()).toMatchObject({ position, offset });
});

test("publishes no events older than the contents of a full stream, so that clusters do not evict each other's events", async () => {
  const foreignMessages = [
    { id: `${otherEpoch}-8`, subject: 'x' },
    { id: `${otherEpoch}-9`, subject: 'x' },
  ];
  const full = setUp(foreignMessages, { max_msgs: 2 });
  await full.findEnd();
  expect(full.requestedTimesMs).toEqual([1_000]);
  const notFull = setUp(foreignMessages, { max_msgs: 3 });
  await notFull.findEnd();
  expect(notFull.requestedTimesMs).toEqual([0]);
});

test("reports the stream's maximum message size", async () => {
  expect(await setUp([], { max_msg_size: 4_096 }).findEnd()).toMatchObject({ maxMessageBytes: 4_096 });
  expect(await setUp([]).findEnd()).toMatchObject({ maxMessageBytes: Infinity });
});

test('finds its own events among those of a 0.3.0 cluster after the stream is recreated', async () => {
  const { clock, scheduler, recreateStream, findEnd } = setUp(
    Array.from({ length: 9 }, (_, index) => ({ id: `${otherEpoch}-${index}` })),
  );
  await findEnd();
  clock.advance(turnDurationMs * 4);
  expect(await findEnd()).toMatchObject({ position: initialIndex });
  scheduler.recordPublish();
  recreateStream([]);
  expect(await findEnd()).toMatchObject({ position: initialIndex, sequence: 0 });
  recreateStream([{ id: `${ownEpoch}-20` }, { id: `${otherEpoch}-10` }]);
  await findEnd();
  clock.advance(turnDurationMs * 4);
  expect(await findEnd()).toMatchObject({ position: 20 });
});
