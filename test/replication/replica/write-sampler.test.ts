/**
 * The leader samples one log write per second, and measures when it is committed and when each replica has synced it.
 */
import { beforeEach, expect, test } from 'vitest';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { WriteSampler } from '../../../src/replication/replica/write-sampler.ts';

const [replica1, replica2, replica3] = ['n1#a', 'n2#b', 'n3#c'].map(asReplicaId) as [never, never, never];
let nowMs = 0;
let sampler: WriteSampler;
/** Sets the clock, and returns the sampler. */
const samplerAt = (ms: number): WriteSampler => {
  nowMs = ms;
  return sampler;
};

beforeEach(() => {
  nowMs = 0;
  sampler = new WriteSampler({ nowMs: () => 0, monotonicMs: () => nowMs, after: () => () => undefined });
});

test('records the commit latency and the sync latency of every replica, including one that syncs after the commit', () => {
  samplerAt(100).onAppend(asIndex(7));
  samplerAt(100.6).onDurable(replica1, asIndex(7));
  // This disk is still completing an earlier write.
  samplerAt(100.8).onDurable(replica2, asIndex(6));
  samplerAt(100.9).onCommit(asIndex(6));
  samplerAt(101.9).onDurable(replica2, asIndex(9));
  samplerAt(101.9).onCommit(asIndex(9));
  samplerAt(102).onAppend(asIndex(10));
  samplerAt(104.4).onDurable(replica3, asIndex(10));
  samplerAt(105).onDurable(replica2, asIndex(10));
  expect(sampler.last).toBeNull();
  const expected = { index: 7, committedMicros: 1_900, onDiskMicros: { n1: 600, n2: 1_900, n3: 4_400 } };
  expect(samplerAt(1_100).last).toEqual(expected);
  // The sample remains until the next one is complete.
  samplerAt(1_200).onAppend(asIndex(11));
  expect(samplerAt(1_300).last).toEqual(expected);
  samplerAt(1_400).onCommit(asIndex(11));
  expect(samplerAt(2_300).last).toMatchObject({ index: 11, committedMicros: 200_000 });
  sampler.reset();
  expect(sampler.last).toBeNull();
});

test('does not report a write that is never committed', () => {
  samplerAt(100).onAppend(asIndex(7));
  samplerAt(2_000).onAppend(asIndex(8));
  expect(samplerAt(5_000).last).toBeNull();
});
