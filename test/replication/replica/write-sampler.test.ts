/** One write a second is followed to the disks, the slowest included. */
import { beforeEach, expect, test } from 'vitest';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { WriteSampler } from '../../../src/replication/replica/write-sampler.ts';

const [one, two, three] = ['n1#a', 'n2#b', 'n3#c'].map(asReplicaId) as [never, never, never];
let nowMs = 0;
let write: WriteSampler;
const at = (ms: number): WriteSampler => {
  nowMs = ms;
  return write;
};

beforeEach(() => {
  nowMs = 0;
  write = new WriteSampler({ nowMs: () => 0, monotonicMs: () => nowMs, after: () => () => undefined });
});

test('it is committed with the second disk, and the third one may come later', () => {
  at(100).onAppend(asIndex(7));
  at(100.6).onDurable(one, asIndex(7));
  // Another write is under way on this disk.
  at(100.8).onDurable(two, asIndex(6));
  at(100.9).onCommit(asIndex(6));
  at(101.9).onDurable(two, asIndex(9));
  at(101.9).onCommit(asIndex(9));
  at(102).onAppend(asIndex(10));
  at(104.4).onDurable(three, asIndex(10));
  at(105).onDurable(two, asIndex(10));
  expect(write.last).toBeNull();
  const seen = { index: 7, committedMicros: 1_900, onDiskMicros: { n1: 600, n2: 1_900, n3: 4_400 } };
  expect(at(1_100).last).toEqual(seen);
  // It stays until the next one is complete.
  at(1_200).onAppend(asIndex(11));
  expect(at(1_300).last).toEqual(seen);
  at(1_400).onCommit(asIndex(11));
  expect(at(2_300).last).toMatchObject({ index: 11, committedMicros: 200_000 });
  write.reset();
  expect(write.last).toBeNull();
});

test('a write that is never committed is not shown', () => {
  at(100).onAppend(asIndex(7));
  at(2_000).onAppend(asIndex(8));
  expect(at(5_000).last).toBeNull();
});
