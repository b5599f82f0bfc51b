import { expect, test } from 'vitest';
import type { Raft } from '../../../src/raft/raft.ts';
import { asIndex, type ReplicaId } from '../../../src/raft/types.ts';
import { FollowerLagTracker } from '../../../src/replication/replica/follower-lag.ts';
import { ManualClock } from '../../support/manual-clock.ts';

test("a re-elected leader does not use the samples of its previous term to measure a follower's lag", () => {
  const follower = 'n2#1' as ReplicaId;
  const progress = new Map([[follower, { match: asIndex(5) }]]) as unknown as Raft['progress'];
  const core = { commit: asIndex(5), progress };
  const clock = new ManualClock();
  const tracker = new FollowerLagTracker(core, clock);
  tracker.tick();
  clock.advance(100);
  core.commit = asIndex(9);
  expect(tracker.getLagMs(follower, asIndex(5))).toBe(100);

  // The node steps down, and is elected again a minute later.
  core.progress = null;
  tracker.tick();
  clock.advance(60_000);
  core.progress = progress;
  tracker.tick();
  expect(tracker.getLagMs(follower, asIndex(5))).toBeNull();
});
