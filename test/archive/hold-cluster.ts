/** A simulated cluster whose in-memory archive keeps files for two days. */
import { toError } from '../../src/common/errors.ts';
import { asIndex } from '../../src/raft/types.ts';
import { toHeldTrace } from '../../src/store/log/hold-list.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { hasTrace, type MemoryWorker } from './memory-worker.ts';

export const everyMs = 5_000;
export const dayMs = 86_400_000;
export const toHexTraceId = (trace: number): string => Buffer.from(makeTraceId(trace)).toString('hex');

export class HoldCluster extends StoreCluster {
  readonly worker: MemoryWorker;

  constructor(worker: MemoryWorker, options: Partial<StoreClusterOptions> = {}) {
    const settings = { everyMs, keep: [{ service: '*', days: 2 }] };
    super({
      ...{ logVerifyBytes: 1e6, archive: { location: 'memory', settings, worker } },
      ...options,
      tuning: { archiveMarginMs: 1_000, ...options.tuning },
    });
    this.worker = worker;
  }

  async startAll(): Promise<void> {
    await this.start(...this.nodes);
    await this.waitUntilCaughtUp();
    await this.runFor(2_000);
  }

  get follower(): ClusterNode {
    return this.nodes.find((node) => node !== this.leader && node.store !== null) as ClusterNode;
  }

  /** Resolves with the error message if the hold is rejected, or with null on success. */
  async hold(trace: number, ticket: string, via = this.follower, tenant?: string): Promise<string | null> {
    const { archive } = via.runningStore;
    const change = {
      what: 'hold',
      ...toHeldTrace(toHexTraceId(trace), tenant),
      ticket,
      by: 'ada',
      seen: archive.latestEntryIndex,
    } as const;
    return this.scheduler.complete(archive.requestChange(change).then(() => null, getMessage));
  }

  async release(
    trace: number,
    ticket: string | null = null,
    via = this.follower,
    tenant?: string,
  ): Promise<string | null> {
    const change = { what: 'release', ...toHeldTrace(toHexTraceId(trace), tenant), ticket } as const;
    return this.scheduler.complete(via.runningStore.archive.requestChange(change).then(() => null, getMessage));
  }

  /**
   * Advances all wall clocks. Then writes a trace, which advances the expiry clock, and replaces the leader, because a
   * new leader checks for expired files immediately.
   */
  async advanceDays(days: number, trace: number): Promise<void> {
    for (const { skew } of this.nodes) skew.offsetMs += days * dayMs;
    await this.runFor(3_000);
    await this.write(this.nodes.find(({ store }) => store?.ready === true) as ClusterNode, [trace]);
    await this.runFor(2 * everyMs + 2_000);
    const { leader } = this;
    leader?.crash();
    await this.runUntil(() => this.leader !== null && this.leader.runningStore.ready);
    if (leader !== null) await this.start(leader);
    await this.waitUntilCaughtUp();
    await this.runFor(5_000);
  }

  findFilesWithTrace(trace: number): readonly string[] {
    return [...this.worker.files].flatMap(([name, entries]) =>
      entries.some(({ payload }) => hasTrace(payload, toHexTraceId(trace))) ? [name] : [],
    );
  }
}

export const getMessage = (error: unknown): string => toError(error).message;

export async function archiveAndExpire(cluster: HoldCluster): Promise<void> {
  await cluster.runFor(2 * everyMs + 2_000);
  await cluster.advanceDays(3, 10);
}

export async function skipNextRange(cluster: HoldCluster): Promise<void> {
  cluster.worker.failureMessage = 'the bucket is unreachable';
  await cluster.runFor(2 * everyMs + 2_000);
  const { archive } = cluster.follower.runningStore;
  const expected = asIndex(archive.status?.archivedTo ?? 0);
  await cluster.scheduler.complete(archive.requestChange({ what: 'skip', expected }));
}
