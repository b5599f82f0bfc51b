/**
 * Proposes the entries that the leader originates itself: trims, archive steps, deletions, mode changes, notices and no-ops.
 *
 * These are validated against applied state, so, except for a no-op, a proposal returns `busy` until the leader has applied an entry of its
 * own term. At most one trim, `archive` or `erase` entry is unapplied at a time, because each changes what the next may contain.
 */
import { getRequiredFormatLevel } from '../../raft/format-level.ts';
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
import { getArchiveState, encodeMode, getTrimLimit, toStoredMetadata } from '../../store/log/log-metadata.ts';
import { encodeTrim } from '../../store/log/trim-record.ts';
import type { Applier } from './applier.ts';
import type { ReplicaOptions } from './replica-options.ts';

export interface ControlProposerDeps extends Pick<ReplicaOptions, 'facts' | 'log'> {
  readonly core: Raft;
  readonly applier: Pick<Applier, 'applied' | 'appliedTerm'>;
  readonly isStopped: () => boolean;
  readonly wake: () => void;
}

type ControlKind = Exclude<EntryKind, 'block' | 'configuration' | 'format-level'>;

export class ControlProposer {
  readonly #deps: ControlProposerDeps;
  readonly #core: Raft;
  /** The last trim, `archive` or `erase` entry that this replica appended as leader. */
  #settling: LogPosition = emptyLog;

  constructor(deps: ControlProposerDeps) {
    this.#deps = deps;
    this.#core = deps.core;
  }

  /**
   * As leader, proposes a trim. Each node drops its log up to `base` when it applies the trim (rule E1). `busy`: later, because the facts
   * of the log do not allow it yet.
   */
  proposeTrim(base: LogBase): ProposeResult {
    if (!this.#isLeader) return 'not-leader';
    const { index } = base.position;
    const { facts } = this.#deps;
    if (index <= this.#core.base.position.index || index > this.#deps.applier.applied) return 'busy';
    // The leader before may have left an `archive` entry, which holds back what expires once it is applied.
    if (this.#deps.applier.appliedTerm !== this.#core.term) return 'busy';
    if (index > getTrimLimit(facts.current, this.#deps.log.clusterId) || this.#isSettling) return 'busy';
    const result = this.#propose('trim', encodeTrim({ ...base, facts: toStoredMetadata(facts.current) }));
    if (result === 'appended') this.#settling = this.#core.last;
    return result;
  }

  /**
   * As leader, proposes an `archive` entry. `after`: the newest one that it knows of, so it goes on where that ended (rule J2). `busy`:
   * there is another one.
   */
  proposeArchive(record: ArchiveRecord, after: LogIndex): ProposeResult {
    const { facts, log } = this.#deps;
    const newest = getArchiveState(facts.current, log.clusterId)?.newest.index ?? 0;
    if (after !== newest || this.#isSettling) return 'busy';
    const result = this.#proposeLevelled('archive', encodeArchiveRecord(record));
    if (result === 'appended') this.#settling = this.#core.last;
    return result;
  }

  /** As leader, proposes an `erase` entry, which names the newest one. `busy`: it names another one, or that is not known yet. */
  proposeErase(payload: Uint8Array): ProposeResult {
    const newest = this.#deps.facts.current.erased?.newest.hash ?? zeroHash;
    if (decodeTombstoneRecord(payload).previous.hash !== newest || this.#isSettling) return 'busy';
    const result = this.#proposeLevelled('erase', payload);
    if (result === 'appended') this.#settling = this.#core.last;
    return result;
  }

  /**
   * As leader, whether a trim, an `archive` or an `erase` entry of this term is not applied yet. The next one depends on it: the archive
   * begins where the log does, and from then on holds back what expires.
   */
  get #isSettling(): boolean {
    return this.#settling.term === this.#core.term && this.#settling.index > this.#deps.applier.applied;
  }

  /** As leader, appends an entry without content, so that the log has a newer time. */
  proposeTime(): ProposeResult {
    return this.#isLeader ? this.#propose('noop', new Uint8Array(0)) : 'not-leader';
  }

  /** As leader, proposes another epoch of the mode (rule H9). `busy`: see `#proposeLevelled`. */
  proposeMode(epoch: number): ProposeResult {
    return this.#proposeLevelled('mode', encodeMode(epoch));
  }

  /** As leader of this term, proposes a notice for all nodes. `busy`: see `#proposeLevelled`. */
  proposeNotice(payload: Uint8Array, term: Term): ProposeResult {
    return this.#core.term === term ? this.#proposeLevelled('notice', payload) : 'not-leader';
  }

  /** `busy`: the format level is too low, or this leader has not applied an entry of its own term yet. */
  #proposeLevelled(kind: ControlKind, payload: Uint8Array): ProposeResult {
    if (!this.#isLeader) return 'not-leader';
    const isReadable = getRequiredFormatLevel({ kind, payload }) <= this.#core.formatLevel;
    if (!isReadable || this.#deps.applier.appliedTerm !== this.#core.term) return 'busy';
    return this.#propose(kind, payload);
  }

  get #isLeader(): boolean {
    return !this.#deps.isStopped() && this.#core.role === 'leader';
  }

  #propose(kind: ControlKind, payload: Uint8Array): ProposeResult {
    const result = this.#core.propose([{ kind, payload, payloadHash: hashPayload(payload) }]);
    this.#deps.wake();
    return result;
  }
}
