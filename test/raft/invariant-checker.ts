/**
 * Checks Raft's guarantees from outside, against a global history that no replica can see:
 * - election safety, log matching, leader completeness and state machine safety (Raft paper, figure 3);
 * - only durable entries are acknowledged, and only entries that a majority holds are committed;
 * - a read covers everything that was committed before it started;
 * - leadership is transferred only to a replica that holds the leader's whole log (thesis 3.10).
 */
import type { Message } from '../../src/raft/message.ts';
import type { Entry, LogIndex, ReplicaId, Term } from '../../src/raft/types.ts';
import { formatMessage } from './format.ts';
import { filterAppendWrites, type TestReplica } from './test-replica.ts';
import { assertInvariant, type Effects, type Checker } from './checker.ts';

/** Event counts, which show that the schedules exercised the protocol. */
export interface Coverage {
  steps: number;
  leaders: number;
  /** Leaders that were elected through a leadership transfer. */
  transfers: number;
  committed: number;
  truncations: number;
  /** Log prefixes that were discarded by a trim entry. */
  trims: number;
  /** Snapshots that replaced a follower's log. */
  installs: number;
  crashes: number;
  /** Restarts at which a disk lost entries, and the number of times that such a replica caught up again. */
  entryLosses: number;
  recovered: number;
  readsConfirmed: number;
  readsRejected: number;
}

export const createCoverage = (): Coverage => ({
  steps: 0,
  leaders: 0,
  transfers: 0,
  committed: 0,
  truncations: 0,
  trims: 0,
  installs: 0,
  crashes: 0,
  entryLosses: 0,
  recovered: 0,
  readsConfirmed: 0,
  readsRejected: 0,
});

interface CommittedEntry {
  readonly hash: string;
  /** The term of the leader that committed the entry. */
  readonly commitTerm: Term;
}

/** The state of a replica at the previous check. */
interface ObservedState {
  role: string;
  term: Term;
  commit: LogIndex;
  isRecovering: boolean;
  transferTarget: ReplicaId | null;
  last: LogIndex;
}

export class InvariantChecker implements Checker {
  readonly #replicas: readonly TestReplica[];
  readonly #coverage: Coverage;
  readonly #lastObserved = new Map<ReplicaId, ObservedState>();
  readonly #leaderByTerm = new Map<Term, string>();
  /**
   * With the hash chain, log matching reduces to one rule: each index and term has a single hash, which covers all
   * earlier entries.
   */
  readonly #hashByPosition = new Map<string, string>();
  /** For each entry hash, a bitmask of the replicas that have ever held it durably. */
  readonly #holdersByHash = new Map<string, number>();
  readonly #committed: CommittedEntry[] = [];
  /** The target, term and last index of each TimeoutNow that was sent. */
  readonly #timeoutNowSent = new Set<string>();
  /** The terms whose election was triggered by TimeoutNow. */
  readonly #transferTerms = new Set<Term>();
  /** For each read, the commit index that its result must cover. */
  readonly #minIndexByRead = new Map<string, number>();

  constructor(replicas: readonly TestReplica[], coverage: Coverage) {
    this.#replicas = replicas;
    this.#coverage = coverage;
  }

  /** Records the entries that are committed now, which the read must observe. */
  onReadStart(name: string): void {
    this.#minIndexByRead.set(name, this.#committed.length);
  }

  /** Discards the last observed state, because a restart may roll back volatile state. */
  onCrash(replica: TestReplica): void {
    this.#recordDurableEntries(replica);
    this.#lastObserved.delete(replica.id);
  }

  /** Throws a Violation if an invariant does not hold after an action on `replica`. */
  check(replica: TestReplica, { writes, messages, reads }: Effects): void {
    for (const write of writes) if ('base' in write) this.#coverage[write.replacesLog ? 'installs' : 'trims'] += 1;
    for (const write of filterAppendWrites(writes)) {
      if (write.truncateFrom !== null) this.#coverage.truncations += 1;
      // A single voter can append in a term that never becomes durable. Those entries are never visible.
      if (this.#replicas.length > 1) for (const entry of write.entries) this.#checkLogMatching(entry);
    }
    this.#recordDurableEntries(replica);
    for (const message of messages) this.#checkSent(replica, message);
    for (const read of reads) this.#checkRead(read.requestId, read.index);
    this.#checkReplica(replica);
  }

  #checkLogMatching({ index, term, hash }: Entry): void {
    const position = `${index}@${term}`;
    const knownHash = this.#hashByPosition.get(position);
    assertInvariant(knownHash === undefined || knownHash === hash, () => `log matching: ${position} is two entries`);
    this.#hashByPosition.set(position, hash);
  }

  /** Records which entries are on the disk of `replica`. The record remains even if the disk later loses them. */
  #recordDurableEntries(replica: TestReplica): void {
    const bit = 1 << this.#replicas.indexOf(replica);
    const { entries } = replica.disk;
    for (let offset = entries.length - 1; offset >= 0; offset -= 1) {
      const entry = entries[offset];
      const holders = this.#holdersByHash.get(entry?.hash ?? '') ?? 0;
      // By the hash chain, if this entry is already recorded for the replica, so are all earlier ones.
      if (entry === undefined || (holders & bit) !== 0) return;
      this.#checkLogMatching(entry);
      this.#holdersByHash.set(entry.hash, holders | bit);
    }
  }

  #checkSent(replica: TestReplica, message: Message): void {
    if (message.type === 'timeout-now' || (message.type === 'vote' && message.transfer))
      this.#checkTransfer(replica, message);
    if (message.type !== 'append-reply' || !message.result.accepted) return;
    const { match } = message.result;
    assertInvariant(
      match <= replica.disk.entries.length,
      () => `${formatMessage(message)} acknowledges an entry that is not durable`,
    );
    assertInvariant(
      match === 0 || replica.disk.entries[match - 1]?.hash === replica.entries[match - 1]?.hash,
      () => `${formatMessage(message)} acknowledges an entry while the disk holds another`,
    );
  }

  #checkTransfer(replica: TestReplica, message: Extract<Message, { type: 'timeout-now' | 'vote' }>): void {
    const { lastIndex } = message;
    if (message.type === 'timeout-now') {
      this.#timeoutNowSent.add(`${message.to} ${message.term} ${lastIndex}`);
      const holders = this.#holdersByHash.get(replica.entries[lastIndex - 1]?.hash ?? '') ?? 0;
      const target = this.#replicas.findIndex(({ id }) => id === message.to);
      assertInvariant(
        lastIndex === replica.entries.length && (holders & (1 << target)) !== 0,
        () => `${formatMessage(message)}: the leader has ${replica.entries.length}, and ${message.to} may not hold it`,
      );
      return;
    }
    this.#transferTerms.add(message.term);
    assertInvariant(
      this.#timeoutNowSent.has(`${replica.id} ${message.term - 1} ${lastIndex}`),
      () => `${formatMessage(message)}: the leader of the previous term sent no matching TimeoutNow`,
    );
  }

  #checkRead(name: string, index: LogIndex | null): void {
    const minIndex = this.#minIndexByRead.get(name);
    if (minIndex === undefined) return;
    if (index === null) {
      this.#coverage.readsRejected += 1;
      return;
    }
    this.#coverage.readsConfirmed += 1;
    assertInvariant(
      index >= minIndex,
      () => `read ${name} was confirmed at ${index}, but ${minIndex} was committed before it began`,
    );
  }

  #checkReplica(replica: TestReplica): void {
    const { raft } = replica;
    const before = this.#lastObserved.get(replica.id);
    const current: ObservedState = {
      role: raft.role,
      term: raft.term,
      commit: raft.commit,
      isRecovering: raft.lostTail !== null,
      transferTarget: raft.transferTarget,
      last: raft.last.index,
    };
    this.#lastObserved.set(replica.id, current);
    assertInvariant(
      raft.commit <= raft.last.index,
      () => `${replica.id}: commit ${raft.commit} is beyond ${raft.last.index}`,
    );
    assertInvariant(
      raft.last.index === replica.entries.length,
      () => `${replica.id}: the last index of the core differs from that of its log`,
    );
    if (before !== undefined) {
      assertInvariant(
        current.term >= before.term,
        () => `${replica.id}: term went back from ${before.term} to ${current.term}`,
      );
      assertInvariant(
        current.commit >= before.commit,
        () => `${replica.id}: commit went back from ${before.commit} to ${current.commit}`,
      );
      assertInvariant(
        current.transferTarget === null ||
          before.transferTarget !== current.transferTarget ||
          before.last === current.last,
        () => `${replica.id} appended entry ${current.last} while transferring leadership to ${current.transferTarget}`,
      );
      if (before.isRecovering && !current.isRecovering) this.#coverage.recovered += 1;
    }
    if (raft.role === 'leader') this.#checkLeader(replica, before?.role !== 'leader' || before.term !== current.term);
    this.#checkCommit(replica, before?.commit ?? 0);
  }

  #checkLeader(replica: TestReplica, isNew: boolean): void {
    const { term } = replica.raft;
    if (isNew) {
      this.#coverage.leaders += 1;
      if (this.#transferTerms.has(term)) this.#coverage.transfers += 1;
      this.#committed.forEach((committed, offset) => this.#checkLeaderCompleteness(replica, offset, committed));
    }
    // A single voter becomes the leader before its term and vote are durable, which is not externally visible.
    if (replica.pendingTermAndVote !== null) return;
    const leaderBoot = `${replica.id}.${replica.bootCount}`;
    const knownLeader = this.#leaderByTerm.get(term);
    assertInvariant(
      knownLeader === undefined || knownLeader === leaderBoot,
      () => `election safety: ${knownLeader} and ${leaderBoot} lead term ${term}`,
    );
    this.#leaderByTerm.set(term, leaderBoot);
  }

  /** An entry that was committed in an earlier term must be present in the log of every leader. */
  #checkLeaderCompleteness(leader: TestReplica, offset: number, committed: CommittedEntry): void {
    if (committed.commitTerm >= leader.raft.term) return;
    assertInvariant(
      leader.entries[offset]?.hash === committed.hash,
      () =>
        `leader completeness: ${leader.id} leads term ${leader.raft.term} without ${offset + 1}, committed in ${committed.commitTerm}`,
    );
  }

  /**
   * State machine safety: all replicas commit the same entry at each index, and a majority must have held it durably.
   */
  #checkCommit(replica: TestReplica, from: number): void {
    const { commit, term } = replica.raft;
    for (let offset = from; offset < commit; offset += 1) {
      const hash = replica.entries[offset]?.hash ?? 'none';
      const existing = this.#committed[offset];
      if (existing !== undefined) {
        assertInvariant(
          existing.hash === hash,
          () => `state machine safety: ${replica.id} commits another entry ${offset + 1}`,
        );
        continue;
      }
      const holders = this.#holdersByHash.get(hash) ?? 0;
      const holderCount = this.#replicas.filter((_, bit) => (holders & (1 << bit)) !== 0).length;
      assertInvariant(
        holderCount * 2 > this.#replicas.length,
        () => `${replica.id} commits ${offset + 1}, which ${holderCount} replicas ever held durably`,
      );
      const committed: CommittedEntry = { hash, commitTerm: term };
      this.#committed.push(committed);
      this.#coverage.committed += 1;
      for (const other of this.#replicas) {
        if (other.isRunning && other.raft.role === 'leader') this.#checkLeaderCompleteness(other, offset, committed);
      }
    }
  }
}
