/**
 * Drives the Raft core, and is its only connection to the disk, the network and the clock.
 *
 * Effects happen in this order (rules A1, C7 in docs/protocol.md):
 *
 *   sync the log -> sync the hard state, which records the log's durable tail -> send what depends on both
 *
 * A message is sent once the term and vote are durable. An acknowledgement is sent once the entries and the durable
 * tail are on disk. One log batch is written at a time, and later writes join the next batch, which does not wait for
 * the previous batch's hard state.
 *
 *   applied <= commit <= last
 */
import { QuorateError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { ConfigurationChange } from '../../raft/configuration.ts';
import { RaftLog } from '../../raft/log.ts';
import type { Message, OutgoingMessage } from '../../raft/message.ts';
import type { ChangeResult, ProposeResult, Ready } from '../../raft/options.ts';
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
import { type Delivery, failedDelivery } from '../transport/delivery.ts';
import { AppendSender } from './append-sender.ts';
import { AppendWatcher } from './append-watcher.ts';
import { Applier } from './applier.ts';
import { ControlProposer } from './control-proposer.ts';
import { FollowerLagTracker } from './follower-lag.ts';
import { type ReceivedBlock, Inbox } from './inbox.ts';
import { LeaderChangeTracker } from './leader-changes.ts';
import type { LogConsumer } from './log-consumer.ts';
import type { LogProgress } from './loss-detector.ts';
import { ProposalTracker, type ProposalOutcome, createWriteUnavailableError } from './proposals.ts';
import { ReadIndexQueue } from './read-index-queue.ts';
import type { ReplicaOptions } from './replica-options.ts';
import { restoreCore } from './restore-core.ts';
import { WriteSampler } from './write-sampler.ts';
import { WriteLatencyTracker } from './write-times.ts';

export class Replica {
  /**
   * One iteration of the loop. Messages, ticks, reads and blocks enter the core as they arrive. Each schedules an
   * iteration with `#wake`, as does the disk when entries become durable.
   */
  #processReady(): void {
    const ready = this.#core.ready();
    // Start writing the term and vote to the hard state, and the entries to the log. The new durable tail follows them.
    this.#persist(ready);
    // Messages of a new term wait until the hard state records that term. New entries are sent immediately. The core
    // emits their acknowledgements in a later iteration, once the durable tail covers them.
    this.#send(ready.messages);
    for (const { requestId, index } of ready.reads) this.#readQueue.onResponse(requestId, index);
    this.#notify();
    // Apply committed entries to the trace index and the other consumers. This also resolves this node's proposals.
    this.#applier.apply();
  }

  /** Transfers leadership, and lets callers wait for a new leader. */
  readonly leaderChanges: LeaderChangeTracker;
  /** The uncommitted blocks that this node has built. */
  readonly proposals: ProposalTracker;
  /** Proposes the entries that the leader originates itself. */
  readonly controlProposer: ControlProposer;
  readonly writeLatency: WriteLatencyTracker;
  readonly writeSampler: WriteSampler;
  readonly #options: ReplicaOptions;
  readonly #core: Raft;
  readonly #readQueue: ReadIndexQueue;
  readonly #applier: Applier;
  readonly #inbox: Inbox;
  readonly #appendSender: AppendSender;
  readonly #appendWatcher: AppendWatcher;
  /** Messages that are waiting for their term and vote to be durable. */
  #heldMessages: { readonly termVoteVersion: number; readonly message: OutgoingMessage }[] = [];
  /** Incremented whenever the term or vote changes. */
  #termVoteVersion = 0;
  #durableTermVoteVersion = 0;
  #durableTail: LogPosition;
  #lastNotifiedBaseIndex: LogIndex;
  #lastNotifiedConfigurationIndex: LogIndex | null = null;
  #lastNotifiedFormatLevel: number;
  readonly #followerLag: FollowerLagTracker;
  /** Whether an iteration is scheduled but has not started. */
  #isScheduled = false;
  #activeFlush: Promise<void> | null = null;
  #stopped = false;
  #isCaughtUp = false;
  #knownLeader: KnownLeader | null = null;
  /** The monotonic time at which the last leader was lost, or null while there is a leader. */
  #leaderlessSinceMs: number | null;
  #cancelTick: () => void = () => undefined;

  private constructor(options: ReplicaOptions, core: Raft) {
    this.#options = options;
    this.#core = core;
    this.writeLatency = new WriteLatencyTracker(options.clock);
    this.writeSampler = new WriteSampler(options.clock);
    this.#followerLag = new FollowerLagTracker(core, options.clock);
    this.#leaderlessSinceMs = options.clock.monotonicMs();
    this.#durableTail = options.log.last;
    this.#lastNotifiedBaseIndex = options.log.durableBase;
    this.#lastNotifiedFormatLevel = core.formatLevel;
    options.logReader.setRaftState({ committed: () => core.commit, termAt: (index) => core.termAt(index) });
    this.#appendWatcher = new AppendWatcher(core);
    this.#appendSender = new AppendSender({ ...options, core, appendWatcher: this.#appendWatcher });
    this.#inbox = new Inbox({
      ...options,
      core,
      isWriting: () => this.isWriting,
      onBatchReady: this.#appendBlocks,
    });
    this.proposals = new ProposalTracker({ ...options, inbox: this.#inbox, getLogProgress: () => this.logProgress });
    this.leaderChanges = new LeaderChangeTracker({ ...options, core, wake: this.#wake });
    const applied = getMinApplied(options.consumers);
    this.#readQueue = new ReadIndexQueue({ ...options, core, wake: this.#wake }, applied);
    const deps = { ...options, core, isStopped: () => this.#stopped, wake: this.#wake };
    this.#applier = new Applier({
      ...deps,
      applied,
      proposals: this.proposals,
      readQueue: this.#readQueue,
      saveHardState: () => this.saveHardState(),
      fatal: this.#fatal,
    });
    this.controlProposer = new ControlProposer({ ...deps, applier: this.#applier });
  }

  /** Starts a replica of a bootstrapped cluster from an open log and hard state. */
  static async start(options: ReplicaOptions): Promise<Replica> {
    const applied = getMinApplied(options.consumers);
    options.metadata.resumeAfter(applied);
    const replica = new Replica(options, await restoreCore(options, applied));
    // After a crash, the log may extend beyond the recorded durable tail. Record the new tail before acknowledging it.
    await replica.#writeHardState();
    // A faulty disk can lose the base record of a trim that the consumers have already applied. That trim entry would
    // never be replayed, so apply it again here (rule F1).
    const trim = options.log.recoveryResult.trims.findLast(({ index }) => index <= applied);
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

  /** Whether a write to the log is in progress. */
  get isWriting(): boolean {
    return this.#activeFlush !== null;
  }

  get logProgress(): LogProgress {
    const { leader, last } = this.#core;
    const isFollowing = leader !== null && leader !== this.#options.self;
    const reportedLast = isFollowing ? this.#options.getReportedLastIndex(leader) : last.index;
    return { applied: this.#applier.applied, leaderLast: reportedLast };
  }

  /**
   * Adopts a trim that a peer has applied. This replica cannot reach the trim entry, because an earlier entry is
   * corrupt here and has expired elsewhere.
   */
  adoptBase(base: LogBase): void {
    this.#runOrFail(() => {
      const { index, term } = base.position;
      if (index > this.#core.commit || this.#core.termAt(index) !== term) return;
      this.#core.trimTo(base);
      this.#wake();
    });
  }

  /** Returns undefined if the index is outside the log. */
  termAt(index: LogIndex): Term | undefined {
    return this.#core.termAt(index);
  }

  /** The snapshot metadata from which the log starts. */
  get base(): LogBase {
    return this.#core.base;
  }

  /**
   * Whether this replica has applied everything that was committed before it learned of the current leader. Only the
   * leader can confirm this, because the local disk does not show what was committed while the node was down.
   */
  get isCaughtUp(): boolean {
    return this.#isCaughtUp;
  }

  /** The configuration in effect on this replica, whether or not it is committed. */
  get configuration(): IndexedConfiguration {
    return this.#core.configuration;
  }

  /** The newest configuration that this replica knows to be committed. */
  get committedConfiguration(): IndexedConfiguration {
    return this.#core.configurationAsOf(this.#core.commit);
  }

  /** Starts a membership change on the leader. See `Raft.changeConfiguration`. */
  changeConfiguration(change: ConfigurationChange, expectedIndex: LogIndex): ChangeResult {
    if (this.#stopped) return { outcome: 'not-leader' };
    const result = this.#core.changeConfiguration(change, expectedIndex);
    this.#wake();
    return result;
  }

  /**
   * Sends a local block to the leader, which may be this replica. `predecessor` is null if the preceding block is known
   * to be in the log. The delivery is `lost` if the block cannot be sent now. The caller retransmits a lost block
   * until it is applied (rule H2).
   */
  sendLocalBlock(payload: Uint8Array, predecessor: LocalPosition | null): Delivery {
    return this.#stopped ? failedDelivery : this.#inbox.send(this.#core.term, payload, predecessor);
  }

  /** Rewrites the hard state, for example because the end of the local log has advanced (rule H12). */
  saveHardState(): void {
    this.#runOrFail(() => void this.#writeHardState().catch(this.#fatal));
  }

  /** Makes the commit index durable. */
  async recordCommit(): Promise<void> {
    if (this.#stopped) throw new Error('the replica has stopped');
    await this.#writeHardState().catch((error: unknown) => {
      this.#fatal(error);
      throw error;
    });
  }

  /** Raises the format level on the leader. See `Raft.raiseFormatLevel`. */
  raiseFormatLevel(level: number): ProposeResult {
    if (this.#stopped) return 'not-leader';
    const result = this.#core.raiseFormatLevel(level);
    this.#wake();
    return result;
  }

  /** Adopts a format level that the cluster has already committed. See `Raft.adoptFormatLevel`. */
  adoptFormatLevel(level: number): void {
    this.#core.adoptFormatLevel(level);
    this.#wake();
  }

  /** The replication progress of each replica, or null unless this replica is the leader. */
  get followers(): ReadonlyMap<ReplicaId, FollowerStatus> | null {
    const { progress, durable } = this.#core;
    if (progress === null) return null;
    const selfStatus = [this.#options.self, { match: durable, lagMs: 0 }] as const;
    const followerStatuses = [...progress].map(
      ([peer, { match }]) => [peer, { match, lagMs: this.#followerLag.getLagMs(peer, match) }] as const,
    );
    return new Map([selfStatus, ...followerStatuses]);
  }

  /** Handles a Raft message from a peer. */
  receive(message: Message): void {
    this.#runOrFail(() => {
      this.#core.step(message);
      if (message.type === 'append-reply' && message.result.accepted)
        this.writeSampler.onDurable(message.from, message.result.match);
      this.#wake();
    });
  }

  /** Queues a forwarded block for the next batch, or drops it unless this replica is the leader of its term. */
  receiveBlock(block: ReceivedBlock): void {
    if (!this.#stopped) this.#inbox.receive(block);
  }

  /** On the leader, appends the blocks in the inbox to the log. */
  readonly #appendBlocks = (): void =>
    this.#runOrFail(() => {
      if (this.#inbox.append(this.#applier.appliedTerm)) this.writeSampler.onAppend(this.#core.last.index);
      this.#wake();
    });

  /** Called when the connection to `node` is lost. */
  onDisconnect(node: NodeId): void {
    for (const peer of this.#core.progress?.keys() ?? []) {
      if (toNodeId(peer) === node) this.#core.reportUnreachable(peer);
    }
  }

  /** Whether there has been no leader for longer than an election takes, in which case requests fail immediately. */
  get isLeaderless(): boolean {
    const sinceMs = this.#leaderlessSinceMs;
    return sinceMs !== null && this.#options.clock.monotonicMs() - sinceMs >= limits.leaderlessMs;
  }

  /** Resolves once the block is committed, or with `unknown` at the write deadline or if there is no leader. */
  propose(blockId: string, payload: Uint8Array): Promise<ProposalOutcome> {
    if (this.#stopped || this.isLeaderless) return Promise.resolve('unknown');
    return this.proposals.submit(blockId, payload);
  }

  /**
   * Resolves once this replica has applied everything that was committed before the call (rule D1). Rejects at the read
   * deadline or if there is no leader.
   */
  linearize(): Promise<LogIndex> {
    if (this.isLeaderless) return Promise.reject(this.#readQueue.unavailableError);
    return this.#readQueue.waitForReadIndex();
  }

  /** Creates the client error for a write that could not be confirmed. */
  createUnavailableError(): QuorateError {
    return createWriteUnavailableError(this.#core);
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#cancelTick();
    this.#inbox.cancelDelay();
    this.#appendSender.stop();
    this.proposals.resolveAllAsUnknown();
    this.#readQueue.close();
    this.leaderChanges.close(new QuorateError('not-ready', 'this node is stopping: try another node'));
  }

  /** Resolves once no log write is in progress and no entries are being applied. Neither starts again after `stop`. */
  async idle(): Promise<void> {
    await Promise.all([this.#activeFlush, this.#applier.applyLoop]);
  }

  #scheduleTick(): void {
    const { clock, executor } = this.#options;
    const dueMs = clock.monotonicMs() + limits.tickMs;
    this.#cancelTick = clock.after(limits.tickMs, () => {
      // After a process pause, handle the messages that arrived in the meantime before ticking (rule G1).
      const isLate = clock.monotonicMs() - dueMs > limits.tickMs;
      void (isLate ? executor.nextTurn().then(() => executor.nextTurn()) : Promise.resolve()).then(() => this.#tick());
    });
  }

  #tick(): void {
    if (this.#stopped) return;
    this.#runOrFail(() => {
      this.#appendWatcher.tick();
      this.#core.tick();
      this.proposals.tick();
      if (this.isLeaderless) {
        this.proposals.resolveAllAsUnknown();
        this.#readQueue.rejectUnconfirmedReads();
      }
      this.#followerLag.tick();
      this.#wake();
    });
    this.#scheduleTick();
  }

  /** Schedules an iteration, to run after the messages that have already arrived are handled. */
  readonly #wake = (): void => {
    if (this.#isScheduled || this.#stopped) return;
    this.#isScheduled = true;
    void Promise.resolve().then(() => {
      this.#isScheduled = false;
      this.#runOrFail(() => this.#processReady());
    });
  };

  #persist(ready: Ready): void {
    if (ready.termAndVote !== null) {
      this.#termVoteVersion += 1;
      const termVoteVersion = this.#termVoteVersion;
      this.#writeHardState().then(() => {
        this.#durableTermVoteVersion = Math.max(this.#durableTermVoteVersion, termVoteVersion);
        this.#releaseHeldMessages();
      }, this.#fatal);
    }
    for (const write of ready.writes) this.#options.log.stage(write);
    if (ready.writes.length > 0) this.writeLatency.recordQueued();
    // Check even without new writes, because one may have been staged while the last flush was finishing.
    if (this.#options.log.hasStagedWrites)
      this.#activeFlush ??= this.#flush()
        .catch(this.#fatal)
        .finally(() => {
          this.#activeFlush = null;
          this.#runOrFail(() => this.#inbox.scheduleAppend());
        });
  }

  /** Writes the log in batches, each followed by a hard state that records the new durable tail. */
  async #flush(): Promise<void> {
    while (this.#options.log.hasStagedWrites && !this.#stopped) {
      // Record the format level before writing entries of that level. Startup reads the hard state first, so an old
      // binary exits before it encounters entries that it cannot read (rule B4).
      if (!this.#isFormatLevelRecorded) {
        await this.#writeHardState();
        continue;
      }
      const { position, sequence } = await this.writeLatency.measure(() => this.#options.log.flush());
      if (this.#stopped) return;
      this.#notifyBaseChange();
      this.#durableTail = position;
      this.#writeHardState().then(() => {
        this.#runOrFail(() => this.#core.onLogDurable(position.index, sequence));
        this.#applier.persistTombstoneCommit();
        this.#applier.persistPolicy();
        this.writeSampler.onDurable(this.#options.self, position.index);
        this.#wake();
      }, this.#fatal);
      if (!this.#inbox.isReadyForNextWrite) continue;
      this.#appendBlocks();
      // Run an iteration now, or these blocks would miss the next batch.
      this.#runOrFail(() => this.#processReady());
    }
  }

  /** Whether the hard state on disk records the highest format level that the log may contain. */
  get #isFormatLevelRecorded(): boolean {
    return (this.#options.hardState.state?.formatLevelWritten ?? 0) >= this.#core.formatLevelWritten;
  }

  /**
   * Returns the durable tail for the next hard state. While the replica is recovering, a shorter log never replaces the
   * lost tail (rule A2). A log that has caught up is recorded before it is acknowledged.
   */
  #getTailToRecord(): LogPosition {
    const { lostTail } = this.#core;
    return lostTail === null || RaftLog.isUpToDate(this.#durableTail, lostTail) ? this.#durableTail : lostTail;
  }

  #writeHardState(): Promise<void> {
    const { hardState } = this.#options;
    const { state } = hardState;
    if (state === null) return Promise.reject(new Error('hard state is missing'));
    // Do not use the durable tail's index, which may include entries that are about to be replaced by committed ones.
    const commit = asIndex(Math.max(state.commit, Math.min(this.#core.commit, this.#core.durable)));
    const committedConfiguration = this.#core.configurationAsOf(commit);
    // Write the configuration even if the base contains it, because the base may not be durable yet. Never write an
    // older configuration than that of a write in progress.
    const recordedConfiguration = hardState.requestedState?.configuration ?? null;
    const isNewer =
      committedConfiguration.index <= commit && committedConfiguration.index > (recordedConfiguration?.index ?? 0);
    const policy = this.#applier.findUnsavedPolicy() ?? hardState.requestedState?.policy;
    const reportedSettings = hardState.requestedState?.reportedSettings;
    // On disk, `promised` is the durable tail, and `own` is the end of the local log.
    return hardState.write({
      ...state,
      ...(policy !== undefined && { policy }),
      ...(reportedSettings !== undefined && { reportedSettings }),
      term: this.#core.term,
      vote: this.#core.vote,
      promised: this.#getTailToRecord(),
      commit,
      modeEpoch: Math.max(state.modeEpoch, this.#options.metadata.current.modeEpoch),
      own: this.#options.getLocalLogEnd() ?? state.own,
      configuration: isNewer ? committedConfiguration : recordedConfiguration,
      formatLevel: Math.max(state.formatLevel, this.#core.formatLevel),
      formatLevelWritten: Math.max(state.formatLevelWritten, this.#core.formatLevelWritten),
    });
  }

  /** Sends messages once their term and vote are durable. */
  #send(messages: readonly OutgoingMessage[]): void {
    for (const message of messages) this.#heldMessages.push({ termVoteVersion: this.#termVoteVersion, message });
    this.#releaseHeldMessages();
  }

  #releaseHeldMessages(): void {
    const firstHeld = this.#heldMessages.findIndex(
      ({ termVoteVersion }) => termVoteVersion > this.#durableTermVoteVersion,
    );
    const messages = this.#heldMessages.splice(0, firstHeld < 0 ? this.#heldMessages.length : firstHeld);
    for (const { message } of messages) {
      if (message.type === 'append') this.#appendSender.send(message);
      else if (message.type === 'snapshot') this.#appendSender.sendSnapshot(message);
      else this.#options.link.send(toNodeId(message.to), { kind: 'raft', message });
    }
  }

  /** Notifies the components that depend on the core's state. */
  #notify(): void {
    this.writeSampler.onCommit(this.#core.commit);
    this.#inbox.onCommit();
    this.#notifyLeaderChange();
    this.#notifyConfigurationChange();
    this.#notifyFormatLevelChange();
    this.leaderChanges.failAbortedTransfers();
  }

  #notifyBaseChange(): void {
    const { durableBase } = this.#options.log;
    if (durableBase === this.#lastNotifiedBaseIndex) return;
    this.#lastNotifiedBaseIndex = durableBase;
    this.#options.logger.info({ base: durableBase }, 'removed expired log entries');
    for (const consumer of this.#options.consumers) consumer.trimTo?.(durableBase);
  }

  #notifyConfigurationChange(): void {
    const { index, configuration } = this.#core.configuration;
    if (this.#lastNotifiedConfigurationIndex === index) return;
    const isFirst = this.#lastNotifiedConfigurationIndex === null;
    this.#lastNotifiedConfigurationIndex = index;
    if (!isFirst) this.#options.logger.info({ index, ...configuration }, 'cluster membership changed');
    this.#options.onMembershipChange();
  }

  #notifyFormatLevelChange(): void {
    const { formatLevel } = this.#core;
    const previousLevel = this.#lastNotifiedFormatLevel;
    if (previousLevel === formatLevel) return;
    this.#lastNotifiedFormatLevel = formatLevel;
    this.#options.logger.info({ level: formatLevel, before: previousLevel }, 'format level raised');
    // The upgrade barrier and the formats of the indexes follow the hard state, and must not wait for the next entry.
    this.saveHardState();
    this.#options.onFormatLevelChange(formatLevel);
  }

  /** Notifies all waiting requests when the leader changes or is lost. */
  #notifyLeaderChange(): void {
    const { term, leader, role } = this.#core;
    if (this.#knownLeader?.term === term && this.#knownLeader.leader === leader) return;
    this.#knownLeader = { term, leader };
    this.#options.logger.info({ term, role, leader }, leader === null ? 'no leader' : 'leader elected');
    this.#leaderlessSinceMs = leader === null ? (this.#leaderlessSinceMs ?? this.#options.clock.monotonicMs()) : null;
    this.#options.onLeaderChange(leader, term);
    if (role !== 'leader') this.writeSampler.reset();
    this.proposals.onLeaderChange(leader === null ? null : term);
    this.#isCaughtUp = false;
    if (leader === null) return;
    this.#readQueue.retry();
    this.leaderChanges.onLeaderElected(term, leader);
    void this.#catchUp(this.#knownLeader);
  }

  /** Sets `#isCaughtUp` after a linearizable read, which waits until the leader's commit index is applied here. */
  async #catchUp(knownLeader: KnownLeader): Promise<void> {
    while (!this.#stopped && this.#knownLeader === knownLeader && !this.#isCaughtUp) {
      const succeeded = await this.linearize().then(
        () => true,
        () => false,
      );
      if (this.#knownLeader === knownLeader) this.#isCaughtUp = succeeded;
    }
    if (this.#isCaughtUp) this.#runOrFail(() => this.#options.onCaughtUp?.());
  }

  #runOrFail(action: () => void): void {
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
    this.#options.fatal(toError(error));
  };
}

const getMinApplied = (consumers: readonly LogConsumer[]): LogIndex =>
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
  /** The index up to which the replica's log is durable. */
  readonly match: LogIndex;
  /** The replica has all entries that were committed this long ago. Null if that is not known under this leader. */
  readonly lagMs: number | null;
}

/** The term and leader of which the components were last notified. */
interface KnownLeader {
  readonly term: Term;
  readonly leader: ReplicaId | null;
}
