/**
 * The five safety properties in figure 3 of the Raft paper, each as a separate checker. They follow the paper's wording
 * and, unlike invariant-checker.ts, do not rely on the hash chain: whole logs are compared entry by entry, by term and
 * content.
 */
import type { Entry, ReplicaId, Term } from '../../src/raft/types.ts';
import { formatEntries, formatPosition } from './format.ts';
import { filterAppendWrites, type TestReplica, formatPayload } from './test-replica.ts';
import { assertInvariant, type Effects, type Checker } from './checker.ts';

/** `checkCount` counts the cases in which the property could have been violated. If it is 0, the run proves nothing. */
export interface SafetyProperty extends Checker {
  readonly checkCount: number;
}

export const isSameEntry = (left: Entry | undefined, right: Entry | undefined): boolean =>
  left !== undefined &&
  right !== undefined &&
  (left === right || (left.term === right.term && formatPayload(left) === formatPayload(right)));

export const isPrefix = (prefix: readonly Entry[], entries: readonly Entry[]): boolean =>
  prefix.every((entry, offset) => isSameEntry(entry, entries[offset]));

export const isLeader = (replica: TestReplica): boolean => replica.isRunning && replica.raft.role === 'leader';

/** At most one leader can be elected in a given term. */
export class ElectionSafety implements SafetyProperty {
  checkCount = 0;
  readonly #leaderByTerm = new Map<Term, ReplicaId>();

  check(replica: TestReplica): void {
    if (!isLeader(replica)) return;
    const { term } = replica.raft;
    const knownLeader = this.#leaderByTerm.get(term);
    if (knownLeader === undefined) this.checkCount += 1;
    assertInvariant(
      knownLeader === undefined || knownLeader === replica.id,
      () => `${knownLeader} and ${replica.id} both lead term ${term}`,
    );
    this.#leaderByTerm.set(term, replica.id);
  }
}

/** A leader never overwrites or deletes entries in its log. It only appends. */
export class LeaderAppendOnly implements SafetyProperty {
  checkCount = 0;
  readonly #logByLeader = new Map<ReplicaId, { readonly term: Term; readonly entries: readonly Entry[] }>();

  check(replica: TestReplica, { writes }: Effects): void {
    const before = this.#logByLeader.get(replica.id);
    this.#logByLeader.delete(replica.id);
    if (!isLeader(replica)) return;
    const { term } = replica.raft;
    this.#logByLeader.set(replica.id, { term, entries: [...replica.entries] });
    if (before?.term !== term) return;
    this.checkCount += writes.length;
    assertInvariant(
      isPrefix(before.entries, replica.entries) &&
        filterAppendWrites(writes).every(({ truncateFrom }) => truncateFrom === null),
      () => `leader ${replica.id} had ${formatEntries(before.entries)}, now ${formatEntries(replica.entries)}`,
    );
  }

  onCrash(replica: TestReplica): void {
    this.#logByLeader.delete(replica.id);
  }
}

/**
 * If two logs contain an entry with the same index and term, they are identical up to that entry. Checked in memory and
 * on disk.
 */
export class LogMatching implements SafetyProperty {
  checkCount = 0;
  readonly #replicas: readonly TestReplica[];

  constructor(replicas: readonly TestReplica[]) {
    this.#replicas = replicas;
  }

  check(replica: TestReplica): void {
    for (const other of this.#replicas) {
      if (other === replica) continue;
      this.#compare(replica.entries, other.isRunning ? other.entries : other.disk.entries);
      this.#compare(replica.disk.entries, other.disk.entries);
    }
  }

  #compare(left: readonly Entry[], right: readonly Entry[]): void {
    const lastCommonOffset = left.findLastIndex((entry) => entry.term === right[entry.index - 1]?.term);
    if (lastCommonOffset < 0) return;
    this.checkCount += 1;
    assertInvariant(
      isPrefix(left.slice(0, lastCommonOffset + 1), right),
      () =>
        `${formatEntries(left)} and ${formatEntries(right)} share a term at ${lastCommonOffset + 1}, but differ up to that index`,
    );
  }
}

/** An entry that is committed in a given term is present in the logs of the leaders of all later terms. */
export class LeaderCompleteness implements SafetyProperty {
  checkCount = 0;
  readonly #replicas: readonly TestReplica[];
  readonly #committed: { readonly entry: Entry; readonly inTerm: Term }[] = [];

  constructor(replicas: readonly TestReplica[]) {
    this.#replicas = replicas;
  }

  check(replica: TestReplica): void {
    // Only leaders decide what is committed.
    if (isLeader(replica)) {
      const { commit, term } = replica.raft;
      for (const entry of replica.entries.slice(this.#committed.length, commit))
        this.#committed.push({ entry, inTerm: term });
    }
    for (const leader of this.#replicas) if (isLeader(leader)) this.#checkLeader(leader);
  }

  #checkLeader(leader: TestReplica): void {
    const { term } = leader.raft;
    this.#committed.forEach(({ entry, inTerm }, offset) => {
      if (inTerm >= term) return;
      this.checkCount += 1;
      assertInvariant(
        isSameEntry(entry, leader.entries[offset]),
        () => `leader ${leader.id} of term ${term} lacks ${formatPosition(entry)}, committed in ${inTerm}`,
      );
    });
  }
}

/** If a server has applied an entry at a given index, no other server ever applies a different entry at that index. */
export class StateMachineSafety implements SafetyProperty {
  checkCount = 0;
  readonly #appliedEntries: Entry[] = [];
  readonly #appliedIndexByReplica = new Map<ReplicaId, number>();

  check(replica: TestReplica): void {
    const { commit } = replica.raft;
    for (let offset = this.#appliedIndexByReplica.get(replica.id) ?? 0; offset < commit; offset += 1) {
      const entry = replica.entries[offset];
      const firstApplied = this.#appliedEntries[offset];
      if (firstApplied === undefined && entry !== undefined) {
        this.#appliedEntries.push(entry);
        continue;
      }
      this.checkCount += 1;
      assertInvariant(isSameEntry(firstApplied, entry), () => `${replica.id} applies another entry ${offset + 1}`);
    }
    this.#appliedIndexByReplica.set(replica.id, commit);
  }

  /** After a restart, the state machine applies the whole log again. */
  onCrash(replica: TestReplica): void {
    this.#appliedIndexByReplica.delete(replica.id);
  }
}
