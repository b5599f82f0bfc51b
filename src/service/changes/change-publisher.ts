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
import { waitUntil } from '../../platform/timers.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { allEventsFilter, type BlockEvent } from '../block-event.ts';
import type { Events } from '../events.ts';
import { createChangeEvent, encodeChange } from './change-event.ts';
import { isSameChange } from './same-change.ts';
import type { ChangeService } from './change-service.ts';

const pollIntervalMs = 20;

export class ChangePublisher {
  readonly #node: RaftNode;
  readonly #events: Events;
  readonly #changes: ChangeService;

  constructor(node: RaftNode, events: Events, changes: ChangeService) {
    this.#node = node;
    this.#events = events;
    this.#changes = changes;
  }

  /**
   * Publishes the new changes if this node is the leader, and yields each event exactly once, as soon as it is
   * committed. Rejects with `unavailable` if the leader has no quorum, or with an error of `LogReader.readRange`.
   */
  async *publish(detectedChanges: readonly DetectedChange[]): AsyncGenerator<BlockEvent, void, void> {
    const { replica } = this.#node.requireGroup();
    const { role, term } = replica.status;
    if (role !== 'leader' || detectedChanges.length === 0) return;
    await replica.linearize();
    const previouslyPublished = await this.#changes.listPublished();
    if (previouslyPublished === null) return;
    const published = [...previouslyPublished];
    for (const change of detectedChanges) {
      if (published.some((other) => isSameChange(other, change))) continue;
      if (replica.control.proposeChangeEvent(encodeChange(change), term) !== 'appended') return;
      const { last: index } = replica.status;
      const { clock } = this.#node.context.platform;
      const isDone = (): boolean => replica.status.applied >= index || this.#node.stoppingError !== null;
      await waitUntil(clock, isDone, { deadlineMs: Infinity, pollIntervalMs });
      if (this.#node.stoppingError !== null) return;
      const entry = await this.#node.context.filteredLog.read(index, clock.monotonicMs() + limits.readDeadlineMs);
      // Another leader has overwritten the entry.
      if (entry.term !== term) return;
      published.push(change);
      const event = createChangeEvent(change, allEventsFilter, {
        id: this.#events.formatId(index),
        source: this.#events.source,
      });
      if (event !== null) yield event;
    }
  }
}
