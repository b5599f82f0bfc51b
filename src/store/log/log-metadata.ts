/**
 * Tracks `LogMetadata`: the mode epoch, the newest local blocks, the safety policy and the heads of the journals.
 * The metadata is accumulated entry by entry, and is stored in base records and index flush records, so that it
 * survives trimming and restarts (rule H3 in docs/protocol.md).
 */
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
import { isBackupListEntry } from '../../raft/format-level.ts';
import { type LocalBlockId, readLocalBlockId } from '../blocks/block-format.ts';
import { CorruptionError } from '../storage-errors.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import {
  dictionary,
  logIndex,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  storedEntryRef,
  string,
  wholeNumber,
  boolean,
} from '../shape.ts';
import { getClusterEpoch } from '../epoch.ts';
import { toArchiveState } from './archive-record.ts';
import { toTombstoneState } from './tombstone-record.ts';
import { policyState, toPolicyState } from './policy-record.ts';
import { alertSnapshot, toAlertSnapshot } from './alert-record.ts';
import { backupList, toBackupList } from './backup-record.ts';

const archiveState: Reader<ArchiveState> = shape({
  epoch: string,
  newest: storedEntryRef,
  to: logIndex,
  holdsBack: boolean,
} satisfies ReadersOf<ArchiveState>);

/**
 * The schema of the `facts` field in base and flush records. `early` maps each disk (a block's `origin`) to its newest
 * local block in the Raft log, and `erased` is the head of the tombstone journal.
 */
export const storedMetadata: Reader<LogMetadata> = shape({
  modeEpoch: wholeNumber,
  early: dictionary(string, shape({ start: wholeNumber, number: wholeNumber, index: logIndex })),
  archive: optional(archiveState),
  erased: optional(shape({ newest: storedEntryRef } satisfies ReadersOf<TombstoneState>)),
  policy: optional(policyState),
  alerts: optional(alertSnapshot),
  backups: optional(backupList),
} satisfies ReadersOf<LogMetadata>);

type LocalBlockLocation = LogMetadata['early'][string];

const emptyMetadata: LogMetadata = { modeEpoch: 0, early: {} };

/** An odd mode epoch means AP mode. */
export const isApMode = ({ modeEpoch }: Pick<LogMetadata, 'modeEpoch'>): boolean => modeEpoch % 2 === 1;

/** Encodes the payload of a `mode` entry. */
export function encodeMode(epoch: number): Uint8Array {
  const payload = new Uint8Array(8);
  setUint64(toDataView(payload), 0, epoch);
  return payload;
}

/** Throws `CorruptionError` if the payload is malformed. */
export function decodeMode(payload: Uint8Array): number {
  const epoch = payload.length === 8 ? getUint64(toDataView(payload), 0) : Number.NaN;
  if (!Number.isSafeInteger(epoch)) throw new CorruptionError('mode entry', 'invalid epoch');
  return epoch;
}

/** Whether `a` is at or before `b` in the same local log. */
export const isAtOrBefore = (a: LocalPosition, b: LocalPosition): boolean =>
  a.start < b.start || (a.start === b.start && a.number <= b.number);

/** Returns the metadata that `entry` contributes, if any. */
function readEntryMetadata(entry: Entry, previous: LogMetadata): LogMetadata | undefined {
  const { kind, payload, index } = entry;
  if (kind === 'archive') return { ...emptyMetadata, archive: toArchiveState(entry) };
  if (kind === 'erase') return { ...emptyMetadata, erased: toTombstoneState(entry) };
  if (kind === 'policy') return { ...emptyMetadata, policy: toPolicyState(entry) };
  if (kind === 'alert') return { ...emptyMetadata, alerts: toAlertSnapshot(entry, previous.alerts) };
  if (isBackupListEntry(entry)) return { ...emptyMetadata, backups: toBackupList(entry) };
  if (kind === 'mode') return { ...emptyMetadata, modeEpoch: decodeMode(payload) };
  const block = kind === 'block' ? readLocalBlockId(payload) : null;
  if (block === null) return undefined;
  const { origin, start, number } = block;
  return { modeEpoch: 0, early: { [origin]: { start, number, index } } };
}

/** Accumulates the metadata of one log. The metadata can be ahead of the entries that this node has applied. */
export class LogMetadataTracker {
  #currentMetadata = emptyMetadata;
  #appliedIndex = emptyLog.index;
  /**
   * The Raft log positions of local blocks, by origin and in ascending order. Each list has the newest position from
   * every merged record, and all positions applied since the last index flush.
   */
  readonly #localBlocks = new Map<string, LocalBlockLocation[]>();

  get current(): LogMetadata {
    return this.#currentMetadata;
  }

  /** Records that this node has applied `entry`. */
  apply(entry: Entry): void {
    const entryMetadata = readEntryMetadata(entry, this.#currentMetadata);
    this.#currentMetadata = mergeMetadata(this.#currentMetadata, entryMetadata);
    // Record the entry's own position, because the current metadata may already have a newer one.
    if (entryMetadata !== undefined) this.#recordLocalBlocks(entryMetadata);
    this.#appliedIndex = entry.index;
  }

  /** Sets the applied index without applying the entries up to it. */
  resumeAfter(index: LogIndex): void {
    this.#appliedIndex = index;
  }

  /**
   * Whether a local block is in the log and has been applied on this node. The current metadata alone is not enough:
   * after a power failure, it can include a later block that the node has yet to reapply.
   */
  hasApplied(block: LocalBlockId): boolean {
    const newestLocation = this.#localBlocks.get(block.origin)?.findLast(({ index }) => index <= this.#appliedIndex);
    return newestLocation !== undefined && isAtOrBefore(block, newestLocation);
  }

  /**
   * Returns the metadata for a record that covers entries up to `index`. Discards older positions, so `index` must
   * never decrease.
   */
  snapshotAt(index: LogIndex): LogMetadata {
    const localBlocks: Record<string, LocalBlockLocation> = {};
    for (const [origin, locations] of this.#localBlocks) {
      const position = locations.findLastIndex((location) => location.index <= index);
      if (position > 0) locations.splice(0, position);
      if (position >= 0) localBlocks[origin] = locations[0] as LocalBlockLocation;
    }
    return { ...this.#currentMetadata, early: localBlocks };
  }

  merge(metadata: LogMetadata | undefined): void {
    this.#currentMetadata = mergeMetadata(this.#currentMetadata, metadata);
    if (metadata !== undefined) this.#recordLocalBlocks(metadata);
  }

  #recordLocalBlocks({ early }: LogMetadata): void {
    for (const [origin, location] of Object.entries(early)) {
      const locations = this.#localBlocks.get(origin) ?? [];
      const position = locations.findLastIndex(({ index }) => index <= location.index);
      if (locations[position]?.index !== location.index) locations.splice(position + 1, 0, location);
      this.#localBlocks.set(origin, locations);
    }
  }
}

/** Combines two metadata values, keeping the newer value of each field. */
function mergeMetadata(a: LogMetadata, b: LogMetadata | undefined): LogMetadata {
  if (b === undefined) return a;
  const newestLocalBlocks = { ...a.early };
  for (const [origin, location] of Object.entries(b.early)) {
    const existing = newestLocalBlocks[origin];
    if (existing === undefined || !isAtOrBefore(location, existing)) newestLocalBlocks[origin] = location;
  }
  const modeEpoch = Math.max(a.modeEpoch, b.modeEpoch);
  const archive = pickNewer(a.archive, b.archive);
  const erased = pickNewer(a.erased, b.erased);
  const policy = pickNewer(a.policy, b.policy);
  const alerts = pickNewer(a.alerts, b.alerts);
  const backups = pickNewer(a.backups, b.backups);
  return {
    modeEpoch,
    early: newestLocalBlocks,
    ...(archive === undefined ? {} : { archive }),
    ...(erased === undefined ? {} : { erased }),
    ...(policy === undefined ? {} : { policy }),
    ...(alerts === undefined ? {} : { alerts }),
    ...(backups === undefined ? {} : { backups }),
  };
}

const pickNewer = <State extends Pick<ArchiveState, 'newest'>>(
  a: State | undefined,
  b: State | undefined,
): State | undefined => ((a?.newest.index ?? -1) >= (b?.newest.index ?? -1) ? a : b);

/**
 * Returns this cluster's archive state, or null if it has none yet. A previous cluster's archive applies only from the
 * `inherit` entry on.
 */
export function getArchiveState({ archive }: LogMetadata, clusterId: string | null): ArchiveState | null {
  return archive !== undefined && archive.epoch === getClusterEpoch(clusterId ?? '') ? archive : null;
}

/** Returns the highest index that may be trimmed. Entries do not expire before they are archived (rule J3). */
export function getTrimLimit(metadata: LogMetadata, clusterId: string | null): LogIndex {
  const archive = getArchiveState(metadata, clusterId);
  return archive?.holdsBack === true ? archive.to : asIndex(Number.MAX_SAFE_INTEGER);
}

/** Returns undefined for empty metadata, so that the record omits the field. */
export function toStoredMetadata(metadata: LogMetadata): LogMetadata | undefined {
  const { modeEpoch, early, archive, erased, policy, alerts, backups } = metadata;
  const isEmpty =
    modeEpoch === 0 &&
    Object.keys(early).length === 0 &&
    (archive ?? erased ?? policy ?? alerts ?? backups) === undefined;
  return isEmpty ? undefined : metadata;
}
