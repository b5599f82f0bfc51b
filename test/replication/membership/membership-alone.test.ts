/** What one node makes of members, without the others. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asNodeId, asReplicaId, type IndexedConfiguration, type NodeId } from '../../../src/raft/types.ts';
import type { Replica } from '../../../src/replication/replica/replica.ts';
import { LeaderRequests } from '../../../src/replication/membership/leader-requests.ts';
import { MemberAddresses } from '../../../src/replication/membership/member-addresses.ts';
import { Membership } from '../../../src/replication/membership/membership.ts';
import { Peers } from '../../../src/replication/membership/peers.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { noUnreplicatedSpans } from '../../../src/replication/transport/transport.ts';
import { Machine } from '../../store/machine.ts';
import { helloOf } from '../transport/samples.ts';

const machine = new Machine(1);
const { clock, random } = machine.platform;

const addressesOf = (configured: readonly string[]): MemberAddresses =>
  new MemberAddresses({
    node: asNodeId('n4'),
    address: 'n4:1',
    members: new Map(configured.map((id) => [asNodeId(id), `${id}:1`])),
    log: { base: null },
    hardState: { state: null },
  });

test('a disk that was lost, or a node that joins, learns of the members from those that are', () => {
  const addresses = addressesOf(['n1', 'n4']);
  addresses.recordHello(helloOf('n1', { members: { n1: 'elsewhere:1', n5: 'n5:1' } as Record<NodeId, string> }));
  addresses.recordHello(helloOf('n9', { clusterId: null, members: { n9: 'n9:1' } as Record<NodeId, string> }));
  expect(Object.fromEntries(addresses.best)).toEqual({ n1: 'n1:4319', n4: 'n4:1', n5: 'n5:1' });
  // What n1 says itself counts most, then what the operator says. Whoever belongs to no cluster has nothing to say of others.
  expect(addresses.routes.get(asNodeId('n1'))).toEqual(['n1:4319', 'n1:1', 'elsewhere:1']);
});

test('whoever of the cluster comes by itself is answered: this log may not have come so far that it lists him', () => {
  const members = createVoterConfiguration([asReplicaId('n1#a'), asReplicaId('n4#a')]);
  const logged = { n1: 'n1:1', n4: 'n4:1' } as Record<NodeId, string>;
  const replica = { configuration: { index: asIndex(3), configuration: { ...members, addresses: logged } } };
  const addresses = addressesOf([]);
  addresses.start(replica);
  addresses.recordHello(helloOf('n5', { peer: 'n5:1', members: { n6: 'n6:1' } as Record<NodeId, string> }));
  addresses.recordHello(helloOf('n7', { peer: 'n7:1', founded: false }));
  expect([...addresses.best.keys()].toSorted()).toEqual(['n1', 'n4', 'n5']);
  // It is gone, and another configuration does not list it either.
  addresses.pruneAbsent([]);
  expect([...addresses.best.keys()].toSorted()).toEqual(['n1', 'n4']);
});

test('a change whose place another one took was not made', async () => {
  const other: IndexedConfiguration = {
    index: asIndex(9),
    configuration: createVoterConfiguration([asReplicaId('n4#a')]),
  };
  const began: Pick<Replica, 'status' | 'configuration' | 'changeConfiguration'> = {
    status: { role: 'leader', leader: asReplicaId('n4#a'), commit: asIndex(9) } as Replica['status'],
    configuration: other,
    changeConfiguration: () => ({ outcome: 'appended', index: asIndex(8) }),
  };
  const self = asReplicaId('n4#a');
  const addresses = addressesOf([]);
  const link = new PeerLink({ send: () => false });
  const replica = began as Replica;
  const membership = new Membership({
    self,
    clock,
    logger: silentLogger,
    replica,
    peers: new Peers({ node: asNodeId('n4'), clock, logger: silentLogger, addresses }),
    addresses,
    localWrites: { modeEpoch: 0, unreplicated: noUnreplicatedSpans, canAckLocally: false, pause: () => undefined },
    link,
    requests: new LeaderRequests({ self, clock, random, replica, link }),
  });
  const removal = { kind: 'remove', node: asNodeId('n4'), replaces: null, expected: null } as const;
  await expect(membership.change(removal)).rejects.toMatchObject({
    code: 'unavailable',
    message:
      'the change was not made, or was undone by a later one: look at `quorate cluster status`, and retry if needed',
  });
});

test('an empty node talks to a member that it was not told of, and to nobody else whom it does not know', () => {
  const peers = new Peers({
    node: asNodeId('n4'),
    clock,
    logger: silentLogger,
    addresses: { best: new Map([asNodeId('n1'), asNodeId('n2')].map((node) => [node, `${node}:1`])) },
  });
  expect(peers.admit(helloOf('n5'), null)).toBeNull();
  expect(peers.admit(helloOf('n5', { clusterId: null, founded: false }), null)).toEqual({
    code: 'stranger',
    sentence: 'n5 is not in --cluster of n4: give the same --cluster to all nodes',
  });
});

test('a member lets at most eight nodes wait to be added', () => {
  const peers = new Peers({
    node: asNodeId('n4'),
    clock,
    logger: silentLogger,
    addresses: { best: new Map([asNodeId('n1'), asNodeId('n2')].map((node) => [node, `${node}:1`])) },
  });
  const waiting = Array.from({ length: 9 }, (_, at) => helloOf(`new${at}`, { clusterId: null, founded: false }));
  const answers = waiting.map((hello) => {
    const answer = peers.admit(hello, 'cluster-a');
    if (answer === null) peers.onConnect(hello);
    return answer;
  });
  const crowd = { code: 'busy', sentence: '8 nodes wait to be added already: add or stop one of them first' };
  expect(answers).toEqual([...Array.from({ length: 8 }, () => null), crowd]);
});
