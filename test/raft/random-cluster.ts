/**
 * A cluster driven by a list of random numbers. Each number selects an action: deliver, drop, duplicate or reorder a
 * message; complete a write; tick; propose; trim; read; transfer leadership; crash; restart, possibly with lost
 * entries; or cut a link. A checker examines the effects of every action.
 */
import * as fc from 'fast-check';
import { asReplicaId, type ReplicaId } from '../../src/raft/types.ts';
import { type Coverage, InvariantChecker } from './invariant-checker.ts';
import { defaultOptions, createDisk, TestReplica, type TestReplicaOptions, type SentMessage } from './test-replica.ts';
import { Violation, type Checker } from './checker.ts';

/**
 * Generates schedules of any length up to twice `meanLength`, so that failures shrink to a few actions. fast-check's
 * bias toward small numbers is disabled, because it would only make some actions more likely.
 */
export const arbitrarySchedule = (meanLength: number): fc.Arbitrary<readonly number[]> =>
  fc.noBias(fc.array(fc.nat({ max: 2 ** 31 - 1 }), { maxLength: 2 * meanLength, size: 'max' }));

/** Beyond this limit, the oldest messages are dropped. */
const maxMessagesInTransit = 40;

export class RandomCluster {
  readonly coverage: Coverage;
  readonly #replicas: readonly TestReplica[];
  readonly #losesEntries: boolean;
  #inTransit: SentMessage[] = [];
  readonly #cutLinks = new Set<string>();
  readonly #checker: Checker;
  #payloadCount = 0;

  /** Checks all of Raft's invariants, unless `createChecker` supplies a different checker. */
  constructor(
    size: number,
    losesEntries: boolean,
    coverage: Coverage,
    createChecker = (replicas: readonly TestReplica[]): Checker => new InvariantChecker(replicas, coverage),
  ) {
    this.coverage = coverage;
    this.#losesEntries = losesEntries;
    const voters = Array.from({ length: size }, (_, index) => asReplicaId(`${index + 1}`));
    // Timeouts vary by replica and attempt, but are the same in every run.
    let draws = 0;
    const options: TestReplicaOptions = {
      ...defaultOptions,
      inflightLimits: { maxMessages: 3, maxBytes: 2 ** 24 },
      maxAppendEntries: 3,
      history: new Map(),
      randomBelow: (bound) => (draws = (draws * 7 + 3) % 101) % bound,
    };
    this.#replicas = voters.map((id) => new TestReplica(id, voters, createDisk({}), options));
    this.#checker = createChecker(this.#replicas);
    for (const replica of this.#replicas) this.#collectOutput(replica);
  }

  /** The last three digits of `choice` select the kind of action. The others, `pick`, select its replica or message. */
  step(choice: number): void {
    this.coverage.steps += 1;
    const kind = choice % 1000;
    const pick = Math.floor(choice / 1000);
    const replica = this.#pickReplica(pick);
    // Most messages arrive in order. Some are reordered, duplicated or dropped.
    if (kind < 330) this.#deliver(0, false);
    else if (kind < 440) this.#deliver(pick, false);
    else if (kind < 455) this.#deliver(pick, true);
    else if (kind < 465) this.#inTransit.splice(pick % Math.max(1, this.#inTransit.length), 1);
    else if (kind < 674) this.#persistRandomReplica(pick);
    else if (kind < 693) this.#trim(pick);
    else if (kind < 700) this.#transfer(pick);
    else if (kind < 840) this.#act(replica, () => replica.tick());
    else if (kind < 900) this.#propose(pick);
    else if (kind < 925) this.#read(replica);
    else if (kind < 930) this.#transfer(pick);
    else if (kind < 932) this.#cutOneWay(replica.id, this.#pickReplica(Math.floor(pick / 8)).id);
    else if (kind < 934) this.#isolate(replica);
    else if (kind < 938) this.#isolate(this.#findLatestLeader() ?? replica);
    else if (kind < 954) this.#cutLinks.clear();
    else if (kind < 994) this.#restartStoppedReplica(pick);
    else this.#crash(replica, pick);
  }

  /**
   * Ends all faults, and requires the cluster to elect a leader and converge on one committed log. That is not
   * guaranteed if disks can lose entries.
   */
  heal(): void {
    this.#cutLinks.clear();
    for (const replica of this.#replicas) if (!replica.isRunning) this.#restart(replica, undefined);
    for (let tick = 0; tick < 400; tick += 1) {
      for (let round = 0; round < 3; round += 1) {
        for (const replica of this.#replicas) this.#persist(replica, 0);
        for (let remaining = this.#inTransit.length; remaining > 0; remaining -= 1) this.#deliver(0, false);
      }
      if (this.#hasConverged()) return;
      for (const replica of this.#replicas) this.#act(replica, () => replica.tick());
    }
    throw new Violation(
      `no convergence: ${this.#replicas.map((replica) => `${replica.id} ${replica.raft.role} t${replica.raft.term}`).join(', ')}`,
    );
  }

  #hasConverged(): boolean {
    const leader = this.#replicas.find((replica) => replica.raft.role === 'leader');
    if (leader === undefined) return false;
    const { commit, last, term } = leader.raft;
    return (
      commit === last.index &&
      leader.raft.termAt(commit) === term &&
      this.#replicas.every((replica) => replica.raft.last.hash === last.hash && replica.raft.commit === commit)
    );
  }

  #pickReplica(pick: number): TestReplica {
    const replica = this.#replicas[pick % this.#replicas.length];
    if (replica === undefined) throw new Error('no replicas');
    return replica;
  }

  /** Runs an action on a replica, checks its effects, and queues the messages that it sent. */
  #act(replica: TestReplica, action: () => void): void {
    if (!replica.isRunning) return;
    action();
    this.#collectOutput(replica);
  }

  /**
   * Delivers the first message at or after position `pick` that is not held back. With `isDuplicate`, the message also
   * stays in transit.
   */
  #deliver(pick: number, isDuplicate: boolean): void {
    const from = pick % Math.max(1, this.#inTransit.length);
    const index = this.#inTransit.findIndex((candidate, position) => position >= from && !this.#isHeld(candidate));
    const sent = this.#inTransit[index];
    if (sent === undefined) return;
    if (!isDuplicate) this.#inTransit.splice(index, 1);
    if (this.#cutLinks.has(`${sent.message.from} ${sent.message.to}`)) return;
    const receiver = this.#getReplica(sent.message.to);
    this.#act(receiver, () => receiver.step(sent.message));
  }

  #isHeld(sent: SentMessage): boolean {
    const sender = this.#getReplica(sent.message.from);
    return sender.isRunning && sender.isAwaitingSync(sent.requiredVersion);
  }

  #getReplica(id: ReplicaId): TestReplica {
    return this.#pickReplica(Number(id) - 1);
  }

  #persistRandomReplica(pick: number): void {
    const busy = this.#replicas.filter(
      ({ pendingWrites, pendingTermAndVote }) => pendingWrites.length > 0 || pendingTermAndVote !== null,
    );
    const replica = busy[pick % Math.max(1, busy.length)];
    if (replica !== undefined) this.#persist(replica, Math.floor(pick / 8));
  }

  /** Depending on `pick`, completes all pending writes, only the oldest log write, or only the term and vote. */
  #persist(replica: TestReplica, pick: number): void {
    this.#act(replica, () => {
      const part = pick % 3;
      if (part !== 1) replica.persistTermAndVote();
      if (part !== 2) replica.persistLog(part === 1 ? 1 : undefined);
    });
  }

  #propose(pick: number): void {
    // A partitioned former leader also accepts proposals, which are later overwritten.
    const proposer = pick % 4 === 0 ? this.#pickReplica(pick) : this.#findLatestLeader();
    if (proposer === undefined) return;
    this.#payloadCount += 1;
    this.#act(proposer, () => proposer.propose(`p${this.#payloadCount}`));
  }

  #trim(pick: number): void {
    const leader = this.#findLatestLeader();
    if (leader === undefined) return;
    const { base, commit } = leader.raft;
    const trimmableCount = commit - base.position.index;
    if (trimmableCount > 0) this.#act(leader, () => leader.trim(base.position.index + 1 + (pick % trimmableCount)));
  }

  #read(replica: TestReplica): void {
    if (!replica.isRunning) return;
    const name = `r${this.coverage.steps}`;
    this.#checker.onReadStart?.(name);
    this.#act(replica, () => replica.read(name));
  }

  #transfer(pick: number): void {
    const leader = pick % 8 === 0 ? this.#pickReplica(Math.floor(pick / 8)) : this.#findLatestLeader();
    if (leader !== undefined) this.#act(leader, () => leader.transfer(this.#pickReplica(Math.floor(pick / 64)).id));
  }

  #cutOneWay(from: ReplicaId, to: ReplicaId): void {
    this.#cutLinks.add(`${from} ${to}`);
  }

  #findLatestLeader(): TestReplica | undefined {
    const leaders = this.#replicas.filter((replica) => replica.isRunning && replica.raft.role === 'leader');
    return leaders.toSorted((left, right) => right.raft.term - left.raft.term)[0];
  }

  #isolate({ id }: TestReplica): void {
    for (const other of this.#replicas) {
      this.#cutOneWay(id, other.id);
      this.#cutOneWay(other.id, id);
    }
  }

  #restartStoppedReplica(pick: number): void {
    const replica = this.#replicas.find((candidate) => !candidate.isRunning);
    if (replica === undefined) return;
    const last = replica.disk.entries.length;
    const shouldLoseEntries = this.#losesEntries && last > 0 && pick % 6 === 0;
    if (shouldLoseEntries) this.coverage.entryLosses += 1;
    this.#restart(replica, shouldLoseEntries ? Math.max(1, last - (Math.floor(pick / 16) % 4)) : undefined);
  }

  /** Depending on `pick`, some log writes reach the disk without the hard state that should follow them. */
  #crash(replica: TestReplica, pick: number): void {
    if (!replica.isRunning) return;
    this.coverage.crashes += 1;
    this.#inTransit = this.#inTransit.filter((sent) => sent.message.from !== replica.id || !this.#isHeld(sent));
    replica.crash(Math.floor(pick / 8) % 3);
    this.#checker.onCrash?.(replica);
  }

  #restart(replica: TestReplica, loseFrom: number | undefined): void {
    replica.restart(loseFrom);
    this.#collectOutput(replica);
  }

  #collectOutput(replica: TestReplica): void {
    const { sent, writes, reads } = replica.takeOutput();
    this.#checker.check(replica, { writes, reads, messages: sent.map(({ message }) => message) });
    this.#inTransit.push(...sent);
    if (this.#inTransit.length > maxMessagesInTransit)
      this.#inTransit.splice(0, this.#inTransit.length - maxMessagesInTransit);
  }
}
