/**
 * Runs one seed: real nodes on simulated machines, with clients on all of them. Faults are injected for a while, then
 * end for a random majority, and finally for all nodes. Safety is checked after every step. At the end, all nodes must
 * converge, serve requests, and hold every acknowledged span.
 */
import { limits } from '../../src/common/limits.ts';
import type { Logger } from '../../src/common/logger.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asIndex, asNodeId, type Mode, modes, type NodeId, toNodeId, toReplicaId } from '../../src/raft/types.ts';
import type { PeerMessage, TransferRequest } from '../../src/replication/transport/transport.ts';
import { parseEntryKey } from '../../src/store/log/log-keys.ts';
import { checkHistory, HistoryRecorder } from '../support/history.ts';
import { ApChecker } from './ap-checker.ts';
import { type ApObserver, type ClientTarget, finalCheckClient } from './client.ts';
import { ConfigurationTracker } from './configuration-tracker.ts';
import { CountedSpans } from './counted-spans.ts';
import { scanTraceKeys } from './deleted-traces.ts';
import type { PackChange } from './disk-view.ts';
import { toSetName } from './export-request.ts';
import { FaultAtlas } from './fault-atlas.ts';
import type { FeatureOverrides } from './features.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';
import { checkBarrier, checkReceivedFormat, checkWrittenFormat, drawUpgrade, type Upgrade } from './format-levels.ts';
import { Violation, createViolation, InvariantChecker } from './invariant-checker.ts';
import type { InvariantName } from './invariants.ts';
import { Journal, type TimedEvent } from './journal.ts';
import type { SimLinks } from './links.ts';
import { LivelockDetector } from './livelock-detector.ts';
import { MessageLinks } from './message-links.ts';
import { Nemesis } from './nemesis.ts';
import { listColumnCaches, segmentEvents } from './observed-segments.ts';
import { checkEntriesPreserved, checkPackAllowed } from './pack-checker.ts';
import { listIndexes } from './pack-view.ts';
import type { SimProcess } from './platform/process.ts';
import { SimRandom } from './platform/random.ts';
import { SimScheduler } from './platform/scheduler.ts';
import { fromByteKey } from './platform/sorted-byte-map.ts';
import { PurgeChecker } from './purge-checker.ts';
import { SimArchive } from './sim-archive.ts';
import {
  type Boot,
  clockToleranceMs,
  maxPackAfterMs,
  maxUnflushedEntries,
  type SimRetention,
  SimNode,
} from './sim-node.ts';
import { SimPolicy } from './sim-policy.ts';
import { drawSlowLinkScenario, findSlowLinkViolation, runSlowLinkScenario } from './slow-links.ts';
import { TcpLinks } from './tcp-links.ts';
import { isTransferring, TransferChecker } from './transfer-checker.ts';
import { SimWorkload } from './workload.ts';

export interface SimulationOptions {
  readonly seed: number;
  /** 3 or 5. By default, drawn from the seed. */
  readonly nodes?: number;
  /** Forces a run with mode switches. By default, drawn from the seed. */
  readonly modes?: true;
  readonly features?: FeatureOverrides;
  /** Duration of the fault phase, in virtual milliseconds. */
  readonly faultMs?: number;
  /** Injects only the faults with these IDs, as shown in the verbose output. */
  readonly only?: readonly string[];
  /** Receives each event as a line of verbose output. */
  readonly trace?: (line: string) => void;
  /** Includes all events in the report. */
  readonly keepEvents?: boolean;
}

export interface SimulationReport {
  readonly seed: number;
  readonly nodes: number;
  /** The committed format level at the end of the run. */
  readonly formatLevel: number;
  readonly simulatedMs: number;
  /** Number of scheduler events. */
  readonly steps: number;
  /** A hash of all events. The same seed always yields the same hash. */
  readonly traceHash: string;
  readonly faults: ReadonlyMap<string, number>;
  /** The coverage marks that the run reached. */
  readonly marks: ReadonlySet<CoverageMark>;
  readonly acked: number;
  readonly unknown: number;
  readonly reads: number;
  /** Empty unless `keepEvents` is set. */
  readonly events: readonly TimedEvent[];
}

/** Situations that a minimum share of seeds must reach. Otherwise the faults no longer exercise that code. */
export const coverageMarks = [
  'leader change',
  'leadership transfer',
  'conflict truncation',
  'recovering voter',
  're-proposed block',
  'unknown outcome',
  'index rebuild',
  'repaired entry',
  'corruption found by scrub',
  'full disk',
  'write rejected for low disk space',
  'leadership transfer for disk health',
  'paged read',
  'split export',
  'joint consensus',
  'promotion',
  'replacement',
  'trim',
  'base install',
  'expired read',
  'clock jump',
  'TCP transport',
  'burst on a slow link',
  'majority-only convergence',
  'format upgrade',
  'upgrade barrier',
  'local acknowledgment',
  'mode switch',
  'confirmed policy change',
  'read in AP mode',
  'search',
  'paged search',
  'counted spans',
  'resent span counted once',
  'count with bounds',
  'service map from stored tables',
  'published change',
  'archived file',
  'deleted trace',
  'log record',
  'trace ID in several tenants',
  'trace ID deleted in another tenant',
  'copy of a held trace',
  'pack',
  'skipped range',
  'abandoned pack',
  'crash while packing',
  'trim inside a pack',
  'purged pack',
  'run index',
  'short run',
  'short run replaced',
  'corrupt pack dropped',
  'pack restored to catalog',
  'new member catch-up from packs',
  'pack transferred',
  'state transfer',
  'interrupted state transfer',
  'expiry markers fetched',
  ...segmentEvents,
] as const;
export type CoverageMark = (typeof coverageMarks)[number];

/** A run that violated an invariant. The message names the violation and lists the preceding events. */
export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
  /** The description of the violation, without the events. */
  readonly verdict: string;
  /** The violated invariant, such as `L6`, or the start of the verdict if it names none. */
  readonly invariant: string;
  /** The IDs of the injected faults, and the virtual time of the failure: the starting point for shrinking. */
  readonly faultIds: readonly string[];
  readonly timeMs: number;
  readonly events: readonly TimedEvent[];

  constructor(options: {
    seed: number;
    verdict: string;
    formatLevel: number;
    lastLines: readonly string[];
    faultIds: readonly string[];
    timeMs: number;
    events: readonly TimedEvent[];
    cause: Error;
  }) {
    const lines = options.lastLines.map((line) => `  ${line}`).join('\n');
    super(`seed ${options.seed}: ${options.verdict}\nformat level ${options.formatLevel}, last events:\n${lines}`, {
      cause: options.cause,
    });
    this.verdict = options.verdict;
    this.invariant = /^[A-Z]\d+/.exec(options.verdict)?.[0] ?? options.verdict.slice(0, 40);
    this.faultIds = options.faultIds;
    this.timeMs = options.timeMs;
    this.events = options.events;
  }
}

const defaultFaultMs = 60_000;
const bootstrapTimeoutMs = 15_000;
const convergenceTimeoutMs = 25_000;
/** Allows for a late upload, and for the sweep that finds it. */
const archivePurgeTimeoutMs = 60_000;
/** Allows for two scrub passes, the delay between them, and a repair. */
const scrubTimeoutMs = 25_000;
/** Far longer than the deadline of any request, or of all requests of one final check. */
const operationTimeoutMs = 600_000;
/** The minimum interval between transfers for disk health, on a clock that runs 10% fast. */
const minHealthTransferGapMs = 0.9 * limits.diskTransferIntervalMs;
/**
 * Fraction of seeds that use the TCP transport. The others use the message-level network, which is faster and harsher.
 */
const tcpShare = 0.15;
/** Fraction of seeds that also check flow control on a link with limited bandwidth. */
const slowLinkShare = 0.25;
/** Fraction of the seeds without a rolling upgrade that use AP mode at times. */
const modesShare = 0.4;
/** Fraction of seeds that use the production block size. */
const largeBlocksShare = 0.1;
/** Fraction of seeds in which the nodes pack their logs. */
const packsShare = 0.8;
/** Fraction of seeds in which the clients also send log records. */
const recordsShare = 0.5;
/** Fraction of seeds in which the clients use several tenants. */
const tenantsShare = 0.5;
/** Fraction of seeds in which the nodes accept whole packs and state transfers. */
const packTransferShare = 0.8;
/** Fraction of seeds in which the nodes have safety settings, and lose one of them at times. */
const policyShare = 0.3;
/** Allows for a partial pack to become due, for a blocked entry to be retried, and for the scrub. */
const packingTimeoutMs = 2 * maxPackAfterMs + scrubTimeoutMs;
const formatUpgradeTimeoutMs = 10_000;

export async function simulate(options: SimulationOptions): Promise<SimulationReport> {
  return new Simulation(options).run();
}

class Simulation {
  readonly #options: SimulationOptions;
  readonly #random: SimRandom;
  readonly #retention: SimRetention;
  readonly #hasLargeBlocks: boolean;
  readonly #hasPacks: boolean;
  readonly #acceptsTransfers: boolean;
  readonly #hasRecords: boolean;
  readonly #archive: SimArchive;
  readonly #policy: SimPolicy | null;
  readonly #countedSpans = new CountedSpans();
  readonly #scheduler = new SimScheduler();
  readonly #livelockDetector = new LivelockDetector();
  readonly #journal: Journal;
  readonly #marks = new Set<CoverageMark>();
  /** The last entry of each run, by its node and its first entry. */
  readonly #runEnds = new Map<string, number>();
  readonly #configurations: ConfigurationTracker;
  readonly #atlas: FaultAtlas;
  readonly #nodes: SimNode[] = [];
  readonly #checker: InvariantChecker;
  readonly #purgeChecker: PurgeChecker;
  readonly #transferChecker: TransferChecker;
  /** The last request of each boot that is in a state transfer. */
  readonly #transferPhases = new Map<string, string>();
  readonly #nemesis: Nemesis;
  readonly #history: HistoryRecorder;
  readonly #workload: SimWorkload;
  /** The last log index of each boot, to detect truncations. */
  readonly #lastIndex = new Map<string, number>();
  /** The activity count of each node's process at its last inspection. */
  readonly #lastInspected = new Map<NodeId, { readonly boot: Boot | null; readonly activityCount: number }>();
  readonly #states = new Map<NodeId, string>();
  /** The hard-state write counters that each boot has received from its peers, by which it detects a rollback. */
  readonly #observedCounters = new Map<string, Map<NodeId, number>>();
  /** When each boot last transferred leadership because of its disk. */
  readonly #healthTransferTimesMs = new Map<string, number>();
  /** The highest format level that a node has reported as committed. */
  #formatLevel = 0;
  /** Null unless the initial members have yet to complete their upgrade. */
  #upgrade: Upgrade | null;
  /** The last term in which an old binary is known to have led. */
  #lastOldTerm = 0;
  /** Null if the cluster is always in CP mode. */
  readonly #apChecker: ApChecker | null;
  readonly #initialMode: Mode;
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
    const links = this.#createLinks(ids);
    this.#archive = new SimArchive({
      scheduler,
      random: this.#random.fork('files'),
      isEnabled: options.features?.archive,
      startDeletion: (payloads, process) => this.#startDeletion(payloads, process),
      areUploadsReliable: () => this.#workload.deletions.isEnabled && !this.#workload.isRunning,
      reportViolation: (message) => (this.#failure ??= createViolation(message)),
    });
    this.#retention = drawRetention(this.#random.fork('retention'));
    this.#hasLargeBlocks = this.#random.fork('blocks').chance(largeBlocksShare);
    this.#hasPacks = this.#random.fork('packs').chance(packsShare);
    this.#hasRecords = options.features?.records ?? this.#random.fork('records').chance(recordsShare);
    const hasTenants = options.features?.tenants ?? this.#random.fork('tenants').chance(tenantsShare);
    this.#upgrade = drawUpgrade(this.#random, options.features ?? {}, options.modes === true);
    const modeRandom = this.#random.fork('mode');
    const changesMode = options.modes === true || (this.#upgrade?.kind !== 'rolling' && modeRandom.chance(modesShare));
    this.#initialMode = changesMode ? modeRandom.pick(modes) : 'cp';
    const policyRandom = this.#random.fork('policy');
    this.#policy =
      (options.features?.policy ?? policyRandom.chance(policyShare)) ? new SimPolicy(policyRandom, nowMs) : null;
    this.#acceptsTransfers =
      options.features?.['pack-transfer'] ?? this.#random.fork('transfer').chance(packTransferShare);
    for (const id of ids) this.#nodes.push(this.#createNode(id, members.includes(id) ? members : [], links));
    if (this.#upgrade !== null) for (const node of this.#nodes.slice(0, size)) node.formats = this.#upgrade.formats;
    this.#configurations = new ConfigurationTracker(members);
    this.#atlas = new FaultAtlas(this.#nodes, this.#configurations);
    const disks = new Map(this.#nodes.map((node) => [node.id, node.view]));
    this.#purgeChecker = new PurgeChecker(disks, this.#atlas.everDamaged);
    this.#transferChecker = new TransferChecker(this.#configurations, this.#atlas.everDamaged);
    this.#apChecker = changesMode
      ? new ApChecker({
          disks,
          isDamaged: (node) => {
            const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
            return [damaged, damagedNonVoters, lostVoters].some((nodeIds) => nodeIds.has(asNodeId(node)));
          },
          isCommitted: (spanId) => this.#checker.isCommitted(spanId),
          getStep: () => this.#scheduler.eventCount,
          getBootName: (node) => this.#getNode(asNodeId(node)).boot?.name ?? '',
          isMember: (node) => this.#members.some(({ id }) => id === node),
        })
      : null;
    this.#checker = new InvariantChecker({
      disks,
      onCommitted: (entry) => {
        this.#apChecker?.onCommitted(entry);
        this.#countedSpans.onCommitted(entry);
        this.#workload.changes.onCommitted(entry);
        this.#archive.onCommitted(entry);
        this.#policy?.onCommitted(entry);
        this.#purgeChecker.onCommitted(entry);
        this.#transferChecker.onCommitted(entry);
        if (this.#purgeChecker.containsDeletedTraces(entry)) this.#nemesis.onDeletedTracesCommitted();
      },
      damaged: this.#atlas.damaged,
      damagedNonVoters: this.#atlas.damagedNonVoters,
      lostVoters: this.#atlas.lostVoters,
      configurations: this.#configurations,
      holes: this.#atlas.holes,
      nowMs,
      minAgeMs: computeMinAgeMs(this.#retention),
    });
    this.#nemesis = new Nemesis({
      nodes: this.#nodes,
      links,
      scheduler,
      random: this.#random.fork('nemesis'),
      atlas: this.#atlas,
      configurations: this.#configurations,
      getVoters: () => this.#voters,
      getCommitIndex: () => this.#checker.highestCommitted,
      getObservedCounter: (node) => this.#getObservedCounter(node),
      onLocalLogLost: (node) => this.#apChecker?.onLocalLogLost(node.id),
      reportViolation: (message) => (this.#failure ??= createViolation(message)),
      only: options.only === undefined ? null : new Set(options.only),
      recordFault: (action, nodes) => {
        this.#journal.add({ kind: 'fault', action, nodes });
        if (nodes.length > 0) this.#workload.wakeClients();
      },
    });
    this.#history = new HistoryRecorder(nowMs);
    this.#workload = new SimWorkload({
      scheduler,
      random: this.#random.fork('workload'),
      history: this.#history,
      getTargets: () => toTargets(this.#nodes.filter((node) => this.#canServe(node))),
      reportViolation: (message) => (this.#failure ??= createViolation(message)),
      filterExpired: (spanIds, base) => this.#checker.filterExpired(spanIds, base),
      onAcknowledged: (spanIds, node) => this.#captureViolation(() => this.#checker.onAcknowledged(spanIds, node)),
      apObserver: this.#apChecker && createApObserver(this.#apChecker, (check) => this.#captureViolation(check)),
      recordOperation: (operation) => this.#journal.add({ kind: 'client', ...operation }),
      countedSpans: this.#countedSpans,
      hasLongQueries: options.features?.['long-queries'],
      hasDeletions: options.features?.deletions,
      hasHolds: this.#archive.hasHolds,
      holdHistory: this.#archive.holdHistory,
      hasRecords: this.#hasRecords,
      hasTenants,
      hasLargeBlocks: this.#hasLargeBlocks,
      getDurableState: (id) => {
        const node = this.#getNode(asNodeId(id));
        const state = node.view.hardState();
        const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
        const isDamaged = [damaged, damagedNonVoters, lostVoters].some((nodeIds) => nodeIds.has(node.id));
        return isDamaged || state === null
          ? null
          : { replica: toReplicaId(node.id, state.incarnation), commit: state.commit };
      },
    });
  }

  /** Deletes only while the clients are running, because the final checks need a quiescent log. */
  #startDeletion(payloads: readonly Uint8Array[], process: SimProcess): boolean {
    const { deletions, isRunning } = this.#workload;
    const node = this.#nodes.find(({ boot }) => boot?.process === process);
    const traces = deletions.findLongLivedTraces(payloads).slice(0, 1);
    if (!isRunning || node === undefined || traces.length === 0) return false;
    deletions.deleteNow(node.id, traces);
    return true;
  }

  /** Returns whether clients may use the node: it has a replica, or is a potential voter. */
  #canServe(node: SimNode): boolean {
    return node.store?.cluster.replicaStatus != null || this.#atlas.isPotentialVoter(node);
  }

  get #voters(): readonly SimNode[] {
    const { latest } = this.#configurations;
    if (latest === null) return this.#nodes.filter((node) => this.#atlas.isPotentialVoter(node));
    return this.#nodes.filter(({ id }) => latest.voters.some((voter) => toNodeId(voter) === id));
  }

  /** The voters, and the learners that will be promoted automatically. */
  get #members(): readonly SimNode[] {
    const { latest } = this.#configurations;
    const learners = new Set(latest?.learners.map(({ replica }) => replica));
    const isLearner = ({ id, view }: SimNode): boolean =>
      learners.has(toReplicaId(id, view.hardState()?.incarnation ?? ''));
    return this.#nodes.filter((node) => this.#voters.includes(node) || isLearner(node));
  }

  #createLinks(members: readonly NodeId[]): SimLinks {
    const scheduler = this.#scheduler;
    const random = this.#random.fork('network');
    if (this.#random.chance(tcpShare)) {
      this.#marks.add('TCP transport');
      const getSkew = (id: NodeId): SimNode['skew'] => this.#getNode(id).skew;
      return new TcpLinks({ scheduler, random, members, getSkew });
    }
    return new MessageLinks({ scheduler, random, record: (text) => this.#journal.add({ kind: 'note', text }) });
  }

  #createNode(id: NodeId, members: readonly NodeId[], links: SimLinks): SimNode {
    return new SimNode({
      id,
      members,
      scheduler: this.#scheduler,
      random: this.#random.fork(id),
      links,
      retention: this.#retention,
      hasLargeBlocks: this.#hasLargeBlocks,
      hasPacks: this.#hasPacks,
      refusesTransfers: !this.#acceptsTransfers,
      mode: this.#initialMode,
      archive: (process, random) => this.#archive.createOptions(process, random),
      logger: this.#createLogger(id),
      policy: this.#policy,
      observer: {
        needsSendTimes: this.#options.keepEvents === true,
        onSend: (from, _to, message) =>
          this.#captureViolation(() => {
            this.#checker.onMessageSent(from, message);
            this.#transferChecker.onMessageSent(this.#getNode(id), message);
            if (message.kind === 'forward' && this.#apChecker === null) this.#policy?.onForwarded(id);
            this.#purgeChecker.onMessageSent(from, message, this.#getNode(id).boot?.segments);
          }),
        onDeliver: (from, to, message, sentMs) => {
          this.#recordCounter(from, to, message);
          if (this.#upgrade !== null) this.#captureViolation(() => checkReceivedFormat(this.#getNode(to), message));
          this.#transferChecker.onMessageDelivered(this.#getNode(to), message);
          if (message.kind === 'transfer-request') this.#onTransferRequest(from, to, message.request);
          if (message.kind === 'packed-append') this.#marks.add('pack transferred');
          if (this.#isCatchUpFromPacks(from, to, message)) this.#marks.add('new member catch-up from packs');
          this.#journal.add({ kind: 'message', from, to, name: getMessageName(message), sentMs });
        },
        onWritten: (entry) => {
          this.#configurations.onWritten(entry);
          this.#purgeChecker.onWritten(id, entry);
          this.#captureViolation(() => this.#checker.onWritten(entry));
          if (this.#upgrade !== null) this.#captureViolation(() => this.#checkEntryFormat(this.#getNode(id), entry));
        },
        onPacksChanged: (change) => this.#captureViolation(() => this.#onPacksChanged(this.#getNode(id), change)),
        onApplied: (node, boot, entry) =>
          this.#captureViolation(() => {
            this.#checker.onApplied(node, boot, entry);
            this.#apChecker?.onApplied(node, boot, entry);
          }),
        onSegmentEvent: (event) => this.#marks.add(event),
        onFatal: (node, error) => this.#onFatal(node, error),
      },
    });
  }

  #checkEntryFormat(node: SimNode, entry: EntryOnDisk): void {
    checkWrittenFormat(node, entry, this.#members);
    if (node.formats !== supportedFormatLevels) this.#lastOldTerm = Math.max(this.#lastOldTerm, entry.term);
    else if (entry.term > this.#lastOldTerm) checkBarrier(entry, this.#formatLevel);
  }

  #onPacksChanged(node: SimNode, change: PackChange): void {
    checkEntriesPreserved(node, change);
    const { records, previousEntries, writtenIndexes, deletedIndexes } = change;
    const { view } = node;
    for (const record of records) {
      const { state, first, last } = record;
      this.#journal.add({ kind: 'note', text: `${node.id} marks entries ${first} to ${last} as ${state}` });
      if (state === 'packed' && isTransferring(node))
        for (const entry of view.packs.find(first)?.entries ?? []) this.#purgeChecker.onWritten(node.id, entry);
      if (state === 'dropped') this.#runEnds.delete(`${node.id} ${first}`);
      if (state === 'packed' && record.runIndex !== undefined) this.#onRunListed(node, first, record.runIndex.last);
      if (state === 'packed' && record.runIndex !== undefined) continue;
      if (state === 'skipped') this.#marks.add('skipped range');
      else if (state === 'packed' && deletedIndexes.size === 0) this.#marks.add('pack restored to catalog');
      else if (state === 'packed') {
        this.#marks.add('pack');
        checkPackAllowed(node, record, this.#checker.highestCommitted);
      } else if (writtenIndexes.size === 0) {
        if (record.bytes > 0 && deletedIndexes.size === 0 && last > view.base) this.#marks.add('abandoned pack');
      } else if (previousEntries.size === 0) this.#marks.add('corrupt pack dropped');
      else this.#marks.add(first <= view.base ? 'trim inside a pack' : 'purged pack');
    }
  }

  #onRunListed(node: SimNode, first: number, last: number): void {
    this.#marks.add('run index');
    const { packs } = node.view.packs;
    const packCount = packs.filter((pack) => pack.first >= first && pack.last <= last).length;
    const isNewest = packs.every((pack) => pack.last <= last);
    if (isNewest && packCount < (node.boot?.runPacks ?? 0)) this.#marks.add('short run');
    const key = `${node.id} ${first}`;
    if (last > (this.#runEnds.get(key) ?? Infinity)) this.#marks.add('short run replaced');
    this.#runEnds.set(key, last);
  }

  #onTransferRequest(from: NodeId, to: NodeId, { what: phase }: TransferRequest): void {
    const [receiver, donor] = [this.#getNode(from), this.#getNode(to)];
    if (phase === 'plan' && isTransferring(receiver)) this.#marks.add('interrupted state transfer');
    const boot = receiver.boot?.name ?? '';
    if ((phase !== 'windows' && phase !== 'log') || this.#transferPhases.get(boot) === phase) return;
    this.#transferPhases.set(boot, phase);
    this.#nemesis.onTransferPhase({ receiver, donor, phase }, this.#workload.deletions);
  }

  /** Returns whether the message carries entries from a pack to a node that is not a voter yet. */
  #isCatchUpFromPacks(from: NodeId, to: NodeId, peerMessage: PeerMessage): boolean {
    if (peerMessage.kind === 'transfer-response') return isTransferring(this.#getNode(to));
    if (peerMessage.kind === 'packed-append') return !this.#voters.includes(this.#getNode(to));
    if (peerMessage.kind !== 'raft' || peerMessage.message.type !== 'append') return false;
    const [entry] = peerMessage.message.entries;
    if (entry === undefined || this.#getNode(from).view.packs.find(entry.index) === null) return false;
    return !this.#voters.includes(this.#getNode(to));
  }

  #getNode(id: NodeId): SimNode {
    const match = this.#nodes.find((node) => node.id === id);
    if (match === undefined) throw new Error(`there is no node ${id}`);
    return match;
  }

  async run(): Promise<SimulationReport> {
    try {
      await this.#checkSlowLink();
      for (const node of this.#nodes) node.start();
      await this.#runUntil(bootstrapTimeoutMs, 'the cluster to bootstrap', () =>
        this.#nodes.some(({ store }) => store?.cluster.replicaStatus?.leader != null),
      );
      this.#workload.start();
      if (this.#upgrade !== null) await this.#runUpgrade(this.#upgrade);
      this.#nemesis.start();
      if (this.#policy !== null) this.#policy.hasFaults = true;
      if (this.#apChecker !== null) this.#nemesis.startModeFaults();
      if (this.#workload.deletions.isEnabled) this.#nemesis.startDeletionFaults(this.#workload.deletions);
      if (this.#hasPacks) this.#nemesis.startPackFaults(this.#workload.deletions);
      await this.#advance(this.#options.faultMs ?? defaultFaultMs);
      this.#workload.stop();
      for (const node of this.#nodes) node.failsTasks = false;
      if (this.#policy !== null) this.#policy.hasFaults = false;
      const { healthyNodes, isWholeCluster } = this.#nemesis.healMajority();
      const names = healthyNodes.map(({ id }) => id).join(' ');
      await this.#converge(
        (node) => healthyNodes.includes(node),
        isWholeCluster,
        `the healthy nodes (${names}) to become ready and converge`,
      );
      this.#nemesis.healAll();
      if (!isWholeCluster) await this.#converge(() => true, true, 'all members to become ready and converge');
      await this.#runUntil(
        archivePurgeTimeoutMs,
        'deleted traces to be purged from the archive',
        () => this.#archive.isPurged,
        'V3',
      );
      this.#nemesis.damageUnreadEntry();
      if (this.#workload.deletions.isEnabled)
        this.#nemesis.restoreOriginalPayload((index) => this.#purgeChecker.getOriginalPayload(index));
      await this.#runUntil(
        scrubTimeoutMs,
        'every member to have all committed entries and no trimmed entries on disk',
        this.#whenLogsChange(() => this.#areDisksIntact(this.#members)),
        'X7',
      );
      await this.#checkPackingFinishes();
      this.#checkHistory();
      this.#checkFormatLevel();
    } catch (error) {
      throw this.#createFailure(error);
    }
    return this.#buildReport();
  }

  /** The traffic of the main run is too light to congest a link, so this check has a cluster of its own. */
  async #checkSlowLink(): Promise<void> {
    const random = this.#random.fork('slow link');
    const isDrawn = random.chance(slowLinkShare);
    if (!(this.#options.features?.['slow-links'] ?? isDrawn)) return;
    this.#marks.add('burst on a slow link');
    const scenario = drawSlowLinkScenario(random);
    const violation = findSlowLinkViolation(await runSlowLinkScenario(scenario));
    if (violation !== null) throw createViolation(`${violation} in ${JSON.stringify(scenario)}`);
  }

  async #runUpgrade({ kind }: Upgrade): Promise<void> {
    const random = this.#random.fork('upgrades');
    const initialMembers = this.#members;
    await (kind === 'rolling'
      ? this.#upgradeInTurn(initialMembers, random)
      : this.#upgradeAtOnce(initialMembers, random));
    await this.#runUntil(formatUpgradeTimeoutMs, 'the format level to be raised', () =>
      initialMembers.every(({ store }) => store?.cluster.replicaStatus?.formatLevel === supportedFormatLevels.newest),
    );
    this.#upgrade = null;
    this.#marks.add(kind === 'rolling' ? 'format upgrade' : 'upgrade barrier');
  }

  /**
   * Crashes all members under load, which leaves unequal tails and undrained local logs. One of them returns late, so
   * the others elect a leader and receive requests behind the barrier.
   */
  async #upgradeAtOnce(initialMembers: readonly SimNode[], random: SimRandom): Promise<void> {
    await this.#advance(500 + random.below(3_000));
    for (const node of random.shuffle(initialMembers)) {
      await this.#advance(random.below(100));
      node.crash(random.chance(0.5) ? 'power' : 'process');
    }
    for (const node of initialMembers) {
      // An earlier failure may have restarted the node in the meantime.
      node.crash('process');
      node.formats = supportedFormatLevels;
    }
    for (const [position, node] of random.shuffle(initialMembers).entries()) {
      if (position === initialMembers.length - 1) {
        await this.#runUntil(formatUpgradeTimeoutMs, 'a leader to be elected behind the barrier', () =>
          initialMembers.some(({ store }) => store?.cluster.replicaStatus?.role === 'leader'),
        );
        this.#workload.wakeClients();
        await this.#advance(1_000 + random.below(3_000));
      }
      node.start();
      await this.#advance(random.below(500));
    }
  }

  /** Upgrades the members one at a time under load, while other members crash and restart. */
  async #upgradeInTurn(initialMembers: readonly SimNode[], random: SimRandom): Promise<void> {
    for (const node of random.shuffle(initialMembers)) {
      await this.#advance(random.below(1_500));
      const other = random.pick(initialMembers);
      const crashes = other !== node && random.chance(0.5);
      if (crashes) other.crash(random.chance(0.5) ? 'power' : 'process');
      await this.#complete(node.stop());
      // Switch the binary at once: an earlier crash of this node may have scheduled a restart.
      node.formats = supportedFormatLevels;
      await this.#advance(random.below(500));
      for (const restarted of crashes ? random.shuffle([node, other]) : [node]) {
        restarted.start();
        await this.#advance(random.below(500));
      }
    }
  }

  #buildReport(): SimulationReport {
    const { acked, unknown, reads, pagedReads, splitExports } = this.#workload.counts;
    const marks: [CoverageMark, boolean][] = [
      ['leader change', this.#checker.electionCount > 1],
      ['re-proposed block', this.#checker.sawReproposal],
      ['unknown outcome', unknown > 0],
      ['full disk', this.#nodes.some(({ disk }) => disk.wasFull)],
      ['write rejected for low disk space', this.#workload.counts.refusedForSpace > 0],
      ['paged read', pagedReads > 0],
      ['split export', splitExports > 0],
      ['trim', this.#checker.trimCount > 0],
      ['base install', this.#checker.sawBaseInstall],
      ['expired read', this.#workload.counts.expiredReads > 0],
      ['clock jump', this.#nemesis.counts.has('clock jump')],
      ['joint consensus', this.#configurations.sawJoint],
      ['promotion', this.#configurations.sawPromotion],
      ['replacement', this.#configurations.sawReplacement],
      ['local acknowledgment', (this.#apChecker?.ackedSpanCount ?? 0) > 0],
      ['mode switch', this.#nemesis.counts.has('mode switch')],
      ['confirmed policy change', this.#policy?.wasWeakened === true],
      ['read in AP mode', this.#workload.counts.staleReads > 0],
      ['search', this.#workload.searches.counts.searches > 0],
      ['paged search', this.#workload.searches.counts.pagedSearches > 0],
      ['counted spans', this.#workload.countClients.counts.responses > 0],
      ['resent span counted once', this.#workload.countClients.counts.deduplicated > 0],
      ['count with bounds', this.#workload.countClients.counts.bounded > 0],
      ['service map from stored tables', this.#workload.countClients.counts.mapsFromTables > 0],
      ['published change', this.#workload.changes.counts.published > 0],
      ['archived file', this.#archive.fileCount > 0],
      ['deleted trace', this.#workload.deletions.counts.lookups > 0],
      ['log record', this.#workload.counts.recordsRead > 0],
      ['trace ID in several tenants', this.#workload.counts.sharedIdReads > 0],
      ['trace ID deleted in another tenant', this.#workload.counts.deletedIdReads > 0],
      ['copy of a held trace', this.#archive.heldCopyCount > 0],
      ['crash while packing', this.#nemesis.counts.has('crash while packing')],
    ];
    for (const [mark, reached] of marks) if (reached) this.#marks.add(mark);
    return {
      seed: this.#options.seed,
      nodes: this.#nodes.length,
      formatLevel: this.#formatLevel,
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
   * Waits until the available members are ready and have applied the same entries. Then checks that each accepts a
   * write, and that all acknowledged data is readable: on every member if `isWholeCluster`, and otherwise on a random
   * one.
   */
  async #converge(
    isAvailable: (node: SimNode) => boolean,
    isWholeCluster: boolean,
    description: string,
  ): Promise<void> {
    if (!isWholeCluster) this.#marks.add('majority-only convergence');
    const members = (): readonly SimNode[] => this.#members.filter(isAvailable);
    const haveConverged = (): boolean =>
      members().every(({ store }) => store?.ready === true && store.getAdmissionError() === null) &&
      new Set(members().map(({ store }) => store?.cluster.replicaStatus?.applied)).size === 1;
    await this.#runUntil(convergenceTimeoutMs, description, haveConverged);
    const nodes = members();
    for (const node of nodes) await this.#checkFinalWrite(node);
    if (this.#apChecker !== null)
      await this.#runUntil(
        convergenceTimeoutMs,
        'every available member to replicate the writes that it accepted in AP mode',
        () => members().every(({ store }) => store?.cluster.unreplicated.blocks === 0) && haveConverged(),
      );
    for (const node of isWholeCluster ? nodes : [this.#random.pick(nodes)]) {
      const { searches, countClients, changes, deletions, tenants } = this.#workload;
      // A node that is being replaced can leave the cluster now, and then rejects every page.
      const others = (): readonly ClientTarget[] => toTargets(nodes).filter((other) => this.#isMember(other));
      // Any node may serve a later page, so one listing with small pages covers the cursors of all nodes.
      const minPageSize = isWholeCluster && node !== nodes[0] ? 16 : 1;
      for (const tenant of tenants.names) {
        await this.#retryFinalCheck(node, 'search', (target) =>
          searches.listAll(finalCheckClient, tenant, target, others, minPageSize),
        );
        await this.#retryFinalCheck(node, 'group spans', (target) =>
          searches.groupAll(finalCheckClient, tenant, target),
        );
      }
      await this.#retryFinalCheck(node, 'count spans', (target) => countClients.countAll(target));
      // An entry that the node could not read leaves it with bounds until it restarts.
      if (!this.#atlas.everDamaged.has(node.id))
        await this.#retryFinalCheck(node, 'count spans exactly', (target) => countClients.countExactly(target));
      await this.#retryFinalCheck(node, 'list its events', (target) => changes.checkEvents(target));
      await this.#retryFinalCheck(node, 'query deleted traces', (target) => deletions.checkAllHidden(target));
      for (const contents of this.#hasRecords ? (['spans', 'records'] as const) : (['spans'] as const))
        for (const trace of this.#workload.traces) {
          const setName = toSetName(trace, contents);
          const read = (target: ClientTarget): Promise<ReadonlySet<string> | null> =>
            this.#workload.read(finalCheckClient, target, trace, contents);
          const spanIds = await this.#retryFinalCheck(node, `read trace ${setName}`, read);
          if (isWholeCluster && spanIds !== null) this.#apChecker?.checkFinalRead(node.id, setName, spanIds);
        }
    }
    if (isWholeCluster) await this.#checkPurged(nodes);
    for (const node of nodes)
      await this.#retryFinalCheck(node, 'read the service map', (target) =>
        this.#workload.countClients.checkWholeMap(target),
      );
    this.#throwIfFailed();
  }

  /**
   * Checks that deleted traces are purged from every node's stores. Damaged disks are skipped, since damage can restore
   * old data.
   */
  async #checkPurged(nodes: readonly SimNode[]): Promise<void> {
    const { deletedKeys } = this.#workload.deletions;
    if (deletedKeys.length === 0) return;
    const isPurged = ({ store }: SimNode): boolean => {
      const latestDeletion = store?.deletions.completedDeletions.at(-1);
      const statuses = latestDeletion && store?.deletions.getNodeStatuses(latestDeletion.deletion);
      return statuses?.every(({ state }) => state === 'clean') ?? false;
    };
    await this.#runUntil(
      convergenceTimeoutMs,
      'deleted traces to be purged from all files',
      () => nodes.every(isPurged),
      'Y2',
    );
    const { damaged, damagedNonVoters, lostVoters } = this.#atlas;
    for (const { id, disk } of nodes) {
      if ([damaged, damagedNonVoters, lostVoters].some((nodeIds) => nodeIds.has(id))) continue;
      this.#purgeChecker.checkPacks(id, asIndex(this.#checker.highestCommitted));
      for (const [name, { contents }] of disk.keyValues)
        for (const key of contents.all()) {
          if (name === 'log' && this.#purgeChecker.hasPurged(id, parseEntryKey(fromByteKey(key)))) continue;
          const leaked = scanTraceKeys(contents.get(key) ?? new Uint8Array(0)).find((trace) =>
            deletedKeys.includes(trace),
          );
          if (leaked !== undefined)
            throw createViolation(`Y2: store ${name} on ${id} contains spans of deleted trace ${leaked}`);
        }
    }
  }

  /** A change that was requested earlier may have removed the node in the meantime. */
  #isMember({ id }: Pick<ClientTarget, 'id'>): boolean {
    return this.#members.some((node) => node.id === id);
  }

  /** Evaluates an expensive condition only after a log on some disk has changed, or an entry was committed. */
  #whenLogsChange(isMet: () => boolean): () => boolean {
    let checkedVersion = -1;
    return () => {
      const version = this.#nodes.reduce((sum, { view }) => sum + view.logVersion, this.#checker.highestCommitted);
      if (version === checkedVersion) return false;
      checkedVersion = version;
      return isMet();
    };
  }

  /** Returns whether the scrub has restored every committed entry on these disks, and all trimmed entries are gone. */
  #areDisksIntact(nodes: readonly SimNode[]): boolean {
    const [first, ...others] = nodes;
    if (first === undefined) return true;
    if (nodes.some(({ view }) => view.trimmedEntryCount > 0)) return false;
    const base = Math.max(...nodes.map(({ view }) => view.base));
    for (let index = this.#checker.highestCommitted; index > base; index -= 1) {
      const hash = first.view.entry(asIndex(index))?.hash;
      if (hash === undefined || others.some(({ view }) => view.entry(asIndex(index))?.hash !== hash)) return false;
    }
    return true;
  }

  async #checkPackingFinishes(): Promise<void> {
    const listProblems = (): string[] => this.#members.flatMap((node) => this.#findPackingProblem(node) ?? []);
    const isFinished = this.#whenLogsChange(() => listProblems().length === 0);
    await this.#scheduler.run({
      untilMs: this.#scheduler.nowMs + packingTimeoutMs,
      afterEvent: () => this.#checkAfterEvent() || isFinished(),
    });
    this.#throwIfFailed();
    const problems = listProblems();
    if (problems.length > 0) throw createViolation(`X16: after ${packingTimeoutMs} ms, ${problems.join(', and ')}`);
  }

  #findPackingProblem({ id, view: { base, packs }, boot }: SimNode): string | null {
    if (!packs.isConsistent) return `the catalog of ${id} does not match its packs`;
    if (boot?.isPacking !== true || this.#atlas.bootsWithAlteredPack.has(boot.name)) return null;
    // The index may not have flushed the newest entries.
    const last = asIndex(Math.max(base, this.#checker.highestCommitted - maxUnflushedEntries));
    const unpacked = listIndexes({ first: asIndex(base + 1), last }).find(
      (index) => packs.find(index) === null && !packs.isSkipped(index),
    );
    return unpacked === undefined ? null : `${id} has not packed entry ${unpacked} of ${last}`;
  }

  #checkFormatLevel(): void {
    if (this.#formatLevel !== supportedFormatLevels.newest)
      throw createViolation(`L1: the run ended at format level ${this.#formatLevel}, not at the newest`);
  }

  #checkHistory(): void {
    const verdict = checkHistory(this.#history.history());
    if (!verdict.ok) throw createViolation(`R7: ${verdict.fault} on trace ${verdict.trace}: ${verdict.explanation}`);
  }

  /**
   * Returns the current process of a node, or null if the node is no longer a member. Waits for the restart if a
   * delayed write failure has stopped the node (see `Nemesis.onStoppedByWriteFailure`).
   */
  async #awaitTarget(node: SimNode): Promise<ClientTarget | null> {
    const isSettled = (): boolean =>
      !this.#isMember(node) || (node.store?.ready === true && node.store.getAdmissionError() === null);
    if (node.store === null && !isSettled())
      await this.#runUntil(convergenceTimeoutMs, `${node.id} to become ready again`, isSettled);
    return this.#isMember(node) ? (toTargets([node])[0] ?? null) : null;
  }

  /** The write must succeed on the first attempt, unless the node stops while it is in progress. */
  async #checkFinalWrite(node: SimNode): Promise<void> {
    for (let attempt = 0; attempt < 2; attempt += 1) {
      const target = await this.#awaitTarget(node);
      if (target === null) return;
      if (await this.#complete(this.#workload.write(finalCheckClient, target, this.#workload.nextRequest()))) return;
      if (node.store === target.store) break;
    }
    if (this.#isMember(node))
      throw createViolation(`L1: ${node.id} did not acknowledge a write after the faults had ended`);
  }

  /** Retries a final check. The first attempts may be rejected, for example when a read finds the index damaged. */
  async #retryFinalCheck<Result>(
    node: SimNode,
    description: string,
    operation: (target: ClientTarget) => Promise<Result | null>,
  ): Promise<Result | null> {
    for (let attempt = 0; attempt < 20; attempt += 1) {
      const target = await this.#awaitTarget(node);
      if (target === null) return null;
      const result = await this.#complete(operation(target));
      if (result !== null) return result;
      await this.#advance(100);
    }
    if (!this.#isMember(node)) return null;
    throw createViolation(`L1: ${node.id} cannot ${description} after the faults have ended`);
  }

  /** Runs the simulation until `operation` settles. */
  async #complete<Result>(operation: Promise<Result>): Promise<Result> {
    const deadlineMs = this.#scheduler.nowMs + operationTimeoutMs;
    try {
      return await this.#scheduler.complete(operation, () => {
        if (this.#scheduler.nowMs > deadlineMs)
          this.#failure ??= createViolation(`L3: livelock: an operation did not finish in ${operationTimeoutMs} ms`);
        return this.#checkAfterEvent();
      });
    } finally {
      this.#throwIfFailed();
    }
  }

  async #advance(durationMs: number): Promise<void> {
    await this.#scheduler.run({
      untilMs: this.#scheduler.nowMs + durationMs,
      afterEvent: () => this.#checkAfterEvent(),
    });
    this.#throwIfFailed();
  }

  async #runUntil(
    timeoutMs: number,
    description: string,
    isMet: () => boolean,
    invariant: InvariantName = 'L1',
  ): Promise<void> {
    let done = false;
    const deadlineMs = this.#scheduler.nowMs + timeoutMs;
    await this.#scheduler.run({
      untilMs: deadlineMs,
      afterEvent: () => {
        if (this.#checkAfterEvent()) return true;
        return (done = isMet());
      },
    });
    this.#throwIfFailed();
    if (!done)
      throw createViolation(
        `${invariant}: timed out after ${timeoutMs} ms waiting for ${description}${this.#describeNodes()}`,
      );
  }

  #describeNodes(): string {
    return this.#nodes
      .map(
        ({ id, store }) =>
          `\n  ${id}: ${store === null ? 'down' : (store.cluster.status.waiting ?? 'ready')} ${JSON.stringify(store?.cluster.replicaStatus)}`,
      )
      .join('');
  }

  /** Checks the per-step invariants after every event. Returns true, which stops the run, if there is a violation. */
  #checkAfterEvent(): boolean {
    this.#captureViolation(() => {
      this.#livelockDetector.check(this.#scheduler.eventCount, this.#scheduler.nowMs, this.#checker.highestCommitted);
      for (const node of this.#nodes) this.#inspectNode(node);
    });
    return this.#failure !== null;
  }

  #inspectNode(node: SimNode): void {
    const { id, boot } = node;
    const previous = this.#lastInspected.get(id);
    const activityCount = boot?.process.activityCount ?? 0;
    if (previous !== undefined && previous.boot === boot && previous.activityCount === activityCount) return;
    this.#lastInspected.set(id, { boot, activityCount });
    const columnCaches = boot === null ? [] : listColumnCaches(boot.compute);
    if (columnCaches.some(({ evictionCount }) => evictionCount > 0)) this.#marks.add('evicted column');
    const cachedBytes = columnCaches.reduce((sum, { usedBytes }) => sum + usedBytes, boot?.segments.usedBytes ?? 0);
    if (boot !== null && cachedBytes > boot.segments.capacityBytes)
      throw createViolation(
        `Q9: the column cache of ${id} holds ${cachedBytes} bytes, but its capacity is ${boot.segments.capacityBytes}`,
      );
    const status = boot?.store?.cluster.replicaStatus;
    const state = boot === null ? 'down' : boot.process.paused ? 'paused' : (status?.role ?? 'starting');
    if (this.#states.get(id) !== state) {
      this.#states.set(id, state);
      this.#journal.add({ kind: 'state', node: id, state, term: status?.term ?? 0 });
    }
    if (status == null) this.#transferChecker.checkDisk(node);
    else this.#formatLevel = Math.max(this.#formatLevel, status.formatLevel);
    if (boot == null || status == null) return;
    if (status.role === 'leader' && node.formats !== supportedFormatLevels)
      this.#lastOldTerm = Math.max(this.#lastOldTerm, status.term);
    const incarnation = node.view.hardState()?.incarnation ?? '';
    if (this.#atlas.retiredIncarnations.has(incarnation))
      throw createViolation(`W3: ${id} lost its hard state, but rejoined as ${id}#${incarnation}`);
    this.#checker.checkStatus(id, boot.name, status, boot.process);
    if (boot.store !== null) this.#policy?.checkNode(boot.store);
    const mode = boot.store?.cluster.mode;
    if (mode !== undefined) this.#apChecker?.checkReportedEpoch(id, mode.epoch);
    // In AP mode, a node is ready without a leader.
    const isReady = boot.store?.ready === true && mode?.mode === 'cp';
    this.#checker.checkReadiness(id, boot.name, status, isReady);
    if (status.lostTail !== null) {
      this.#marks.add('recovering voter');
      this.#atlas.onRecovering(node, status.last);
    } else if (status.applied >= this.#checker.highestCommitted)
      this.#atlas.onCaughtUp(node, this.#checker.highestCommitted);
    if (status.last < (this.#lastIndex.get(boot.name) ?? 0)) {
      this.#marks.add('conflict truncation');
      this.#nemesis.onEntriesReplaced(node);
    }
    this.#lastIndex.set(boot.name, status.last);
  }

  #recordCounter(from: NodeId, to: NodeId, message: PeerMessage): void {
    if (message.kind !== 'report') return;
    const boot = this.#getNode(to).boot?.name ?? '';
    const countClients = this.#observedCounters.get(boot) ?? new Map<NodeId, number>();
    this.#observedCounters.set(boot, countClients.set(from, message.hardStateCounter));
  }

  #getObservedCounter(node: SimNode): number {
    const others = this.#voters.filter((other) => other !== node);
    return Math.min(...others.map(({ boot }) => this.#observedCounters.get(boot?.name ?? '')?.get(node.id) ?? 0));
  }

  #captureViolation(check: () => void): void {
    try {
      check();
    } catch (error) {
      this.#failure ??= error instanceof Error ? error : new Error(String(error));
    }
  }

  #throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  /** A node may stop only after a write error, or because it is no longer a voter. Any other stop is a bug. */
  #onFatal(node: SimNode, error: Error): void {
    this.#journal.add({ kind: 'note', text: `stopped ${node.id}: ${error.message}` });
    if (node.disk.hasWriteFailed) return this.#nemesis.onStoppedByWriteFailure(node);
    if (this.#atlas.lostVoters.has(node.id)) return;
    this.#failure ??= createViolation(`L5: ${node.id} stopped unexpectedly: ${error.stack ?? error.message}`);
  }

  #createLogger(id: NodeId): Logger {
    const createLogFn = (level: string) => (fields: object, message: string) => {
      if (message.startsWith('rebuilding the index')) this.#marks.add('index rebuild');
      if (message === 'transferred leadership') this.#onLeadershipTransferred(id, fields);
      if (message === 'repaired a corrupt log entry') this.#marks.add('repaired entry');
      if (message === 'state transfer completed') this.#marks.add('state transfer');
      if (message.startsWith('fetched the markers')) this.#marks.add('expiry markers fetched');
      if (message === 'deleting traces') this.#archive.onTombstoneAppended();
      if (message.startsWith('log scrub found a corrupt entry')) this.#marks.add('corruption found by scrub');
      if (message.startsWith('a pack failed verification')) this.#onVerificationFailed(id, fields);
      if (/bootstrapped a new cluster|joined the new cluster|initial members/.test(message))
        this.#nemesis.onBootstrapStarted(this.#getNode(id));
      if (this.#options.trace !== undefined) this.#journal.log(`${id} ${level}: ${message} ${JSON.stringify(fields)}`);
    };
    return {
      debug: createLogFn('debug'),
      info: createLogFn('info'),
      warn: createLogFn('warn'),
      error: createLogFn('error'),
    };
  }

  #onVerificationFailed(id: NodeId, fields: object): void {
    const { boot } = this.#getNode(id);
    if (boot !== null && !this.#atlas.bootsWithAlteredPack.has(boot.name))
      this.#failure ??= createViolation(`X15: a pack of ${id} failed verification: ${JSON.stringify(fields)}`);
  }

  /**
   * A leader may transfer leadership because of its disk at most once a minute, by its own clock (rule G3 in
   * docs/protocol.md).
   */
  #onLeadershipTransferred(id: NodeId, fields: object): void {
    this.#marks.add('leadership transfer');
    const reason = 'why' in fields ? fields.why : null;
    if (reason !== 'slow disk' && reason !== 'low space') return;
    this.#marks.add('leadership transfer for disk health');
    const boot = this.#getNode(id).boot?.name ?? '';
    const previous = this.#healthTransferTimesMs.get(boot);
    this.#healthTransferTimesMs.set(boot, this.#scheduler.nowMs);
    if (previous !== undefined && this.#scheduler.nowMs - previous < minHealthTransferGapMs)
      this.#failure ??= createViolation(`T5: ${id} transferred leadership because of ${reason} twice within a minute`);
  }

  #createFailure(error: unknown): SimulationFailure {
    const cause = this.#failure ?? (error instanceof Error ? error : new Error(String(error)));
    return new SimulationFailure({
      seed: this.#options.seed,
      verdict: cause instanceof Violation ? cause.message : (cause.stack ?? cause.message),
      formatLevel: this.#formatLevel,
      lastLines: this.#journal.lastLines,
      faultIds: this.#nemesis.faultIds,
      timeMs: this.#scheduler.nowMs,
      events: this.#journal.events,
      cause,
    });
  }
}

/** Most seeds expire data: by age after several seconds, or by size after a few dozen exports. */
function drawRetention(random: SimRandom): SimRetention {
  const policy = random.pick(['nothing', 'age', 'age', 'both', 'bytes', 'bytes']);
  return {
    ageMs: policy === 'age' || policy === 'both' ? random.between(5_000, 20_000) : null,
    bytes: policy === 'bytes' || policy === 'both' ? random.between(8_000, 60_000) : null,
  };
}

/**
 * Returns the minimum true age at which an entry may expire, or null if there is none. Clocks can run 10% fast, and
 * clock skew and a delayed clock reading can each backdate an entry by the clock tolerance.
 */
function computeMinAgeMs({ ageMs, bytes }: SimRetention): number | null {
  return ageMs === null || bytes !== null ? null : 0.9 * ageMs - 2 * clockToleranceMs;
}

/** Wraps the checker so that a violation ends the run, rather than just the client that triggered it. */
function createApObserver(checker: ApChecker, captureViolation: (check: () => void) => void): ApObserver {
  return {
    beginRead: (node) => checker.beginRead(node),
    onLocalAck: (...args) => captureViolation(() => checker.onLocalAck(...args)),
    checkRead: (read) => captureViolation(() => checker.checkRead(read)),
  };
}

function toTargets(nodes: readonly SimNode[]): ClientTarget[] {
  return nodes.flatMap(({ id, boot }) =>
    boot?.store == null ? [] : [{ id, store: boot.store, process: boot.process }],
  );
}

function getMessageName(message: PeerMessage): string {
  return message.kind === 'raft' ? message.message.type : message.kind;
}
