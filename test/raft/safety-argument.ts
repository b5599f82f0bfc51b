/**
 * Checkers for the steps of the safety argument in section 5.4.3 of the Raft paper, and for the statements in 5.4.1
 * that must hold at every point of any schedule.
 */
import { RaftLog } from '../../src/raft/log.ts';
import type { Entry, ReplicaId } from '../../src/raft/types.ts';
import { isPrefix, isLeader, type SafetyProperty, isSameEntry } from './safety-properties.ts';
import { formatEntries, formatPosition } from './format.ts';
import { filterAppendWrites, type TestReplica, getTail } from './test-replica.ts';
import { assertInvariant, type Effects } from './checker.ts';

/** The entries that leaders have committed, in log order. */
class CommittedLog {
  readonly entries: Entry[] = [];

  observe(replica: TestReplica): void {
    if (isLeader(replica)) this.entries.push(...replica.entries.slice(this.entries.length, replica.raft.commit));
  }
}

/** 5.4.1: entries flow in one direction, from leaders to followers. */
export class EntriesFlowOneWay implements SafetyProperty {
  checkCount = 0;

  check(replica: TestReplica, { messages }: Effects): void {
    for (const message of messages) {
      if (message.type !== 'append') continue;
      this.checkCount += 1;
      assertInvariant(
        isLeader(replica) && message.term === replica.raft.term,
        () => `${replica.id} sent entries, but is not the leader`,
      );
    }
  }
}

/**
 * 5.4.1: a log that is at least as up to date as those of a majority holds every committed entry. Unlike in the paper,
 * a disk can lose entries. Such a replica cannot be a candidate, and votes by the last position that it acknowledged,
 * its durable tail (rule A2 in docs/protocol.md).
 */
export class UpToDateIsComplete implements SafetyProperty {
  checkCount = 0;
  readonly #replicas: readonly TestReplica[];
  readonly #committed = new CommittedLog();

  constructor(replicas: readonly TestReplica[]) {
    this.#replicas = replicas;
  }

  check(replica: TestReplica): void {
    this.#committed.observe(replica);
    for (const candidate of this.#replicas)
      if (candidate.isRunning && candidate.raft.lostTail === null) this.#checkCandidate(candidate);
  }

  #checkCandidate(candidate: TestReplica): void {
    const tail = getTail(candidate.entries);
    const potentialVoters = this.#replicas.filter(({ id, disk }) => {
      return (
        id === candidate.id ||
        [disk.durableTail, getTail(disk.entries)].every((other) => RaftLog.isUpToDate(tail, other))
      );
    });
    if (potentialVoters.length * 2 <= this.#replicas.length) return;
    const committed = this.#committed.entries;
    this.checkCount += committed.length;
    assertInvariant(
      isPrefix(committed, candidate.entries),
      () =>
        `${candidate.id} is up to date with ${formatEntries(candidate.entries)}, yet ${formatEntries(committed)} is committed`,
    );
  }
}

/** 5.4.3, step 4: a follower removes an entry only if it conflicts with the leader's. */
export class FollowersRemoveOnlyConflicts implements SafetyProperty {
  checkCount = 0;
  readonly #logByReplica = new Map<ReplicaId, readonly Entry[]>();

  check(replica: TestReplica, { writes }: Effects): void {
    let log = this.#logByReplica.get(replica.id) ?? [];
    for (const { truncateFrom, entries } of filterAppendWrites(writes)) {
      if (truncateFrom !== null) {
        this.checkCount += 1;
        const removed = log[truncateFrom - 1];
        assertInvariant(
          removed !== undefined && removed.index === entries[0]?.index && removed.term !== entries[0].term,
          () => `${replica.id} removes from ${truncateFrom} on without a conflict: ${formatEntries(log)}`,
        );
        log = log.slice(0, truncateFrom - 1);
      }
      log = [...log, ...entries];
    }
    this.#logByReplica.set(replica.id, [...replica.entries]);
  }
}

/** 5.4.3, step 6: if two logs have the same last term, the longer contains the shorter. */
export class SameLastTermIsPrefix implements SafetyProperty {
  checkCount = 0;
  readonly #replicas: readonly TestReplica[];

  constructor(replicas: readonly TestReplica[]) {
    this.#replicas = replicas;
  }

  check(replica: TestReplica): void {
    for (const other of this.#replicas) {
      if (other === replica || getTail(other.entries).term !== getTail(replica.entries).term) continue;
      const [shorter, longer] = [replica.entries, other.entries].toSorted((left, right) => left.length - right.length);
      this.checkCount += shorter?.length ?? 0;
      assertInvariant(
        isPrefix(shorter ?? [], longer ?? []),
        () => `${formatEntries(longer ?? [])} does not hold all of ${formatEntries(shorter ?? [])}`,
      );
    }
  }
}

/** 5.4.3: a server applies only committed entries, and its log matches that of the committing leader up to them. */
export class AppliesWhatIsCommitted implements SafetyProperty {
  checkCount = 0;
  readonly #committed = new CommittedLog();

  check(replica: TestReplica): void {
    this.#committed.observe(replica);
    const { commit } = replica.raft;
    this.checkCount += isLeader(replica) ? 0 : commit;
    replica.entries.slice(0, commit).forEach((entry, offset) => {
      assertInvariant(
        isSameEntry(entry, this.#committed.entries[offset]),
        () => `${replica.id} applies ${formatPosition(entry)}: not committed`,
      );
    });
  }
}
