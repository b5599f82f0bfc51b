/**
 * Applies committed entries to the log's consumers, in order and in the background. Entries that expired before this replica received them
 * are skipped by installing the base.
 *
 *   applied <= commit
 */
import { limits } from '../../common/limits.ts';
import type { Raft } from '../../raft/raft.ts';
import { asIndex, emptyLog, type Entry, type LogBase, type LogIndex, type Term } from '../../raft/types.ts';
import { readAllBlockIds } from '../../store/blocks/block-merger.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import type { Proposals } from './proposals.ts';
import type { ReadGate } from './read-gate.ts';
import type { ReplicaOptions } from './replica-options.ts';

export interface ApplierDeps extends Pick<
  ReplicaOptions,
  'consumers' | 'entries' | 'executor' | 'facts' | 'hardState' | 'log' | 'logger'
> {
  readonly core: Raft;
  readonly proposals: Proposals;
  readonly reads: ReadGate;
  readonly isStopped: () => boolean;
  readonly saveHardState: () => void;
  readonly wake: () => void;
  readonly fatal: (error: unknown) => void;
}

export class Applier {
  readonly #deps: ApplierDeps;
  readonly #core: Raft;
  #applied: LogIndex;
  #appliedTerm: Term | null = null;
  /** The last `erase` entry that was applied since this start. */
  #erasedTo = emptyLog.index;
  #applying: Promise<void> | null = null;

  constructor(deps: ApplierDeps, applied: LogIndex) {
    this.#deps = deps;
    this.#core = deps.core;
    this.#applied = applied;
  }

  get applied(): LogIndex {
    return this.#applied;
  }
  /** The term of the last entry applied since startup. */
  get appliedTerm(): Term | null {
    return this.#appliedTerm;
  }
  /** The running apply loop, or null when idle. */
  get applying(): Promise<void> | null {
    return this.#applying;
  }

  /** Starts the apply loop, unless it is running or there is nothing to apply. */
  apply(): void {
    if (this.#applied >= this.#core.commit) return;
    this.#applying ??= this.#applyCommitted()
      .catch(this.#deps.fatal)
      .finally(() => (this.#applying = null));
  }

  async #applyCommitted(): Promise<void> {
    const { executor } = this.#deps;
    while (this.#applied < this.#core.commit && !this.#deps.isStopped()) {
      if (this.#applied < this.#core.base.position.index) this.#applyBase(this.#core.base);
      else await this.#applySome();
      if (this.#deps.isStopped()) return;
      this.#deps.reads.appliedTo(this.#applied);
      if (this.#applied < this.#core.commit) await executor.nextTurn();
    }
  }

  /** This replica lacked entries that the leader no longer has, because they expired. Continues after the base. */
  #applyBase(base: LogBase): void {
    const { index, term } = base.position;
    this.#deps.logger.warn(
      { applied: this.#applied, base: index },
      'log entries that this node lacked have expired in the meantime, so its log continues after them; no action is needed',
    );
    this.#deps.facts.merge(base.facts);
    this.#deps.facts.resumeAfter(index);
    for (const consumer of this.#deps.consumers) consumer.installBase(base.position);
    this.#applied = index;
    this.#appliedTerm = term;
    this.#saveMode();
    this.#deps.proposals.baseInstalled(term);
  }

  async #applySome(): Promise<void> {
    const { log, entries: reader } = this.#deps;
    const first = asIndex(this.#applied + 1);
    const last = asIndex(Math.min(this.#core.commit, this.#applied + limits.appendEntriesMax));
    try {
      const entries = log.getCached(first, last) ?? (await reader.readRange(first, last, limits.appendBytesMax));
      if (this.#deps.isStopped()) return;
      for (const entry of entries) this.#applyEntry(entry);
    } catch (error) {
      // No error if a base beyond these entries was installed while they were read.
      if (!(error instanceof NotInLogError) || first > this.#core.base.position.index) throw error;
    }
  }

  /** This node acknowledges by the new mode once its hard state names it (rule H6). */
  #saveMode(): void {
    if (this.#deps.facts.current.modeEpoch > (this.#deps.hardState.requested?.modeEpoch ?? 0))
      this.#deps.saveHardState();
  }

  /**
   * After a restart, the node must still know that traces are deleted, so its hard state names that entry as committed. The others may have
   * committed it before it is on this disk.
   */
  saveErased(): void {
    const { requested } = this.#deps.hardState;
    if (this.#erasedTo > (requested?.commit ?? 0) && this.#core.durable >= this.#erasedTo) this.#deps.saveHardState();
  }

  #applyEntry(entry: Entry): void {
    // First: a consumer may write the facts to disk, together with this entry.
    this.#deps.facts.apply(entry);
    for (const consumer of this.#deps.consumers) if (entry.index > (consumer.applied ?? 0)) consumer.apply(entry);
    this.#applied = entry.index;
    this.#appliedTerm = entry.term;
    this.#saveMode();
    if (entry.kind === 'erase') {
      this.#erasedTo = entry.index;
      this.saveErased();
    }
    if (entry.kind === 'trim') {
      this.#core.trimTo(decodeTrim(entry.payload));
      this.#deps.wake();
    }
    this.#deps.proposals.applied(entry.term, entry.kind === 'block' ? readAllBlockIds(entry.payload) : []);
  }
}
