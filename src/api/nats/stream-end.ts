/**
 * Where a stream ends for this cluster. Each message names the last event of every other cluster that has published to the
 * subject, so any of them can go on where it was:
 *
 *   a stream has each event once, also if clusters share the subject by mistake, or one continues another after a restore
 */
import type { JetStreamManager, StoredMsg, StreamInfo } from '@nats-io/jetstream';
import type { Clock } from '../../platform/clock.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { Events } from '../../service/events.ts';
import { streamOf } from './broker.ts';
import type { Turns } from './turns.ts';

interface StreamEnd {
  /** The events of this cluster up to here are in the stream. */
  readonly place: LogIndex;
  /** The sequence number of the last message on the subject; 0: there is none. */
  readonly sequence: number;
  /** The value of `othersHeader`: the id of the last event of each other cluster, or `noOthers`. */
  readonly others: string;
  /** The longest message that the stream takes, with its headers. */
  readonly bytesMax: number;
}

interface SubjectOptions {
  readonly events: Pick<Events, 'ancestors' | 'placeBefore' | 'placeIn'>;
  readonly subject: string;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly turns: Pick<Turns, 'isOurs'>;
}

export const othersHeader = 'Quorate-Other-Clusters';
const othersMax = 16;
/** Version 0.3.0 sends no such header. */
const noOthers = 'none';
/** Messages that are looked at for an event of this cluster. */
const searchedMax = 100_000;
const searchedAtOnce = 64;

const idOf = (message: StoredMsg): string => message.header.get('Nats-Msg-Id');
const epochIn = (id: string): string | undefined => /^([\da-f]{8})-\d+$/.exec(id)?.[1];

export class SubjectReader {
  readonly #options: SubjectOptions;
  /** Up to this message, the stream has no event of this cluster. A search takes time, in which others publish. */
  #withoutOwn = 0;

  constructor(options: SubjectOptions) {
    this.#options = options;
  }

  /** null: another cluster has its turn. Rejects with a sentence if the stream does not fit. */
  async end(manager: JetStreamManager): Promise<StreamEnd | null> {
    const { events, subject, turns } = this.#options;
    const name = await streamOf(manager, subject);
    const info = await manager.streams.info(name);
    const { retention, max_msg_size: sizeMax } = info.config;
    // Such a stream looks empty once all was read, and would get the whole log again from each new leader.
    if (retention !== 'limits')
      throw new Error(
        `the stream ${name} deletes events once they are read (retention ${retention}), so nobody could tell which it had: make it with \`--retention limits\``,
      );
    const last = await manager.streams.getMessage(name, { last_by_subj: subject });
    const found = { sequence: last?.seq ?? 0, bytesMax: sizeMax > 0 ? sizeMax : Infinity };
    const newest = await this.#newest(manager, info, last, (id) => epochIn(id) !== undefined);
    if (newest === null) {
      // A stream that was deleted and made again counts its messages from 1.
      this.#withoutOwn = 0;
      return { ...found, others: noOthers, place: await this.#beginning(manager, info) };
    }
    const id = idOf(newest);
    const others = newest.header.get(othersHeader);
    const place = events.placeIn(id);
    if (place !== null) return { ...found, others: others || noOthers, place };
    const ancestors = await events.ancestors();
    const cluster = /"source":"\/clusters\/([^"]+)"/.exec(newest.string())?.[1] ?? id;
    const isAncestor = ancestors.has(epochIn(id) ?? '');
    if (!turns.isOurs({ sequence: newest.seq, cluster, isOld: others === '', isAncestor })) return null;
    const placeOf = (known: string): LogIndex | null => {
      const [epoch = '', index] = known.split('-');
      const shared = ancestors.get(epoch);
      return events.placeIn(known) ?? (shared === undefined ? null : asIndex(Math.min(shared, Number(index))));
    };
    const ids = [id, ...others.split(',')].filter((known) => epochIn(known) !== undefined);
    const places = ids.map(placeOf).filter((known) => known !== null);
    if (places.length === 0) {
      // Version 0.3.0 names no others, but the stream may still have an event of this cluster.
      const own = await this.#newest(manager, info, newest, (known) => placeOf(known) !== null, this.#withoutOwn);
      if (own === null) this.#withoutOwn = newest.seq;
      places.push((own && placeOf(idOf(own))) ?? (await this.#beginning(manager, info)));
    }
    const ofOthers = ids.filter((known) => events.placeIn(known) === null).slice(0, othersMax);
    return { ...found, others: ofOthers.join(), place: asIndex(Math.max(...places)) };
  }

  /** The newest message after `after` and up to `last` whose id passes `isWanted`. Others may have published to the subject, too. */
  async #newest(
    manager: JetStreamManager,
    { config, state }: StreamInfo,
    last: StoredMsg | null,
    isWanted: (id: string) => boolean,
    after = 0,
  ): Promise<StoredMsg | null> {
    if (last === null || isWanted(idOf(last))) return last;
    const downTo = Math.max(state.first_seq, after, last.seq - searchedMax);
    for (let end = last.seq; end > downTo; end -= searchedAtOnce) {
      const sequences = Array.from({ length: Math.min(searchedAtOnce, end - downTo) }, (_, back) => end - 1 - back);
      const messages = await Promise.all(
        sequences.map(async (seq) => manager.streams.getMessage(config.name, { seq })),
      );
      const found = messages.find((one) => one?.subject === this.#options.subject && isWanted(idOf(one)));
      if (found != null) return found;
    }
    return null;
  }

  /** Where to begin without any event. The stream would drop older ones at once, or drop those of others for them. */
  async #beginning(manager: JetStreamManager, { config, state }: StreamInfo): Promise<LogIndex> {
    const { events, clock } = this.#options;
    const { max_age: maxAgeNs, max_msgs: messagesMax, max_bytes: bytesMax } = config;
    const isFull =
      (messagesMax > 0 && state.messages >= messagesMax) || (bytesMax > 0 && state.bytes >= bytesMax * 0.9);
    const oldest = isFull ? await manager.streams.getMessage(config.name, { seq: state.first_seq }) : null;
    return events.placeBefore(
      Math.max(maxAgeNs === 0 ? 0 : clock.nowMs() - maxAgeNs / 1e6, oldest?.time.getTime() ?? 0),
    );
  }
}
