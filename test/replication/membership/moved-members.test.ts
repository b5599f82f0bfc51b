/** Members that come back at other addresses: the real transport over simulated streams (rules B2, G4; invariant M6). */
import { expect, test } from 'vitest';
import { parseHostPort } from '../../../src/platform/pipe.ts';
import { isJoint } from '../../../src/raft/configuration.ts';
import type { Configuration } from '../../../src/raft/types.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import { SimPipeNetwork } from '../../sim/platform/pipe.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

const addressOf = (text: string) => parseHostPort(text) ?? { host: '', port: 0 };

class Stage {
  readonly #pipes: SimPipeNetwork;
  readonly cluster: StoreCluster;

  private constructor() {
    this.cluster = new StoreCluster({
      logVerifyBytes: 1e6,
      connect: ({ id, address, members }, { process, clock, random }) => {
        const listen = addressOf(address);
        const join = members.size > 0 ? {} : { join: addressOf('n1:4319') };
        return new TcpTransport({
          self: id,
          listen,
          network: this.#pipes.view(listen.host, process),
          clock,
          random,
          ...join,
        });
      },
    });
    this.#pipes = new SimPipeNetwork(this.cluster.scheduler, new SimRandom(1));
  }

  /** Three members that are ready and hold trace 1. */
  static async founded(): Promise<Stage> {
    const stage = new Stage();
    const { cluster } = stage;
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
    await cluster.write(cluster.nodes[0], [1]);
    return stage;
  }

  /** A fourth member, which came with --join. */
  async joined(): Promise<ClusterNode> {
    const { cluster } = this;
    const node = cluster.createJoiningNode('n4');
    await cluster.start(node);
    await cluster.runUntil(() => cluster.leader?.runningStore.cluster.status.applicants.length === 1);
    const change = { kind: 'add', node: node.id, replaces: null, expected: null } as const;
    await cluster.scheduler.complete(cluster.nodes[0].runningStore.cluster.changeMembers(change));
    await cluster.runUntil(() => node.runningStore.ready && !isJoint(this.inForce));
    return node;
  }

  async stop(...nodes: readonly ClusterNode[]): Promise<void> {
    await this.cluster.scheduler.complete(Promise.all(nodes.map((node) => node.stop())));
  }

  /** It stops, and comes back elsewhere. */
  async move(node: ClusterNode, address: string): Promise<void> {
    await this.stop(node);
    node.address = address;
    if (node.members.size > 0) node.members = new Map([...node.members, [node.id, address]]);
    await this.cluster.start(node);
  }

  /** Everybody who runs is ready, and names these addresses. */
  async agreed(...nodes: readonly ClusterNode[]): Promise<void> {
    const expected = nodes
      .map(({ id, address }) => `${id} ${address}`)
      .toSorted()
      .join();
    const named = ({ runningStore }: ClusterNode) =>
      runningStore.cluster.status.members.map(({ id, peer }) => `${id} ${peer}`).toSorted();
    await this.cluster.runUntil(() =>
      nodes.every((node) => node.runningStore.ready && named(node).join() === expected),
    );
  }

  /** The configuration in force at the leader. */
  get inForce(): Configuration & { readonly index: number } {
    const at = this.cluster.leader?.runningStore.cluster.replicaStatus?.configuration;
    if (at === undefined) throw new Error('nobody leads');
    return { index: at.index, ...at.configuration };
  }
}

test('a member that joined comes back elsewhere, and the log names its new address, once', async () => {
  const stage = await Stage.founded();
  const { cluster } = stage;
  const n4 = await stage.joined();
  const before = stage.inForce;
  await stage.move(n4, 'elsewhere:77');
  await stage.agreed(n4, ...cluster.nodes);
  expect(stage.inForce).toEqual(before);
  await cluster.runUntil(() => stage.inForce.index > before.index);
  const after = stage.inForce;
  expect(after).toMatchObject({ voters: before.voters, addresses: { ...before.addresses, n4: 'elsewhere:77' } });
  await cluster.runFor(6_000);
  expect(stage.inForce).toEqual(after);
});

test('a member that comes and goes between two addresses makes no entries', async () => {
  const stage = await Stage.founded();
  const n4 = await stage.joined();
  const before = stage.inForce.index;
  for (const address of ['a:1', 'b:1', 'a:1', 'b:1']) {
    await stage.move(n4, address);
    await stage.cluster.runUntil(() => n4.runningStore.ready);
    await stage.cluster.runFor(2_000);
  }
  expect(stage.inForce.index).toBe(before);
});

test('a founder comes back elsewhere, and the others go by the --cluster of before', async () => {
  const stage = await Stage.founded();
  const [n1] = stage.cluster.nodes;
  await stage.move(n1, 'elsewhere:77');
  await stage.agreed(...stage.cluster.nodes);
  expect(await stage.cluster.readSpanNames(n1, 1)).toEqual(['span of 1']);
});

test('all members moved while they were down, and one alone was told where the others are', async () => {
  const stage = await Stage.founded();
  const { cluster } = stage;
  await stage.stop(...cluster.nodes);
  const moved = new Map(cluster.nodes.map(({ id }) => [id, `new-${id}:4319`]));
  for (const node of cluster.nodes) {
    node.address = `new-${node.id}:4319`;
    node.members = node === cluster.nodes[1] ? moved : new Map([...node.members, [node.id, node.address]]);
  }
  await cluster.start(...cluster.nodes);
  await stage.agreed(...cluster.nodes);
});

test('two members changed places, and nobody was told', async () => {
  const stage = await Stage.founded();
  const { cluster } = stage;
  const [n1, n2] = cluster.nodes;
  await stage.stop(...cluster.nodes);
  [n1.address, n2.address] = [n2.address, n1.address];
  await cluster.start(...cluster.nodes);
  await stage.agreed(...cluster.nodes);
  expect(cluster.nodes.map(({ failure }) => failure)).toEqual([null, null, null]);
});

test('a member that moved takes the other two for each other, and meets them all the same', async () => {
  const stage = await Stage.founded();
  const { cluster } = stage;
  const [n1, n2, n3] = cluster.nodes;
  await stage.stop(n1);
  n1.address = 'elsewhere:77';
  n1.members = new Map([
    [n1.id, n1.address],
    [n2.id, n3.address],
    [n3.id, n2.address],
  ]);
  await cluster.start(n1);
  await stage.agreed(...cluster.nodes);
});

test('a disk that was replaced comes at another address, and takes its place', async () => {
  const stage = await Stage.founded();
  const [, n2] = stage.cluster.nodes;
  await stage.stop(n2);
  n2.disk.wipe();
  n2.address = 'elsewhere:77';
  n2.members = new Map([...n2.members, [n2.id, n2.address]]);
  await stage.cluster.start(n2);
  await stage.agreed(...stage.cluster.nodes);
  expect(await stage.cluster.readSpanNames(n2, 1)).toEqual(['span of 1']);
  expect(stage.inForce.addresses).toMatchObject({ n2: 'elsewhere:77' });
});

test('an id that was given twice does not push the member out that has it', async () => {
  const stage = await Stage.founded();
  const { cluster } = stage;
  const before = stage.inForce;
  const second = cluster.createJoiningNode('n2');
  second.bootCount = 1;
  second.address = 'elsewhere:77';
  second.members = cluster.nodes[0].members;
  await cluster.start(second);
  await cluster.runFor(10_000);
  expect(second.logLines.filter((line) => line.includes('has the same id'))).not.toEqual([]);
  expect(second.failure).toBeNull();
  await stage.agreed(...cluster.nodes);
  expect(stage.inForce).toEqual(before);
  // The member is gone for good: now the other one may take its place.
  await stage.stop(cluster.nodes[1]);
  await cluster.runUntil(() => second.runningStore.ready);
  expect(stage.inForce.voters).toHaveLength(3);
});
