/**
 * The alert events that the webhook has yet to receive (rule AL5 in docs/protocol.md). The log is the queue, and the
 * position is part of the replicated state, so a new leader repeats some events but skips none.
 *
 * A large event is sent in parts. A part's ID names the offset at which it ends, and parts are halves of halves of the
 * event, so every leader forms the same ones, and a receiver that has seen an ID has seen all transitions before it.
 *
 * A receiver may reject one transition, but it may also reject everything, for example because its secret is wrong. A
 * transition is therefore skipped only if it is rejected on its own, both before and after a later one is accepted.
 */
import { Visibility } from '../../query/visibility.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import type { BlockEvent } from '../block-event.ts';
import type { EventFeed } from '../events.ts';
import { createAlertEvent, decodeStoredEvent } from './alert-event.ts';
import type { AlertState } from './alert-state.ts';

/** Resolves with true if the receiver accepts the event, with false to stop, or with the kind of rejection. */
type Send = (event: BlockEvent) => Promise<boolean | 'too-large' | 'rejected'>;

interface SkipPolicy {
  /** How often the oldest part must be rejected before later ones are tried. */
  readonly afterRejections: number;
  readonly onSkip: () => void;
}

/** The transitions of an event from offset `start` to `end`, which is infinite in the last part. */
interface Part extends BlockEvent {
  readonly start: number;
  readonly end: number;
  /** `overtaken` means that the receiver has rejected this part, and then accepted a later one. */
  status: 'new' | 'rejected' | 'overtaken';
}

interface PendingEvent {
  readonly index: number;
  /** Null until the entry is read. `parts` has those that remain to be sent. */
  content: { readonly event: BlockEvent | null; readonly tombstoneIndex: number; readonly parts: Part[] } | null;
}

/** Standard Webhooks recommends payloads below 20 KB. */
const maxPartBytes = 20_000;
/** Bounds the memory and the requests that a receiver costs if it rejects everything. */
const maxRejectedParts = 1_000;

export class AlertOutbox {
  /** The last entry whose event has been delivered or given up. */
  deliveredIndex = 0;
  /** How often retention has removed undelivered events, or a rejected transition has been skipped. */
  lossCount = 0;
  readonly #context: NodeContext;
  readonly #events: EventFeed;
  /** Oldest first. */
  #queue: PendingEvent[] = [];
  /** How often the oldest part has been rejected. */
  #rejectionCount = 0;
  #lastDrain: Promise<unknown> = Promise.resolve();

  constructor(context: NodeContext, events: EventFeed) {
    this.#context = context;
    this.#events = events;
  }

  /** Delivers the pending events of a committed state in order. Resolves with false if some remain. */
  drain(state: AlertState, send: Send, skipPolicy?: SkipPolicy): Promise<boolean> {
    // After a reload of the webhook's file, the previous loop may still be in its last call.
    const result = this.#lastDrain.then(() => this.#drain(state, send, skipPolicy));
    this.#lastDrain = result.catch(() => undefined);
    return result;
  }

  async #drain(state: AlertState, send: Send, skipPolicy?: SkipPolicy): Promise<boolean> {
    if (state.deliveredIndex === null) return true;
    await this.#updateQueue(Math.max(this.deliveredIndex, state.deliveredIndex), state.lastEventIndex);
    let isPermanent = false;
    for (let head = this.#queue[0]; head !== undefined; head = this.#queue[0]) {
      const [part] = await this.#getParts(head);
      if (part === undefined) {
        this.deliveredIndex = head.index;
        this.#queue.shift();
        continue;
      }
      const result = await this.#sendPart(head, part, send);
      if (result === 'stopped') return false;
      this.#rejectionCount = result === 'rejected' ? this.#rejectionCount + 1 : 0;
      if (result !== 'rejected') continue;
      if (skipPolicy === undefined) return false;
      isPermanent ||= this.#rejectionCount >= skipPolicy.afterRejections;
      if (part.status === 'overtaken') {
        removePart(head, part);
        this.#recordLoss(part.id, 'skipped an alert transition that --alert-webhook rejects');
        skipPolicy.onSkip();
        [isPermanent, this.#rejectionCount] = [true, 0];
      } else if (!isPermanent || !(splitPart(head, part) || (await this.#overtake(send)))) return false;
    }
    return true;
  }

  async #sendPart(
    pending: PendingEvent,
    part: Part,
    send: Send,
  ): Promise<'accepted' | 'split' | 'rejected' | 'stopped'> {
    const result = await send(part);
    if (result === false) return 'stopped';
    if (result === true) {
      removePart(pending, part);
      return 'accepted';
    }
    if (result === 'too-large' && splitPart(pending, part)) return 'split';
    if (part.status === 'new') part.status = 'rejected';
    return 'rejected';
  }

  /** Sends the parts that have not been tried yet, until one is accepted. Resolves with false if none is. */
  async #overtake(send: Send): Promise<boolean> {
    const rejectedParts: Part[] = [];
    for (const pending of this.#queue)
      for (let position = 0; rejectedParts.length < maxRejectedParts;) {
        const part = (await this.#getParts(pending))[position];
        if (part === undefined) break;
        const result = part.status === 'new' ? await this.#sendPart(pending, part, send) : 'rejected';
        if (result === 'stopped') return false;
        if (result === 'accepted') {
          for (const rejectedPart of rejectedParts) rejectedPart.status = 'overtaken';
          return true;
        }
        // Only a single transition is overtaken, so that the others keep their order.
        if (result === 'split' || splitPart(pending, part)) continue;
        rejectedParts.push(part);
        position += 1;
      }
    return false;
  }

  async #updateQueue(afterIndex: number, lastIndex: number): Promise<void> {
    this.#queue = this.#queue.filter(({ index }) => index > afterIndex);
    const listedIndex = this.#queue.at(-1)?.index ?? afterIndex;
    const newEvents: PendingEvent[] = [];
    for (let index = lastIndex; index > listedIndex;) {
      newEvents.push({ index, content: null });
      const entry = await this.#read(index);
      index = (entry && decodeStoredEvent(entry))?.previousIndex ?? 0;
    }
    this.#queue = this.#queue.concat(newEvents.toReversed());
  }

  /** The parts are built again after a deletion, which may have removed some of their traces. */
  async #getParts(pending: PendingEvent): Promise<readonly Part[]> {
    const { index, content } = pending;
    const { filteredLog } = this.#context;
    const isCurrent = content?.tombstoneIndex === filteredLog.tombstoneIndex && index > this.#events.baseIndex;
    if (content !== null && (isCurrent || content.parts.length === 0)) return content.parts;
    const entry = await this.#read(index);
    const identity = { id: this.#events.formatId(asIndex(index)), source: this.#events.source };
    if (entry === null) this.#recordLoss(identity.id, 'alert events expired before --alert-webhook accepted them');
    const event = entry && createAlertEvent(entry, Visibility.all, filteredLog.tombstones, identity);
    const parts = listParts(event, maxPartBytes).filter(({ end }) => end > (content?.parts[0]?.start ?? 0));
    pending.content = { event, tombstoneIndex: filteredLog.tombstoneIndex, parts };
    return parts;
  }

  #recordLoss(id: string, message: string): void {
    this.lossCount += 1;
    this.#context.logger.error({ id }, message);
  }

  /** Resolves with null if the entry has expired. */
  async #read(index: number): Promise<Entry | null> {
    const { filteredLog, platform, limits } = this.#context;
    if (index <= this.#events.baseIndex) return null;
    return filteredLog.read(asIndex(index), platform.clock.monotonicMs() + limits.readDeadlineMs);
  }
}

function listParts(event: BlockEvent | null, maxBytes: number): Part[] {
  const parts: Part[] = [];
  for (const { id, json } of event?.split?.(maxBytes, 0) ?? []) {
    // A Standard Webhooks signature separates its fields with dots, so an ID must not contain one.
    const webhookId = id.replace('.', '_');
    parts.push({
      id: webhookId,
      json: json.replace(`"id":"${id}"`, `"id":"${webhookId}"`),
      start: parts.at(-1)?.end ?? 0,
      end: Number(id.split('.')[1] ?? Infinity),
      status: 'new',
    });
  }
  return parts;
}

function removePart({ content }: PendingEvent, part: Part, replacements: readonly Part[] = []): void {
  content?.parts.splice(content.parts.indexOf(part), 1, ...replacements);
}

/** Replaces a part with its halves. Returns false if it has only one transition. */
function splitPart(pending: PendingEvent, part: Part): boolean {
  const halves = listParts(pending.content?.event ?? null, Buffer.byteLength(part.json) - 1).filter(
    ({ end }) => end > part.start && end <= part.end,
  );
  if (halves.length > 1) removePart(pending, part, halves);
  return halves.length > 1;
}
