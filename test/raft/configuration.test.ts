/**
 * Tests configuration changes, and which configuration is in effect at each point of a log (rule G4 in
 * docs/protocol.md). A replica ID such as `n3#c` is a node ID and the incarnation of its data directory, so `n3#d` is
 * node n3 with a new disk.
 */
import { describe, expect, test } from 'vitest';
import {
  applyConfigurationChange,
  leaveJoint,
  promoteLearners,
  createVoterConfiguration,
} from '../../src/raft/configuration.ts';
import { RaftLog } from '../../src/raft/log.ts';
import {
  asHash,
  asIndex,
  asReplicaId,
  asTerm,
  type Configuration,
  emptyLog,
  type Entry,
  type ReplicaId,
} from '../../src/raft/types.ts';

const toReplicaIds = (...names: readonly string[]): ReplicaId[] => names.map(asReplicaId);
const threeVoters = createVoterConfiguration(toReplicaIds('n1#a', 'n2#b', 'n3#c'));

function addLearner(
  active: Configuration,
  name: string,
  replaces: string | null,
  maxMembers = 7,
): Configuration | string {
  const replica = asReplicaId(name);
  const change = {
    kind: 'add',
    replica,
    replaces: replaces === null ? null : asReplicaId(replaces),
    addresses: {},
  } as const;
  return applyConfigurationChange(active, change, maxMembers);
}

function expectValid(configuration: Configuration | string): Configuration {
  if (typeof configuration === 'string') throw new Error(configuration);
  return configuration;
}

describe('adding a learner', () => {
  test('supersedes an earlier learner on the same node or for the same voter', () => {
    const withLearner = expectValid(addLearner(threeVoters, 'n3#d', 'n3#c'));
    expect(expectValid(addLearner(withLearner, 'n3#e', 'n3#c')).learners).toEqual([
      { replica: 'n3#e', replaces: 'n3#c' },
    ]);
    const withReplacement = expectValid(addLearner(threeVoters, 'n4#d', 'n3#c'));
    expect(expectValid(addLearner(withReplacement, 'n5#e', 'n3#c')).learners).toEqual([
      { replica: 'n5#e', replaces: 'n3#c' },
    ]);
    expect(expectValid(addLearner(withReplacement, 'n5#e', null)).learners).toHaveLength(2);
  });

  test('is rejected at the member limit, unless the learner replaces a voter', () => {
    expect(addLearner(threeVoters, 'n4#d', null, 3)).toBe(
      'the cluster already has the maximum of 3 members: remove one first',
    );
    expect(expectValid(addLearner(threeVoters, 'n4#d', 'n3#c', 3)).learners).toHaveLength(1);
  });

  test('is rejected on the node of an existing voter, unless it replaces that voter', () => {
    expect(addLearner(threeVoters, 'n3#d', null)).toBe(
      'n3 is already a voter under its previous data directory: wait for the leader to replace it automatically',
    );
    expect(addLearner(threeVoters, 'n3#d', 'n2#b')).toBe(
      'n3 is already a voter under its previous data directory: wait for the leader to replace it automatically',
    );
  });
});

test('promotes several learners at once, and keeps a replaced voter in the outgoing set until the joint configuration ends', () => {
  const withLearners = expectValid(addLearner(expectValid(addLearner(threeVoters, 'n4#d', null)), 'n3#e', 'n3#c'));
  const joint = promoteLearners(withLearners, withLearners.learners);
  expect(joint).toMatchObject({
    voters: toReplicaIds('n1#a', 'n2#b', 'n3#e', 'n4#d'),
    outgoing: threeVoters.voters,
    learners: [],
  });
  expect(leaveJoint(joint)).toMatchObject({ voters: joint.voters, outgoing: [] });
});

test('keeps addresses only for members', () => {
  const addresses = { n1: 'h1:1', n4: 'h4:1', n9: 'h9:1' } as Configuration['addresses'];
  const change = { kind: 'add', replica: asReplicaId('n4#d'), replaces: null, addresses } as const;
  const grown = expectValid(applyConfigurationChange(threeVoters, change, 7));
  expect(grown.addresses).toEqual({ n1: 'h1:1', n4: 'h4:1' });
  expect(
    expectValid(applyConfigurationChange(grown, { kind: 'remove', replica: asReplicaId('n4#d') }, 7)).addresses,
  ).toEqual({
    n1: 'h1:1',
  });
});

describe('configurations in the log', () => {
  const configurationAt = (index: number): Configuration => createVoterConfiguration(toReplicaIds(`n${index}#x`));
  const createEntry = (index: number, term = 1): Entry => ({
    index: asIndex(index),
    term: asTerm(term),
    kind: 'configuration',
    timeMs: 0,
    previousHash: asHash(`${index - 1}`),
    payloadHash: asHash(''),
    payload: Uint8Array.of(index),
    hash: asHash(`${index}`),
  });
  /** Opens an empty log whose latest committed configuration has the given index. */
  const openLog = (committedIndex: number): RaftLog =>
    new RaftLog({
      base: {
        position: { ...emptyLog, hash: asHash('0') },
        timeMs: 0,
        configuration: configurationAt(committedIndex),
        configurationIndex: asIndex(committedIndex),
        formatLevel: 1,
      },
      last: { ...emptyLog, hash: asHash('0') },
      termRuns: [],
      commit: asIndex(0),
      configurations: [{ index: asIndex(committedIndex), configuration: configurationAt(committedIndex) }],
      formatLevel: { level: 1, written: 1, raises: [] },
      decodeConfiguration: ([index = 0]) => configurationAt(index),
    });

  test('uses the latest configuration, and rolls it back on truncation', () => {
    const log = openLog(0);
    log.append([createEntry(1), createEntry(2)]);
    expect(log.configuration).toEqual({ index: 2, configuration: configurationAt(2) });
    log.tryAppend(asIndex(1), asTerm(1), [{ ...createEntry(2, 2), kind: 'noop' }]);
    expect(log.configuration.index).toBe(1);
  });

  test('retains older configurations until their successors are durable, because the hard state needs them', () => {
    const log = openLog(0);
    log.append([createEntry(1), createEntry(2), createEntry(3)]);
    log.markDurable(asIndex(1), 1);
    log.commitTo(asIndex(3));
    expect(log.configurationAsOf(asIndex(1)).index).toBe(1);
    log.markDurable(asIndex(3), 1);
    expect(log.configurationAsOf(asIndex(3)).index).toBe(3);
  });

  test('keeps a committed configuration whose index is beyond the end of the log, despite appends and truncations below it', () => {
    const log = openLog(5);
    log.append([createEntry(1), createEntry(2)]);
    log.tryAppend(asIndex(0), asTerm(0), [{ ...createEntry(1, 2), kind: 'noop' }]);
    expect(log.configuration.index).toBe(5);
  });
});
