/**
 * Publishes each change once per cluster. The log records what has been published, so this holds across restarts and
 * leader changes.
 *
 * Invariant: a leader publishes a change only after applying everything that earlier leaders have published.
 *
 * The caller also sends the events to this node's webhook. If the node crashes between the commit and the delivery, the
 * webhook misses that event.
 */
import type { DetectedChange } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { allEventsFilter, type BlockEvent } from '../block-event.ts';
import type { EventFeed } from '../events.ts';
import { createChangeEvent, encodeChange } from './change-event.ts';
import { selectNewChanges } from './same-change.ts';
import type { ChangeService } from './change-service.ts';

export interface PublishedChange extends BlockEvent {
  /** True once the event has expired, or a deletion in its tenant has hidden it. */
  readonly isDiscarded: () => boolean;
}

const pollIntervalMs = 20;

export class ChangePublisher {
  readonly #node: RaftNode;
  readonly #eventFeed: EventFeed;
  readonly #changeService: ChangeService;

  constructor(node: RaftNode, eventFeed: EventFeed, changeService: ChangeService) {
    this.#node = node;
    this.#eventFeed = eventFeed;
    this.#changeService = changeService;
  }

  /**
   * Publishes the new changes if this node is the leader, and yields each event exactly once, as soon as it is
   * committed. Rejects with `unavailable` if the leader has no quorum, or with an error of `LogReader.readRange`.
   */
  async *publish(detectedChanges: readonly DetectedChange[]): AsyncGenerator<PublishedChange, void, void> {
    const { replica } = this.#node.requireGroup();
    const { role, term } = replica.status;
    if (role !== 'leader' || detectedChanges.length === 0) return;
    const { filteredLog, platform } = this.#node.context;
    const { clock } = platform;
    const { tombstoneIndex } = filteredLog;
    await replica.linearize();
    const previouslyPublished = await this.#changeService.listPublished();
    if (previouslyPublished === null) return;
    for (const change of selectNewChanges(detectedChanges, previouslyPublished)) {
      // The change may describe deleted traces, and a deletion hides only the change events that precede it.
      if (filteredLog.tombstoneIndex !== tombstoneIndex) return;
      if (replica.controlProposer.proposeChangeEvent(encodeChange(change), term) !== 'appended') return;
      const { last: index } = replica.status;
      const isDone = (): boolean => replica.status.applied >= index || this.#node.stoppingError !== null;
      await waitUntil(clock, isDone, { deadlineMs: Infinity, pollIntervalMs });
      if (this.#node.stoppingError !== null) return;
      const entry = await filteredLog.read(index, clock.monotonicMs() + limits.readDeadlineMs);
      // Another leader has overwritten the entry.
      if (entry.term !== term) return;
      const identity = { id: this.#eventFeed.formatId(index), source: this.#eventFeed.source };
      const event = createChangeEvent(change, allEventsFilter, identity);
      const isDiscarded = (): boolean =>
        index <= Math.max(this.#eventFeed.baseIndex, filteredLog.getTombstoneIndex([change.tenant ?? defaultTenant]));
      if (event !== null) yield { ...event, isDiscarded };
    }
  }
}
