/**
 * Finds the position (a log index) from which this cluster resumes publishing. Each message lists the last event of
 * every other cluster that has published to the subject, so any of them can resume from the newest message.
 *
 * Invariant: the stream contains each event exactly once, even if clusters share the subject by mistake, or one is
 * restored from another.
 */
import type { JetStreamManager, StoredMsg, StreamInfo } from '@nats-io/jetstream';
import type { Clock } from '../../platform/clock.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { EventFeed } from '../../service/events.ts';
import { findStream } from './broker.ts';
import type { TurnScheduler } from './turn-scheduler.ts';

interface StreamCursor {
  /** The stream contains this cluster's events up to this log index. */
  readonly position: LogIndex;
  /** It also contains the next entry's event up to this offset (see `BlockEvent.split`). */
  readonly offset: number;
}

interface StreamEnd extends StreamCursor {
  /** The sequence number of the last message on the subject, or 0 if there is none. */
  readonly sequence: number;
  /** The value of `otherClustersHeader`: the last event ID of each other cluster, or `noOtherClusters`. */
  readonly otherClusters: string;
  /** The stream's maximum message size, including headers. */
  readonly maxMessageBytes: number;
}

interface SubjectReaderOptions {
  readonly events: Pick<EventFeed, 'listAncestors' | 'findIndexBefore' | 'parseId'>;
  readonly subject: string;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly scheduler: Pick<TurnScheduler, 'isOurTurn'>;
}

export const otherClustersHeader = 'Quorate-Other-Clusters';
const maxOtherClusters = 16;
/** The header value if there are no other clusters. */
const noOtherClusters = 'none';
/** Maximum number of messages to scan for an event of this cluster. */
const maxScannedMessages = 100_000;
const scanBatchSize = 64;

const getMessageId = (message: StoredMsg): string => message.header.get('Nats-Msg-Id');
/** An event ID consists of the cluster epoch, which identifies the cluster, and a log index. A part adds an offset. */
const parseClusterEpoch = (id: string): string | undefined => /^([\da-f]{8})-\d+(?:\.\d+)?$/.exec(id)?.[1];

/** Returns the cursor that follows the event or part with this ID, in the log of the cluster that published it. */
export function parseStreamCursor(id: string): StreamCursor {
  const [, index = 0, offset = 0] = id.split(/[-.]/).map(Number);
  return { position: asIndex(offset === 0 ? index : index - 1), offset };
}

export const compareStreamCursors = (a: StreamCursor, b: StreamCursor): number =>
  a.position - b.position || a.offset - b.offset;

export class SubjectReader {
  readonly #options: SubjectReaderOptions;
  /**
   * The stream has no event of this cluster up to this sequence number. Cached because other clusters keep publishing
   * during a scan.
   */
  #lastScannedSequence = 0;

  constructor(options: SubjectReaderOptions) {
    this.#options = options;
  }

  /** Returns null during another cluster's turn. Rejects if the stream's configuration is unsuitable. */
  async findEnd(manager: JetStreamManager): Promise<StreamEnd | null> {
    const { events, subject, scheduler } = this.#options;
    const streamName = await findStream(manager, subject);
    const info = await manager.streams.info(streamName);
    const { retention, max_msg_size: maxMessageSize } = info.config;
    // A stream with any other retention policy is empty once it has been consumed, so every new leader would publish
    // the whole log again.
    if (retention !== 'limits')
      throw new Error(
        `stream ${streamName} deletes events once they are consumed (retention ${retention}), so publishing cannot resume from the last event: recreate it with \`--retention limits\``,
      );
    const lastMessage = await manager.streams.getMessage(streamName, { last_by_subj: subject });
    const streamState = {
      sequence: lastMessage?.seq ?? 0,
      maxMessageBytes: maxMessageSize > 0 ? maxMessageSize : Infinity,
    };
    const newestEvent = await this.#findNewestMessage(
      manager,
      info,
      lastMessage,
      (newestEventId) => parseClusterEpoch(newestEventId) !== undefined,
    );
    if (newestEvent === null) {
      // A stream that was deleted and recreated restarts its sequence numbers at 1.
      this.#lastScannedSequence = 0;
      return { ...streamState, otherClusters: noOtherClusters, ...(await this.#findStart(manager, info)) };
    }
    const newestEventId = getMessageId(newestEvent);
    const otherClusters = newestEvent.header.get(otherClustersHeader);
    const isOwn = (eventId: string): boolean => events.parseId(eventId.replace(/\.\d+$/, '')) !== null;
    if (isOwn(newestEventId))
      return { ...streamState, otherClusters: otherClusters || noOtherClusters, ...parseStreamCursor(newestEventId) };
    const ancestors = await events.listAncestors();
    const clusterId = /"source":"\/clusters\/([^"]+)"/.exec(newestEvent.string())?.[1] ?? newestEventId;
    const isAncestor = ancestors.has(parseClusterEpoch(newestEventId) ?? '');
    if (!scheduler.isOurTurn({ sequence: newestEvent.seq, cluster: clusterId, isAncestor })) return null;
    const resolveCursor = (eventId: string): StreamCursor | null => {
      if (isOwn(eventId)) return parseStreamCursor(eventId);
      const lastSharedIndex = ancestors.get(parseClusterEpoch(eventId) ?? '');
      if (lastSharedIndex === undefined) return null;
      const cursor = parseStreamCursor(eventId);
      return cursor.position < lastSharedIndex ? cursor : { position: lastSharedIndex, offset: 0 };
    };
    const lastEventIds = [newestEventId, ...otherClusters.split(',')].filter(
      (eventId) => parseClusterEpoch(eventId) !== undefined,
    );
    const cursors = lastEventIds.map(resolveCursor).filter((cursor) => cursor !== null);
    if (cursors.length === 0) {
      // The list is bounded, and absent from the events of 0.3.0, so the stream may still have an event of this cluster.
      const thisClusterMessage = await this.#findNewestMessage(
        manager,
        info,
        newestEvent,
        (eventId) => resolveCursor(eventId) !== null,
        this.#lastScannedSequence,
      );
      if (thisClusterMessage === null) this.#lastScannedSequence = newestEvent.seq;
      cursors.push(
        (thisClusterMessage && resolveCursor(getMessageId(thisClusterMessage))) ??
          (await this.#findStart(manager, info)),
      );
    }
    const otherIds = lastEventIds.filter((eventId) => !isOwn(eventId)).slice(0, maxOtherClusters);
    const cursor = cursors.reduce((a, b) => (compareStreamCursors(a, b) < 0 ? b : a));
    return { ...streamState, otherClusters: otherIds.join(), ...cursor };
  }

  /**
   * Scans backward from `lastMessage` to `afterSequence`, and returns the newest message on the subject whose ID
   * satisfies `predicate`.
   */
  async #findNewestMessage(
    manager: JetStreamManager,
    { config, state }: StreamInfo,
    lastMessage: StoredMsg | null,
    predicate: (id: string) => boolean,
    afterSequence = 0,
  ): Promise<StoredMsg | null> {
    if (lastMessage === null || predicate(getMessageId(lastMessage))) return lastMessage;
    const minSequence = Math.max(state.first_seq, afterSequence, lastMessage.seq - maxScannedMessages);
    for (let batchEnd = lastMessage.seq; batchEnd > minSequence; batchEnd -= scanBatchSize) {
      const sequences = Array.from(
        { length: Math.min(scanBatchSize, batchEnd - minSequence) },
        (_, offset) => batchEnd - 1 - offset,
      );
      const messages = await Promise.all(
        sequences.map(async (seq) => manager.streams.getMessage(config.name, { seq })),
      );
      const match = messages.find(
        (message) => message?.subject === this.#options.subject && predicate(getMessageId(message)),
      );
      if (match != null) return match;
    }
    return null;
  }

  /**
   * Returns the position to start from if the stream has no event of this cluster. It skips events that are older than
   * what the stream retains, because they would expire immediately, or evict the events of other clusters.
   */
  async #findStart(manager: JetStreamManager, { config, state }: StreamInfo): Promise<StreamCursor> {
    const { events, clock } = this.#options;
    const { max_age: maxAgeNs, max_msgs: maxMessages, max_bytes: maxBytes } = config;
    const isFull =
      (maxMessages > 0 && state.messages >= maxMessages) || (maxBytes > 0 && state.bytes >= maxBytes * 0.9);
    const oldestMessage = isFull ? await manager.streams.getMessage(config.name, { seq: state.first_seq }) : null;
    const position = await events.findIndexBefore(
      Math.max(maxAgeNs === 0 ? 0 : clock.nowMs() - maxAgeNs / 1e6, oldestMessage?.time.getTime() ?? 0),
    );
    return { position, offset: 0 };
  }
}
