/**
 * Members that restart at different addresses, tested with the real transport over simulated streams (rules B2, G4 in
 * docs/protocol.md; invariant M6 in test/sim/invariants.ts).
 */
import { expect, test } from 'vitest';
import { parseHostPort } from '../../../src/platform/pipe.ts';
import { isJoint } from '../../../src/raft/configuration.ts';
import type { Configuration } from '../../../src/raft/types.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import { SimPipeNetwork } from '../../sim/platform/pipe.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

const parseAddress = (text: string) => parseHostPort(text) ?? { host: '', port: 0 };

class Fixture {
  readonly #pipes: SimPipeNetwork;
  readonly cluster: StoreCluster;

  private constructor() {
    this.cluster = new StoreCluster({
      logVerifyBytes: 1e6,
      connect: ({ id, address, members }, { process, clock, random }) => {
        const listen = parseAddress(address);
        const join = members.size > 0 ? {} : { join: parseAddress('n1:4319') };
        return new TcpTransport({
          self: id,
          listen,
          network: this.#pipes.createInterface(listen.host, process),
          clock,
          random,
          ...join,
        });
      },
    });
    this.#pipes = new SimPipeNetwork(this.cluster.scheduler, new SimRandom(1));
  }

  /** Starts three members that are ready and hold trace 1. */
  static async start(): Promise<Fixture> {
    const fixture = new Fixture();
    const { cluster } = fixture;
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
    await cluster.write(cluster.nodes[0], [1]);
    return fixture;
  }

  /** Starts n4 with --join, and waits until it is a voter. */
  async addFourthMember(): Promise<ClusterNode> {
    const { cluster } = this;
    const node = cluster.createJoiningNode('n4');
    await cluster.start(node);
    await cluster.runUntil(() => cluster.leader?.runningStore.cluster.status.applicants.length === 1);
    const change = { kind: 'add', node: node.id, replaces: null, expected: null } as const;
    await cluster.scheduler.complete(cluster.nodes[0].runningStore.cluster.changeMembers(change));
    await cluster.runUntil(() => node.runningStore.ready && !isJoint(this.configuration));
    return node;
  }

  async stop(...nodes: readonly ClusterNode[]): Promise<void> {
    await this.cluster.scheduler.complete(Promise.all(nodes.map((node) => node.stop())));
  }

  /** Restarts the node at a different address. */
  async move(node: ClusterNode, address: string): Promise<void> {
    await this.stop(node);
    node.address = address;
    if (node.members.size > 0) node.members = new Map([...node.members, [node.id, address]]);
    await this.cluster.start(node);
  }

  /** Waits until all these nodes are ready and report each other's current addresses. */
  async waitForAddresses(...nodes: readonly ClusterNode[]): Promise<void> {
    const expected = nodes
      .map(({ id, address }) => `${id} ${address}`)
      .toSorted()
      .join();
    const listAddresses = ({ runningStore }: ClusterNode) =>
      runningStore.cluster.status.members.map(({ id, peer }) => `${id} ${peer}`).toSorted();
    await this.cluster.runUntil(() =>
      nodes.every((node) => node.runningStore.ready && listAddresses(node).join() === expected),
    );
  }

  /** The leader's current configuration. */
  get configuration(): Configuration & { readonly index: number } {
    const current = this.cluster.leader?.runningStore.cluster.replicaStatus?.configuration;
    if (current === undefined) throw new Error('the cluster has no leader');
    return { index: current.index, ...current.configuration };
  }
}

test('records the new address of a member that moved, in a single configuration entry', async () => {
  const fixture = await Fixture.start();
  const { cluster } = fixture;
  const n4 = await fixture.addFourthMember();
  const before = fixture.configuration;
  await fixture.move(n4, 'elsewhere:77');
  await fixture.waitForAddresses(n4, ...cluster.nodes);
  expect(fixture.configuration).toEqual(before);
  await cluster.runUntil(() => fixture.configuration.index > before.index);
  const after = fixture.configuration;
  expect(after).toMatchObject({ voters: before.voters, addresses: { ...before.addresses, n4: 'elsewhere:77' } });
  await cluster.runFor(6_000);
  expect(fixture.configuration).toEqual(after);
});

test('appends no entries for a member that flaps between two addresses', async () => {
  const fixture = await Fixture.start();
  const n4 = await fixture.addFourthMember();
  const before = fixture.configuration.index;
  for (const address of ['a:1', 'b:1', 'a:1', 'b:1']) {
    await fixture.move(n4, address);
    await fixture.cluster.runUntil(() => n4.runningStore.ready);
    await fixture.cluster.runFor(2_000);
  }
  expect(fixture.configuration.index).toBe(before);
});

test('an initial member can move while the others keep their old --cluster', async () => {
  const fixture = await Fixture.start();
  const [n1] = fixture.cluster.nodes;
  await fixture.move(n1, 'elsewhere:77');
  await fixture.waitForAddresses(...fixture.cluster.nodes);
  expect(await fixture.cluster.readSpanNames(n1, 1)).toEqual(['span of 1']);
});

test('the cluster reconnects after all members moved, if one has the new addresses', async () => {
  const fixture = await Fixture.start();
  const { cluster } = fixture;
  await fixture.stop(...cluster.nodes);
  const moved = new Map(cluster.nodes.map(({ id }) => [id, `new-${id}:4319`]));
  for (const node of cluster.nodes) {
    node.address = `new-${node.id}:4319`;
    node.members = node === cluster.nodes[1] ? moved : new Map([...node.members, [node.id, node.address]]);
  }
  await cluster.start(...cluster.nodes);
  await fixture.waitForAddresses(...cluster.nodes);
});

test('the cluster reconnects after two members swapped addresses without reconfiguration', async () => {
  const fixture = await Fixture.start();
  const { cluster } = fixture;
  const [n1, n2] = cluster.nodes;
  await fixture.stop(...cluster.nodes);
  [n1.address, n2.address] = [n2.address, n1.address];
  await cluster.start(...cluster.nodes);
  await fixture.waitForAddresses(...cluster.nodes);
  expect(cluster.nodes.map(({ failure }) => failure)).toEqual([null, null, null]);
});

test("a member that moved reconnects even if it has its peers' addresses swapped", async () => {
  const fixture = await Fixture.start();
  const { cluster } = fixture;
  const [n1, n2, n3] = cluster.nodes;
  await fixture.stop(n1);
  n1.address = 'elsewhere:77';
  n1.members = new Map([
    [n1.id, n1.address],
    [n2.id, n3.address],
    [n3.id, n2.address],
  ]);
  await cluster.start(n1);
  await fixture.waitForAddresses(...cluster.nodes);
});

test('a node with a wiped disk and a new address replaces its old replica', async () => {
  const fixture = await Fixture.start();
  const [, n2] = fixture.cluster.nodes;
  await fixture.stop(n2);
  n2.disk.wipe();
  n2.address = 'elsewhere:77';
  n2.members = new Map([...n2.members, [n2.id, n2.address]]);
  await fixture.cluster.start(n2);
  await fixture.waitForAddresses(...fixture.cluster.nodes);
  expect(await fixture.cluster.readSpanNames(n2, 1)).toEqual(['span of 1']);
  expect(fixture.configuration.addresses).toMatchObject({ n2: 'elsewhere:77' });
});

test('a node with a duplicate ID does not displace the running member', async () => {
  const fixture = await Fixture.start();
  const { cluster } = fixture;
  const before = fixture.configuration;
  const duplicate = cluster.createJoiningNode('n2');
  duplicate.bootCount = 1;
  duplicate.address = 'elsewhere:77';
  duplicate.members = cluster.nodes[0].members;
  await cluster.start(duplicate);
  await cluster.runFor(10_000);
  expect(duplicate.logLines.filter((line) => line.includes('uses the same ID'))).not.toEqual([]);
  expect(duplicate.failure).toBeNull();
  await fixture.waitForAddresses(...cluster.nodes);
  expect(fixture.configuration).toEqual(before);
  // Once the original member has stopped, the duplicate can replace it.
  await fixture.stop(cluster.nodes[1]);
  await cluster.runUntil(() => duplicate.runningStore.ready);
  expect(fixture.configuration.voters).toHaveLength(3);
});
