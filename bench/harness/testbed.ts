/** Owns the processes and the data directory of a benchmark run, and cleans them up however the run ends. */
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createNodeIds, LocalCluster, type LocalClusterOptions } from '../../src/cli/dev/local-cluster.ts';
import { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { Credentials } from '../load/load-messages.ts';
import { exitWithUsageError } from './command-line.ts';
import { QuorateUnderTest } from './system-under-test.ts';
import { EtcdCluster } from './etcd-cluster.ts';

type Environment = NonNullable<LocalClusterOptions['environment']>;

export interface TestbedOptions {
  /** A directory on the disk to be measured. */
  readonly parentDirectory: string;
  readonly nodeCount: number;
  /** The `--pack-after` of the clusters that do not set their own. */
  readonly packAfter?: string;
}

interface ClusterOverrides extends Pick<LocalClusterOptions, 'mapPeerAddress'> {
  readonly nodeCount?: number;
  /** The executable to start instead of this checkout. */
  readonly program?: string;
}

export class Testbed {
  readonly directory: string;
  readonly #options: TestbedOptions;
  readonly #clusters: LocalCluster[] = [];
  readonly #systems: QuorateUnderTest[] = [];
  #etcd: Promise<EtcdCluster> | undefined;
  #etcdCount = 0;
  #closing: Promise<void> | undefined;
  /** True after SIGINT or SIGTERM. Later errors are caused by the shutdown, and are ignored. */
  #isInterrupted = false;

  private constructor(options: TestbedOptions) {
    this.#options = options;
    try {
      this.directory = mkdtempSync(join(options.parentDirectory, 'quorate-bench-'));
    } catch {
      exitWithUsageError(`--dir must be a writable directory, not ${options.parentDirectory}.`);
    }
    // A last resort at exit, because a benchmark may restart nodes while they are being stopped.
    process.once('exit', () => {
      for (const { nodes } of this.#clusters) for (const node of nodes) node.killWithoutWaiting();
      rmSync(this.directory, { recursive: true, force: true });
    });
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      process.once(signal, () => {
        this.#isInterrupted = true;
        void this.#close().finally(() => process.exit(130));
      });
    }
  }

  /** Runs `body` on a new testbed, and then tears the testbed down. */
  static async run(options: TestbedOptions, body: (testbed: Testbed) => Promise<void>): Promise<void> {
    const testbed = new Testbed(options);
    try {
      await body(testbed);
    } catch (error) {
      if (!testbed.#isInterrupted) throw error;
    } finally {
      await testbed.#close();
    }
  }

  /** The node IDs, which are the same in every cluster. */
  get nodeIds(): readonly string[] {
    return createNodeIds(this.#options.nodeCount);
  }

  /** Starts a new cluster in the subdirectory `name`, and waits until its nodes are ready. */
  async startCluster(
    environment: Environment = {},
    name = 'quorate',
    { nodeCount = this.#options.nodeCount, program = currentProgramPath, ...options }: ClusterOverrides = {},
  ): Promise<LocalCluster> {
    const { packAfter } = this.#options;
    const cluster = await LocalCluster.prepare({
      ...options,
      nodes: nodeCount,
      data: join(this.directory, name),
      environment: (id) => ({
        ...(packAfter !== undefined && { QUORATE_PACK_AFTER: packAfter }),
        ...(typeof environment === 'function' ? environment(id) : environment),
      }),
    });
    for (const node of cluster.nodes) node.program = program;
    this.#clusters.push(cluster);
    await cluster.startAll();
    return cluster;
  }

  /** Stops a cluster and deletes its data, so that its name can be used again. */
  async removeCluster(cluster: LocalCluster): Promise<void> {
    await cluster.stop();
    for (const { data } of cluster.nodes) rmSync(data, { recursive: true, force: true });
  }

  /** Starts a new cluster with a load generator. */
  async startQuorate(
    environment: Environment = {},
    {
      name,
      credentials,
      ...overrides
    }: ClusterOverrides & { readonly name?: string; readonly credentials?: Credentials } = {},
  ): Promise<QuorateUnderTest> {
    const system = new QuorateUnderTest(await this.startCluster(environment, name, overrides), credentials);
    this.#systems.push(system);
    return system;
  }

  /** Runs `body` with a new, empty etcd cluster, and then removes that cluster. */
  async withEtcd<T>(body: (etcd: EtcdCluster) => Promise<T>): Promise<T> {
    if (this.#closing !== undefined) throw new Error('the benchmark is shutting down');
    this.#etcdCount += 1;
    this.#etcd = EtcdCluster.start(join(this.directory, `etcd-${this.#etcdCount}`));
    try {
      return await body(await this.#etcd);
    } finally {
      await this.#stopEtcd();
    }
  }

  async #close(): Promise<void> {
    this.#closing ??= (async () => {
      for (const { generator } of this.#systems) generator.stop();
      await Promise.all([...this.#clusters.map((cluster) => cluster.stop()), this.#stopEtcd()]);
      rmSync(this.directory, { recursive: true, force: true });
    })();
    await this.#closing;
  }

  async #stopEtcd(): Promise<void> {
    const etcd = await this.#etcd?.catch(() => undefined);
    this.#etcd = undefined;
    await etcd?.stop();
  }
}

/** Starts a gateway with these upstream flags. The caller stops it; otherwise it is killed when this process exits. */
export async function startGateway(
  upstreamFlags: readonly string[],
  program = currentProgramPath,
): Promise<LocalGateway> {
  const gateway = new LocalGateway({
    id: 'gateway',
    backendFlags: upstreamFlags,
    http: `127.0.0.1:${await allocatePort()}`,
    grpc: `127.0.0.1:${await allocatePort()}`,
    environment: { QUORATE_LOG_LEVEL: 'warn' },
  });
  gateway.program = program;
  process.once('exit', () => gateway.killWithoutWaiting());
  await gateway.start();
  return gateway;
}
