/**
 * The leader's part of Raft: replication, commitment, heartbeats and ReadIndex rounds (thesis 3.5, 6.4). Each term of
 * leadership gets a new `Leader`, so no state can leak from an earlier term.
 */
import { hasMember, getVoterSets, isJoint, leaveJoint, promoteLearners, listReplicas } from './configuration.ts';
import { invariant } from './invariant.ts';
import type { RaftLog } from './log.ts';
import type { AppendReply, HeartbeatReply, OutgoingMessage } from './message.ts';
import type { RaftOptions, TransferResult } from './options.ts';
import { Progress } from './progress.ts';
import { getQuorumSize, getJointQuorumValue } from './quorum.ts';
import { ReadQueue, type ReadRequest } from './read-queue.ts';
import { asIndex, type BootId, type Configuration, type LogIndex, type ReplicaId, type Term } from './types.ts';

export interface LeaderContext extends Omit<RaftOptions, 'log' | 'termAndVote' | 'lostTail' | 'lastEntryTimeMs'> {
  readonly term: Term;
  readonly log: RaftLog;
  /** The maximum number of heartbeats that the leader sends to a replica after removing it. */
  readonly maxDepartingHeartbeats: number;
  readonly send: (message: OutgoingMessage) => void;
  readonly respondToRead: (read: ReadRequest, index: LogIndex | null) => void;
}

export class Leader {
  readonly #context: LeaderContext;
  readonly #progress = new Map<ReplicaId, Progress>();
  readonly #readQueue = new ReadQueue();
  /**
   * Removed replicas, each with its remaining number of heartbeats. Without these heartbeats, a replica would never
   * learn of its removal. The heartbeats end early once the commit index of the removal has been sent to the replica.
   */
  readonly #departingReplicas = new Map<ReplicaId, number>();
  /** The leadership transfer in progress, which is aborted after the minimum election timeout. */
  #transfer: { readonly target: ReplicaId; ticksLeft: number } | null = null;
  #nextSession = 1;
  /**
   * The commit index at each tick of the last election timeout, oldest first. A learner counts as caught up once it
   * reaches the oldest. A distant learner could never reach a newer one while nearer voters keep committing entries.
   */
  readonly #recentCommits: LogIndex[];
  /** The index of this term's no-op. No earlier entry can commit before it. */
  readonly #firstIndex: LogIndex;
  /** Consecutive ticks in which pending entries did not commit (rule G2 in docs/protocol.md). */
  #commitStalledTicks = 0;
  /** Consecutive ticks in which the disk backlog was full and did not shrink. */
  #diskStalledTicks = 0;
  #commitAtLastTick: LogIndex;
  #durableAtLastTick: LogIndex;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#firstIndex = asIndex(context.log.last.index + 1);
    this.#recentCommits = [context.log.last.index];
    this.#commitAtLastTick = context.log.commit;
    this.#durableAtLastTick = context.log.durable;
    this.onConfigurationChange();
  }

  /** Starts replicating to new members. Removed replicas keep receiving the log for a short time. */
  onConfigurationChange(): void {
    const { configuration } = this.#context.log.configuration;
    for (const replica of listReplicas(configuration)) {
      this.#departingReplicas.delete(replica);
      if (replica !== this.#context.self && !this.#progress.has(replica))
        this.#progress.set(replica, this.#startSession(asIndex(this.#context.log.last.index + 1)));
    }
    for (const replica of this.#progress.keys()) {
      if (!hasMember(configuration, replica) && !this.#departingReplicas.has(replica))
        this.#departingReplicas.set(replica, this.#context.maxDepartingHeartbeats);
    }
  }

  /** Drops a removed replica once it has been sent the commit of its removal, or has had its last heartbeat. */
  #expireDepartingReplicas(): void {
    const { index } = this.#context.log.configuration;
    for (const [replica, heartbeatsLeft] of this.#departingReplicas) {
      const wasSentRemoval = (this.#progress.get(replica)?.sentCommit ?? 0) >= index;
      if (wasSentRemoval || heartbeatsLeft === 0) {
        this.#departingReplicas.delete(replica);
        this.#progress.delete(replica);
      } else this.#departingReplicas.set(replica, heartbeatsLeft - 1);
    }
  }

  /**
   * Returns the configuration to append next, or null if none is due. It either leaves a committed joint configuration,
   * or promotes the learners that hold everything that was committed an election timeout ago (thesis 4.2.1).
   */
  nextConfiguration(): Configuration | null {
    const { log, term } = this.#context;
    const { index, configuration } = log.configuration;
    if (index > log.commit || log.termAt(log.commit) !== term) return null;
    if (isJoint(configuration)) return leaveJoint(configuration);
    const requiredIndex = Math.max(this.#recentCommits[0] ?? log.commit, index);
    const caughtUpLearners = configuration.learners.filter(({ replica }) => {
      const progress = this.#progress.get(replica);
      return progress?.state === 'replicate' && progress.match >= requiredIndex;
    });
    return caughtUpLearners.length === 0 ? null : promoteLearners(configuration, caughtUpLearners);
  }

  get progress(): ReadonlyMap<ReplicaId, Progress> {
    return this.#progress;
  }

  #startSession(next: LogIndex): Progress {
    const session = this.#nextSession;
    this.#nextSession += 1;
    return new Progress(next, session, this.#context.inflightLimits);
  }

  #createEnvelope(to: ReplicaId): { from: ReplicaId; to: ReplicaId; term: Term; boot: BootId } {
    return { from: this.#context.self, to, term: this.#context.term, boot: this.#context.boot };
  }

  /** Sends the followers their missing entries, without waiting for the leader's own disk (rule C7). */
  replicate(): void {
    for (const peer of this.#progress.keys()) this.#replicateTo(peer);
  }

  #replicateTo(peer: ReplicaId): void {
    const progress = this.#progress.get(peer);
    if (progress === undefined) return;
    const { log } = this.#context;
    if (progress.next <= log.base.position.index) {
      this.#sendBase(peer, progress);
      return;
    }
    while (!progress.isPaused && (progress.next <= log.last.index || progress.state === 'probe')) {
      const { last, bytes } = this.#selectEntries(progress);
      this.#sendAppend(peer, progress, asIndex(progress.next - 1), last);
      progress.onAppendSent(last, bytes);
    }
  }

  /** Returns the end and the size of the follower's next append. */
  #selectEntries(progress: Progress): { readonly last: LogIndex; readonly bytes: number } {
    const { log, maxAppendEntries, maxAppendBytes, maxProbeBytes } = this.#context;
    let last = asIndex(progress.next - 1);
    let bytes = 0;
    // A small probe saves a round trip after an election. A large one would be wasted if it is rejected or repeated.
    if (progress.state === 'probe' && log.hasBytesAbove(last, maxProbeBytes + 1)) return { last, bytes };
    while (last < log.last.index && last - progress.next + 1 < maxAppendEntries) {
      const entryBytes = log.bytesAt(asIndex(last + 1));
      if (bytes > 0 && bytes + entryBytes > maxAppendBytes) break;
      bytes += entryBytes;
      last = asIndex(last + 1);
    }
    return { last, bytes };
  }

  /** Sends the base as a snapshot to a follower whose missing entries have been trimmed (thesis 5). */
  #sendBase(peer: ReplicaId, progress: Progress): void {
    const { log } = this.#context;
    // Reset the in-flight window even if it is full, because its appends may never be acknowledged.
    if (progress.state === 'replicate') progress.becomeProbe();
    if (progress.isPaused) return;
    this.#context.send({ ...this.#createEnvelope(peer), type: 'snapshot', session: progress.session, base: log.base });
    progress.onSnapshotSent();
  }

  #sendAppend(peer: ReplicaId, progress: Progress, previousIndex: LogIndex, lastIndex: LogIndex): void {
    const { log } = this.#context;
    const previousTerm = log.termAt(previousIndex);
    invariant(previousTerm !== undefined, `term not found for entry ${previousIndex}, which precedes an append`);
    progress.sentCommit = log.commit;
    this.#context.send({
      ...this.#createEnvelope(peer),
      type: 'append',
      session: progress.session,
      previousIndex,
      previousTerm,
      lastIndex,
      commit: log.commit,
    });
  }

  tick(): void {
    this.#recentCommits.push(this.#context.log.commit);
    if (this.#recentCommits.length > this.#context.minElectionTicks) this.#recentCommits.shift();
    this.#expireDepartingReplicas();
    this.#broadcastHeartbeat();
    this.#tickTransfer();
    for (const progress of this.#progress.values()) progress.tick();
    const { log, maxUnsyncedBytes } = this.#context;
    const { commit, durable, last } = log;
    const isCommitStalled = commit === this.#commitAtLastTick && commit < last.index;
    const isDiskStalled = durable === this.#durableAtLastTick && log.hasBytesAbove(durable, maxUnsyncedBytes);
    this.#commitStalledTicks = isCommitStalled ? this.#commitStalledTicks + 1 : 0;
    this.#diskStalledTicks = isDiskStalled ? this.#diskStalledTicks + 1 : 0;
    this.#commitAtLastTick = commit;
    this.#durableAtLastTick = durable;
  }

  /** The number of ticks without progress while entries were pending (rule G2). An idle leader is never stalled. */
  get stalledTicks(): number {
    return Math.max(Math.min(this.#commitStalledTicks, this.#quorumIdleTicks), this.#diskStalledTicks);
  }

  /** The ticks since a majority last held the next entry to commit, or came closer to holding it. */
  get #quorumIdleTicks(): number {
    const { log, self } = this.#context;
    const nextToCommit = Math.max(log.commit + 1, this.#firstIndex);
    const getIdleTicks = (voter: ReplicaId): number => {
      const progress = this.#progress.get(voter);
      const match = voter !== self ? (progress?.match ?? 0) : log.durable;
      return match >= nextToCommit ? 0 : (progress?.ticksSinceProgress ?? Infinity);
    };
    return -getJointQuorumValue(this.#voterSets, (voter) => -getIdleTicks(voter));
  }

  /** See `Raft.reportBytesConfirmed`. */
  reportBytesConfirmed(peer: ReplicaId): void {
    const progress = this.#progress.get(peer);
    if (progress !== undefined) progress.ticksSinceProgress = 0;
  }

  /** Sends every follower a heartbeat that carries the latest read round. */
  #broadcastHeartbeat(): void {
    this.#readQueue.startRound();
    this.#confirmReads();
    for (const peer of this.#progress.keys()) this.#sendHeartbeat(peer);
  }

  #sendHeartbeat(peer: ReplicaId, isCommitOnly = false): void {
    const progress = this.#progress.get(peer);
    if (progress === undefined) return;
    const commit = asIndex(Math.min(progress.match, this.#context.log.commit));
    progress.sentCommit = commit;
    this.#context.send({
      ...this.#createEnvelope(peer),
      type: 'heartbeat',
      session: progress.session,
      round: this.#readQueue.round,
      commit,
      // `isNotice` is the wire key for a heartbeat that only announces the commit index.
      ...(isCommitOnly && { isNotice: isCommitOnly }),
    });
  }

  /**
   * Records which followers must be notified as soon as the last entry commits: those in `senders`, or all followers if
   * `senders` is null.
   */
  markAwaitingCommit(senders: ReadonlySet<ReplicaId> | null): void {
    const { index } = this.#context.log.last;
    for (const [peer, progress] of this.#progress) if (senders?.has(peer) !== false) progress.awaitedIndex = index;
  }

  /**
   * Runs before each `Ready`. Starts a read round if reads are waiting for one, and sends the new commit index to the
   * followers that are waiting for it. Other followers learn it from the next append, heartbeat or ReadIndex reply.
   */
  flush(): void {
    if (this.#readQueue.shouldStartRound) this.#broadcastHeartbeat();
    for (const [peer, { sentCommit, match, awaitedIndex }] of this.#progress) {
      const commit = Math.min(match, this.#context.log.commit);
      if (sentCommit < Math.min(commit, awaitedIndex)) this.#sendHeartbeat(peer, true);
    }
  }

  onAppendReply(message: AppendReply): void {
    const progress = this.#getSessionProgress(message);
    if (progress === undefined) return;
    const { log } = this.#context;
    const { result } = message;
    if (result.accepted) {
      invariant(
        result.match <= log.last.index,
        `${message.from} acknowledged entry ${result.match}, which was never sent`,
      );
      progress.onAppendAccepted(result.match);
      this.advanceCommit();
      this.#maybeSendTimeoutNow();
    } else {
      progress.onAppendRejected(result.rejected, log.lastIndexWithTermAtMost(result.hintIndex, result.hintTerm));
    }
    this.#replicateTo(message.from);
  }

  onHeartbeatReply(message: HeartbeatReply): void {
    const progress = this.#getSessionProgress(message);
    if (progress === undefined) return;
    progress.echoedRound = Math.max(progress.echoedRound, message.round);
    this.#confirmReads();
    const { log } = this.#context;
    if (progress.onHeartbeatReply() && progress.next > log.base.position.index) {
      this.#sendAppend(message.from, progress, asIndex(progress.next - 1), asIndex(progress.next - 1));
    }
    // Also probe a follower that has caught up, because only an acknowledgement returns it to `replicate`.
    if (progress.match < log.last.index || progress.state === 'probe') this.#replicateTo(message.from);
  }

  /**
   * Returns the sender's progress if the reply belongs to the current session. Starts a new session if the peer has
   * restarted, because it may have lost entries that it acknowledged (rule B3).
   */
  #getSessionProgress(message: AppendReply | HeartbeatReply): Progress | undefined {
    const progress = this.#progress.get(message.from);
    // Ignore a delayed reply from an earlier session. Its old boot ID must not end the current session.
    if (progress === undefined || message.session !== progress.session) return undefined;
    if (progress.boot !== null && progress.boot !== message.boot) {
      this.#progress.set(message.from, this.#startSession(asIndex(this.#context.log.last.index + 1)));
      this.#replicateTo(message.from);
      return undefined;
    }
    progress.boot = message.boot;
    progress.recentlyActive = true;
    return progress;
  }

  /** Handles a broken connection to `peer`. Appends in flight may have been lost. */
  reportUnreachable(peer: ReplicaId): void {
    const progress = this.#progress.get(peer);
    if (progress?.state === 'replicate') progress.becomeProbe();
  }

  get #voterSets(): readonly (readonly ReplicaId[])[] {
    return getVoterSets(this.#context.log.configuration.configuration);
  }

  /**
   * The target of the leadership transfer in progress, or null. Proposals are rejected during a transfer, because
   * otherwise the target might never catch up.
   */
  get transferTarget(): ReplicaId | null {
    return this.#transfer?.target ?? null;
  }

  /** Starts a leadership transfer: brings `target` up to date, and then sends it TimeoutNow (thesis 3.10). */
  transfer(target: ReplicaId): TransferResult {
    const { self, log, minElectionTicks } = this.#context;
    if (target === self) return 'already-leader';
    if (!log.configuration.configuration.voters.includes(target)) return 'not-a-voter';
    if (this.#transfer !== null) return 'transfer-in-progress';
    this.#transfer = { target, ticksLeft: minElectionTicks };
    this.#maybeSendTimeoutNow();
    return 'started';
  }

  /**
   * Called when the leader has been removed from the cluster. Sends TimeoutNow to a voter that holds the whole log, so
   * that the cluster does not wait for an election timeout.
   */
  nominateSuccessor(): void {
    const lastIndex = this.#context.log.last.index;
    const { voters } = this.#context.log.configuration.configuration;
    const successor = voters.find((voter) => this.#progress.get(voter)?.match === lastIndex);
    if (successor !== undefined)
      this.#context.send({ ...this.#createEnvelope(successor), type: 'timeout-now', lastIndex });
  }

  /** The transfer deadline depends only on ticks. No other event may extend a failed transfer. */
  #tickTransfer(): void {
    if (this.#transfer === null) return;
    this.#transfer.ticksLeft -= 1;
    if (this.#transfer.ticksLeft <= 0) this.#transfer = null;
    else this.#maybeSendTimeoutNow();
  }

  /** Sends TimeoutNow once the target holds the whole log durably. Every tick repeats it, in case it was lost. */
  #maybeSendTimeoutNow(): void {
    if (this.#transfer === null) return;
    const { target } = this.#transfer;
    const lastIndex = this.#context.log.last.index;
    if (this.#progress.get(target)?.match !== lastIndex) return;
    this.#context.send({ ...this.#createEnvelope(target), type: 'timeout-now', lastIndex });
  }

  /**
   * Commits the entries that a majority holds durably, if the last of them belongs to the current term (thesis 3.6.2).
   * The leader counts itself only up to its own durable index.
   */
  advanceCommit(): void {
    const { log, self, term } = this.#context;
    const quorumIndex = asIndex(
      getJointQuorumValue(this.#voterSets, (voter) =>
        voter === self ? log.durable : (this.#progress.get(voter)?.match ?? 0),
      ),
    );
    if (quorumIndex <= log.commit || log.termAt(quorumIndex) !== term) return;
    const isFirstCommitInTerm = log.termAt(log.commit) !== term;
    log.commitTo(quorumIndex);
    if (isFirstCommitInTerm) this.#readQueue.onFirstCommit(quorumIndex);
  }

  /** Queues a ReadIndex request until a majority has echoed a heartbeat round that is sent after this call. */
  enqueueRead(requestId: string, from: ReplicaId): void {
    const { log, term } = this.#context;
    const hasCommittedInTerm = log.termAt(log.commit) === term;
    if (!this.#readQueue.add(requestId, from, hasCommittedInTerm ? log.commit : null))
      this.#context.respondToRead({ requestId, from }, null);
  }

  #confirmReads(): void {
    const { self } = this.#context;
    const round = getJointQuorumValue(this.#voterSets, (voter) =>
      voter === self ? this.#readQueue.round : (this.#progress.get(voter)?.echoedRound ?? 0),
    );
    for (const read of this.#readQueue.confirm(round)) this.#context.respondToRead(read, read.index);
  }

  /** CheckQuorum (thesis 6.2): returns whether a majority has replied since the last call. */
  checkQuorum(): boolean {
    const { self } = this.#context;
    const isQuorumActive = this.#voterSets.every((voters) => {
      const activeVoters = voters.filter(
        (voter) => voter === self || this.#progress.get(voter)?.recentlyActive === true,
      );
      return activeVoters.length >= getQuorumSize(voters.length);
    });
    for (const progress of this.#progress.values()) progress.recentlyActive = false;
    return isQuorumActive;
  }

  /** Fails every pending read with a null index when the leader steps down, so that none waits for its deadline. */
  failPendingReads(): void {
    for (const read of this.#readQueue.removeAll()) this.#context.respondToRead(read, null);
  }
}
