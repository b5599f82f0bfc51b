/**
 * AP on one node (docs/protocol.md, rules H): acknowledges exports from the own log, and brings their blocks into the
 * Raft log. In a cluster that was never in AP it does nothing, and there is no own log.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { emptyLog, type Entry, type LogIndex, type LogPosition, type Mode, type ReplicaId } from '../../raft/types.ts';
import type { LogConsumer } from '../replica/log-consumer.ts';
import type { ProposalOutcome } from '../replica/proposals.ts';
import type { Replica } from '../replica/replica.ts';
import { getOrigin, readLocalBlockId } from '../../store/blocks/block-format.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import { type LogMetadataTracker, isAp } from '../../store/log/log-metadata.ts';
import { noUnreplicatedSpans, type UnreplicatedSpans } from '../transport/transport.ts';
import { Drain } from './drain.ts';
import { LocalLog } from './own-log.ts';

export interface OwnWritesOptions {
  readonly self: ReplicaId;
  readonly platform: Platform;
  readonly logger: Logger;
  readonly log: Pick<BlockLog, 'durableBase'>;
  readonly hardState: HardStateFile;
  readonly facts: LogMetadataTracker;
  /** Whether disk space is short. */
  readonly isLowOnSpace: () => boolean;
  /** The node must stop: a write failed or an invariant broke (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** Blocks up to `own` may be deleted from the own log once the hard state on disk names this commit index (rule H5). */
interface Copied {
  readonly own: LogIndex;
  readonly commit: LogIndex;
}

/** For so long after `pause`, nothing is acknowledged alone. The node that is to leave is asked again before it ends. */
const pauseMs = 10_000;
const pollIntervalMs = 5;
/** Deleting costs a compaction, so own blocks are deleted together. */
const trimEveryMs = 5_000;

export class LocalWrites implements LogConsumer {
  readonly name = 'own log';
  readonly applied = null;
  readonly #options: OwnWritesOptions;
  /** Names the blocks of this disk. */
  readonly #origin: string;
  #replica: Replica | null = null;
  #own: LocalLog | null = null;
  #drain: Drain | null = null;
  #opening: Promise<void> | null = null;
  #copied: Copied | null = null;
  #trimming: Promise<void> = Promise.resolve();
  #trimmedMs = 0;
  #pausedUntilMs = 0;
  #leaving = false;
  #stopped = false;

  constructor(options: OwnWritesOptions) {
    this.#options = options;
    this.#origin = getOrigin(options.self.slice(options.self.indexOf('#') + 1));
  }

  /** Opens the own log if the cluster has ever been in AP. */
  async open(): Promise<void> {
    const { facts, hardState, platform } = this.#options;
    if (facts.current.modeEpoch === 0 || this.#stopped) return;
    this.#opening ??= LocalLog.open({
      ...this.#options,
      platform,
      origin: this.#origin,
      start: hardState.initialCounter,
      promised: hardState.state?.own ?? null,
    }).then(async (own) => {
      if (this.#stopped) return own.close();
      this.#own = own;
      if (this.#replica !== null) this.#startDrain(own, this.#replica);
    });
    await this.#opening;
  }

  /** Called once the replica runs. */
  begin(replica: Replica): void {
    this.#replica = replica;
    if (this.#own === null) this.#openLater();
    else this.#startDrain(this.#own, replica);
  }

  #openLater(): void {
    this.open().catch((error: unknown) => {
      if (!this.#stopped) this.#options.fatal(toError(error));
    });
  }

  #startDrain(own: LocalLog, replica: Replica): void {
    const { clock, executor } = this.#options.platform;
    this.#drain ??= new Drain({ ...this.#options, own, replica, clock, executor });
  }

  /** The end of the own log on disk, for the hard state (rule H12). */
  get end(): LogPosition | null {
    return this.#own?.end ?? null;
  }

  /** Whether no file of the own log has anything of its blocks up to `number` any more. */
  hasForgotten(number: LogIndex): boolean {
    return this.#own?.hasForgotten(number) ?? true;
  }

  /** See `LocalLog.compactTrimmed`. */
  async compactTrimmed(): Promise<boolean> {
    return this.#own?.compactTrimmed() ?? true;
  }

  /** The mode by which this node acknowledges: its hard state names it, so it stays in force after a crash (rule H6). */
  get mode(): Mode {
    return isAp(this.#options.hardState.state ?? { modeEpoch: 0 }) ? 'ap' : 'cp';
  }

  /** The mode that the log names, as far as this node has applied it. */
  get modeApplied(): Mode {
    return isAp(this.#options.facts.current) ? 'ap' : 'cp';
  }

  /**
   * Whether an export can be acknowledged from the own log at this very moment (rules H6, H11). Not while this node is
   * about to leave: its disk may be gone soon. And not after its disk lost entries of the log: they may say that this
   * node was removed from the cluster.
   */
  get acksAlone(): boolean {
    const { facts, hardState, platform, self } = this.#options;
    const { modeEpoch } = facts.current;
    if (this.#drain === null || this.#leaving || this.#stopped || !isAp({ modeEpoch })) return false;
    if (hardState.state?.modeEpoch !== modeEpoch || platform.clock.monotonicMs() < this.#pausedUntilMs) return false;
    const status = this.#replica?.status;
    if (status === undefined || status.lostTail !== null) return false;
    const { configuration } = status.configuration;
    // While the members change, a node that is to leave still votes, as one of the outgoing voters.
    return configuration.voters.includes(self) && !configuration.learners.some(({ replaces }) => replaces === self);
  }

  /** Stores a block in the own log. Resolves with `alone` once it is on disk there; then see `confirm`. */
  async write(payload: Uint8Array): Promise<ProposalOutcome> {
    const [own, drain] = [this.#own, this.#drain];
    if (own === null || drain === null) return 'unknown';
    await own.append(payload);
    drain.took({ payload }, this.#options.platform.clock.nowMs());
    return 'alone';
  }

  /**
   * Called right before an export is acknowledged whose blocks are in the own log, because the mode may have changed since
   * they were written (rule H6). `alone`: acknowledge it now. Otherwise resolves once all blocks are in the Raft log, or
   * with `unknown` if one was lost.
   */
  confirm(): 'alone' | Promise<ProposalOutcome> {
    if (this.acksAlone) return 'alone';
    const last = this.#own?.end.index ?? emptyLog.index;
    const copied = this.#drain?.whenCopied(last) ?? Promise.resolve(false);
    return copied.then((isStored) => (isStored ? 'committed' : 'unknown'));
  }

  /** The epoch of the mode that the log names, as far as this node has applied it. */
  get modeEpoch(): number {
    return this.#options.facts.current.modeEpoch;
  }

  /** Whether the own log is open. Before that, `uncopied` is empty, whatever the log holds. */
  get isCounted(): boolean {
    return this.#drain !== null;
  }

  /** What only this node has (rule H11). */
  get uncopied(): UnreplicatedSpans {
    return this.#drain?.uncopied ?? noUnreplicatedSpans;
  }

  /** Whether this node has spans in its own log that are not in the Raft log yet, or acknowledges by an older mode. */
  get isUnsettled(): boolean {
    const isLate = (this.#options.hardState.state?.modeEpoch ?? 0) < this.#options.facts.current.modeEpoch;
    return isLate || this.uncopied.blocks > 0;
  }

  /**
   * Resolves once the Raft log has all that this node acknowledged alone (rule H7), or the cluster is in AP again.
   * Rejects with `unavailable` at `untilMs`, by the monotonic clock.
   */
  async whenSettled(deadlineMs: number): Promise<void> {
    const { clock } = this.#options.platform;
    const isOver = (): boolean => !this.isUnsettled || (this.modeApplied === 'ap' && !this.#leaving);
    await waitUntil(clock, () => isOver() || this.#stopped, { deadlineMs, pollIntervalMs });
    if (isOver()) return;
    throw new QuorateError(
      'unavailable',
      'this node is still copying spans that it took in mode ap to the others: retry, ask another node, or ask with consistency=stale',
    );
  }

  /** Resolves once `shelf` says exactly which blocks are in the Raft log, too, or at `untilMs`. */
  async whenExact(deadlineMs: number): Promise<void> {
    const { clock } = this.#options.platform;
    await waitUntil(clock, () => this.#drain?.isExact !== false || this.#stopped, {
      deadlineMs,
      pollIntervalMs,
    });
  }

  /** The own log, for lookups; null while there is none. Blocks up to `copied` are in the index of the Raft log. */
  get shelf(): { readonly own: LocalLog; readonly copied: LogIndex; readonly origin: string } | null {
    if (this.#own === null) return null;
    const copied = this.#drain?.copied ?? emptyLog.index;
    return { own: this.#own, copied, origin: this.#origin };
  }

  get rebuilding(): boolean {
    return this.#own?.rebuilding ?? false;
  }

  /** This node is about to leave the cluster, or has left it: for a while it acknowledges nothing alone (rule H11). */
  pause(): void {
    this.#pausedUntilMs = this.#options.platform.clock.monotonicMs() + pauseMs;
  }

  /**
   * From now on this node acknowledges nothing alone. Resolves once its own log is empty, or after `patienceMs`. The disk
   * keeps what is left, and the next start goes on with it.
   */
  async leave(timeoutMs: number): Promise<void> {
    this.#leaving = true;
    const deadlineMs = this.#options.platform.clock.monotonicMs() + timeoutMs;
    if (this.uncopied.blocks === 0) return;
    await this.whenSettled(deadlineMs).catch(() => {
      const { blocks, spans, bytes } = this.uncopied;
      this.#options.logger.warn(
        { blocks, spans, bytes },
        'this node stops with acknowledged spans that no other node has. Keep its --data: the next start copies them',
      );
    });
  }

  apply(entry: Entry): void {
    if (entry.kind === 'mode') this.#openLater();
    const drain = this.#drain;
    if (drain === null) return;
    // The first entry of a term: its leader takes the blocks of own logs now.
    if (entry.kind === 'noop') drain.sendAgain();
    else if (entry.kind === 'block' && readLocalBlockId(entry.payload) !== null) drain.applied();
  }

  trimTo(): void {
    // The own log is trimmed by what this disk holds, not by age (rule H10).
  }

  installBase(): void {
    this.#openLater();
    this.#drain?.applied();
  }

  /** Called a few times a second. */
  look(): void {
    const [own, drain, replica] = [this.#own, this.#drain, this.#replica];
    if (own === null || drain === null || replica === null) return;
    drain.look();
    own.look();
    // Without a leader, this node would not hear that it was removed.
    const isPaused = this.#options.platform.clock.monotonicMs() < this.#pausedUntilMs;
    if (isPaused && replica.status.leader === null) this.pause();
    this.#trim(own, drain, replica);
    // An idle log writes no hard state by itself, and the copies wait for one.
    const { own: saved = null } = this.#options.hardState.requested ?? {};
    if (this.#copied !== null || own.end.index > (saved?.index ?? 0)) replica.saveHardState();
  }

  /**
   * Deletes own blocks once this disk would answer them from the Raft log, also if the node then starts alone. Applied is
   * not enough: the entry may be on the disks of other nodes only (rule H5).
   */
  #trim(own: LocalLog, drain: Drain, replica: Replica): void {
    const { hardState, log } = this.#options;
    const kept = Math.max(hardState.state?.commit ?? 0, log.durableBase);
    if (this.#copied !== null && this.#copied.commit <= kept) {
      const { own: number } = this.#copied;
      this.#copied = null;
      this.#trimming = this.#trimming.then(() => own.trimTo(number));
    }
    const nowMs = this.#options.platform.clock.monotonicMs();
    if (this.#copied !== null || drain.copied <= own.base || nowMs - this.#trimmedMs < trimEveryMs) return;
    this.#trimmedMs = nowMs;
    this.#copied = { own: drain.copied, commit: replica.status.applied };
  }

  stop(): void {
    this.#stopped = true;
    this.#drain?.stop();
  }

  async close(): Promise<void> {
    this.stop();
    await this.#opening?.catch(() => undefined);
    await this.#trimming;
    await this.#own?.close();
  }
}
