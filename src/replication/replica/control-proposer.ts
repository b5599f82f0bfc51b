/**
 * Proposes the entries that the leader originates itself: trims, archive records, tombstones (`erase` entries), mode
 * changes, policies, alert states, lists of backups, change events (`notice` entries) and no-ops.
 *
 * These entries are validated against applied state. Except for a no-op, a proposal therefore returns `busy` until the
 * leader has applied an entry of its own term, and while the upgrade barrier is closed. At most one trim, `archive`,
 * `erase` or `policy` entry is unapplied at a time, because each changes what the next may contain.
 */
import { isReadableAtLevel } from '../../raft/format-level.ts';
import type { ProposeResult } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import {
  emptyLog,
  type EntryKind,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type Term,
  zeroHash,
} from '../../raft/types.ts';
import { type ArchiveRecord, encodeArchiveRecord } from '../../store/log/archive-record.ts';
import { decodeTombstoneRecord } from '../../store/log/tombstone-record.ts';
import { hashPayload } from '../../store/log/entry.ts';
import { getFullStateIndex } from '../../store/log/alert-record.ts';
import { getArchiveState, encodeMode, getTrimLimit, toStoredMetadata } from '../../store/log/log-metadata.ts';
import { encodeTrim } from '../../store/log/trim-record.ts';
import type { Applier } from './applier.ts';
import type { ReplicaOptions } from './replica-options.ts';

export interface ControlProposerDeps extends Pick<ReplicaOptions, 'metadata' | 'log' | 'barrier'> {
  readonly core: Raft;
  readonly applier: Pick<Applier, 'applied' | 'appliedTerm'>;
  readonly isStopped: () => boolean;
  readonly wake: () => void;
}

type ControlKind = Exclude<EntryKind, 'block' | 'configuration' | 'format-level'>;

/** The kinds of entry of which at most one is unapplied at a time. */
const exclusiveKinds: ReadonlySet<ControlKind> = new Set(['trim', 'archive', 'erase', 'policy']);

export class ControlProposer {
  readonly #deps: ControlProposerDeps;
  readonly #core: Raft;
  /** The last entry of one of the `exclusiveKinds` that this replica appended as leader. */
  #lastExclusiveEntry: LogPosition = emptyLog;
  #lastAlertEntry: LogPosition = emptyLog;
  #lastBackupEntry: LogPosition = emptyLog;

  constructor(deps: ControlProposerDeps) {
    this.#deps = deps;
    this.#core = deps.core;
  }

  /**
   * Proposes a trim. Each node drops its log up to `base` when it applies the entry (rule E1 in docs/protocol.md).
   * Returns `busy` if the applied state does not allow the trim yet.
   */
  proposeTrim(base: LogBase): ProposeResult {
    if (!this.#isLeader) return 'not-leader';
    const { index } = base.position;
    const { metadata } = this.#deps;
    if (index <= this.#core.base.position.index || index > this.#deps.applier.applied) return 'busy';
    if (index > getTrimLimit(metadata.current, this.#deps.log.clusterId) || this.#hasPendingExclusiveEntry)
      return 'busy';
    // The alert state can exceed a megabyte, so a base repeats it only if its last full copy leaves the log (rule AL1).
    const { alerts, ...withoutAlerts } = metadata.current;
    const facts = toStoredMetadata(getFullStateIndex(alerts) > index ? withoutAlerts : metadata.current);
    return this.#proposeWhenReady('trim', encodeTrim({ ...base, facts }));
  }

  /**
   * Proposes an `archive` entry that follows the one at `previousIndex` (rule J2). Returns `busy` if a newer `archive`
   * entry exists.
   */
  proposeArchive(record: ArchiveRecord, previousIndex: LogIndex): ProposeResult {
    const { metadata, log } = this.#deps;
    const newest = getArchiveState(metadata.current, log.clusterId)?.newest.index ?? 0;
    if (previousIndex !== newest || this.#hasPendingExclusiveEntry) return 'busy';
    return this.#proposeWhenReady('archive', encodeArchiveRecord(record));
  }

  /** Proposes an `erase` entry. Returns `busy` unless its predecessor is known to be the newest `erase` entry. */
  proposeTombstone(payload: Uint8Array): ProposeResult {
    const newest = this.#deps.metadata.current.erased?.newest.hash ?? zeroHash;
    const record = decodeTombstoneRecord(payload);
    if (record.previous.hash !== newest || this.#hasPendingExclusiveEntry) return 'busy';
    return this.#proposeWhenReady('erase', payload);
  }

  /**
   * Whether one of this term's `exclusiveKinds` entries is still unapplied. Each of these entries depends on the
   * previous one. For example, a new archive starts at the log's base, and from then on limits trimming.
   */
  get #hasPendingExclusiveEntry(): boolean {
    const { term, index } = this.#lastExclusiveEntry;
    return term === this.#core.term && index > this.#deps.applier.applied;
  }

  /** Proposes a `policy` entry that was derived from the applied one. Returns `busy` if a newer one may exist. */
  proposePolicy(payload: Uint8Array): ProposeResult {
    return this.#hasPendingExclusiveEntry ? 'busy' : this.#proposeWhenReady('policy', payload);
  }

  /** Proposes an `alert` entry that follows the one at `previousIndex` (rule AL1). Returns `busy` if it is stale. */
  proposeAlert(payload: Uint8Array, previousIndex: number): ProposeResult {
    const newestIndex = this.#deps.metadata.current.alerts?.newest.index ?? 0;
    const { term, index } = this.#lastAlertEntry;
    if (previousIndex !== newestIndex || (term === this.#core.term && index > newestIndex)) return 'busy';
    const result = this.#proposeWhenReady('alert', payload);
    if (result === 'appended') this.#lastAlertEntry = this.#core.last;
    return result;
  }

  /** Whether the applied list of backups is the newest one in the log. */
  get canProposeBackupList(): boolean {
    const [{ term, index }, { applied, appliedTerm }] = [this.#lastBackupEntry, this.#deps.applier];
    return appliedTerm === this.#core.term && (term !== this.#core.term || index <= applied);
  }

  /** Proposes a list of backups that was derived from the applied one (rule BK5). It never delays a trim. */
  proposeBackupList(payload: Uint8Array): ProposeResult {
    const result = this.canProposeBackupList ? this.#proposeWhenReady('noop', payload) : 'busy';
    if (result === 'appended') this.#lastBackupEntry = this.#core.last;
    return result;
  }

  /** Appends an empty entry to advance the log's latest timestamp. */
  proposeNoop(): ProposeResult {
    return this.#isLeader ? this.#propose('noop', new Uint8Array(0)) : 'not-leader';
  }

  /** Proposes a new mode epoch (rule H9). Returns `busy` in the same cases as `#proposeWhenReady`. */
  proposeMode(epoch: number): ProposeResult {
    return this.#proposeWhenReady('mode', encodeMode(epoch));
  }

  /**
   * Proposes a change event for all nodes, if this replica is the leader of `term`. Returns `busy` as
   * `#proposeWhenReady` does, and while a deletion may be pending, because the event could describe the deleted traces.
   */
  proposeChangeEvent(payload: Uint8Array, term: Term): ProposeResult {
    if (this.#core.term !== term) return 'not-leader';
    return this.#hasPendingExclusiveEntry ? 'busy' : this.#proposeWhenReady('notice', payload);
  }

  /** Returns `busy` until the format level allows the entry, and this leader has applied an entry of its own term. */
  #proposeWhenReady(kind: ControlKind, payload: Uint8Array): ProposeResult {
    if (!this.#isLeader) return 'not-leader';
    if (this.#deps.barrier.isClosed || !isReadableAtLevel({ kind, payload }, this.#core.formatLevel)) return 'busy';
    if (this.#deps.applier.appliedTerm !== this.#core.term) return 'busy';
    return this.#propose(kind, payload);
  }

  get #isLeader(): boolean {
    return !this.#deps.isStopped() && this.#core.role === 'leader';
  }

  #propose(kind: ControlKind, payload: Uint8Array): ProposeResult {
    const result = this.#core.propose([{ kind, payload, payloadHash: hashPayload(payload) }]);
    if (result === 'appended' && exclusiveKinds.has(kind)) this.#lastExclusiveEntry = this.#core.last;
    this.#deps.wake();
    return result;
  }
}
