/**
 * Checks the invariants that must hold after every step (see invariants.ts, and rules A1, A2 and I2 in
 * docs/protocol.md). The checker observes every message as it is sent, every entry as it is applied, and every node's
 * status. It inspects the disks directly, and never trusts what the code under test reports about durability.
 *
 * A *boot* is one run of a node's process. The *base* is the last trimmed entry. The *durable tail*, `promised` in the
 * hard state, is the last log position that a replica has acknowledged.
 */
import { getVoterSets } from '../../src/raft/configuration.ts';
import {
  asIndex,
  type Configuration,
  type Entry,
  type LogBase,
  type LogIndex,
  type NodeId,
  toNodeId,
  type ReplicaId,
} from '../../src/raft/types.ts';
import { limits } from '../../src/common/limits.ts';
import type { ReplicaStatus } from '../../src/replication/replica/replica.ts';
import { readBlockId } from '../../src/store/blocks/block-format.ts';
import { readAllBlockIds } from '../../src/store/blocks/block-merger.ts';
import type { BaseRecord } from '../../src/store/log/base-record.ts';
import type { HardState } from '../../src/store/log/hard-state.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import type { ConfigurationTracker } from './configuration-tracker.ts';
import type { DiskView } from './disk-view.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';
import type { ViolationMessage } from './invariants.ts';
import { formatPosition, isConflictTruncation, type Position } from './log-branches.ts';
import { readRecordId } from './log-records.ts';
import type { SimProcess } from './platform/process.ts';

export class Violation extends Error {
  override readonly name = 'Violation';
}

export const createViolation = (message: ViolationMessage): Violation => new Violation(message);

const spanIdBytes = 8;
const spanIdPrefix = Buffer.of(0x12, spanIdBytes);

/** The last persisted state that was checked for one incarnation. */
interface PersistedState {
  /** The hard state last checked by `#checkNoRegression`. */
  hardState: HardState | null;
  /** The commit index last checked by `#checkHardState`. */
  commit: LogIndex | null;
}

export class InvariantChecker {
  readonly #disks: ReadonlyMap<NodeId, DiskView>;
  /**
   * Nodes whose disk was damaged and that have not caught up since. They count as still holding their entries (rule
   * I3).
   */
  readonly #damaged: ReadonlySet<NodeId>;
  /** Nodes that were damaged while they were not potential voters. */
  readonly #damagedNonVoters: ReadonlySet<NodeId>;
  /** Nodes that have lost their identity as voters. */
  readonly #lostVoters: ReadonlySet<NodeId>;
  readonly #configurations: ConfigurationTracker;
  /** Old entries that were deliberately corrupted, as `node index`. */
  readonly #holes: ReadonlySet<string>;
  readonly #nowMs: () => number;
  readonly #minAgeMs: number | null;
  readonly #onCommitted: (entry: Entry) => void;
  readonly #leaders = new Map<number, ReplicaId>();
  /**
   * Every entry that any node has applied, by index. `leaderTerm` is the highest term that had a leader at that time.
   */
  readonly #committed = new Map<
    LogIndex,
    { readonly hash: string; readonly term: number; readonly leaderTerm: number }
  >();
  readonly #lastAppliedByBoot = new Map<string, LogIndex>();
  readonly #lastTermByBoot = new Map<string, number>();
  /** By incarnation, the random ID of a data directory. */
  readonly #persisted = new Map<string, PersistedState>();
  /** Every entry that was ever durable, by index and term. */
  readonly #written = new Map<string, EntryOnDisk>();
  /** The last log position in each vote request, by candidate and term. */
  readonly #candidates = new Map<string, Position>();
  /** The timeout-now messages that were sent, as `target term lastIndex`. */
  readonly #timeoutNowSent = new Set<string>();
  /** Leadership transfers in progress, by the leader's boot. */
  readonly #transfers = new Map<string, { readonly status: ReplicaStatus; readonly sinceMs: number }>();
  /** IDs of all committed blocks. */
  readonly #blockIds = new Set<string>();
  readonly #blocks: { readonly index: LogIndex; readonly hash: string }[] = [];
  /** The first committed block that holds each span or log record. */
  readonly #firstBlocks = new Map<string, LogIndex>();
  /** The base that each committed trim sets, keyed by the index of the base. */
  readonly #trims = new Map<number, LogBase>();
  /** When each entry was first observed, by hash. */
  readonly #firstSeenMs = new Map<string, number>();
  /** The last base record that was checked on each disk. */
  readonly #bases = new Map<NodeId, BaseRecord>();
  /** The term for which each block was last forwarded to a leader. */
  readonly #forwarded = new Map<string, number>();
  #lastTimeMs = 0;
  #highestCommitSeen = 0;
  /** True once a block has been forwarded in more than one term. */
  sawReproposal = false;
  /** True once a node has replaced its log with a base and continued from there. */
  sawBaseInstall = false;
  /** The last commit index observed for each boot while it was leader. */
  readonly #leaderCommits = new Map<string, { readonly term: number; readonly commit: LogIndex }>();
  /** The highest read round sent, by leader, term and receiver. */
  readonly #rounds = new Map<ReplicaId, Map<ReplicaId, number>[]>();
  /** For each boot, its current leader and term, and the cluster's commit index when it first saw that leader. */
  readonly #leaderContacts = new Map<string, Pick<ReplicaStatus, 'leader' | 'term'> & { readonly committed: number }>();
  #highestApplied = 0;

  constructor(options: {
    disks: ReadonlyMap<NodeId, DiskView>;
    damaged: ReadonlySet<NodeId>;
    damagedNonVoters: ReadonlySet<NodeId>;
    lostVoters: ReadonlySet<NodeId>;
    configurations: ConfigurationTracker;
    holes: ReadonlySet<string>;
    nowMs: () => number;
    /**
     * Minimum age of a trimmed entry. Null if there is no retention by age, or if retention by size can trim earlier.
     */
    minAgeMs: number | null;
    /** Called once for each committed entry. */
    onCommitted: (entry: Entry) => void;
  }) {
    this.#disks = options.disks;
    this.#damaged = options.damaged;
    this.#damagedNonVoters = options.damagedNonVoters;
    this.#lostVoters = options.lostVoters;
    this.#configurations = options.configurations;
    this.#holes = options.holes;
    this.#nowMs = options.nowMs;
    this.#minAgeMs = options.minAgeMs;
    this.#onCommitted = options.onCommitted;
  }

  /** The highest index known to be committed. */
  get highestCommitted(): number {
    return this.#highestApplied;
  }

  /**
   * Called when an entry becomes durable on any disk. Checks Log Matching: two logs that agree on an entry's index and
   * term agree on everything before it (thesis 3.5).
   */
  onWritten(entry: EntryOnDisk): void {
    const position = formatPosition(entry);
    const existing = this.#written.get(position);
    if (existing === undefined) {
      this.#written.set(position, entry);
      this.#recordFirstSeen(entry.hash);
    }
    assertInvariant(
      existing === undefined || (existing.hash === entry.hash && existing.previousHash === entry.previousHash),
      () => `O8: two disks hold different entries at ${position}`,
    );
    if (existing === undefined && entry.configuration !== null) this.#checkPromotion(entry, entry.configuration);
  }

  /** A new voter must hold the log at least up to the previous configuration (thesis 4.2.1, rule G4). */
  #checkPromotion({ index, previousConfiguration }: EntryOnDisk, { voters, outgoing }: Configuration): void {
    if (outgoing.length === 0 || previousConfiguration === null || previousConfiguration === 0) return;
    for (const voter of voters.filter((replica) => !outgoing.includes(replica))) {
      const node = toNodeId(voter);
      assertInvariant(
        this.#damaged.has(node) || this.#hasIndex(node, previousConfiguration),
        () => `M2: entry ${index} promotes ${voter} to voter, but that replica lacks entry ${previousConfiguration}`,
      );
    }
  }

  /**
   * Returns whether a fault has corrupted this committed entry, which the node cannot know until it reads the entry.
   */
  #isHole(node: NodeId, index: LogIndex): boolean {
    return this.#holes.has(`${node} ${index}`) && this.#disks.get(node)?.entry(index) === null;
  }

  /** Returns whether the node's disk has any entry at `index`, even a hole, or has already trimmed it. */
  #hasIndex(node: NodeId, index: LogIndex): boolean {
    const disk = this.#disks.get(node);
    return disk !== undefined && (disk.base >= index || disk.entry(index) !== null || this.#isHole(node, index));
  }

  /** A replica's current configuration must be in its log, or be committed (rule G4). */
  #checkCurrentConfiguration(id: NodeId, { term, configuration: { index, configuration } }: ReplicaStatus): void {
    if (this.#configurations.isCommitted(index)) return;
    const stored = this.#disks.get(id)?.entry(index);
    // An entry from an earlier term may be about to be replaced by the current configuration, whose write is still in
    // flight.
    if (stored?.term !== term) return;
    assertInvariant(
      JSON.stringify(stored.configuration?.voters) === JSON.stringify(configuration.voters),
      () => `M1: ${id} uses the configuration of entry ${index}, but its log has a different entry at that index`,
    );
  }

  /** Every span acknowledged to a client must be in a committed block, and therefore on a majority of the disks. */
  onAcknowledged(spanIds: readonly string[], node: string): void {
    for (const spanId of spanIds)
      assertInvariant(
        this.isCommitted(spanId),
        () => `R12: ${node} acknowledged span ${spanId}, which is not in any committed block`,
      );
  }

  isCommitted(spanId: string): boolean {
    return this.#firstBlocks.has(spanId);
  }

  /**
   * Returns the spans that were committed at or below `base`, which a read at that base need not return. `base`
   * defaults to the latest trim.
   */
  filterExpired(spanIds: readonly string[], base = asIndex(Math.max(0, ...this.#trims.keys()))): readonly string[] {
    return spanIds.filter((spanId) => (this.#firstBlocks.get(spanId) ?? Infinity) <= base);
  }

  /**
   * Finds spans and log records by the protobuf tag and length of their span IDs, independently of the product's
   * parser. Simulated frames are not compressed.
   */
  #indexSpans({ index, payload }: Entry): void {
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
    for (let offset = bytes.indexOf(spanIdPrefix); offset >= 0; offset = bytes.indexOf(spanIdPrefix, offset + 1)) {
      const start = offset + spanIdPrefix.length;
      const spanId = readRecordId(bytes, start) ?? bytes.toString('hex', start, start + spanIdBytes);
      if (!this.#firstBlocks.has(spanId)) this.#firstBlocks.set(spanId, index);
    }
  }

  /**
   * Called when `from` sends a message. The state that the message depends on must already be durable (rules A1, C7).
   */
  onMessageSent(from: NodeId, peerMessage: PeerMessage): void {
    if (peerMessage.kind === 'forward') this.#recordForward(peerMessage.term, peerMessage.payload);
    if (peerMessage.kind !== 'raft') return;
    const disk = this.#disks.get(from);
    const hardState = disk?.hardState();
    if (disk === undefined || hardState == null)
      throw createViolation(`W2: ${from} sent a Raft message without a durable hard state`);
    const raft = peerMessage.message;
    if (raft.type === 'append') for (const { hash } of raft.entries) this.#recordFirstSeen(hash);
    const describeMessage = (): string => `${raft.type} from ${from} in term ${raft.term}`;
    assertInvariant(
      hardState.term >= raft.term,
      () => `Z1: ${describeMessage()} was sent before the term was durable (${hardState.term})`,
    );
    if (raft.type === 'heartbeat') {
      const rounds = this.#getSentRounds(raft.from, raft.term);
      rounds.set(raft.to, Math.max(raft.round, rounds.get(raft.to) ?? 0));
    }
    if (raft.type === 'vote')
      this.#candidates.set(`${raft.from} ${raft.term}`, { index: raft.lastIndex, term: raft.lastTerm });
    if (raft.type === 'timeout-now') this.#checkTimeoutNow(describeMessage(), raft);
    if (raft.type === 'vote' && raft.transfer) {
      assertInvariant(
        this.#timeoutNowSent.has(`${raft.from} ${raft.term - 1} ${raft.lastIndex}`),
        () =>
          `T2: ${describeMessage()} claims a transfer, but no timeout-now with last index ${raft.lastIndex} was sent`,
      );
    }
    if (raft.type === 'heartbeat-reply') {
      const sent = this.#getSentRounds(raft.to, raft.term).get(raft.from) ?? 0;
      assertInvariant(
        raft.round <= sent,
        () => `R1: ${describeMessage()} echoes read round ${raft.round}, but ${raft.to} has only sent ${sent}`,
      );
    }
    if (hardState.term > raft.term) return;
    if (raft.type === 'vote')
      assertInvariant(
        hardState.vote === raft.from,
        () => `Z1: ${describeMessage()} was sent before its own vote was durable`,
      );
    if (raft.type === 'vote-reply' && raft.granted) {
      assertInvariant(
        hardState.vote === raft.to,
        () => `Z1: ${describeMessage()} was sent before the vote was durable`,
      );
      this.#checkVote(describeMessage(), `${raft.to} ${raft.term}`, raft.term, hardState.promised);
    }
    if (raft.type === 'append-reply' && raft.result.accepted && raft.result.match > 0) {
      const { match } = raft.result;
      assertInvariant(
        this.#damaged.has(from) || this.#hasIndex(from, match),
        () => `Z2: ${describeMessage()} acknowledged entry ${match}, which is not on its disk`,
      );
      assertInvariant(
        hardState.promised.index >= match || hardState.promised.term > (disk.entry(match)?.term ?? 0),
        () => `Z2: ${describeMessage()} acknowledged entry ${match}, which is beyond its durable tail`,
      );
    }
  }

  /** Returns the highest read round that this leader has sent to each replica in this term. */
  #getSentRounds(leader: ReplicaId, term: number): Map<ReplicaId, number> {
    let terms = this.#rounds.get(leader);
    if (terms === undefined) this.#rounds.set(leader, (terms = []));
    return (terms[term] ??= new Map<ReplicaId, number>());
  }

  /**
   * A leader may send timeout-now only to a replica that has the leader's whole log on disk. If the leader is stale,
   * the replica may since have trimmed its log beyond the leader's last entry.
   */
  #checkTimeoutNow(
    description: string,
    { to, term, lastIndex }: { to: ReplicaId; term: number; lastIndex: LogIndex },
  ): void {
    this.#timeoutNowSent.add(`${to} ${term} ${lastIndex}`);
    const target = toNodeId(to);
    assertInvariant(
      this.#damaged.has(target) ||
        (this.#disks.get(target)?.base ?? -1) >= lastIndex ||
        this.#disks.get(target)?.entry(lastIndex)?.term === term ||
        this.#isHole(target, lastIndex),
      () => `T1: ${description} transfers leadership to ${target}, whose disk lacks entry ${lastIndex}`,
    );
  }

  /**
   * A leader must append nothing during a transfer, or its successor would fall behind. A transfer must therefore end
   * within the minimum election timeout. Twice that is allowed here, for clocks that run slow.
   */
  #checkTransfer(id: NodeId, boot: string, replicaStatus: ReplicaStatus, process: SimProcess): void {
    if (replicaStatus.transferTarget === null && this.#transfers.size === 0) return;
    const previous = this.#transfers.get(boot);
    this.#transfers.delete(boot);
    const { transferTarget, term, last } = replicaStatus;
    if (transferTarget === null) return;
    const { nowMs } = process.scheduler;
    const isSameTransfer = previous?.status.transferTarget === transferTarget && previous.status.term === term;
    const sinceMs = isSameTransfer ? previous.sinceMs : nowMs;
    this.#transfers.set(boot, { status: replicaStatus, sinceMs });
    if (!isSameTransfer) return;
    assertInvariant(
      previous.status.last === last,
      () => `T3: ${id} appended entry ${last} while transferring leadership to ${transferTarget}`,
    );
    const isOverdue = nowMs - sinceMs > 2 * limits.electionTicksMin * limits.tickMs && process.hasRunSince(sinceMs);
    assertInvariant(
      !isOverdue,
      () => `T3: ${id} has been transferring leadership to ${transferTarget} since ${Math.round(sinceMs)} ms`,
    );
  }

  /**
   * A vote may only go to a candidate whose log covers the voter's durable tail from earlier terms, even if the voter's
   * disk has since lost those entries (rule A2).
   */
  #checkVote(
    description: string,
    candidate: string,
    term: number,
    durableTail: { index: LogIndex; term: number },
  ): void {
    const last = this.#candidates.get(candidate);
    if (last === undefined || durableTail.term >= term) return;
    assertInvariant(
      last.term > durableTail.term || (last.term === durableTail.term && last.index >= durableTail.index),
      () =>
        `Z4: ${description} is for a log at ${formatPosition(last)}, below durable tail ${formatPosition(durableTail)}`,
    );
  }

  #recordForward(term: number, payload: Uint8Array): void {
    const block = readBlockId(payload);
    const previous = this.#forwarded.get(block);
    if (previous !== undefined && previous !== term) this.sawReproposal = true;
    this.#forwarded.set(block, term);
  }

  /** Called whenever a node applies an entry. */
  onApplied(node: NodeId, boot: string, entry: Entry): void {
    const { index, hash, term } = entry;
    const previous = this.#lastAppliedByBoot.get(boot);
    const isInOrder =
      previous === undefined || index === previous + 1 || (index > previous && this.#trims.has(index - 1));
    assertInvariant(isInOrder, () => `O3: ${node} applied entry ${index} after entry ${previous}`);
    if (previous !== undefined && index !== previous + 1) this.sawBaseInstall = true;
    this.#lastAppliedByBoot.set(boot, index);
    const existing = this.#committed.get(index);
    if (existing !== undefined) {
      assertInvariant(
        existing.hash === hash,
        () => `O4: ${node} applied an entry at index ${index} that differs from the one applied there earlier`,
      );
      return;
    }
    assertInvariant(
      index === this.#highestApplied + 1,
      () => `O3: entry ${index} was applied before any node had applied entry ${this.#highestApplied + 1}`,
    );
    this.#highestApplied = index;
    this.#committed.set(index, { hash, term, leaderTerm: Math.max(0, ...this.#leaders.keys()) });
    this.#recordFirstSeen(hash);
    if (entry.kind === 'block') {
      this.#blocks.push({ index, hash });
      this.#indexSpans(entry);
      for (const id of readAllBlockIds(entry.payload)) {
        assertInvariant(
          !this.#blockIds.has(id),
          () => `R3: entry ${index} holds block ${id}, which is already in the log`,
        );
        this.#blockIds.add(id);
      }
    }
    this.#onCommitted(entry);
    assertInvariant(
      entry.timeMs >= this.#lastTimeMs,
      () => `O9: entry ${index} has an earlier timestamp than the previous entry`,
    );
    this.#lastTimeMs = entry.timeMs;
    this.#configurations.onCommitted(entry);
    if (entry.kind === 'trim') this.#checkTrim(entry);
    assertInvariant(
      this.#isHeldByQuorum(index, hash),
      () =>
        `O5: entry ${index} is committed, but is not durable on a quorum (held by ${this.#findHolders(index, hash).join(', ') || 'no node'})`,
    );
  }

  #findHolders(index: LogIndex, hash: string): NodeId[] {
    return [...this.#disks]
      .filter(([, disk]) => disk.base >= index || disk.entry(index)?.hash === hash)
      .map(([id]) => id);
  }

  /**
   * Returns whether a majority of each voter set holds the entry, in some configuration that could have committed it.
   */
  #isHeldByQuorum(index: LogIndex, hash: string): boolean {
    return this.#configurations
      .getDecidingConfigurations(index)
      .some((configuration) =>
        getVoterSets(configuration).every(
          (voters) => voters.filter((voter) => this.#holdsEntry(voter, index, hash)).length > voters.length / 2,
        ),
      );
  }

  #holdsEntry(voter: ReplicaId, index: LogIndex, hash: string): boolean {
    const node = toNodeId(voter);
    if (this.#damaged.has(node)) return true;
    const disk = this.#disks.get(node);
    if (disk === undefined || !voter.endsWith(`#${disk.hardState()?.incarnation}`)) return false;
    return disk.base >= index || disk.entry(index)?.hash === hash;
  }

  /** Checks one running node after a step. */
  checkStatus(id: NodeId, boot: string, status: ReplicaStatus, process: SimProcess): void {
    const { role, term, commit, applied: appliedIndex, last } = status;
    this.#configurations.onBootstrapped(status.configuration.configuration);
    assertInvariant(
      appliedIndex <= commit && commit <= last,
      () => `O1: ${id} has applied ${appliedIndex}, commit ${commit}, last ${last}`,
    );
    assertInvariant(term >= (this.#lastTermByBoot.get(boot) ?? 0), () => `O1: the term of ${id} regressed to ${term}`);
    this.#lastTermByBoot.set(boot, term);
    assertInvariant(
      status.lostTail === null || role === 'follower',
      () => `Z4: ${id} is a ${role} while its log ends before its durable tail`,
    );
    this.#checkCurrentConfiguration(id, status);
    this.#checkDurableTail(id, status);
    this.#checkHardState(id);
    this.#checkBase(id);
    this.#checkCommitQuorum(id, commit);
    this.#checkCommitRule(id, boot, status);
    this.#checkTransfer(id, boot, status, process);
    if (role !== 'leader' || status.leader === null) return;
    const existing = this.#leaders.get(term);
    assertInvariant(
      existing === undefined || existing === status.leader,
      () => `O2: ${existing} and ${status.leader} both lead term ${term}`,
    );
    if (existing !== undefined) return;
    this.#leaders.set(term, status.leader);
    // A paused candidate can become leader after a later term has begun, so require only the entries that were applied
    // before any leader of this term or a later one existed.
    const committedBefore = [...this.#committed].findLast(([, entry]) => entry.leaderTerm < term)?.[0] ?? 0;
    assertInvariant(
      last > committedBefore,
      () => `O6: ${id} leads term ${term} with a log up to ${last}, without committed entry ${committedBefore}`,
    );
    // The leader's log may not be fully durable yet, but whatever is on its disk must match what was committed.
    const stored = this.#disks.get(id)?.entry(asIndex(committedBefore));
    assertInvariant(
      stored == null || stored.hash === this.#committed.get(asIndex(committedBefore))?.hash,
      () => `O6: ${id} leads term ${term}, but its entry ${committedBefore} differs from the committed one`,
    );
  }

  /** A majority must hold an entry on disk as soon as any node considers it committed, not only when it is applied. */
  #checkCommitQuorum(id: NodeId, commit: LogIndex): void {
    for (let index = this.#highestCommitSeen + 1; index <= commit; index += 1) {
      const hashes = [...this.#disks.values()].map((disk) => disk.entry(asIndex(index))?.hash);
      const distinctHashes = [...new Set(hashes)].filter((hash) => hash !== undefined);
      // The empty hash covers a majority that consists only of damaged disks and disks that have trimmed the entry.
      assertInvariant(
        [...distinctHashes, ''].some((hash) => this.#isHeldByQuorum(asIndex(index), hash)),
        () => `O5: ${id} considers entry ${index} committed, but no majority of disks agrees on it`,
      );
      this.#highestCommitSeen = index;
    }
  }

  /** Records when an entry was first observed anywhere. */
  #recordFirstSeen(hash: string): void {
    if (!this.#firstSeenMs.has(hash)) this.#firstSeenMs.set(hash, this.#nowMs());
  }

  /**
   * A trim must name a committed entry that has reached the retention age. Age is measured in the scheduler's virtual
   * time, which the nodes' clock skew does not affect (rule E3).
   */
  #checkTrim(entry: Entry): void {
    const base = decodeTrim(entry.payload);
    const { index, hash } = base.position;
    assertInvariant(index < entry.index, () => `K3: entry ${entry.index} trims the log up to ${index}`);
    assertInvariant(
      this.#committed.get(index)?.hash === hash,
      () => `K3: the log is trimmed up to ${index}, which was never committed`,
    );
    this.#checkBaseConfiguration(base, `the trim of entry ${entry.index}`);
    this.#trims.set(index, base);
    const youngest = this.#blocks.findLast((block) => block.index <= index);
    if (this.#minAgeMs === null || youngest === undefined) return;
    const ageMs = this.#nowMs() - (this.#firstSeenMs.get(youngest.hash) ?? this.#nowMs());
    assertInvariant(
      ageMs >= this.#minAgeMs,
      () =>
        `K5: entry ${youngest.index} was trimmed ${Math.round(ageMs)} ms after it was first seen, but must be retained for ${this.#minAgeMs} ms`,
    );
  }

  /**
   * A base on disk must match a committed trim, and hold no state newer than its position (rule E1, bug m8 in
   * test/raft/known-bugs.ts).
   */
  #checkBase(id: NodeId): void {
    const disk = this.#disks.get(id);
    assertInvariant(
      disk?.indexWrittenBelowBase == null,
      () => `K3: ${id} wrote entry ${disk?.indexWrittenBelowBase} below the base of its log`,
    );
    const base = disk?.baseRecord;
    if (base == null || base === this.#bases.get(id)) return;
    this.#bases.set(id, base);
    const { index, hash } = base.position;
    if (index === 0) return;
    assertInvariant(
      this.#trims.get(index)?.position.hash === hash,
      () => `K3: the log of ${id} has its base at ${index}, which matches no committed trim`,
    );
    this.#checkBaseConfiguration(base, `the base of ${id}`);
  }

  #checkBaseConfiguration(
    { position: { index }, configuration, configurationIndex }: LogBase,
    description: string,
  ): void {
    const inForce = this.#configurations.getConfigurationAt(index);
    assertInvariant(
      inForce === null ||
        (inForce.index === configurationIndex &&
          JSON.stringify(inForce.configuration.voters) === JSON.stringify(configuration.voters)),
      () =>
        `K6: ${description} at ${index} has the configuration of entry ${configurationIndex}, but that of ${inForce?.index} was in force`,
    );
  }

  /**
   * A ready node must have applied everything that was committed when it first saw its leader, or became leader (bug
   * d8).
   */
  checkReadiness(
    id: NodeId,
    boot: string,
    { leader, term, applied: appliedIndex }: ReplicaStatus,
    isReady: boolean,
  ): void {
    const previous = this.#leaderContacts.get(boot);
    const contact =
      previous?.leader === leader && previous.term === term
        ? previous
        : { leader, term, committed: this.#highestApplied };
    if (contact !== previous) this.#leaderContacts.set(boot, contact);
    assertInvariant(
      !isReady || appliedIndex >= contact.committed,
      () =>
        `R5: ${id} is ready with ${appliedIndex} applied, but ${contact.committed} was committed when it first saw leader ${leader} in term ${term}`,
    );
  }

  /** A recovering replica must keep its recorded durable tail until its log reaches that position again (rule A2). */
  #checkDurableTail(id: NodeId, { lostTail }: ReplicaStatus): void {
    if (lostTail === null) return;
    const durableTail = this.#disks.get(id)?.hardState()?.promised;
    const coversLostTail =
      durableTail !== undefined &&
      (durableTail.term > lostTail.term || (durableTail.term === lostTail.term && durableTail.index >= lostTail.index));
    assertInvariant(
      coversLostTail,
      () => `Z3: ${id} is recovering ${formatPosition(lostTail)}, but its durable tail is at ${durableTail?.index}`,
    );
  }

  /**
   * Checks that the hard state has not regressed, and that the entry at its commit index is the committed one.
   * Otherwise a restart would apply a different entry.
   */
  #checkHardState(id: NodeId): void {
    const disk = this.#disks.get(id);
    const hardState = disk?.hardState();
    const commit = hardState?.commit;
    if (disk === undefined || hardState == null || commit === undefined) return;
    let persisted = this.#persisted.get(hardState.incarnation);
    if (persisted === undefined)
      this.#persisted.set(hardState.incarnation, (persisted = { hardState: null, commit: null }));
    if (persisted.hardState !== hardState && !this.#lostVoters.has(id)) {
      if (persisted.hardState !== null) this.#checkNoRegression(id, persisted.hardState, hardState);
      persisted.hardState = hardState;
    }
    if (persisted.commit === commit || this.#damaged.has(id) || this.#damagedNonVoters.has(id)) return;
    persisted.commit = commit;
    const existing = this.#committed.get(commit);
    if (existing === undefined) return;
    const { baseRecord: base } = disk;
    if (base !== null && base.position.index > commit) return;
    const stored = base?.position.index === commit ? base.position : disk.entry(commit);
    if (stored === null && this.#isHole(id, commit)) return;
    assertInvariant(
      stored?.hash === existing.hash,
      () =>
        `Z8: the hard state of ${id} records commit index ${commit}, but its disk holds ${stored === null ? 'no' : 'a different'} entry there`,
    );
  }

  /**
   * A hard state never regresses, whatever the log has lost. Its durable tail may move to an older term only when a
   * leader has replaced the recorded entries (rule A2).
   */
  #checkNoRegression(id: NodeId, previous: HardState, hardState: HardState): void {
    assertInvariant(
      hardState.term >= previous.term,
      () => `Z5: the hard state of ${id} regressed from term ${previous.term} to ${hardState.term}`,
    );
    const [oldTail, newTail] = [previous.promised, hardState.promised];
    assertInvariant(
      newTail.term > oldTail.term ||
        newTail.index >= oldTail.index ||
        isConflictTruncation(this.#written, oldTail, newTail, this.#listLeaderTails(oldTail.term + 1, hardState.term)),
      () => `Z3: the durable tail of ${id} regressed from ${formatPosition(oldTail)} to ${formatPosition(newTail)}`,
    );
  }

  /** Returns the last log position that each leader in a range of terms had when it was elected. */
  #listLeaderTails(firstTerm: number, lastTerm: number): Position[] {
    return [...this.#leaders].flatMap(([term, leader]) =>
      term < firstTerm || term > lastTerm ? [] : (this.#candidates.get(`${leader} ${term}`) ?? []),
    );
  }

  /** A leader may commit by counting replicas only for entries of its own term (thesis 3.6.2). */
  #checkCommitRule(id: NodeId, boot: string, { role, term, commit }: ReplicaStatus): void {
    if (role !== 'leader') return;
    const previous = this.#leaderCommits.get(boot);
    if (previous?.term === term && previous.commit === commit) return;
    this.#leaderCommits.set(boot, { term, commit });
    if (previous?.term !== term) return;
    const entry =
      this.#disks.get(id)?.entry(commit) ??
      [...this.#disks.values()].map((disk) => disk.entry(commit)).find((stored) => stored?.term === term);
    assertInvariant(
      entry?.term === term,
      () => `O7: ${id} leads term ${term} and committed entry ${commit} of term ${entry?.term} by counting replicas`,
    );
  }

  get trimCount(): number {
    return this.#trims.size;
  }

  get electionCount(): number {
    return this.#leaders.size;
  }
}

/** The message is built lazily because checks run after every event. */
export function assertInvariant(condition: boolean, describe: () => ViolationMessage): void {
  if (!condition) throw createViolation(describe());
}
