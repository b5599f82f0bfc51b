/**
 * Fills appends with their entries and sends them, in order for each follower. The newest entries come from memory.
 * Older ones are read from the log, which delays no other follower.
 *
 * While entries are read, this replica may lose the lead, and a new leader may overwrite its log. So an append leaves
 * only while this replica still leads in the term of the append: a leader never changes its own log (bug e14).
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { CorruptEntryError } from '../../store/storage-errors.ts';
import { invariant } from '../../raft/invariant.ts';
import type { AppendRange } from '../../raft/message.ts';
import type { Raft } from '../../raft/raft.ts';
import { asIndex, type Entry, toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { PeerLink } from '../transport/peer-link.ts';

export interface AppendSenderOptions {
  readonly log: Pick<BlockLog, 'getCached'>;
  readonly entries: Pick<LogReader, 'tryReadRange' | 'getRepairError'>;
  readonly logger: Logger;
  readonly core: Pick<Raft, 'role' | 'term' | 'reportUnreachable'>;
  readonly link: Pick<PeerLink, 'send'>;
}

export class AppendSender {
  readonly #options: AppendSenderOptions;
  /** The last read in the queue of each follower; absent when none is under way. */
  readonly #queues = new Map<ReplicaId, Promise<void>>();
  #stopped = false;

  constructor(options: AppendSenderOptions) {
    this.#options = options;
  }

  send(range: AppendRange): void {
    const queue = this.#queues.get(range.to);
    const entries = queue === undefined ? this.#cached(range) : null;
    if (entries !== null) {
      this.#emit(range, entries);
      return;
    }
    const sent = (queue ?? Promise.resolve()).then(() => this.#readAndSend(range));
    this.#queues.set(range.to, sent);
    void sent.then(() => {
      if (this.#queues.get(range.to) === sent) this.#queues.delete(range.to);
    });
  }

  #cached(range: AppendRange): readonly Entry[] | null {
    if (range.lastIndex === range.previousIndex) return [];
    return this.#options.log.getCached(asIndex(range.previousIndex + 1), range.lastIndex);
  }

  /** Entries from the disk may be larger than the core assumed. Then they leave in several appends. */
  async #readAndSend(range: AppendRange): Promise<void> {
    let rest = range;
    try {
      do {
        if (!this.#stillLeads(range.term)) return;
        const entries =
          this.#cached(rest) ??
          (await this.#options.entries.tryReadRange(
            asIndex(rest.previousIndex + 1),
            rest.lastIndex,
            limits.appendBytesMax,
          ));
        if (!this.#stillLeads(range.term)) return;
        this.#emit(rest, entries);
        const last = entries.at(-1);
        if (last === undefined) return;
        rest = { ...rest, previousIndex: last.index, previousTerm: last.term };
      } while (rest.previousIndex < rest.lastIndex);
    } catch (error) {
      // An entry under repair is not logged as an error. The core asks for it again with the next heartbeats.
      if (!(error instanceof CorruptEntryError) || this.#options.entries.getRepairError(error.index) === null) {
        this.#options.logger.error(
          { peer: range.to, from: rest.previousIndex + 1, error: String(error) },
          'this leader cannot read log entries that a follower needs. It tries again by itself; check its disk',
        );
      }
      this.#options.core.reportUnreachable(range.to);
    }
  }

  #emit(range: AppendRange, entries: readonly Entry[]): void {
    const first = entries[0];
    invariant(
      first === undefined || first.index === range.previousIndex + 1,
      'an append must begin right after its previous index (bug e14)',
    );
    const { lastIndex: _, ...append } = range;
    const message = { ...append, entries };
    this.#options.link.send(toNodeId(range.to), { kind: 'raft', message }, entries.length > 0 ? 'bulk' : 'control');
  }

  #stillLeads(term: Term): boolean {
    const { core } = this.#options;
    return !this.#stopped && core.role === 'leader' && core.term === term;
  }

  stop(): void {
    this.#stopped = true;
  }
}
