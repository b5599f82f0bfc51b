/**
 * Three nodes in containers on a private network, each with a volume, a read-only root and 512 MB of memory. Everything
 * is removed after the test. Partitions are firewall rules in a container's network namespace, which requires root.
 */
import { execFileSync } from 'node:child_process';
import { GenericContainer, getContainerRuntimeClient, Network, Wait } from 'testcontainers';
import type { ContainerRuntimeClient, StartedNetwork, StartedTestContainer } from 'testcontainers';
import { createNodeIds } from '../../src/cli/dev/local-cluster.ts';
import { allocateNodePorts } from '../../src/cli/dev/local-ports.ts';
import { QuorateClient } from '../support/quorate-client.ts';

const memoryGiB = 0.5;
const httpPort = 4318;
const startTimeoutMs = 180_000;

/** A container with the same restrictions as those in compose.yaml. */
class NodeContainer extends GenericContainer {
  constructor(image: string) {
    super(image);
    this.hostConfig.ReadonlyRootfs = true;
    this.withDroppedCapabilities('ALL').withSecurityOpt('no-new-privileges').withResourcesQuota({ memory: memoryGiB });
  }
}

export interface ContainerExit {
  readonly exitCode: number;
  readonly oomKilled: boolean;
}

export class ContainerCluster {
  readonly ids = createNodeIds(3);
  readonly clients: readonly QuorateClient[];
  readonly #docker: ContainerRuntimeClient;
  readonly #network: StartedNetwork;
  readonly #ports: readonly number[];
  readonly #containers = new Map<string, StartedTestContainer>();

  private constructor(docker: ContainerRuntimeClient, network: StartedNetwork, ports: readonly number[]) {
    this.#docker = docker;
    this.#network = network;
    this.#ports = ports;
    this.clients = this.ids.map((id, n) => new QuorateClient({ id, url: `http://127.0.0.1:${ports[n]}` }));
  }

  /** Starts three nodes, and resolves when all are ready. */
  static async start(image: string): Promise<ContainerCluster> {
    const ports = await allocateNodePorts(3);
    const network = await new Network().start();
    const cluster = new ContainerCluster(
      await getContainerRuntimeClient(),
      network,
      ports.map(({ http }) => http),
    );
    try {
      await Promise.all(cluster.ids.map(async (id) => cluster.startNode(id, image)));
      return cluster;
    } catch (error) {
      await cluster.remove();
      throw error;
    }
  }

  client(id: string): QuorateClient {
    const client = this.clients.find((candidate) => candidate.id === id);
    if (client === undefined) throw new Error(`there is no node ${id}`);
    return client;
  }

  #getVolumeName(id: string): string {
    return `${this.#network.getName()}-${id}`;
  }

  /** Starts a new container on the node's volume, and resolves when it is ready. */
  async startNode(id: string, image: string): Promise<void> {
    const container = await new NodeContainer(image)
      .withNetwork(this.#network)
      .withNetworkAliases(id)
      .withEnvironment({
        QUORATE_ID: id,
        QUORATE_ALLOW_INSECURE_PEERS: 'true',
        QUORATE_CLUSTER: this.ids.map((peerId) => `${peerId}=${peerId}:4319`).join(','),
      })
      .withBindMounts([{ source: this.#getVolumeName(id), target: '/data' }])
      .withExposedPorts({ container: httpPort, host: this.#ports[this.ids.indexOf(id)] ?? 0 })
      // The default port check requires a shell in the image.
      .withWaitStrategy(Wait.forHttp('/readyz', httpPort).forStatusCode(200))
      .withStartupTimeout(startTimeoutMs)
      .start();
    this.#containers.set(id, container);
  }

  #getContainer(id: string): StartedTestContainer {
    const container = this.#containers.get(id);
    if (container === undefined) throw new Error(`${id} is not running`);
    return container;
  }

  /** Stops and removes the container, but keeps its volume. */
  async stop(id: string): Promise<ContainerExit> {
    const container = this.#docker.container.getById(this.#getContainer(id).getId());
    await container.stop({ t: 30 });
    const { ExitCode: exitCode, OOMKilled: oomKilled } = (await container.inspect()).State;
    await container.remove();
    this.#containers.delete(id);
    return { exitCode, oomKilled };
  }

  getAddress(id: string): string {
    return this.#getContainer(id).getIpAddress(this.#network.getName());
  }

  /** Drops all packets between the node and its peers. Clients can still reach it. */
  isolate(id: string): void {
    for (const peerId of this.ids.filter((peer) => peer !== id)) {
      this.#runIptables(id, '--append', 'INPUT', '--source', this.getAddress(peerId), '--jump', 'DROP');
      this.#runIptables(id, '--append', 'OUTPUT', '--destination', this.getAddress(peerId), '--jump', 'DROP');
    }
  }

  heal(id: string): void {
    this.#runIptables(id, '--flush');
  }

  #runIptables(id: string, ...rule: readonly string[]): void {
    const format = ['--format', '{{.State.Pid}}'];
    const pid = execFileSync('docker', ['inspect', ...format, this.#getContainer(id).getId()], { encoding: 'utf8' });
    execFileSync('nsenter', ['--target', pid.trim(), '--net', 'iptables', ...rule]);
  }

  /** Removes the containers, volumes and network. */
  async remove(): Promise<void> {
    for (const client of this.clients) client.close();
    await Promise.all([...this.#containers.values()].map(async (container) => container.stop({ timeout: 0 })));
    for (const id of this.ids) execFileSync('docker', ['volume', 'rm', '--force', this.#getVolumeName(id)]);
    await this.#network.stop();
  }
}
