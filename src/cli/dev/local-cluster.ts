/** A cluster of local processes, used by `quorate dev`, the library, the demo, the benchmarks and the system tests. */
import { join } from 'node:path';
import { LocalNode, type LocalNodeOptions } from './local-node.ts';
import { allocateNodePorts, type NodePorts } from './local-ports.ts';

const loopbackHost = '127.0.0.1';

export interface LocalClusterOptions extends Pick<
  LocalNodeOptions,
  'onLine' | 'onUnexpectedExit' | 'readyTimeoutMs' | 'listenHost'
> {
  /** Added to the environment of each node. */
  readonly environment?: LocalNodeOptions['environment'] | ((id: string) => LocalNodeOptions['environment']);
  /**
   * A parent directory in which each node uses a subdirectory named after its ID, or a function that returns a node's
   * directory.
   */
  readonly data: string | ((id: string) => string);
  /** The number of nodes, or their IDs. Defaults to 3. */
  readonly nodes?: number | readonly string[];
  /**
   * Node n<i> uses port base + 10(i-1) for gRPC, the next for HTTP, and the one after that for peers. By default, free
   * ports are chosen.
   */
  readonly basePort?: number;
  /** Returns a command to run a node under, such as `strace`. */
  readonly wrapper?: (id: string) => readonly string[];
  /**
   * Returns the address that node `from` should use to reach node `to`, which listens on `address`. A test can return
   * the address of a proxy. If `from` equals `to`, the result is the address that the node advertises, which its peers
   * try first.
   */
  readonly mapPeerAddress?: (from: string, to: string, address: string) => Promise<string>;
}

/** Options shared by all nodes, including those that join later. */
type NodeDefaults = Omit<LocalClusterOptions, 'nodes' | 'basePort' | 'mapPeerAddress'>;

/** Returns `n1`, `n2`, and so on. */
export const createNodeIds = (nodeCount: number): string[] =>
  Array.from({ length: nodeCount }, (_, index) => `n${index + 1}`);

/**
 * Assigns each node three consecutive ports. Node n<i> starts at `basePort` + 10(i-1). Nodes with other names are
 * numbered after the highest n<i>.
 */
export function assignPorts(basePort: number, ids: readonly string[]): NodePorts[] {
  const nodeNumbers = ids.map((id) => Number(/^n([1-9]\d?)$/.exec(id)?.[1] ?? 0));
  let highestNumber = Math.max(...nodeNumbers);
  return nodeNumbers.map((nodeNumber) => {
    const grpc = basePort + 10 * ((nodeNumber || (highestNumber += 1)) - 1);
    return { grpc, http: grpc + 1, peer: grpc + 2 };
  });
}

export class LocalCluster {
  readonly #nodes: LocalNode[];
  readonly #options: NodeDefaults;
  readonly #onExit = (): void => {
    for (const node of this.nodes) node.killWithoutWaiting();
  };

  private constructor(nodes: readonly LocalNode[], options: NodeDefaults) {
    this.#nodes = [...nodes];
    this.#options = options;
    // The nodes must not outlive this process, even if it crashes.
    process.on('exit', this.#onExit);
  }

  /** Creates the nodes, without starting them. */
  static async prepare(options: LocalClusterOptions): Promise<LocalCluster> {
    const {
      nodes: sizeOrIds = 3,
      basePort,
      mapPeerAddress = async (_from, _to, address) => address,
      ...defaults
    } = options;
    const ids = typeof sizeOrIds === 'number' ? createNodeIds(sizeOrIds) : sizeOrIds;
    const ports = basePort === undefined ? await allocateNodePorts(ids.length) : assignPorts(basePort, ids);
    // A fixed base port implies interactive use, where clients connect to `localhost`.
    const clientHost = basePort === undefined ? loopbackHost : 'localhost';
    const endpoints = ports.map((nodePorts, index) => ({
      id: ids[index] ?? '',
      ...formatAddresses(nodePorts, clientHost),
    }));
    const nodes = endpoints.map(async (node) => {
      const memberEntries = endpoints.map(async ({ id, peer }) => `${id}=${await mapPeerAddress(node.id, id, peer)}`);
      return createNode({ ...node, members: { cluster: (await Promise.all(memberEntries)).join(',') } }, defaults);
    });
    return new LocalCluster(await Promise.all(nodes), defaults);
  }

  get nodes(): readonly LocalNode[] {
    return this.#nodes;
  }

  /** Adds a node that will join the cluster through its first node, without starting it. */
  async addJoiningNode(id: string): Promise<LocalNode> {
    const [ports] = await allocateNodePorts(1);
    const [first] = this.#nodes;
    if (ports === undefined || first === undefined) throw new Error('there is no cluster to join');
    const node = createNode({ id, ...formatAddresses(ports), members: { join: first.peer } }, this.#options);
    this.#nodes.push(node);
    return node;
  }

  /**
   * Starts all nodes concurrently, and resolves when all are ready. If one fails to start, stops them all and rejects.
   */
  static async start(options: LocalClusterOptions): Promise<LocalCluster> {
    const cluster = await LocalCluster.prepare(options);
    try {
      await cluster.startAll();
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  /** Throws if there is no node with this ID. */
  node(id: string): LocalNode {
    const matchingNode = this.nodes.find((node) => node.id === id);
    if (matchingNode === undefined) throw new Error(`unknown node ${id}`);
    return matchingNode;
  }

  /** Starts every node that is not running, and resolves when all are ready. */
  async startAll(): Promise<void> {
    for (const node of this.nodes) if (node.process === null) node.spawn();
    await Promise.all(this.nodes.map((node) => node.waitUntilReady()));
  }

  /** Stops every node, and returns the exit statuses by node ID. */
  async stop(): Promise<Map<string, string>> {
    const exitStatuses = await Promise.all(this.nodes.map(async (node) => [node.id, await node.stop()] as const));
    process.off('exit', this.#onExit);
    return new Map(exitStatuses);
  }
}

type NodeEndpoints = Pick<LocalNodeOptions, 'id' | 'grpc' | 'http' | 'peer' | 'members'>;

function createNode(endpoints: NodeEndpoints, { data, wrapper, environment, ...defaults }: NodeDefaults): LocalNode {
  return new LocalNode({
    ...defaults,
    ...endpoints,
    wrapper: wrapper?.(endpoints.id),
    environment: (typeof environment === 'function' ? environment(endpoints.id) : environment) ?? {},
    data: typeof data === 'string' ? join(data, endpoints.id) : data(endpoints.id),
  });
}

const formatAddresses = (
  { grpc, http, peer }: NodePorts,
  clientHost = loopbackHost,
): Record<keyof NodePorts, string> => ({
  grpc: `${clientHost}:${grpc}`,
  http: `${clientHost}:${http}`,
  peer: `${loopbackHost}:${peer}`,
});
