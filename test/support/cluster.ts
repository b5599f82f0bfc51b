/** A cluster of real processes for one test, with its own ports and a temporary directory that is removed on stop. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalClusterOptions } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { Plant } from './plant.ts';
import { waitForLeader, QuorateClient } from './quorate-client.ts';
import { LeakDetector } from './secrets.ts';
import { areDeadlinesExtended } from './time-limits.ts';
import { hangTimeoutMs } from './timeouts.ts';

const plantLoader = join(import.meta.dirname, 'plant.ts');
const deadlineLoader = new URL('extended-deadlines.ts', import.meta.url);

export type NodeEnvironment = Readonly<Record<`QUORATE_${string}`, string>>;

export interface TestClusterOptions extends Pick<LocalClusterOptions, 'mapPeerAddress' | 'wrapper' | 'onLine'> {
  readonly nodes?: number;
  /** Returns a node's data directory. Defaults to a path in the cluster's temporary directory. */
  readonly data?: (id: string) => string;
  /** A bug to plant in every node. */
  readonly plant?: Plant;
  /**
   * The executable to start instead of this checkout. The PROGRAM environment variable sets the default, so that all
   * tests can run against a package.
   */
  readonly program?: string;
  /** Additional environment variables for each node, for example `{ QUORATE_RETENTION: '10s' }`. */
  readonly settings?: NodeEnvironment | ((id: string) => NodeEnvironment);
}

export class TestCluster {
  readonly directory: string;
  readonly #cluster: LocalCluster;
  readonly #clients: Map<string, QuorateClient>;
  readonly #crashes: string[];
  readonly #leakDetector: LeakDetector;

  private constructor(
    directory: string,
    cluster: LocalCluster,
    crashes: string[],
    leakDetector: LeakDetector,
    clientOptions: { timeoutMs?: number },
  ) {
    this.#leakDetector = leakDetector;
    this.directory = directory;
    this.#cluster = cluster;
    this.#crashes = crashes;
    this.#clients = new Map(
      cluster.nodes.map(({ id, http }) => [id, new QuorateClient({ id, url: http, ...clientOptions })]),
    );
  }

  /** Starts the nodes, and resolves when all are ready. */
  static async start({
    nodes = 3,
    plant,
    data,
    program = process.env['PROGRAM'],
    settings = {},
    onLine,
    ...localOptions
  }: TestClusterOptions = {}): Promise<TestCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-test-'));
    const crashes: string[] = [];
    const onUnexpectedExit = ({ id, lastLines }: LocalNode, exitStatus: string): void => {
      crashes.push(`${id} exited unexpectedly (${exitStatus}):\n${lastLines.join('\n')}`);
    };
    const plantVariables =
      plant === undefined ? {} : { PLANT: JSON.stringify(plant), NODE_OPTIONS: `--import=${plantLoader}` };
    const deadlineVariables = areDeadlinesExtended() ? { NODE_OPTIONS: `--import=${deadlineLoader.href}` } : {};
    const leakDetector = new LeakDetector();
    const cluster = await LocalCluster.prepare({
      ...localOptions,
      data: data ?? directory,
      nodes,
      readyTimeoutMs: hangTimeoutMs,
      environment: (id) => ({
        QUORATE_LOG_LEVEL: 'trace',
        ...(typeof settings === 'function' ? settings(id) : settings),
        ...deadlineVariables,
        ...plantVariables,
      }),
      onLine: (id, line) => {
        leakDetector.scan(line);
        onLine?.(id, line);
      },
      onUnexpectedExit,
    });
    if (program !== undefined) for (const node of cluster.nodes) node.program = program;
    const testCluster = new TestCluster(
      directory,
      cluster,
      crashes,
      leakDetector,
      areDeadlinesExtended() ? { timeoutMs: hangTimeoutMs } : {},
    );
    try {
      await cluster.startAll();
      return testCluster;
    } catch (error) {
      await testCluster.stop();
      throw error;
    }
  }

  get ids(): readonly string[] {
    return [...this.#clients.keys()];
  }

  get clients(): readonly QuorateClient[] {
    return [...this.#clients.values()];
  }

  get nodes(): readonly LocalNode[] {
    return this.#cluster.nodes;
  }

  client(id: string): QuorateClient {
    const client = this.#clients.get(id);
    if (client === undefined) throw new Error(`there is no node ${id}`);
    return client;
  }

  node(id: string): LocalNode {
    return this.#cluster.node(id);
  }

  /** Returns the clients of all nodes except `ids`. */
  clientsExcept(...ids: readonly string[]): readonly QuorateClient[] {
    return this.clients.filter((client) => !ids.includes(client.id));
  }

  /** Waits until the nodes of all `clients` agree on a leader, and returns it. */
  async leader(clients: readonly QuorateClient[] = this.clients): Promise<{ id: string; term: number }> {
    return waitForLeader(clients);
  }

  /** Starts a new node, which waits to be added to the cluster. */
  async startJoiningNode(id: string, program?: string, settings: NodeEnvironment = {}): Promise<QuorateClient> {
    const node = await this.#cluster.addJoiningNode(id);
    if (program !== undefined) node.program = program;
    node.environment = { ...node.environment, ...settings };
    const client = new QuorateClient({ id, url: node.http });
    this.#clients.set(id, client);
    await node.start({ ready: false });
    return client;
  }

  /** Stops a node that has left the cluster and discards its client. Returns its exit status. */
  async retireNode(id: string): Promise<string> {
    const client = this.client(id);
    this.#clients.delete(id);
    const exitStatus = await this.node(id).stop();
    client.close();
    return exitStatus;
  }

  /** Starts every node that is down, and resolves when all are ready. */
  async startAll(): Promise<void> {
    await this.#cluster.startAll();
  }

  /**
   * Stops all nodes and removes their data. Rejects if a node exited unexpectedly, which usually means a violated
   * invariant, or if a secret was logged.
   */
  async stop(): Promise<void> {
    for (const client of this.clients) client.close();
    await this.#cluster.stop();
    rmSync(this.directory, { recursive: true, force: true });
    if (this.#crashes.length > 0) throw new Error(this.#crashes.join('\n\n'));
    this.#leakDetector.check();
  }
}
