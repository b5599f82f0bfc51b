/**
 * Applies committed entries to the log's consumers, in order and in the background. Entries that expired before this
 * replica received them are skipped by installing the base.
 *
 *   applied <= commit
 */
import { limits } from '../../common/limits.ts';
import type { Raft } from '../../raft/raft.ts';
import {
  asIndex,
  emptyLog,
  type Entry,
  type EntryRef,
  type LogBase,
  type LogIndex,
  type Term,
} from '../../raft/types.ts';
import { readAllBlockIds } from '../../store/blocks/block-merger.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import type { ProposalTracker } from './proposals.ts';
import type { ReadIndexQueue } from './read-index-queue.ts';
import type { ReplicaOptions } from './replica-options.ts';

export interface ApplierDeps extends Pick<
  ReplicaOptions,
  'consumers' | 'logReader' | 'executor' | 'metadata' | 'hardState' | 'log' | 'logger'
> {
  /** The last entry that all consumers had applied at startup. */
  readonly applied: LogIndex;
  readonly core: Raft;
  readonly proposals: ProposalTracker;
  readonly readQueue: ReadIndexQueue;
  readonly isStopped: () => boolean;
  readonly saveHardState: () => void;
  /** Makes the replica process the Raft core's pending output. */
  readonly wake: () => void;
  readonly fatal: (error: unknown) => void;
}

export class Applier {
  readonly #deps: ApplierDeps;
  readonly #core: Raft;
  #applied: LogIndex;
  #appliedTerm: Term | null = null;
  /** The index of the last tombstone (`erase` entry) applied since startup. */
  #lastTombstoneIndex = emptyLog.index;
  #applyLoop: Promise<void> | null = null;

  constructor(deps: ApplierDeps) {
    this.#deps = deps;
    this.#core = deps.core;
    this.#applied = deps.applied;
  }

  get applied(): LogIndex {
    return this.#applied;
  }
  /** The term of the last entry applied since startup. */
  get appliedTerm(): Term | null {
    return this.#appliedTerm;
  }
  /** The running apply loop, or null when idle. */
  get applyLoop(): Promise<void> | null {
    return this.#applyLoop;
  }

  /** Starts the apply loop, unless it is running or there is nothing to apply. */
  apply(): void {
    if (this.#applied >= this.#core.commit) return;
    this.#applyLoop ??= this.#applyCommitted()
      .catch(this.#deps.fatal)
      .finally(() => (this.#applyLoop = null));
  }

  async #applyCommitted(): Promise<void> {
    const { executor } = this.#deps;
    while (this.#applied < this.#core.commit && !this.#deps.isStopped()) {
      if (this.#applied < this.#core.base.position.index) this.#applyBase(this.#core.base);
      else await this.#applyBatch();
      if (this.#deps.isStopped()) return;
      this.persistPolicy();
      this.#deps.readQueue.onApplied(this.#applied);
      if (this.#applied < this.#core.commit) await executor.nextTurn();
    }
  }

  /** Skips to the base and adopts its log metadata (`facts`), because the missing entries have expired. */
  #applyBase(base: LogBase): void {
    const { index, term } = base.position;
    this.#deps.logger.warn(
      { applied: this.#applied, base: index },
      'skipping log entries that expired before this node received them',
    );
    this.#deps.metadata.merge(base.facts);
    this.#deps.metadata.resumeAfter(index);
    for (const consumer of this.#deps.consumers) consumer.installBase?.(base.position);
    this.#applied = index;
    this.#appliedTerm = term;
    this.#persistMode();
    this.#deps.proposals.onBaseInstalled(term);
  }

  async #applyBatch(): Promise<void> {
    const { log, logReader } = this.#deps;
    const first = asIndex(this.#applied + 1);
    const last = asIndex(Math.min(this.#core.commit, this.#applied + limits.appendEntriesMax));
    try {
      const entries =
        log.getCachedEntries(first, last) ?? (await logReader.readRange(first, last, limits.appendBytesMax));
      if (this.#deps.isStopped()) return;
      for (const entry of entries) this.#applyEntry(entry);
    } catch (error) {
      // This is expected if a base beyond these entries was installed during the read.
      if (!(error instanceof NotInLogError) || first > this.#core.base.position.index) throw error;
    }
  }

  /**
   * Saves the hard state if the mode has changed. This node acknowledges in the new mode only once its hard state
   * records that mode (rule H6 in docs/protocol.md).
   */
  #persistMode(): void {
    if (this.#deps.metadata.current.modeEpoch > (this.#deps.hardState.requestedState?.modeEpoch ?? 0))
      this.#deps.saveHardState();
  }

  /**
   * Persists a commit index that covers the last tombstone, so that deleted traces stay hidden after a restart. Other
   * nodes may have committed the tombstone before it is durable on this one.
   */
  persistTombstoneCommit(): void {
    const { requestedState } = this.#deps.hardState;
    if (this.#lastTombstoneIndex > (requestedState?.commit ?? 0) && this.#core.durable >= this.#lastTombstoneIndex)
      this.#deps.saveHardState();
  }

  /** Returns the newest `policy` entry if it is committed and durable here, but the hard state does not refer to it. */
  findUnsavedPolicy(): EntryRef | null {
    const newest = this.#deps.metadata.current.policy?.newest;
    if (newest === undefined || newest.index <= (this.#deps.hardState.requestedState?.policy?.index ?? 0)) return null;
    return newest.index <= Math.min(this.#core.commit, this.#core.durable) ? newest : null;
  }

  /** Saves the hard state if the policy has changed, so that it applies immediately after a restart (rule SP3). */
  persistPolicy(): void {
    if (this.findUnsavedPolicy() !== null) this.#deps.saveHardState();
  }

  #applyEntry(entry: Entry): void {
    // Update the metadata first, because a consumer may write it to disk together with this entry.
    this.#deps.metadata.apply(entry);
    for (const consumer of this.#deps.consumers) if (entry.index > (consumer.applied ?? 0)) consumer.apply(entry);
    this.#applied = entry.index;
    this.#appliedTerm = entry.term;
    this.#persistMode();
    if (entry.kind === 'erase') {
      this.#lastTombstoneIndex = entry.index;
      this.persistTombstoneCommit();
    }
    if (entry.kind === 'trim') {
      this.#core.trimTo(decodeTrim(entry.payload));
      this.#deps.wake();
    }
    this.#deps.proposals.onApplied(entry.term, entry.kind === 'block' ? readAllBlockIds(entry.payload) : []);
  }
}
