/**
 * The Raft state machine of one replica. Its inputs are messages and ticks, and `ready()` returns the resulting writes,
 * messages and read results. It is synchronous and does no I/O; time and randomness are injected. Every message is
 * handled by `step`.
 *
 * Invariants:
 * - A replica votes for at most one candidate in each term.
 * - A leader only appends to its log. It commits by counting replicas only for entries of its own term, and earlier
 *   entries commit with them.
 * - A message of term T is sent only after T and the vote in T are durable. The driver enforces this.
 * - A voter that has lost entries compares candidates with its lost tail as well as with its current log (rule A2 in
 *   docs/protocol.md).
 */
import {
  applyConfigurationChange,
  type ConfigurationChange,
  listVoters,
  getVoterSets,
  isJoint,
  isVoter,
} from './configuration.ts';
import { encodeFormatLevel, getRequiredFormatLevel } from './format-level.ts';
import { InvariantError, invariant } from './invariant.ts';
import { Leader } from './leader.ts';
import { RaftLog } from './log.ts';
import type {
  Append,
  Heartbeat,
  Message,
  OutgoingMessage,
  PreVote,
  PreVoteReply,
  ReadIndex,
  Snapshot,
  TimeoutNow,
  Vote,
  VoteReply,
} from './message.ts';
import type { ChangeResult, Proposal, ProposeResult, RaftOptions, Ready, TransferResult } from './options.ts';
import { countJointVotes } from './quorum.ts';
import type { ReadRequest } from './read-queue.ts';
import {
  asIndex,
  asTerm,
  type BootId,
  type Configuration,
  type IndexedConfiguration,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type ReplicaId,
  type Term,
} from './types.ts';

type Role =
  | { readonly name: 'follower'; leader: ReplicaId | null }
  | { readonly name: 'pre-candidate' | 'candidate'; readonly votes: Map<ReplicaId, boolean> }
  | { readonly name: 'leader'; readonly leaderState: Leader };

/** The maximum number of consecutive stalls that increase the backoff. */
const maxBackoffStalls = 4;
/** After a split vote, the candidate with the most up-to-date log waits this long for late votes before it retries. */
const splitVoteTicks = 2;

export class Raft {
  readonly #options: RaftOptions;
  readonly #log: RaftLog;
  #term: Term;
  #vote: ReplicaId | null;
  #hasTermOrVoteChanged = false;
  #role: Role = { name: 'follower', leader: null };
  #lostTail: LogPosition | null;
  /** Ticks since the last contact with the leader or, on the leader, since the last quorum check. */
  #electionElapsed = 0;
  /** In ticks. It is randomized on each reset, and includes the backoff after stalls. */
  #electionTimeout = 0;
  /**
   * Set if this replica, as a candidate, received a vote request from a rival in the same term. If `retriesFirst` is
   * true, it outranks all known rivals, and campaigns again when `#electionElapsed` reaches `retryAtTick`.
   */
  #splitVote: { readonly retryAtTick: number; readonly retriesFirst: boolean } | null = null;
  /** The number of times that this replica stepped down because it could not commit (rule G2). */
  #stallCount = 0;
  #commitAtLastStall = asIndex(0);
  /**
   * The index up to which this log is known to match that of the current term's leader. A leader never rewrites its
   * log, so the index stays valid until the term ends, even if this replica changes its role.
   */
  #matchIndex = asIndex(0);
  /** The last durable index that was acknowledged to the leader, and that leader's latest replication session. */
  #acknowledgedIndex = asIndex(0);
  #session = 0;
  /** The highest read index from the current term's leader. It is committed, but may be above `#matchIndex`. */
  #readIndex = asIndex(0);
  #lastEntryTimeMs: number;
  #messages: OutgoingMessage[] = [];
  #readResults: { requestId: string; index: LogIndex | null }[] = [];

  constructor(options: RaftOptions) {
    this.#options = options;
    this.#log = new RaftLog({ ...options.log, decodeConfiguration: options.decodeConfiguration });
    this.#term = options.termAndVote.term;
    this.#vote = options.termAndVote.vote;
    this.#lostTail = options.lostTail;
    if (this.#log.last.term > this.#term) {
      this.#setTermAndVote(this.#log.last.term, null);
    }
    this.#lastEntryTimeMs = options.lastEntryTimeMs;
    this.#resetElectionTimer();
    this.#maybeFinishRecovery();
  }

  get term(): Term {
    return this.#term;
  }
  get role(): Role['name'] {
    return this.#role.name;
  }
  /** The leader of the current term, or null if it is unknown. */
  get leader(): ReplicaId | null {
    if (this.#role.name === 'leader') return this.#options.self;
    return this.#role.name === 'follower' ? this.#role.leader : null;
  }
  get vote(): ReplicaId | null {
    return this.#vote;
  }
  get commit(): LogIndex {
    return this.#log.commit;
  }
  /** The snapshot metadata from which the log starts. The first entry follows it. */
  get base(): LogBase {
    return this.#log.base;
  }
  get last(): LogPosition {
    return this.#log.last;
  }
  get durable(): LogIndex {
    return this.#log.durable;
  }
  /** The configuration in effect: the latest in the log, whether or not it is committed. */
  get configuration(): IndexedConfiguration {
    return this.#log.configuration;
  }
  /** Returns the configuration in effect at `index`, which must be at least min(commit, durable). */
  configurationAsOf(index: LogIndex): IndexedConfiguration {
    return this.#log.configurationAsOf(index);
  }
  /** The highest format level that this replica knows to be committed (rule B4). */
  get formatLevel(): number {
    return this.#log.formatLevels.level;
  }
  /**
   * The highest level of any entry that this log has ever contained. The hard state must record it before such an entry
   * is written.
   */
  get formatLevelWritten(): number {
    return this.#log.formatLevels.highestWritten;
  }
  /** The durable tail that this replica has lost and not yet recovered, or null (rule A2). */
  get lostTail(): LogPosition | null {
    return this.#lostTail;
  }
  get progress(): Leader['progress'] | null {
    return this.#role.name === 'leader' ? this.#role.leaderState.progress : null;
  }
  /** The target of the leadership transfer in progress, or null. */
  get transferTarget(): ReplicaId | null {
    return this.#role.name === 'leader' ? this.#role.leaderState.transferTarget : null;
  }
  termAt(index: LogIndex): Term | undefined {
    return this.#log.termAt(index);
  }

  /** Advances the logical clock by one tick. Missed ticks are not replayed (rule G1). */
  tick(): void {
    this.#electionElapsed += 1;
    if (this.#role.name === 'leader') {
      this.#role.leaderState.tick();
      if (this.#role.leaderState.stalledTicks >= this.#maxStalledTicks) return this.#stepDownStalled();
      if (this.#electionElapsed < this.#options.minElectionTicks) return;
      this.#electionElapsed = 0;
      if (!this.#role.leaderState.checkQuorum()) this.#becomeFollower(this.#term, null);
      return;
    }
    const retryAtTick = this.#splitVote?.retriesFirst === true ? this.#splitVote.retryAtTick : this.#electionTimeout;
    if (this.#electionElapsed >= Math.min(retryAtTick, this.#electionTimeout)) this.campaign();
    else if (this.#role.name === 'pre-candidate') this.#resendPreVotes(this.#role.votes);
  }

  /**
   * Resends pre-vote requests. A request may have been lost (paper 5.1), or may have arrived just before the voter's
   * leader timed out.
   */
  #resendPreVotes(replies: ReadonlyMap<ReplicaId, boolean>): void {
    this.#broadcastVoteRequest({ type: 'pre-vote' }, (voter) => replies.get(voter) !== true);
  }

  /**
   * The number of ticks without progress after which the leader steps down. It is two election timeouts, extended after
   * each consecutive stall because large entries may need longer.
   */
  get #maxStalledTicks(): number {
    return 2 * this.#options.maxElectionTicks * (1 + this.#consecutiveStallCount);
  }

  /** The number of stalls since the commit index last advanced. */
  get #consecutiveStallCount(): number {
    return this.#log.commit === this.#commitAtLastStall ? this.#stallCount : 0;
  }

  /**
   * Steps down even though followers reply to heartbeats. Either nothing commits, perhaps because appends from this
   * replica are being lost, or this replica's disk is too slow to accept more entries. Another replica should lead, so
   * this one backs off before it campaigns again (rule G2).
   */
  #stepDownStalled(): void {
    this.#stallCount = Math.min(maxBackoffStalls, this.#consecutiveStallCount + 1);
    this.#commitAtLastStall = this.#log.commit;
    this.#becomeFollower(this.#term, null);
  }

  /** Starts a pre-vote if this replica is eligible to lead. Does nothing on a leader, which would depose itself. */
  campaign(): void {
    if (this.#role.name === 'leader') return;
    this.#resetElectionTimer();
    if (!this.#canLead) {
      this.#role = { name: 'follower', leader: null };
      return;
    }
    this.#role = { name: 'pre-candidate', votes: new Map([[this.#options.self, true]]) };
    this.#broadcastVoteRequest({ type: 'pre-vote' });
    this.#countVotes();
  }

  /**
   * A voter can lead unless it has lost durable entries, on which other replicas rely (rule A2). A replica whose
   * removal is not yet committed can also lead, because it may be the only one that has all committed entries (thesis
   * 4.2.2).
   */
  get #canLead(): boolean {
    const { self } = this.#options;
    const committed = this.#log.configurationAsOf(this.#log.commit).configuration;
    return this.#lostTail === null && (isVoter(this.configuration.configuration, self) || isVoter(committed, self));
  }

  /** Starts a leadership transfer to `target` (thesis 3.10). */
  transfer(target: ReplicaId): TransferResult {
    return this.#role.name === 'leader' ? this.#role.leaderState.transfer(target) : 'not-leader';
  }

  /** Appends the proposals if this replica is the leader and its backlog is not full. */
  propose(proposals: readonly Proposal[]): ProposeResult {
    if (this.#role.name !== 'leader') return 'not-leader';
    if (this.transferTarget !== null) return 'busy';
    const { maxUncommittedBytes, maxUnsyncedBytes } = this.#options;
    if (this.#log.hasBytesAbove(this.#log.commit, maxUncommittedBytes)) return 'busy';
    if (this.#log.hasBytesAbove(this.#log.durable, maxUnsyncedBytes)) return 'busy';
    this.#appendAsLeader(proposals);
    this.#role.leaderState.replicate();
    return 'appended';
  }

  #createProposal(kind: Proposal['kind'], payload: Uint8Array): Proposal {
    return { kind, payload, payloadHash: this.#options.hashPayload(payload) };
  }

  /**
   * Starts a membership change if this replica is the leader and no other change is in progress. The change completes
   * automatically, even under a new leader (rule G4). `expectedIndex` is the index of the configuration on which the
   * change is based. If two changes are concurrent, one therefore fails with `stale`.
   */
  changeConfiguration(change: ConfigurationChange, expectedIndex: LogIndex): ChangeResult {
    if (this.#role.name !== 'leader') return { outcome: 'not-leader' };
    const { index, configuration } = this.configuration;
    // Until the first commit of this term, a change by another leader may exist that is not in this log (thesis 4.1,
    // and its 2015 erratum).
    const isCommitted = index <= this.#log.commit && this.#log.termAt(this.#log.commit) === this.#term;
    const isStable = !isJoint(configuration) && this.#role.leaderState.transferTarget === null;
    // No member may join while the format level is being raised, because its supported levels were not checked for the
    // raise.
    if (!isCommitted || !isStable || this.#log.formatLevels.hasPendingRaise) return { outcome: 'busy' };
    if (expectedIndex !== index) return { outcome: 'stale' };
    const next = applyConfigurationChange(configuration, change, this.#options.maxMembers);
    if (typeof next === 'string') return { outcome: 'refused', reason: next };
    this.#appendConfiguration(this.#role.leaderState, next);
    return { outcome: 'appended', index: this.#log.last.index };
  }

  /**
   * Raises the format level if this replica is the leader and no other change is in progress. The caller must ensure
   * that every member of the current configuration has announced support for the new level (rule B4).
   */
  raiseFormatLevel(level: number): ProposeResult {
    if (this.#role.name !== 'leader') return 'not-leader';
    const { index, configuration } = this.configuration;
    const isStable = index <= this.#log.commit && !isJoint(configuration) && this.transferTarget === null;
    if (!isStable || this.#log.formatLevels.hasPendingRaise) return 'busy';
    invariant(level > this.formatLevel, `new format level ${level} must be higher than ${this.formatLevel}`);
    this.#appendAsLeader([this.#createProposal('format-level', encodeFormatLevel(level))]);
    this.#role.leaderState.replicate();
    return 'appended';
  }

  /** Records a format level that the cluster has committed, according to another replica. Never lowers the level. */
  adoptFormatLevel(level: number): void {
    this.#log.formatLevels.adopt(level);
  }

  /** Moves the base of the log. Call it after applying the trim entry that contains `base` (rule E1). */
  trimTo(base: LogBase): void {
    this.#log.trimTo(base);
  }

  #appendConfiguration(leaderState: Leader, configuration: Configuration): void {
    const payload = this.#options.encodeConfiguration(configuration, this.configuration.index);
    this.#appendAsLeader([this.#createProposal('configuration', payload)]);
    leaderState.onConfigurationChange();
    leaderState.replicate();
  }

  /**
   * Advances any membership change, flushes the leader's pending messages, and steps down once this replica's removal
   * is committed.
   */
  #flushLeader(leaderState: Leader): void {
    const next = leaderState.transferTarget === null ? leaderState.nextConfiguration() : null;
    if (next !== null) this.#appendConfiguration(leaderState, next);
    leaderState.flush();
    const { index, configuration } = this.configuration;
    if (index > this.#log.commit || isVoter(configuration, this.#options.self)) return;
    leaderState.nominateSuccessor();
    this.#becomeFollower(this.#term, null);
  }

  #appendAsLeader(proposals: readonly Proposal[]): void {
    let previous = this.#log.last;
    const entries = proposals.map((proposal) => {
      invariant(
        proposal.kind === 'format-level' || getRequiredFormatLevel(proposal) <= this.formatLevel,
        `cannot append a ${proposal.kind} entry at format level ${this.formatLevel}`,
      );
      this.#lastEntryTimeMs = Math.max(this.#lastEntryTimeMs, this.#options.nowMs());
      const unhashed = {
        index: asIndex(previous.index + 1),
        term: this.#term,
        kind: proposal.kind,
        timeMs: this.#lastEntryTimeMs,
        previousHash: previous.hash,
        payloadHash: proposal.payloadHash,
        payload: proposal.payload,
      };
      const entry = { ...unhashed, hash: this.#options.hashHeader(unhashed) };
      previous = entry;
      return entry;
    });
    this.#log.append(entries);
    if (this.#role.name !== 'leader') return;
    const shouldNotifyAll = proposals.some(({ senders }) => senders === undefined);
    this.#role.leaderState.markAwaitingCommit(
      shouldNotifyAll ? null : new Set(proposals.flatMap(({ senders = [] }) => senders)),
    );
  }

  /** Requests a read index. A later `ready()` returns the result. */
  readIndex(requestId: string): void {
    const { leader } = this;
    if (this.#role.name === 'leader') this.#role.leaderState.enqueueRead(requestId, this.#options.self);
    else if (leader === null) this.#readResults.push({ requestId, index: null });
    else this.#send({ ...this.#createEnvelope(leader), type: 'read-index', requestId });
  }

  /** Reports that, as of write `sequence`, the log is on disk up to `index` and the hard state records that tail. */
  onLogDurable(index: LogIndex, sequence: number): void {
    this.#log.markDurable(index, sequence);
    if (this.#role.name === 'leader') this.#role.leaderState.advanceCommit();
    this.#acknowledge(false);
    this.#maybeFinishRecovery();
  }

  /** Reports that the connection to `peer` has broken. */
  reportUnreachable(peer: ReplicaId): void {
    if (this.#role.name === 'leader') this.#role.leaderState.reportUnreachable(peer);
  }

  /**
   * Reports that `peer` has received a further part of its oldest unacknowledged append. This postpones the step-down
   * of a leader whose entries take long to transmit (rule G2).
   */
  reportBytesConfirmed(peer: ReplicaId): void {
    if (this.#role.name === 'leader') this.#role.leaderState.reportBytesConfirmed(peer);
  }

  step(message: Message): void {
    invariant(message.to === this.#options.self, `a message for ${message.to} was delivered to ${this.#options.self}`);
    if (message.term > this.#term) {
      const isVoteRequest = message.type === 'pre-vote' || (message.type === 'vote' && !message.transfer);
      if (isVoteRequest && this.#hasActiveLeader()) return;
      const isFromLeader = message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot';
      this.#becomeFollower(message.term, isFromLeader ? message.from : null);
    }
    if (message.term < this.#term) {
      this.#rejectStaleTerm(message);
      return;
    }
    switch (message.type) {
      case 'pre-vote':
        return this.#onPreVote(message);
      case 'pre-vote-reply':
        return this.#onPreVoteReply(message);
      case 'vote':
        return this.#onVote(message);
      case 'vote-reply':
        return this.#onVoteReply(message);
      case 'append':
        return this.#onAppend(message);
      case 'heartbeat':
        return this.#onHeartbeat(message);
      case 'snapshot':
        return this.#onSnapshot(message);
      case 'append-reply':
        if (this.#role.name === 'leader') this.#role.leaderState.onAppendReply(message);
        return;
      case 'heartbeat-reply':
        if (this.#role.name === 'leader') this.#role.leaderState.onHeartbeatReply(message);
        return;
      case 'timeout-now':
        return this.#onTimeoutNow(message);
      case 'read-index':
        return this.#onReadIndex(message);
      case 'read-index-reply':
        // The reader waits for the entry at this index, so commit it now instead of at the next heartbeat.
        this.#readIndex = asIndex(Math.max(message.index ?? 0, this.#readIndex));
        this.#advanceFollowerCommit(this.#readIndex);
        this.#readResults.push({ requestId: message.requestId, index: message.index });
    }
  }

  /**
   * Replies to a message from an older term with the current term. Otherwise the sender could stay in its term forever.
   * The reply to a deposed leader has no session and no round, so it confirms nothing.
   */
  #rejectStaleTerm(message: Message): void {
    const envelope = this.#createEnvelope(message.from);
    if (message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot') {
      this.#send({ ...envelope, type: 'heartbeat-reply', session: 0, round: 0 });
    } else if (message.type === 'pre-vote') {
      this.#send({ ...envelope, type: 'pre-vote-reply', granted: false, campaignTerm: asTerm(message.term + 1) });
    } else if (message.type === 'vote') {
      this.#send({ ...envelope, type: 'vote-reply', granted: false });
    } else if (message.type === 'read-index') {
      this.#respondToRead(message, null);
    } else if (message.type === 'read-index-reply') {
      // Fail the read so that the reader retries, instead of waiting for its deadline.
      this.#readResults.push({ requestId: message.requestId, index: null });
    }
  }

  /**
   * Returns whether this replica is the leader, or has heard from the leader within the minimum election timeout. If
   * so, it grants no votes (thesis 4.2.3).
   */
  #hasActiveLeader(): boolean {
    return this.leader !== null && this.#electionElapsed < this.#options.minElectionTicks;
  }

  /**
   * Returns the position with which a candidate's log is compared: the last entry or the lost tail, whichever is more
   * up to date (rule A2). The log can pass the lost tail during recovery, which ends only once the log is synced.
   */
  #getTailForVoting(): LogPosition {
    const { last } = this.#log;
    return this.#lostTail === null || RaftLog.isUpToDate(last, this.#lostTail) ? last : this.#lostTail;
  }

  #onPreVote(message: PreVote): void {
    const granted =
      !this.#hasActiveLeader() &&
      RaftLog.isUpToDate({ term: message.lastTerm, index: message.lastIndex }, this.#getTailForVoting());
    this.#send({
      ...this.#createEnvelope(message.from),
      type: 'pre-vote-reply',
      granted,
      campaignTerm: asTerm(message.term + 1),
    });
  }

  #onPreVoteReply(message: PreVoteReply): void {
    if (this.#role.name !== 'pre-candidate' || message.campaignTerm !== this.#term + 1) return;
    this.#role.votes.set(message.from, message.granted);
    this.#countVotes();
  }

  #onVote(message: Vote): void {
    if (this.#role.name === 'candidate') this.#onRivalCandidate(message);
    const canVote = this.#vote === null ? this.leader === null : this.#vote === message.from;
    const granted =
      canVote && RaftLog.isUpToDate({ term: message.lastTerm, index: message.lastIndex }, this.#getTailForVoting());
    if (granted) {
      this.#setTermAndVote(this.#term, message.from);
      this.#role = { name: 'follower', leader: null };
      this.#resetElectionTimer();
    }
    this.#send({ ...this.#createEnvelope(message.from), type: 'vote-reply', granted });
  }

  /**
   * Handles a competing candidate in the same term, which may split the vote. Of the known candidates, the one with the
   * most up-to-date log retries early, with ties broken by replica ID. No other timeout changes, so a candidate that
   * cannot win delays no other replica, and a replica that stalled as leader keeps its backoff (rule G2).
   */
  #onRivalCandidate({ from, lastTerm, lastIndex }: Vote): void {
    if (this.#consecutiveStallCount > 0) return;
    const localTail = this.#log.last;
    const rivalTail = { term: lastTerm, index: lastIndex };
    const isAhead =
      RaftLog.isUpToDate(localTail, rivalTail) &&
      (!RaftLog.isUpToDate(rivalTail, localTail) || this.#options.self > from);
    const { retryAtTick = this.#electionElapsed + splitVoteTicks, retriesFirst = true } = this.#splitVote ?? {};
    this.#splitVote = { retryAtTick, retriesFirst: retriesFirst && isAhead };
  }

  /**
   * Campaigns immediately, but only if this log ends exactly at the leader's last index. With a shorter log, this
   * replica would lose the election and depose the leader for nothing. A longer log means that the message is stale,
   * because the leader has since sent more entries (thesis 3.10, rule G2).
   */
  #onTimeoutNow(message: TimeoutNow): void {
    if (this.leader !== message.from || !this.#canLead) return;
    const { last, durable } = this.#log;
    const isCaughtUp = [this.#matchIndex, durable, last.index].every((index) => index === message.lastIndex);
    if (isCaughtUp) this.#becomeCandidate({ transfer: true });
  }

  #onVoteReply(message: VoteReply): void {
    if (this.#role.name !== 'candidate') return;
    this.#role.votes.set(message.from, message.granted);
    this.#countVotes();
  }

  #countVotes(): void {
    if (this.#role.name !== 'pre-candidate' && this.#role.name !== 'candidate') return;
    switch (countJointVotes(getVoterSets(this.configuration.configuration), this.#role.votes)) {
      case 'pending':
        return;
      case 'lost':
        this.#role = { name: 'follower', leader: null };
        return;
      case 'won':
        if (this.#role.name === 'pre-candidate') this.#becomeCandidate({ transfer: false });
        else this.#becomeLeader();
    }
  }

  #becomeCandidate({ transfer }: { readonly transfer: boolean }): void {
    this.#setTermAndVote(asTerm(this.#term + 1), this.#options.self);
    this.#resetElectionTimer();
    this.#role = { name: 'candidate', votes: new Map([[this.#options.self, true]]) };
    this.#broadcastVoteRequest({ type: 'vote', transfer });
    this.#countVotes();
  }

  #broadcastVoteRequest(
    request: Pick<PreVote, 'type'> | Pick<Vote, 'type' | 'transfer'>,
    shouldSendTo: (voter: ReplicaId) => boolean = () => true,
  ): void {
    const { index: lastIndex, term: lastTerm } = this.#log.last;
    for (const voter of listVoters(this.configuration.configuration)) {
      if (voter !== this.#options.self && shouldSendTo(voter))
        this.#send({ ...this.#createEnvelope(voter), ...request, lastIndex, lastTerm });
    }
  }

  #becomeLeader(): void {
    this.#electionElapsed = 0;
    const leaderState = new Leader({
      ...this.#options,
      term: this.#term,
      log: this.#log,
      maxDepartingHeartbeats: 4 * this.#options.maxElectionTicks,
      send: (message) => this.#send(message),
      respondToRead: (read, index) => this.#respondToRead(read, index),
    });
    this.#role = { name: 'leader', leaderState };
    // Entries from earlier terms cannot be committed by counting replicas, so they commit with this no-op (thesis
    // 3.6.2).
    this.#appendAsLeader([this.#createProposal('noop', new Uint8Array(0))]);
    leaderState.replicate();
  }

  #becomeFollower(term: Term, leader: ReplicaId | null): void {
    const leaderState = this.#role.name === 'leader' ? this.#role.leaderState : null;
    if (term > this.#term) this.#setTermAndVote(term, null);
    this.#role = { name: 'follower', leader };
    this.#resetElectionTimer();
    leaderState?.failPendingReads();
  }

  #respondToRead(read: ReadRequest, index: LogIndex | null): void {
    if (read.from === this.#options.self) this.#readResults.push({ requestId: read.requestId, index });
    else this.#send({ ...this.#createEnvelope(read.from), type: 'read-index-reply', requestId: read.requestId, index });
  }

  #onReadIndex(message: ReadIndex): void {
    if (this.#role.name === 'leader') this.#role.leaderState.enqueueRead(message.requestId, message.from);
    else this.#respondToRead(message, null);
  }

  /** Follows the sender, which is the leader of the current term, and restarts the election timer. */
  #recordLeaderContact(message: Append | Heartbeat | Snapshot): void {
    if (this.#role.name === 'leader')
      throw new InvariantError(`two leaders in term ${this.#term}: ${this.#options.self} and ${message.from}`);
    const knownLeader = this.#role.name === 'follower' ? this.#role.leader : null;
    invariant(
      knownLeader === null || knownLeader === message.from,
      `two leaders in term ${this.#term}: ${knownLeader} and ${message.from}`,
    );
    if (knownLeader === null) {
      this.#role = { name: 'follower', leader: message.from };
      this.#resetElectionTimer();
    } else this.#electionElapsed = 0;
    this.#session = Math.max(this.#session, message.session);
  }

  #onAppend(message: Append): void {
    this.#recordLeaderContact(message);
    const matched = this.#log.tryAppend(message.previousIndex, message.previousTerm, message.entries);
    const envelope = this.#createEnvelope(message.from);
    if (matched === null) {
      const hintIndex = this.#log.lastIndexWithTermAtMost(
        asIndex(Math.min(message.previousIndex, this.#log.last.index)),
        message.previousTerm,
      );
      const hintTerm = this.#log.termAt(hintIndex) ?? asTerm(0);
      const result = { accepted: false, rejected: message.previousIndex, hintIndex, hintTerm } as const;
      this.#send({ ...envelope, type: 'append-reply', session: message.session, result });
      return;
    }
    const newest = message.entries.at(-1);
    if (newest !== undefined) this.#lastEntryTimeMs = Math.max(this.#lastEntryTimeMs, newest.timeMs);
    this.#matchIndex = asIndex(Math.max(matched, this.#matchIndex));
    this.#advanceFollowerCommit(message.commit);
    this.#acknowledge(true);
  }

  /** Accepts a snapshot even if its configuration omits this replica, because it may predate a new member. */
  #onSnapshot(message: Snapshot): void {
    this.#recordLeaderContact(message);
    const { base } = message;
    const { index, term } = base.position;
    if (index > this.#log.commit && this.#log.termAt(index) !== term) {
      this.#log.installSnapshot(base);
      this.#lastEntryTimeMs = Math.max(this.#lastEntryTimeMs, base.timeMs);
    }
    // The base is committed, so this log now matches the leader's up to that index.
    this.#matchIndex = asIndex(Math.max(index, this.#matchIndex));
    this.#advanceFollowerCommit(index);
    this.#acknowledge(true);
  }

  #onHeartbeat(message: Heartbeat): void {
    this.#recordLeaderContact(message);
    this.#advanceFollowerCommit(message.commit);
    if (message.isNotice === true) return;
    this.#send({
      ...this.#createEnvelope(message.from),
      type: 'heartbeat-reply',
      session: message.session,
      round: message.round,
    });
  }

  /** Adopts the leader's commit index, but only as far as this log is known to match the leader's. */
  #advanceFollowerCommit(commit: LogIndex): void {
    const index = Math.min(Math.max(commit, this.#readIndex), this.#matchIndex);
    if (index > this.#log.commit) this.#log.commitTo(asIndex(index));
  }

  /**
   * Reports to the leader how much of its log is durable on this replica. An append is acknowledged only once its
   * entries are durable (rule C7). If `isReplyExpected` is set and all matched entries are durable, replies even if the
   * index has not advanced.
   */
  #acknowledge(isReplyExpected: boolean): void {
    if (this.#role.name !== 'follower' || this.#role.leader === null) return;
    const match = asIndex(Math.min(this.#matchIndex, this.#log.durable));
    if (match <= this.#acknowledgedIndex && !(isReplyExpected && match === this.#matchIndex)) return;
    this.#acknowledgedIndex = match;
    const result = { accepted: true, match } as const;
    this.#send({ ...this.#createEnvelope(this.#role.leader), type: 'append-reply', session: this.#session, result });
    this.#maybeFinishRecovery();
  }

  /**
   * Ends recovery once the durable log is at least as up to date as the lost tail, or matches the leader's log up to
   * the index of the lost tail (rule A2).
   */
  #maybeFinishRecovery(): void {
    if (this.#lostTail === null) return;
    const { durable } = this.#log;
    const durableTail = { index: durable, term: this.#log.termAt(durable) ?? asTerm(0) };
    const matched = Math.min(this.#matchIndex, durable);
    if (RaftLog.isUpToDate(durableTail, this.#lostTail) || matched >= this.#lostTail.index) this.#lostTail = null;
  }

  #setTermAndVote(term: Term, vote: ReplicaId | null): void {
    if (term === this.#term && vote === this.#vote) return;
    invariant(term > this.#term || this.#vote === null, 'a vote must not change within a term');
    invariant(term >= this.#term, 'the term must not decrease');
    if (term > this.#term) {
      this.#matchIndex = asIndex(0);
      this.#acknowledgedIndex = asIndex(0);
      this.#session = 0;
      this.#readIndex = asIndex(0);
    }
    this.#term = term;
    this.#vote = vote;
    this.#hasTermOrVoteChanged = true;
  }

  #resetElectionTimer(): void {
    const { minElectionTicks, maxElectionTicks, randomBelow } = this.#options;
    this.#electionElapsed = 0;
    this.#splitVote = null;
    const backoffTicks = maxElectionTicks * this.#consecutiveStallCount;
    this.#electionTimeout = minElectionTicks + randomBelow(maxElectionTicks - minElectionTicks + 1) + backoffTicks;
  }

  #createEnvelope(to: ReplicaId): { from: ReplicaId; to: ReplicaId; term: Term; boot: BootId } {
    return { from: this.#options.self, to, term: this.#term, boot: this.#options.boot };
  }

  #send(message: OutgoingMessage): void {
    this.#messages.push(message);
  }

  /** Returns the work that has accumulated since the last call. */
  ready(): Ready {
    if (this.#role.name === 'leader') this.#flushLeader(this.#role.leaderState);
    const ready: Ready = {
      termAndVote: this.#hasTermOrVoteChanged ? { term: this.#term, vote: this.#vote } : null,
      writes: this.#log.takeWrites(),
      messages: this.#messages,
      reads: this.#readResults,
    };
    this.#hasTermOrVoteChanged = false;
    this.#messages = [];
    this.#readResults = [];
    return ready;
  }
}
