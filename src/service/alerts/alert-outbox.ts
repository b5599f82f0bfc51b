/**
 * The alert events that the webhook has yet to receive (rule AL5 in docs/protocol.md). The log is the queue, and the
 * position is part of the replicated state, so a new leader repeats some events but skips none.
 */
import { Visibility } from '../../query/visibility.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { BlockEvent } from '../block-event.ts';
import type { EventFeed } from '../events.ts';
import { createAlertEvent, decodeStoredEvent } from './alert-event.ts';
import type { AlertState } from './alert-state.ts';

export class AlertOutbox {
  /** The last entry whose event this node has delivered or given up. */
  deliveredIndex = 0;
  /** How often retention has removed undelivered events. */
  lossCount = 0;
  readonly #context: NodeContext;
  readonly #events: EventFeed;
  /** Log indexes, newest first. */
  #pending: number[] = [];

  constructor(context: NodeContext, events: EventFeed) {
    this.#context = context;
    this.#events = events;
  }

  /** Delivers the pending events of a committed state in order, until `send` resolves with false. */
  async drain(state: AlertState, send: (event: BlockEvent) => Promise<boolean>): Promise<void> {
    if (state.deliveredIndex === null) return;
    const afterIndex = Math.max(this.deliveredIndex, state.deliveredIndex);
    this.#pending = this.#pending.filter((index) => index > afterIndex);
    if (this.#pending.length === 0) this.#pending = await this.#listEvents(afterIndex, state.lastEventIndex);
    for (const index of this.#pending.toReversed()) {
      const entry = await this.#read(index);
      const identity = { id: this.#events.formatId(asIndex(index)), source: this.#events.source };
      // The event is built for each attempt, because its traces may have been deleted in the meantime.
      const event = entry && createAlertEvent(entry, Visibility.all, this.#context.filteredLog.tombstones, identity);
      if (event !== null && !(await send(event))) return;
      if (entry === null) {
        this.lossCount += 1;
        this.#context.logger.error({ id: identity.id }, 'alert events expired before --alert-webhook accepted them');
      }
      this.deliveredIndex = index;
    }
  }

  async #listEvents(afterIndex: number, lastIndex: number): Promise<number[]> {
    const indexes: number[] = [];
    for (let index = lastIndex; index > afterIndex;) {
      indexes.push(index);
      const entry = await this.#read(index);
      index = (entry && decodeStoredEvent(entry))?.previousIndex ?? 0;
    }
    return indexes;
  }

  /** Resolves with null if the entry has expired. */
  async #read(index: number): Promise<Entry | null> {
    const { filteredLog, platform, limits } = this.#context;
    if (index <= this.#events.baseIndex) return null;
    return filteredLog.read(asIndex(index), platform.clock.monotonicMs() + limits.readDeadlineMs);
  }
}
