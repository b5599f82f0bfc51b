/** A `StoreCluster` whose nodes use the real transport over simulated streams, with links that tests can degrade. */
import type { Mode } from '../../src/raft/types.ts';
import { TcpTransport } from '../../src/replication/transport/tcp.ts';
import { type Link, SimPipeNetwork, type Wire } from '../sim/platform/pipe.ts';
import { encodeTestExport } from '../store/export-fixtures.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from './store-cluster.ts';

const port = 4319;
const maxSpanBytes = 16_000;

export interface TcpClusterOptions extends Pick<StoreClusterOptions, 'seed' | 'tuning'> {
  readonly mode?: Mode;
  readonly packAfterMs?: number;
}

export class TcpCluster extends StoreCluster {
  readonly pipes: SimPipeNetwork;
  #nextTrace = 1_000;

  constructor(options: TcpClusterOptions = {}) {
    super({
      ...options,
      logVerifyBytes: 1e6,
      connect: (node, { process, clock, random }) =>
        new TcpTransport({
          self: node.id,
          listen: { host: node.id, port },
          ...(node.members.size === 0 && { join: { host: this.leader?.id ?? 'n1', port } }),
          network: this.pipes.createInterface(node.id, process),
          clock,
          random,
          log: (line) => {
            node.logLines.push(`info: ${line}`);
            node.logFields.push({});
          },
        }),
    });
    this.pipes = new SimPipeNetwork(this.scheduler, this.random.fork('pipes'));
  }

  /** Resolves once all nodes are ready, and have exchanged reports. */
  static async start(options: TcpClusterOptions = {}): Promise<TcpClusterFixture> {
    const cluster = new TcpCluster(options);
    for (const node of cluster.nodes) {
      node.mode = options.mode ?? null;
      node.packAfterMs = options.packAfterMs ?? node.packAfterMs;
    }
    await cluster.start(...cluster.nodes);
    await cluster.runUntil(() => cluster.leader !== null);
    await cluster.runFor(2_000);
    await cluster.waitUntilCaughtUp();
    const { leader } = cluster;
    if (leader === null) throw new Error('the cluster has no leader');
    const followers = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
    return { cluster, leader, followers };
  }

  link(from: ClusterNode, to: ClusterNode): Link {
    return this.pipes.link(from.id, to.id);
  }

  /** Silently drops all packets between two nodes. */
  cut(first: ClusterNode, second: ClusterNode): void {
    this.link(first, second).cut = true;
    this.link(second, first).cut = true;
  }

  isolate(node: ClusterNode): void {
    for (const other of [...this.nodes, ...this.joiningNodes]) this.cut(node, other);
  }

  /** Makes all traffic from or to a node share one wire. */
  throttle(node: ClusterNode, direction: 'uplink' | 'downlink', wire: Wire): void {
    for (const other of [...this.nodes, ...this.joiningNodes])
      (direction === 'uplink' ? this.link(node, other) : this.link(other, node)).wire = wire;
  }

  /** Exports new traces of about `bytes` in total. Resolves with whether the export was acknowledged. */
  export(node: ClusterNode, bytes: number): Promise<boolean> {
    const spanCount = Math.ceil(bytes / maxSpanBytes);
    const spans = Array.from({ length: spanCount }, () => {
      this.#nextTrace += 1;
      const text = `${this.#nextTrace}`.padEnd(bytes / spanCount, 'x');
      return { trace: this.#nextTrace, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 };
    });
    return node.runningStore.write(encodeTestExport(spans)).then(
      () => true,
      () => false,
    );
  }
}

export interface TcpClusterFixture {
  readonly cluster: TcpCluster;
  readonly leader: ClusterNode;
  readonly followers: readonly [ClusterNode, ClusterNode];
}
