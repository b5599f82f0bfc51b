/**
 * The leader publishes an event for each committed block to a JetStream stream (docs/events.md). The position is
 * recovered from the stream itself, and each publish is conditional on the sequence number of the previous message. Two
 * nodes that both believe they are the leader therefore cannot duplicate or reorder events.
 *
 * Invariant: the stream contains each event exactly once, in log order.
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
import type { EventFeed } from '../../service/events.ts';
import { NatsBroker, type NatsBrokerOptions } from './broker.ts';
import { compareStreamCursors, otherClustersHeader, parseStreamCursor, SubjectReader } from './stream-end.ts';
import { turnPauseMs, TurnScheduler, turnDurationMs } from './turn-scheduler.ts';

export interface PublisherOptions extends NatsBrokerOptions {
  readonly events: EventFeed;
  readonly subject: string;
  readonly isLeader: () => boolean;
}

const allEventsFilter = { services: null, onlyErrors: false } as const;
const pollIntervalMs = 20;
const ackTimeoutMs = 5_000;
/**
 * How long this node retries after conflicts with other publishers on the subject. Each publisher pauses at least once
 * per turn (see turn-scheduler.ts).
 */
const contentionTimeoutMs = 2 * turnDurationMs;
/** The text of an oversized change or alert event is truncated to this length. */
const maxTextLength = 200;
/** Bytes reserved for the message headers other than `otherClustersHeader`. */
const reservedHeaderBytes = 256;

export class EventPublisher {
  readonly #options: PublisherOptions;
  readonly #broker: NatsBroker;
  readonly #subjectReader: SubjectReader;
  /** The log index up to which events are published. Null unless this node is the leader. */
  #publishedIndex: LogIndex | null = null;
  readonly #scheduler: TurnScheduler;
  /** The last page read. Reading takes long enough for another publisher to win the race, so a retry reuses it. */
  #cachedPage: (Awaited<ReturnType<EventFeed['read']>> & { readonly after: LogIndex }) | null = null;

  constructor(options: PublisherOptions) {
    this.#options = options;
    this.#scheduler = new TurnScheduler(options);
    this.#subjectReader = new SubjectReader({ ...options, scheduler: this.#scheduler });
    this.#broker = new NatsBroker(options);
    this.#broker.start('failed to publish events to NATS', () => this.#runAsLeader());
  }

  /** Number of log entries that are not published yet. 0 unless this node is the leader. */
  get lag(): number {
    return this.#publishedIndex === null ? 0 : Math.max(0, this.#options.events.appliedIndex - this.#publishedIndex);
  }

  async #runAsLeader(): Promise<void> {
    const { events, isLeader, clock } = this.#options;
    if (!isLeader()) {
      this.#publishedIndex = null;
      this.#cachedPage = null;
      return;
    }
    this.#publishedIndex ??= events.appliedIndex;
    for (const startMs = clock.monotonicMs(); ; await this.#broker.sleep(pollIntervalMs))
      try {
        return await this.#publish();
      } catch (error) {
        // Another publisher won the race, or events were deleted. Read the end of the stream again.
        const isConflict =
          error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamWrongLastSequence;
        const stalledMs = clock.monotonicMs() - Math.max(startMs, this.#scheduler.lastPublishMs);
        if (!isConflict || stalledMs >= contentionTimeoutMs) throw error;
      }
  }

  /** Publishes events for as long as this node is the leader. */
  async #publish(): Promise<void> {
    const { events, isLeader, subject } = this.#options;
    const connection = await this.#broker.connect();
    const manager = await jetstreamManager(connection);
    const client = jetstream(connection);
    const streamEnd = await this.#subjectReader.findEnd(manager);
    if (streamEnd === null) return;
    const { otherClusters, maxMessageBytes: maxBytes } = streamEnd;
    let { position: afterIndex, sequence } = streamEnd;
    const getPublishedOffset = ({ id }: BlockEvent): number =>
      events.parseId(id) === streamEnd.position + 1 ? streamEnd.offset : 0;
    while (isLeader() && !this.#broker.isClosed) {
      this.#publishedIndex = afterIndex;
      const { events: batch, lastIndex } = await this.#readEvents(afterIndex);
      const maxPayloadBytes =
        Math.min(maxBytes, connection.info?.max_payload ?? Infinity) - reservedHeaderBytes - otherClusters.length;
      const parts = batch.flatMap((event) => event.split?.(maxPayloadBytes, getPublishedOffset(event)) ?? event);
      for (const event of parts) {
        const messageHeaders = headers();
        messageHeaders.set(otherClustersHeader, otherClusters);
        const ack = await client.publish(subject, fitEventToSize(event, maxPayloadBytes), {
          headers: messageHeaders,
          msgID: event.id,
          expect: { lastSubjectSequence: sequence },
          timeout: ackTimeoutMs,
        });
        if (ack.duplicate) await this.#assertStored(manager, event);
        sequence = ack.seq;
        this.#scheduler.recordPublish();
        if (this.#scheduler.shouldPause) await this.#broker.sleep(turnPauseMs);
      }
      // Report recovery only after publishing. Otherwise a message that the stream rejects would be logged again on
      // every retry.
      this.#broker.logRecovery('resumed publishing events to NATS');
      if (lastIndex === afterIndex) await this.#broker.sleep(pollIntervalMs);
      afterIndex = lastIndex;
    }
  }

  /** Rejects if a deduplicated event is missing because it was deleted from the stream after its first publication. */
  async #assertStored(manager: JetStreamManager, { id }: BlockEvent): Promise<void> {
    const streamEnd = await this.#subjectReader.findEnd(manager);
    if (streamEnd === null || compareStreamCursors(streamEnd, parseStreamCursor(id)) >= 0) return;
    throw new Error(
      'cannot republish events that were deleted from the stream, because JetStream rejects them as duplicates until the duplicate window has passed (2 minutes by default): no action is needed',
    );
  }

  async #readEvents(afterIndex: LogIndex): ReturnType<EventFeed['read']> {
    const { events, logger } = this.#options;
    if (this.#cachedPage?.after === afterIndex) return this.#cachedPage;
    try {
      const page = await events.read(afterIndex, allEventsFilter);
      this.#cachedPage = page.lastIndex === afterIndex ? null : { ...page, after: afterIndex };
      return page;
    } catch (error) {
      if (!(error instanceof QuorateError) || error.code !== 'expired') throw error;
      logger.error(
        { after: events.formatId(afterIndex), upTo: events.formatId(events.baseIndex) },
        'skipped events whose spans expired before they could be published to NATS',
      );
      return { events: [], lastIndex: events.baseIndex };
    }
  }

  close(): Promise<void> {
    return this.#broker.close();
  }
}

/**
 * Shrinks an event to at most `maxBytes`. A block event first loses its trace IDs, then its services, and then its list
 * of tenants. A change event keeps only the beginning of its text, and an alert event also keeps its transitions.
 * Throws if even the smallest form is too large.
 */
export function fitEventToSize({ json }: Pick<BlockEvent, 'json'>, maxBytes: number): string {
  const isWithinLimit = (text: string): boolean => Buffer.byteLength(text) <= maxBytes;
  if (isWithinLimit(json)) return json;
  const event = JSON.parse(json) as {
    readonly text?: string;
    readonly data: { readonly tenants?: readonly object[]; readonly transitions?: readonly object[] };
  };
  const serializeWith = (overrides: object): string => {
    const tenants = event.data.tenants?.map((totals) => ({ ...totals, ...overrides }));
    return JSON.stringify({ ...event, data: { ...event.data, tenants, ...overrides } });
  };
  const requiredData = event.data.transitions === undefined ? null : { ...event.data, rules: null };
  const candidates =
    event.text === undefined
      ? [
          serializeWith({ traceIds: null }),
          serializeWith({ traceIds: null, services: null }),
          serializeWith({ traceIds: null, services: null, tenants: null }),
        ]
      : [JSON.stringify({ ...event, text: event.text.slice(0, maxTextLength), data: requiredData })];
  const fittingJson = candidates.find(isWithinLimit);
  if (fittingJson !== undefined) return fittingJson;
  throw new Error(
    'an event exceeds the maximum message size of the stream: raise the limit, for example with `nats stream edit --max-msg-size 1MB`',
  );
}
