/**
 * Opens the read views of a node: waits for consistency and for a permit, pins the logs, and releases both afterward.
 * The views of a long query instead share one `QuerySnapshot`, and have the query's deadline.
 */
import { hasGap, type Gap } from '../../common/gaps.ts';
import { formatTenantHeader } from '../../common/tenants.ts';
import { withTaskOptions } from '../../platform/compute.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { createReadView, type ReadView } from '../../query/read-view.ts';
import type { Visibility } from '../../query/visibility.ts';
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { type Consistency, type Freshness, type ReadContext, readWithConsistency } from './consistency.ts';
import { createStaleSnapshotError, type LongQuery, type QueryControl } from './long-query.ts';
import { MarkUsage } from '../mark-usage.ts';
import {
  createNodeBehindError,
  listUnpurgedBlocks,
  pinSource,
  type ViewSource,
  waitForLocalBlocks,
} from './pinned-logs.ts';
import { QuerySnapshot } from './query-snapshot.ts';
import type { ReadResources } from '../read-resources.ts';
import { type ReadSnapshot, restrictLogs } from './read-snapshot.ts';
import { createTraceExpiry } from '../trace-expiry.ts';

export interface ViewRequest {
  /** Searches wait for a permit and are throttled. Aggregations mostly read rollups, and start immediately. */
  readonly kind: 'search' | 'archive-search' | 'aggregation';
  /** The read returns a partial result once it has run for this long. By default it runs until the read deadline. */
  readonly timeBudgetMs?: number;
  /** The snapshot of an earlier view. By default, the view covers everything that the node has now. */
  readonly snapshot?: ReadSnapshot | undefined;
}

export interface OpenView {
  readonly view: ReadView;
  readonly snapshot: ReadSnapshot;
  /** The entries of the Raft log up to this index had expired when the view was opened. */
  readonly base: LogIndex;
  readonly limiter: Limiter;
  /** A read that counts distinct spans calls this last. Rejects if expiry may have made the count wrong. */
  readonly checkCounts: () => Promise<void>;
  readonly release: () => void;
}

/** Opens read views for one client. */
export class ReadViewFactory {
  readonly node: RaftNode;
  readonly resources: ReadResources;
  readonly visibility: Visibility;
  readonly #untrustedThrough: number;
  #querySnapshot: QuerySnapshot | null = null;

  /** The views do not prune by the summaries of the Raft log's entries through `untrustedThrough`. */
  constructor(node: RaftNode, resources: ReadResources, visibility: Visibility, untrustedThrough = 0) {
    this.#untrustedThrough = untrustedThrough;
    this.node = node;
    this.resources = resources;
    this.visibility = visibility;
  }

  /** Undefined unless the views belong to a long query. */
  get query(): LongQuery | undefined {
    return this.#querySnapshot?.query;
  }

  /** Runs a long query. See `LongQueryScheduler.run`. */
  runLong<Result>(control: QueryControl, read: (views: ReadViewFactory) => Promise<Result>): Promise<Result> {
    const { node, resources, visibility } = this;
    return resources.longQueries.run(control, visibility.tenants, (query) =>
      read(this.#derive(visibility, new QuerySnapshot(node, resources, visibility.tenants, query))),
    );
  }

  narrowToTenant(tenant: string): ReadViewFactory {
    return this.#derive(this.visibility.narrowToTenant(tenant), this.#querySnapshot);
  }

  #derive(visibility: Visibility, querySnapshot: QuerySnapshot | null): ReadViewFactory {
    const views = new ReadViewFactory(this.node, this.resources, visibility, this.#untrustedThrough);
    views.#querySnapshot = querySnapshot;
    return views;
  }

  /** Like `readWithConsistency`, with the deadline and the snapshot of the long query, if there is one. */
  withContext<Result extends object>(
    consistency: Consistency | null,
    read: (context: ReadContext) => Promise<Result>,
    onLateResult?: (result: Result) => void,
  ): Promise<Result & Freshness> {
    return (
      this.#querySnapshot?.read(consistency, read) ?? readWithConsistency(this.node, consistency, read, onLateResult)
    );
  }

  /** Returns the executor for a view of this kind. */
  createExecutor(kind: ViewRequest['kind']): ReadView['executor'] {
    const { throttle } = this.resources;
    const executor = kind === 'aggregation' ? throttle.exempt : throttle.forClient(this.visibility);
    return this.query?.schedule(executor) ?? executor;
  }

  /** Runs `read` on a view with the requested consistency. See `readWithConsistency` and `open` for the errors. */
  withView<Result extends object>(
    consistency: Consistency | null,
    request: ViewRequest,
    read: (view: ReadView) => Promise<Result>,
  ): Promise<Result & Freshness> {
    return this.withContext(consistency, async (context) => {
      const { view, checkCounts, release } = await this.open(context, request);
      try {
        const result: Result & { readonly gaps?: readonly Gap[] } = await read(view);
        if (this.query === undefined) await checkCounts();
        // Retention can overtake every attempt. The last one then stands, because its gap covers the affected counts.
        else if (this.query.canRestart() || !hasGap(result.gaps ?? [], 'expired'))
          await checkCounts().catch(() => Promise.reject(createStaleSnapshotError('resent spans expired')));
        return result;
      } finally {
        release();
      }
    });
  }

  /**
   * Opens a view for a read that outlives a callback. The caller must release the view. Rejects with `unavailable` if
   * no permit is free before the deadline, and with `not-ready` while a trace index is being rebuilt or if the node
   * lacks part of `snapshot`.
   */
  async open(context: ReadContext, { kind, timeBudgetMs = Infinity, snapshot }: ViewRequest): Promise<OpenView> {
    const { context: nodeContext } = this.node;
    const { platform, log, filteredLog } = nodeContext;
    const { resources, visibility, query } = this;
    const releaseCallbacks: (() => void)[] = [];
    const release = (): void => {
      for (const releaseResource of releaseCallbacks.splice(0).toReversed()) releaseResource();
    };
    try {
      const localEnds = snapshot?.localEnds ?? [];
      if (localEnds.length > 0) await waitForLocalBlocks(nodeContext, context, localEnds);
      const source = await (this.#querySnapshot?.load(null) ?? this.#pin(context, kind, releaseCallbacks));
      const localLog = context.consistency === 'linearizable' ? null : source.logs.localLog;
      const raftLog = { ...source.logs.raftLog, untrustedThrough: this.#untrustedThrough };
      const [{ limiter }, logs] = [source, { localLog, raftLog }];
      if (snapshot !== undefined && snapshot.lastIndex > raftLog.lastIndex) throw createNodeBehindError();
      const viewLogs =
        snapshot === undefined ? [localLog, raftLog].filter((pinned) => pinned !== null) : restrictLogs(logs, snapshot);
      const markUsage = new MarkUsage();
      const memory = resources.memoryBudget.open();
      releaseCallbacks.push(memory.release);
      const compute = withTaskOptions(platform.compute, {
        account: formatTenantHeader(visibility.tenants ?? new Set()),
      });
      const executor = this.createExecutor(kind);
      const view = createReadView({
        memory,
        clock: platform.clock,
        codec: platform.codec,
        compute: this.#querySnapshot?.schedule(compute) ?? compute,
        executor,
        expiry: createTraceExpiry(nodeContext, context.group, executor, limiter),
        progress: query?.progress,
        recordMemory: this.#querySnapshot?.recordMemory,
        deadlineMs: query?.deadlineMs ?? Math.min(platform.clock.monotonicMs() + timeBudgetMs, context.deadlineMs),
        visibility,
        logs: viewLogs.map((pinned) => markUsage.track(pinned)),
        limiter,
        rebuiltWindows: source.rebuiltWindows,
        isDeleted: createDeletionCheck(filteredLog, visibility, source.deletionIndex),
        getTombstones: () => filteredLog.tombstones,
      });
      return {
        view,
        snapshot: snapshot ?? source.snapshot,
        base: raftLog.afterIndex,
        limiter,
        checkCounts: () =>
          markUsage.check(raftLog, log.base?.position.index ?? emptyLog.index, context.group.index.discardedThrough),
        release,
      };
    } catch (error) {
      release();
      throw error;
    }
  }

  async #pin(context: ReadContext, kind: ViewRequest['kind'], releaseCallbacks: (() => void)[]): Promise<ViewSource> {
    const { resources, visibility } = this;
    const isAggregation = kind === 'aggregation';
    const semaphore = kind === 'search' ? resources.searchSemaphore : resources.archiveSearchSemaphore;
    if (!isAggregation) releaseCallbacks.push(await semaphore.acquire(context.deadlineMs, visibility.tenants));
    const diskSemaphore = isAggregation ? resources.lookupReadSemaphore : resources.searchReadSemaphore;
    const limiter = diskSemaphore.createLimiter(context.deadlineMs, visibility.tenants);
    // List the unpurged blocks before pinning. Otherwise a purge in between would make a stale index window
    // appear to be purged.
    const unpurgedBlocks = isAggregation ? await listUnpurgedBlocks(context.group) : null;
    const onPin = (release: () => void): void => void releaseCallbacks.push(release);
    return pinSource(this.node.context, context, { limiter, unpurgedBlocks, onPin, resources });
  }
}

/**
 * Implements `ReadView.isDeleted`. A trace is omitted if all of the client's tenants have deleted it, or if one of them
 * did so after `knownDeletionIndex`, the newest deletion when the view was opened.
 */
const createDeletionCheck =
  (
    filteredLog: NodeContext['filteredLog'],
    visibility: Visibility,
    knownDeletionIndex: LogIndex,
  ): ReadView['isDeleted'] =>
  (hexId) => {
    const { tombstones } = filteredLog;
    if (tombstones === null) return false;
    const traceId = Buffer.from(hexId, 'hex');
    const tenants = tombstones.listTenants(traceId).filter((tenant) => visibility.allowsTenant(tenant));
    return (
      visibility.withoutTenants(tenants) === null ||
      tenants.some((tenant) => tombstones.forTenant(tenant)?.asOf(knownDeletionIndex).has(traceId) === false)
    );
  };
