/**
 * A test cluster of three nodes on simulated machines. The network is reliable, so that tests can inject one fault at a
 * time.
 */
import type { ArchiveReader } from '../../src/archive/archive-reader.ts';
import type { LeaderSettings } from '../../src/common/safety-policy.ts';
import type { Codec } from '../../src/platform/codec.ts';
import { type FormatRange, supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asNodeId, type Mode, type NodeId } from '../../src/raft/types.ts';
import { canReadMessage, type Transport } from '../../src/replication/transport/transport.ts';
import type { PolicyOptions } from '../../src/service/policy-flags.ts';
import { type TraceReadResult, TraceStore } from '../../src/service/trace-store.ts';
import { entryKey } from '../../src/store/log/log-keys.ts';
import { ObservedTransport } from '../sim/links.ts';
import { MessageLinks } from '../sim/message-links.ts';
import { ClockSkew } from '../sim/platform/clock.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { encodeTestExport, decodeTestSpans, makeTraceId } from '../store/export-fixtures.ts';

/** The delay between two passes of the scrub. */
export const scrubIntervalMs = 20_000;

const members = ['n1', 'n2', 'n3'].map(asNodeId);

/** Returns an export with a single span, named `span of <trace>`. */
export const createSingleSpanExport = (trace: number): Uint8Array =>
  encodeTestExport([{ trace, resource: 'r', scope: 's', text: `span of ${trace}`, startNs: 1, endNs: 2 }]);

export class ClusterNode {
  readonly id: NodeId;
  readonly disk: SimDiskState;
  readonly skew = new ClockSkew();
  /** The lines that the node has logged, as `level: message`. */
  readonly logLines: string[] = [];
  /** The fields of each line in `logLines`. */
  readonly logFields: object[] = [];
  store: TraceStore | null = null;
  failure: Error | null = null;

  // The settings from `formats` to `members` take effect at the next start.
  /** The format levels that the node's binary supports. */
  formats: FormatRange = supportedFormatLevels;
  /** The `--max-format-level` flag. */
  maxFormatLevel: number | null = null;
  /** The `--mode` flag. */
  mode: Mode | null = null;
  /** The `--pack-after` flag. Most tests end before it, so their spans stay in blocks. */
  packAfterMs: number | null = 300_000;
  codec: Codec = simCodec;
  /** The flags that the safety policy covers. */
  policy: PolicyOptions = {};
  /** The retention flags. If undefined, those of the cluster are used. */
  retention: StoreOptions['retention'];
  leaderSettings: LeaderSettings = {};
  /** The `--archive` flag. If undefined, the cluster's archive is used. */
  archive: StoreOptions['archive'];
  /** Without a reader, the node rejects searches of the archive. */
  archiveReader: ArchiveReader | null = null;
  /** The address on which the node listens for peers. */
  address: string;
  /** The `--cluster` flag. It is empty for a node that joins an existing cluster. */
  members: ReadonlyMap<NodeId, string>;
  readonly #cluster: StoreCluster;
  #platform: SimPlatform | null = null;
  /** The number of starts so far. Each start gets a separate random stream. */
  bootCount = 0;

  constructor(id: NodeId, cluster: StoreCluster, initialMembers: readonly NodeId[] = members, disk?: SimDiskState) {
    this.id = id;
    this.address = `${id}:4319`;
    this.members = new Map(initialMembers.map((member) => [member, `${member}:4319`]));
    this.#cluster = cluster;
    this.disk = disk ?? new SimDiskState(cluster.random.fork(`disk of ${id}`));
  }

  /** Returns the store, or throws if the node is not running. */
  get runningStore(): TraceStore {
    if (this.store === null) throw new Error(`${this.id} is not running`);
    return this.store;
  }

  /** Resolves once the node has opened its data directory. */
  async start(): Promise<void> {
    const { scheduler, random, connect } = this.#cluster;
    this.bootCount += 1;
    const platform = bootSimPlatform(
      { scheduler, disk: this.disk, skew: this.skew },
      random.fork(`${this.id}.${this.bootCount}`),
    );
    this.#platform = platform;
    const createLogMethod = (level: string) => (fields: object, message: string) => {
      this.logLines.push(`${level}: ${message}`);
      this.logFields.push(fields);
    };
    platform.compute.threads.codec = this.codec;
    this.store = await TraceStore.open({
      platform: { ...platform, codec: this.codec },
      transport: new ObservedTransport(connect(this, platform), platform.process, {
        onSend: (from, to, message) => {
          this.#cluster.sentMessages.push(`${from}>${to} ${message.kind}`);
          if (message.kind === 'raft' && message.message.type === 'append' && message.message.entries.length > 0)
            this.#cluster.appends.push({ to, entries: message.message.entries.length });
        },
        onDeliver: (_, to, message) => {
          if (!canReadMessage(this.formats, message)) this.#cluster.unreadableMessages.push(`${message.kind} to ${to}`);
        },
      }),
      node: this.id,
      httpUrl: `http://${this.id}`,
      address: this.address,
      members: this.members,
      mode: this.mode,
      logger: {
        debug: createLogMethod('debug'),
        info: createLogMethod('info'),
        warn: createLogMethod('warn'),
        error: createLogMethod('error'),
      },
      tuning: {
        indexFlushEntries: 1,
        logVerifyBytes: this.#cluster.logVerifyBytes,
        scrubRestMs: scrubIntervalMs,
        // A build reads and converts entries, which most tests want to control themselves.
        edgeTablePollMs: 1e9,
        ...this.#cluster.tuning,
      },
      retention: this.retention ?? this.#cluster.retention ?? { ageMs: null, bytes: null },
      getLeaderSettings: () => this.leaderSettings,
      archive: (this.archive === undefined ? this.#cluster.archive : this.archive) ?? null,
      archiveReader: this.archiveReader,
      formats: this.formats,
      maxFormatLevel: this.maxFormatLevel,
      ...this.policy,
      packAfterMs: this.packAfterMs,
      fatal: (error) => (this.failure = error),
    });
  }

  crash(): void {
    this.#platform?.disk.crash('process');
    this.store = null;
  }

  /** Suspends the process, like SIGSTOP or a blocked event loop. Messages that arrive meanwhile are queued. */
  pauseFor(durationMs: number): void {
    this.#platform?.process.pauseFor(durationMs);
  }

  /** Shuts the node down cleanly. */
  async stop(): Promise<void> {
    await this.runningStore.close();
    this.crash();
  }

  /** Flips one bit of a log entry on disk. */
  corruptEntry(index: number): void {
    this.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
  }

  loseEntry(index: number): void {
    this.disk.keyValue('log').apply([{ key: toByteKey(entryKey(index)), value: undefined }], true);
  }

  /** Returns the stored record of a log entry in hex, or undefined if it is missing. */
  readEntryFromDisk(index: number): string | undefined {
    const record = this.disk.peek('log', entryKey(index));
    return record && Buffer.from(record).toString('hex');
  }
}

type StoreOptions = Parameters<typeof TraceStore.open>[0];

export interface StoreClusterOptions extends Pick<StoreOptions, 'tuning' | 'retention' | 'archive'> {
  /** The number of bytes at the end of each log that are verified when it is opened. */
  readonly logVerifyBytes: number;
  readonly seed?: number;
  /** Creates a node's transport on each start. */
  readonly connect?: (node: ClusterNode, platform: SimPlatform) => Transport;
}

export class StoreCluster {
  readonly scheduler = new SimScheduler();
  readonly random: SimRandom;
  readonly network: MessageLinks;
  readonly nodes: readonly [ClusterNode, ClusterNode, ClusterNode];
  readonly joiningNodes: ClusterNode[] = [];
  /** Every message that was sent, as `from>to kind`. */
  readonly sentMessages: string[] = [];
  /** Every non-empty append that was sent, with its number of entries. */
  readonly appends: { readonly to: NodeId; readonly entries: number }[] = [];
  /** Messages that were delivered to a node that does not support their format level. */
  readonly unreadableMessages: string[] = [];

  readonly logVerifyBytes: number;
  readonly connect: (node: ClusterNode, platform: SimPlatform) => Transport;
  readonly tuning: StoreOptions['tuning'];
  /** Takes effect at a node's next start. */
  retention: StoreOptions['retention'];
  readonly archive: StoreOptions['archive'];

  constructor({
    logVerifyBytes,
    seed = 1,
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
    this.random = new SimRandom(seed);
    this.network = new MessageLinks({
      scheduler: this.scheduler,
      random: this.random.fork('network'),
      record: () => undefined,
    });
    const [first, second, third] = members.map((id) => new ClusterNode(id, this));
    if (first === undefined || second === undefined || third === undefined) throw new Error('expected three members');
    this.nodes = [first, second, third];
  }

  /** Creates a node that is not a member, and is not configured with any members. */
  createJoiningNode(id: string, disk?: SimDiskState): ClusterNode {
    const node = new ClusterNode(asNodeId(id), this, [], disk);
    this.joiningNodes.push(node);
    return node;
  }

  get leader(): ClusterNode | null {
    return (
      [...this.nodes, ...this.joiningNodes].find(({ store }) => store?.cluster.replicaStatus?.role === 'leader') ?? null
    );
  }

  async start(...nodes: readonly ClusterNode[]): Promise<void> {
    await this.scheduler.complete(Promise.all(nodes.map((node) => node.start())));
  }

  async runFor(durationMs: number): Promise<void> {
    await this.scheduler.run({ untilMs: this.scheduler.nowMs + durationMs });
  }

  /** Runs the simulation until the condition holds. Throws if that takes more than 10 s of simulated time. */
  async runUntil(condition: () => boolean): Promise<void> {
    const deadlineMs = this.scheduler.nowMs + 10_000;
    await this.scheduler.run({ untilMs: deadlineMs, afterEvent: condition });
    if (!condition()) throw new Error(`the condition was not met within 10 s: ${condition.toString()}`);
  }

  /** Runs the simulation until all running nodes are ready and have applied the same index. */
  async waitUntilCaughtUp(): Promise<void> {
    await this.runUntil(() => {
      const stores = this.nodes.flatMap(({ store }) => (store === null ? [] : [store]));
      return (
        stores.every((store) => store.ready) &&
        new Set(stores.map((store) => store.cluster.replicaStatus?.applied)).size === 1
      );
    });
  }

  /** Writes each trace as a separate export, sequentially. Returns the log index of each trace. */
  async write(node: ClusterNode, traces: readonly number[]): Promise<Map<number, number>> {
    const indexByTrace = new Map<number, number>();
    for (const trace of traces) {
      await this.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)));
      indexByTrace.set(trace, node.runningStore.cluster.replicaStatus?.applied ?? 0);
    }
    return indexByTrace;
  }

  read(
    node: ClusterNode,
    trace: number,
    consistency: 'linearizable' | 'stale' = 'linearizable',
  ): Promise<TraceReadResult> {
    return this.scheduler.complete(node.runningStore.read(makeTraceId(trace), consistency));
  }

  async readSpanNames(node: ClusterNode, trace: number): Promise<string[]> {
    const { trace: traceBytes } = await this.read(node, trace);
    return decodeTestSpans(traceBytes ?? new Uint8Array(0)).map(({ text }) => text);
  }
}

/** A ready cluster of three, with its nodes grouped by role. */
export interface ClusterFixture {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly followers: readonly [ClusterNode, ClusterNode];
}

/** Starts a cluster, waits until it is ready, and then runs it for `warmUpMs`. */
export async function startReadyCluster(warmUpMs: number): Promise<ClusterFixture> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(warmUpMs);
  const { leader } = cluster;
  if (leader === null) throw new Error('the cluster has no leader');
  const followers = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  return { cluster, leader, followers };
}
