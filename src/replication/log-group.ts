/**
 * The log of a cluster on one node, and everything that works on that log: the replica, the consumers, the hand-over of
 * the lead, and the upkeep. A node has no `LogGroup` until it belongs to a cluster.
 */
import { LocalWrites } from './ap/own-writes.ts';
import { toError } from '../common/errors.ts';
import type { Limits, RetentionLimits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import { raiseFormatLevel } from './membership/format-upgrade.ts';
import { ClusterHistory, type Observation } from './membership/cluster-history.ts';
import { LeaderHealth } from './membership/leader-health.ts';
import { Leadership } from './membership/leadership.ts';
import { LeaderRequests } from './membership/leader-requests.ts';
import type { MemberAddresses } from './membership/member-addresses.ts';
import { Membership } from './membership/membership.ts';
import { ModeSwitch } from './membership/mode-switch.ts';
import { explainNoLeader } from './membership/no-leader.ts';
import type { Peers } from './membership/peers.ts';
import { StopPermits } from './membership/stop-permits.ts';
import { waitUntil } from '../platform/timers.ts';
import type { Platform } from '../platform/platform.ts';
import { hasMember, isVoter } from '../raft/configuration.ts';
import type { FormatRange } from '../raft/format-level.ts';
import {
  asIndex,
  type BootId,
  emptyLog,
  type LogIndex,
  type NodeId,
  toNodeId,
  type ReplicaId,
  type TermRun,
} from '../raft/types.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { Replica } from './replica/replica.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { TraceIndexer } from '../store/index/trace-indexer.ts';
import type { BlockLog } from '../store/log/block-log.ts';
import { getPurgedIndex } from '../store/log/purge-record.ts';
import { unlimited } from '../platform/semaphore.ts';
import type { HardStateFile } from '../store/log/hard-state.ts';
import { getArchiveState, LogMetadataTracker, isAp } from '../store/log/log-metadata.ts';
import { type TombstoneJournal, findNewestTombstone } from '../store/log/tombstone-journal.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import type { LogReader } from '../store/log/log-reader.ts';
import type { PeerLink } from './transport/peer-link.ts';
import type { BootstrapRecord, Hello, Transport } from './transport/transport.ts';
import { Expiry } from './maintenance/expiry.ts';
import { computeWindowBounds } from './maintenance/retention.ts';
import { Scrub } from './maintenance/scrub.ts';
import type { DiskSpaceMonitor } from './maintenance/disk-space-monitor.ts';
import { TracePurger } from './maintenance/trace-purger.ts';
import { version } from '../common/version.ts';
import { Erasures } from './erasures.ts';
import type { FilteredLog } from './shown-log.ts';
import { UncleanBlocks } from './unclean-blocks.ts';

/** What a node has from its start on, even if it belongs to no cluster yet. */
export interface NodeContext {
  readonly platform: Platform;
  readonly logger: Logger;
  readonly limits: Limits;
  readonly retention: RetentionLimits;
  readonly formats: FormatRange;
  readonly self: ReplicaId;
  readonly boot: BootId;
  readonly space: DiskSpaceMonitor;
  readonly log: BlockLog;
  readonly hardState: HardStateFile;
  /** The log as it is stored. What answers clients reads `shown` instead. */
  readonly entries: LogReader;
  readonly shown: FilteredLog;
  readonly journal: ArchiveJournal;
  readonly eraseJournal: TombstoneJournal;
  readonly transport: Transport;
  readonly link: PeerLink;
  readonly peers: Peers;
  readonly addresses: MemberAddresses;
  /** Called with the reason why the node must stop. */
  readonly fatal: (error: Error) => void;
}

export interface LogGroupOptions {
  readonly terms: readonly TermRun[];
  /** Consumers of the log besides the trace index. */
  readonly consumers: readonly LogConsumer[];
  /** While exports wait too long, the scrub pauses. */
  readonly exports: { readonly isBehind: boolean };
  /** Sends a report to all peers now. */
  readonly broadcastReport: () => void;
}

const pollIntervalMs = 5;

export class LogGroup {
  readonly replica: Replica;
  readonly index: TraceIndexer;
  readonly membership: Membership;
  readonly leadership: Leadership;
  readonly health: LeaderHealth;
  readonly expiry: Expiry;
  readonly scrub: Scrub;
  readonly localWrites: LocalWrites;
  readonly facts: LogMetadataTracker;
  readonly erasures: Erasures;
  /** Of the log, and of this node's own log in mode ap. */
  readonly unclean: UncleanBlocks;
  readonly uncleanOwn: UncleanBlocks;
  /** Takes deleted traces out of the files of this node. */
  readonly cleaner: TracePurger;
  readonly modes: ModeSwitch;
  readonly stops: StopPermits;
  readonly history: ClusterHistory;
  readonly #node: NodeContext;
  readonly requests: LeaderRequests;
  readonly #consumers: readonly LogConsumer[];
  /** The commit index of the hard state when this group was started. */
  readonly #commitFound: LogIndex;
  #leaving = false;

  private constructor(
    node: NodeContext,
    { exports, broadcastReport }: LogGroupOptions,
    started: Pick<
      LogGroup,
      'replica' | 'index' | 'expiry' | 'localWrites' | 'facts' | 'erasures' | 'unclean' | 'uncleanOwn' | 'history'
    > & {
      readonly consumers: readonly LogConsumer[];
    },
  ) {
    const { platform, limits, self, space, log, link } = node;
    const { replica, index, expiry, localWrites, facts: metadata, erasures, history, consumers } = started;
    this.unclean = started.unclean;
    this.uncleanOwn = started.uncleanOwn;
    this.#node = node;
    this.replica = replica;
    this.index = index;
    this.expiry = expiry;
    this.localWrites = localWrites;
    this.facts = metadata;
    this.erasures = erasures;
    this.history = history;
    this.#consumers = consumers;
    this.#commitFound = node.hardState.state?.commit ?? emptyLog.index;
    const common = { ...node, ...platform, replica };
    const requests = new LeaderRequests(common);
    this.requests = requests;
    this.membership = new Membership({ ...common, localWrites, requests });
    this.modes = new ModeSwitch({ ...common, metadata, requests });
    this.leadership = new Leadership({ ...common, requests });
    const { leadership } = this;
    this.stops = new StopPermits({
      ...common,
      leadership,
      requests,
      isReady: () => this.waiting === null,
      broadcastReport,
    });
    this.health = new LeaderHealth({ ...common, leadership, expiry });
    this.scrub = Scrub.start({
      ...node,
      index,
      applied: () => replica.status.applied,
      isBusy: () => exports.isBehind || log.stagedBytes > limits.scrubYieldBytes,
      bytesPerSecond: limits.scrubBytesPerSecond,
      passDelayMs: limits.scrubRestMs,
    });
    this.cleaner = new TracePurger({
      ...node,
      index,
      tombstones: this.erased,
      localLog: localWrites,
      unpurged: this.unclean,
    });
    node.addresses.start(replica);
    expiry.start(replica);
    localWrites.begin(replica);
    link.register({
      raft: ({ message }, from) => {
        if (message.from !== from.replica || message.to !== self) return;
        history.onMessage(from.replica);
        if (!space.shouldDrop(message)) replica.receive(message);
      },
      forward: ({ term, payload }, from) => {
        if (this.#isWholeBlock(from, payload)) replica.receiveBlock({ term, payload, sender: from.replica });
      },
      early: ({ term, payload, after }, from) => {
        if (this.#isWholeBlock(from, payload)) replica.receiveBlock({ term, payload, after, sender: from.replica });
      },
      settle: () => localWrites.pause(),
      trimmed: ({ base }) => replica.adoptBase(base),
    });
  }

  static async start(node: NodeContext, options: LogGroupOptions): Promise<LogGroup> {
    const { platform, logger, limits, retention, log, hardState, entries, space } = node;
    const metadata = new LogMetadataTracker();
    metadata.merge(log.base?.facts);
    metadata.merge({ modeEpoch: hardState.state?.modeEpoch ?? 0, early: {} });
    const erased = await findNewestTombstone(log, hardState.state);
    if (erased !== null) metadata.merge({ modeEpoch: 0, early: {}, erased });
    const index = await TraceIndexer.open({
      platform,
      log,
      entries,
      logger,
      incarnation: hardState.state?.incarnation ?? '',
      flushEntries: limits.indexFlushEntries,
      metadata,
      ...computeWindowBounds(retention, limits.retentionWindowBytesMin),
    });
    const localWrites = new LocalWrites({ ...node, facts: metadata, isLowOnSpace: () => space.level !== 'ample' });
    await localWrites.open();
    const history = new ClusterHistory({ ...node, clock: platform.clock });
    // First: no other consumer sees what is deleted.
    const erasures = new Erasures({ ...node, facts: metadata });
    await erasures.load();
    const common = { platform, erased: erasures.traces };
    const unclean = new UncleanBlocks({
      ...common,
      cleanTo: async () => getPurgedIndex(await log.compactor.readPurgeRecord()),
      indexedFrom: () => index.first,
      lookup: (trace) => index.lookup(trace),
      index,
    });
    const uncleanOwn = new UncleanBlocks({
      ...common,
      cleanTo: async () => emptyLog.index,
      indexedFrom: () => asIndex(1 + (localWrites.shelf?.copied ?? 0)),
      lookup: async (trace) => localWrites.shelf?.own.lookup(trace, unlimited) ?? [],
    });
    const consumers: readonly LogConsumer[] = [erasures, index, unclean, localWrites, history, ...options.consumers];
    const expiry = new Expiry({ ...node, clock: platform.clock, index, metadata });
    // The replica calls `membersChanged` once before `group` is set, so `GroupStart` calls it, too.
    let group: LogGroup | null = null;
    const replica = await Replica.start({
      ...node,
      ...platform,
      ...options,
      consumers,
      metadata,
      getLocalLogEnd: () => localWrites.end,
      onMembershipChange: () => group?.membersChanged(),
      onLeaderChange: history.onLeaderChange,
      // From now on, peers that cannot read the new level are refused, even if they were connected before.
      onFormatLevelChange: () => node.transport.onHelloChanged(),
      entryTimeMs: (beforeMs) => expiry.entryTimeMs(beforeMs),
      canAcceptBlocks: () => group?.health.canAcceptBlocks ?? false,
    });
    for (const { index: hole, reason } of log.opened.holes) entries.reportCorruption(hole, reason);
    const followers = { index, localWrites, erasures, unclean, uncleanOwn, history, consumers };
    group = new LogGroup(node, options, { replica, expiry, facts: metadata, ...followers });
    return group;
  }

  /** The deleted traces, as this node has applied the log. No read may show them. */
  get erased(): TombstoneSet {
    return this.erasures.traces;
  }

  /**
   * In CP, the members that have not said yet that all they acknowledged in AP is in the log. Until they do, a linearizable read
   * may lack such spans (rule H7).
   */
  get unsettled(): readonly NodeId[] {
    const { self, peers } = this.#node;
    const { modeEpoch } = this.facts.current;
    if (modeEpoch === 0 || isAp({ modeEpoch })) return [];
    const { voters } = this.replica.configuration.configuration;
    const isUnsettled = (voter: ReplicaId): boolean =>
      voter === self ? this.localWrites.isUnsettled : peers.getDrainedEpoch(voter) < modeEpoch;
    return voters.filter(isUnsettled).map(toNodeId);
  }

  /** Resolves with true once this node has applied all that its disk knew to be committed at its start. */
  whenReplayed(deadlineMs: number): Promise<boolean> {
    const { clock } = this.#node.platform;
    return waitUntil(clock, () => this.#isReplayed, { deadlineMs, pollIntervalMs });
  }

  get #isReplayed(): boolean {
    return this.replica.status.applied >= this.#commitFound;
  }

  /** Why this node cannot serve clients as the mode promises, as far as it knows; null: it can. */
  get waiting(): string | null {
    const { self, peers } = this.#node;
    const { status, isCaughtUp } = this.replica;
    const { configuration } = status.configuration;
    // A learner is still catching up, and a node that was removed gets no new entries.
    if (!isVoter(configuration, self)) {
      // A node that was added learns of it from the log, so it must have that first.
      const isBehind = status.applied === 0 || (status.leader !== null && !isCaughtUp);
      return hasMember(configuration, self) || isBehind
        ? 'this node is catching up with the log, and becomes a voter by itself once it has'
        : 'this node is not a member of the cluster: add it with `quorate cluster add`, or stop it and delete its --data';
    }
    if (this.#leaving) return 'this node is stopping';
    const behind = 'this node is catching up with the log';
    const rebuilt = this.#consumers.find((consumer) => consumer.rebuilding);
    const rebuilding = rebuilt === undefined ? null : `this node is rebuilding its ${rebuilt.name}`;
    // In AP a node needs no other node, only what its own disk holds.
    if (this.localWrites.acksAlone) return rebuilding ?? (this.#isReplayed ? null : behind);
    if (status.leader === null) return explainNoLeader(status, peers.recovering);
    if (!this.#reaches(status.leader))
      return `this node cannot reach the leader ${toNodeId(status.leader)}: check the network between them`;
    if (rebuilding !== null) return rebuilding;
    if (!isCaughtUp) return behind;
    return this.localWrites.isUnsettled && this.localWrites.mode === 'cp'
      ? `this node is copying spans that it took in mode ap to the other nodes: ${this.localWrites.uncopied.spans} are left`
      : null;
  }

  /**
   * Whether this node can send to the leader. It may receive the leader's messages and still be unable to send: then
   * forwarded writes and reads would time out.
   */
  #reaches(leader: ReplicaId): boolean {
    const { self, peers } = this.#node;
    return leader === self || peers.get(toNodeId(leader))?.connected === true;
  }

  /** Checks a block from a peer. A damaged block must not get into the log, where every node would fail at it. */
  #isWholeBlock(from: Hello, payload: Uint8Array): boolean {
    const { platform, logger } = this.#node;
    try {
      new BlockReader(payload, platform.codec).verifyFrames();
      return true;
    } catch (error) {
      logger.error(
        { peer: from.node, error: toError(error).message },
        'a block of spans from another node is damaged and was not stored. Its clients get no acknowledgement and send the spans again',
      );
      return false;
    }
  }

  /** Connects to new members, and offers the founding record to those that wait for one. */
  membersChanged(): void {
    const { addresses, peers, transport } = this.#node;
    addresses.pruneAbsent(peers.connected);
    transport.setPeers(addresses.routes);
    for (const hello of peers.connected) this.offerFounding(hello);
  }

  /** Sends the founding record to an empty node, if this very incarnation is a founder or a member (rules B1, B2). */
  offerFounding(hello: Hello): void {
    const { log, link } = this.#node;
    const { base } = log;
    if (base === null || hello.founded) return;
    const wasFounder = base.configuration.voters.includes(hello.replica);
    if (!wasFounder && !hasMember(this.replica.configuration.configuration, hello.replica)) return;
    const { clusterId, formatLevel } = base;
    const { modeEpoch } = this.facts.current;
    const founding: BootstrapRecord = { clusterId, voters: base.configuration.voters, formatLevel, modeEpoch };
    link.send(hello.node, { kind: 'found', founding, admits: wasFounder ? null : hello.replica });
  }

  /** As leader: a node need not have heard that it was removed. It must not go on to acknowledge alone (rule H11). */
  #tellRemoved({ node, replica, founded }: Hello): void {
    const { role, configuration, commit } = this.replica.status;
    if (role !== 'leader' || !founded || this.localWrites.modeEpoch === 0) return;
    const isRemoved = configuration.index <= commit && !hasMember(configuration.configuration, replica);
    if (isRemoved) this.#node.link.send(node, { kind: 'settle' });
  }

  /** Called several times a second. */
  look(): void {
    const { self, formats, peers, space } = this.#node;
    raiseFormatLevel(this.replica, { ...this.#node, self: { replica: self, version, formats } });
    this.membership.replaceLostDisks();
    this.membership.recordAddressChanges();
    for (const hello of peers.connected) {
      // An earlier offer may have been lost on the network.
      this.offerFounding(hello);
      this.#tellRemoved(hello);
    }
    // When disk space is down to the reserve, skip the index flush: the index can stay in memory.
    if (space.level !== 'reserve') {
      for (const consumer of this.#consumers) void consumer.maybeFlush?.();
      if (!this.erasures.rebuilding) this.cleaner.poll();
    }
    this.localWrites.look();
    this.health.poll();
    this.expiry.poll();
    this.history.update(this.#seen, this.leadership.lastHandOver);
    this.#copyJournal();
    void this.erasures.load();
  }

  /** This node lacks what was trimmed before it came. It has copied it before the others are gone. */
  #copyJournal(): void {
    const { journal, log } = this.#node;
    const archive = getArchiveState(this.facts.current, log.clusterId);
    // Without an answer, it asks again.
    if (archive !== null && !journal.has(archive)) void journal.loadUpTo(archive).catch(() => undefined);
  }

  /** What `history` watches. */
  get #seen(): Observation[] {
    const { self, addresses, peers, space } = this.#node;
    const { configuration } = this.replica.configuration;
    const ofMembers = [...addresses.best.keys()].flatMap((node): Observation[] => {
      const peer = peers.get(node);
      const isSelf = node === toNodeId(self);
      const votesNow = configuration.voters.some((voter) => toNodeId(voter) === node);
      const level = isSelf ? space.level : peer?.report?.space;
      return [
        { subject: 'member', node, state: votesNow ? 'voter' : 'learner' },
        ...(isSelf ? [] : [{ about: 'connection', node, is: peer?.connected === true ? 'up' : 'down' } as const]),
        ...(level === undefined ? [] : [{ about: 'space', node, is: level } as const]),
      ];
    });
    const node = toNodeId(self);
    return [
      ...ofMembers,
      { subject: 'clock', node, state: this.expiry.clockAlarm ?? 'right' },
      { subject: 'mode', node, state: this.localWrites.mode },
    ];
  }

  /** For how long nothing could be committed, as far as this node knows; null: it can. */
  get stalledMs(): number | null {
    return this.history.getStalledMs((leader) => this.#reaches(leader));
  }

  /**
   * From now on this node is not ready. First it copies what only its own disk has, if it can (rule H11). Then, if it is
   * the leader, it hands the lead over; see `Leadership.leave`.
   */
  async leave(): Promise<void> {
    if (this.#leaving) return;
    this.#leaving = true;
    const { peers, limits } = this.#node;
    const isAlone = this.replica.status.leader === null && peers.connected.length === 0;
    await this.localWrites.leave(isAlone ? 0 : limits.drainPatienceMs);
    await this.leadership.leave();
  }

  stop(): void {
    this.#leaving = true;
    this.replica.stop();
    for (const consumer of this.#consumers) consumer.stop?.();
    this.scrub.stop();
    this.cleaner.stop();
    this.expiry.stop();
    this.requests.close();
  }

  async close(): Promise<void> {
    this.stop();
    await this.replica.idle();
    await this.scrub.idle();
    await this.cleaner.idle();
    await this.expiry.idle();
    for (const consumer of this.#consumers) await consumer.close();
  }
}
