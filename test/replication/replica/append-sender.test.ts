/** Appends get their entries from the log: all of them in order, or nothing (bug e14). */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { AppendSender } from '../../../src/replication/replica/append-sender.ts';
import type { AppendRange } from '../../../src/raft/message.ts';
import type { Raft } from '../../../src/raft/raft.ts';
import { asBootId, asIndex, asReplicaId, asTerm, type Entry, type ReplicaId } from '../../../src/raft/types.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { makeChain } from '../../store/entry-fixtures.ts';

const entries = makeChain(6);
const peer = asReplicaId('n2#b');

/** What the log is asked for and what it gives, by hand. */
class Stage {
  readonly sent: string[] = [];
  readonly failed: string[] = [];
  readonly core = {
    role: 'leader' as Raft['role'],
    term: asTerm(1),
    reportUnreachable: (to: ReplicaId) => void this.failed.push(to),
  };
  /** The answers of the disk, in the order of the questions. */
  readonly reads: ((answer: readonly Entry[] | Error) => void)[] = [];
  readonly sender = new AppendSender({
    log: { getCached: () => null },
    entries: {
      tryReadRange: () =>
        new Promise((resolve, reject) => {
          this.reads.push((answer) => (answer instanceof Error ? reject(answer) : resolve([...answer])));
        }),
      getRepairError: () => null,
    },
    logger: silentLogger,
    core: this.core,
    link: {
      send: (_, message) => {
        if (message.kind !== 'raft' || message.message.type !== 'append') throw new Error('not an append');
        const { previousIndex, entries: sent } = message.message;
        return this.sent.push(`after ${previousIndex}: ${sent.map(({ index }) => index).join(' ')}`) > 0;
      },
    },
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

  /** The disk answers the question that is open. */
  async answer(answer: readonly Entry[] | Error): Promise<void> {
    await turn();
    const read = this.reads.shift();
    if (read === undefined) throw new Error('nothing is asked');
    read(answer);
    await turn();
  }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('an entry that cannot be read: nothing is sent in its place, and the follower is asked again later', async () => {
  const stage = new Stage();
  stage.send(2, 4);
  await stage.answer(new CorruptEntryError(asIndex(3), 'its bytes are others'));
  expect(stage).toMatchObject({ sent: [], failed: [peer] });
});

test('entries leave in the order they were asked for, in as many appends as they need', async () => {
  const stage = new Stage();
  stage.send(0, 4);
  stage.send(4, 6);
  await stage.answer(entries.slice(0, 2));
  await stage.answer(entries.slice(2, 4));
  await stage.answer(entries.slice(4, 6));
  expect(stage.sent).toEqual(['after 0: 1 2', 'after 2: 3 4', 'after 4: 5 6']);
});

test('a log that gives others than those that follow: nothing is sent', async () => {
  const stage = new Stage();
  stage.send(1, 3);
  await stage.answer(entries.slice(0, 2));
  expect(stage).toMatchObject({ sent: [], failed: [peer] });
});

test('whoever leads no more when they have been read sends nothing', async () => {
  const stage = new Stage();
  stage.send(0, 2);
  await turn();
  stage.core.role = 'follower';
  await stage.answer(entries.slice(0, 2));
  expect(stage).toMatchObject({ sent: [], failed: [] });
});
