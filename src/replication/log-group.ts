/**
 * One node's copy of the cluster's log, and all the components that work on it: the replica, the log consumers,
 * membership, leadership transfer and maintenance. A node has no `LogGroup` until it belongs to a cluster.
 */
import { toError } from '../common/errors.ts';
import type { Limits, RetentionLimits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { LeaderSettings } from '../common/safety-policy.ts';
import { version } from '../common/version.ts';
import type { BackgroundJob, JobStatus } from '../platform/background-job.ts';
import type { Platform } from '../platform/platform.ts';
import { unlimited } from '../platform/semaphore.ts';
import { waitUntil } from '../platform/timers.ts';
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
import { BlockReader } from '../store/blocks/block-reader.ts';
import { TraceIndexer } from '../store/index/trace-indexer.ts';
import { selectRollupFormat } from '../store/index/window-rollups.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import type { BlockLog } from '../store/log/block-log.ts';
import type { HardStateFile } from '../store/log/hard-state.ts';
import { getArchiveState, LogMetadataTracker, isApMode } from '../store/log/log-metadata.ts';
import type { LogReader } from '../store/log/log-reader.ts';
import { getPurgedIndex } from '../store/log/purge-record.ts';
import { type TombstoneJournal, findNewestTombstone } from '../store/log/tombstone-journal.ts';
import type { PackedLogStore } from '../store/packs/packed-log-store.ts';
import type { SegmentCache } from '../store/segments/segment-cache.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { LocalWriteService } from './ap/local-writes.ts';
import type { FilteredLog } from './filtered-log.ts';
import type { DiskSpaceMonitor } from './maintenance/disk-space-monitor.ts';
import { DuplicateMarker } from './maintenance/duplicate-marker.ts';
import { ExpiryCoordinator } from './maintenance/expiry.ts';
import { IngestMonitor } from './maintenance/ingest-monitor.ts';
import type { KnownFaults } from './maintenance/known-faults.ts';
import { Packer } from './maintenance/packer.ts';
import { computeWindowBounds, type TrimGuard } from './maintenance/retention.ts';
import { RunIndexVerifier } from './maintenance/run-index-verifier.ts';
import { RunIndexer } from './maintenance/run-indexer.ts';
import { Scrubber } from './maintenance/scrub.ts';
import { SegmentBuilder } from './maintenance/segment-builder.ts';
import { TracePurger } from './maintenance/trace-purger.ts';
import { ClusterHistory, type Observation } from './membership/cluster-history.ts';
import { LeaderHealthMonitor } from './membership/leader-health.ts';
import { LeaderRequestRouter } from './membership/leader-requests.ts';
import { LeadershipManager } from './membership/leadership.ts';
import type { LinkMap } from './membership/link-map.ts';
import type { AddressBook } from './membership/member-addresses.ts';
import { MembershipManager } from './membership/membership.ts';
import { ModeSwitch } from './membership/mode-switch.ts';
import type { PeerRegistry } from './membership/peers.ts';
import { QuorumGuard } from './membership/quorum-guard.ts';
import { StopCoordinator } from './membership/stop-permits.ts';
import type { PolicyFlags } from './policy/policy-conflicts.ts';
import { PolicyGuard, readDurablePolicy } from './policy/policy-guard.ts';
import { type ArchiveRetention, SharedSettings } from './policy/shared-settings.ts';
import { Readiness } from './readiness.ts';
import { AppendReceiver } from './replica/append-receiver.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { PackSender } from './replica/pack-sender.ts';
import { Replica } from './replica/replica.ts';
import { TombstoneTracker } from './tombstone-tracker.ts';
import { Donor } from './transfer/donor.ts';
import { MarkerFetcher } from './transfer/marker-fetcher.ts';
import type { TransferClient } from './transfer/transfer-client.ts';
import type { PeerLink } from './transport/peer-link.ts';
import type { BootstrapRecord, Hello, PolicyReport, Transport } from './transport/transport.ts';
import { UnpurgedBlockTracker } from './unpurged-blocks.ts';
import type { UpgradeBarrier } from './upgrade/barrier.ts';
import { adoptClusterFormatLevel, raiseFormatLevel } from './upgrade/format-upgrade.ts';
import { PolicyTransition } from './upgrade/policy-transition.ts';

/** The components that exist from startup, even before the node belongs to a cluster. */
export interface NodeContext {
  readonly platform: Platform;
  readonly logger: Logger;
  readonly limits: Limits;
  /** This node's flags. `LogGroup.settings` has the values that are in force. */
  readonly retention: RetentionLimits;
  readonly archiveRetention: ArchiveRetention | null;
  readonly getLeaderSettings: () => LeaderSettings;
  /** Whether this node archives the log. */
  readonly hasArchive: boolean;
  /** Set by the archive, which is created after the node. */
  readonly trimGuard: { current: TrimGuard | null };
  readonly getPolicyFlags: () => PolicyFlags;
  /** The age at which entries are packed, or null if packing is off. */
  readonly packAfterMs: number | null;
  readonly formats: FormatRange;
  readonly barrier: UpgradeBarrier;
  readonly self: ReplicaId;
  readonly bootId: BootId;
  readonly diskMonitor: DiskSpaceMonitor;
  readonly log: BlockLog;
  /** The store under `log`. Like `logReader`, its packs may contain deleted traces. */
  readonly packs: PackedLogStore;
  /** May also contain deleted traces, which scans hide. */
  readonly segments: SegmentCache;
  readonly hardState: HardStateFile;
  /** The log as stored, which may contain deleted traces. Code that serves clients must read `filteredLog` instead. */
  readonly logReader: LogReader;
  readonly knownFaults: KnownFaults;
  readonly filteredLog: FilteredLog;
  readonly archiveJournal: ArchiveJournal;
  readonly tombstoneJournal: TombstoneJournal;
  readonly transport: Transport;
  readonly link: PeerLink;
  readonly peers: PeerRegistry;
  readonly linkMap: LinkMap;
  readonly addresses: AddressBook;
  readonly transferClient: TransferClient;
  /** Stops the node with the given error. */
  readonly fatal: (error: Error) => void;
}

export interface LogGroupOptions {
  readonly termRuns: readonly TermRun[];
  /** Log consumers in addition to the built-in ones. */
  readonly consumers: readonly LogConsumer[];
  /** Reports whether exports are backlogged, in which case the scrub and packing pause. */
  readonly exportQueue: { readonly isOverloaded: boolean };
  /** Sends this node's status report to all peers immediately. */
  readonly broadcastReport: () => void;
}

/** The components that `LogGroup.start` creates, because they are needed to start the replica. */
type ReplicaComponents = Pick<
  LogGroup,
  'replica' | 'index' | 'expiry' | 'localWrites' | 'metadata' | 'tombstoneTracker' | 'unpurgedBlocks' | 'history'
> & { readonly consumers: readonly LogConsumer[]; readonly ingestMonitor: IngestMonitor };

const pollIntervalMs = 5;

export class LogGroup {
  readonly replica: Replica;
  readonly index: TraceIndexer;
  readonly membership: MembershipManager;
  readonly leadership: LeadershipManager;
  readonly leaderHealth: LeaderHealthMonitor;
  readonly expiry: ExpiryCoordinator;
  readonly scrubber: Scrubber;
  readonly packer: Packer;
  readonly duplicateMarker: DuplicateMarker;
  readonly localWrites: LocalWriteService;
  readonly metadata: LogMetadataTracker;
  readonly tombstoneTracker: TombstoneTracker;
  /** The blocks with deleted traces in the Raft log. `unpurgedLocalBlocks` tracks such blocks in the local log. */
  readonly unpurgedBlocks: UnpurgedBlockTracker;
  readonly unpurgedLocalBlocks: UnpurgedBlockTracker;
  readonly purger: TracePurger;
  readonly modeSwitch: ModeSwitch;
  readonly policy: PolicyGuard;
  readonly settings: SharedSettings;
  readonly stopCoordinator: StopCoordinator;
  readonly readiness: Readiness;
  readonly history: ClusterHistory;
  readonly requestRouter: LeaderRequestRouter;
  readonly markerFetcher: MarkerFetcher;
  readonly #context: NodeContext;
  readonly #policyTransition: PolicyTransition;
  readonly #donor: Donor;
  readonly #consumers: readonly LogConsumer[];
  readonly #appendReceiver: AppendReceiver;
  readonly #segmentBuilder: SegmentBuilder;
  readonly runIndexer: RunIndexer;
  /** The jobs that this group stops and awaits. The trace index and the local log own the others. */
  readonly #jobs: readonly BackgroundJob[];
  /** The commit index in the hard state when this group started. */
  readonly #initialCommitIndex: LogIndex;
  #isShuttingDown = false;

  private constructor(context: NodeContext, options: LogGroupOptions, components: ReplicaComponents) {
    const { platform, limits, self, diskMonitor, log, link } = context;
    const { exportQueue, broadcastReport } = options;
    const { replica, index, expiry, localWrites, metadata, tombstoneTracker, unpurgedBlocks, history } = components;
    this.#context = context;
    this.replica = replica;
    this.index = index;
    this.expiry = expiry;
    this.localWrites = localWrites;
    this.metadata = metadata;
    this.tombstoneTracker = tombstoneTracker;
    this.unpurgedBlocks = unpurgedBlocks;
    this.history = history;
    this.#consumers = components.consumers;
    this.#initialCommitIndex = context.hardState.state?.commit ?? emptyLog.index;
    this.unpurgedLocalBlocks = new UnpurgedBlockTracker({
      platform,
      tombstones: this.tombstones,
      readPurgedIndex: async () => emptyLog.index,
      getFirstIndexedEntry: () => asIndex(1 + (localWrites.readSource?.replicatedThrough ?? 0)),
      hasBlocks: () => localWrites.readSource !== null,
      lookup: async (trace) => localWrites.readSource?.localLog.lookup(trace, unlimited) ?? [],
    });
    this.requestRouter = new LeaderRequestRouter({ ...context, ...platform, replica });
    this.readiness = new Readiness({
      ...context,
      ...platform,
      ...components,
      isShuttingDown: () => this.#isShuttingDown,
      isReplayed: () => this.#isReplayed,
    });
    const quorumGuard = new QuorumGuard({
      ...context,
      ...platform,
      replica,
      isReady: () => this.notReadyReason === null,
      getPermitHolders: () => this.stopCoordinator.permitHolders,
    });
    const sharedDeps = { ...context, ...platform, replica, requestRouter: this.requestRouter, quorumGuard };
    this.membership = new MembershipManager({ ...sharedDeps, localWrites });
    this.modeSwitch = new ModeSwitch({ ...sharedDeps, metadata });
    this.settings = new SharedSettings({ ...sharedDeps, metadata });
    const transition = new PolicyTransition({ ...sharedDeps, metadata, localWrites });
    this.#policyTransition = transition;
    this.policy = new PolicyGuard({ ...sharedDeps, metadata, localWrites, transition, settings: this.settings });
    this.leadership = new LeadershipManager(sharedDeps);
    const { leadership, readiness } = this;
    this.stopCoordinator = new StopCoordinator({ ...sharedDeps, leadership, readiness, broadcastReport });
    this.leaderHealth = new LeaderHealthMonitor({ ...sharedDeps, leadership, expiry });
    const isBusy = (): boolean => exportQueue.isOverloaded || log.stagedBytes > limits.scrubYieldBytes;
    const isUnpurged = (block: LogIndex): boolean => unpurgedBlocks.has(block);
    this.packer = new Packer({
      ...context,
      index,
      isUnpurged,
      isLearner: () => !isVoter(replica.configuration.configuration, self),
      recordCommit: () => replica.recordCommit(),
    });
    const isPacking = (): boolean => this.packer.status.state === 'on';
    this.#segmentBuilder = new SegmentBuilder({ ...context, index, isUnpurged, isPacking });
    this.duplicateMarker = new DuplicateMarker({ ...context, index, isBusy });
    this.runIndexer = new RunIndexer({
      ...context,
      isLearner: () => !isVoter(replica.configuration.configuration, self),
      columnCacheBytes: context.segments.capacityBytes,
      ingestMonitor: components.ingestMonitor,
      isPurging: () => this.purger.isActive,
    });
    this.scrubber = Scrubber.start({
      ...context,
      runIndexVerifier: new RunIndexVerifier({ ...context, isStopped: () => this.runIndexer.job.isStopped }),
      index,
      getAppliedIndex: () => replica.status.applied,
      isBusy,
      getRecentEntryBytes: () => {
        const window = index.windows.findLast(({ bytes }) => bytes > 0);
        return window === undefined ? 0 : window.bytes / (window.last - window.first + 1);
      },
      bytesPerSecond: limits.scrubBytesPerSecond,
      passDelayMs: limits.scrubRestMs,
    });
    this.purger = new TracePurger({
      ...context,
      index,
      tombstones: this.tombstones,
      localLog: localWrites,
      packer: this.packer,
      unpurgedBlocks,
    });
    this.#appendReceiver = new AppendReceiver({
      ...context,
      replica,
      isConnected: (node) => context.peers.get(node)?.connected === true,
      shouldDrop: (append) => diskMonitor.shouldDrop(append) || this.packer.shouldDrop(append),
      onPackVerified: (record, entries) => this.packer.offerPack(record, entries),
    });
    this.#donor = new Donor({ ...context, replica, index });
    this.markerFetcher = new MarkerFetcher({ ...context, replica, index });
    this.#jobs = [
      this.markerFetcher,
      this.scrubber,
      this.purger,
      this.packer,
      this.runIndexer,
      this.#segmentBuilder,
      this.duplicateMarker,
      expiry,
    ].map(({ job }) => job);
    context.addresses.start(replica);
    expiry.start(replica, this.packer, this.settings);
    localWrites.start(replica);
    // `peerMessage` in transport/transport.ts documents the kinds of message.
    link.register({
      raft: ({ message }, from) => {
        if (message.from !== from.replica || message.to !== self) return;
        history.onMessage(from.replica);
        if (message.type === 'append') this.#appendReceiver.receive(message);
        else replica.receive(message);
      },
      'packed-append': (message, from) => {
        if (message.from !== from.replica || message.to !== self) return;
        history.onMessage(from.replica);
        this.#appendReceiver.receivePacked(message);
      },
      forward: ({ term, payload }, from) => {
        if (this.#isValidBlock(from, payload)) replica.receiveBlock({ term, payload, sender: from.replica });
      },
      early: ({ term, payload, after }, from) => {
        if (this.#isValidBlock(from, payload)) replica.receiveBlock({ term, payload, after, sender: from.replica });
      },
      settle: () => localWrites.pauseLocalAcks(),
      trimmed: ({ base }) => replica.adoptBase(base),
    });
  }

  static async start(context: NodeContext, options: LogGroupOptions): Promise<LogGroup> {
    const { platform, logger, limits, retention, log, hardState, logReader, diskMonitor } = context;
    // Restore the log metadata from the log's base (`facts`), the hard state and the newest tombstone (`erased`).
    // Only the base records `early`, the newest replicated block of each disk's local log.
    const metadata = new LogMetadataTracker();
    metadata.merge(log.base?.facts);
    metadata.merge({ modeEpoch: hardState.state?.modeEpoch ?? 0, early: {} });
    const newestTombstone = await findNewestTombstone(log, hardState.state);
    if (newestTombstone !== null) metadata.merge({ modeEpoch: 0, early: {}, erased: newestTombstone });
    metadata.merge({ modeEpoch: 0, early: {}, policy: await readDurablePolicy(log, hardState.state) });
    let group: LogGroup | null = null;
    const index = await TraceIndexer.open({
      platform,
      log,
      entries: logReader,
      logger,
      incarnation: hardState.state?.incarnation ?? '',
      flushEntries: limits.indexFlushEntries,
      metadata,
      getRollupFormat: () => selectRollupFormat(hardState.state),
      getWindowBounds: () =>
        computeWindowBounds(group?.expiry.expectedLimits ?? retention, limits.retentionWindowBytesMin),
    });
    const isLowOnSpace = (): boolean => diskMonitor.level !== 'ample';
    const onBlockLost = (): void => context.knownFaults.recordLostLocalBlock();
    const localWrites = new LocalWriteService({ ...context, metadata, isLowOnSpace, onBlockLost });
    await localWrites.open();
    const history = new ClusterHistory({ ...context, clock: platform.clock });
    const tombstoneTracker = new TombstoneTracker({ ...context, metadata });
    await tombstoneTracker.load();
    const unpurgedBlocks = new UnpurgedBlockTracker({
      platform,
      tombstones: tombstoneTracker.tombstones,
      readPurgedIndex: async () => getPurgedIndex(await log.compactor.readPurgeRecord()),
      getFirstIndexedEntry: () => index.first,
      lookup: (trace) => index.lookup(trace),
      traceIndex: index,
    });
    const ingestMonitor = new IngestMonitor({
      clock: platform.clock,
      catalog: context.packs.catalog,
      idleAfterMs: limits.shortRunIdleMs,
    });
    // The tombstone tracker comes first, so that no other consumer sees deleted traces.
    const consumers = [
      tombstoneTracker,
      index,
      unpurgedBlocks,
      localWrites,
      history,
      ingestMonitor,
      ...options.consumers,
    ];
    const expiry = new ExpiryCoordinator({ ...context, clock: platform.clock, index, metadata });
    // The replica calls `onMembershipChange` once before `group` is set, so `LogGroupStarter` calls it again.
    const replica = await Replica.start({
      ...context,
      ...platform,
      ...options,
      consumers,
      metadata,
      packSender: new PackSender(context),
      getReportedLastIndex: (peer) => context.peers.get(toNodeId(peer))?.report?.vitals.last ?? emptyLog.index,
      getLocalLogEnd: () => localWrites.end,
      onMembershipChange: () => group?.onMembershipChange(),
      onLeaderChange: history.onLeaderChange,
      // A new leader records the policy before it reports that it is ready.
      onCaughtUp: () => group?.policy.poll(),
      // Reconnect, so that peers that cannot read the new level are rejected even if they are already connected.
      onFormatLevelChange: () => context.transport.onHelloChanged(),
      computeEntryTimeMs: (previousMs) => expiry.computeEntryTimeMs(previousMs),
      canAcceptBlocks: () => !context.barrier.isClosed && (group?.leaderHealth.canAcceptBlocks ?? false),
    });
    for (const { index: hole, reason } of log.recoveryResult.holes) logReader.reportCorruption(hole, reason);
    const components = { replica, index, expiry, localWrites, metadata, tombstoneTracker, unpurgedBlocks, history };
    group = new LogGroup(context, options, { ...components, consumers, ingestMonitor });
    return group;
  }

  get policyReport(): PolicyReport {
    const { sizeCutoff } = this.expiry;
    return { ...this.policy.report, settings: this.settings.report, ...(sizeCutoff && { sizeCutoff }) };
  }

  get jobStatuses(): JobStatus[] {
    const localJobs = this.localWrites.readSource?.localLog.jobs ?? [];
    return [
      ...[...this.#jobs, ...this.index.jobs].map(({ status }) => status),
      ...localJobs.map(({ status }) => ({ ...status, name: `local-${status.name}` })),
    ];
  }

  /** The deleted traces according to the applied log. No read may return them. */
  get tombstones(): TombstoneSet {
    return this.tombstoneTracker.tombstones;
  }

  /**
   * In CP mode, the members that have not yet reported that everything they acknowledged in AP mode is replicated.
   * Until they do, a linearizable read may miss those spans (rule H7 in docs/protocol.md).
   */
  get undrainedMembers(): readonly NodeId[] {
    const { self, peers } = this.#context;
    const { modeEpoch } = this.metadata.current;
    if (modeEpoch === 0 || isApMode({ modeEpoch })) return [];
    const { voters } = this.replica.configuration.configuration;
    const isUndrained = (voter: ReplicaId): boolean =>
      voter === self ? this.localWrites.isUndrained : peers.getDrainedEpoch(voter) < modeEpoch;
    return voters.filter(isUndrained).map(toNodeId);
  }

  /** Resolves with true once this node has applied everything that its hard state recorded as committed at startup. */
  waitUntilReplayed(deadlineMs: number): Promise<boolean> {
    const { clock } = this.#context.platform;
    return waitUntil(clock, () => this.#isReplayed, { deadlineMs, pollIntervalMs });
  }

  get #isReplayed(): boolean {
    return this.replica.status.applied >= this.#initialCommitIndex;
  }

  /** The reason why this node cannot serve clients with the guarantees of its mode, or null if it can. */
  get notReadyReason(): string | null {
    return this.readiness.reason;
  }

  /** Verifies a block from a peer. A corrupt block must not enter the log, where every node would fail on it. */
  #isValidBlock(from: Hello, payload: Uint8Array): boolean {
    const { platform, logger } = this.#context;
    try {
      new BlockReader(payload, platform.codec).verifyFrames();
      return true;
    } catch (error) {
      logger.error(
        { peer: from.node, error: toError(error).message },
        'dropped a corrupt block forwarded by a peer; its exports were not acknowledged, so clients will retry',
      );
      return false;
    }
  }

  /** Connects to new members, and offers the bootstrap record to those that are waiting for it. */
  onMembershipChange(): void {
    const { addresses, peers, transport } = this.#context;
    addresses.pruneAbsentNodes(peers.connected);
    transport.setPeers(addresses.candidatesByNode);
    for (const hello of peers.connected) this.offerBootstrapRecord(hello);
  }

  /**
   * Sends the bootstrap record to an empty node if its exact incarnation is an initial voter or a current member (rules
   * B1, B2).
   */
  offerBootstrapRecord(hello: Hello): void {
    const { log, link } = this.#context;
    const { base } = log;
    if (base === null || hello.founded) return;
    const isInitialVoter = base.configuration.voters.includes(hello.replica);
    if (!isInitialVoter && !hasMember(this.replica.configuration.configuration, hello.replica)) return;
    const { clusterId, formatLevel } = base;
    const { modeEpoch } = this.metadata.current;
    const record: BootstrapRecord = { clusterId, voters: base.configuration.voters, formatLevel, modeEpoch };
    link.send(hello.node, { kind: 'found', founding: record, admits: isInitialVoter ? null : hello.replica });
  }

  /**
   * On the leader, stops a removed node from acknowledging locally, because it may not know that it was removed (rule
   * H11).
   */
  #pauseRemovedNode({ node, replica, founded: isBootstrapped }: Hello): void {
    const { role, configuration, commit } = this.replica.status;
    if (role !== 'leader' || !isBootstrapped || this.localWrites.modeEpoch === 0) return;
    const isRemoved = configuration.index <= commit && !hasMember(configuration.configuration, replica);
    if (isRemoved) this.#context.link.send(node, { kind: 'settle' });
  }

  /** Called several times per second. */
  poll(): void {
    const { self, formats, barrier, log, peers, diskMonitor } = this.#context;
    raiseFormatLevel(this.replica, { ...this.#context, self: { replica: self, version, formats } });
    adoptClusterFormatLevel(this.replica, peers, log.clusterId);
    barrier.poll();
    this.#policyTransition.poll();
    this.readiness.stallMonitor.poll();
    this.settings.poll();
    this.policy.poll();
    this.membership.replaceLostDisks();
    this.membership.recordAddressChanges();
    for (const hello of peers.connected) {
      // Repeat the offer, because an earlier one may have been lost in transit.
      this.offerBootstrapRecord(hello);
      this.#pauseRemovedNode(hello);
    }
    // Skip flushes and purges when disk space is down to the reserve. The trace index can stay in memory.
    const hasSpace = diskMonitor.level !== 'reserve';
    if (hasSpace) for (const consumer of this.#consumers) void consumer.maybeFlush?.();
    if (!barrier.isClosed) {
      this.purger.poll({ canRun: hasSpace && !this.tombstoneTracker.isRebuilding });
      this.duplicateMarker.poll();
      this.#segmentBuilder.poll();
      this.packer.poll();
      this.runIndexer.poll();
    }
    this.localWrites.poll();
    this.markerFetcher.poll();
    this.leaderHealth.poll();
    const canTrim = !barrier.isClosed && !this.#policyTransition.isUnrecorded;
    this.expiry.poll({ isPurgePending: this.purger.isPending, canTrim });
    this.history.update(this.#observations, this.leadership.lastTransfer);
    this.#fetchArchiveJournal();
    void this.tombstoneTracker.load();
  }

  /** Fetches the `archive` entries that were trimmed before this node joined, while other nodes still have them. */
  #fetchArchiveJournal(): void {
    const { archiveJournal, log } = this.#context;
    const archive = getArchiveState(this.metadata.current, log.clusterId);
    // A failed fetch is retried by the next poll.
    if (archive !== null && !archiveJournal.hasLoaded(archive))
      void archiveJournal.loadThrough(archive).catch(() => undefined);
  }

  /** The current state of the members, connections, disks, clock and mode. `history` records how it changes. */
  get #observations(): Observation[] {
    const { self, addresses, peers, diskMonitor } = this.#context;
    const { configuration } = this.replica.configuration;
    const memberObservations = [...addresses.preferredByNode.keys()].flatMap((node): Observation[] => {
      const peer = peers.get(node);
      const isSelf = node === toNodeId(self);
      const isCurrentVoter = configuration.voters.some((voter) => toNodeId(voter) === node);
      const level = isSelf ? diskMonitor.level : peer?.report?.space;
      return [
        { subject: 'member', node, state: isCurrentVoter ? 'voter' : 'learner' },
        ...(isSelf ? [] : [{ subject: 'connection', node, state: peer?.connected === true ? 'up' : 'down' } as const]),
        ...(level === undefined ? [] : [{ subject: 'space', node, state: level } as const]),
      ];
    });
    const node = toNodeId(self);
    return [
      ...memberObservations,
      { subject: 'clock', node, state: this.expiry.clockAlarm ?? 'right' },
      { subject: 'mode', node, state: this.localWrites.mode },
    ];
  }

  /** How long commits have been stalled from this node's perspective, or null if they are not. */
  get stalledMs(): number | null {
    return this.history.getStalledMs((leader) => this.readiness.canReach(leader));
  }

  /**
   * Marks this node as not ready, drains its local log if possible (rule H11), and then transfers leadership if it is
   * the leader. See `LeadershipManager.transferIfLeader`.
   */
  async prepareToStop(): Promise<void> {
    if (this.#isShuttingDown) return;
    this.#isShuttingDown = true;
    const { peers, limits } = this.#context;
    const isIsolated = this.replica.status.leader === null && peers.connected.length === 0;
    await this.localWrites.drainForShutdown(isIsolated ? 0 : limits.shutdownDrainMs);
    await this.leadership.transferIfLeader();
  }

  stop(): void {
    this.#isShuttingDown = true;
    this.replica.stop();
    this.#appendReceiver.stop();
    this.#donor.stop();
    this.policy.stop();
    for (const consumer of this.#consumers) consumer.stop?.();
    for (const job of this.#jobs) job.stop();
    this.expiry.stop();
    this.requestRouter.close();
  }

  async close(): Promise<void> {
    this.stop();
    await this.replica.idle();
    await this.#appendReceiver.idle();
    await this.#donor.idle();
    for (const job of this.#jobs) await job.idle();
    for (const consumer of this.#consumers) await consumer.close?.();
  }
}
