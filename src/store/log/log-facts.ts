/** The facts of a log (`LogMetadata`): collected entry by entry, and kept in every beginning of the log (rule H3). */
import {
  type ArchiveState,
  asIndex,
  emptyLog,
  type Entry,
  type TombstoneState,
  type LogMetadata,
  type LogIndex,
  type LocalPosition,
} from '../../raft/types.ts';
import { type LocalBlockId, ownBlockNameOf } from '../blocks/block-format.ts';
import { CorruptionError } from '../damaged.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import {
  dictionary,
  logIndex,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  storedHash,
  text,
  wholeNumber,
  yesOrNo,
} from '../shape.ts';
import { epochOf } from '../epoch.ts';
import { archiveFactOf } from './archive-record.ts';
import { erasedFactOf } from './erase-record.ts';

const namedEntry = shape({ index: logIndex, hash: storedHash });

const archiveFact: Reader<ArchiveState> = shape({
  epoch: text,
  newest: namedEntry,
  to: logIndex,
  holdsBack: yesOrNo,
} satisfies ReadersOf<ArchiveState>);

/** The facts in a record. */
export const logFacts: Reader<LogMetadata> = shape({
  modeEpoch: wholeNumber,
  early: dictionary(text, shape({ start: wholeNumber, number: wholeNumber, index: logIndex })),
  archive: optional(archiveFact),
  erased: optional(shape({ newest: namedEntry } satisfies ReadersOf<TombstoneState>)),
} satisfies ReadersOf<LogMetadata>);

type EarlyPlace = LogMetadata['early'][string];

const noFacts: LogMetadata = { modeEpoch: 0, early: {} };

/** An odd epoch is AP. */
export const isAp = ({ modeEpoch }: Pick<LogMetadata, 'modeEpoch'>): boolean => modeEpoch % 2 === 1;

/** The payload of a `mode` entry. */
export function encodeMode(epoch: number): Uint8Array {
  const payload = new Uint8Array(8);
  setUint64(toDataView(payload), 0, epoch);
  return payload;
}

/** Throws `DamagedError` for a payload that no version writes. */
export function decodeMode(payload: Uint8Array): number {
  const epoch = payload.length === 8 ? getUint64(toDataView(payload), 0) : Number.NaN;
  if (!Number.isSafeInteger(epoch)) throw new CorruptionError('a mode entry', 'it holds no epoch');
  return epoch;
}

/** Whether `one` stands at `other` or before it in the own log of their node. */
export const isUpTo = (one: LocalPosition, other: LocalPosition): boolean =>
  one.start < other.start || (one.start === other.start && one.number <= other.number);

/** The facts once `entry` is in the log, too. */
function factsAfter(facts: LogMetadata, entry: Entry): LogMetadata {
  const { kind, payload, index } = entry;
  if (kind === 'archive') return mergeFacts(facts, { ...noFacts, archive: archiveFactOf(entry) });
  if (kind === 'erase') return mergeFacts(facts, { ...noFacts, erased: erasedFactOf(entry) });
  if (kind === 'mode') return { ...facts, modeEpoch: Math.max(facts.modeEpoch, decodeMode(payload)) };
  const block = kind === 'block' ? ownBlockNameOf(payload) : null;
  if (block === null) return facts;
  const { origin, start, number } = block;
  return mergeFacts(facts, { modeEpoch: 0, early: { [origin]: { start, number, index } } });
}

/** Collects the facts of one log. They may be newer than what this node has applied. */
export class LogMetadataTracker {
  #now = noFacts;
  #applied = emptyLog.index;
  /** Where own blocks stand in the log, ascending: the newest one of each record, and of all entries since the last flush. */
  readonly #places = new Map<string, EarlyPlace[]>();

  get now(): LogMetadata {
    return this.#now;
  }

  /** This node has applied `entry`. */
  take(entry: Entry): void {
    const before = this.#now;
    this.#now = factsAfter(before, entry);
    if (this.#now !== before) this.#note(this.#now);
    this.#applied = entry.index;
  }

  /** This node continues after the entry `index`. */
  continueAfter(index: LogIndex): void {
    this.#applied = index;
  }

  /**
   * Whether an own block is in the log, and this node has applied it. The newest fact alone cannot say it: a node that lost power
   * may know of a later block that it has yet to apply.
   */
  hasApplied(block: LocalBlockId): boolean {
    const newest = this.#places.get(block.origin)?.findLast(({ index }) => index <= this.#applied);
    return newest !== undefined && isUpTo(block, newest);
  }

  /** For a record of this node that ends with the entry `index`. It never asks for an earlier one again. */
  upTo(index: LogIndex): LogMetadata {
    const early: Record<string, EarlyPlace> = {};
    for (const [origin, places] of this.#places) {
      const at = places.findLastIndex((place) => place.index <= index);
      if (at > 0) places.splice(0, at);
      if (at >= 0) early[origin] = places[0] as EarlyPlace;
    }
    return { ...this.#now, early };
  }

  merge(facts: LogMetadata | undefined): void {
    this.#now = mergeFacts(this.#now, facts);
    if (facts !== undefined) this.#note(facts);
  }

  #note({ early }: LogMetadata): void {
    for (const [origin, place] of Object.entries(early)) {
      const places = this.#places.get(origin) ?? [];
      const at = places.findLastIndex(({ index }) => index <= place.index);
      if (places[at]?.index !== place.index) places.splice(at + 1, 0, place);
      this.#places.set(origin, places);
    }
  }
}

/** All that either of the two says. */
function mergeFacts(one: LogMetadata, other: LogMetadata | undefined): LogMetadata {
  if (other === undefined) return one;
  const newest = { ...one.early };
  for (const [origin, place] of Object.entries(other.early)) {
    const known = newest[origin];
    if (known === undefined || !isUpTo(place, known)) newest[origin] = place;
  }
  const modeEpoch = Math.max(one.modeEpoch, other.modeEpoch);
  const archive = newerOf(one.archive, other.archive);
  const erased = newerOf(one.erased, other.erased);
  return {
    modeEpoch,
    early: newest,
    ...(archive === undefined ? {} : { archive }),
    ...(erased === undefined ? {} : { erased }),
  };
}

const newerOf = <Fact extends Pick<ArchiveState, 'newest'>>(
  one: Fact | undefined,
  other: Fact | undefined,
): Fact | undefined => ((one?.newest.index ?? -1) >= (other?.newest.index ?? -1) ? one : other);

/** What this cluster says of its archive; null: nothing yet. The archive of a previous cluster counts from the `inherit` entry on. */
export function getArchiveState({ archive }: LogMetadata, clusterId: string | null): ArchiveState | null {
  return archive !== undefined && archive.epoch === epochOf(clusterId ?? '') ? archive : null;
}

/** The log may be trimmed up to here: what is not in the archive yet does not expire (rule J3). */
export function expiresUpTo(facts: LogMetadata, clusterId: string | null): LogIndex {
  const archive = getArchiveState(facts, clusterId);
  return archive?.holdsBack === true ? archive.to : asIndex(Number.MAX_SAFE_INTEGER);
}

/** For a record: absent while there is nothing to say, as in the records of Quorate 0.2. */
export function factsToStore(facts: LogMetadata): LogMetadata | undefined {
  const { modeEpoch, early, archive, erased } = facts;
  const isEmpty = modeEpoch === 0 && Object.keys(early).length === 0 && archive === undefined && erased === undefined;
  return isEmpty ? undefined : facts;
}
