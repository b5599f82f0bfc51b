/**
 * Runs scripted scenarios against real Raft cores. The script delivers each message and completes each disk write
 * explicitly. The commands are described in scenarios/README.md.
 *
 * Like a real node, the harness holds back a message until the term and vote that it depends on are durable (bug e3 in
 * known-bugs.ts). An attempt to deliver such a message prints `held: ballot not durable`. In commands and output,
 * `ballot` means the term and vote, and `promise` means the durable tail: the last log position that a replica has
 * acknowledged.
 */
import type { Message } from '../../src/raft/message.ts';
import { InvariantError } from '../../src/raft/invariant.ts';
import { asHash, asIndex, asReplicaId, asTerm, type LogPosition, type ReplicaId } from '../../src/raft/types.ts';
import {
  formatStateChange,
  formatEntries,
  formatMessage,
  formatPosition,
  formatState,
  summarizeState,
  formatWrite,
} from './format.ts';
import { runCommitIndexCommand, runVoteResultCommand } from './quorum-commands.ts';
import {
  defaultOptions,
  createDisk,
  createLog,
  TestReplica,
  type TestReplicaOptions,
  type SentMessage,
} from './test-replica.ts';

/** Selects the messages that a command applies to, as in `1->2 append first`. */
interface MessageSelector {
  readonly matches: (message: Message) => boolean;
  readonly which: 'all' | 'first' | 'last';
}

export class Harness {
  readonly #replicas = new Map<ReplicaId, TestReplica>();
  /** In the order of sending. */
  #inTransit: SentMessage[] = [];
  #delayed: SentMessage[] = [];
  #dropRules: ((message: Message) => boolean)[] = [];
  #lines: string[] = [];
  #isQuiet = false;

  /**
   * Executes one command and returns its output. Throws on an error in the script, but prints a violated invariant as
   * output.
   */
  run(line: string): string[] {
    this.#lines = [];
    this.#isQuiet = false;
    const tokens = line.trim().split(/\s+/);
    try {
      this.#execute(tokens[0] ?? '', tokens.slice(1));
    } catch (error) {
      if (!(error instanceof InvariantError)) throw new Error(`in "${line}": ${String(error)}`, { cause: error });
      this.#lines.push(`stopped by an invariant: ${error.message}`);
    }
    return this.#lines;
  }

  #execute(command: string, tokens: readonly string[]): void {
    const { names, settings } = parseArguments(tokens);
    switch (command) {
      case 'nodes':
        return this.#createCluster(Number(names[0]), settings);
      case 'disk':
        return this.#replaceDisk(this.#getReplica(names[0]), settings);
      case 'campaign':
        return this.#runOnEach(names[0], (replica) => replica.campaign());
      case 'elect':
        return this.#elect(this.#getReplica(names[0]));
      case 'tick':
        return this.#tick(names[0], Number((names[1] ?? 'x1').slice(1)));
      case 'deliver':
        return this.#selectMessages(names).forEach((sent) => this.#deliver(sent));
      case 'drop':
        return this.#selectMessages(names).forEach((sent) => this.#remove(sent));
      case 'duplicate':
        this.#inTransit.push(...this.#selectMessages(names));
        return;
      case 'delay':
        return this.#delay(this.#selectMessages(names));
      case 'resume':
        return this.#resume();
      case 'cut':
        this.#dropRules.push(parseSelector(names).matches);
        return;
      case 'heal':
        this.#dropRules = [];
        return;
      case 'persist':
        return this.#runOnEach(names[0], (replica) => {
          replica.persistTermAndVote();
          replica.persistLog();
        });
      case 'persist-ballot':
        return this.#runOnEach(names[0], (replica) => replica.persistTermAndVote());
      case 'persist-log':
        return this.#runOnEach(names[0], (replica) => replica.persistLog(names[1] === 'one' ? 1 : undefined));
      case 'propose':
        return this.#propose(this.#getReplica(names[0]), names.slice(1));
      case 'change':
        return this.#change(this.#getReplica(names[0]), names.slice(1), settings);
      case 'transfer':
        return this.#transfer(this.#getReplica(names[0]), asReplicaId(names[1] ?? ''));
      case 'trim':
        return this.#trim(this.#getReplica(names[0]), Number(names[1]));
      case 'read':
        return this.#runOnEach(names[0], (replica) => replica.read(names[1] ?? 'r'));
      case 'unreachable':
        return this.#runOnEach(names[0], (replica) => replica.reportUnreachable(asReplicaId(names[1] ?? '')));
      case 'stabilize':
        return this.#stabilize(names.filter((name) => name !== 'quietly')[0], names.includes('quietly'));
      case 'crash':
        return this.#crash(this.#getReplica(names[0]));
      case 'restart':
        return this.#restart(this.#getReplica(names[0]), settings);
      case 'state':
        return this.#printEach(names[0], (replica) => formatState(replica));
      case 'log':
        return this.#printEach(names[0], (replica) => [`${replica.id} ${formatEntries(replica.entries)}`]);
      case 'durable':
        return this.#printEach(names[0], formatDurableState);
      case 'messages':
        this.#lines.push(...this.#inTransit.map((sent) => this.#formatSent(sent)));
        return;
      case 'commit-index':
        this.#lines.push(runCommitIndexCommand(names));
        return;
      case 'vote-result':
        this.#lines.push(runVoteResultCommand(names));
        return;
      default:
        throw new Error(`no such command: ${command}`);
    }
  }

  #createCluster(count: number, settings: ReadonlyMap<string, string>): void {
    this.#replicas.clear();
    this.#inTransit = [];
    this.#delayed = [];
    this.#dropRules = [];
    const voters = Array.from({ length: count }, (_, index) => asReplicaId(`${index + 1}`));
    const getNumber = (name: string, fallback: number): number => Number(settings.get(name) ?? fallback);
    const options: TestReplicaOptions = {
      ...defaultOptions,
      history: new Map(),
      inflightLimits: {
        ...defaultOptions.inflightLimits,
        maxMessages: getNumber('window', defaultOptions.inflightLimits.maxMessages),
      },
      maxAppendEntries: getNumber('append-entries', defaultOptions.maxAppendEntries),
    };
    for (const id of voters) this.#replicas.set(id, new TestReplica(id, voters, parseDisk(settings), options));
    const spares = Array.from({ length: getNumber('spares', 0) }, (_, index) => asReplicaId(`${count + index + 1}`));
    for (const id of spares) this.#replicas.set(id, new TestReplica(id, voters, createDisk({}), options));
  }

  /** Restarts a replica from the given disk state. Used only during setup. */
  #replaceDisk(replica: TestReplica, settings: ReadonlyMap<string, string>): void {
    replica.crash();
    Object.assign(replica.disk, parseDisk(settings));
    replica.restart();
    replica.takeOutput();
  }

  #getReplica(name: string | undefined): TestReplica {
    const replica = this.#replicas.get(asReplicaId(name ?? ''));
    if (replica === undefined) throw new Error(`no replica ${name}`);
    return replica;
  }

  #selectReplicas(names: string | undefined): TestReplica[] {
    if (names === '') return [];
    if (names === undefined || names === '*') return [...this.#replicas.values()];
    return names.split(',').map((name) => this.#getReplica(name));
  }

  #runOnEach(names: string | undefined, action: (replica: TestReplica) => void): void {
    for (const replica of this.#selectReplicas(names)) {
      if (replica.isRunning) this.#runAndPrint(replica, () => action(replica));
    }
  }

  #printEach(names: string | undefined, format: (replica: TestReplica) => string[]): void {
    for (const replica of this.#selectReplicas(names)) this.#lines.push(...format(replica));
  }

  /** Runs an action on a replica, prints its state changes and output, and queues the messages that it sends. */
  #runAndPrint(replica: TestReplica, action: () => void): void {
    const before = summarizeState(replica);
    action();
    const outcome = replica.takeOutput();
    const change = formatStateChange(replica.id, before, summarizeState(replica));
    if (change !== null) this.#lines.push(change);
    for (const read of outcome.reads) {
      this.#lines.push(
        `${replica.id}: read ${read.requestId} ${read.index === null ? 'not confirmed' : `at index ${read.index}`}`,
      );
    }
    if (!this.#isQuiet) {
      for (const write of outcome.writes) this.#lines.push(`  write ${formatWrite(write)}`);
      for (const sent of outcome.sent) this.#lines.push(`  send ${formatMessage(sent.message)}`);
    }
    this.#inTransit.push(
      ...outcome.sent.filter(({ message }) => !this.#dropRules.some((shouldDrop) => shouldDrop(message))),
    );
  }

  /** Runs a whole election and prints only the result. */
  #elect(replica: TestReplica): void {
    this.#runOnEach(replica.id, () => replica.campaign());
    this.#stabilize(undefined, true);
    this.#lines = [replica.raft.role === 'leader' ? `${replica.id} leads term ${replica.raft.term}` : 'not elected'];
  }

  #tick(names: string | undefined, times: number): void {
    for (let count = 0; count < times; count += 1) this.#runOnEach(names, (replica) => replica.tick());
  }

  #selectMessages(names: readonly string[]): SentMessage[] {
    const { matches, which } = parseSelector(names);
    const matching = this.#inTransit.filter(({ message }) => matches(message));
    if (matching.length === 0) this.#lines.push('no such message');
    if (which === 'all') return matching;
    return which === 'first' ? matching.slice(0, 1) : matching.slice(-1);
  }

  #remove(sent: SentMessage): void {
    this.#inTransit.splice(this.#inTransit.indexOf(sent), 1);
  }

  #isHeld(sent: SentMessage): boolean {
    const sender = this.#getReplica(sent.message.from);
    return sender.isRunning && sender.isAwaitingSync(sent.requiredVersion);
  }

  #formatSent(sent: SentMessage): string {
    return `${formatMessage(sent.message)}${this.#isHeld(sent) ? ' (held: ballot not durable)' : ''}`;
  }

  #deliver(sent: SentMessage): void {
    if (this.#isHeld(sent)) {
      this.#lines.push(`held: ballot not durable: ${formatMessage(sent.message)}`);
      return;
    }
    this.#remove(sent);
    const receiver = this.#getReplica(sent.message.to);
    if (!this.#isQuiet)
      this.#lines.push(`${formatMessage(sent.message)}${receiver.isRunning ? '' : ' (lost: receiver down)'}`);
    if (receiver.isRunning) this.#runAndPrint(receiver, () => receiver.step(sent.message));
  }

  #delay(messages: readonly SentMessage[]): void {
    for (const sent of messages) {
      if (this.#isHeld(sent))
        throw new Error(`cannot delay a message that is still held back: ${formatMessage(sent.message)}`);
      this.#remove(sent);
      this.#delayed.push(sent);
    }
  }

  #resume(): void {
    this.#inTransit.push(...this.#delayed);
    this.#delayed = [];
  }

  /**
   * Completes all writes of the given replicas and delivers all messages between them, until none remain. Does not
   * tick.
   */
  #stabilize(names: string | undefined, quietly: boolean): void {
    this.#isQuiet = quietly;
    const replicas = this.#selectReplicas(names);
    const ids = new Set(replicas.map((replica) => replica.id));
    for (let round = 0; round < 1_000; round += 1) {
      const writing = replicas.filter(
        (replica) => replica.pendingWrites.length > 0 || replica.pendingTermAndVote !== null,
      );
      this.#runOnEach(writing.map((replica) => replica.id).join(','), (replica) => {
        replica.persistTermAndVote();
        replica.persistLog();
      });
      const ready = this.#inTransit.filter((sent) => {
        return ids.has(sent.message.from) && ids.has(sent.message.to) && !this.#isHeld(sent);
      });
      if (writing.length === 0 && ready.length === 0) return;
      for (const sent of ready) this.#deliver(sent);
    }
    throw new Error('the cluster did not stabilize within 1,000 rounds');
  }

  #propose(replica: TestReplica, payloads: readonly string[]): void {
    this.#runAndPrint(replica, () => {
      const result = replica.propose(...payloads);
      if (result !== 'appended') this.#lines.push(`${replica.id}: ${result}`);
    });
  }

  #change(replica: TestReplica, [kind, name]: readonly string[], settings: ReadonlyMap<string, string>): void {
    const target = asReplicaId(name ?? '');
    const replaced = settings.get('replaces');
    const expected = settings.get('expecting');
    const replaces = replaced === undefined ? null : asReplicaId(replaced);
    this.#runAndPrint(replica, () => {
      const result = replica.changeConfiguration(
        kind === 'add' ? { kind, replica: target, replaces, addresses: {} } : { kind: 'remove', replica: target },
        expected === undefined ? null : asIndex(Number(expected)),
      );
      if (result.outcome !== 'appended')
        this.#lines.push(`${replica.id}: ${result.outcome === 'refused' ? result.reason : result.outcome}`);
    });
  }

  #trim(replica: TestReplica, index: number): void {
    this.#runAndPrint(replica, () => {
      const result = replica.trim(index);
      if (result !== 'appended') this.#lines.push(`${replica.id}: ${result}`);
    });
  }

  #transfer(replica: TestReplica, target: ReplicaId): void {
    this.#runAndPrint(replica, () => {
      const result = replica.transfer(target);
      if (result !== 'started') this.#lines.push(`${replica.id}: ${result}`);
    });
  }

  #crash(replica: TestReplica): void {
    this.#inTransit = this.#inTransit.filter((sent) => sent.message.from !== replica.id || !this.#isHeld(sent));
    replica.crash();
  }

  #restart(replica: TestReplica, settings: ReadonlyMap<string, string>): void {
    const loseFrom = settings.get('lose-log-from');
    if (replica.isRunning) this.#crash(replica);
    replica.restart(loseFrom === undefined ? undefined : Number(loseFrom));
    this.#lines.push(...formatState(replica));
  }
}

function formatDurableState(replica: TestReplica): string[] {
  const { termAndVote, entries, durableTail, commit } = replica.disk;
  const vote = termAndVote.vote ?? '-';
  return [
    `${replica.id} term=${termAndVote.term} vote=${vote} promise=${formatPosition(durableTail)} commit=${commit} ${formatEntries(entries)}`,
  ];
}

function parseArguments(tokens: readonly string[]): { names: string[]; settings: Map<string, string> } {
  const isSetting = (token: string): boolean => /^[a-z-]+=/.test(token);
  const settings = tokens.filter(isSetting).map((token): [string, string] => {
    const [name = '', value = ''] = token.split('=');
    return [name, value];
  });
  return { names: tokens.filter((token) => !isSetting(token)), settings: new Map(settings) };
}

function parseDisk(settings: ReadonlyMap<string, string>): ReturnType<typeof createDisk> {
  const log = settings.get('log');
  const term = settings.get('term');
  const vote = settings.get('vote');
  const tailTerms = settings.get('promise');
  return createDisk({
    terms: log === undefined || log === '' ? [] : log.split(',').map(Number),
    ...(term === undefined ? {} : { term: Number(term) }),
    ...(vote === undefined ? {} : { vote: asReplicaId(vote) }),
    ...(tailTerms === undefined ? {} : { durableTail: parseTail(tailTerms) }),
    commit: Number(settings.get('commit') ?? 0),
  });
}

/** Returns the tail of a log with the given terms, as in `promise=1,1,2`. */
function parseTail(terms: string): LogPosition {
  const tail = createLog(terms.split(',').map(Number)).at(-1);
  return tail ?? { index: asIndex(0), term: asTerm(0), hash: asHash('') };
}

/** Parses `FROM->TO [TYPE] [first|last]`. `*` matches any replica. The default is all messages of any type. */
function parseSelector(tokens: readonly string[]): MessageSelector {
  const [from = '*', to = '*'] = (tokens[0] ?? '*->*').split('->');
  const which = tokens.find((token) => token === 'first' || token === 'last') ?? 'all';
  const type = tokens.slice(1).find((token) => token !== which);
  const isListed = (names: string, id: ReplicaId): boolean =>
    names === '*' || names.split(',').some((name) => name === id);
  return {
    which: which === 'first' || which === 'last' ? which : 'all',
    matches: (message) =>
      isListed(from, message.from) && isListed(to, message.to) && (type === undefined || message.type === type),
  };
}
