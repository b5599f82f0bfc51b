/** Three nodes on simulated machines and a network without faults, for stories about one fault at a time. */
import { type FormatRange, formatRange } from '../../src/raft/format-level.ts';
import { asNodeId, type Mode, type NodeId } from '../../src/raft/types.ts';
import { entryKey } from '../../src/store/log/log-keys.ts';
import { type TraceReadResult, TraceStore } from '../../src/service/trace-store.ts';
import { getMessageFormatLevel } from '../../src/replication/transport/message-level.ts';
import type { Transport } from '../../src/replication/transport/transport.ts';
import { ObservedTransport } from '../sim/links.ts';
import { MessageLinks } from '../sim/message-links.ts';
import { ClockSkew } from '../sim/platform/clock.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { toByteKey } from '../sim/platform/ordered-bytes.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';
import { encodeTestExport, decodeTestSpans, makeTraceId } from '../store/export-fixtures.ts';

/** From one pass of the scrub to the next. */
export const scrubRestMs = 20_000;

const members = ['n1', 'n2', 'n3'].map(asNodeId);

/** One span of a trace. */
export const smallExport = (trace: number): Uint8Array =>
  encodeTestExport([{ trace, resource: 'r', scope: 's', text: `span of ${trace}`, startNs: 1, endNs: 2 }]);

export class ClusterNode {
  readonly id: NodeId;
  readonly disk: SimDiskState;
  readonly skew = new ClockSkew();
  /** What it logged, `level: sentence`. */
  readonly log: string[] = [];
  store: TraceStore | null = null;
  failure: Error | null = null;
  /** What its binary reads, from the next start on. */
  formats: FormatRange = formatRange;
  /** `--mode`, from the next start on. */
  mode: Mode | null = null;
  /** `--archive`, from the next start on; undefined: that of the cluster. */
  archive: StoreOptions['archive'];
  /** Where it listens for the others, from the next start on. */
  address: string;
  /** `--cluster`, from the next start on; nobody for a node that joins. */
  members: ReadonlyMap<NodeId, string>;
  readonly #cluster: StoreCluster;
  #platform: SimPlatform | null = null;
  /** Starts so far; each has random numbers of its own. */
  boots = 0;

  constructor(id: NodeId, cluster: StoreCluster, among: readonly NodeId[] = members, disk?: SimDiskState) {
    this.id = id;
    this.address = `${id}:4319`;
    this.members = new Map(among.map((member) => [member, `${member}:4319`]));
    this.#cluster = cluster;
    this.disk = disk ?? new SimDiskState(cluster.random.fork(`disk of ${id}`));
  }

  get opened(): TraceStore {
    if (this.store === null) throw new Error(`${this.id} does not run`);
    return this.store;
  }

  /** Resolves when it has opened its data directory. */
  async start(): Promise<void> {
    const { scheduler, random, connect } = this.#cluster;
    this.boots += 1;
    const platform = bootSimPlatform(
      { scheduler, disk: this.disk, skew: this.skew },
      random.fork(`${this.id}.${this.boots}`),
    );
    this.#platform = platform;
    const note = (level: string) => (_: object, message: string) => this.log.push(`${level}: ${message}`);
    this.store = await TraceStore.open({
      platform,
      transport: new ObservedTransport(connect(this, platform), platform.process, {
        onSend: (from, to, message) => {
          this.#cluster.sent.push(`${from}>${to} ${message.kind}`);
          if (message.kind === 'raft' && message.message.type === 'append' && message.message.entries.length > 0)
            this.#cluster.appends.push({ to, entries: message.message.entries.length });
        },
        onDeliver: (_, to, message) => {
          if (getMessageFormatLevel(message) > this.formats.newest)
            this.#cluster.unreadable.push(`${message.kind} to ${to}`);
        },
      }),
      node: this.id,
      http: `http://${this.id}`,
      address: this.address,
      members: this.members,
      mode: this.mode,
      logger: { debug: note('debug'), info: note('info'), warn: note('warn'), error: note('error') },
      tuning: {
        indexFlushEntries: 1,
        logVerifyBytes: this.#cluster.logVerifyBytes,
        scrubRestMs,
        ...this.#cluster.tuning,
      },
      ...(this.#cluster.retention === undefined ? {} : { retention: this.#cluster.retention }),
      archive: (this.archive === undefined ? this.#cluster.archive : this.archive) ?? null,
      formats: this.formats,
      fatal: (error) => (this.failure = error),
    });
  }

  crash(): void {
    this.#platform?.disk.crash('process');
    this.store = null;
  }

  /** It sees nothing and does nothing for so long; what comes meanwhile waits (SIGSTOP, or a loop that is stuck). */
  pauseFor(durationMs: number): void {
    this.#platform?.process.pauseFor(durationMs);
  }

  /** It closes all it has open, and its process ends. */
  async stop(): Promise<void> {
    await this.opened.close();
    this.crash();
  }

  flipEntry(index: number): void {
    this.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
  }

  loseEntry(index: number): void {
    this.disk.keyValue('log').apply([{ key: toByteKey(entryKey(index)), value: undefined }], true);
  }

  entryOnDisk(index: number): string | undefined {
    const record = this.disk.peek('log', entryKey(index));
    return record && Buffer.from(record).toString('hex');
  }
}

type StoreOptions = Parameters<typeof TraceStore.open>[0];

export interface StoreClusterOptions extends Pick<StoreOptions, 'tuning' | 'retention' | 'archive'> {
  /** The end of each log that is verified at open. */
  readonly logVerifyBytes: number;
  /** Gives a node its transport for one run. */
  readonly connect?: (node: ClusterNode, platform: SimPlatform) => Transport;
}

export class StoreCluster {
  readonly scheduler = new SimScheduler();
  readonly random: SimRandom;
  readonly network: MessageLinks;
  readonly nodes: readonly [ClusterNode, ClusterNode, ClusterNode];
  readonly newcomers: ClusterNode[] = [];
  /** Kinds of the messages that left, by sender. */
  readonly sent: string[] = [];
  /** Appends with entries that left, and how many they brought. */
  readonly appends: { readonly to: NodeId; readonly entries: number }[] = [];
  /** What reached a node that cannot read it. */
  readonly unreadable: string[] = [];

  readonly logVerifyBytes: number;
  readonly connect: (node: ClusterNode, platform: SimPlatform) => Transport;
  readonly tuning: StoreOptions['tuning'];
  readonly retention: StoreOptions['retention'];
  readonly archive: StoreOptions['archive'];

  constructor({
    logVerifyBytes,
    connect = ({ id }, { process }) => this.network.createTransport(id, process),
    tuning,
    retention,
    archive,
  }: StoreClusterOptions) {
    this.logVerifyBytes = logVerifyBytes;
    this.tuning = tuning;
    this.retention = retention;
    this.archive = archive;
    this.connect = connect;
    this.random = new SimRandom(1);
    this.network = new MessageLinks({
      scheduler: this.scheduler,
      random: this.random.fork('network'),
      record: () => undefined,
    });
    const [first, second, third] = members.map((id) => new ClusterNode(id, this));
    if (first === undefined || second === undefined || third === undefined) throw new Error('there are three members');
    this.nodes = [first, second, third];
  }

  /** A node that is no member, and knows none. */
  newcomer(id: string, disk?: SimDiskState): ClusterNode {
    const node = new ClusterNode(asNodeId(id), this, [], disk);
    this.newcomers.push(node);
    return node;
  }

  get leader(): ClusterNode | null {
    return (
      [...this.nodes, ...this.newcomers].find(({ store }) => store?.cluster.replicaStatus?.role === 'leader') ?? null
    );
  }

  async start(...nodes: readonly ClusterNode[]): Promise<void> {
    await this.scheduler.complete(Promise.all(nodes.map((node) => node.start())));
  }

  async runFor(durationMs: number): Promise<void> {
    await this.scheduler.run({ untilMs: this.scheduler.nowMs + durationMs });
  }

  /** Runs until `reached`; an error when that takes longer than any of these stories should. */
  async until(reached: () => boolean): Promise<void> {
    const deadlineMs = this.scheduler.nowMs + 10_000;
    await this.scheduler.run({ untilMs: deadlineMs, afterEvent: reached });
    if (!reached()) throw new Error(`within 10 s it did not come true: ${reached.toString()}`);
  }

  /** All nodes that run are ready, and equal. */
  async caughtUp(): Promise<void> {
    await this.until(() => {
      const stores = this.nodes.flatMap(({ store }) => (store === null ? [] : [store]));
      return (
        stores.every((store) => store.ready) &&
        new Set(stores.map((store) => store.cluster.replicaStatus?.applied)).size === 1
      );
    });
  }

  /** Writes each trace as an export of its own, one after the other, and gives the entry that holds it. */
  async write(node: ClusterNode, traces: readonly number[]): Promise<Map<number, number>> {
    const entryOf = new Map<number, number>();
    for (const trace of traces) {
      await this.scheduler.complete(node.opened.write(smallExport(trace)));
      entryOf.set(trace, node.opened.cluster.replicaStatus?.applied ?? 0);
    }
    return entryOf;
  }

  read(
    node: ClusterNode,
    trace: number,
    consistency: 'linearizable' | 'stale' = 'linearizable',
  ): Promise<TraceReadResult> {
    return this.scheduler.complete(node.opened.read(makeTraceId(trace), consistency));
  }

  async textsOf(node: ClusterNode, trace: number): Promise<string[]> {
    const { trace: found } = await this.read(node, trace);
    return decodeTestSpans(found ?? new Uint8Array(0)).map(({ text }) => text);
  }
}

/** A cluster of three that is ready, by roles. */
export interface Stage {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly followers: readonly [ClusterNode, ClusterNode];
}

/** Three nodes that have been ready for so long. */
export async function readyStage(forMs: number): Promise<Stage> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.runFor(forMs);
  const { leader } = cluster;
  if (leader === null) throw new Error('somebody leads');
  const followers = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  return { cluster, leader, followers };
}
