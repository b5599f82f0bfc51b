/** Tests the cluster view: quorum calculations, failure scenarios, the timeline and the headline. */
import { describe, expect, test } from 'vitest';
import { formatDisagreement } from '../../src/api/admin/disagreement-status.ts';
import { asNodeId } from '../../src/raft/types.ts';
import type { ClusterInfo, ClusterMember } from '../../ui/cluster-status.ts';
import {
  getLeaderlessIntervals,
  listClusterEvents,
  getLeaderIntervals,
  type ClusterHistoryResponse,
  getConnectedIntervals,
} from '../../ui/views/cluster/cluster-history.ts';
import {
  getUnavailableNodes,
  describeLag,
  getClusterNotes,
  describeRole,
  describeCluster,
  describeNextStep,
  getImpairedVoters,
  excludeRemovedMembers,
} from '../../ui/views/cluster/cluster-summary.ts';
import { describeFailureImpact, evaluateQuorum } from '../../ui/views/cluster/failure-impact.ts';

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
    // Losing both n3 and n4 keeps the quorum, because each voter set loses only one member.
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
      Paused briefly, until n1 or n3 is elected leader. The cluster cannot tolerate another failure.
      Paused during the election. No acknowledged spans are lost.
      Restart n2, with an empty disk if the data is lost. To replace a node permanently, run \`quorate cluster replace n2 NEW\`."
    `);
  });
  test('describes the loss of one follower in a five-node cluster', () => {
    expect(describeOutage(['n1'], 'cp', fiveVoters)).toMatchInlineSnapshot(`
      "fine
      Available. The cluster can tolerate one more failure.
      Available. No acknowledged spans are lost.
      Restart n1, with an empty disk if the data is lost. To replace a node permanently, run \`quorate cluster replace n1 NEW\`."
    `);
  });
  test('describes the loss of a majority', () => {
    expect(describeOutage(['n1', 'n2'])).toMatchInlineSnapshot(`
      "not fine
      Blocked until the quorum is restored. Exporters buffer spans for a limited time and retry.
      Blocked, except for stale reads (\`consistency=stale\`) from n3.
      Restart n1 or n2. Run \`quorate recover\` only if the disks are permanently lost."
    `);
  });
  test('describes the loss of a majority in AP mode', () => {
    expect(describeOutage(['n1', 'n2'], 'ap')).toMatchInlineSnapshot(`
      "not fine
      Available on the remaining nodes. New spans are not replicated until the quorum is restored.
      Served from each node's local data. Unreplicated spans on n1 and n2 are missing until they return.
      Restart n1 or n2. Run \`quorate recover\` only if the disks are permanently lost."
    `);
  });
  test('describes the loss of all nodes', () => {
    expect(describeOutage(['n1', 'n2', 'n3'])).toMatchInlineSnapshot(`
      "not fine
      Unavailable. Exporters buffer spans for a limited time and retry.
      Unavailable.
      Restart the nodes. They resume from the data on their disks."
    `);
  });
  test('describes the loss of a learner', () => {
    expect(describeOutage(['n4'])).toMatchInlineSnapshot(`
      "fine
      Available. The cluster can tolerate one failure.
      Available.
      The quorum is not affected, so no action is required."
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
        "n4 joined as a learner.",
        "n2 transferred leadership to n1 on request. Writes paused for 9 ms.",
        "n1 reconnected.",
        "n1 became unreachable, and n2 was elected leader. Writes paused for 412 ms.",
      ]
    `);
  });

  test('merges the failure and the election even if the election was recorded first', () => {
    const reordered = history.changes.map((change) => (change.to === 'down' ? { ...change, atMs: 9_013 } : change));
    const events = listClusterEvents({ ...history, changes: reordered }, 'n3', 'cp').map(({ text }) => text);
    expect(events.at(-1)).toBe('n1 became unreachable, and n2 was elected leader. Writes paused for 412 ms.');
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
  waiting: null,
  droppedLogRecords: 0,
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
  policy: null,
  disagreements: [],
  brokenLinks: [],
  backups: [],
  ...overrides,
});
const down = { connected: false };

const summarize = (overrides: Partial<ClusterInfo> = {}): string => {
  const { text, outlook, detail } = describeCluster(createStatus(overrides), '14:02:11');
  return `${text} ${outlook} ${detail}`;
};
const withMembers = (...overrides: readonly Partial<ClusterMember>[]): Partial<ClusterInfo> => ({
  members: ['n1', 'n2', 'n3'].map((id, index) => createMember(id, overrides[index])),
});

test.each([
  [
    {},
    'n2 has been leader since 14:02:11. The cluster can tolerate one failure. Writes are acknowledged once 2 of 3 voters have them on disk.',
  ],
  [
    { ...withMembers({}, down), stalledMs: 200 },
    'The leader, n2, is unreachable. Writes are blocked until a leader is elected. Stale reads from n3 still work, but may miss the newest spans.',
  ],
  [
    { ...withMembers(down, down), leader: null },
    'n3 has no quorum: 1 of 3 voters is available, but it needs 2. Writes to n3 are blocked. Stale reads from n3 still work, but may miss the newest spans.',
  ],
  [
    { ...withMembers({}, { uncopied: { blocks: 1, spans: 9, bytes: 800_000, ageMs: 14_100 } }), mode: 'ap' as const },
    'n2 has been leader since 14:02:11. Unreplicated spans: 800 KB on n2 (up to 14.1 s old). Writes are acknowledged once the receiving node has them on disk, and are replicated afterward.',
  ],
])("summarizes the cluster's state in the headline, case %#", (overrides, expected) => {
  expect(summarize(overrides)).toBe(expected);
});

test.each([
  ['without a quorum', { ...withMembers(down, down), leader: null }],
  ['with an unreachable node', withMembers(down)],
  ['on a single node', { voterSets: [['n2']], members: [createMember('n2')] }],
])('does not promise prompt replication in AP mode %s', (_, overrides) => {
  expect(summarize({ mode: 'ap' })).toContain('within a second');
  expect(summarize({ ...overrides, mode: 'ap' })).not.toContain('within a second');
});

test('does not count a voter with a full disk toward the fault tolerance', () => {
  const status = createStatus(withMembers({ disk: { freeBytes: 0, totalBytes: 1e9, level: 'reserve' } }));
  expect(describeCluster(status, null).isHealthy).toBe(false);
  expect(getClusterNotes(status)).toEqual([expect.stringContaining('n1 is out of disk space')]);
  expect(describeFailureImpact(status, getUnavailableNodes(status), getImpairedVoters(status)).remedy).not.toContain(
    'Restart',
  );
});

test("formats a member's replication lag", () => {
  expect(describeLag(createMember('n1'), 100)).toBe('None');
  expect(describeLag(createMember('n1', { behind: 24, behindMs: 38 }), 124)).toBe('24 entries, 38 ms');
  expect(describeLag(createMember('n1', { connected: false, lastIndex: 90 }), 100)).toBe('10 entries');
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
    'n5 is no longer a member: stop it and delete its data.',
    'n6 at m6:4319 is waiting to join. To add it, run `quorate cluster add n6`.',
  ]);
});

test('keeps a node that lost its disk as a member, but does not count its vote', () => {
  const wiped = createMember('n1', { voter: false });
  const status = createStatus({ leader: null, members: [wiped, createMember('n2', down), createMember('n3')] });
  expect(excludeRemovedMembers(status).members).toHaveLength(3);
  expect(describeRole(wiped, status).label).toBe('Data lost');
  expect(describeCluster(status, null).text).toContain('1 of 3 voters is available, but it needs 2');
  expect(getClusterNotes({ ...status, applicants: [{ id: 'n1', peer: 'm1:4319' }] })).toEqual([
    'n1 has lost its data. It is restored from the other nodes once they have a quorum.',
  ]);
  expect(describeFailureImpact(status, getUnavailableNodes(status), getImpairedVoters(status)).remedy).toMatch(
    /^Restart n2\./,
  );
});

test('shows a pending change of the retention', () => {
  const pending = { inForce: 604_800_000, confirmation: 'retention:1' };
  const nodes = [{ node: asNodeId('n3'), value: 7_000 }];
  const disagreements = [formatDisagreement({ setting: 'retention', nodes, pending })];
  expect(getClusterNotes(createStatus({ disagreements }))).toEqual([
    expect.stringMatching(/--retention is pending.*n3 7s.*7d.*--confirm-policy-change retention:1/),
  ]);
});

test('lists each broken link with its last error, and why other members are not ready', () => {
  const status = createStatus({
    id: 'n1',
    brokenLinks: [{ from: 'n2', to: 'n3', channel: 'control', error: 'timed out' }],
  });
  const members = status.members.map((member) => (member.id === 'n3' ? { ...member, waiting: 'no leader' } : member));
  expect(getClusterNotes({ ...status, members })).toEqual([
    'n2 cannot reach n3 (timed out).',
    'n3 is not ready: no leader.',
  ]);
});

test('warns about an election only if it does not finish', () => {
  const waiting = { ready: false, waiting: 'no leader: n1 is not connected to n2', leader: null };
  expect(getClusterNotes(createStatus({ ...waiting, stalledMs: 400 }))).toEqual([]);
  expect(getClusterNotes(createStatus({ ...waiting, stalledMs: 4_000 }))).toEqual([
    'No leader: n1 is not connected to n2.',
  ]);
});

test.each([
  ['all voters are up', {}, null],
  [
    'only a learner is down',
    { members: [...createStatus().members, createMember('n4', { ...down, learner: true })] },
    null,
  ],
  ['one voter is down', withMembers(down), expect.stringMatching(/^Restart n1,.*check the network/)],
  ['two voters are down', withMembers(down, down), expect.stringMatching(/^Restart n1 or n2\./)],
  [
    'two voters are down in AP mode',
    { ...withMembers(down, down), mode: 'ap' as const },
    expect.stringMatching(/^Restart n1 or n2\./),
  ],
  [
    'a voter has lost its data',
    withMembers({ voter: false }),
    expect.stringMatching(/^Check the disk on n1(?!.*network)/),
  ],
])('names the next step if %s', (_, overrides, expected) => {
  expect(describeNextStep(createStatus(overrides))).toEqual(expected);
});

test('states each broken link once, and keeps the other reasons for a missing leader', () => {
  const brokenLinks = ['n3', 'n4'].map((from) => ({ from, to: 'n1', channel: 'control' as const, error: 'refused' }));
  const outage = {
    leader: null,
    ready: false,
    stalledMs: 9_000,
    brokenLinks,
    voterSets: [['n1', 'n2', 'n3', 'n4']],
    members: [
      createMember('n1', down),
      createMember('n2', down),
      createMember('n3'),
      createMember('n4', { waiting: 'no leader: n4 cannot reach n1 (refused); n4 is not connected to n2' }),
    ],
  };
  const waiting = 'no leader: n3 cannot reach n1 (refused); n3 is not connected to n2';
  expect(getClusterNotes(createStatus({ ...outage, waiting }))).toEqual(['n3 and n4 cannot reach n1 (refused).']);
  expect(getClusterNotes(createStatus({ ...outage, waiting: `${waiting}; n4 lost entries` })).at(-1)).toBe(
    'No leader: n4 lost entries.',
  );
});
