/**
 * One seed, one run: real nodes on simulated machines, clients on all of them, faults for a while, then none for a random
 * majority, then none at all. Safety is checked after every step; afterwards all must converge, serve, and hold every
 * acknowledged span.
 */
import { limits } from '../../src/common/limits.ts';
import type { Logger } from '../../src/common/logger.ts';
import { asIndex, asNodeId, type Mode, modes, type NodeId, toNodeId, toReplicaId } from '../../src/raft/types.ts';
import { parseEntryKey } from '../../src/store/log/log-keys.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import { checkHistory, HistoryRecorder } from '../support/history.ts';
import { ConfigurationTracker } from './configuration-tracker.ts';
import { ApWitness } from './ap-witness.ts';
import { ArchivePlace } from './archive-place.ts';
import { CleanWitness } from './clean-witness.ts';
import { FaultAtlas } from './fault-atlas.ts';
import type { ApObserver, ClientTarget } from './client.ts';
import { CountedSpans } from './counted-spans.ts';
import { checkReceivedFormat, checkWrittenFormat, newFormats, oldFormats } from './format-levels.ts';
import type { InvariantName } from './invariants.ts';
import { Journal, type TimedEvent } from './journal.ts';
import type { SimLinks } from './links.ts';
import { MessageLinks } from './message-links.ts';
import { Nemesis } from './nemesis.ts';
import { fromByteKey } from './platform/ordered-bytes.ts';
import type { SimProcess } from './platform/process.ts';
import { SimRandom } from './platform/random.ts';
import { SimScheduler } from './platform/scheduler.ts';
import { type Boot, clockToleranceMs, type SimRetention, SimNode } from './sim-node.ts';
import { TcpLinks } from './tcp-links.ts';
import { Violation, violation, Witness } from './witness.ts';
import { SimWorkload } from './workload.ts';

export interface SimulationOptions {
  readonly seed: number;
  /** 3 or 5; drawn from the seed when absent. */
  readonly nodes?: number;
  /** The mode changes; drawn from the seed when absent. */
  readonly modes?: true;
  /** How long faults go on, virtual ms. */
  readonly faultMs?: number;
  /** The only faults that come, by their number in the trace. */
  readonly only?: readonly string[];
  /** Called with each event, for people. */
  readonly trace?: (line: string) => void;
  /** Keep every event for the report. */
  readonly keepEvents?: boolean;
}

export interface SimulationReport {
  readonly seed: number;
  readonly nodes: number;
  readonly simulatedMs: number;
  /** Of the scheduler. */
  readonly steps: number;
  /** Hash over all events: the same seed gives the same one. */
  readonly traceHash: string;
  readonly faults: ReadonlyMap<string, number>;
  /** What was reached at least once, of `coverageMarks`. */
  readonly marks: ReadonlySet<CoverageMark>;
  readonly acked: number;
  readonly unknown: number;
  readonly reads: number;
  /** Empty unless they were to be kept. */
  readonly events: readonly TimedEvent[];
}

/** What a run has to reach now and then, or its faults went blunt. */
export const coverageMarks = [
  'leader change',
  'leadership transfer',
  'conflict truncation',
  'recovering voter',
  're-proposed block',
  'unknown outcome',
  'index rebuild',
  'repaired entry',
  'damage met by the scrub',
  'full disk',
  'data refused for space',
  'handed over for health',
  'paged read',
  'split export',
  'joint change',
  'promotion',
  'replacement',
  'trim',
  'base install',
  'expired read',
  'clock jump',
  'TCP transport',
  'majority alone',
  'format upgrade',
  'acknowledged alone',
  'mode switch',
  'read in mode ap',
  'search',
  'search in pages',
  'counted spans',
  'told change',
  'archived file',
  'deleted trace',
  'copy of a held trace',
] as const;
export type CoverageMark = (typeof coverageMarks)[number];

/** A run that broke a rule. The message tells which, and the events before it. */
export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
  /** The rule alone, in one line. */
  readonly verdict: string;
  /** The violated invariant, such as `L6`, or the start of the verdict if it names none. */
  readonly invariant: string;
  /** Numbers of the faults that came, and when it was over, virtual ms: where to begin making the seed smaller. */
  readonly faultNumbers: readonly string[];
  readonly timeMs: number;
  readonly events: readonly TimedEvent[];

  constructor(options: {
    seed: number;
    verdict: string;
    lastLines: readonly string[];
    faultNumbers: readonly string[];
    timeMs: number;
    events: readonly TimedEvent[];
    cause: Error;
  }) {
    const lines = options.lastLines.map((line) => `  ${line}`).join('\n');
    super(`seed ${options.seed}: ${options.verdict}\nlast events:\n${lines}`, { cause: options.cause });
    this.verdict = options.verdict;
    this.invariant = /^[A-Z]\d+/.exec(options.verdict)?.[0] ?? options.verdict.slice(0, 40);
    this.faultNumbers = options.faultNumbers;
    this.timeMs = options.timeMs;
    this.events = options.events;
  }
}

/** With what comes before and after, a minute of simulated time and more. */
const defaultFaultMs = 60_000;
const foundedWithinMs = 15_000;
const convergeWithinMs = 25_000;
/** An upload that comes late, and the look for it. */
const archiveCleanWithinMs = 60_000;
/** Two passes of the scrub with the rest between them, and a repair. */
const scrubbedWithinMs = 25_000;
/** Ten times what a run takes: nodes that keep one another busy for nothing. */
const stepsMax = 1_000_000;
/** A minute by a clock that runs a tenth too fast. */
const reliefGapMsMin = 0.9 * limits.reliefEveryMs;
/** Of seeds; the others run over messages, which is quicker and harsher. */
const tcpShare = 0.15;
/** Of seeds that upgrade nothing: the mode of the cluster is AP at times. */
const modesShare = 0.4;
/** Of seeds: the cluster begins with binaries of before, which are replaced one after the other before the faults come. */
const upgradeShare = 0.15;
/** Of seeds: blocks are as large as on real machines. */
const largeBlocksShare = 0.1;
const raisedWithinMs = 10_000;

export async function simulate(options: SimulationOptions): Promise<SimulationReport> {
  return new Simulation(options).run();
}

class Simulation {
  readonly #options: SimulationOptions;
  readonly #random: SimRandom;
  readonly #retention: SimRetention;
  readonly #hasLargeBlocks: boolean;
  readonly #archive: ArchivePlace;
  readonly #countedSpans = new CountedSpans();
  readonly #scheduler = new SimScheduler();
  readonly #journal: Journal;
  readonly #marks = new Set<CoverageMark>();
  readonly #configurations: ConfigurationTracker;
  readonly #atlas: FaultAtlas;
  readonly #nodes: SimNode[] = [];
  readonly #witness: Witness;
  readonly #cleanWitness: CleanWitness;
  readonly #nemesis: Nemesis;
  readonly #history: HistoryRecorder;
  readonly #workload: SimWorkload;
  /** Last entry by boot, to notice truncations; state by node, to notice changes. */
  readonly #lastIndex = new Map<string, number>();
  /** Where each node's process was when it was looked at. */
  readonly #lookedAt = new Map<NodeId, { readonly boot: Boot | null; readonly turns: number }>();
  readonly #states = new Map<NodeId, string>();
  /** What each boot has heard of the hard-state counters of the others. */
  readonly #counters = new Map<string, Map<NodeId, number>>();
  /** When each boot last handed over for the sake of its disk. */
  readonly #reliefs = new Map<string, number>();
  /** While the binaries of the founders are replaced. */
  #upgrading = false;
  /** null: the cluster is in CP all the time. */
  readonly #apWitness: ApWitness | null;
  readonly #firstMode: Mode;
  #failure: Error | null = null;

  constructor(options: SimulationOptions) {
    this.#options = options;
    this.#random = new SimRandom(options.seed);
    const scheduler = this.#scheduler;
    const nowMs = (): number => scheduler.nowMs;
    this.#journal = new Journal({ nowMs, trace: options.trace, keepEvents: options.keepEvents === true });
    const size = options.nodes ?? (this.#random.chance(0.3) ? 5 : 3);
    const spares = size < 5 ? 1 + this.#random.below(2) : this.#random.below(2);
    const ids = Array.from({ length: size + spares }, (_, n) => asNodeId(`n${n + 1}`));
    const members = ids.slice(0, size);
    const links = this.#newLinks(ids);
    this.#archive = new ArchivePlace({
      scheduler,
      random: this.#random.fork('files'),
      deleteSome: (payloads, process) => this.#deleteSome(payloads, process),
      isCalm: () => this.#workload.deletions.isOn && !this.#workload.isOpen,
      broken: (what) => (this.#failure ??= violation(what)),
    });
    this.#retention = drawRetention(this.#random.fork('retention'));
    this.#hasLargeBlocks = this.#random.fork('blocks').chance(largeBlocksShare);
    this.#upgrading = options.modes !== true && this.#random.fork('upgrade').chance(upgradeShare);
    const modeRandom = this.#random.fork('mode');
    const changesMode = options.modes === true || (!this.#upgrading && modeRandom.chance(modesShare));
    this.#firstMode = changesMode ? modeRandom.pick(modes) : 'cp';
    for (const id of ids) this.#nodes.push(this.#newNode(id, members.includes(id) ? members : [], links));
    const old = this.#random.fork('release').pick(oldFormats);
    if (this.#upgrading) for (const node of this.#nodes.slice(0, size)) node.formats = old;
    this.#configurations = new ConfigurationTracker(members);
    this.#atlas = new FaultAtlas(this.#nodes, this.#configurations);
    const disks = new Map(this.#nodes.map((node) => [node.id, node.view]));
    this.#cleanWitness = new CleanWitness(disks);
    this.#apWitness = changesMode
      ? new ApWitness({
          disks,
          isHurt: (node) => {
            const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
            return [damaged, damagedNonVoters, lostVoters].some((hurt) => hurt.has(asNodeId(node)));
          },
          isCommitted: (spanId) => this.#witness.isCommitted(spanId),
          step: () => this.#scheduler.eventCount,
          bootOf: (node) => this.#node(asNodeId(node)).boot?.name ?? '',
          isMember: (node) => this.#members.some(({ id }) => id === node),
        })
      : null;
    this.#witness = new Witness({
      disks,
      firstApplied: (entry) => {
        this.#apWitness?.committed(entry);
        this.#countedSpans.committed(entry);
        this.#workload.notices.committed(entry);
        this.#archive.committed(entry);
        this.#cleanWitness.committed(entry);
        if (this.#cleanWitness.hasDeleted(entry)) this.#nemesis.onDeletedTracesCommitted();
      },
      damaged: this.#atlas.damaged,
      damagedOutside: this.#atlas.damagedNonVoters,
      lost: this.#atlas.lostVoters,
      configurations: this.#configurations,
      holes: this.#atlas.holes,
      nowMs,
      ageMsMin: ageMsMinOf(this.#retention),
    });
    this.#nemesis = new Nemesis({
      nodes: this.#nodes,
      links,
      scheduler,
      random: this.#random.fork('nemesis'),
      atlas: this.#atlas,
      configurations: this.#configurations,
      getVoters: () => this.#voters,
      getCommitIndex: () => this.#witness.highestCommitted,
      getObservedCounter: (node) => this.#counterHeard(node),
      onLocalLogLost: (node) => this.#apWitness?.lost(node.id),
      reportViolation: (what) => (this.#failure ??= violation(what)),
      only: options.only === undefined ? null : new Set(options.only),
      recordFault: (action, nodes) => {
        this.#journal.add({ kind: 'fault', action, nodes });
        if (nodes.length > 0) this.#workload.stir();
      },
    });
    this.#history = new HistoryRecorder(nowMs);
    this.#workload = new SimWorkload({
      scheduler,
      random: this.#random.fork('workload'),
      history: this.#history,
      getTargets: () => targetsOf(this.#nodes.filter((node) => this.#mayServe(node))),
      reportViolation: (what) => (this.#failure ??= violation(what)),
      expired: (spanIds, base) => this.#witness.expired(spanIds, base),
      acknowledged: (spanIds, node) => this.#guard(() => this.#witness.acknowledged(spanIds, node)),
      apObserver: this.#apWitness && guarded(this.#apWitness, (check) => this.#guard(check)),
      recordOperation: (operation) => this.#journal.add({ kind: 'client', ...operation }),
      countedSpans: this.#countedSpans,
      hasHolds: this.#archive.hasHolds,
      hasLargeBlocks: this.#hasLargeBlocks,
      onDisk: (id) => {
        const node = this.#node(asNodeId(id));
        const state = node.view.hardState();
        const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
        const isHurt = [damaged, damagedNonVoters, lostVoters].some((hurt) => hurt.has(node.id));
        return isHurt || state === null
          ? null
          : { replica: toReplicaId(node.id, state.incarnation), commit: state.commit };
      },
    });
  }

  /** Only while clients work: the checks at the end need a log that has come to rest. */
  #deleteSome(payloads: readonly Uint8Array[], process: SimProcess): boolean {
    const { deletions, isOpen } = this.#workload;
    const node = this.#nodes.find(({ boot }) => boot?.process === process);
    const traceIds = deletions.lastingIn(payloads).slice(0, 1);
    if (!isOpen || node === undefined || traceIds.length === 0) return false;
    deletions.deleteNow(node.id, traceIds);
    return true;
  }

  /** Whoever may be a voter, as far as anybody knows. */
  #mayServe(node: SimNode): boolean {
    return node.store?.cluster.replicaStatus != null || this.#atlas.isPotentialVoter(node);
  }

  get #voters(): readonly SimNode[] {
    const { latest } = this.#configurations;
    if (latest === null) return this.#nodes.filter((node) => this.#atlas.isPotentialVoter(node));
    return this.#nodes.filter(({ id }) => latest.voters.some((voter) => toNodeId(voter) === id));
  }

  /** Who is, or becomes by itself, a voter. */
  get #members(): readonly SimNode[] {
    const { latest } = this.#configurations;
    const learners = new Set(latest?.learners.map(({ replica }) => replica));
    const isLearner = ({ id, view }: SimNode): boolean =>
      learners.has(toReplicaId(id, view.hardState()?.incarnation ?? ''));
    return this.#nodes.filter((node) => this.#voters.includes(node) || isLearner(node));
  }

  #newLinks(members: readonly NodeId[]): SimLinks {
    const scheduler = this.#scheduler;
    const random = this.#random.fork('network');
    if (this.#random.chance(tcpShare)) {
      this.#marks.add('TCP transport');
      const getSkew = (id: NodeId): SimNode['skew'] => this.#node(id).skew;
      return new TcpLinks({ scheduler, random, members, getSkew });
    }
    return new MessageLinks({ scheduler, random, record: (text) => this.#journal.add({ kind: 'note', text }) });
  }

  #newNode(id: NodeId, members: readonly NodeId[], links: SimLinks): SimNode {
    return new SimNode({
      id,
      members,
      scheduler: this.#scheduler,
      random: this.#random.fork(id),
      links,
      retention: this.#retention,
      hasLargeBlocks: this.#hasLargeBlocks,
      mode: this.#firstMode,
      archive: (process, random) => this.#archive.for(process, random),
      logger: this.#logger(id),
      observer: {
        needsSendTimes: this.#options.keepEvents === true,
        onSend: (from, _to, message) =>
          this.#guard(() => {
            this.#witness.message(from, message);
            this.#cleanWitness.message(from, message);
          }),
        onDeliver: (from, to, message, sentMs) => {
          this.#heard(from, to, message);
          if (this.#upgrading) this.#guard(() => checkReceivedFormat(this.#node(to), message));
          this.#journal.add({ kind: 'message', from, to, name: nameOf(message), sentMs });
        },
        onWritten: (entry) => {
          this.#configurations.onWritten(entry);
          this.#cleanWitness.written(id, entry);
          this.#guard(() => this.#witness.written(entry));
          if (this.#upgrading) this.#guard(() => checkWrittenFormat(this.#node(id), entry, this.#members));
        },
        onApplied: (node, boot, entry) =>
          this.#guard(() => {
            this.#witness.applied(node, boot, entry);
            this.#apWitness?.applied(node, boot, entry);
          }),
        onFatal: (node, error) => this.#stopped(node, error),
      },
    });
  }

  #node(id: NodeId): SimNode {
    const found = this.#nodes.find((node) => node.id === id);
    if (found === undefined) throw new Error(`there is no node ${id}`);
    return found;
  }

  async run(): Promise<SimulationReport> {
    try {
      for (const node of this.#nodes) node.start();
      await this.#until(foundedWithinMs, 'the cluster is founded', () =>
        this.#nodes.some(({ store }) => store?.cluster.replicaStatus?.leader != null),
      );
      this.#workload.start();
      if (this.#upgrading) await this.#upgrade();
      this.#nemesis.start();
      if (this.#apWitness !== null) this.#nemesis.startModeFaults();
      if (this.#workload.deletions.isOn) this.#nemesis.startDeletionFaults(this.#workload.deletions);
      await this.#advance(this.#options.faultMs ?? defaultFaultMs);
      this.#workload.stop();
      const { healthyNodes, isWholeCluster } = this.#nemesis.healMajority();
      const names = healthyNodes.map(({ id }) => id).join(' ');
      await this.#converge(
        (node) => healthyNodes.includes(node),
        isWholeCluster,
        `${names} are ready and equal by themselves`,
      );
      this.#nemesis.healAll();
      if (!isWholeCluster) await this.#converge(() => true, true, 'all members are ready and equal');
      await this.#until(
        archiveCleanWithinMs,
        'deleted traces have left the archive',
        () => this.#archive.isClean,
        'V3',
      );
      this.#nemesis.damageUnreadEntry();
      if (this.#workload.deletions.isOn)
        this.#nemesis.restoreOriginalPayload((index) => this.#cleanWitness.original(index));
      await this.#until(
        scrubbedWithinMs,
        'every disk of a member holds every committed entry, and nothing that was trimmed',
        this.#whenLogsChange(() => this.#areDisksWhole(this.#members)),
        'X7',
      );
      this.#checkHistory();
    } catch (error) {
      throw this.#explain(error);
    }
    return this.#report();
  }

  /** One founder after the other gets the new binary, under load, while others come and go with what they have. */
  async #upgrade(): Promise<void> {
    const random = this.#random.fork('upgrades');
    const founders = this.#members;
    for (const node of random.shuffle(founders)) {
      await this.#advance(random.below(1_500));
      const other = random.pick(founders);
      const crashes = other !== node && random.chance(0.5);
      if (crashes) other.crash(random.chance(0.5) ? 'power' : 'process');
      await this.#complete(node.stop());
      // At once: whoever brought it down before may start it again, too.
      node.formats = newFormats;
      await this.#advance(random.below(500));
      for (const one of crashes ? random.shuffle([node, other]) : [node]) {
        one.start();
        await this.#advance(random.below(500));
      }
    }
    await this.#until(raisedWithinMs, 'the format level is raised', () =>
      founders.every(({ store }) => store?.cluster.replicaStatus?.formatLevel === newFormats.newest),
    );
    this.#upgrading = false;
    this.#marks.add('format upgrade');
  }

  #report(): SimulationReport {
    const { acked, unknown, reads, pagedReads, splitExports } = this.#workload.counts;
    const marks: [CoverageMark, boolean][] = [
      ['leader change', this.#witness.leaderChanges > 1],
      ['re-proposed block', this.#witness.reproposed],
      ['unknown outcome', unknown > 0],
      ['full disk', this.#nodes.some(({ disk }) => disk.wasFull)],
      ['data refused for space', this.#workload.counts.refusedForSpace > 0],
      ['paged read', pagedReads > 0],
      ['split export', splitExports > 0],
      ['trim', this.#witness.trims > 0],
      ['base install', this.#witness.installedBase],
      ['expired read', this.#workload.counts.expiredReads > 0],
      ['clock jump', this.#nemesis.counts.has('clock jump')],
      ['joint change', this.#configurations.sawJoint],
      ['promotion', this.#configurations.sawPromotion],
      ['replacement', this.#configurations.sawReplacement],
      ['acknowledged alone', (this.#apWitness?.count ?? 0) > 0],
      ['mode switch', this.#nemesis.counts.has('mode switch')],
      ['read in mode ap', this.#workload.counts.staleReads > 0],
      ['search', this.#workload.searches.counts.searches > 0],
      ['search in pages', this.#workload.searches.counts.pagedSearches > 0],
      ['counted spans', this.#workload.counters.counts.answers > 0],
      ['told change', this.#workload.notices.counts.told > 0],
      ['archived file', this.#archive.files > 0],
      ['deleted trace', this.#workload.deletions.counts.looks > 0],
      ['copy of a held trace', this.#archive.held > 0],
    ];
    for (const [mark, reached] of marks) if (reached) this.#marks.add(mark);
    return {
      seed: this.#options.seed,
      nodes: this.#nodes.length,
      simulatedMs: this.#scheduler.nowMs,
      steps: this.#scheduler.eventCount,
      traceHash: this.#journal.digest(),
      faults: this.#nemesis.counts,
      marks: this.#marks,
      acked,
      unknown,
      reads,
      events: this.#journal.events,
    };
  }

  /**
   * The members that are `there` become ready and equal, take a write each, and have all that was ever acknowledged. They are
   * equal, so one of a majority speaks for it; at the end all are asked.
   */
  async #converge(there: (node: SimNode) => boolean, everyone: boolean, what: string): Promise<void> {
    if (!everyone) this.#marks.add('majority alone');
    const members = (): readonly SimNode[] => this.#members.filter(there);
    const equal = (): boolean =>
      members().every(({ store }) => store?.ready === true && store.admissionError === null) &&
      new Set(members().map(({ store }) => store?.cluster.replicaStatus?.applied)).size === 1;
    await this.#until(convergeWithinMs, what, equal);
    const nodes = members();
    for (const target of targetsOf(nodes)) {
      const written = this.#workload.write('at last', target, this.#workload.request());
      if (!(await this.#complete(written)) && this.#isMember(target))
        throw violation(`L1: ${target.id} takes no write though all is well`);
    }
    if (this.#apWitness !== null)
      await this.#until(
        convergeWithinMs,
        'every node that is there has copied what it took in mode ap',
        () => members().every(({ store }) => store?.cluster.unreplicated.blocks === 0) && equal(),
      );
    const readers = targetsOf(everyone ? nodes : [this.#random.pick(nodes)]);
    for (const target of readers) {
      const { searches, counters, notices, deletions } = this.#workload;
      // A node that is replaced leaves the cluster at this time, and then refuses every page.
      const others = (): readonly ClientTarget[] => targetsOf(nodes).filter((other) => this.#isMember(other));
      await this.#atLast(target, 'search', () => searches.listAll('at last', target, others));
      await this.#atLast(target, 'count spans', () => counters.countAll(target));
      await this.#atLast(target, 'list its events', () => notices.listAll(target));
      await this.#atLast(target, 'look for deleted traces', () => deletions.lookForAll(target));
      for (const trace of this.#workload.traces) {
        const read = (): Promise<ReadonlySet<string> | null> => this.#workload.read('at last', target, trace);
        const spanIds = await this.#atLast(target, `read trace ${trace}`, read);
        if (everyone && spanIds !== null) this.#apWitness?.shownAtLast(target.id, trace, spanIds);
      }
    }
    if (everyone) await this.#checkClean(nodes);
    this.#checkGuards();
  }

  /** Deleted traces leave the files of all nodes. Damage can bring back what a disk had before. */
  async #checkClean(nodes: readonly SimNode[]): Promise<void> {
    const ids = this.#workload.deletions.deletedIds;
    if (ids.length === 0) return;
    const isClean = ({ store }: SimNode): boolean => {
      const newest = store?.deletions.all.at(-1);
      const own = newest && store?.deletions.getNodeStatuses(newest.deletion);
      return own?.every(({ state }) => state === 'clean') ?? false;
    };
    await this.#until(convergeWithinMs, 'all files are clean of deleted traces', () => nodes.every(isClean), 'Y2');
    const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
    for (const { id, disk } of nodes) {
      if ([damaged, damagedNonVoters, lostVoters].some((hurt) => hurt.has(id))) continue;
      for (const [name, { contents }] of disk.keyValues)
        for (const key of contents.all()) {
          if (name === 'log' && this.#cleanWitness.hasCleaned(id, parseEntryKey(fromByteKey(key)))) continue;
          const value = Buffer.from(contents.get(key) ?? []);
          // A span begins with the tag and the length of its trace id. The list of deleted traces has the ids alone.
          const found = ids.find((traceId) => value.includes(Buffer.concat([Buffer.of(0x0a, 16), traceId])));
          if (found !== undefined)
            throw violation(
              `Y2: the store ${name} of ${id} has spans of trace ${found.toString('hex')}, which was deleted`,
            );
        }
    }
  }

  /** Still: a change that was asked for before may have taken it out meanwhile. */
  #isMember({ id }: ClientTarget): boolean {
    return this.#members.some((node) => node.id === id);
  }

  /** Evaluates an expensive condition only after a log on some disk has changed, or an entry was committed. */
  #whenLogsChange(isMet: () => boolean): () => boolean {
    let checkedVersion = -1;
    return () => {
      const version = this.#nodes.reduce((sum, { view }) => sum + view.logVersion, this.#witness.highestCommitted);
      if (version === checkedVersion) return false;
      checkedVersion = version;
      return isMet();
    };
  }

  /** Each committed entry stands on the disk of each of these nodes, whole and the same: the scrub has seen to it. */
  #areDisksWhole(nodes: readonly SimNode[]): boolean {
    const [one, ...others] = nodes;
    if (one === undefined) return true;
    if (nodes.some(({ view }) => view.trimmedEntryCount > 0)) return false;
    const base = Math.max(...nodes.map(({ view }) => view.base));
    for (let index = this.#witness.highestCommitted; index > base; index -= 1) {
      const hash = one.view.entry(asIndex(index))?.hash;
      if (hash === undefined || others.some(({ view }) => view.entry(asIndex(index))?.hash !== hash)) return false;
    }
    return true;
  }

  #checkHistory(): void {
    const verdict = checkHistory(this.#history.history());
    if (!verdict.ok) throw violation(`R7: ${verdict.fault} on trace ${verdict.trace}: ${verdict.explanation}`);
  }

  /** A first read may find the index damaged and be told to come back; after that it must be answered. */
  async #atLast<Answer>(target: ClientTarget, what: string, ask: () => Promise<Answer | null>): Promise<Answer | null> {
    for (let attempt = 0; attempt < 20 && this.#isMember(target); attempt += 1) {
      const answer = await this.#complete(ask());
      if (answer !== null) return answer;
      await this.#advance(100);
    }
    if (!this.#isMember(target)) return null;
    throw violation(`L1: ${target.id} cannot ${what} though all is well`);
  }

  /** What an operation of a node or a client comes to. */
  async #complete<Result>(operation: Promise<Result>): Promise<Result> {
    try {
      return await this.#scheduler.complete(operation, () => this.#atRest());
    } finally {
      this.#checkGuards();
    }
  }

  async #advance(durationMs: number): Promise<void> {
    await this.#scheduler.run({ untilMs: this.#scheduler.nowMs + durationMs, afterEvent: () => this.#atRest() });
    this.#checkGuards();
  }

  async #until(timeoutMs: number, what: string, reached: () => boolean, broken: InvariantName = 'L1'): Promise<void> {
    let done = false;
    const deadlineMs = this.#scheduler.nowMs + timeoutMs;
    await this.#scheduler.run({
      untilMs: deadlineMs,
      afterEvent: () => {
        if (this.#atRest()) return true;
        return (done = reached());
      },
    });
    this.#checkGuards();
    if (!done)
      throw violation(`${broken}: within ${timeoutMs} ms it did not come true that ${what}${this.#describeNodes()}`);
  }

  #describeNodes(): string {
    return this.#nodes
      .map(
        ({ id, store }) =>
          `\n  ${id}: ${store === null ? 'down' : (store.cluster.status.waiting ?? 'ready')} ${JSON.stringify(store?.cluster.replicaStatus)}`,
      )
      .join('');
  }

  /** After every event: the invariants that need only a look. True stops the run: something is broken. */
  #atRest(): boolean {
    this.#guard(() => {
      if (this.#scheduler.eventCount > stepsMax)
        throw violation(`L3: it does not come to rest within ${stepsMax} steps`);
      for (const node of this.#nodes) this.#look(node);
    });
    return this.#failure !== null;
  }

  #look(node: SimNode): void {
    const { id, boot } = node;
    const before = this.#lookedAt.get(id);
    const turns = boot?.process.activityCount ?? 0;
    if (before !== undefined && before.boot === boot && before.turns === turns) return;
    this.#lookedAt.set(id, { boot, turns });
    const status = boot?.store?.cluster.replicaStatus;
    const state = boot === null ? 'down' : boot.process.paused ? 'paused' : (status?.role ?? 'starting');
    if (this.#states.get(id) !== state) {
      this.#states.set(id, state);
      this.#journal.add({ kind: 'state', node: id, state, term: status?.term ?? 0 });
    }
    if (boot == null || status == null) return;
    const incarnation = node.view.hardState()?.incarnation ?? '';
    if (this.#atlas.retiredIncarnations.has(incarnation))
      throw violation(`W3: ${id} lost all that it had promised, and takes part again as ${id}#${incarnation}`);
    this.#witness.status(id, boot.name, status, boot.process);
    const mode = boot.store?.cluster.mode;
    if (mode !== undefined) this.#apWitness?.says(id, mode.epoch);
    // In AP a node needs no leader.
    const isReady = boot.store?.ready === true && mode?.mode === 'cp';
    this.#witness.ready(id, boot.name, status, isReady);
    if (status.lostTail !== null) this.#marks.add('recovering voter');
    else if (status.applied >= this.#witness.highestCommitted)
      this.#atlas.onCaughtUp(node, this.#witness.highestCommitted);
    if (status.last < (this.#lastIndex.get(boot.name) ?? 0)) {
      this.#marks.add('conflict truncation');
      this.#nemesis.onEntriesReplaced(node);
    }
    this.#lastIndex.set(boot.name, status.last);
  }

  #heard(from: NodeId, to: NodeId, message: PeerMessage): void {
    if (message.kind !== 'report') return;
    const boot = this.#node(to).boot?.name ?? '';
    const heard = this.#counters.get(boot) ?? new Map<NodeId, number>();
    this.#counters.set(boot, heard.set(from, message.hardStateCounter));
  }

  #counterHeard(node: SimNode): number {
    const others = this.#voters.filter((other) => other !== node);
    return Math.min(...others.map(({ boot }) => this.#counters.get(boot?.name ?? '')?.get(node.id) ?? 0));
  }

  #guard(check: () => void): void {
    try {
      check();
    } catch (error) {
      this.#failure ??= error instanceof Error ? error : new Error(String(error));
    }
  }

  #checkGuards(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  /** A node stopped by itself: right after a write error, or because it must stay away; a bug otherwise. */
  #stopped(node: SimNode, error: Error): void {
    this.#journal.add({ kind: 'note', text: `stopped ${node.id}: ${error.message}` });
    if (node.disk.hasWriteFailed || this.#atlas.lostVoters.has(node.id)) return;
    this.#failure ??= violation(`L5: ${node.id} stopped by itself: ${error.stack ?? error.message}`);
  }

  #logger(id: NodeId): Logger {
    const note = (level: string) => (fields: object, message: string) => {
      if (message.startsWith('the index is rebuilt')) this.#marks.add('index rebuild');
      if (message === 'this node handed over to a new leader') this.#handedOver(id, fields);
      if (message === 'a damaged log entry was repaired') this.#marks.add('repaired entry');
      if (message === 'traces are deleted') this.#archive.deletionBegun();
      if (message.startsWith('the scrub found damage')) this.#marks.add('damage met by the scrub');
      if (/founded the cluster|of the new cluster/.test(message)) this.#nemesis.onBootstrapStarted(this.#node(id));
      if (this.#options.trace !== undefined) this.#journal.log(`${id} ${level}: ${message} ${JSON.stringify(fields)}`);
    };
    return { debug: note('debug'), info: note('info'), warn: note('warn'), error: note('error') };
  }

  /** For the sake of its disk a leader goes at most once a minute, by its own clock (rule G3). */
  #handedOver(id: NodeId, fields: object): void {
    this.#marks.add('leadership transfer');
    const why = 'why' in fields ? fields.why : null;
    if (why !== 'slow disk' && why !== 'low space') return;
    this.#marks.add('handed over for health');
    const boot = this.#node(id).boot?.name ?? '';
    const before = this.#reliefs.get(boot);
    this.#reliefs.set(boot, this.#scheduler.nowMs);
    if (before !== undefined && this.#scheduler.nowMs - before < reliefGapMsMin)
      this.#failure ??= violation(`T5: ${id} handed over for ${why} twice within a minute`);
  }

  #explain(error: unknown): SimulationFailure {
    const cause = this.#failure ?? (error instanceof Error ? error : new Error(String(error)));
    return new SimulationFailure({
      seed: this.#options.seed,
      verdict: cause instanceof Violation ? cause.message : (cause.stack ?? cause.message),
      lastLines: this.#journal.lastLines,
      faultNumbers: this.#nemesis.faultIds,
      timeMs: this.#scheduler.nowMs,
      events: this.#journal.events,
      cause,
    });
  }
}

/** Of most seeds something expires: by age in some seconds, or by bytes after some dozens of exports. */
function drawRetention(random: SimRandom): SimRetention {
  const by = random.pick(['nothing', 'age', 'age', 'both', 'bytes', 'bytes']);
  return {
    ageMs: by === 'age' || by === 'both' ? random.between(5_000, 20_000) : null,
    bytes: by === 'bytes' || by === 'both' ? random.between(8_000, 60_000) : null,
  };
}

/** Entry times and the time that age goes by may each be off by the tolerance, and chips run a tenth too fast. */
function ageMsMinOf({ ageMs, bytes }: SimRetention): number | null {
  return ageMs === null || bytes !== null ? null : 0.9 * ageMs - 2 * clockToleranceMs;
}

/** A check that fails ends the run, and not the client that made it. */
function guarded(witness: ApWitness, guard: (check: () => void) => void): ApObserver {
  return {
    reads: () => witness.reads(),
    acknowledged: (...acknowledged) => guard(() => witness.acknowledged(...acknowledged)),
    shown: (shown) => guard(() => witness.shown(shown)),
  };
}

function targetsOf(nodes: readonly SimNode[]): ClientTarget[] {
  return nodes.flatMap(({ id, boot }) =>
    boot?.store == null ? [] : [{ id, store: boot.store, process: boot.process }],
  );
}

function nameOf(message: PeerMessage): string {
  return message.kind === 'raft' ? message.message.type : message.kind;
}
