/**
 * Opens the read views of a node: waits for consistency and for a permit, pins the logs, and releases both afterward.
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { formatTenantHeader } from '../common/tenants.ts';
import { withTaskOptions } from '../platform/compute.ts';
import { type Limiter, Semaphore } from '../platform/semaphore.ts';
import { waitUntil } from '../platform/timers.ts';
import { CalleeResolver } from '../query/analysis/callee-resolver.ts';
import { CallGraphSampler } from '../query/analysis/call-graph-sampler.ts';
import { CallGraphScanner } from '../query/analysis/call-graph-scan.ts';
import {
  createReadView,
  type PinnedLog,
  type ReadView,
  RebuiltWindowCache,
  type ViewDuplicates,
} from '../query/read-view.ts';
import { QueryThrottle } from '../query/scan/throttle.ts';
import type { Visibility } from '../query/visibility.ts';
import { emptyLog, type LogIndex } from '../raft/types.ts';
import type { LogGroup, NodeContext } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { LocalBlockId } from '../store/blocks/block-format.ts';
import { CorruptEntryError } from '../store/storage-errors.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { DiskReadSemaphore } from '../store/log/disk-read-semaphore.ts';
import { raftLogName } from '../store/segments/segment-cache.ts';
import { type Consistency, type Freshness, type ReadContext, readWithConsistency } from './consistency.ts';
import { MarkUsage } from './mark-usage.ts';
import { isWithinEnds, type PinnedLogs, type ReadSnapshot, restrictLogs } from './read-snapshot.ts';
import { createMarkDeadline, createRaftDuplicateReader, LocalDuplicateResolver } from './view-duplicates.ts';

/** How long a later page waits for the local blocks of another node, which normally arrive within 100 ms. */
const replicationWaitMs = 1_000;
const replicationPollMs = 5;

/** Resources that the reads of all clients share, and that keep reads from starving the node's other work. */
export class ReadResources {
  /** Limits the disk reads of lookups and aggregations, which must not queue behind the disk reads of searches. */
  readonly lookupReadSemaphore: DiskReadSemaphore;
  readonly searchReadSemaphore: DiskReadSemaphore;
  readonly searchSemaphore: Semaphore;
  /** Limits archive searches separately, because each one runs DuckDB. */
  readonly archiveSearchSemaphore: Semaphore;
  readonly throttle: QueryThrottle;
  readonly callGraphScanner = new CallGraphScanner();
  /** Returns the caches, which are discarded after each deletion. */
  readonly getCaches: () => {
    readonly calleeResolver: CalleeResolver;
    readonly callGraphSampler: CallGraphSampler;
    readonly rebuiltWindows: RebuiltWindowCache;
    readonly localDuplicates: LocalDuplicateResolver;
  };

  constructor(node: RaftNode) {
    const { platform, filteredLog } = node.context;
    const { clock } = platform;
    this.lookupReadSemaphore = new DiskReadSemaphore(clock, node.context.limits.concurrentLookupReadsMax);
    this.searchReadSemaphore = new DiskReadSemaphore(clock, limits.concurrentSearchReadsMax);
    this.searchSemaphore = new Semaphore({
      clock,
      permits: limits.searchesAtOnce,
      reservedPermits: limits.reservedSearchesAtOnce,
      timeoutMessage: 'too many searches are running on this node: retry later or try another node',
    });
    this.archiveSearchSemaphore = new Semaphore({
      clock,
      permits: 1,
      timeoutMessage: 'another archive search is running on this node: retry later or try another node',
    });
    this.throttle = new QueryThrottle(platform);
    this.getCaches = filteredLog.memoizeUntilDeletion(() => ({
      calleeResolver: new CalleeResolver(clock),
      callGraphSampler: new CallGraphSampler(),
      rebuiltWindows: new RebuiltWindowCache(platform),
      localDuplicates: new LocalDuplicateResolver(),
    }));
  }
}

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

  /** The views do not prune by the summaries of the Raft log's entries through `untrustedThrough`. */
  constructor(node: RaftNode, resources: ReadResources, visibility: Visibility, untrustedThrough = 0) {
    this.#untrustedThrough = untrustedThrough;
    this.node = node;
    this.resources = resources;
    this.visibility = visibility;
  }

  /** Runs `read` on a view with the requested consistency. See `readWithConsistency` and `open` for the errors. */
  withView<Result extends object>(
    consistency: Consistency | null,
    request: ViewRequest,
    read: (view: ReadView) => Promise<Result>,
  ): Promise<Result & Freshness> {
    return readWithConsistency(this.node, consistency, async (context) => {
      const { view, checkCounts, release } = await this.open(context, request);
      try {
        const result = await read(view);
        await checkCounts();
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
    const { resources, visibility } = this;
    const isAggregation = kind === 'aggregation';
    const releaseCallbacks: (() => void)[] = [];
    const release = (): void => {
      for (const releaseResource of releaseCallbacks.splice(0).toReversed()) releaseResource();
    };
    try {
      const localEnds = snapshot?.localEnds ?? [];
      if (localEnds.length > 0) await waitForLocalBlocks(nodeContext, context, localEnds);
      const semaphore = kind === 'search' ? resources.searchSemaphore : resources.archiveSearchSemaphore;
      if (!isAggregation) releaseCallbacks.push(await semaphore.acquire(context.deadlineMs, visibility.tenants));
      const diskSemaphore = isAggregation ? resources.lookupReadSemaphore : resources.searchReadSemaphore;
      const limiter = diskSemaphore.createLimiter(context.deadlineMs, visibility.tenants);
      // List the unpurged blocks before pinning. Otherwise a purge in between would make a stale index window
      // appear to be purged.
      const unpurgedBlocks = isAggregation ? await listUnpurgedBlocks(context.group) : null;
      const pinnedLogs = pinLogs(nodeContext, context, { limiter, unpurgedBlocks, releaseCallbacks, resources });
      const logs = { ...pinnedLogs, raftLog: { ...pinnedLogs.raftLog, untrustedThrough: this.#untrustedThrough } };
      const { localLog, raftLog } = logs;
      if (snapshot !== undefined && snapshot.lastIndex > raftLog.lastIndex) throw createNodeBehindError();
      const viewLogs =
        snapshot === undefined ? [localLog, raftLog].filter((pinned) => pinned !== null) : restrictLogs(logs, snapshot);
      const markUsage = new MarkUsage();
      const view = createReadView({
        clock: platform.clock,
        codec: platform.codec,
        compute: withTaskOptions(platform.compute, { account: formatTenantHeader(visibility.tenants ?? new Set()) }),
        executor: isAggregation ? resources.throttle.exempt : resources.throttle.forClient(visibility),
        deadlineMs: Math.min(platform.clock.monotonicMs() + timeBudgetMs, context.deadlineMs),
        visibility,
        logs: viewLogs.map((pinned) => markUsage.track(pinned)),
        limiter,
        rebuiltWindows: resources.getCaches().rebuiltWindows,
        isDeleted: createDeletionCheck(filteredLog, visibility, context.group.tombstones.newestIndex),
        getTombstones: () => filteredLog.tombstones,
      });
      return {
        view,
        snapshot: snapshot ?? takeSnapshot(context.group, logs),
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

export const createNodeBehindError = (): QuorateError =>
  new QuorateError(
    'not-ready',
    'this node is behind the node that served the previous request: retry or try another node',
  );

/** Resolves once each block in `ends` is in this node's local log, or has been applied from the Raft log. */
async function waitForLocalBlocks(
  { platform: { clock } }: NodeContext,
  { group: { localWrites, metadata }, deadlineMs }: ReadContext,
  ends: readonly LocalBlockId[],
): Promise<void> {
  const hasBlocks = (): boolean => {
    const localLogEnds = localWrites.readSource?.localLog.newestBlockIds ?? [];
    return ends.every((end) => isWithinEnds(end, localLogEnds) || metadata.hasApplied(end));
  };
  const isReady = await waitUntil(clock, hasBlocks, {
    deadlineMs: Math.min(deadlineMs, clock.monotonicMs() + replicationWaitMs),
    pollIntervalMs: replicationPollMs,
  });
  if (isReady) return;
  throw new QuorateError(
    'not-ready',
    'the node that served the first page has not replicated its spans to this node: retry, use that node, or restart the search without `after`',
  );
}

function takeSnapshot({ localWrites }: LogGroup, { localLog, raftLog }: PinnedLogs): ReadSnapshot {
  const newestBlockIds = localWrites.readSource?.localLog.newestBlockIds ?? [];
  return {
    lastIndex: raftLog.lastIndex,
    localEnds: localLog === null ? [] : newestBlockIds.filter(({ number }) => number > localLog.afterIndex),
  };
}

/** The blocks that still hold deleted traces on disk. */
type UnpurgedBlocks = Readonly<Record<'raft' | 'local', readonly LogIndex[]>>;

async function listUnpurgedBlocks({ unpurgedBlocks, unpurgedLocalBlocks }: LogGroup): Promise<UnpurgedBlocks> {
  const [raft, local] = await Promise.all([
    unpurgedBlocks.listBlocksForReads(),
    unpurgedLocalBlocks.listBlocksForReads(),
  ]);
  return { raft, local };
}

interface PinOptions {
  readonly resources: ReadResources;
  readonly limiter: Limiter;
  /** If null, the blocks are listed on demand. */
  readonly unpurgedBlocks: UnpurgedBlocks | null;
  /** Collects the functions that release the pins. */
  readonly releaseCallbacks: (() => void)[];
}

/**
 * In mode ap, a node also has spans that are only in its local log. Blocks move from there to the Raft log and never
 * back, so the local log is read first (rule H8 in docs/protocol.md). Both logs are pinned synchronously, so that a
 * block in transit counts exactly once.
 */
function pinLogs(nodeContext: NodeContext, context: ReadContext, options: PinOptions): PinnedLogs {
  const localLog = context.consistency === 'linearizable' ? null : pinLocalLog(nodeContext, context, options);
  const raftLog = pinRaftLog(nodeContext, context, options);
  const { limiter, resources } = options;
  const { clock, codec } = nodeContext.platform;
  const getDeadlineMs = createMarkDeadline(clock, context.deadlineMs);
  const getBase = (): LogIndex => nodeContext.log.base?.position.index ?? emptyLog.index;
  const markOptions = { marker: context.group.duplicateMarker, limiter, getDeadlineMs, getBase };
  const platform = { clock, codec, executor: resources.throttle.exempt };
  let localDuplicates: Promise<ViewDuplicates> | null = null;
  return {
    localLog: localLog && {
      ...localLog,
      readDuplicates: () =>
        (localDuplicates ??= resources
          .getCaches()
          .localDuplicates.resolve(raftLog, localLog, platform, getDeadlineMs())),
    },
    raftLog: {
      ...raftLog,
      readDuplicates: createRaftDuplicateReader(raftLog, markOptions),
    },
  };
}

function pinRaftLog(
  { log, packs, segments, filteredLog }: NodeContext,
  { group, deadlineMs }: ReadContext,
  { limiter, unpurgedBlocks, releaseCallbacks }: PinOptions,
): Omit<PinnedLog, 'readDuplicates'> {
  const pin = log.pin();
  releaseCallbacks.push(() => pin.release());
  return {
    name: raftLogName,
    segments,
    windows: group.index.getSearchableWindowsAfter(pin.base),
    afterIndex: pin.base,
    lastIndex: group.index.applied,
    read: async (index) => {
      try {
        return await filteredLog.read(index, deadlineMs, limiter);
      } catch (error) {
        // A pinned entry can disappear only if this node installs a newer base from another node.
        const hasExpired = index <= (log.base?.position.index ?? emptyLog.index);
        if (hasExpired && (error instanceof NotInLogError || error instanceof CorruptEntryError)) return null;
        throw error;
      }
    },
    packs: {
      find: (index) => packs.catalog.find(index),
      open: (index) => filteredLog.openPack(index, { limiter }),
      isPurged: (range) =>
        group.purger.state.cleanTo >= filteredLog.tombstoneIndex && packs.catalog.find(range.first) === range,
      readWithDeleted: (range) => limiter(() => filteredLog.readPackWithDeleted(range)),
      readIndexParts: (ranges, parts) => packs.readIndexParts(ranges, parts, limiter),
    },
    lookup: (fingerprint, ranges) => group.index.lookup(fingerprint, limiter, ranges),
    listUnpurgedBlocks: async () => unpurgedBlocks?.raft ?? group.unpurgedBlocks.listBlocksForReads(),
  };
}

function pinLocalLog(
  { segments, filteredLog }: NodeContext,
  { group }: ReadContext,
  { limiter, unpurgedBlocks, releaseCallbacks }: PinOptions,
): Omit<PinnedLog, 'readDuplicates'> | null {
  const { readSource } = group.localWrites;
  if (readSource === null) return null;
  const { localLog, replicatedThrough, origin } = readSource;
  const pin = localLog.pin();
  releaseCallbacks.push(() => pin.release());
  segments.discardThrough(origin, replicatedThrough);
  return {
    name: origin,
    segments,
    windows: localLog.getSearchableWindowsAfter(replicatedThrough),
    afterIndex: replicatedThrough,
    lastIndex: localLog.end.index,
    // A corrupt block of this log has no replica, so it is lost. The node reported the loss at startup.
    read: async (index) => {
      const entry = await limiter(() => localLog.tryRead(index));
      return entry && filteredLog.filter(entry);
    },
    lookup: (fingerprint) => localLog.lookup(fingerprint, limiter),
    listUnpurgedBlocks: async () => unpurgedBlocks?.local ?? group.unpurgedLocalBlocks.listBlocksForReads(),
  };
}
