/**
 * Publishes an event for each committed block to a JetStream stream (docs/events.md). The leader does it. The stream itself says
 * how far it is, and each message names the one before. So two nodes that both think they lead cannot repeat or swap events:
 *
 *   the stream has each event once, in the order of the log
 */
import {
  JetStreamApiCodes,
  JetStreamApiError,
  jetstream,
  jetstreamManager,
  type JetStreamManager,
} from '@nats-io/jetstream';
import { headers } from 'nats';
import { QuorateError } from '../../common/errors.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockEvent } from '../../service/block-event.ts';
import type { Events } from '../../service/events.ts';
import { Broker, type BrokerOptions } from './broker.ts';
import { othersHeader, SubjectReader } from './stream-end.ts';
import { gapMs, Turns, turnMs } from './turns.ts';

export interface PublisherOptions extends BrokerOptions {
  readonly events: Events;
  readonly subject: string;
  readonly isLeader: () => boolean;
}

const everything = { services: null, onlyErrors: false } as const;
const pollIntervalMs = 20;
const ackTimeoutMs = 5_000;
/** How long this node tries to be faster than others who publish to the subject. Each of them leaves a gap within a turn. */
const timeoutMs = 2 * turnMs;
/** Of a change that is too long. */
const textLengthMax = 200;
/** Room for the headers of a message, without `othersHeader`. */
const headerBytes = 256;

export class EventPublisher {
  readonly #options: PublisherOptions;
  readonly #broker: Broker;
  readonly #reader: SubjectReader;
  /** What is published, while this node leads. */
  #place: LogIndex | null = null;
  readonly #turns: Turns;
  /** What was read last. Reading takes time, so another message can be faster. The next try has it at once. */
  #found: (Awaited<ReturnType<Events['read']>> & { readonly place: LogIndex }) | null = null;

  constructor(options: PublisherOptions) {
    this.#options = options;
    this.#turns = new Turns(options);
    this.#reader = new SubjectReader({ ...options, turns: this.#turns });
    this.#broker = new Broker(options);
    this.#broker.begin('events are not published to NATS', () => this.#lead());
  }

  /** Log entries that are not published yet; 0 on a node that does not lead. */
  get lag(): number {
    return this.#place === null ? 0 : Math.max(0, this.#options.events.now - this.#place);
  }

  async #lead(): Promise<void> {
    const { events, isLeader, clock } = this.#options;
    if (!isLeader()) {
      this.#place = null;
      this.#found = null;
      return;
    }
    this.#place ??= events.now;
    for (const beganMs = clock.monotonicMs(); ; await this.#broker.rest(pollIntervalMs))
      try {
        return await this.#publish();
      } catch (error) {
        // Another message was faster, or events were deleted: look at the stream again.
        const isChanged =
          error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamWrongLastSequence;
        if (!isChanged || clock.monotonicMs() - Math.max(beganMs, this.#turns.tookMs) >= timeoutMs) throw error;
      }
  }

  /** Publishes for as long as this node leads. */
  async #publish(): Promise<void> {
    const { isLeader, subject } = this.#options;
    const connection = await this.#broker.connect();
    const manager = await jetstreamManager(connection);
    const stream = jetstream(connection);
    const end = await this.#reader.end(manager);
    if (end === null) return;
    const { others, bytesMax } = end;
    let { place, sequence } = end;
    while (isLeader() && !this.#broker.isClosed) {
      this.#place = place;
      const { events: found, upTo } = await this.#read(place);
      for (const event of found) {
        const room = Math.min(bytesMax, connection.info?.max_payload ?? Infinity) - headerBytes - others.length;
        const header = headers();
        header.set(othersHeader, others);
        const ack = await stream.publish(subject, fitting(event, room), {
          headers: header,
          msgID: event.id,
          expect: { lastSubjectSequence: sequence },
          timeout: ackTimeoutMs,
        });
        if (ack.duplicate) await this.#assertStored(manager, event);
        sequence = ack.seq;
        this.#turns.took();
        if (this.#turns.needsGap) await this.#broker.rest(gapMs);
      }
      // Not before: a message that the stream refuses would be reported again in each round.
      this.#broker.works('events are published to NATS again');
      if (upTo === place) await this.#broker.rest(pollIntervalMs);
      place = upTo;
    }
  }

  /** The stream knows the id already. Either another leader has published the event, or it was deleted since. */
  async #assertStored(manager: JetStreamManager, { id }: BlockEvent): Promise<void> {
    const end = await this.#reader.end(manager);
    if (end === null || end.place >= (this.#options.events.placeIn(id) ?? 0)) return;
    throw new Error(
      'events were deleted from the stream, which refuses them until its duplicate window has passed (2 minutes by default). No action is needed',
    );
  }

  async #read(place: LogIndex): ReturnType<Events['read']> {
    const { events, logger } = this.#options;
    if (this.#found?.place === place) return this.#found;
    try {
      const found = await events.read(place, everything);
      this.#found = found.upTo === place ? null : { ...found, place };
      return found;
    } catch (error) {
      if (!(error instanceof QuorateError) || error.code !== 'expired') throw error;
      logger.error(
        { after: events.idOf(place), upTo: events.idOf(events.oldest) },
        'spans expired before their events were published to NATS, so the stream lacks these events',
      );
      return { events: [], upTo: events.oldest };
    }
  }

  close(): Promise<void> {
    return this.#broker.close();
  }
}

/**
 * A block with very many traces can have an event that is too long for a message. It then goes without their ids, and if need be
 * without its services. A change with very long names goes with the beginning of its text alone. Throws if the stream takes no event
 * at all.
 */
export function fitting({ json }: Pick<BlockEvent, 'json'>, bytesMax: number): string {
  const fits = (text: string): boolean => Buffer.byteLength(text) <= bytesMax;
  if (fits(json)) return json;
  const event = JSON.parse(json) as { readonly text?: string; readonly data: object };
  const without = (left: object): string => JSON.stringify({ ...event, data: { ...event.data, ...left } });
  const shorter =
    event.text === undefined
      ? [without({ traceIds: null }), without({ traceIds: null, services: null })]
      : [JSON.stringify({ ...event, text: event.text.slice(0, textLengthMax), data: null })];
  const found = shorter.find(fits);
  if (found !== undefined) return found;
  throw new Error(
    'the stream takes only messages that are shorter than an event: raise its limit, for example with `nats stream edit --max-msg-size 1MB`',
  );
}
