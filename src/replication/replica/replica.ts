/**
 * Drives one `Raft`, the core: only this class connects it to the disk, the network and time.
 *
 * The order of effects (rules A1, C7):
 *
 *   write and sync the log -> write and sync the hard state, which promises it -> send what depends on both
 *
 * A message leaves once its ballot (term and vote) is durable. An acknowledgement leaves once the entries and the
 * promise are durable. One batch of the log is written at a time; later writes join the next batch. That batch does not
 * wait for the hard state of the one before.
 *
 *   applied <= commit <= last
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { ConfigurationChange } from '../../raft/configuration.ts';
import { RaftLog } from '../../raft/log.ts';
import type { Message, OutgoingMessage } from '../../raft/message.ts';
import type { ChangeResult, RaiseResult, Ready } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import {
  asIndex,
  type IndexedConfiguration,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type NodeId,
  toNodeId,
  type LocalPosition,
  type ReplicaId,
  type Term,
} from '../../raft/types.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import { AppendSender } from './append-sender.ts';
import { Applier } from './applier.ts';
import { ControlProposer } from './control-proposer.ts';
import { FollowedWrite } from './followed-write.ts';
import { type ArrivedBlock, Inbox } from './inbox.ts';
import { LeaderChanges } from './leader-changes.ts';
import type { LogConsumer } from './log-consumer.ts';
import { Proposals, type ProposalOutcome, writeUnavailable } from './proposals.ts';
import { ReadGate } from './read-gate.ts';
import type { ReplicaOptions } from './replica-options.ts';
import { restoreCore } from './restore-core.ts';
import { WriteTimes } from './write-times.ts';

export class Replica {
  /**
   * One turn of the loop. Messages, ticks, reads and blocks go into the core as they come. Each asks for a turn with
   * `#wake`, and so does the disk when entries are durable.
   */
  #turn(): void {
    const ready = this.#core.ready();
    // Begin to save: term and vote in the hard state; entries in the log, and then their promise in the hard state.
    this.#persist(ready);
    // Send. Messages of a new term wait until the hard state has that term. New entries leave at once. The core gives out
    // their acknowledgements in a later turn, after their promise.
    this.#send(ready.messages);
    for (const { requestId, index } of ready.reads) this.#reads.answered(requestId, index);
    this.#announce();
    // Give the index and the other consumers what is committed. That also resolves the proposals of this node.
    this.#applier.apply();
  }

  /** Hands the lead over. Also for callers that wait until another replica leads. */
  readonly leaderChanges: LeaderChanges;
  /** The blocks of this node. */
  readonly proposals: Proposals;
  readonly control: ControlProposer;
  readonly writeTimes: WriteTimes;
  /** As leader, a recent write on its way to the disks. */
  readonly followedWrite: FollowedWrite;
  readonly #options: ReplicaOptions;
  readonly #core: Raft;
  readonly #reads: ReadGate;
  readonly #applier: Applier;
  readonly #inbox: Inbox;
  readonly #sender: AppendSender;
  /** Messages that wait for their ballot to be durable. */
  #held: { readonly ballot: number; readonly message: OutgoingMessage }[] = [];
  #ballot = 0;
  #ballotDurable = 0;
  #durableTail: LogPosition;
  #baseSeen: LogIndex;
  #configurationSeen: LogIndex | null = null;
  #formatLevelSeen: number;
  readonly #caughtUpAtMs = new Map<ReplicaId, number>();
  /** A turn was asked for, and has not begun. */
  #isAwake = false;
  #flushing: Promise<void> | null = null;
  #stopped = false;
  #caughtUp = false;
  #announced: Announced | null = null;
  /** When the last leader was lost; null while there is one. */
  #leaderlessSinceMs: number | null;
  #cancelTick: () => void = () => undefined;

  private constructor(options: ReplicaOptions, core: Raft) {
    this.#options = options;
    this.#core = core;
    this.writeTimes = new WriteTimes(options.clock);
    this.followedWrite = new FollowedWrite(options.clock);
    this.#leaderlessSinceMs = options.clock.monotonicMs();
    this.#durableTail = options.log.last;
    this.#baseSeen = options.log.durableBase;
    this.#formatLevelSeen = core.formatLevel;
    options.entries.setRaftState({ committed: () => core.commit, termAt: (index) => core.termAt(index) });
    this.#sender = new AppendSender({ ...options, core });
    this.#inbox = new Inbox({ ...options, core, isWriting: () => this.#flushing !== null, due: this.#appendBlocks });
    this.proposals = new Proposals({ ...options, inbox: this.#inbox });
    this.leaderChanges = new LeaderChanges({ ...options, core, wake: this.#wake });
    const applied = appliedBy(options.consumers);
    this.#reads = new ReadGate({ ...options, core, wake: this.#wake }, applied);
    const deps = { ...options, core, isStopped: () => this.#stopped, wake: this.#wake };
    this.#applier = new Applier(
      {
        ...deps,
        proposals: this.proposals,
        reads: this.#reads,
        saveHardState: () => this.saveHardState(),
        fatal: this.#fatal,
      },
      applied,
    );
    this.control = new ControlProposer({ ...deps, applier: this.#applier });
  }

  /** Starts a replica of a founded cluster on an opened log and hard state. */
  static async start(options: ReplicaOptions): Promise<Replica> {
    const applied = appliedBy(options.consumers);
    options.facts.resumeAfter(applied);
    const replica = new Replica(options, await restoreCore(options, applied));
    // After a crash the log may hold a batch that was not promised. Promise it before it is acknowledged.
    await replica.#writeHardState();
    // A damaged disk can lose the base record of a trim that the index has already passed, and that is never replayed (rule F1).
    const trim = options.log.opened.trims.findLast(({ index }) => index <= applied);
    if (trim !== undefined) replica.#core.trimTo(decodeTrim(trim.payload));
    replica.#scheduleTick();
    replica.#wake();
    return replica;
  }

  get status(): ReplicaStatus {
    const { role, leader, term, commit, transferTarget, lostTail, configuration, formatLevel } = this.#core;
    const [applied, last] = [this.#applier.applied, this.#core.last.index];
    return { role, leader, term, commit, applied, last, transferTarget, lostTail, configuration, formatLevel };
  }

  /** Another replica has applied a trim. This one cannot: an entry before it is damaged here, and expired elsewhere. */
  learnBase(base: LogBase): void {
    this.#guard(() => {
      const { index, term } = base.position;
      if (index > this.#core.commit || this.#core.termAt(index) !== term) return;
      this.#core.trimTo(base);
      this.#wake();
    });
  }

  /** The base: the log begins after it. */
  get base(): LogBase {
    return this.#core.base;
  }

  /**
   * Whether this replica has applied everything that was committed before it met its leader, or became the leader. Its
   * own disk cannot know what was committed while the node was away (bug d8).
   */
  get caughtUp(): boolean {
    return this.#caughtUp;
  }

  /** The configuration in force here, committed or not. */
  get configuration(): IndexedConfiguration {
    return this.#core.configuration;
  }

  /** Begins a change of the members, as leader; see `Raft.changeConfiguration`. */
  changeConfiguration(change: ConfigurationChange, expected: LogIndex): ChangeResult {
    if (this.#stopped) return { outcome: 'not-leader' };
    const result = this.#core.changeConfiguration(change, expected);
    this.#wake();
    return result;
  }

  /**
   * Sends an own block to the leader, which may be this replica. `after` is the own block before it, or null if that
   * is in the log for certain. Returns false if the block cannot be sent now. It may also be lost on the way: the caller
   * sends it again until it is applied (rule H2).
   */
  sendOwnBlock(payload: Uint8Array, after: LocalPosition | null): boolean {
    return !this.#stopped && this.#inbox.send(this.#core.term, payload, after);
  }

  /** Writes the hard state again, because the end of the own log has moved (rule H12). */
  saveHardState(): void {
    this.#guard(() => void this.#writeHardState().catch(this.#fatal));
  }

  /** Raises the format level, as leader; see `Raft.raiseFormatLevel`. */
  raiseFormatLevel(level: number): RaiseResult {
    if (this.#stopped) return 'not-leader';
    const result = this.#core.raiseFormatLevel(level);
    this.#wake();
    return result;
  }

  /** As leader, how far each replica holds the log; otherwise null. */
  get followers(): ReadonlyMap<ReplicaId, FollowerStatus> | null {
    const { progress, durable } = this.#core;
    if (progress === null) return null;
    const nowMs = this.#options.clock.monotonicMs();
    const own = [this.#options.self, { match: durable, lagMs: 0 }] as const;
    const others = [...progress].map(([peer, { match }]) => {
      const caughtUpAt = this.#caughtUpAtMs.get(peer);
      const lagMs = match >= this.#core.commit ? 0 : caughtUpAt === undefined ? null : Math.round(nowMs - caughtUpAt);
      return [peer, { match, lagMs }] as const;
    });
    return new Map([own, ...others]);
  }

  /** Notes which followers hold everything that is committed now. */
  #noteFollowers(): void {
    for (const [peer, { match }] of this.#core.progress ?? []) {
      if (match >= this.#core.commit) this.#caughtUpAtMs.set(peer, this.#options.clock.monotonicMs());
    }
  }

  /** A message from a peer. */
  receive(message: Message): void {
    this.#guard(() => {
      this.#core.step(message);
      if (message.type === 'append-reply' && message.result.accepted)
        this.followedWrite.onDisk(message.from, message.result.match);
      this.#wake();
    });
  }

  /** A block for the leader of its term. Any other replica drops it, and the sender notices (rules C2, H2). */
  receiveBlock(block: ArrivedBlock): void {
    if (!this.#stopped) this.#inbox.receive(block);
  }

  /** As leader, makes entries of the blocks in the inbox. */
  readonly #appendBlocks = (): void =>
    this.#guard(() => {
      if (this.#inbox.append(this.#applier.appliedTerm)) this.followedWrite.appended(this.#core.last.index);
      this.#wake();
    });

  /** The connection to `node` broke. */
  disconnected(node: NodeId): void {
    for (const peer of this.#core.progress?.keys() ?? []) {
      if (toNodeId(peer) === node) this.#core.reportUnreachable(peer);
    }
  }

  /** Whether there has been no leader for longer than an election takes. Then requests fail without waiting. */
  get isLeaderless(): boolean {
    const sinceMs = this.#leaderlessSinceMs;
    return sinceMs !== null && this.#options.clock.monotonicMs() - sinceMs >= limits.leaderlessMs;
  }

  /** Proposes a block. Resolves once it is committed, or with `unknown`: at the write deadline, or without a leader. */
  propose(blockId: string, payload: Uint8Array): Promise<ProposalOutcome> {
    if (this.#stopped || this.isLeaderless) return Promise.resolve('unknown');
    return this.proposals.submit(blockId, payload);
  }

  /**
   * Resolves once this replica has applied everything committed before the call (rule D1). Rejects at the read deadline, or
   * without a leader.
   */
  linearize(): Promise<LogIndex> {
    if (this.isLeaderless) return Promise.reject(this.#reads.unavailable);
    return this.#reads.pass();
  }

  /** Why a write could not be confirmed, for the client. */
  unavailable(): QuorateError {
    return writeUnavailable(this.#core);
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#cancelTick();
    this.#inbox.endWait();
    this.#sender.stop();
    this.proposals.abandon();
    this.#reads.close();
    this.leaderChanges.close(new QuorateError('not-ready', 'this node is stopping: ask another node'));
  }

  /** Resolves when the log is neither being written nor applied. After `stop`, neither begins again. */
  async idle(): Promise<void> {
    await Promise.all([this.#flushing, this.#applier.applying]);
  }

  #scheduleTick(): void {
    const { clock, executor } = this.#options;
    const due = clock.monotonicMs() + limits.tickMs;
    this.#cancelTick = clock.after(limits.tickMs, () => {
      // After a pause of this process, first take in the messages that arrived meanwhile (rule G1).
      const late = clock.monotonicMs() - due > limits.tickMs;
      void (late ? executor.nextTurn().then(() => executor.nextTurn()) : Promise.resolve()).then(() => this.#tick());
    });
  }

  #tick(): void {
    if (this.#stopped) return;
    this.#guard(() => {
      this.#core.tick();
      this.proposals.tick();
      if (this.isLeaderless) {
        this.proposals.abandon();
        this.#reads.abandon();
      }
      this.#noteFollowers();
      this.#wake();
    });
    this.#scheduleTick();
  }

  /** Asks for a turn, once all messages that are here now were taken in. */
  readonly #wake = (): void => {
    if (this.#isAwake || this.#stopped) return;
    this.#isAwake = true;
    void Promise.resolve().then(() => {
      this.#isAwake = false;
      this.#guard(() => this.#turn());
    });
  };

  #persist(ready: Ready): void {
    if (ready.termAndVote !== null) {
      this.#ballot += 1;
      const ballot = this.#ballot;
      this.#writeHardState().then(() => {
        this.#ballotDurable = Math.max(this.#ballotDurable, ballot);
        this.#releaseHeld();
      }, this.#fatal);
    }
    for (const write of ready.writes) this.#options.log.stage(write);
    if (ready.writes.length > 0) this.writeTimes.waits();
    // Do this even without new writes: one may have been staged while the last flush was ending.
    if (this.#options.log.hasStaged)
      this.#flushing ??= this.#flush()
        .catch(this.#fatal)
        .finally(() => {
          this.#flushing = null;
          this.#guard(() => this.#inbox.gather());
        });
  }

  /** Writes the log, batch after batch, each followed by the hard state that promises it. */
  async #flush(): Promise<void> {
    while (this.#options.log.hasStaged && !this.#stopped) {
      // A start reads the hard state first, so an old binary stops before it meets entries that it cannot read
      // (rule B4).
      if (!this.#isFormatMarked) {
        await this.#writeHardState();
        continue;
      }
      const { position, sequence } = await this.writeTimes.measure(() => this.#options.log.flush());
      if (this.#stopped) return;
      this.#announceBase();
      this.#durableTail = position;
      this.#writeHardState().then(() => {
        this.#guard(() => this.#core.onLogDurable(position.index, sequence));
        this.#applier.saveErased();
        this.followedWrite.onDisk(this.#options.self, position.index);
        this.#wake();
      }, this.#fatal);
      if (!this.#inbox.joinsNextWrite) continue;
      this.#appendBlocks();
      // Without a turn now, these blocks would miss the next batch.
      this.#guard(() => this.#turn());
    }
  }

  /** Whether the hard state on disk names the highest format level that the log may hold. */
  get #isFormatMarked(): boolean {
    return (this.#options.hardState.state?.formatLevelWritten ?? 0) >= this.#core.formatLevelWritten;
  }

  /**
   * The end of the log that the next hard state promises. While the replica is recovering, a shorter log never replaces
   * the promise (rule A2). A log that has caught up is promised before it is acknowledged.
   */
  #promise(): LogPosition {
    const { lostTail } = this.#core;
    return lostTail === null || RaftLog.isUpToDate(this.#durableTail, lostTail) ? this.#durableTail : lostTail;
  }

  #writeHardState(): Promise<void> {
    const { hardState } = this.#options;
    const { state } = hardState;
    if (state === null) return Promise.reject(new Error('hard state is gone'));
    // Not the index of the durable tail: it may include entries that are about to be replaced by committed ones.
    const commit = asIndex(Math.max(state.commit, Math.min(this.#core.commit, this.#core.durable)));
    const inForce = this.#core.configurationAsOf(commit);
    // Write the configuration even when the base names it: the base may not be on disk yet. Never write an older one
    // than a write that is under way.
    const kept = hardState.requested?.configuration ?? null;
    const isNewer = inForce.index <= commit && inForce.index > (kept?.index ?? 0);
    return hardState.write({
      ...state,
      term: this.#core.term,
      vote: this.#core.vote,
      promised: this.#promise(),
      commit,
      modeEpoch: Math.max(state.modeEpoch, this.#options.facts.current.modeEpoch),
      own: this.#options.ownEnd() ?? state.own,
      configuration: isNewer ? inForce : kept,
      formatLevel: Math.max(state.formatLevel, this.#core.formatLevel),
      formatLevelWritten: Math.max(state.formatLevelWritten, this.#core.formatLevelWritten),
    });
  }

  /** Sends messages once their ballot is durable. */
  #send(messages: readonly OutgoingMessage[]): void {
    for (const message of messages) this.#held.push({ ballot: this.#ballot, message });
    this.#releaseHeld();
  }

  #releaseHeld(): void {
    const released = this.#held.findIndex(({ ballot }) => ballot > this.#ballotDurable);
    const messages = this.#held.splice(0, released < 0 ? this.#held.length : released);
    for (const { message } of messages) {
      if (message.type === 'append') this.#sender.send(message);
      else this.#options.link.send(toNodeId(message.to), { kind: 'raft', message });
    }
  }

  /** Tells all that follow the core what has changed. */
  #announce(): void {
    this.followedWrite.committed(this.#core.commit);
    this.#inbox.noteCommit();
    this.#announceLeader();
    this.#announceConfiguration();
    this.#announceFormatLevel();
    this.leaderChanges.noteGivenUp();
  }

  #announceBase(): void {
    const { durableBase } = this.#options.log;
    if (durableBase === this.#baseSeen) return;
    this.#baseSeen = durableBase;
    this.#options.logger.info({ base: durableBase }, 'expired log entries were removed');
    for (const consumer of this.#options.consumers) consumer.trimTo(durableBase);
  }

  #announceConfiguration(): void {
    const { index, configuration } = this.#core.configuration;
    if (this.#configurationSeen === index) return;
    const isFirst = this.#configurationSeen === null;
    this.#configurationSeen = index;
    if (!isFirst) this.#options.logger.info({ index, ...configuration }, 'the members of the cluster changed');
    this.#options.membersChanged();
  }

  #announceFormatLevel(): void {
    const { formatLevel } = this.#core;
    const before = this.#formatLevelSeen;
    if (before === formatLevel) return;
    this.#formatLevelSeen = formatLevel;
    this.#options.logger.info({ level: formatLevel, before }, 'the format level was raised');
    this.#options.formatLevelChanged(formatLevel);
  }

  /** Tells all waiting requests that there is another leader, or none. */
  #announceLeader(): void {
    const { term, leader, role } = this.#core;
    if (this.#announced?.term === term && this.#announced.leader === leader) return;
    this.#announced = { term, leader };
    this.#options.logger.info({ term, role, leader }, leader === null ? 'no leader' : 'leader');
    this.#leaderlessSinceMs = leader === null ? (this.#leaderlessSinceMs ?? this.#options.clock.monotonicMs()) : null;
    this.#options.leaderChanged(leader, term);
    if (role !== 'leader') this.followedWrite.forget();
    this.proposals.leaderChanged(leader === null ? null : term);
    this.#caughtUp = false;
    if (leader === null) return;
    this.#reads.retry();
    this.leaderChanges.announced(term, leader);
    void this.#catchUp(this.#announced);
  }

  /** Catches up by a read: that asks the leader how far the log is committed, and waits until all of it is applied. */
  async #catchUp(met: Announced): Promise<void> {
    while (!this.#stopped && this.#announced === met && !this.#caughtUp) {
      const passed = await this.linearize().then(
        () => true,
        () => false,
      );
      if (this.#announced === met) this.#caughtUp = passed;
    }
  }

  #guard(action: () => void): void {
    if (this.#stopped) return;
    try {
      action();
    } catch (error) {
      this.#fatal(error);
    }
  }

  readonly #fatal = (error: unknown): void => {
    if (this.#stopped) return;
    this.stop();
    this.#options.fatal(error instanceof Error ? error : new Error(String(error)));
  };
}

const appliedBy = (consumers: readonly LogConsumer[]): LogIndex =>
  asIndex(Math.min(...consumers.map(({ applied }) => applied ?? Infinity)));

type CoreStatus = Pick<
  Raft,
  'role' | 'leader' | 'term' | 'commit' | 'transferTarget' | 'lostTail' | 'configuration' | 'formatLevel'
>;

export interface ReplicaStatus extends Readonly<CoreStatus> {
  readonly applied: LogIndex;
  readonly last: LogIndex;
}

export interface FollowerStatus {
  /** The index up to which the replica holds the log durably. */
  readonly match: LogIndex;
  /** How long ago the replica last held everything that was committed; null when it never did under this leader. */
  readonly lagMs: number | null;
}

/** The leader that was announced last. */
interface Announced {
  readonly term: Term;
  readonly leader: ReplicaId | null;
}
