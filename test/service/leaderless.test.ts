/** Requests wait through a brief loss of the leader. After a longer one, they fail immediately. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { type ClusterNode, startReadyCluster, createSingleSpanExport } from './store-cluster.ts';
import { makeTraceId } from '../store/export-fixtures.ts';

/**
 * Starts a write and a linearizable read on a node. Their outcomes are added to the returned array as they complete.
 */
function startWriteAndRead({ runningStore }: ClusterNode): string[] {
  const outcomes: string[] = [];
  const recordError = (operation: string) => (error: unknown) => outcomes.push(`${operation}: ${String(error)}`);
  runningStore.write(createSingleSpanExport(7)).then(() => outcomes.push('write: ok'), recordError('write'));
  runningStore.read(makeTraceId(7), 'linearizable').then(() => outcomes.push('read: ok'), recordError('read'));
  return outcomes;
}

test('completes requests that arrive during an election', async () => {
  const { cluster, leader, followers } = await startReadyCluster(500);
  leader.crash();
  const outcomes = followers.map(startWriteAndRead);
  await cluster.runUntil(() => outcomes.flat().length === 4);
  expect(outcomes.flat().toSorted()).toEqual(['read: ok', 'read: ok', 'write: ok', 'write: ok']);
});

test('without a quorum, fails pending requests before their deadline and new ones immediately', async () => {
  const { cluster, leader, followers } = await startReadyCluster(500);
  const [survivor, otherFollower] = followers;
  leader.crash();
  otherFollower.crash();
  const noMajority = [
    expect.stringContaining('no quorum is reachable'),
    expect.stringContaining('no quorum is reachable'),
  ];
  const sentMs = cluster.scheduler.nowMs;
  const waiting = startWriteAndRead(survivor);
  await cluster.runUntil(() => waiting.length === 2);
  expect(waiting).toEqual(noMajority);
  expect(cluster.scheduler.nowMs - sentMs).toBeGreaterThanOrEqual(limits.leaderlessMs);
  expect(cluster.scheduler.nowMs - sentMs).toBeLessThan(limits.writeDeadlineMs - 1_000);
  expect(survivor.runningStore.getAdmissionError()).toMatchObject({ code: 'unavailable' });
  const late = startWriteAndRead(survivor);
  await cluster.runFor(10);
  expect(late).toEqual(noMajority);

  await cluster.start(otherFollower);
  await cluster.runUntil(() => survivor.runningStore.ready);
  expect(survivor.runningStore.getAdmissionError()).toBeNull();
  const afterRecovery = startWriteAndRead(survivor);
  await cluster.runUntil(() => afterRecovery.length === 2);
  expect(afterRecovery.toSorted()).toEqual(['read: ok', 'write: ok']);
});
