/**
 * Which existing consumers of a stream a cluster replaces. `test/system/nats.test.ts` covers this with a real broker.
 */
import { JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import { expect, test } from 'vitest';
import { ensureConsumer } from '../../../src/api/nats/cluster-consumer.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ManualClock } from '../../support/manual-clock.ts';

interface Consumer {
  readonly name: string;
  /** The number of pull requests that are waiting for messages. */
  readonly waiting?: number;
  /** Whether a message is delivered between any two polls. */
  readonly isBusy?: boolean;
}

/**
 * Joins as a cluster that was restored from the owner of `quorate-before`. Returns the stream's consumers afterward.
 */
async function joinStream(
  retention: 'workqueue' | 'interest' | 'limits',
  existing: readonly Consumer[],
): Promise<string[]> {
  const clock = new ManualClock();
  const consumers = new Map(existing.map((consumer) => [consumer.name, consumer]));
  let delivered = 0;
  const toConsumerInfo = ({ name, waiting = 0, isBusy = false }: Consumer) => {
    delivered += isBusy ? 1 : 0;
    return { name, config: {}, num_waiting: waiting, delivered: { consumer_seq: delivered } };
  };
  const manager = {
    streams: { info: async () => ({ config: { retention } }) },
    consumers: {
      add: async (_: string, { durable_name: name }: { readonly durable_name: string }) => {
        const hasConflict =
          retention === 'workqueue' && [...consumers.keys()].some((existingName) => existingName !== name);
        if (hasConflict)
          throw new JetStreamApiError({ code: 400, err_code: 10_100, description: 'filtered consumer not unique' });
        consumers.set(name, { name });
      },
      list: async function* () {
        yield* [...consumers.values()].map(toConsumerInfo);
      },
      info: async (_: string, name: string) => toConsumerInfo(consumers.get(name) as Consumer),
      delete: async (_: string, name: string) => consumers.delete(name),
    },
  } as unknown as JetStreamManager;
  const events = { listAncestors: async () => new Map([['before', asIndex(5)]]) };
  let isSettled = false;
  const joined = ensureConsumer(
    manager,
    'SPANS',
    { events, clock, activeConsumers: new Set() },
    { durable_name: 'quorate-own' },
  ).finally(() => (isSettled = true));
  joined.catch(() => undefined);
  while (!isSettled) {
    await new Promise(setImmediate);
    clock.advance(250);
  }
  await joined;
  return [...consumers.keys()];
}

test.each(['workqueue', 'interest'] as const)(
  '%s: deletes the idle consumer of the cluster that this one was restored from',
  async (retention) => {
    expect(await joinStream(retention, [{ name: 'quorate-before' }])).toEqual(['quorate-own']);
  },
);

test.each([{ waiting: 1 }, { isBusy: true }])(
  'keeps the consumer of the original cluster if it is still active (%j)',
  async (activity) => {
    const ancestor = { name: 'quorate-before', ...activity };
    await expect(joinStream('workqueue', [ancestor])).rejects.toThrow(
      /still consuming exports from stream SPANS: .*--nats-ingest/,
    );
    expect(await joinStream('interest', [ancestor])).toEqual(['quorate-before', 'quorate-own']);
  },
);

test('never deletes the consumers of unrelated clusters', async () => {
  const unrelated = { name: 'quorate-other' };
  await expect(joinStream('workqueue', [unrelated])).rejects.toThrow(
    /\(quorate-other\).*nats consumer rm SPANS quorate-other$/,
  );
  expect(await joinStream('interest', [unrelated])).toEqual(['quorate-other', 'quorate-own']);
  expect(await joinStream('limits', [unrelated, { name: 'quorate-before' }])).toHaveLength(3);
});
