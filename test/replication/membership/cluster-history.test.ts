/** What a node remembers of its cluster, for people who watch. */
import { beforeEach, expect, test } from 'vitest';
import { ClusterHistory, type Observation } from '../../../src/replication/membership/cluster-history.ts';
import { asTerm, type Entry, type ReplicaId } from '../../../src/raft/types.ts';
import { headerOffsets } from '../../../src/store/blocks/block-format.ts';
import { chain, helloOf, n1, n2 } from '../transport/samples.ts';

const [one, two, three] = ['n1', 'n2', 'n3'].map((node) => helloOf(node).replica) as [ReplicaId, ReplicaId, ReplicaId];
/** The wall clock is this much ahead of the monotonic one. */
const wallMs = 1_767_225_600_000;
let nowMs = 0;
/** Somebody sets the wall clock. */
let jumpMs = 0;
let history: ClusterHistory;

beforeEach(() => {
  nowMs = 0;
  jumpMs = 0;
  const clock = { nowMs: () => wallMs + nowMs + jumpMs, monotonicMs: () => nowMs, after: () => () => undefined };
  history = new ClusterHistory({ clock, self: one });
});

/** An entry of this term, written now. */
function entry(term: number, spans = 0): Entry {
  const payload = new Uint8Array(spans === 0 ? 0 : headerOffsets.end);
  if (spans > 0) new DataView(payload.buffer).setUint32(headerOffsets.spanCount, spans);
  return { ...(chain([payload])[0] as Entry), term: asTerm(term), timeMs: wallMs + nowMs };
}
const at = (ms: number): void => void (nowMs = ms);
const reachesAll = (): boolean => true;

/** n2 leads in term 1. */
function begin(): void {
  history.onLeaderChange(two, asTerm(1));
  history.apply(entry(1));
}

test('a killed leader leaves a gap from its last sign of life to the first entry of the next one', () => {
  begin();
  at(1_000);
  history.onMessage(two);
  at(1_200);
  // Another node asks for votes: that is no sign of the leader.
  history.onMessage(three);
  at(1_400);
  history.onLeaderChange(null, asTerm(2));
  expect(history.getStalledMs(reachesAll)).toBe(400);
  at(1_450);
  history.onLeaderChange(three, asTerm(2));
  history.onMessage(three);
  at(1_480);
  history.apply(entry(2));
  expect(history.getStalledMs(reachesAll)).toBeNull();
  expect(history.snapshot.leaders).toEqual([
    { atMs: wallMs, term: 1, leader: 'n2', before: null, gapMs: null, why: null },
    { atMs: wallMs + 1_480, term: 2, leader: 'n3', before: 'n2', gapMs: 480, why: null },
  ]);
});

test('a leader that is not reached stops the clock before it is given up', () => {
  begin();
  at(300);
  expect([history.getStalledMs(reachesAll), history.getStalledMs(() => false)]).toEqual([null, 300]);
});

test('a follower that loses its leader and finds it again needs no new entry', () => {
  begin();
  at(900);
  history.onLeaderChange(null, asTerm(1));
  history.onLeaderChange(two, asTerm(1));
  expect(history.snapshot.leaders.at(-1)).toMatchObject({ leader: 'n2', before: 'n2', gapMs: 900 });
});

test('a hand-over has its reason, and this node knows since when it leads', () => {
  begin();
  at(500);
  history.onLeaderChange(one, asTerm(2));
  history.apply(entry(2));
  history.update([], { from: n2, to: n1, why: 'asked', term: asTerm(1), atMs: 490 });
  expect(history.snapshot.leaders.at(-1)).toMatchObject({ leader: 'n1', why: 'asked' });
  expect(history.leaderSinceMs).toBe(wallMs + 500);
  // The leader before is forgotten by then, and the reason is not.
  at(700_000);
  expect(history.snapshot.leaders).toMatchObject([{ leader: 'n1', before: 'n2', why: 'asked' }]);
});

test('spans count in the second in which they were written, for ten minutes', () => {
  const early = entry(1, 5);
  begin();
  at(2_500);
  history.apply(entry(1, 7));
  history.apply(entry(1, 8));
  history.apply(early);
  expect(history.snapshot.spans.slice(-4)).toEqual([0, 5, 0, 15]);
  at(600_000);
  expect(history.snapshot.spans.slice(0, 3)).toEqual([0, 15, 0]);
  history.apply(entry(1, 9));
  // A second that is long gone does not come back in the place of a new one.
  history.apply(early);
  expect(history.snapshot.spans.filter((count) => count > 0)).toEqual([15, 9]);
});

test('what changes of the members is noted once, and what is learned for the first time is not', () => {
  const fact = (subject: Observation['subject'], state: string): Observation => ({ subject, node: n2, state });
  history.update([fact('member', 'voter'), fact('connection', 'up')], null);
  history.update([fact('member', 'voter'), fact('connection', 'down'), fact('space', 'ample')], null);
  at(50);
  history.update([fact('space', 'low')], null);
  history.update([fact('space', 'low')], null);
  expect(history.snapshot.changes.map(({ atMs, about, from, to }) => [atMs - wallMs, about, from, to])).toEqual([
    [0, 'connection', 'up', 'down'],
    [50, 'member', 'voter', null],
    [50, 'space', 'ample', 'low'],
  ]);
});

test('a connection that comes, goes and comes while nodes start is no news, and one that is lost then is', () => {
  const connection = (node: string, state: string): Observation => ({
    subject: 'connection',
    node: helloOf(node).node,
    state,
  });
  for (const [second, third] of ['down down', 'up up', 'down down', 'up down'].map((states) => states.split(' '))) {
    nowMs += 200;
    history.update([connection('n2', second ?? ''), connection('n3', third ?? '')], null);
  }
  expect(history.snapshot.changes.map(({ node, to }) => [node, to])).toEqual([['n3', 'down']]);
});

test('a connection that is lost later is news, although the wall clock was set back', () => {
  const connection = (state: string): Observation => ({ subject: 'connection', node: n2, state });
  history.update([connection('up')], null);
  at(60_000);
  jumpMs = -3_600_000;
  for (const is of ['down', 'up']) history.update([connection(is)], null);
  expect(history.snapshot.changes.map(({ to }) => to)).toEqual(['down', 'up']);
});

test('ten thousand elections take no more memory than some hundred', () => {
  for (let term = 1; term <= 10_000; term += 1) {
    at(term);
    history.onLeaderChange(term % 2 === 0 ? one : two, asTerm(term));
    history.apply(entry(term));
  }
  expect(history.snapshot.leaders.length).toBeLessThanOrEqual(250);
  at(3_600_000);
  // The present leader is known, however long ago it was elected.
  expect(history.snapshot.leaders.map(({ term }) => term)).toEqual([10_000]);
});
