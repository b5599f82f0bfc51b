/** An append carries either all of its entries in order, or is not sent (bug e14 in test/raft/known-bugs.ts). */
import { expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import type { AppendRange } from '../../../src/raft/message.ts';
import { Progress } from '../../../src/raft/progress.ts';
import type { Raft } from '../../../src/raft/raft.ts';
import { asBootId, asIndex, asReplicaId, asTerm, type Entry, type ReplicaId } from '../../../src/raft/types.ts';
import { AppendSender } from '../../../src/replication/replica/append-sender.ts';
import { completedDelivery, type Delivery } from '../../../src/replication/transport/delivery.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { makeChain } from '../../store/entry-fixtures.ts';

const entries = makeChain(6);
const peer = asReplicaId('n2#b');

/** A sender whose log reads are completed by the test. */
class Fixture {
  isLinkFull = false;
  delivery = completedDelivery;
  repairError: QuorateError | null = null;
  readonly sent: string[] = [];
  readonly failed: string[] = [];
  readonly channels: (string | undefined)[] = [];
  readonly progress = new Progress(asIndex(1), 1, { maxMessages: 8, maxBytes: 1_000 });
  readonly core = {
    progress: new Map([[peer, this.progress]]),
    role: 'leader' as Raft['role'],
    term: asTerm(1),
    reportUnreachable: (to: ReplicaId) => void this.failed.push(to),
  };
  /** Callbacks that complete the pending reads, oldest first. */
  readonly reads: ((result: readonly Entry[] | Error) => void)[] = [];
  readonly sender = new AppendSender({
    log: { getCachedEntries: () => null },
    logReader: {
      tryReadRange: () =>
        new Promise((resolve, reject) => {
          this.reads.push((result) => (result instanceof Error ? reject(result) : resolve([...result])));
        }),
      getRepairError: () => this.repairError,
    },
    logger: silentLogger,
    core: this.core,
    appendWatcher: { onSent: () => undefined },
    link: new PeerLink({
      trackBulk: () => this.delivery,
      send: (_, channel, message) => {
        if (this.isLinkFull) return false;
        this.channels.push(channel);
        if (message.kind !== 'raft' || message.message.type !== 'append') throw new Error('not an append');
        const { previousIndex, entries: sent } = message.message;
        return this.sent.push(`after ${previousIndex}: ${sent.map(({ index }) => index).join(' ')}`) > 0;
      },
    }),
  });

  send(previous: number, last: number): void {
    const range: AppendRange = {
      type: 'append',
      from: asReplicaId('n1#a'),
      to: peer,
      term: asTerm(1),
      boot: asBootId('a'),
      session: 1,
      previousIndex: asIndex(previous),
      previousTerm: asTerm(previous === 0 ? 0 : 1),
      lastIndex: asIndex(last),
      commit: asIndex(0),
    };
    this.sender.send(range);
  }

  /** Completes the oldest pending read. */
  async completeRead(result: readonly Entry[] | Error): Promise<void> {
    await nextTurn();
    const read = this.reads.shift();
    if (read === undefined) throw new Error('no read is pending');
    read(result);
    await nextTurn();
  }
}

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('sends nothing and reports the follower unreachable if an entry cannot be read', async () => {
  const fixture = new Fixture();
  fixture.send(2, 4);
  await fixture.completeRead(new CorruptEntryError(asIndex(3), 'checksum mismatch'));
  expect(fixture).toMatchObject({ sent: [], failed: [peer] });
});

test('sends entries in request order, split into as many appends as needed', async () => {
  const fixture = new Fixture();
  fixture.send(0, 4);
  fixture.send(4, 6);
  await fixture.completeRead(entries.slice(0, 2));
  await fixture.completeRead(entries.slice(2, 4));
  await fixture.completeRead(entries.slice(4, 6));
  expect(fixture.sent).toEqual(['after 0: 1 2', 'after 2: 3 4', 'after 4: 5 6']);
});

test('sends nothing if the log returns entries that do not follow the previous index', async () => {
  const fixture = new Fixture();
  fixture.send(1, 3);
  await fixture.completeRead(entries.slice(0, 2));
  expect(fixture).toMatchObject({ sent: [], failed: [peer] });
});

test('sends nothing if leadership is lost during the read', async () => {
  const fixture = new Fixture();
  fixture.send(0, 2);
  await nextTurn();
  fixture.core.role = 'follower';
  await fixture.completeRead(entries.slice(0, 2));
  expect(fixture).toMatchObject({ sent: [], failed: [] });
});

test('pauses while the send queue is full, and resumes without a gap', async () => {
  const fixture = new Fixture();
  fixture.send(0, 4);
  fixture.send(4, 6);
  await fixture.completeRead(entries.slice(0, 2));
  fixture.isLinkFull = true;
  await fixture.completeRead(entries.slice(2, 4));
  expect(fixture.reads).toHaveLength(0);
  fixture.isLinkFull = false;
  fixture.send(6, 6);
  await fixture.completeRead(entries.slice(2, 4));
  await fixture.completeRead(entries.slice(4, 6));
  expect(fixture.sent).toEqual(['after 0: 1 2', 'after 2: 3 4', 'after 4: 5 6', 'after 6: ']);
});

test('a retransmission replaces the unsent ranges, but does not cancel the read in progress', async () => {
  const fixture = new Fixture();
  fixture.send(0, 4);
  fixture.send(4, 6);
  for (let probe = 0; probe < 100; probe++) fixture.send(0, 2);
  await fixture.completeRead(entries.slice(0, 2));
  await fixture.completeRead(entries.slice(0, 2));
  expect(fixture.sent).toEqual(['after 0: 1 2', 'after 0: 1 2']);
  expect(fixture.reads).toHaveLength(0);
});

test('an empty append cannot overtake the appends in flight', () => {
  const fixture = new Fixture();
  fixture.send(0, 0);
  fixture.progress.onAppendAccepted(asIndex(0));
  fixture.progress.onAppendSent(asIndex(2), 100);
  fixture.send(2, 2);
  expect(fixture.channels).toEqual(['control', 'bulk']);
});

test('an empty append follows the messages in transit, and is not repeated while it is in transit itself', () => {
  const fixture = new Fixture();
  const delivery = { state: 'in-transit' as Delivery['state'], unconfirmedBytes: 1 };
  fixture.delivery = delivery;
  for (let repeat = 0; repeat < 3; repeat += 1) fixture.send(2, 2);
  expect(fixture.channels).toEqual(['bulk']);
  delivery.state = 'delivered';
  fixture.send(2, 2);
  expect(fixture.channels).toEqual(['bulk', 'control']);
});

test('resumes at an entry that was being repaired, without sending earlier entries again', async () => {
  const fixture = new Fixture();
  fixture.repairError = new QuorateError('unavailable', 'being repaired');
  fixture.send(0, 4);
  await fixture.completeRead(entries.slice(0, 2));
  await fixture.completeRead(new CorruptEntryError(asIndex(3), 'checksum mismatch'));
  fixture.send(4, 4);
  await fixture.completeRead(entries.slice(2, 4));
  expect(fixture).toMatchObject({ sent: ['after 0: 1 2', 'after 2: 3 4', 'after 4: '], failed: [] });
});
