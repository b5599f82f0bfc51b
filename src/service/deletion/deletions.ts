/**
 * Deletes traces for ever. Any node takes the order. It puts `erase` entries into the log through the leader, one for each part of the traces,
 * and the last one hides them all on every node that applies it.
 *
 * Each entry names the newest one before it, and the leader appends no other. So the parts of two deletions never mix, and a part is in the
 * log once, even if an answer was lost and the node sends the part again.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { toError, QuorateError } from '../../common/errors.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import { limits } from '../../common/limits.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { formatLevelOfDeletion } from '../../raft/format-level.ts';
import { asIndex, type LogIndex, type NodeId, toNodeId, zeroHash } from '../../raft/types.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import type { Hold } from '../../store/log/archive-record.ts';
import {
  decodeTombstoneRecord,
  encodeTombstoneRecord,
  type TombstonePart,
  type TombstoneRecord,
} from '../../store/log/tombstone-record.ts';
import { getArchiveState } from '../../store/log/log-metadata.ts';
import type { EraseResult } from '../../replication/transport/transport.ts';
import { awaitSearchBarrier, type SearchBarrier } from './search-barrier.ts';

export type { SearchBarrier };

export interface DeletionOrder {
  /** 16 bytes each, distinct, in any order. */
  readonly traceIds: Uint8Array;
  /** All spans of these traces, as they were counted. */
  readonly spans: number;
  /** Why, as the operator names it. */
  readonly ticket: string | null;
  readonly by: string | null;
}

export interface Deletion {
  readonly deletion: number;
  /** Its last `erase` entry, with which it took effect. */
  readonly index: LogIndex;
  readonly traces: number;
  readonly spans: number;
  readonly ticket: string | null;
  readonly by: string | null;
  readonly atMs: number;
}

export interface DeletionOnNode {
  readonly id: NodeId;
  /** `clean`: no file of the node has the traces any more. `away`: the node is not connected, and still has them. */
  readonly state: 'clean' | 'cleaning' | 'away';
  /** When it became clean, by its wall clock; null: that is not known. */
  readonly sinceMs: number | null;
}

type Draft = Omit<TombstoneRecord, 'previous' | 'deletion'>;

const pollIntervalMs = 20;
const busy: EraseResult = { outcome: 'busy' };

export class Deletions {
  readonly #node: RaftNode;
  /** One deletion at a time: another one would only have to begin again. */
  #last: Promise<unknown> = Promise.resolve();
  #listed: { readonly parts: readonly TombstonePart[]; readonly deletions: readonly Deletion[] } = {
    parts: [],
    deletions: [],
  };

  constructor(node: RaftNode) {
    this.#node = node;
    const { link } = node.parts;
    link.answer({
      'erase-traces': ({ requestId, payload }, from) =>
        link.send(from.node, { kind: 'traces-erased', requestId, result: this.#eraseHere(payload) }),
    });
  }

  /**
   * Resolves with the number of the deletion once this node and all that are connected hide the traces, or some seconds later. Rejects with `conflict`, or with
   * `unavailable`: then the sentence says whether the traces may be deleted.
   */
  erase(order: DeletionOrder): Promise<number> {
    const deleted = this.#last.then(() => this.#erase(order));
    this.#last = deleted.catch(() => undefined);
    return deleted;
  }

  async #erase(order: DeletionOrder): Promise<number> {
    // An older leader cannot read the order.
    if (this.#node.requireGroup().replica.status.formatLevel < formatLevelOfDeletion)
      throw new QuorateError(
        'conflict',
        'to delete traces, every member needs Quorate 0.6 or newer: upgrade them first. `quorate cluster status` shows their versions',
      );
    if (order.traceIds.length === 0 || order.traceIds.length % traceIdBytes !== 0)
      throw new QuorateError('bad-request', 'a deletion needs the ids of traces, with 16 bytes each');
    const atMs = Math.max(0, Math.round(this.#node.parts.platform.clock.nowMs()));
    for (;;) {
      const last = await this.#appendAll(partsOf(order, atMs), await this.#whenClosed());
      // Otherwise another deletion came first. Nothing of this one has an effect, so it begins again.
      if (last === null) continue;
      await this.#whenHidden(last);
      return last.deletion;
    }
  }

  /** Resolves with the last part, or with null if another deletion came first. */
  async #appendAll(drafts: Iterable<Draft>, newest: TombstonePart | null): Promise<TombstonePart | null> {
    const deletion = (newest?.deletion ?? 0) + 1;
    let last = newest;
    for (const draft of drafts) {
      last = await this.#append({ ...draft, deletion, previous: nameOf(last) });
      if (last === null) return null;
    }
    return last;
  }

  /** The newest part in the log, once no other deletion is under way. One that does not go on was given up. */
  async #whenClosed(): Promise<TombstonePart | null> {
    const { clock } = this.#node.parts.platform;
    let newest = (await this.#parts()).at(-1);
    let deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    while (newest?.isLast === false && clock.monotonicMs() < deadlineMs) {
      await new Sleeper(clock).sleep(pollIntervalMs);
      const now = (await this.#parts()).at(-1);
      if (now !== newest) deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
      newest = now;
    }
    return newest ?? null;
  }

  /** All `erase` entries that were committed when this was called. */
  async #parts(): Promise<readonly TombstonePart[]> {
    const { replica, facts } = this.#node.requireGroup();
    await replica.linearize();
    const { erased } = facts.current;
    return erased === undefined ? [] : this.#node.parts.eraseJournal.loadUpTo(erased);
  }

  /** Resolves with the part once it is in the log and applied here, or with null if another part took its place. */
  async #append(record: TombstoneRecord): Promise<TombstonePart | null> {
    const { clock } = this.#node.parts.platform;
    const payload = encodeTombstoneRecord(record);
    const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    for (;;) {
      const result = await this.#node.requireGroup().requests.ask<EraseResult>({
        here: () => this.#eraseHere(payload),
        message: (requestId) => ({ kind: 'erase-traces', requestId, payload }),
        channel: 'bulk',
        noLeader: busy,
        noAnswer: busy,
      });
      if (result.outcome === 'refused') throw new QuorateError(result.code, result.sentence);
      // Whatever the answer was: only the log says whether the part is there.
      const parts = await this.#parts().catch((error: unknown) => toError(error));
      if (!(parts instanceof Error)) {
        const next = parts.find(({ previous }) => previous.index === record.previous.index);
        if (next !== undefined) return next.deletion === record.deletion && isSame(next, record) ? next : null;
      }
      if (clock.monotonicMs() >= deadlineMs)
        throw new QuorateError(
          'unavailable',
          'no leader has confirmed the deletion in time, so the traces may be deleted or not: look at `quorate deletions`, then retry if needed',
        );
      await new Sleeper(clock).sleep(pollIntervalMs);
    }
  }

  /** Appends a part, if this node leads. */
  #eraseHere(payload: Uint8Array): EraseResult {
    const { group, parts } = this.#node;
    if (group?.replica.status.role !== 'leader') return busy;
    const { deletion, traceIds, isLast, ticket } = decodeTombstoneRecord(payload);
    const [holds, before] = [this.#holds(group), isLast ? this.#partsBefore(group, deletion) : []];
    if (holds === null || before === null) return busy;
    // A trace of an earlier part may be held since then.
    const held = heldIn([...before, traceIds], holds);
    if (held.length > 0) return { outcome: 'refused', code: 'conflict', sentence: heldText(held) };
    const result = group.replica.control.proposeErase(payload);
    if (result !== 'appended') return busy;
    parts.logger.info({ deletion, traces: traceIds.length / traceIdBytes, isLast, ticket }, 'traces are deleted');
    return { outcome: 'begun' };
  }

  /** The traces in the earlier parts of a deletion; null: this node still reads them. */
  #partsBefore({ facts }: LogGroup, deletion: number): readonly Uint8Array[] | null {
    const { eraseJournal } = this.#node.parts;
    const { erased } = facts.current;
    if (erased !== undefined && !eraseJournal.has(erased)) {
      void eraseJournal.loadUpTo(erased).catch(() => undefined);
      return null;
    }
    return eraseJournal.entries.filter((part) => part.deletion === deletion).map(({ traceIds }) => traceIds);
  }

  /** What is held by now; null: this node still reads the list. `proposeErase` waits until a change of it is applied. */
  #holds(group: LogGroup): readonly Hold[] | null {
    const { journal, log } = this.#node.parts;
    const archive = getArchiveState(group.facts.current, log.clusterId);
    if (archive === null) return [];
    if (journal.has(archive)) return journal.holds;
    void journal.loadUpTo(archive).catch(() => undefined);
    return null;
  }

  /** Waits for the nodes that are connected: from then on, not even their stale reads show the traces, also after a restart. */
  async #whenHidden({ index, deletion }: TombstonePart): Promise<void> {
    const { clock } = this.#node.parts.platform;
    // A node that has just died counts as connected for a while.
    const deadlineMs = clock.monotonicMs() + limits.controlSilenceMs + limits.writeDeadlineMs;
    const late = (): readonly NodeId[] => this.nodesBehind(index);
    if (await waitUntil(clock, () => late().length === 0, { deadlineMs, pollIntervalMs })) return;
    // The traces are deleted all the same, so this is no error for the client.
    this.#node.parts.logger.warn(
      { deletion, nodes: late() },
      'nodes that are behind may show deleted traces in stale reads until they have caught up with the log',
    );
  }

  /** Connected members that may still show the traces of the deletion that took effect with this entry. */
  nodesBehind(index: LogIndex): readonly NodeId[] {
    const { peers, hardState, self } = this.#node.parts;
    return this.#members(this.#node.requireGroup()).filter((member) => {
      const peer = peers.get(member);
      if (member === toNodeId(self)) return (hardState.state?.commit ?? 0) < index;
      return peer?.connected === true && Math.min(peer.report?.applied ?? 0, peer.report?.committed ?? 0) < index;
    });
  }

  /** See `awaitSearchBarrier`. */
  prepareSearch(): Promise<SearchBarrier> {
    return awaitSearchBarrier(this.#node);
  }

  #members({ replica }: LogGroup): readonly NodeId[] {
    return [...new Set(listReplicas(replica.configuration.configuration).map(toNodeId))];
  }

  /** As this node knows them, the newest last. */
  get all(): readonly Deletion[] {
    const parts = this.#node.parts.eraseJournal.entries;
    if (this.#listed.parts !== parts) this.#listed = { parts, deletions: deletionsOf(parts) };
    return this.#listed.deletions;
  }

  /** How far each member is with a deletion. Throws `not-found` for one that this node does not know. */
  nodesOf(deletion: number): readonly DeletionOnNode[] {
    const index = this.all.find((one) => one.deletion === deletion)?.index;
    if (index === undefined) throw new QuorateError('not-found', `there is no deletion ${deletion}`);
    const group = this.#node.requireGroup();
    const { peers, self } = this.#node.parts;
    return this.#members(group).map((id) => {
      const peer = peers.get(id);
      const clean = id === toNodeId(self) ? group.cleaner.state : peer?.report?.clean;
      if (clean !== undefined && clean.cleanTo >= index) return { id, state: 'clean', sinceMs: clean.sinceMs };
      return { id, state: id === toNodeId(self) || peer?.connected === true ? 'cleaning' : 'away', sinceMs: null };
    });
  }
}

const nameOf = (part: TombstonePart | null): TombstoneRecord['previous'] =>
  part === null ? { index: asIndex(0), hash: zeroHash } : { index: part.index, hash: part.hash };

const isSame = (one: Draft, other: Draft): boolean =>
  one.isLast === other.isLast &&
  one.atMs === other.atMs &&
  one.by === other.by &&
  one.ticket === other.ticket &&
  Buffer.compare(one.traceIds, other.traceIds) === 0;

function heldText(held: readonly Hold[]): string {
  const some = held.slice(0, 3).map(({ traceId, ticket }) => `${traceId} is held for ${ticket}`);
  const others = held.length > some.length ? `, and ${held.length - some.length} others are held` : '';
  return `nothing was deleted: ${some.join(', ')}${others}. Use \`quorate trace release\` first, or leave them out`;
}

/** Each part is sorted when its turn comes: a million ids at once would delay heartbeats. */
function* partsOf({ traceIds, spans, ticket, by }: DeletionOrder, atMs: number): Generator<Draft, void, void> {
  const partBytes = limits.erasedTracesMax * traceIdBytes;
  for (let at = 0; at < traceIds.length; at += partBytes) {
    const isLast = at + partBytes >= traceIds.length;
    yield { traceIds: sortedIds(traceIds.subarray(at, at + partBytes)), isLast, ticket, by, spans, atMs };
  }
}

/** The holds of traces in these parts. */
function heldIn(parts: readonly Uint8Array[], holds: readonly Hold[]): readonly Hold[] {
  if (holds.length === 0) return [];
  const held = toTraceSet(Buffer.from(holds.map(({ traceId }) => traceId).join(''), 'hex'));
  const met = new Set<string>();
  for (const traceIds of parts)
    for (let at = 0; at < traceIds.length; at += traceIdBytes)
      if (held.has(traceIds, at)) met.add(Buffer.from(traceIds.subarray(at, at + traceIdBytes)).toString('hex'));
  return holds.filter(({ traceId }) => met.has(traceId));
}

function sortedIds(traceIds: Uint8Array): Uint8Array {
  const ids: Uint8Array[] = [];
  for (let at = 0; at < traceIds.length; at += traceIdBytes) ids.push(traceIds.subarray(at, at + traceIdBytes));
  return Buffer.concat(ids.toSorted((one, other) => Buffer.compare(one, other)));
}

/** Those that took effect: a deletion without its last part was given up. */
function deletionsOf(parts: readonly TombstonePart[]): Deletion[] {
  const traces = new Map<number, number>();
  const deletions: Deletion[] = [];
  for (const { deletion, traceIds, isLast, index, spans, ticket, by, atMs } of parts) {
    const sum = (traces.get(deletion) ?? 0) + traceIds.length / traceIdBytes;
    traces.set(deletion, sum);
    if (isLast) deletions.push({ deletion, index, traces: sum, spans, ticket, by, atMs });
  }
  return deletions;
}
