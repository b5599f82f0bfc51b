/**
 * The snapshot that all views of one long query share on a node (rule S10 in docs/protocol.md).
 *
 * It never delays retention or a purge for more than a slice. The Raft log is pinned only for the first slice, after
 * which expired entries read as missing, and a deletion that affects the query ends it.
 */
import { limits } from '../../common/limits.ts';
import type { Compute } from '../../platform/compute.ts';
import type { PermitOwner } from '../../platform/semaphore.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { QueryMemory } from '../../query/budget/memory-budget.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import {
  type Consistency,
  type Freshness,
  type ReadContext,
  readWithConsistency,
  toReadError,
  withFreshness,
} from './consistency.ts';
import { createStaleSnapshotError, type LongQuery } from './long-query.ts';
import { createNodeBehindError, listUnpurgedBlocks, pinSource, type ViewSource } from './pinned-logs.ts';
import type { ReadResources } from '../read-resources.ts';

/** Blocks normally reach every node within 100 ms. */
const replicationWaitMs = 500;
const replicationPollMs = 5;

interface SnapshotState extends ViewSource, Freshness {
  readonly context: ReadContext;
}

export class QuerySnapshot {
  readonly query: LongQuery;
  readonly recordMemory: QueryMemory;
  readonly #node: RaftNode;
  readonly #resources: ReadResources;
  readonly #tenants: PermitOwner;
  #state: Promise<SnapshotState> | null = null;

  constructor(node: RaftNode, resources: ReadResources, tenants: PermitOwner, query: LongQuery) {
    this.query = query;
    this.recordMemory = resources.recordBudget.open();
    query.onEnd(this.recordMemory.release);
    this.#node = node;
    this.#resources = resources;
    this.#tenants = tenants;
  }

  /** The first call takes the snapshot, and so decides its consistency. */
  load(consistency: Consistency | null): Promise<SnapshotState> {
    return (this.#state ??= readWithConsistency(this.#node, consistency, (context) => this.#take(context)));
  }

  /** Like `readWithConsistency`, with the deadline of the query. */
  async read<Result extends object>(
    requestedConsistency: Consistency | null,
    read: (context: ReadContext) => Promise<Result>,
  ): Promise<Result & Freshness> {
    const { context, applied, mode, consistency, gaps } = await this.load(requestedConsistency);
    try {
      return withFreshness<Result>(await read(context), { applied, mode, consistency, gaps });
    } catch (error) {
      throw toReadError(this.#node, error);
    }
  }

  /** Makes scan tasks, which have a host, wait for a slice. Other queries can share a conversion, so it always runs. */
  schedule(compute: Compute): Compute {
    return {
      workerCount: compute.workerCount,
      get generation() {
        return compute.generation;
      },
      run: async (task, input, options) => {
        if (options?.host !== undefined) await this.query.waitForTurn();
        return compute.run(task, input, options);
      },
      reset: () => compute.reset(),
    };
  }

  async #take(shortContext: ReadContext): Promise<Omit<SnapshotState, keyof Freshness>> {
    const [{ query }, { group }, nodeContext] = [this, shortContext, this.#node.context];
    const { snapshotIndex, onSnapshot } = query.control;
    const needsLocalLog = await this.#waitForRaftLog(shortContext);
    this.#watchDeletions(needsLocalLog);
    // Reads continue past the query's deadline, while it completes its partial result.
    const context = { ...shortContext, deadlineMs: query.deadlineMs + limits.readDeadlineMs };
    const limiter = this.#resources.searchReadSemaphore.createLimiter(context.deadlineMs, this.#tenants);
    const unpurgedBlocks = await listUnpurgedBlocks(group);
    if ((snapshotIndex ?? 0) > group.index.applied) throw createNodeBehindError();
    const source = pinSource(nodeContext, needsLocalLog ? context : { ...context, consistency: 'linearizable' }, {
      resources: this.#resources,
      limiter,
      unpurgedBlocks,
      lastIndex: snapshotIndex,
      markDeadlineMs: query.deadlineMs - query.control.timeoutMs / 2,
      onPin: (release, log) => {
        query.onEnd(release);
        if (log === 'raft') query.onEnd(nodeContext.platform.clock.after(limits.querySliceMs, release));
      },
    });
    onSnapshot?.(source.logs.localLog === null ? source.snapshot.lastIndex : null);
    return { ...source, context };
  }

  /**
   * Gives the Raft log a moment to receive everything that the query must cover, so that the local log of ap mode need
   * not stay pinned. Resolves with whether that log is needed nevertheless.
   */
  async #waitForRaftLog({ group, consistency }: ReadContext): Promise<boolean> {
    const { clock } = this.#node.context.platform;
    const { snapshotIndex } = this.query.control;
    const waitMs = group.replica.isLeaderless ? 0 : replicationWaitMs;
    const wait = { deadlineMs: clock.monotonicMs() + waitMs, pollIntervalMs: replicationPollMs };
    if (snapshotIndex !== undefined) await waitUntil(clock, () => group.index.applied >= snapshotIndex, wait);
    const source = group.localWrites.readSource;
    if (snapshotIndex !== undefined || consistency === 'linearizable' || source === null) return false;
    const localEnd = source.localLog.end.index;
    const isReplicated = (): boolean => (group.localWrites.readSource?.replicatedThrough ?? Infinity) >= localEnd;
    return !(await waitUntil(clock, isReplicated, wait));
  }

  /** A pin on the local log would delay the purges of all tenants, so any deletion then ends the query. */
  #watchDeletions(pinsLocalLog: boolean): void {
    const [{ query }, { filteredLog }] = [this, this.#node.context];
    const tenants = pinsLocalLog ? null : (this.#tenants ?? null);
    const knownIndex = query.control.snapshotIndex ?? filteredLog.tombstoneIndex;
    query.validate = () => {
      if (this.#node.stoppingError !== null) throw this.#node.stoppingError;
      if (filteredLog.tombstoneIndex > knownIndex && filteredLog.getTombstoneIndex(tenants) > knownIndex)
        throw createStaleSnapshotError('traces were deleted');
    };
    query.onEnd(filteredLog.addPurgeListener(() => query.abortIfInvalid()));
    query.throwIfAborted();
  }
}
