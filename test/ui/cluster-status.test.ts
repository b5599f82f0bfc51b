/** Tests the cluster view: quorum calculations, failure scenarios, the timeline and the headline. */
import { describe, expect, test } from 'vitest';
import type { ClusterInfo, ClusterMember } from '../../ui/cluster-status.ts';
import {
  getLeaderlessIntervals,
  listClusterEvents,
  getLeaderIntervals,
  type ClusterHistoryResponse,
  getConnectedIntervals,
} from '../../ui/views/cluster/cluster-history.ts';
import { describeFailureImpact, evaluateQuorum } from '../../ui/views/cluster/failure-impact.ts';
import {
  getUnavailableNodes,
  describeLag,
  getClusterNotes,
  describeRole,
  describeCluster,
  getWipedVoters,
  excludeRemovedMembers,
} from '../../ui/views/cluster/cluster-summary.ts';

const threeVoters = [['n1', 'n2', 'n3']];
const fiveVoters = [['n1', 'n2', 'n3', 'n4', 'n5']];
/** A joint configuration in which n4 replaces n3. */
const jointVoters = [
  ['n1', 'n2', 'n4'],
  ['n1', 'n2', 'n3'],
];

describe('quorum', () => {
  test.each([
    [threeVoters, [], true, 1, 0],
    [threeVoters, ['n1'], true, 0, 0],
    [threeVoters, ['n1', 'n2'], false, 0, 1],
    [threeVoters, ['n1', 'n2', 'n3'], false, 0, 2],
    [fiveVoters, ['n1', 'n2'], true, 0, 0],
    [fiveVoters, ['n1', 'n2', 'n3', 'n4'], false, 0, 2],
    [[['n1']], [], true, 0, 0],
    [[['n1', 'n2', 'n3', 'n4']], ['n1'], true, 0, 0],
    // Non-voters do not count.
    [threeVoters, ['n9'], true, 1, 0],
    // Both may fail, because each voter set loses only one member.
    [jointVoters, ['n3', 'n4'], true, 0, 0],
    [jointVoters, ['n1', 'n3'], false, 0, 1],
    [[], [], false, 0, 0],
  ])('is computed for voters %j with %j down', (voterSets, down, hasQuorum, faultTolerance, shortfall) => {
    expect(evaluateQuorum(voterSets, new Set(down))).toMatchObject({ hasQuorum, faultTolerance, shortfall });
  });
});

describe('what-if analysis', () => {
  const describeOutage = (down: readonly string[], mode: 'cp' | 'ap' = 'cp', voterSets = threeVoters): string => {
    const { hasQuorum, writes, reads, remedy } = describeFailureImpact(
      { voterSets, mode, leader: 'n2' },
      new Set(down),
    );
    return [hasQuorum ? 'fine' : 'not fine', writes, reads, remedy].join('\n');
  };

  test('describes the loss of the leader', () => {
    expect(describeOutage(['n2'])).toMatchInlineSnapshot(`
      "fine
      They wait for about half a second, until n1 or n3 is elected. No other node may fail.
      They wait as long. Nothing that was acknowledged is missing.
      Start n2 again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace n2 NEW\`"
    `);
  });
  test('describes the loss of one follower in a five-node cluster', () => {
    expect(describeOutage(['n1'], 'cp', fiveVoters)).toMatchInlineSnapshot(`
      "fine
      They go on. One more node may fail.
      They go on. Nothing that was acknowledged is missing.
      Start n1 again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace n1 NEW\`"
    `);
  });
  test('describes the loss of a majority', () => {
    expect(describeOutage(['n1', 'n2'])).toMatchInlineSnapshot(`
      "not fine
      They wait for a majority. Exporters keep the spans for a while, and try again.
      With \`consistency=stale\` they show what n3 has. Others wait.
      Start n1 or n2 again. Only if the disks are lost for good: \`quorate recover\`"
    `);
  });
  test('describes the loss of a majority in AP mode', () => {
    expect(describeOutage(['n1', 'n2'], 'ap')).toMatchInlineSnapshot(`
      "not fine
      They go on at every node that is left. The spans stay on the disk of that node until a majority is back.
      They show what the asked node has. Spans that only n1 or n2 has are missing until they are back.
      Start n1 or n2 again. Only if the disks are lost for good: \`quorate recover\`"
    `);
  });
  test('describes the loss of all nodes', () => {
    expect(describeOutage(['n1', 'n2', 'n3'])).toMatchInlineSnapshot(`
      "not fine
      No node takes spans. Exporters keep them for a while, and try again.
      No node answers.
      Start the nodes again. They go on with the data on their disks."
    `);
  });
  test('describes the loss of a learner', () => {
    expect(describeOutage(['n4'])).toMatchInlineSnapshot(`
      "fine
      They go on. One more node may fail.
      They go on.
      Nothing to do."
    `);
  });
});

const history: ClusterHistoryResponse = {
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

describe('timeline', () => {
  test("ends a leader's interval at its last known activity", () => {
    expect(getLeaderIntervals('n1', history, null)).toEqual([
      { fromMs: 2_000, toMs: 8_588 },
      { fromMs: 12_000, toMs: 20_000 },
    ]);
    expect(getLeaderIntervals('n1', history, 500).at(-1)).toEqual({ fromMs: 12_000, toMs: 19_500 });
    expect(getLeaderlessIntervals(history, 500)).toEqual([
      { fromMs: 8_588, toMs: 9_000 },
      { fromMs: 19_500, toMs: 20_000 },
    ]);
  });

  test("derives a node's uptime intervals from connection events", () => {
    expect(getConnectedIntervals('n1', history, true)).toEqual([
      { fromMs: 1_000, toMs: 8_700 },
      { fromMs: 11_000, toMs: 20_000 },
    ]);
    expect(getConnectedIntervals('n2', history, true)).toEqual([{ fromMs: 1_000, toMs: 20_000 }]);
    expect(getConnectedIntervals('n3', history, false)).toEqual([]);
  });

  test("merges a leader's failure and the election into one event, and lists the newest first", () => {
    expect(listClusterEvents(history, 'n3', 'cp').map(({ text }) => text)).toMatchInlineSnapshot(`
      [
        "n4 joins, and copies the log.",
        "n2 handed over to n1, as it was asked to. 9 ms without an acknowledgement.",
        "n1 is back.",
        "n1 was gone, and n2 was elected. 412 ms without an acknowledgement.",
      ]
    `);
  });

  test('merges them even if the election was recorded before the failure', () => {
    const reordered = history.changes.map((change) => (change.to === 'down' ? { ...change, atMs: 9_013 } : change));
    const events = listClusterEvents({ ...history, changes: reordered }, 'n3', 'cp').map(({ text }) => text);
    expect(events.at(-1)).toBe('n1 was gone, and n2 was elected. 412 ms without an acknowledgement.');
  });
});

const createMember = (id: string, overrides: Partial<ClusterMember> = {}): ClusterMember => ({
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
  ...overrides,
});

const createStatus = (overrides: Partial<ClusterInfo> = {}): ClusterInfo => ({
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
  voterSets: threeVoters,
  members: ['n1', 'n2', 'n3'].map((id) => createMember(id)),
  applicants: [],
  unsettled: [],
  clockAlarm: null,
  ...overrides,
});
const down = { connected: false };

test.each([
  [
    createStatus(),
    'n2 leads since 14:02:11. An export is acknowledged when 2 of 3 nodes have it on disk: half of the time within 1.9 ms, 99 of 100 times within 6 ms. One more node may fail.',
  ],
  [
    createStatus({ members: [createMember('n1'), createMember('n2', down), createMember('n3')], stalledMs: 200 }),
    'n2 is gone. Writes wait until n1 or n3 is elected.',
  ],
  [
    createStatus({ leader: null, members: [createMember('n1', down), createMember('n2', down), createMember('n3')] }),
    '1 of 3 voters is here, and 2 are needed. Writes wait. Reads show what n3 has, perhaps without the newest spans.',
  ],
  [
    createStatus({
      mode: 'ap',
      acks: null,
      members: [
        createMember('n1'),
        createMember('n2', { uncopied: { spans: 9, bytes: 800_000, ageMs: 14_100 } }),
        createMember('n3'),
      ],
    }),
    'n2 leads since 14:02:11. An export is acknowledged when the node that took it has it on disk. Only there right now: n2 800 KB, the oldest 14.1 s.',
  ],
])("summarizes the cluster's state in the headline, case %#", (status, expected) => {
  const { text, outlook: detail } = describeCluster(status, '14:02:11');
  expect(`${text} ${detail}`).toBe(expected);
});

test("formats a member's replication lag", () => {
  expect(describeLag(createMember('n1'), 100)).toBe('up to date');
  expect(describeLag(createMember('n1', { behind: 24, behindMs: 38 }), 124)).toBe('24 behind, 38 ms');
  expect(describeLag(createMember('n1', { connected: false, lastIndex: 90 }), 100)).toBe('10 behind');
  expect(describeLag(createMember('n1', { behind: null }), 100)).toBe('');
});

test('hides a removed node from the members, and advises stopping it', () => {
  const status = createStatus({
    members: [createMember('n1'), createMember('n5', { voter: false })],
    applicants: [
      { id: 'n5', peer: 'm5:4319' },
      { id: 'n6', peer: 'm6:4319' },
    ],
  });
  expect(excludeRemovedMembers(status).members.map(({ id }) => id)).toEqual(['n1']);
  expect(getClusterNotes(status)).toEqual([
    'n5 does not belong to the cluster any more: stop it, and delete its data.',
    'n6 at m6:4319 waits to be added: `quorate cluster add n6`',
  ]);
});

test('keeps a node that lost its disk as a member, but does not count its vote', () => {
  const wiped = createMember('n1', { voter: false });
  const status = createStatus({ leader: null, members: [wiped, createMember('n2', down), createMember('n3')] });
  expect(excludeRemovedMembers(status).members).toHaveLength(3);
  expect(describeRole(wiped, status)).toBe('has a new disk');
  expect(describeCluster(status, null).text).toBe('1 of 3 voters is here, and 2 are needed.');
  expect(getClusterNotes({ ...status, applicants: [{ id: 'n1', peer: 'm1:4319' }] })).toEqual([
    'n1 has lost its data. The others give it all again, as soon as a majority is there.',
  ]);
  expect(describeFailureImpact(status, getUnavailableNodes(status), getWipedVoters(status)).remedy).toMatch(
    /^Start n2 again/,
  );
});

test('warns about an election only if it does not finish', () => {
  const waiting = { ready: false, waiting: 'no leader: start the missing nodes', leader: null };
  expect(getClusterNotes(createStatus({ ...waiting, stalledMs: 400 }))).toEqual([]);
  expect(getClusterNotes(createStatus({ ...waiting, stalledMs: 4_000 }))).toEqual([
    'No leader: start the missing nodes.',
  ]);
});
