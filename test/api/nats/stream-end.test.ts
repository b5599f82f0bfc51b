/** Where a cluster goes on in a stream, by what is in it. `test/system/nats.test.ts` does the same with a real broker. */
import type { JetStreamManager } from '@nats-io/jetstream';
import { expect, test } from 'vitest';
import { othersHeader, SubjectReader } from '../../../src/api/nats/stream-end.ts';
import { TurnScheduler, turnMs } from '../../../src/api/nats/turn-scheduler.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const subject = 'quorate.events.committed';
/** Epochs of clusters. `before` is the one from which `own` was restored: both share the log up to 50. */
const [own, before, other] = ['aaaaaaaa', 'bbbbbbbb', 'cccccccc'];
const beginning = 7;

interface Message {
  readonly id?: string;
  readonly others?: string;
  readonly subject?: string;
}

/** The stream has these messages, the first with number 1. */
function reading(messages: readonly Message[], config: object = {}) {
  const clock = new ManualClock();
  const asked: number[] = [];
  const storing = (all: readonly Message[]) =>
    all.map((message, at) => ({
      seq: at + 1,
      subject: message.subject ?? subject,
      header: { get: (name: string) => (name === othersHeader ? message.others : message.id) ?? '' },
      string: () => `{"source":"/clusters/cluster-${message.id}"}`,
      time: new Date(1_000 * (at + 1)),
    }));
  let stored = storing(messages);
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
        (query.seq === undefined ? stored.findLast((one) => one.subject === subject) : stored[query.seq - 1]) ?? null,
    },
  } as unknown as JetStreamManager;
  const events = {
    parseId: (id: string) => (id.startsWith(own) ? asIndex(Number(id.split('-')[1])) : null),
    listAncestors: async () => new Map([[before, asIndex(50)]]),
    findIndexBefore: async (timeMs: number) => {
      asked.push(timeMs);
      return asIndex(beginning);
    },
  };
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const scheduler = new TurnScheduler({ clock, logger, subject });
  const reader = new SubjectReader({ events, subject, clock, scheduler });
  const makeAgain = (all: readonly Message[]): void => void (stored = storing(all));
  return { clock, asked, warnings, turns: scheduler, makeAgain, end: async () => reader.findEnd(manager) };
}

test.each<
  [string, readonly Message[], { readonly position: number; readonly sequence: number; readonly others: string }]
>([
  ['an empty stream', [], { position: beginning, sequence: 0, others: 'none' }],
  ['its own event', [{ id: `${own}-20` }], { position: 20, sequence: 1, others: 'none' }],
  ['a message of a person who tries out the subject', [{}], { position: beginning, sequence: 1, others: 'none' }],
  [
    'such messages after an event',
    [{ id: `${own}-20` }, {}, { id: 'x' }],
    { position: 20, sequence: 3, others: 'none' },
  ],
  [
    'events of others on other subjects',
    [{ id: `${other}-9`, subject: 'x' }],
    { position: beginning, sequence: 0, others: 'none' },
  ],
])('goes on at once after %s', async (_, messages, expected) => {
  expect(await reading(messages).end()).toMatchObject(expected);
});

test.each<[string, readonly Message[], { readonly position: number; readonly others: string }]>([
  ['a cluster that it never met', [{ id: `${other}-9` }], { position: beginning, others: `${other}-9` }],
  [
    'a cluster that knows where this one was',
    [{ id: `${other}-9`, others: `${own}-20,${before}-3` }],
    { position: 20, others: `${other}-9,${before}-3` },
  ],
  [
    'a cluster of version 0.3.0, which does not say where this one was',
    [{ id: `${own}-20` }, { id: `${other}-8` }, { id: `${other}-9` }],
    { position: 20, others: `${other}-9` },
  ],
  ['the one that it continues, which was behind', [{ id: `${before}-40` }], { position: 40, others: `${before}-40` }],
  ['the one that it continues, which had more', [{ id: `${before}-90` }], { position: 50, others: `${before}-90` }],
])('waits for its turn after %s', async (_, messages, expected) => {
  const { clock, end } = reading(messages);
  expect(await end()).toBeNull();
  clock.pass(turnMs - 1);
  expect(await end()).toBeNull();
  clock.pass(1);
  expect(await end()).toMatchObject(expected);
});

test('a full stream gets no events that are older than those in it, or the log of each cluster would push out the others', async () => {
  const busy = [
    { id: `${other}-8`, subject: 'x' },
    { id: `${other}-9`, subject: 'x' },
  ];
  const full = reading(busy, { max_msgs: 2 });
  await full.end();
  expect(full.asked).toEqual([1_000]);
  const roomy = reading(busy, { max_msgs: 3 });
  await roomy.end();
  expect(roomy.asked).toEqual([0]);
});

test('the stream says how long a message may be', async () => {
  expect(await reading([], { max_msg_size: 4_096 }).end()).toMatchObject({ maxMessageBytes: 4_096 });
  expect(await reading([]).end()).toMatchObject({ maxMessageBytes: Infinity });
});

test('in a stream that was made again, its own events are found beside those of version 0.3.0', async () => {
  const { clock, turns, makeAgain, end } = reading(Array.from({ length: 9 }, (_, at) => ({ id: `${other}-${at}` })));
  await end();
  clock.pass(turnMs * 4);
  expect(await end()).toMatchObject({ position: beginning });
  turns.recordPublish();
  makeAgain([]);
  expect(await end()).toMatchObject({ position: beginning, sequence: 0 });
  makeAgain([{ id: `${own}-20` }, { id: `${other}-10` }]);
  await end();
  clock.pass(turnMs * 4);
  expect(await end()).toMatchObject({ position: 20 });
});
