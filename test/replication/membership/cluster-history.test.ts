/**
 * The recent cluster history that a node keeps for status pages. In a record of a leader change, `before` is the
 * previous leader, `gapMs` is the time without a working leader, and `why` is the reason for a leadership transfer.
 */
import { beforeEach, expect, test } from 'vitest';
import { ClusterHistory, type Observation } from '../../../src/replication/membership/cluster-history.ts';
import { asTerm, type Entry, type ReplicaId } from '../../../src/raft/types.ts';
import { headerOffsets } from '../../../src/store/blocks/block-format.ts';
import { chainPayloads, makeHello, n1, n2 } from '../transport/samples.ts';

const [replica1, replica2, replica3] = ['n1', 'n2', 'n3'].map((node) => makeHello(node).replica) as [
  ReplicaId,
  ReplicaId,
  ReplicaId,
];
/** The offset of the wall clock from the monotonic clock. */
const wallMs = 1_767_225_600_000;
let nowMs = 0;
/** Simulates a step in the wall clock. */
let jumpMs = 0;
let history: ClusterHistory;

beforeEach(() => {
  nowMs = 0;
  jumpMs = 0;
  const clock = { nowMs: () => wallMs + nowMs + jumpMs, monotonicMs: () => nowMs, after: () => () => undefined };
  history = new ClusterHistory({ clock, self: replica1 });
});

/** Returns an entry of this term with the current time. */
function makeEntry(term: number, spans = 0): Entry {
  const payload = new Uint8Array(spans === 0 ? 0 : headerOffsets.end);
  if (spans > 0) new DataView(payload.buffer).setUint32(headerOffsets.spanCount, spans);
  return { ...(chainPayloads([payload])[0] as Entry), term: asTerm(term), timeMs: wallMs + nowMs };
}
const setTime = (ms: number): void => void (nowMs = ms);
const reachesAll = (): boolean => true;

/** Makes n2 the leader of term 1. */
function electFirstLeader(): void {
  history.onLeaderChange(replica2, asTerm(1));
  history.apply(makeEntry(1));
}

test("records a gap from a dead leader's last message to its successor's first entry", () => {
  electFirstLeader();
  setTime(1_000);
  history.onMessage(replica2);
  setTime(1_200);
  // A vote request from another node does not show that the leader is alive.
  history.onMessage(replica3);
  setTime(1_400);
  history.onLeaderChange(null, asTerm(2));
  expect(history.getStalledMs(reachesAll)).toBe(400);
  setTime(1_450);
  history.onLeaderChange(replica3, asTerm(2));
  history.onMessage(replica3);
  setTime(1_480);
  history.apply(makeEntry(2));
  expect(history.getStalledMs(reachesAll)).toBeNull();
  expect(history.snapshot.leaders).toEqual([
    { atMs: wallMs, term: 1, leader: 'n2', before: null, gapMs: null, why: null },
    { atMs: wallMs + 1_480, term: 2, leader: 'n3', before: 'n2', gapMs: 480, why: null },
  ]);
});

test('an unreachable leader counts as a stall before the election timeout', () => {
  electFirstLeader();
  setTime(300);
  expect([history.getStalledMs(reachesAll), history.getStalledMs(() => false)]).toEqual([null, 300]);
});

test('a follower that rediscovers its leader ends the gap without a new entry', () => {
  electFirstLeader();
  setTime(900);
  history.onLeaderChange(null, asTerm(1));
  history.onLeaderChange(replica2, asTerm(1));
  expect(history.snapshot.leaders.at(-1)).toMatchObject({ leader: 'n2', before: 'n2', gapMs: 900 });
});

test('records the reason for a leadership transfer, and when this node became the leader', () => {
  electFirstLeader();
  setTime(500);
  history.onLeaderChange(replica1, asTerm(2));
  history.apply(makeEntry(2));
  // `asked` means that an operator requested the transfer.
  history.update([], { from: n2, to: n1, why: 'asked', term: asTerm(1), atMs: 490 });
  expect(history.snapshot.leaders.at(-1)).toMatchObject({ leader: 'n1', why: 'asked' });
  expect(history.leaderSinceMs).toBe(wallMs + 500);
  // The previous leader's record has expired by now, but the reason remains.
  setTime(700_000);
  expect(history.snapshot.leaders).toMatchObject([{ leader: 'n1', before: 'n2', why: 'asked' }]);
});

test('counts spans in the second in which they were written, for ten minutes', () => {
  const early = makeEntry(1, 5);
  electFirstLeader();
  setTime(2_500);
  history.apply(makeEntry(1, 7));
  history.apply(makeEntry(1, 8));
  history.apply(early);
  expect(history.snapshot.spans.slice(-4)).toEqual([0, 5, 0, 15]);
  setTime(600_000);
  expect(history.snapshot.spans.slice(0, 3)).toEqual([0, 15, 0]);
  history.apply(makeEntry(1, 9));
  // An expired second must not overwrite a newer slot of the ring buffer.
  history.apply(early);
  expect(history.snapshot.spans.filter((count) => count > 0)).toEqual([15, 9]);
});

test("records each change of a member's state once, but not its initial state", () => {
  const observe = (subject: Observation['subject'], state: string): Observation => ({ subject, node: n2, state });
  history.update([observe('member', 'voter'), observe('connection', 'up')], null);
  history.update([observe('member', 'voter'), observe('connection', 'down'), observe('space', 'ample')], null);
  setTime(50);
  history.update([observe('space', 'low')], null);
  history.update([observe('space', 'low')], null);
  expect(history.snapshot.changes.map(({ atMs, about, from, to }) => [atMs - wallMs, about, from, to])).toEqual([
    [0, 'connection', 'up', 'down'],
    [50, 'member', 'voter', null],
    [50, 'space', 'ample', 'low'],
  ]);
});

test('ignores connection flapping during startup, but records a connection that stays down', () => {
  const connection = (node: string, state: string): Observation => ({
    subject: 'connection',
    node: makeHello(node).node,
    state,
  });
  for (const [second, third] of ['down down', 'up up', 'down down', 'up down'].map((states) => states.split(' '))) {
    nowMs += 200;
    history.update([connection('n2', second ?? ''), connection('n3', third ?? '')], null);
  }
  expect(history.snapshot.changes.map(({ node, to }) => [node, to])).toEqual([['n3', 'down']]);
});

test('records a later connection loss even if the wall clock was set back', () => {
  const connection = (state: string): Observation => ({ subject: 'connection', node: n2, state });
  history.update([connection('up')], null);
  setTime(60_000);
  jumpMs = -3_600_000;
  for (const status of ['down', 'up']) history.update([connection(status)], null);
  expect(history.snapshot.changes.map(({ to }) => to)).toEqual(['down', 'up']);
});

test('memory stays bounded over 10,000 elections', () => {
  for (let term = 1; term <= 10_000; term += 1) {
    setTime(term);
    history.onLeaderChange(term % 2 === 0 ? replica1 : replica2, asTerm(term));
    history.apply(makeEntry(term));
  }
  expect(history.snapshot.leaders.length).toBeLessThanOrEqual(250);
  setTime(3_600_000);
  // The current leader is kept, however long ago it was elected.
  expect(history.snapshot.leaders.map(({ term }) => term)).toEqual([10_000]);
});
