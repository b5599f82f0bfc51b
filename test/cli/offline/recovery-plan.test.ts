/** What `quorate recover` makes of the directories it is given (rule A2). */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asHash, asIndex, asNodeId, asReplicaId, asTerm, type LogPosition } from '../../../src/raft/types.ts';
import { planRecovery, type RecoveryPlan } from '../../../src/cli/offline/recovery-plan.ts';
import type { RecoverySource } from '../../../src/cli/offline/recovery-source.ts';
import { freshState } from '../../service/lone-node.ts';

const at = (term: number, index: number): LogPosition => ({
  term: asTerm(term),
  index: asIndex(index),
  hash: asHash(`${term}/${index}`),
});
const voters = ['n1#1', 'n2#2', 'n3#3'].map(asReplicaId);

interface Given {
  readonly end: LogPosition;
  /** Where it differs from the end: what the disk lost. */
  readonly promised?: LogPosition;
}

function source(node: number, { end, promised = end }: Given, others: Partial<RecoverySource> = {}): RecoverySource {
  return {
    directory: `/n${node}`,
    replica: asReplicaId(`n${node}#${node}`),
    state: { ...freshState, incarnation: String(node), promised },
    clusterId: 'c1',
    end,
    endTimeMs: 0,
    truncationReason: null,
    holes: [],
    hasDurableTail: promised === end,
    configuration: { index: asIndex(0), configuration: createVoterConfiguration(voters) },
    localBlocks: 0,
    interruptedRecovery: null,
    ...others,
  };
}

const plan = (
  sources: readonly RecoverySource[],
  wish: { readonly keep?: string; readonly acceptLoss?: boolean } = {},
): RecoveryPlan =>
  planRecovery(sources, {
    keep: wish.keep === undefined ? null : asNodeId(wish.keep),
    acceptLoss: wish.acceptLoss ?? false,
  });

test('the longest log is that of the last term, then of the last index', () => {
  const lost = at(9, 9);
  const sources = [
    source(1, { end: at(2, 90), promised: lost }),
    source(2, { end: at(3, 10), promised: lost }),
    source(3, { end: at(3, 12), promised: lost }),
  ];
  expect(plan(sources).chosen.directory).toBe('/n3');
  expect(plan(sources).longest.directory).toBe('/n3');
});

test('no candidate satisfies a majority of promised tails: the entry that no disk holds is named', () => {
  const { losses, rejection } = plan([
    source(1, { end: at(2, 10) }),
    source(2, { end: at(2, 8), promised: at(2, 20) }),
    source(3, { end: at(2, 8), promised: at(2, 20) }),
  ]);
  expect(rejection).toBeNull();
  expect(losses[0]).toBe(
    'n2 confirmed log entries up to entry 20 of term 2, which no given directory has: spans acknowledged after entry 10 of term 2 are lost',
  );
});

test('a majority that can elect is started, not recovered', () => {
  const { rejection } = plan([source(1, { end: at(2, 10) }), source(2, { end: at(2, 8) })]);
  expect(rejection).toBe(
    'the given nodes are a majority of the voters, and n1 has every log entry that they confirmed: start them, no recovery is needed',
  );
});

test('a candidate is judged by its own promise, too', () => {
  const sources = [
    source(1, { end: at(2, 10), promised: at(2, 11) }),
    source(2, { end: at(2, 8) }),
    source(3, { end: at(2, 6), promised: at(2, 9) }),
  ];
  expect(plan(sources)).toMatchObject({ chosen: { directory: '/n1' }, rejection: null });
});

test('what the disks that are not there may have acknowledged is told', () => {
  expect(plan([source(1, { end: at(2, 10) })]).losses).toEqual([
    'n2 and n3 could acknowledge spans without the given nodes: those after entry 10 of term 2 are lost, and no given directory shows how many',
  ]);
});

test('a shorter log is kept only if one says so', () => {
  const sources = [source(1, { end: at(2, 10), promised: at(3, 1) }), source(2, { end: at(2, 8), promised: at(3, 1) })];
  const refused = plan(sources, { keep: 'n2' });
  expect(refused.rejection).toBe(
    'n1 has a longer log (up to entry 10 of term 2, that of n2 up to entry 8 of term 2): keep n1, or accept the loss with --accept-loss',
  );
  const accepted = plan(sources, { keep: 'n2', acceptLoss: true });
  expect(accepted.rejection).toBeNull();
  expect(accepted.chosen.directory).toBe('/n2');
  expect(accepted.losses).toContain(
    'n1 has log entries up to entry 10 of term 2, n2 only up to entry 8 of term 2: the later ones are lost',
  );
});

test('a directory that is nobody’s, or damaged inside, is not made a cluster', () => {
  expect(
    plan([source(1, { end: at(2, 10) }, { replica: null, state: null, hasDurableTail: false })]).rejection,
  ).toMatch(/^\/n1 does not say which node it belongs to/);
  const holes = [{ index: asIndex(4), reason: 'it is missing' }];
  expect(plan([source(1, { end: at(2, 10) }, { holes })]).rejection).toMatch(/is damaged at entry 4 \(it is missing\)/);
});

test('directories of two clusters, or a node that is none of them, are a mistake', () => {
  const one = source(1, { end: at(2, 10) });
  expect(() => plan([one, source(2, { end: at(2, 10) }, { clusterId: 'c2' })])).toThrow('/n2 belongs to cluster c2');
  expect(() => plan([one], { keep: 'n7' })).toThrow('none of the given directories belongs to n7');
});

test('a recovery that was cut short goes on, whatever else is given', () => {
  const interruptedRecovery = { clusterId: 'c1', replica: asReplicaId('n1#1') };
  const half = source(1, { end: at(3, 11) }, { clusterId: 'c1.1.x', interruptedRecovery });
  const { chosen, rejection } = plan([source(2, { end: at(2, 20) }), half]);
  expect([chosen, rejection]).toEqual([half, null]);
});
