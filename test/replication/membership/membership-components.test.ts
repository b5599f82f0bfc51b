/**
 * The membership components of a single node, tested without a cluster. A *hello* is a peer's handshake message, in
 * which `founded: false` marks a node that has not joined a cluster. In a rejection, `sentence` is the error message,
 * and the code `stranger` means that the peer is not listed in `--cluster`.
 */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import {
  asIndex,
  asNodeId,
  asReplicaId,
  emptyLog,
  type IndexedConfiguration,
  type NodeId,
} from '../../../src/raft/types.ts';
import { LeaderRequestRouter } from '../../../src/replication/membership/leader-requests.ts';
import { AddressBook } from '../../../src/replication/membership/member-addresses.ts';
import { MembershipManager } from '../../../src/replication/membership/membership.ts';
import { PeerRegistry } from '../../../src/replication/membership/peers.ts';
import type { Replica } from '../../../src/replication/replica/replica.ts';
import { failedDelivery } from '../../../src/replication/transport/delivery.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { noUnreplicatedSpans } from '../../../src/replication/transport/transport.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { makeHello } from '../transport/samples.ts';

const machine = new SimulatedMachine(1);
const { clock, random } = machine.platform;

const createAddresses = (configured: readonly string[]): AddressBook =>
  new AddressBook({
    node: asNodeId('n4'),
    address: 'n4:1',
    members: new Map(configured.map((id) => [asNodeId(id), `${id}:1`])),
    log: { base: null },
    hardState: { state: null },
  });

test('an empty or joining node learns member addresses from existing members', () => {
  const addresses = createAddresses(['n1', 'n4']);
  addresses.recordHello(makeHello('n1', { members: { n1: 'elsewhere:1', n5: 'n5:1' } as Record<NodeId, string> }));
  addresses.recordHello(makeHello('n9', { clusterId: null, members: { n9: 'n9:1' } as Record<NodeId, string> }));
  expect(Object.fromEntries(addresses.preferredByNode)).toEqual({ n1: 'n1:4319', n4: 'n4:1', n5: 'n5:1' });
  // The address that n1 advertises comes first, then the configured one. The member list of n9 is ignored, because n9
  // is not in the cluster.
  expect(addresses.candidatesByNode.get(asNodeId('n1'))).toEqual(['n1:4319', 'n1:1', 'elsewhere:1']);
});

test('keeps the address of a cluster node that connects, even if no known configuration lists it yet', () => {
  const members = createVoterConfiguration([asReplicaId('n1#a'), asReplicaId('n4#a')]);
  const logged = { n1: 'n1:1', n4: 'n4:1' } as Record<NodeId, string>;
  const replica = { configuration: { index: asIndex(3), configuration: { ...members, addresses: logged } } };
  const addresses = createAddresses([]);
  addresses.start(replica);
  addresses.recordHello(makeHello('n5', { peer: 'n5:1', members: { n6: 'n6:1' } as Record<NodeId, string> }));
  addresses.recordHello(makeHello('n7', { peer: 'n7:1', founded: false }));
  expect([...addresses.preferredByNode.keys()].toSorted()).toEqual(['n1', 'n4', 'n5']);
  // n5 has disconnected, and no configuration lists it.
  addresses.pruneAbsentNodes([]);
  expect([...addresses.preferredByNode.keys()].toSorted()).toEqual(['n1', 'n4']);
});

test('fails a change whose entry was superseded by another configuration', async () => {
  const winningConfiguration: IndexedConfiguration = {
    index: asIndex(9),
    configuration: createVoterConfiguration([asReplicaId('n4#a')]),
  };
  const fakeReplica: Pick<Replica, 'status' | 'configuration' | 'changeConfiguration'> = {
    status: {
      role: 'leader',
      leader: asReplicaId('n4#a'),
      commit: asIndex(9),
      configuration: winningConfiguration,
    } as Replica['status'],
    configuration: winningConfiguration,
    changeConfiguration: () => ({ outcome: 'appended', index: asIndex(8) }),
  };
  const self = asReplicaId('n4#a');
  const addresses = createAddresses([]);
  const link = new PeerLink({ send: () => false, trackBulk: () => failedDelivery });
  const replica = fakeReplica as Replica;
  const membership = new MembershipManager({
    self,
    clock,
    logger: silentLogger,
    replica,
    log: { durable: emptyLog },
    peers: new PeerRegistry({ ...makeHello('n4'), clock, logger: silentLogger, addresses, maxClockDelayMs: 60_000 }),
    addresses,
    localWrites: {
      modeEpoch: 0,
      isLogOpen: false,
      unreplicated: noUnreplicatedSpans,
      canAckLocally: false,
      pauseLocalAcks: () => undefined,
    },
    link,
    quorumGuard: { verify: async () => null },
    requestRouter: new LeaderRequestRouter({ self, clock, random, replica, link }),
  });
  const removal = { kind: 'remove', node: asNodeId('n4'), replaces: null, expected: null } as const;
  await expect(membership.change(removal)).rejects.toMatchObject({
    code: 'unavailable',
    message:
      'the membership change was not applied, or was reverted by a later one: check `quorate cluster status` and retry if needed',
  });
});

test('an empty node admits an unknown cluster member, but not an unknown empty node', () => {
  const peers = new PeerRegistry({
    maxClockDelayMs: 60_000,
    ...makeHello('n4'),
    clock,
    logger: silentLogger,
    addresses: { preferredByNode: new Map([asNodeId('n1'), asNodeId('n2')].map((node) => [node, `${node}:1`])) },
  });
  expect(peers.admit(makeHello('n5'), null)).toBeNull();
  expect(peers.admit(makeHello('n5', { clusterId: null, founded: false }), null)).toEqual({
    code: 'stranger',
    sentence: 'n5 is not listed in --cluster on n4: start all nodes with the same --cluster',
  });
});

test('a member admits at most eight nodes that are waiting to be added', () => {
  const peers = new PeerRegistry({
    maxClockDelayMs: 60_000,
    ...makeHello('n4'),
    clock,
    logger: silentLogger,
    addresses: { preferredByNode: new Map([asNodeId('n1'), asNodeId('n2')].map((node) => [node, `${node}:1`])) },
  });
  const waiting = Array.from({ length: 9 }, (_, i) => makeHello(`new${i}`, { clusterId: null, founded: false }));
  const rejections = waiting.map((hello) => {
    const rejection = peers.admit(hello, 'cluster-a');
    if (rejection === null) peers.onConnect(hello);
    return rejection;
  });
  const tooManyApplicants = {
    code: 'busy',
    sentence: '8 nodes are already waiting to be added: add or stop one of them first',
  };
  expect(rejections).toEqual([...Array.from({ length: 8 }, () => null), tooManyApplicants]);
});
