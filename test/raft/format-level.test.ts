/**
 * The format level is the cluster-wide version of the entry and message formats. A *raise* is a log entry that
 * increases it. Tests when a raise takes effect, and how truncation undoes it (rule B4 in docs/protocol.md).
 *
 * Cited invariants are in test/sim/invariants.ts.
 */
import { expect, test } from 'vitest';
import { asHash, asReplicaId } from '../../src/raft/types.ts';
import { encodeMode } from '../../src/store/log/log-metadata.ts';
import { createDisk } from './test-replica.ts';
import { SmallCluster } from './small-cluster.ts';

/** Creates three replicas that were bootstrapped at level 1, with replica 1 as the leader. */
function createCluster(): SmallCluster {
  const cluster = new SmallCluster([1, 2, 3].map(() => ({ ...createDisk({}), formatLevel: 1 })));
  expect(cluster.campaign(1)).toBe(true);
  cluster.tick();
  cluster.stabilize();
  return cluster;
}

const getLevels = (cluster: SmallCluster): number[] => cluster.replicas.map(({ raft }) => raft.formatLevel);
const addLearner = { kind: 'add', replica: asReplicaId('4'), replaces: null, addresses: {} } as const;

test('a raise takes effect on each replica once committed, and blocks membership changes until then', () => {
  const cluster = createCluster();
  const leader = cluster.at(1);
  expect(cluster.at(2).raiseFormatLevel(2)).toBe('not-leader');
  expect(leader.raiseFormatLevel(2)).toBe('appended');
  expect(getLevels(cluster)).toEqual([1, 1, 1]);
  expect(leader.raft.formatLevelWritten).toBe(2);
  // One change at a time: a member that joined now would not have been checked for the new level.
  expect([leader.raiseFormatLevel(2), leader.changeConfiguration(addLearner, null).outcome]).toEqual(['busy', 'busy']);
  cluster.stabilize();
  expect(getLevels(cluster)).toEqual([2, 2, 2]);
  expect(leader.changeConfiguration(addLearner, null).outcome).toBe('appended');
});

test('a leader appends no entry of a newer kind before the raise to its level is committed (invariant U2)', () => {
  const cluster = createCluster();
  const leader = cluster.at(1);
  const modeSwitch = { kind: 'mode', payload: encodeMode(1), payloadHash: asHash('00000001') } as const;
  expect(() => leader.raft.propose([modeSwitch])).toThrow('cannot append a mode entry at format level 1');
  leader.raiseFormatLevel(2);
  expect(() => leader.raft.propose([modeSwitch])).toThrow('cannot append a mode entry at format level 1');
  cluster.stabilize();
  expect(leader.raft.propose([modeSwitch])).toBe('appended');
});

test('the next leader discards an uncommitted raise, but the old leader still records that it wrote the higher level', () => {
  const cluster = createCluster();
  cluster.setDisconnected(2, 3);
  cluster.at(1).raiseFormatLevel(2);
  cluster.deliverRound();
  expect(getLevels(cluster)).toEqual([1, 1, 1]);
  cluster.setDisconnected(1);
  cluster.tick(3);
  expect(cluster.campaign(2)).toBe(true);
  cluster.setDisconnected();
  cluster.at(2).propose('a');
  cluster.tick();
  cluster.stabilize();
  expect(getLevels(cluster)).toEqual([1, 1, 1]);
  expect(cluster.replicas.map(({ raft }) => raft.formatLevelWritten)).toEqual([2, 1, 1]);
  // The level can still be raised afterward.
  expect(cluster.at(2).raiseFormatLevel(2)).toBe('appended');
  cluster.stabilize();
  expect(getLevels(cluster)).toEqual([2, 2, 2]);
});

test('the next leader commits a raise that a majority holds, and uses the lower level until then', () => {
  const cluster = createCluster();
  const [oldLeader, newLeader] = [cluster.at(1), cluster.at(2)];
  oldLeader.raiseFormatLevel(2);
  oldLeader.persistLog();
  // Replica 2 receives the raise, but the leader fails before the reply arrives.
  const sent = oldLeader.takeOutput().sent.map(({ message }) => message);
  for (const message of sent) if (message.to === newLeader.id) newLeader.step(message);
  newLeader.persistLog();
  newLeader.takeOutput();
  cluster.setDisconnected(1);
  cluster.tick(3);
  newLeader.campaign();
  expect(newLeader.raft.formatLevel).toBe(1);
  expect(newLeader.raiseFormatLevel(2)).toBe('not-leader');
  cluster.stabilize();
  expect([newLeader.raft.role, newLeader.raft.formatLevel, cluster.at(3).raft.formatLevel]).toEqual(['leader', 2, 2]);
});

test('an uncommitted raise that is found after a restart takes effect only once it is committed', () => {
  const cluster = createCluster();
  cluster.setDisconnected(2, 3);
  cluster.at(1).raiseFormatLevel(2);
  cluster.deliverRound();
  cluster.at(1).crash();
  cluster.at(1).restart();
  expect([cluster.at(1).raft.formatLevel, cluster.at(1).raft.formatLevelWritten]).toEqual([1, 2]);
  cluster.setDisconnected();
  cluster.tick(3);
  expect(cluster.campaign(1)).toBe(true);
  expect(getLevels(cluster).slice(0, 1)).toEqual([2]);
});
