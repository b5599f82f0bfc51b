/**
 * Tests the plan that `quorate recover` derives from the provided directories. A node's durable tail is the last log
 * position that it acknowledged, and the node votes by that position even if it has lost the entries (rule A2 in
 * docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asHash, asIndex, asNodeId, asReplicaId, asTerm, type LogPosition } from '../../src/raft/types.ts';
import { planRecovery, type RecoveryPlan } from '../../src/recovery/recovery-plan.ts';
import type { RecoverySource } from '../../src/recovery/recovery-source.ts';
import { initialHardState } from '../service/isolated-node.ts';

const position = (term: number, index: number): LogPosition => ({
  term: asTerm(term),
  index: asIndex(index),
  hash: asHash(`${term}/${index}`),
});
const voters = ['n1#1', 'n2#2', 'n3#3'].map(asReplicaId);

interface LogEnds {
  readonly end: LogPosition;
  /** The durable tail, which defaults to `end`. A later position means that the disk has lost entries. */
  readonly promised?: LogPosition;
}

function createSource(
  node: number,
  { end, promised = end }: LogEnds,
  overrides: Partial<RecoverySource> = {},
): RecoverySource {
  return {
    directory: `/n${node}`,
    replica: asReplicaId(`n${node}#${node}`),
    state: { ...initialHardState, incarnation: String(node), promised },
    clusterId: 'c1',
    end,
    endTimeMs: 0,
    truncationReason: null,
    holes: [],
    hasDurableTail: promised === end,
    configuration: { index: asIndex(0), configuration: createVoterConfiguration(voters) },
    localBlockCount: 0,
    interruptedRecovery: null,
    ...overrides,
  };
}

const plan = (
  sources: readonly RecoverySource[],
  options: { readonly keep?: string; readonly acceptLoss?: boolean } = {},
): RecoveryPlan =>
  planRecovery(sources, {
    keep: options.keep === undefined ? null : asNodeId(options.keep),
    acceptLoss: options.acceptLoss ?? false,
  });

test('compares logs by last term, and then by last index', () => {
  const lostTail = position(9, 9);
  const sources = [
    createSource(1, { end: position(2, 90), promised: lostTail }),
    createSource(2, { end: position(3, 10), promised: lostTail }),
    createSource(3, { end: position(3, 12), promised: lostTail }),
  ];
  expect(plan(sources).chosen.directory).toBe('/n3');
  expect(plan(sources).longest.directory).toBe('/n3');
});

test('reports acknowledged entries as lost if no log reaches the durable tails of a majority', () => {
  const { losses, rejectionReason } = plan([
    createSource(1, { end: position(2, 10) }),
    createSource(2, { end: position(2, 8), promised: position(2, 20) }),
    createSource(3, { end: position(2, 8), promised: position(2, 20) }),
  ]);
  expect(rejectionReason).toBeNull();
  expect(losses[0]).toBe(
    'n2 acknowledged log entries up to entry 20 of term 2, which no provided directory has: spans acknowledged after entry 10 of term 2 are lost',
  );
});

test.each([
  [true, ["n1's local log is missing or truncated: any unreplicated spans in the missing part are lost"]],
  [false, []],
])('lists a local log as a loss only if it is incomplete (%s)', (isLocalLogIncomplete, expected) => {
  const { losses } = plan([createSource(1, { end: position(2, 10) }, { isLocalLogIncomplete })]);
  expect(losses.filter((loss) => loss.includes('local log'))).toEqual(expected);
});

test('rejects a recovery if the given nodes can elect a leader', () => {
  const { rejectionReason } = plan([
    createSource(1, { end: position(2, 10) }),
    createSource(2, { end: position(2, 8) }),
  ]);
  expect(rejectionReason).toBe(
    'the provided nodes form a quorum, and n1 has every log entry that they acknowledged: start them; no recovery is needed',
  );
});

test('allows a recovery if the only node that could win an election has lost its own durable tail', () => {
  const sources = [
    createSource(1, { end: position(2, 10), promised: position(2, 11) }),
    createSource(2, { end: position(2, 8) }),
    createSource(3, { end: position(2, 6), promised: position(2, 9) }),
  ];
  expect(plan(sources)).toMatchObject({ chosen: { directory: '/n1' }, rejectionReason: null });
});

test('reports what the missing nodes may have acknowledged', () => {
  expect(plan([createSource(1, { end: position(2, 10) })]).losses).toEqual([
    'n2 and n3 could have acknowledged spans without the provided nodes: any after entry 10 of term 2 are lost, and their number is unknown',
  ]);
});

test('keeps a shorter log only with --accept-loss', () => {
  const sources = [
    createSource(1, { end: position(2, 10), promised: position(3, 1) }),
    createSource(2, { end: position(2, 8), promised: position(3, 1) }),
  ];
  const rejected = plan(sources, { keep: 'n2' });
  expect(rejected.rejectionReason).toBe(
    'n1 has a longer log (up to entry 10 of term 2, while n2 ends at entry 8 of term 2): keep n1, or accept the loss with --accept-loss',
  );
  const accepted = plan(sources, { keep: 'n2', acceptLoss: true });
  expect(accepted.rejectionReason).toBeNull();
  expect(accepted.chosen.directory).toBe('/n2');
  expect(accepted.losses).toContain(
    'n1 has log entries up to entry 10 of term 2, n2 only up to entry 8 of term 2: the later ones are lost',
  );
});

test('rejects a directory that has no node identity, or has a hole in its log', () => {
  expect(
    plan([createSource(1, { end: position(2, 10) }, { replica: null, state: null, hasDurableTail: false })])
      .rejectionReason,
  ).toMatch(/^cannot determine which node \/n1 belongs to/);
  const holes = [{ index: asIndex(4), reason: 'it is missing' }];
  expect(plan([createSource(1, { end: position(2, 10) }, { holes })]).rejectionReason).toMatch(
    /is corrupt at entry 4 \(it is missing\)/,
  );
});

test('rejects directories of different clusters, and an unknown node to keep', () => {
  const first = createSource(1, { end: position(2, 10) });
  expect(() => plan([first, createSource(2, { end: position(2, 10) }, { clusterId: 'c2' })])).toThrow(
    '/n2 belongs to cluster c2',
  );
  expect(() => plan([first], { keep: 'n7' })).toThrow('none of the provided directories belongs to n7');
});

test('resumes an interrupted recovery, regardless of the other directories', () => {
  const interruptedRecovery = { clusterId: 'c1', replica: asReplicaId('n1#1') };
  const interrupted = createSource(1, { end: position(3, 11) }, { clusterId: 'c1.1.x', interruptedRecovery });
  const { chosen, rejectionReason } = plan([createSource(2, { end: position(2, 20) }), interrupted]);
  expect([chosen, rejectionReason]).toEqual([interrupted, null]);
});
