/** A simulated cluster whose nodes keep their spans in different storage states, and expose those states to tests. */
import { onTestFinished, vi } from 'vitest';
import { limits, type RetentionLimits, type Tuning } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { asIndex, type LogIndex, type Mode } from '../../../src/raft/types.ts';
import { TracePurger } from '../../../src/replication/maintenance/trace-purger.ts';
import { RaftNode } from '../../../src/replication/raft-node.ts';
import type { ExportSource } from '../../../src/service/ingest.ts';
import { raftLogName, type SegmentCache } from '../../../src/store/segments/segment-cache.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import type { SimCompute } from '../../sim/platform/compute.ts';
import type { SimPlatform } from '../../sim/platform/platform.ts';
import { getAppliedIndex } from '../packing-cluster.ts';
import { type ClusterNode, StoreCluster } from '../store-cluster.ts';

export interface NodeSettings {
  /** By default, the node does not pack. */
  readonly packAfterMs?: number;
  readonly columnCacheBytes?: number;
  readonly crashesWorkers?: boolean;
  readonly retention?: RetentionLimits;
  readonly maxFormatLevel?: number | null;
  readonly tuning?: Partial<Tuning>;
}

/** The default pack size is never reached, so the node builds segments only on demand. */
export const openNode: NodeSettings = {};
export const inMemoryNode: NodeSettings = { tuning: { packEntriesMax: 4 } };
export const packingNode: NodeSettings = { packAfterMs: 500, tuning: { packEntriesMax: 4, runPacks: 2 } };

export const encodeJsonExport = (document: object, signal: 'traces' | 'logs'): Uint8Array =>
  decodeJsonExport(Buffer.from(JSON.stringify(document)), limits, signal).request;

/** Adjacent spans that share their resource and scope objects share those messages too. */
export function encodeNaiveSpans(naiveSpans: readonly NaiveSpan[]): Uint8Array {
  const resourceSpans: { resource: object; scopeSpans: [{ scope: object; spans: object[] }] }[] = [];
  for (const { resource, scope, ...span } of naiveSpans) {
    const last = resourceSpans.at(-1);
    if (last?.resource === resource && last.scopeSpans[0].scope === scope) last.scopeSpans[0].spans.push(span);
    else resourceSpans.push({ resource, scopeSpans: [{ scope, spans: [span] }] });
  }
  return encodeJsonExport({ resourceSpans }, 'traces');
}

export class EngineCluster extends StoreCluster {
  readonly #raftNodes = new Map<ClusterNode, RaftNode>();
  readonly #settings = new Map<ClusterNode, NodeSettings>();

  /** Starts one node for each element of `settings`, up to three. */
  static async launch(settings: readonly NodeSettings[], mode: Mode = 'cp'): Promise<EngineCluster> {
    const cluster = new EngineCluster({
      logVerifyBytes: 1,
      // The negative minimum savings allow packs that are larger than the tiny entries of these tests.
      tuning: { indexFlushEntries: 5, scrubRestMs: 1e9, packPollMs: 100, packSavingsPercentMin: -1_000 },
    });
    const nodes = cluster.nodes.slice(0, settings.length);
    for (const [position, node] of nodes.entries()) {
      node.mode = mode;
      node.members = new Map(nodes.map(({ id, address }) => [id, address]));
      cluster.#settings.set(node, settings[position] as NodeSettings);
    }
    await cluster.start(...nodes);
    await cluster.waitUntilCaughtUp();
    return cluster;
  }

  /** A `TraceStore` hides its `RaftNode`, so this intercepts the call that opens it. */
  override async start(...nodes: readonly ClusterNode[]): Promise<void> {
    const open = RaftNode.open.bind(RaftNode);
    const spy = vi.spyOn(RaftNode, 'open').mockImplementation(async (options) => {
      const node = nodes.find(({ id }) => id === options.node) as ClusterNode;
      const { packAfterMs = null, crashesWorkers = false, tuning, ...settings } = this.#settings.get(node) ?? {};
      // Results must not depend on crashes of workers. A task that crashed twice would fail.
      const { compute, random } = options.platform as SimPlatform;
      const crashRandom = random.fork('worker crashes');
      compute.threads.shouldCrash = ({ hasCrashed }) => crashesWorkers && !hasCrashed && crashRandom.below(20) === 0;
      const raftNode = await open({ ...options, ...settings, packAfterMs, tuning: { ...options.tuning, ...tuning } });
      this.#raftNodes.set(node, raftNode);
      return raftNode;
    });
    await super.start(...nodes).finally(() => spy.mockRestore());
  }

  /** Starts a new node, and resolves once it is a member. */
  async addMember(id: string, settings: NodeSettings): Promise<ClusterNode> {
    const node = this.createJoiningNode(id);
    this.#settings.set(node, settings);
    await this.start(node);
    const { cluster } = (this.leader as ClusterNode).runningStore;
    await this.runUntil(() => cluster.status.applicants.length === 1);
    await this.scheduler.complete(
      cluster.changeMembers({ kind: 'add', node: node.id, replaces: null, expected: null }),
    );
    await this.runUntil(() => node.runningStore.ready);
    return node;
  }

  /** `whileStopped` can change the node's disk. */
  async restart(node: ClusterNode, change: NodeSettings = {}, whileStopped?: () => void): Promise<void> {
    await this.scheduler.complete(node.stop());
    whileStopped?.();
    this.#settings.set(node, { ...this.#settings.get(node), ...change });
    await this.start(node);
    await this.waitUntilCaughtUp();
  }

  get runningNodes(): ClusterNode[] {
    return this.nodes.filter(({ store }) => store !== null);
  }

  getRaftNode(node: ClusterNode): RaftNode {
    return this.#raftNodes.get(node) as RaftNode;
  }

  getCompute(node: ClusterNode): SimCompute {
    return this.getRaftNode(node).context.platform.compute as SimCompute;
  }

  getSegments(node: ClusterNode): SegmentCache {
    return this.getRaftNode(node).context.segments;
  }

  /** Lists the storage state of each applied entry. */
  listStates(node: ClusterNode): ('open' | 'in memory' | 'packed')[] {
    const { packs, segments } = this.getRaftNode(node).context;
    const indexes = Array.from({ length: getAppliedIndex(node) }, (_, offset): LogIndex => asIndex(offset + 1));
    return indexes.map((index) => {
      if (packs.catalog.find(index) !== null) return 'packed';
      return (segments.findNextInMemory(raftLogName, index)?.first ?? Infinity) <= index ? 'in memory' : 'open';
    });
  }

  /** Waits for a tick afterward, because index windows are closed only then. */
  async send(node: ClusterNode, spans: readonly NaiveSpan[], source: ExportSource = {}): Promise<void> {
    await this.scheduler.complete(node.runningStore.write(encodeNaiveSpans(spans), source));
    await this.runFor(limits.tickMs);
  }

  /** Runs until all writes are replicated, and the background work on them has had time to finish. */
  async settle(): Promise<void> {
    await this.runUntil(() => this.runningNodes.every((node) => node.runningStore.cluster.unreplicated.blocks === 0));
    await this.waitUntilCaughtUp();
    await this.runFor(2_000);
  }

  /** Resolves with the number of the deletion once all nodes hide the traces. */
  deleteTraces(node: ClusterNode, traceIds: Iterable<string>, tenant = 'default'): Promise<number> {
    const ids = Buffer.from([...new Set(traceIds)].join(''), 'hex');
    const command = { traceIds: ids, spans: 0, ticket: null, by: null, ...(tenant !== 'default' && { tenant }) };
    return this.scheduler.complete(node.runningStore.deletions.deleteTraces(command));
  }

  /** Keeps all nodes from purging, until the returned function is called. */
  suspendPurges(): () => void {
    const spy = vi.spyOn(TracePurger.prototype, 'poll').mockReturnValue();
    onTestFinished(() => spy.mockRestore());
    return () => spy.mockRestore();
  }

  isPurged(node: ClusterNode, deletion: number): boolean {
    return node.runningStore.deletions.getNodeStatuses(deletion).every(({ state }) => state === 'clean');
  }

  /** Like `runUntil`, for background work that can take longer. */
  async runUntilDone(condition: () => boolean): Promise<void> {
    await this.scheduler.run({ untilMs: this.scheduler.nowMs + 300_000, afterEvent: condition });
    if (!condition()) throw new Error(`the condition was not met within 300 s: ${condition.toString()}`);
  }
}
