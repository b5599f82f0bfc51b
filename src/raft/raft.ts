/**
 * The Raft state machine of one replica. Messages and ticks go in; `ready()` says what to write, send and answer. There
 * is no clock, no I/O and no await in it, and random numbers come from outside. Every message goes through `step`
 * (bug e6).
 *
 * Its rules:
 * - A replica votes once in a term.
 * - A leader only appends to its log. It counts copies only for entries of its own term; earlier entries commit with
 *   them.
 * - A message of term T leaves only after T and the vote in T are durable. The driver sees to this.
 * - A voter that lost entries judges candidates by the log that it promised, not by what is left of it (rule A2).
 */
import {
  configurationAfter,
  type ConfigurationChange,
  decidersOf,
  getVoterSets,
  isJoint,
  votes,
} from './configuration.ts';
import { encodeFormatLevel, levelOfEntry } from './format-level.ts';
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
import type {
  ChangeResult,
  Proposal,
  ProposeResult,
  RaftOptions,
  RaiseResult,
  Ready,
  TransferResult,
} from './options.ts';
import { countHalves } from './quorum.ts';
import {
  asIndex,
  asTerm,
  type BootId,
  type Configuration,
  type ConfigurationAt,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type ReplicaId,
  type Term,
} from './types.ts';

type Role =
  | { readonly name: 'follower'; leader: ReplicaId | null }
  | { readonly name: 'pre-candidate' | 'candidate'; readonly votes: Map<ReplicaId, boolean> }
  | { readonly name: 'leader'; readonly leading: Leader };

/** The wait after stalls grows at most this many times. */
const stallsMax = 4;
/** After a split vote, the candidate with the newest log waits this many ticks for late votes, then tries again. */
const splitVoteTicks = 2;

export class Raft {
  readonly #options: RaftOptions;
  readonly #log: RaftLog;
  #term: Term;
  #vote: ReplicaId | null;
  #ballotChanged = false;
  #role: Role = { name: 'follower', leader: null };
  #lostPromise: LogPosition | null;
  /** Ticks since the leader was heard, or since the last check of the quorum as leader. */
  #elapsed = 0;
  #electionTimeout = 0;
  /**
   * Set when this replica was a candidate and met another one in its term. `isFirst`: of the known candidates, this
   * replica is to try again first, once `#elapsed` reaches `again`.
   */
  #splitVote: { readonly again: number; readonly isFirst: boolean } | null = null;
  /** How often this replica stepped down because it could not commit, and its commit index at that time (rule G2). */
  #stalls = 0;
  #stalledAt = asIndex(0);
  /**
   * The index up to which this log is known to equal that of this term's leader. A leader never changes its own log, so
   * this stays true until the term ends, even if this replica changes its role.
   */
  #matched = asIndex(0);
  /** The durable index that the leader was last told, and the newest replication session of that leader. */
  #acknowledged = asIndex(0);
  #session = 0;
  /** The highest index with which this term's leader answered a read: committed, but perhaps above `#matched`. */
  #readIndex = asIndex(0);
  #lastEntryTimeMs: number;
  #messages: OutgoingMessage[] = [];
  #reads: { requestId: string; index: LogIndex | null }[] = [];

  constructor(options: RaftOptions) {
    this.#options = options;
    this.#log = new RaftLog({ ...options.log, configurationIn: options.decodeConfiguration });
    this.#term = options.ballot.term;
    this.#vote = options.ballot.vote;
    this.#lostPromise = options.lostTail;
    if (this.#log.last.term > this.#term) {
      this.#setBallot(this.#log.last.term, null);
    }
    this.#lastEntryTimeMs = options.lastEntryTimeMs;
    this.#resetElection();
    this.#maybeRecovered();
  }

  get term(): Term {
    return this.#term;
  }
  get role(): Role['name'] {
    return this.#role.name;
  }
  /** The leader of this term, as far as this replica knows; otherwise null. */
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
  /** The base: the log begins after it. */
  get base(): LogBase {
    return this.#log.base;
  }
  get last(): LogPosition {
    return this.#log.last;
  }
  get durable(): LogIndex {
    return this.#log.durable;
  }
  /** The configuration in force: the newest in the log, committed or not. */
  get configuration(): ConfigurationAt {
    return this.#log.configuration;
  }
  /** The configuration in force at `index`, which must be at least min(commit, durable). */
  configurationAsOf(index: LogIndex): ConfigurationAt {
    return this.#log.configurationAsOf(index);
  }
  /** The format level in force, as far as this replica knows (rule B4). */
  get formatLevel(): number {
    return this.#log.formatLevels.level;
  }
  /** The highest level of any entry ever in this log. The hard state names it before the disk holds such an entry. */
  get formatLevelWritten(): number {
    return this.#log.formatLevels.written;
  }
  /** The promised end of the log that this replica has lost and not got back yet; otherwise null (rule A2). */
  get lostTail(): LogPosition | null {
    return this.#lostPromise;
  }
  get progress(): Leader['progress'] | null {
    return this.#role.name === 'leader' ? this.#role.leading.progress : null;
  }
  /** While this leader hands over, the replica that is to take over; otherwise null. */
  get transferTarget(): ReplicaId | null {
    return this.#role.name === 'leader' ? this.#role.leading.transferTarget : null;
  }
  termAt(index: LogIndex): Term | undefined {
    return this.#log.termAt(index);
  }

  /** One tick of time has passed. Missed ticks are not made up for (rule G1). */
  tick(): void {
    this.#elapsed += 1;
    if (this.#role.name === 'leader') {
      this.#role.leading.tick();
      if (this.#role.leading.stalledTicks >= this.#stallTicksMax) return this.#stepDownStalled();
      if (this.#elapsed < this.#options.electionTicksMin) return;
      this.#elapsed = 0;
      if (!this.#role.leading.checkQuorum()) this.#becomeFollower(this.#term, null);
      return;
    }
    const again = this.#splitVote?.isFirst === true ? this.#splitVote.again : this.#electionTimeout;
    if (this.#elapsed >= Math.min(again, this.#electionTimeout)) this.campaign();
    else if (this.#role.name === 'pre-candidate') this.#askAgain(this.#role.votes);
  }

  /** Repeats the pre-vote request: it may be lost (paper 5.1), or came shortly before the voter gave its leader up. */
  #askAgain(answers: ReadonlyMap<ReplicaId, boolean>): void {
    this.#broadcastVoteRequest({ type: 'pre-vote' }, (voter) => answers.get(voter) !== true);
  }

  /** Two election timeouts. The time grows with every stall in a row, because large entries may need longer. */
  get #stallTicksMax(): number {
    return 2 * this.#options.electionTicksMax * (1 + this.#stallsNow);
  }

  /** How often in a row this replica has led without being able to commit. */
  get #stallsNow(): number {
    return this.#log.commit === this.#stalledAt ? this.#stalls : 0;
  }

  /**
   * Steps down although followers answer heartbeats. Either nothing commits: perhaps entries are lost only on the way
   * from this replica. Or entries commit, but this replica's disk is too slow to take more. Another replica should
   * lead, so this one waits longer than the others before it campaigns (rule G2, bug l3).
   */
  #stepDownStalled(): void {
    this.#stalls = Math.min(stallsMax, this.#stallsNow + 1);
    this.#stalledAt = this.#log.commit;
    this.#becomeFollower(this.#term, null);
  }

  /** Starts a pre-vote, unless this replica must not lead. Does nothing on a leader (bug l2). */
  campaign(): void {
    if (this.#role.name === 'leader') return;
    this.#resetElection();
    if (!this.#mayLead) {
      this.#role = { name: 'follower', leader: null };
      return;
    }
    this.#role = { name: 'pre-candidate', votes: new Map([[this.#options.self, true]]) };
    this.#broadcastVoteRequest({ type: 'pre-vote' });
    this.#countVotes();
  }

  /**
   * A voter may lead, unless it lost entries that it had promised: others rely on them (rule A2). A replica may also lead
   * while its removal is not committed: perhaps no other one has all entries that were committed before (thesis 4.2.2).
   */
  get #mayLead(): boolean {
    const { self } = this.#options;
    const committed = this.#log.configurationAsOf(this.#log.commit).configuration;
    return this.#lostPromise === null && (votes(this.configuration.configuration, self) || votes(committed, self));
  }

  /** Begins a hand-over to `target` (thesis 3.10). */
  transfer(target: ReplicaId): TransferResult {
    return this.#role.name === 'leader' ? this.#role.leading.transfer(target) : 'not-leader';
  }

  /** Appends proposals if this replica leads and has room. */
  propose(proposals: readonly Proposal[]): ProposeResult {
    if (this.#role.name !== 'leader') return 'not-leader';
    if (this.transferTarget !== null) return 'busy';
    const { uncommittedBytesMax, unsyncedBytesMax } = this.#options;
    if (this.#log.weighsAbove(this.#log.commit, uncommittedBytesMax)) return 'busy';
    if (this.#log.weighsAbove(this.#log.durable, unsyncedBytesMax)) return 'busy';
    this.#appendOwn(proposals);
    this.#role.leading.replicate();
    return 'appended';
  }

  #proposal(kind: Proposal['kind'], payload: Uint8Array): Proposal {
    return { kind, payload, payloadHash: this.#options.payloadHashOf(payload) };
  }

  /**
   * Begins a change of the members, if this replica leads and no change is under way. The change completes by itself,
   * even under another leader (rule G4). `expected` is the index of the configuration that the change is meant for. So
   * when two changes come at once, one of them gets `moved`.
   */
  changeConfiguration(change: ConfigurationChange, expected: LogIndex): ChangeResult {
    if (this.#role.name !== 'leader') return { outcome: 'not-leader' };
    const { index, configuration } = this.configuration;
    // Before this term's first commit there may be an unseen change by another leader (thesis 4.1, the bug of 2015).
    const isCommitted = index <= this.#log.commit && this.#log.termAt(this.#log.commit) === this.#term;
    const isFree = !isJoint(configuration) && this.#role.leading.transferTarget === null;
    // No member joins while the format level is being raised: nobody asked the new member which levels it can read.
    if (!isCommitted || !isFree || this.#log.formatLevels.isPending) return { outcome: 'busy' };
    if (expected !== index) return { outcome: 'moved' };
    const next = configurationAfter(configuration, change, this.#options.membersMax);
    if (typeof next === 'string') return { outcome: 'refused', why: next };
    this.#appendConfiguration(this.#role.leading, next);
    return { outcome: 'appended', index: this.#log.last.index };
  }

  /**
   * Raises the format level, if this replica leads and no other change is under way. The caller makes sure that every
   * member of the configuration in force has announced the new level (rule B4).
   */
  raiseFormatLevel(level: number): RaiseResult {
    if (this.#role.name !== 'leader') return 'not-leader';
    const { index, configuration } = this.configuration;
    const isQuiet = index <= this.#log.commit && !isJoint(configuration) && this.transferTarget === null;
    if (!isQuiet || this.#log.formatLevels.isPending) return 'busy';
    invariant(level > this.formatLevel, `format level ${level} would not raise ${this.formatLevel}`);
    this.#appendOwn([this.#proposal('format-level', encodeFormatLevel(level))]);
    this.#role.leading.replicate();
    return 'appended';
  }

  /** The trim that names `base` was applied: the log begins after `base` from now on (rule E1). */
  trimTo(base: LogBase): void {
    this.#log.trimTo(base);
  }

  #appendConfiguration(leading: Leader, configuration: Configuration): void {
    const payload = this.#options.encodeConfiguration(configuration, this.configuration.index);
    this.#appendOwn([this.#proposal('configuration', payload)]);
    leading.configurationChanged();
    leading.replicate();
  }

  /** Continues a change of the members. Steps down once a committed change has taken this replica's vote away. */
  #endLeadersTurn(leading: Leader): void {
    const next = leading.transferTarget === null ? leading.nextConfiguration() : null;
    if (next !== null) this.#appendConfiguration(leading, next);
    leading.endTurn();
    const { index, configuration } = this.configuration;
    if (index > this.#log.commit || votes(configuration, this.#options.self)) return;
    leading.passOn();
    this.#becomeFollower(this.#term, null);
  }

  #appendOwn(proposals: readonly Proposal[]): void {
    let previous = this.#log.last;
    const entries = proposals.map((proposal) => {
      invariant(
        proposal.kind === 'format-level' || levelOfEntry(proposal) <= this.formatLevel,
        `a ${proposal.kind} entry at format level ${this.formatLevel}`,
      );
      this.#lastEntryTimeMs = Math.max(this.#lastEntryTimeMs, this.#options.nowMs());
      const draft = {
        index: asIndex(previous.index + 1),
        term: this.#term,
        kind: proposal.kind,
        timeMs: this.#lastEntryTimeMs,
        previousHash: previous.hash,
        payloadHash: proposal.payloadHash,
        payload: proposal.payload,
      };
      const entry = { ...draft, hash: this.#options.seal(draft) };
      previous = entry;
      return entry;
    });
    this.#log.append(entries);
    if (this.#role.name !== 'leader') return;
    const isForAll = proposals.some(({ senders }) => senders === undefined);
    this.#role.leading.awaited(isForAll ? null : new Set(proposals.flatMap(({ senders = [] }) => senders)));
  }

  /** Asks for a read index. The answer comes with a later `ready()`. */
  readIndex(requestId: string): void {
    switch (this.#role.name) {
      case 'leader':
        this.#role.leading.read(requestId, this.#options.self);
        return;
      case 'follower':
        if (this.#role.leader !== null) {
          this.#send({ ...this.#envelope(this.#role.leader), type: 'read-index', requestId });
          return;
        }
        this.#reads.push({ requestId, index: null });
        return;
      case 'pre-candidate':
      case 'candidate':
        this.#reads.push({ requestId, index: null });
    }
  }

  /** The disk holds the log up to `index` as of write `sequence`, and the hard state that promises it. */
  logDurable(index: LogIndex, sequence: number): void {
    this.#log.becameDurable(index, sequence);
    if (this.#role.name === 'leader') this.#role.leading.advanceCommit();
    this.#acknowledge(false);
    this.#maybeRecovered();
  }

  /** The connection to `peer` broke. */
  unreachable(peer: ReplicaId): void {
    if (this.#role.name === 'leader') this.#role.leading.unreachable(peer);
  }

  step(message: Message): void {
    invariant(message.to === this.#options.self, `a message for ${message.to} reached ${this.#options.self}`);
    if (message.term > this.#term) {
      const asks = message.type === 'pre-vote' || (message.type === 'vote' && !message.transfer);
      if (asks && this.#hearsLeader()) return;
      const leads = message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot';
      this.#becomeFollower(message.term, leads ? message.from : null);
    }
    if (message.term < this.#term) {
      this.#answerOldTerm(message);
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
        if (this.#role.name === 'leader') this.#role.leading.onAppendReply(message);
        return;
      case 'heartbeat-reply':
        if (this.#role.name === 'leader') this.#role.leading.onHeartbeatReply(message);
        return;
      case 'timeout-now':
        return this.#onTimeoutNow(message);
      case 'read-index':
        return this.#onReadIndex(message);
      case 'read-index-reply':
        // The reader waits for the entry at this index. The next heartbeat would tell of its commit too late.
        this.#readIndex = asIndex(Math.max(message.index ?? 0, this.#readIndex));
        this.#followCommit(this.#readIndex);
        this.#reads.push({ requestId: message.requestId, index: message.index });
    }
  }

  /**
   * Tells the sender of an old term the new one. Otherwise it would stay in the old term for ever (bug l1). The reply
   * to an old leader names no session and no round, so it confirms nothing.
   */
  #answerOldTerm(message: Message): void {
    const envelope = this.#envelope(message.from);
    if (message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot') {
      this.#send({ ...envelope, type: 'heartbeat-reply', session: 0, round: 0 });
    } else if (message.type === 'pre-vote') {
      this.#send({ ...envelope, type: 'pre-vote-reply', granted: false, campaignTerm: asTerm(message.term + 1) });
    } else if (message.type === 'vote') {
      this.#send({ ...envelope, type: 'vote-reply', granted: false });
    } else if (message.type === 'read-index') {
      this.#answerRead(message, null);
    } else if (message.type === 'read-index-reply') {
      // Let the reader ask again, instead of waiting until its deadline (bug r8).
      this.#reads.push({ requestId: message.requestId, index: null });
    }
  }

  /**
   * Whether it leads or heard its leader within the shortest election timeout. Then it gives no votes (thesis 4.2.3).
   */
  #hearsLeader(): boolean {
    return this.leader !== null && this.#elapsed < this.#options.electionTicksMin;
  }

  /**
   * The end of the log by which candidates are judged: the promised one, if this replica lost a part of it (rule A2).
   */
  #voteTail(): LogPosition {
    return this.#lostPromise ?? this.#log.last;
  }

  #onPreVote(message: PreVote): void {
    const granted =
      !this.#hearsLeader() && RaftLog.upToDate({ term: message.lastTerm, index: message.lastIndex }, this.#voteTail());
    this.#send({
      ...this.#envelope(message.from),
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
    if (this.#role.name === 'candidate') this.#meetRival(message);
    const free = this.#vote === null ? this.leader === null : this.#vote === message.from;
    const granted = free && RaftLog.upToDate({ term: message.lastTerm, index: message.lastIndex }, this.#voteTail());
    if (granted) {
      this.#setBallot(this.#term, message.from);
      this.#role = { name: 'follower', leader: null };
      this.#resetElection();
    }
    this.#send({ ...this.#envelope(message.from), type: 'vote-reply', granted });
  }

  /**
   * Another candidate asks for votes in this term, so perhaps neither gets enough. Of the candidates that this replica
   * knows, the one with the newest log tries again soon; among equals, the replica id decides. No other timeout
   * changes. So a candidate that cannot win delays nobody, and a replica that could not commit still lets the others go
   * first (rule G2).
   */
  #meetRival({ from, lastTerm, lastIndex }: Vote): void {
    if (this.#stallsNow > 0) return;
    const own = this.#log.last;
    const rival = { term: lastTerm, index: lastIndex };
    const isAhead = RaftLog.upToDate(own, rival) && (!RaftLog.upToDate(rival, own) || this.#options.self > from);
    const { again = this.#elapsed + splitVoteTicks, isFirst = true } = this.#splitVote ?? {};
    this.#splitVote = { again, isFirst: isFirst && isAhead };
  }

  /**
   * This term's leader hands over. This replica campaigns only if its log ends at the index that the leader named. If
   * its log is shorter, it would lose, and the cluster would have given up its leader for nothing. If its log is
   * longer, the message is late: the leader has sent more entries since (thesis 3.10, rule G2, bug l10).
   */
  #onTimeoutNow(message: TimeoutNow): void {
    if (this.leader !== message.from || !this.#mayLead) return;
    const { last, durable } = this.#log;
    const holds = [this.#matched, durable, last.index].every((index) => index === message.lastIndex);
    if (holds) this.#becomeCandidate({ transfer: true });
  }

  #onVoteReply(message: VoteReply): void {
    if (this.#role.name !== 'candidate') return;
    this.#role.votes.set(message.from, message.granted);
    this.#countVotes();
  }

  #countVotes(): void {
    if (this.#role.name !== 'pre-candidate' && this.#role.name !== 'candidate') return;
    switch (countHalves(getVoterSets(this.configuration.configuration), this.#role.votes)) {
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
    this.#setBallot(asTerm(this.#term + 1), this.#options.self);
    this.#resetElection();
    this.#role = { name: 'candidate', votes: new Map([[this.#options.self, true]]) };
    this.#broadcastVoteRequest({ type: 'vote', transfer });
    this.#countVotes();
  }

  #broadcastVoteRequest(
    request: Pick<PreVote, 'type'> | Pick<Vote, 'type' | 'transfer'>,
    asks: (voter: ReplicaId) => boolean = () => true,
  ): void {
    const { index: lastIndex, term: lastTerm } = this.#log.last;
    for (const voter of decidersOf(this.configuration.configuration)) {
      if (voter !== this.#options.self && asks(voter))
        this.#send({ ...this.#envelope(voter), ...request, lastIndex, lastTerm });
    }
  }

  #becomeLeader(): void {
    const { self, boot, window, appendEntriesMax, appendBytesMax, unsyncedBytesMax } = this.#options;
    const { electionTicksMin, electionTicksMax } = this.#options;
    this.#elapsed = 0;
    const leading = new Leader({
      self,
      boot,
      term: this.#term,
      log: this.#log,
      window,
      appendEntriesMax,
      appendBytesMax,
      unsyncedBytesMax,
      departingHeartbeats: 4 * electionTicksMax,
      electionTicksMin,
      send: (message) => this.#send(message),
      answer: (read, index) => this.#answerRead(read, index),
    });
    this.#role = { name: 'leader', leading };
    // Opens the term: entries of earlier terms are not counted, but commit with this one (thesis 3.6.2, bug e1).
    this.#appendOwn([this.#proposal('noop', new Uint8Array(0))]);
    leading.replicate();
  }

  #becomeFollower(term: Term, leader: ReplicaId | null): void {
    const leading = this.#role.name === 'leader' ? this.#role.leading : null;
    if (term > this.#term) this.#setBallot(term, null);
    this.#role = { name: 'follower', leader };
    this.#resetElection();
    leading?.abandonReads();
  }

  #answerRead(read: { readonly requestId: string; readonly from: ReplicaId }, index: LogIndex | null): void {
    if (read.from === this.#options.self) this.#reads.push({ requestId: read.requestId, index });
    else this.#send({ ...this.#envelope(read.from), type: 'read-index-reply', requestId: read.requestId, index });
  }

  #onReadIndex(message: ReadIndex): void {
    if (this.#role.name === 'leader') this.#role.leading.read(message.requestId, message.from);
    else this.#answerRead(message, null);
  }

  /** A message of this term's leader arrived. */
  #follow(message: Append | Heartbeat | Snapshot): void {
    if (this.#role.name === 'leader')
      throw new InvariantError(`two leaders in term ${this.#term}: ${this.#options.self} and ${message.from}`);
    const known = this.#role.name === 'follower' ? this.#role.leader : null;
    invariant(
      known === null || known === message.from,
      `two leaders in term ${this.#term}: ${known} and ${message.from}`,
    );
    if (known === null) {
      this.#role = { name: 'follower', leader: message.from };
      this.#resetElection();
    } else this.#elapsed = 0;
    this.#session = Math.max(this.#session, message.session);
  }

  #onAppend(message: Append): void {
    this.#follow(message);
    const matched = this.#log.tryAppend(message.previousIndex, message.previousTerm, message.entries);
    const envelope = this.#envelope(message.from);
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
    this.#matched = asIndex(Math.max(matched, this.#matched));
    this.#followCommit(message.commit);
    this.#acknowledge(true);
  }

  /** Also takes a base that does not list this replica: a new member needs what came before it joined (bug m8). */
  #onSnapshot(message: Snapshot): void {
    this.#follow(message);
    const { base } = message;
    const { index, term } = base.position;
    if (index > this.#log.commit && this.#log.termAt(index) !== term) {
      this.#log.install(base);
      this.#lastEntryTimeMs = Math.max(this.#lastEntryTimeMs, base.timeMs);
    }
    // The base is committed, so up to there this log now equals the leader's.
    this.#matched = asIndex(Math.max(index, this.#matched));
    this.#followCommit(index);
    this.#acknowledge(true);
  }

  #onHeartbeat(message: Heartbeat): void {
    this.#follow(message);
    this.#followCommit(message.commit);
    if (message.isNotice === true) return;
    this.#send({
      ...this.#envelope(message.from),
      type: 'heartbeat-reply',
      session: message.session,
      round: message.round,
    });
  }

  /** Follows the leader's commit index, but only as far as this log is known to equal the leader's (bug e15). */
  #followCommit(commit: LogIndex): void {
    const index = Math.min(Math.max(commit, this.#readIndex), this.#matched);
    if (index > this.#log.commit) this.#log.commitTo(asIndex(index));
  }

  /**
   * Tells the leader how much of its log is durable here. An append is acknowledged only when its entries are durable
   * (rule C7, bug e16). `asked`: the leader expects an answer, even if nothing new is durable.
   */
  #acknowledge(asked: boolean): void {
    if (this.#role.name !== 'follower' || this.#role.leader === null) return;
    const match = asIndex(Math.min(this.#matched, this.#log.durable));
    if (match <= this.#acknowledged && !(asked && match === this.#matched)) return;
    this.#acknowledged = match;
    const result = { accepted: true, match } as const;
    this.#send({ ...this.#envelope(this.#role.leader), type: 'append-reply', session: this.#session, result });
    this.#maybeRecovered();
  }

  /**
   * Ends the recovery once this log is as good as the promised one: it is at least as up to date, or it equals the
   * leader's up to the promised index (rule A2).
   */
  #maybeRecovered(): void {
    if (this.#lostPromise === null) return;
    const { durable } = this.#log;
    const verified = { index: durable, term: this.#log.termAt(durable) ?? asTerm(0) };
    const matched = Math.min(this.#matched, durable);
    if (RaftLog.upToDate(verified, this.#lostPromise) || matched >= this.#lostPromise.index) this.#lostPromise = null;
  }

  #setBallot(term: Term, vote: ReplicaId | null): void {
    if (term === this.#term && vote === this.#vote) return;
    invariant(term > this.#term || this.#vote === null, 'a vote is never changed within its term (bug e4)');
    invariant(term >= this.#term, 'the term never goes back');
    if (term > this.#term) {
      this.#matched = asIndex(0);
      this.#acknowledged = asIndex(0);
      this.#session = 0;
      this.#readIndex = asIndex(0);
    }
    this.#term = term;
    this.#vote = vote;
    this.#ballotChanged = true;
  }

  #resetElection(): void {
    const { electionTicksMin, electionTicksMax, randomBelow } = this.#options;
    this.#elapsed = 0;
    this.#splitVote = null;
    const backOff = electionTicksMax * this.#stallsNow;
    this.#electionTimeout = electionTicksMin + randomBelow(electionTicksMax - electionTicksMin + 1) + backOff;
  }

  #envelope(to: ReplicaId): { from: ReplicaId; to: ReplicaId; term: Term; boot: BootId } {
    return { from: this.#options.self, to, term: this.#term, boot: this.#options.boot };
  }

  #send(message: OutgoingMessage): void {
    this.#messages.push(message);
  }

  /** Returns the work that has come up since the last call. */
  ready(): Ready {
    if (this.#role.name === 'leader') this.#endLeadersTurn(this.#role.leading);
    const ready: Ready = {
      ballot: this.#ballotChanged ? { term: this.#term, vote: this.#vote } : null,
      writes: this.#log.takeWrites(),
      messages: this.#messages,
      reads: this.#reads,
    };
    this.#ballotChanged = false;
    this.#messages = [];
    this.#reads = [];
    return ready;
  }
}
