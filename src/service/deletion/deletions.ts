/**
 * Permanently deletes traces. Any node accepts the request, splits the trace IDs into parts, and proposes one tombstone
 * entry (kind `erase`) per part through the leader. The last part hides all the traces on every node that applies it.
 *
 * The entries form a hash chain: each names its predecessor, and the leader rejects an entry that does not extend the
 * chain. The parts of two deletions therefore never interleave, and a part is appended only once, even if it is resent
 * after a lost response.
 */
import { memoizeByJournal } from '../../archive/journal-memo.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { toError, QuorateError } from '../../common/errors.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import { limits } from '../../common/limits.ts';
import { createMutex } from '../../platform/semaphore.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { asIndex, type LogIndex, type NodeId, toNodeId, zeroHash } from '../../raft/types.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import { selectTenantHolds } from '../../store/log/hold-list.ts';
import type { Hold } from '../../store/log/archive-record.ts';
import {
  decodeTombstoneRecord,
  encodeTombstoneRecord,
  getDeletionTenant,
  type TombstonePart,
  type TombstoneRecord,
} from '../../store/log/tombstone-record.ts';
import { getArchiveState } from '../../store/log/log-metadata.ts';
import type { TombstoneResult } from '../../replication/transport/transport.ts';
import { awaitSearchBarrier, type SearchBarrier } from './search-barrier.ts';

export type { SearchBarrier };

export interface DeletionCommand extends Pick<TombstoneRecord, 'tenant' | 'spans' | 'ticket' | 'by'> {
  /** Distinct 16-byte IDs, concatenated in any order. */
  readonly traceIds: Uint8Array;
}

/** `deletion` is the deletion's number, from a sequence that all tenants share. `by` is the requesting client. */
export interface CompletedDeletion extends Pick<TombstoneRecord, 'deletion' | 'spans' | 'ticket' | 'by' | 'atMs'> {
  /** Absent for the default tenant. */
  readonly tenant?: string;
  /** The index of its last tombstone entry, at which it took effect. */
  readonly index: LogIndex;
  readonly traces: number;
}

export interface NodeDeletionStatus {
  readonly id: NodeId;
  /**
   * `clean`: the traces have been purged from the node's files. `cleaning`: the purge is in progress. `away`: the node
   * is disconnected and still has the traces.
   */
  readonly state: 'clean' | 'cleaning' | 'away';
  /** When the purge finished, by the node's wall clock. Null if unknown. */
  readonly sinceMs: number | null;
}

type UnlinkedRecord = Omit<TombstoneRecord, 'previous' | 'deletion'>;

const pollIntervalMs = 20;
const busyResult: TombstoneResult = { outcome: 'busy' };

export class DeletionService {
  readonly #node: RaftNode;
  /** Serializes deletions, because a concurrent one would only have to restart. */
  readonly #mutex = createMutex();

  constructor(node: RaftNode) {
    this.#node = node;
    const { link } = node.context;
    link.register({
      'erase-traces': ({ requestId, payload }, sender) =>
        link.send(sender.node, { kind: 'traces-erased', requestId, result: this.#proposeAsLeader(payload) }),
    });
  }

  /**
   * Resolves with the deletion's number once this node and all connected nodes hide the traces, or after a timeout of
   * some seconds. Rejects with `conflict`, or with `unavailable` and a message that states whether the traces may have
   * been deleted.
   */
  deleteTraces(command: DeletionCommand): Promise<number> {
    return this.#mutex(() => this.#deleteTraces(command));
  }

  async #deleteTraces(command: DeletionCommand): Promise<number> {
    if (command.traceIds.length === 0 || command.traceIds.length % traceIdBytes !== 0)
      throw new QuorateError('bad-request', 'a deletion requires at least one trace ID, and each ID must be 16 bytes');
    const atMs = Math.max(0, Math.round(this.#node.context.platform.clock.nowMs()));
    for (;;) {
      const lastPart = await this.#appendParts(splitIntoParts(command, atMs), await this.#awaitOtherDeletions());
      // Another deletion came first. An incomplete deletion has no effect, so it is safe to restart.
      if (lastPart === null) continue;
      await this.#awaitPropagation(lastPart);
      return lastPart.deletion;
    }
  }

  /** Resolves with the last part, or with null if another deletion came first. */
  async #appendParts(
    records: Iterable<UnlinkedRecord>,
    newestPart: TombstonePart | null,
  ): Promise<TombstonePart | null> {
    const deletionNumber = (newestPart?.deletion ?? 0) + 1;
    let lastPart = newestPart;
    for (const record of records) {
      lastPart = await this.#appendPart({ ...record, deletion: deletionNumber, previous: toChainLink(lastPart) });
      if (lastPart === null) return null;
    }
    return lastPart;
  }

  /**
   * Waits until no other deletion is in progress, and returns the newest part. A deletion that stalls is treated as
   * abandoned.
   */
  async #awaitOtherDeletions(): Promise<TombstonePart | null> {
    const { clock } = this.#node.context.platform;
    let newestPart = (await this.#readCommittedParts()).at(-1);
    let deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    while (newestPart?.isLast === false && clock.monotonicMs() < deadlineMs) {
      await new Sleeper(clock).sleep(pollIntervalMs);
      const currentPart = (await this.#readCommittedParts()).at(-1);
      if (currentPart !== newestPart) deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
      newestPart = currentPart;
    }
    return newestPart ?? null;
  }

  /** Returns all tombstone entries that were committed before this call. */
  async #readCommittedParts(): Promise<readonly TombstonePart[]> {
    const { replica, metadata } = this.#node.requireGroup();
    await replica.linearize();
    const { erased: newestTombstone } = metadata.current;
    return newestTombstone === undefined ? [] : this.#node.context.tombstoneJournal.loadThrough(newestTombstone);
  }

  /**
   * Resolves with the part once it is committed and applied locally, or with null if another part extended the chain
   * first.
   */
  async #appendPart(record: TombstoneRecord): Promise<TombstonePart | null> {
    const { clock } = this.#node.context.platform;
    const payload = encodeTombstoneRecord(record);
    const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    for (;;) {
      const result = await this.#node.requireGroup().requestRouter.send<TombstoneResult>({
        executeLocally: () => this.#proposeAsLeader(payload),
        createMessage: (requestId) => ({ kind: 'erase-traces', requestId, payload }),
        channel: 'bulk',
        noLeaderResult: busyResult,
        timeoutResult: busyResult,
      });
      if (result.outcome === 'refused') throw new QuorateError(result.code, result.sentence);
      // Regardless of the response, only the log determines whether the part was appended.
      const parts = await this.#readCommittedParts().catch((error: unknown) => toError(error));
      if (!(parts instanceof Error)) {
        const nextPart = parts.find(({ previous }) => previous.index === record.previous.index);
        if (nextPart !== undefined)
          return nextPart.deletion === record.deletion && isSameRecord(nextPart, record) ? nextPart : null;
      }
      if (clock.monotonicMs() >= deadlineMs)
        throw new QuorateError(
          'unavailable',
          'timed out waiting for the leader, so the traces may or may not have been deleted: check `quorate deletions` and retry if needed',
        );
      await new Sleeper(clock).sleep(pollIntervalMs);
    }
  }

  /** Proposes a part, or returns `busy` if this node is not the leader. */
  #proposeAsLeader(payload: Uint8Array): TombstoneResult {
    const { group, context } = this.#node;
    if (group?.replica.status.role !== 'leader') return busyResult;
    const record = decodeTombstoneRecord(payload);
    const { deletion, tenant, traceIds, isLast, ticket } = record;
    const [holds, earlierParts] = [this.#getHolds(group), isLast ? this.#getEarlierParts(group, deletion) : []];
    if (holds === null || earlierParts === null) return busyResult;
    // A hold may have been placed on a trace of an earlier part in the meantime.
    const blockingHolds = findHolds([...earlierParts, traceIds], holds, getDeletionTenant(record));
    if (blockingHolds.length > 0)
      return { outcome: 'refused', code: 'conflict', sentence: formatHeldMessage(blockingHolds) };
    const result = group.replica.controlProposer.proposeTombstone(payload);
    if (result !== 'appended') return busyResult;
    context.logger.info(
      { deletion, tenant, traces: traceIds.length / traceIdBytes, isLast, ticket },
      'deleting traces',
    );
    return { outcome: 'begun' };
  }

  /** Returns the trace IDs of the earlier parts of a deletion, or null while this node is still loading them. */
  #getEarlierParts({ metadata }: LogGroup, deletionNumber: number): readonly Uint8Array[] | null {
    const { tombstoneJournal } = this.#node.context;
    const { erased: newestTombstone } = metadata.current;
    if (newestTombstone !== undefined && !tombstoneJournal.hasLoaded(newestTombstone)) {
      void tombstoneJournal.loadThrough(newestTombstone).catch(() => undefined);
      return null;
    }
    return tombstoneJournal.entries.filter((part) => part.deletion === deletionNumber).map(({ traceIds }) => traceIds);
  }

  /**
   * Returns the applied holds, or null while this node is still loading them. They are current, because
   * `proposeTombstone` returns `busy` while a change to the holds is pending.
   */
  #getHolds(group: LogGroup): readonly Hold[] | null {
    const { archiveJournal, log } = this.#node.context;
    const archive = getArchiveState(group.metadata.current, log.clusterId);
    if (archive === null) return [];
    if (archiveJournal.hasLoaded(archive)) return archiveJournal.holds;
    void archiveJournal.loadThrough(archive).catch(() => undefined);
    return null;
  }

  /**
   * Waits until the connected nodes have applied the deletion. Even their stale reads then omit the traces, including
   * after a restart.
   */
  async #awaitPropagation({ index, deletion }: TombstonePart): Promise<void> {
    const { clock } = this.#node.context.platform;
    // A node that has just crashed counts as connected for a while.
    const deadlineMs = clock.monotonicMs() + limits.controlSilenceMs + limits.writeDeadlineMs;
    const getLaggingNodes = (): readonly NodeId[] => this.listLaggingNodes(index);
    if (await waitUntil(clock, () => getLaggingNodes().length === 0, { deadlineMs, pollIntervalMs })) return;
    // The deletion has taken effect regardless, so the client gets no error.
    this.#node.context.logger.warn(
      { deletion, nodes: getLaggingNodes() },
      'lagging nodes may return deleted traces in stale reads until they catch up',
    );
  }

  /** Returns the connected members that may still return the traces of the deletion that took effect at `index`. */
  listLaggingNodes(index: LogIndex): readonly NodeId[] {
    const { peers, hardState, self } = this.#node.context;
    return this.#listMembers(this.#node.requireGroup()).filter((member) => {
      const peer = peers.get(member);
      if (member === toNodeId(self)) return (hardState.state?.commit ?? 0) < index;
      return peer?.connected === true && Math.min(peer.report?.applied ?? 0, peer.report?.committed ?? 0) < index;
    });
  }

  /** Waits until a search on this node sees every acknowledged span. See `awaitSearchBarrier`. */
  prepareSearch(): Promise<SearchBarrier> {
    return awaitSearchBarrier(this.#node);
  }

  #listMembers({ replica }: LogGroup): readonly NodeId[] {
    return [...new Set(listReplicas(replica.configuration.configuration).map(toNodeId))];
  }

  /** The completed deletions known to this node, oldest first. */
  get completedDeletions(): readonly CompletedDeletion[] {
    return listCompletedDeletions(this.#node.context.tombstoneJournal.entries);
  }

  /** Returns the purge progress of each member. Throws `not-found` if the deletion is unknown to this node. */
  getNodeStatuses(deletionNumber: number): readonly NodeDeletionStatus[] {
    const index = getLogIndexesByDeletion(this.completedDeletions).get(deletionNumber);
    if (index === undefined) throw new QuorateError('not-found', `deletion ${deletionNumber} not found`);
    const group = this.#node.requireGroup();
    const { peers, self } = this.#node.context;
    return this.#listMembers(group).map((id) => {
      const peer = peers.get(id);
      const purgeState = id === toNodeId(self) ? group.purger.state : peer?.report?.clean;
      if (purgeState !== undefined && purgeState.cleanTo >= index)
        return { id, state: 'clean', sinceMs: purgeState.sinceMs };
      return { id, state: id === toNodeId(self) || peer?.connected === true ? 'cleaning' : 'away', sinceMs: null };
    });
  }
}

const toChainLink = (part: TombstonePart | null): TombstoneRecord['previous'] =>
  part === null ? { index: asIndex(0), hash: zeroHash } : { index: part.index, hash: part.hash };

const isSameRecord = (a: UnlinkedRecord, b: UnlinkedRecord): boolean =>
  getDeletionTenant(a) === getDeletionTenant(b) &&
  a.isLast === b.isLast &&
  a.atMs === b.atMs &&
  a.by === b.by &&
  a.ticket === b.ticket &&
  Buffer.compare(a.traceIds, b.traceIds) === 0;

function formatHeldMessage(blockingHolds: readonly Hold[]): string {
  const holdDescriptions = blockingHolds.slice(0, 3).map(({ traceId, ticket }) => `${traceId} is held for ${ticket}`);
  const omittedCount = blockingHolds.length - holdDescriptions.length;
  const suffix = omittedCount > 0 ? `, and ${omittedCount} more` : '';
  return `nothing was deleted because of legal holds: ${holdDescriptions.join(', ')}${suffix}. Release the holds with \`quorate trace release\`, or exclude each trace from the condition with -trace:ID`;
}

/** Sorts each part lazily, because sorting a million IDs at once would delay heartbeats. */
function* splitIntoParts(
  { tenant, traceIds, spans, ticket, by }: DeletionCommand,
  atMs: number,
): Generator<UnlinkedRecord, void, void> {
  const maxPartBytes = limits.tombstoneTracesMax * traceIdBytes;
  for (let offset = 0; offset < traceIds.length; offset += maxPartBytes) {
    const isLast = offset + maxPartBytes >= traceIds.length;
    const sortedIds = sortTraceIds(traceIds.subarray(offset, offset + maxPartBytes));
    yield { tenant, traceIds: sortedIds, isLast, ticket, by, spans, atMs };
  }
}

/** Returns the holds that cover the tenant's traces in these parts. */
function findHolds(parts: readonly Uint8Array[], allHolds: readonly Hold[], tenant: string): readonly Hold[] {
  const holds = selectTenantHolds(allHolds, tenant);
  if (holds.length === 0) return [];
  const heldTraces = toTraceSet([
    { tenant, traceIds: Buffer.from(holds.map(({ traceId }) => traceId).join(''), 'hex') },
  ]);
  const heldIds = new Set<string>();
  for (const traceIds of parts)
    for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
      if (heldTraces.has(traceIds, offset, tenant))
        heldIds.add(traceIds.subarray(offset, offset + traceIdBytes).toHex());
  return holds.filter(({ traceId }) => heldIds.has(traceId));
}

function sortTraceIds(traceIds: Uint8Array): Uint8Array {
  const ids: Uint8Array[] = [];
  for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
    ids.push(traceIds.subarray(offset, offset + traceIdBytes));
  return Buffer.concat(ids.toSorted((a, b) => Buffer.compare(a, b)));
}

const getLogIndexesByDeletion = memoizeByJournal(
  (deletions: readonly CompletedDeletion[]) => new Map(deletions.map(({ deletion, index }) => [deletion, index])),
);

/** Omits abandoned deletions, which lack their last part. */
const listCompletedDeletions = memoizeByJournal((parts: readonly TombstonePart[]): readonly CompletedDeletion[] => {
  const traceCounts = new Map<number, number>();
  const deletions: CompletedDeletion[] = [];
  for (const { deletion, tenant, traceIds, isLast, index, spans, ticket, by, atMs } of parts) {
    const traces = (traceCounts.get(deletion) ?? 0) + traceIds.length / traceIdBytes;
    traceCounts.set(deletion, traces);
    if (isLast)
      deletions.push({ deletion, ...(tenant !== undefined && { tenant }), index, traces, spans, ticket, by, atMs });
  }
  return deletions;
});
