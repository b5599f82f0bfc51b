/**
 * A replica for tests: the real Raft core with a fake disk, on which writes become durable only when the test requests
 * it.
 *
 * It does the I/O that a real node does for the core: it loads entries into appends, tracks which term and vote each
 * message depends on, and preserves the term, vote, durable tail and entries across a crash (rules A1, A2 in
 * docs/protocol.md). The *durable tail* is the last log position that the replica has acknowledged. The *base* is the
 * last entry that was trimmed.
 */
import { type ConfigurationChange, createVoterConfiguration } from '../../src/raft/configuration.ts';
import { decodeFormatLevel, supportedFormatLevels, type StoredFormatLevel } from '../../src/raft/format-level.ts';
import { RaftLog } from '../../src/raft/log.ts';
import type { Message } from '../../src/raft/message.ts';
import type { ChangeResult, Proposal, ProposeResult, TransferResult } from '../../src/raft/options.ts';
import type { InflightLimits } from '../../src/raft/progress.ts';
import { Raft } from '../../src/raft/raft.ts';
import {
  asBootId,
  asHash,
  asIndex,
  asReplicaId,
  asTerm,
  type TermAndVote,
  type Configuration,
  type IndexedConfiguration,
  emptyLog,
  type Entry,
  type EntryHash,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type ReplicaId,
  zeroHash,
  type AppendWrite,
  type LogWrite,
  type TermRun,
} from '../../src/raft/types.ts';
import { decodeConfiguration, encodeConfiguration } from '../../src/store/log/configuration-record.ts';
import { decodeTrim, encodeTrim } from '../../src/store/log/trim-record.ts';

/**
 * The state that survives a crash. `entries[i - 1]` is the entry with index i, even below the base. Entries that were
 * trimmed, or skipped by a snapshot, are kept only for the checkers and are hidden from the core.
 */
export interface TestDisk {
  termAndVote: TermAndVote;
  base: LogBase | null;
  entries: Entry[];
  durableTail: LogPosition;
  commit: LogIndex;
  /** The format level at bootstrap. Defaults to the newest. */
  readonly formatLevel?: number;
}

/**
 * A message in transit. It may leave its sender only once version `requiredVersion` of the sender's term and vote is
 * durable.
 */
export interface SentMessage {
  readonly message: Message;
  readonly requiredVersion: number;
}

export interface TestReplicaOptions {
  readonly inflightLimits: InflightLimits;
  readonly maxAppendEntries: number;
  readonly maxAppendBytes: number;
  readonly maxProbeBytes: number;
  readonly maxUncommittedBytes: number;
  readonly maxUnsyncedBytes: number;
  readonly minElectionTicks: number;
  readonly maxElectionTicks: number;
  readonly randomBelow: (bound: number) => number;
  /** Every entry that any replica of the cluster has ever had, by hash. */
  readonly history?: Map<EntryHash, Entry>;
}

export const defaultOptions: TestReplicaOptions = {
  inflightLimits: { maxMessages: 8, maxBytes: 2 ** 24 },
  maxAppendEntries: 8,
  maxAppendBytes: 2 ** 20,
  maxProbeBytes: 2 ** 20,
  maxUncommittedBytes: 2 ** 26,
  maxUnsyncedBytes: 2 ** 26,
  minElectionTicks: 3,
  maxElectionTicks: 6,
  // A leader counts as inactive after 3 ticks, and a follower campaigns after 4. Scenarios use the tick in between.
  randomBelow: () => 1,
};

/** Everything that the core has emitted since the last call to `takeOutput`. */
export interface ReplicaOutput {
  termAndVoteWrites: TermAndVote[];
  writes: LogWrite[];
  sent: SentMessage[];
  reads: { requestId: string; index: LogIndex | null }[];
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** FNV-1a, which is strong enough for the hash chain of a test. */
function hashString(text: string): EntryHash {
  let hash = 0x811c_9dc5;
  for (let offset = 0; offset < text.length; offset += 1) hash = Math.imul(hash ^ text.charCodeAt(offset), 0x0100_0193);
  return asHash((hash >>> 0).toString(16).padStart(8, '0'));
}

const hashHeader = (unhashed: Omit<Entry, 'hash'>): EntryHash =>
  hashString(`${unhashed.previousHash} ${unhashed.index} ${unhashed.term} ${unhashed.kind} ${unhashed.payloadHash}`);

const createBlockProposal = (text: string): Proposal => ({
  kind: 'block',
  payload: encoder.encode(text),
  payloadHash: hashString(text),
});

/**
 * Formats voters as `1 2 3`, a learner as `+4`, a replacing learner as `+4(for 3)`, and a joint configuration as
 * `1 2 4 | 1 2 3`.
 */
export function formatMembers({ voters, outgoing, learners }: Configuration): string {
  const learnerLabels = learners.map(
    ({ replica, replaces }) => ` +${replica}${replaces === null ? '' : `(for ${replaces})`}`,
  );
  const outgoingLabel = outgoing.length === 0 ? '' : ` | ${outgoing.join(' ')}`;
  return `${voters.join(' ')}${learnerLabels.join('')}${outgoingLabel}`;
}

export function formatPayload({ kind, payload }: Entry): string {
  if (kind === 'noop') return 'noop';
  if (kind === 'trim') return `trim up to ${decodeTrim(payload).position.index}`;
  return kind === 'configuration'
    ? `members ${formatMembers(decodeConfiguration(payload).configuration)}`
    : decoder.decode(payload);
}

/**
 * Creates a log with one entry for each given term. An entry's payload is its position, so equal positions mean equal
 * entries.
 */
export function createLog(terms: readonly number[]): Entry[] {
  const entries: Entry[] = [];
  for (const term of terms) {
    const index = asIndex(entries.length + 1);
    const unhashed = {
      index,
      term: asTerm(term),
      previousHash: entries.at(-1)?.hash ?? zeroHash,
      timeMs: 0,
      ...createBlockProposal(`${index}@${term}`),
    };
    entries.push({ ...unhashed, hash: hashHeader(unhashed) });
  }
  return entries;
}

export const getTail = (entries: readonly Entry[]): LogPosition => entries.at(-1) ?? emptyLog;

export function listTermRuns(entries: readonly Entry[]): TermRun[] {
  const runs: TermRun[] = [];
  for (const entry of entries) {
    if (runs.at(-1)?.term !== entry.term) runs.push({ term: entry.term, first: entry.index });
  }
  return runs;
}

/** Creates a disk with the given state. By default it is empty. */
export function createDisk(state: {
  terms?: readonly number[];
  term?: number;
  vote?: ReplicaId | null;
  commit?: number;
  durableTail?: LogPosition;
}): TestDisk {
  const entries = createLog(state.terms ?? []);
  const tail = getTail(entries);
  return {
    termAndVote: { term: asTerm(state.term ?? tail.term), vote: state.vote ?? null },
    base: null,
    entries,
    durableTail: state.durableTail ?? tail,
    commit: asIndex(state.commit ?? 0),
  };
}

export class TestReplica {
  readonly id: ReplicaId;
  readonly voters: readonly ReplicaId[];
  readonly disk: TestDisk;
  readonly #options: TestReplicaOptions;
  #raft: Raft | null = null;
  #bootCount = 0;
  /** The in-memory log, including entries that are not yet durable. */
  entries: Entry[] = [];
  readonly #history: Map<EntryHash, Entry>;
  #applied = 0;
  #pendingWrites: LogWrite[] = [];
  #pendingTermAndVote: TermAndVote | null = null;
  #requestedVersion = 0;
  #durableVersion = 0;
  output: ReplicaOutput = { termAndVoteWrites: [], writes: [], sent: [], reads: [] };

  constructor(id: ReplicaId, voters: readonly ReplicaId[], disk: TestDisk, options: TestReplicaOptions) {
    this.id = id;
    this.voters = voters;
    this.disk = disk;
    this.#options = options;
    this.#history = options.history ?? new Map();
    this.restart();
  }

  get isRunning(): boolean {
    return this.#raft !== null;
  }
  get raft(): Raft {
    if (this.#raft === null) throw new Error(`replica ${this.id} is down`);
    return this.#raft;
  }
  get bootCount(): number {
    return this.#bootCount;
  }
  /** Log writes that have not completed, oldest first. */
  get pendingWrites(): readonly LogWrite[] {
    return this.#pendingWrites;
  }
  get pendingTermAndVote(): TermAndVote | null {
    return this.#pendingTermAndVote;
  }
  /** Returns whether a message that depends on this version of the term and vote must still be held back. */
  isAwaitingSync(requiredVersion: number): boolean {
    return requiredVersion > this.#durableVersion;
  }

  step(message: Message): void {
    this.raft.step(message);
    this.#drain();
  }
  tick(): void {
    this.raft.tick();
    this.#drain();
  }
  campaign(): void {
    this.raft.campaign();
    this.#drain();
  }
  propose(...payloads: readonly string[]): ProposeResult {
    const result = this.raft.propose(payloads.map((payload) => createBlockProposal(payload)));
    this.#drain();
    return result;
  }
  /** Proposes a block on behalf of another replica. */
  proposeFrom(sender: string, payload: string): ProposeResult {
    const result = this.raft.propose([{ ...createBlockProposal(payload), senders: [asReplicaId(sender)] }]);
    this.#drain();
    return result;
  }
  changeConfiguration(change: ConfigurationChange, expectedIndex: LogIndex | null): ChangeResult {
    const result = this.raft.changeConfiguration(change, expectedIndex ?? this.raft.configuration.index);
    this.#drain();
    return result;
  }
  raiseFormatLevel(level: number): ProposeResult {
    const result = this.raft.raiseFormatLevel(level);
    this.#drain();
    return result;
  }
  /** Proposes a trim up to the committed entry at `index`. */
  trim(index: number): ProposeResult {
    const entry = this.entries[index - 1];
    if (entry === undefined || index > this.raft.commit) throw new Error(`entry ${index} is not committed here`);
    const active = listConfigurations(this.voters, this.entries).findLast((candidate) => candidate.index <= index);
    const payload = encodeTrim({
      position: { index: entry.index, term: entry.term, hash: entry.hash },
      timeMs: entry.timeMs,
      configuration: active?.configuration ?? createVoterConfiguration(this.voters),
      configurationIndex: active?.index ?? emptyLog.index,
      formatLevel: this.raft.formatLevel,
    });
    const result = this.raft.propose([{ kind: 'trim', payload, payloadHash: hashString(decoder.decode(payload)) }]);
    this.#drain();
    return result;
  }
  read(requestId: string): void {
    this.raft.readIndex(requestId);
    this.#drain();
  }
  transfer(target: ReplicaId): TransferResult {
    const result = this.raft.transfer(target);
    this.#drain();
    return result;
  }
  reportUnreachable(peer: ReplicaId): void {
    this.raft.reportUnreachable(peer);
    this.#drain();
  }

  takeOutput(): ReplicaOutput {
    const output = this.output;
    this.output = { termAndVoteWrites: [], writes: [], sent: [], reads: [] };
    return output;
  }

  /** Writes the hard state with the latest term and vote, without writing the log. */
  persistTermAndVote(): void {
    this.#writeHardState();
  }

  /** Completes the oldest `count` log writes as one batch, and then writes the hard state with the new durable tail. */
  persistLog(count: number = this.#pendingWrites.length): void {
    const sequence = this.#writeLog(count);
    if (sequence === null) return;
    this.#writeHardState();
    this.raft.onLogDurable(asIndex(this.disk.entries.length), sequence);
    this.#drain();
  }

  /** Returns the sequence number of the last write in the batch, or null if the batch is empty. */
  #writeLog(count: number): number | null {
    const writes = this.#pendingWrites.splice(0, count);
    for (const write of writes) {
      if ('base' in write) this.disk.base = write.base;
      this.#applyWrite(this.disk.entries, write);
    }
    return writes.at(-1)?.sequence ?? null;
  }

  /** The term, vote, durable tail and commit index are written atomically (rule A1, bug e2 in known-bugs.ts). */
  #writeHardState(): void {
    const { entries } = this.disk;
    if (this.#pendingTermAndVote !== null) this.disk.termAndVote = this.#pendingTermAndVote;
    this.#pendingTermAndVote = null;
    this.#durableVersion = this.#requestedVersion;
    const tail = getTail(entries);
    const lostTail = this.raft.lostTail;
    // If the disk has lost entries, keep the old durable tail until the log has caught up with it (rule A2). From then
    // on, the durable tail must cover new entries before they are acknowledged.
    this.disk.durableTail = lostTail !== null && !RaftLog.isUpToDate(tail, lostTail) ? lostTail : tail;
    // Do not use the end of the log on disk: while a truncation is pending, it still holds entries that the leader has
    // replaced.
    this.disk.commit = asIndex(Math.min(this.raft.commit, this.raft.durable));
  }

  /**
   * Simulates a crash. The first `completedWrites` pending log writes reach the disk, but the hard state that records
   * them does not. The caller must drop any messages that were still held back, because they never left.
   */
  crash(completedWrites = 0): void {
    this.#writeLog(completedWrites);
    this.#raft = null;
    this.#pendingWrites = [];
    this.#pendingTermAndVote = null;
    this.output = { termAndVoteWrites: [], writes: [], sent: [], reads: [] };
  }

  /** Restarts from the durable state. If `loseFrom` is set, the disk first loses its entries from that index on. */
  restart(loseFrom?: number): void {
    const base = this.disk.base ?? createBootstrapBase(this.voters);
    if (loseFrom !== undefined)
      this.disk.entries.length = Math.min(this.disk.entries.length, Math.max(base.position.index, loseFrom - 1));
    const { termAndVote, entries, durableTail, commit } = this.disk;
    const retained = entries.slice(base.position.index);
    this.#applied = base.position.index;
    this.#bootCount += 1;
    this.#durableVersion = this.#requestedVersion;
    this.entries = [...entries];
    const { index: baseIndex, hash: baseHash } = base.position;
    const hashAtTail = durableTail.index === baseIndex ? baseHash : entries[durableTail.index - 1]?.hash;
    const hasDurableTail = durableTail.index >= baseIndex && hashAtTail === durableTail.hash;
    this.#raft = new Raft({
      ...this.#options,
      self: this.id,
      boot: asBootId(`${this.id}.${this.#bootCount}`),
      termAndVote,
      log: {
        base,
        last: retained.at(-1) ?? base.position,
        termRuns: listTermRuns(retained),
        commit,
        configurations: [
          { index: base.configurationIndex, configuration: base.configuration },
          ...listConfigurations([], retained).slice(1),
        ],
        formatLevel: readFormatLevel(entries, this.disk.formatLevel ?? supportedFormatLevels.newest),
      },
      maxMembers: 7,
      lostTail: hasDurableTail ? null : durableTail,
      nowMs: () => 0,
      lastEntryTimeMs: 0,
      hashHeader,
      encodeConfiguration,
      decodeConfiguration: (payload) => decodeConfiguration(payload).configuration,
      hashPayload: (payload) => hashString(decoder.decode(payload)),
    });
    this.#drain();
  }

  #drain(): void {
    this.#takeReady();
    // Apply committed trims, which can only produce more writes.
    while (this.#applied < this.raft.commit) {
      this.#applied += 1;
      const entry = this.entries[this.#applied - 1];
      if (entry?.kind === 'trim') this.raft.trimTo(decodeTrim(entry.payload));
    }
    this.#takeReady();
  }

  #takeReady(): void {
    const ready = this.raft.ready();
    if (ready.termAndVote !== null) {
      this.#pendingTermAndVote = ready.termAndVote;
      this.#requestedVersion += 1;
      this.output.termAndVoteWrites.push(ready.termAndVote);
    }
    for (const write of ready.writes) {
      this.#applyWrite(this.entries, write);
      this.#pendingWrites.push(write);
      this.output.writes.push(write);
    }
    for (const message of ready.messages) {
      this.output.sent.push({ requiredVersion: this.#requestedVersion, message: this.#loadEntries(message) });
    }
    this.output.reads.push(...ready.reads);
  }

  #applyWrite(entries: Entry[], write: LogWrite): void {
    if ('base' in write) {
      if (write.replacesLog) entries.splice(0, entries.length, ...this.#listEntriesUpTo(write.base.position));
      return;
    }
    if (write.truncateFrom !== null) entries.length = write.truncateFrom - 1;
    for (const entry of write.entries) {
      if (entry.index !== entries.length + 1)
        throw new Error(`a write of ${entry.index} does not follow ${entries.length}`);
      entries.push(entry);
      this.#history.set(entry.hash, entry);
    }
  }

  /** Reconstructs the entries that a snapshot covers, by following the hash chain. */
  #listEntriesUpTo({ index, hash }: LogPosition): Entry[] {
    const entries: Entry[] = [];
    for (let currentHash = hash; entries.length < index;) {
      const entry = this.#history.get(currentHash);
      if (entry === undefined) throw new Error(`unknown entry ${currentHash} below the base at ${index}`);
      entries.push(entry);
      currentHash = entry.previousHash;
    }
    return entries.toReversed();
  }

  #loadEntries(message: ReturnType<Raft['ready']>['messages'][number]): Message {
    if (message.type !== 'append') return message;
    const { lastIndex, ...append } = message;
    return { ...append, entries: this.entries.slice(message.previousIndex, lastIndex) };
  }
}

const createBootstrapBase = (voters: readonly ReplicaId[]): LogBase => ({
  position: emptyLog,
  timeMs: 0,
  configuration: createVoterConfiguration(voters),
  configurationIndex: emptyLog.index,
  formatLevel: 1,
});

function listConfigurations(voters: readonly ReplicaId[], entries: readonly Entry[]): IndexedConfiguration[] {
  const logged = entries
    .filter(({ kind }) => kind === 'configuration')
    .map(({ index, payload }) => ({ index, configuration: decodeConfiguration(payload).configuration }));
  return [{ index: emptyLog.index, configuration: createVoterConfiguration(voters) }, ...logged];
}

/** Includes every entry that raises the format level. `RaftLog` determines which of them are committed. */
function readFormatLevel(entries: readonly Entry[], bootstrapLevel: number): StoredFormatLevel {
  const raises = entries
    .filter(({ kind }) => kind === 'format-level')
    .map(({ index, payload }) => ({ index, level: decodeFormatLevel(payload) }));
  return { level: bootstrapLevel, written: bootstrapLevel, raises };
}

/** Omits the writes that only set the base. */
export const filterAppendWrites = (writes: readonly LogWrite[]): readonly AppendWrite[] =>
  writes.filter((write): write is AppendWrite => !('base' in write));
