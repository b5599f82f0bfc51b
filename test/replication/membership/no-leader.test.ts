/**
 * The explanation that a node gives when there is no leader because a disk has lost acknowledged entries (rule A2 in
 * docs/protocol.md). The hard state records the last acknowledged position, the *durable tail*, under the key
 * `promised`.
 */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asHash, asIndex, asNodeId, asTerm } from '../../../src/raft/types.ts';
import { explainNoLeader } from '../../../src/replication/membership/no-leader.ts';
import { initialHardState, IsolatedNode, voters } from '../../service/isolated-node.ts';
import { makeChain } from '../../store/entry-fixtures.ts';

test('a node that lost its durable tail reports the missing entry', async () => {
  const node = new IsolatedNode();
  const promised = { index: asIndex(5), term: asTerm(1), hash: asHash('5'.repeat(32)) };
  await node.prepareDisk({ ...initialHardState, term: asTerm(1), promised }, { voters, entries: makeChain(2) });
  const store = await node.open(['n1', 'n2', 'n3']);
  expect(store.cluster.status.waiting).toMatch(
    /^no leader: this node lost acknowledged log entries up to index 5 \(term 1\).*not connected to n3.*`quorate recover` only if/,
  );
});

test('an intact node names the peers that lost entries', () => {
  const explanation = explainNoLeader({
    node: asNodeId('n1'),
    status: { lostTail: null, configuration: { index: asIndex(0), configuration: createVoterConfiguration([]) } },
    peers: { get: () => undefined, currentReports: new Map(), recoveringNodes: ['n2', 'n3'].map(asNodeId) },
    linkMap: { findBrokenLink: () => null },
  });
  expect(explanation).toMatch(/^no leader: n2 and n3 lost acknowledged log entries/);
});
