/** Which consumers of a stream a cluster replaces. `test/system/nats.test.ts` does the same with a real broker. */
import { JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import { expect, test } from 'vitest';
import { ensureConsumer } from '../../../src/api/nats/cluster-consumer.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ManualClock } from '../../support/manual-clock.ts';

interface Consumer {
  readonly name: string;
  /** Requests of nodes that wait for messages. */
  readonly waiting?: number;
  /** Its nodes are given a message between two looks. */
  readonly isBusy?: boolean;
}

/** This cluster was restored from `quorate-before`. Resolves with the consumers that the stream then has. */
async function join(retention: 'workqueue' | 'interest' | 'limits', others: readonly Consumer[]): Promise<string[]> {
  const clock = new ManualClock();
  const consumers = new Map(others.map((one) => [one.name, one]));
  let delivered = 0;
  const infoOf = ({ name, waiting = 0, isBusy = false }: Consumer) => {
    delivered += isBusy ? 1 : 0;
    return { name, config: {}, num_waiting: waiting, delivered: { consumer_seq: delivered } };
  };
  const manager = {
    streams: { info: async () => ({ config: { retention } }) },
    consumers: {
      add: async (_: string, { durable_name: name }: { readonly durable_name: string }) => {
        const isTaken = retention === 'workqueue' && [...consumers.keys()].some((one) => one !== name);
        if (isTaken)
          throw new JetStreamApiError({ code: 400, err_code: 10_100, description: 'filtered consumer not unique' });
        consumers.set(name, { name });
      },
      list: async function* () {
        yield* [...consumers.values()].map(infoOf);
      },
      info: async (_: string, name: string) => infoOf(consumers.get(name) as Consumer),
      delete: async (_: string, name: string) => consumers.delete(name),
    },
  } as unknown as JetStreamManager;
  const events = { listAncestors: async () => new Map([['before', asIndex(5)]]) };
  let isOver = false;
  const joining = ensureConsumer(
    manager,
    'SPANS',
    { events, clock, activeConsumers: new Set() },
    { durable_name: 'quorate-own' },
  ).finally(() => (isOver = true));
  joining.catch(() => undefined);
  while (!isOver) {
    await new Promise(setImmediate);
    clock.pass(250);
  }
  await joining;
  return [...consumers.keys()];
}

test.each(['workqueue', 'interest'] as const)('%s: the consumer from before the restore goes', async (retention) => {
  expect(await join(retention, [{ name: 'quorate-before' }])).toEqual(['quorate-own']);
});

test.each([{ waiting: 1 }, { isBusy: true }])(
  'the cluster from before the restore is alive (%j), and keeps its consumer',
  async (signs) => {
    const before = { name: 'quorate-before', ...signs };
    await expect(join('workqueue', [before])).rejects.toThrow(
      /takes exports from the stream SPANS, too: .*--nats-ingest/,
    );
    expect(await join('interest', [before])).toEqual(['quorate-before', 'quorate-own']);
  },
);

test('the consumers of others stay', async () => {
  const other = { name: 'quorate-other' };
  await expect(join('workqueue', [other])).rejects.toThrow(/\(quorate-other\).*nats consumer rm SPANS quorate-other$/);
  expect(await join('interest', [other])).toEqual(['quorate-other', 'quorate-own']);
  expect(await join('limits', [other, { name: 'quorate-before' }])).toHaveLength(3);
});
