/** A leader that is missed for a moment is waited for; one that is missed for longer is told to clients at once. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { type ClusterNode, readyStage, smallExport } from './store-cluster.ts';
import { makeTraceId } from '../store/export-fixtures.ts';

/** What a write and a linearizable read through `node` came to, in the order in which they were answered. */
function askBoth({ opened }: ClusterNode): string[] {
  const answers: string[] = [];
  const note = (what: string) => (error: unknown) => answers.push(`${what}: ${String(error)}`);
  opened.write(smallExport(7)).then(() => answers.push('write: ok'), note('write'));
  opened.read(makeTraceId(7), 'linearizable').then(() => answers.push('read: ok'), note('read'));
  return answers;
}

test('an election is ridden out', async () => {
  const { cluster, leader, followers } = await readyStage(500);
  leader.crash();
  const answers = followers.map(askBoth);
  await cluster.until(() => answers.flat().length === 4);
  expect(answers.flat().toSorted()).toEqual(['read: ok', 'read: ok', 'write: ok', 'write: ok']);
});

test('without a majority clients hear it before the deadline, and later ones at once', async () => {
  const { cluster, leader, followers } = await readyStage(500);
  const [alone, other] = followers;
  leader.crash();
  other.crash();
  const noMajority = [
    expect.stringContaining('no majority of the voters can be reached'),
    expect.stringContaining('no majority of the voters can be reached'),
  ];
  const sentMs = cluster.scheduler.nowMs;
  const waiting = askBoth(alone);
  await cluster.until(() => waiting.length === 2);
  expect(waiting).toEqual(noMajority);
  expect(cluster.scheduler.nowMs - sentMs).toBeGreaterThanOrEqual(limits.leaderlessMs);
  expect(cluster.scheduler.nowMs - sentMs).toBeLessThan(limits.writeDeadlineMs - 1_000);
  expect(alone.opened.admissionError).toMatchObject({ code: 'unavailable' });
  const late = askBoth(alone);
  await cluster.runFor(10);
  expect(late).toEqual(noMajority);

  await cluster.start(other);
  await cluster.until(() => alone.opened.ready);
  expect(alone.opened.admissionError).toBeNull();
  const back = askBoth(alone);
  await cluster.until(() => back.length === 2);
  expect(back.toSorted()).toEqual(['read: ok', 'write: ok']);
});
