/** What the cluster view says: majorities, the last ten minutes, and its first sentence. */
import { describe, expect, test } from 'vitest';
import type { Cluster, Member } from '../../ui/cluster-status.ts';
import { gapsIn, happenings, ledBy, type Past, presenceOf } from '../../ui/views/cluster/past.ts';
import { effectOf, outlook } from '../../ui/views/cluster/what-if.ts';
import {
  goneNow,
  lagText,
  notesOf,
  roleText,
  stateOf,
  withNewDisk,
  withoutLeft,
} from '../../ui/views/cluster/words.ts';

const three = [['n1', 'n2', 'n3']];
const five = [['n1', 'n2', 'n3', 'n4', 'n5']];
/** n4 takes the place of n3. */
const joint = [
  ['n1', 'n2', 'n4'],
  ['n1', 'n2', 'n3'],
];

describe('majorities', () => {
  test.each([
    [three, [], true, 1, 0],
    [three, ['n1'], true, 0, 0],
    [three, ['n1', 'n2'], false, 0, 1],
    [three, ['n1', 'n2', 'n3'], false, 0, 2],
    [five, ['n1', 'n2'], true, 0, 0],
    [five, ['n1', 'n2', 'n3', 'n4'], false, 0, 2],
    [[['n1']], [], true, 0, 0],
    [[['n1', 'n2', 'n3', 'n4']], ['n1'], true, 0, 0],
    // A node without a vote does not count.
    [three, ['n9'], true, 1, 0],
    // Both may go, because each set of voters loses only one.
    [joint, ['n3', 'n4'], true, 0, 0],
    [joint, ['n1', 'n3'], false, 0, 1],
    [[], [], false, 0, 0],
  ])('%j without %j', (voterSets, gone, hasMajority, spare, missing) => {
    expect(outlook(voterSets, new Set(gone))).toMatchObject({ hasMajority, spare, missing });
  });
});

describe('what if', () => {
  const effect = (gone: readonly string[], mode: 'cp' | 'ap' = 'cp', voterSets = three): string => {
    const { isFine, writes, reads, help } = effectOf({ voterSets, mode, leader: 'n2' }, new Set(gone));
    return [isFine ? 'fine' : 'not fine', writes, reads, help].join('\n');
  };

  test('the leader is gone', () => {
    expect(effect(['n2'])).toMatchInlineSnapshot(`
      "fine
      They wait for about half a second, until n1 or n3 is elected. No other node may fail.
      They wait as long. Nothing that was acknowledged is missing.
      Start n2 again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace n2 NEW\`"
    `);
  });
  test('a follower of five is gone', () => {
    expect(effect(['n1'], 'cp', five)).toMatchInlineSnapshot(`
      "fine
      They go on. One more node may fail.
      They go on. Nothing that was acknowledged is missing.
      Start n1 again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace n1 NEW\`"
    `);
  });
  test('the majority is gone', () => {
    expect(effect(['n1', 'n2'])).toMatchInlineSnapshot(`
      "not fine
      They wait for a majority. Exporters keep the spans for a while, and try again.
      With \`consistency=stale\` they show what n3 has. Others wait.
      Start n1 or n2 again. Only if the disks are lost for good: \`quorate recover\`"
    `);
  });
  test('the majority is gone, in mode ap', () => {
    expect(effect(['n1', 'n2'], 'ap')).toMatchInlineSnapshot(`
      "not fine
      They go on at every node that is left. The spans stay on the disk of that node until a majority is back.
      They show what the asked node has. Spans that only n1 or n2 has are missing until they are back.
      Start n1 or n2 again. Only if the disks are lost for good: \`quorate recover\`"
    `);
  });
  test('all are gone', () => {
    expect(effect(['n1', 'n2', 'n3'])).toMatchInlineSnapshot(`
      "not fine
      No node takes spans. Exporters keep them for a while, and try again.
      No node answers.
      Start the nodes again. They go on with the data on their disks."
    `);
  });
  test('a learner is gone', () => {
    expect(effect(['n4'])).toMatchInlineSnapshot(`
      "fine
      They go on. One more node may fail.
      They go on.
      Nothing to do."
    `);
  });
});

const past: Past = {
  sinceMs: 1_000,
  toMs: 20_000,
  stepMs: 1_000,
  spans: [],
  leaders: [
    { atMs: 2_000, term: 1, leader: 'n1', before: null, gapMs: null, why: null },
    { atMs: 9_000, term: 2, leader: 'n2', before: 'n1', gapMs: 412, why: null },
    { atMs: 12_000, term: 3, leader: 'n1', before: 'n2', gapMs: 9, why: 'asked' },
  ],
  changes: [
    { atMs: 8_700, about: 'connection', node: 'n1', from: 'up', to: 'down' },
    { atMs: 11_000, about: 'connection', node: 'n1', from: 'down', to: 'up' },
    { atMs: 15_000, about: 'member', node: 'n4', from: null, to: 'learner' },
  ],
};

describe('the last ten minutes', () => {
  test('a leader leads until its last sign of life', () => {
    expect(ledBy('n1', past, null)).toEqual([
      { fromMs: 2_000, toMs: 8_588 },
      { fromMs: 12_000, toMs: 20_000 },
    ]);
    expect(ledBy('n1', past, 500).at(-1)).toEqual({ fromMs: 12_000, toMs: 19_500 });
    expect(gapsIn(past, 500)).toEqual([
      { fromMs: 8_588, toMs: 9_000 },
      { fromMs: 19_500, toMs: 20_000 },
    ]);
  });

  test('a node is here between its changes', () => {
    expect(presenceOf('n1', past, true)).toEqual([
      { fromMs: 1_000, toMs: 8_700 },
      { fromMs: 11_000, toMs: 20_000 },
    ]);
    expect(presenceOf('n2', past, true)).toEqual([{ fromMs: 1_000, toMs: 20_000 }]);
    expect(presenceOf('n3', past, false)).toEqual([]);
  });

  test('the loss of a leader and the election are told in one sentence, the newest first', () => {
    expect(happenings(past, 'n3', 'cp').map(({ text }) => text)).toMatchInlineSnapshot(`
      [
        "n4 joins, and copies the log.",
        "n2 handed over to n1, as it was asked to. 9 ms without an acknowledgement.",
        "n1 is back.",
        "n1 was gone, and n2 was elected. 412 ms without an acknowledgement.",
      ]
    `);
  });

  test('an election can be noted before the loss that it was for', () => {
    const late = past.changes.map((change) => (change.to === 'down' ? { ...change, atMs: 9_013 } : change));
    const told = happenings({ ...past, changes: late }, 'n3', 'cp').map(({ text }) => text);
    expect(told.at(-1)).toBe('n1 was gone, and n2 was elected. 412 ms without an acknowledgement.');
  });
});

const member = (id: string, change: Partial<Member> = {}): Member => ({
  id,
  connected: true,
  http: null,
  version: null,
  role: 'follower',
  voter: true,
  learner: false,
  matchIndex: null,
  lagMs: null,
  appliedIndex: 90,
  ready: true,
  recovering: false,
  replaces: null,
  uncopied: null,
  firstIndex: 1,
  lastIndex: 100,
  behind: 0,
  behindMs: 0,
  disk: null,
  syncP50Ms: null,
  acks: null,
  ...change,
});

const cluster = (change: Partial<Cluster> = {}): Cluster => ({
  id: 'n3',
  mode: 'cp',
  ready: true,
  waiting: null,
  leader: 'n2',
  term: 7,
  appliedIndex: 48_190,
  commitIndex: 48_190,
  lastIndex: 48_190,
  leaderSinceMs: null,
  stalledMs: null,
  acks: { perSecond: 100, p50Ms: 1.9, p99Ms: 6 },
  lastWrite: null,
  voterSets: three,
  members: ['n1', 'n2', 'n3'].map((id) => member(id)),
  applicants: [],
  unsettled: [],
  clockAlarm: null,
  ...change,
});
const gone = { connected: false };

test.each([
  [
    cluster(),
    'n2 leads since 14:02:11. An export is acknowledged when 2 of 3 nodes have it on disk: half of the time within 1.9 ms, 99 of 100 times within 6 ms. One more node may fail.',
  ],
  [
    cluster({ members: [member('n1'), member('n2', gone), member('n3')], stalledMs: 200 }),
    'n2 is gone. Writes wait until n1 or n3 is elected.',
  ],
  [
    cluster({ leader: null, members: [member('n1', gone), member('n2', gone), member('n3')] }),
    '1 of 3 voters is here, and 2 are needed. Writes wait. Reads show what n3 has, perhaps without the newest spans.',
  ],
  [
    cluster({
      mode: 'ap',
      acks: null,
      members: [member('n1'), member('n2', { uncopied: { spans: 9, bytes: 800_000, ageMs: 14_100 } }), member('n3')],
    }),
    'n2 leads since 14:02:11. An export is acknowledged when the node that took it has it on disk. Only there right now: n2 800 KB, the oldest 14.1 s.',
  ],
])('the first sentence, %#', (now, sentence) => {
  const { text, outlook: then } = stateOf(now, '14:02:11');
  expect(`${text} ${then}`).toBe(sentence);
});

test('how far a member is behind', () => {
  expect(lagText(member('n1'), 100)).toBe('up to date');
  expect(lagText(member('n1', { behind: 24, behindMs: 38 }), 124)).toBe('24 behind, 38 ms');
  expect(lagText(member('n1', { connected: false, lastIndex: 90 }), 100)).toBe('10 behind');
  expect(lagText(member('n1', { behind: null }), 100)).toBe('');
});

test('a node that was removed is no member, and somebody should stop it', () => {
  const now = cluster({
    members: [member('n1'), member('n5', { voter: false })],
    applicants: [
      { id: 'n5', peer: 'm5:4319' },
      { id: 'n6', peer: 'm6:4319' },
    ],
  });
  expect(withoutLeft(now).members.map(({ id }) => id)).toEqual(['n1']);
  expect(notesOf(now)).toEqual([
    'n5 does not belong to the cluster any more: stop it, and delete its data.',
    'n6 at m6:4319 waits to be added: `quorate cluster add n6`',
  ]);
});

test('a node that lost its disk is a member, and its vote is missing', () => {
  const wiped = member('n1', { voter: false });
  const now = cluster({ leader: null, members: [wiped, member('n2', gone), member('n3')] });
  expect(withoutLeft(now).members).toHaveLength(3);
  expect(roleText(wiped, now)).toBe('has a new disk');
  expect(stateOf(now, null).text).toBe('1 of 3 voters is here, and 2 are needed.');
  expect(notesOf({ ...now, applicants: [{ id: 'n1', peer: 'm1:4319' }] })).toEqual([
    'n1 has lost its data. The others give it all again, as soon as a majority is there.',
  ]);
  expect(effectOf(now, goneNow(now), withNewDisk(now)).help).toMatch(/^Start n2 again/);
});

test('an election is not worth a note, unless it does not end', () => {
  const waiting = { ready: false, waiting: 'no leader: start the missing nodes', leader: null };
  expect(notesOf(cluster({ ...waiting, stalledMs: 400 }))).toEqual([]);
  expect(notesOf(cluster({ ...waiting, stalledMs: 4_000 }))).toEqual(['No leader: start the missing nodes.']);
});
