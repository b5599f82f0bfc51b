/** Everything that a run of the bench starts, and a directory for its data. Both are removed in any case. */
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { firstIds, LocalCluster, type LocalClusterOptions } from '../../cluster/local-cluster.ts';
import { LocalGateway } from '../../cluster/local-gateway.ts';
import { freePort } from '../../cluster/local-ports.ts';
import type { Access } from '../load/load-messages.ts';
import { refuse } from './command-line.ts';
import { QuorateContender } from './contender.ts';
import { EtcdCluster } from './etcd-cluster.ts';

type Environment = NonNullable<LocalClusterOptions['environment']>;

export interface StageOptions {
  /** A directory on the disk to be measured. */
  readonly parent: string;
  readonly nodes: number;
}

export class Stage {
  readonly directory: string;
  readonly #options: StageOptions;
  readonly #clusters: LocalCluster[] = [];
  readonly #contenders: QuorateContender[] = [];
  #etcd: Promise<EtcdCluster> | undefined;
  #etcds = 0;
  #closing: Promise<void> | undefined;
  /** True after a signal to stop. Errors after that have no meaning. */
  #isInterrupted = false;

  private constructor(options: StageOptions) {
    this.#options = options;
    try {
      this.directory = mkdtempSync(join(options.parent, 'quorate-bench-'));
    } catch {
      refuse(`--dir must be a directory that can be written to, not ${options.parent}.`);
    }
    // The last step at exit, because a part of the bench may restart nodes while they are being stopped.
    process.once('exit', () => {
      for (const { nodes } of this.#clusters) for (const node of nodes) node.abandon();
      rmSync(this.directory, { recursive: true, force: true });
    });
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      process.once(signal, () => {
        this.#isInterrupted = true;
        void this.#close().finally(() => process.exit(130));
      });
    }
  }

  /** Runs `body` on a new stage, and tears the stage down afterwards. */
  static async run(options: StageOptions, body: (stage: Stage) => Promise<void>): Promise<void> {
    const stage = new Stage(options);
    try {
      await body(stage);
    } catch (error) {
      if (!stage.#isInterrupted) throw error;
    } finally {
      await stage.#close();
    }
  }

  /** The nodes of each cluster. */
  get ids(): readonly string[] {
    return firstIds(this.#options.nodes);
  }

  /** Starts a new cluster. Resolves when its nodes serve. `name` is that of its directory. */
  async startCluster(environment: Environment = {}, name = 'quorate'): Promise<LocalCluster> {
    const cluster = await LocalCluster.prepare({ nodes: this.ids, data: join(this.directory, name), environment });
    this.#clusters.push(cluster);
    await cluster.startAll();
    return cluster;
  }

  /** Starts a new cluster with a load generator. */
  async startQuorate(
    environment: Environment = {},
    { name, access }: { readonly name?: string; readonly access?: Access } = {},
  ): Promise<QuorateContender> {
    const contender = new QuorateContender(await this.startCluster(environment, name), access);
    this.#contenders.push(contender);
    return contender;
  }

  /** Runs `body` beside a new, empty etcd, and removes that etcd afterwards. */
  async besideEtcd<T>(body: (etcd: EtcdCluster) => Promise<T>): Promise<T> {
    if (this.#closing !== undefined) throw new Error('the bench was told to stop');
    this.#etcds += 1;
    this.#etcd = EtcdCluster.start(join(this.directory, `etcd-${this.#etcds}`));
    try {
      return await body(await this.#etcd);
    } finally {
      await this.#stopEtcd();
    }
  }

  async #close(): Promise<void> {
    this.#closing ??= (async () => {
      for (const { generator } of this.#contenders) generator.stop();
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
export async function startGateway(behind: readonly string[]): Promise<LocalGateway> {
  const gateway = new LocalGateway({
    id: 'gateway',
    behind,
    http: `127.0.0.1:${await freePort()}`,
    grpc: `127.0.0.1:${await freePort()}`,
    environment: { QUORATE_LOG_LEVEL: 'warn' },
  });
  process.once('exit', () => gateway.abandon());
  await gateway.start();
  return gateway;
}
