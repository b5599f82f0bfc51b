/**
 * Each change is told once in a cluster. The log says what was told, so this also holds after a restart, and under another leader:
 *
 *   a leader tells a change only if it has applied everything that leaders before it have told
 *
 * The events also go to the webhook of this node. If the node dies between the two, the webhook lacks one.
 */
import type { DetectedChange } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { unfiltered, type BlockEvent } from '../block-event.ts';
import type { Events } from '../events.ts';
import { changeEvent, noticeOf } from './change-event.ts';
import { isSameChange } from './same-change.ts';
import type { Changes } from './service.ts';

const pollIntervalMs = 20;

export class ToldChanges {
  readonly #node: RaftNode;
  readonly #events: Events;
  readonly #changes: Changes;

  constructor(node: RaftNode, events: Events, changes: Changes) {
    this.#node = node;
    this.#events = events;
    this.#changes = changes;
  }

  /**
   * Tells those that are new, if this node leads, and yields the event of each as soon as it is committed: it never comes again.
   * Rejects with `unavailable` while the leader reaches no majority, and as `LogReader.readRange` does.
   */
  async *tell(found: readonly DetectedChange[]): AsyncGenerator<BlockEvent, void, void> {
    const { replica } = this.#node.requireGroup();
    const { role, term } = replica.status;
    if (role !== 'leader' || found.length === 0) return;
    await replica.linearize();
    const before = await this.#changes.told();
    if (before === null) return;
    const told = [...before];
    for (const change of found) {
      if (told.some((one) => isSameChange(one, change))) continue;
      if (replica.control.proposeNotice(noticeOf(change), term) !== 'appended') return;
      const { last: index } = replica.status;
      const { clock } = this.#node.parts.platform;
      const isOver = (): boolean => replica.status.applied >= index || this.#node.stopping !== null;
      await waitUntil(clock, isOver, { deadlineMs: Infinity, pollIntervalMs });
      if (this.#node.stopping !== null) return;
      const entry = await this.#node.parts.shown.read(index, clock.monotonicMs() + limits.readDeadlineMs);
      // Another leader has put something else there.
      if (entry.term !== term) return;
      told.push(change);
      const event = changeEvent(change, unfiltered, { id: this.#events.formatId(index), source: this.#events.source });
      if (event !== null) yield event;
    }
  }
}
