/**
 * A node's peer-facing side. It opens the data directory, connects to the other nodes and reports its status to them.
 * `LogGroupStarter` starts its replica.
 */
import { QuorateError } from '../common/errors.ts';
import {
  type ClientLimits,
  type FreeSpaceThreshold,
  limits,
  type RetentionLimits,
  type Tuning,
} from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { LeaderSettings } from '../common/safety-policy.ts';
import { version } from '../common/version.ts';
import type { Platform } from '../platform/platform.ts';
import { hasMember } from '../raft/configuration.ts';
import { type FormatRange, supportedFormatLevels } from '../raft/format-level.ts';
import { asBootId, asIndex, type Entry, type EntryRef, type NodeId, toNodeId, toReplicaId } from '../raft/types.ts';
import { ArchiveJournal } from '../store/log/archive-journal.ts';
import { withPurgedPayload } from '../store/log/entry.ts';
import { LogReader } from '../store/log/log-reader.ts';
import { TombstoneJournal } from '../store/log/tombstone-journal.ts';
import { SegmentCache } from '../store/segments/segment-cache.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { type DataDirectory, openDataDirectory } from './data-directory.ts';
import { FilteredLog } from './filtered-log.ts';
import { LogGroupStarter, type LogGroupStarterOptions } from './log-group-starter.ts';
import type { LogGroup, LogGroupOptions, NodeContext } from './log-group.ts';
import { DiskSpaceMonitor } from './maintenance/disk-space-monitor.ts';
import { KnownFaults } from './maintenance/known-faults.ts';
import { AckLatencyTracker } from './membership/ack-times.ts';
import { LinkMap } from './membership/link-map.ts';
import { AddressBook } from './membership/member-addresses.ts';
import { PeerRegistry, type PeerReport } from './membership/peers.ts';
import { emptyPolicy, type PolicyFlags } from './policy/policy-conflicts.ts';
import type { ArchiveRetention } from './policy/shared-settings.ts';
import { TransferClient } from './transfer/transfer-client.ts';
import { PeerLink } from './transport/peer-link.ts';
import {
  type Hello,
  type NodeStats,
  noUnreplicatedSpans,
  type PeerRejection,
  protocolVersion,
  type Transport,
  truncateLongString,
  unknownPurgeStatus,
} from './transport/transport.ts';
import { UpgradeBarrier } from './upgrade/barrier.ts';

export interface RaftNodeOptions extends LogGroupStarterOptions {
  readonly platform: Platform;
  readonly transport: Transport;
  readonly node: NodeId;
  /** Base URL of this node's HTTP API. */
  readonly httpUrl: string;
  /** This node's peer address, as `host:port`. */
  readonly address: string;
  readonly logger: Logger;
  /** Limits on client requests. Defaults to the values in `limits`. */
  readonly limits?: ClientLimits;
  /** This node's retention flags. By default, nothing expires. */
  readonly retention?: RetentionLimits;
  /** This node's flags for the retention of archive files. If absent or null, it does not archive the log. */
  readonly archiveRetention?: ArchiveRetention | null;
  /** By default, the node reports none. */
  readonly getLeaderSettings?: () => LeaderSettings;
  /** See `PolicyGuardOptions`. By default, the node has no safety settings. */
  readonly getPolicyFlags?: () => PolicyFlags;
  /** The age at which entries are packed, or null to turn packing off. Defaults to the value in `limits`. */
  readonly packAfterMs?: number | null;
  /** The memory for columns and for packs in memory. Defaults to the minimum in `limits`. */
  readonly columnCacheBytes?: number;
  /** Replaces the cache of that size, so that the simulator can inspect it. */
  readonly segments?: SegmentCache;
  /** The free disk space below which the node accepts no data. Defaults to the values in `limits`. */
  readonly freeSpaceMin?: FreeSpaceThreshold;
  readonly tuning?: Partial<Tuning>;
  /** The format levels that this node can read. Defaults to `supportedFormatLevels`. */
  readonly formats?: FormatRange;
  /** Keeps the cluster at or below this format level, by announcing no higher one (rule B6). */
  readonly maxFormatLevel?: number | null;
  /** Aborts `open`, which may wait for disk space, when the node must stop. */
  readonly signal?: AbortSignal | undefined;
  /** Called at most once, with the error that forces the node to stop. */
  readonly fatal: (error: Error) => void;
}

/** The interval between reports to peers, which is short enough to keep status pages current. */
const reportIntervalMs = 250;
const maxReportedFaults = 4;
const noPolicyFlags: PolicyFlags = { policy: emptyPolicy, confirmations: [] };

function getAnnouncedFormats({ formats = supportedFormatLevels, maxFormatLevel }: RaftNodeOptions): FormatRange {
  return { ...formats, newest: Math.min(formats.newest, maxFormatLevel ?? Infinity) };
}

export class RaftNode {
  readonly context: NodeContext;
  readonly ackLatency: AckLatencyTracker;
  /** The log records that the `--logs` policy has dropped since startup. */
  droppedLogRecords = 0;
  readonly #options: RaftNodeOptions;
  readonly #starter: LogGroupStarter;
  #stopped = false;
  #lastReport: PeerReport | null = null;
  #cancelPoll: () => void = () => undefined;

  private constructor(
    options: RaftNodeOptions,
    diskMonitor: DiskSpaceMonitor,
    { log, packs, hardState, incarnation }: DataDirectory,
  ) {
    this.#options = options;
    const { platform, logger, node, transport, archiveRetention = null } = options;
    const { clock, random } = platform;
    const fatal = (error: Error): void => this.#fatal(error);
    log.onWriteFailure(fatal);
    const link = new PeerLink(transport);
    const addresses = new AddressBook({ ...options, log, hardState });
    const bootId = asBootId(random.bytes(16).toHex());
    const effectiveLimits = { ...limits, ...options.limits, ...options.tuning };
    const maxClockDelayMs = effectiveLimits.clockToleranceMs;
    const peers = new PeerRegistry({ node, boot: bootId, clock, logger, addresses, maxClockDelayMs });
    const peerAccess = {
      peers: () => [...addresses.preferredByNode.keys()].filter((peer) => peer !== node),
      sendFetch: (peer: NodeId, ref: EntryRef) => link.send(peer, { kind: 'fetch', ...ref }),
    };
    const purge = (entry: Entry): Promise<Entry | null> => this.#purgeFetchedEntry(entry);
    const logReader = new LogReader({ log, clock, logger, ...peerAccess, purge, fatal });
    const archiveJournal = new ArchiveJournal({ log, clock, ...peerAccess });
    const tombstoneJournal = new TombstoneJournal({ log, clock, ...peerAccess });
    link.register({
      fetch: (ref, from) => void this.#serveEntry(from.node, ref),
      fetched: ({ entry }, from) => {
        logReader.handleFetchResponse(from.node, entry);
        archiveJournal.receive(entry);
        tombstoneJournal.receive(entry);
      },
      lacking: (ref, from) => logReader.handleFetchMiss(from.node, ref),
      report: (report, from) => peers.recordReport(from, report, this.group?.replica.status.commit ?? asIndex(0)),
    });
    const formats = getAnnouncedFormats(options);
    const getConfiguration = () => this.group?.replica.configuration.configuration ?? null;
    const barrier = new UpgradeBarrier({ node, logger, formats, hardState, peers, getConfiguration });
    this.ackLatency = new AckLatencyTracker(clock);
    this.context = {
      platform,
      logger,
      limits: effectiveLimits,
      retention: options.retention ?? { ageMs: null, bytes: null },
      archiveRetention,
      hasArchive: archiveRetention !== null,
      getLeaderSettings: options.getLeaderSettings ?? (() => ({})),
      getPolicyFlags: options.getPolicyFlags ?? (() => noPolicyFlags),
      trimGuard: { current: null },
      packAfterMs: options.packAfterMs === undefined ? limits.packAfterMs : options.packAfterMs,
      formats,
      barrier,
      self: toReplicaId(node, incarnation),
      bootId,
      diskMonitor,
      log,
      packs,
      segments: options.segments ?? new SegmentCache(options.columnCacheBytes ?? limits.columnCacheBytesMin),
      hardState,
      logReader,
      knownFaults: new KnownFaults({ disk: platform.disk, logReader, logger }),
      filteredLog: new FilteredLog({ platform, logReader, packs, getTombstones: () => this.#tombstones }),
      archiveJournal,
      tombstoneJournal,
      transport,
      link,
      peers,
      linkMap: new LinkMap({ node, transport, peers }),
      addresses,
      transferClient: new TransferClient({
        platform,
        limits: effectiveLimits,
        bootId,
        barrier,
        link,
        transport,
        peers,
      }),
      fatal,
    };
    this.#starter = new LogGroupStarter(this.context, options, () => this.#broadcastReport());
  }

  /**
   * Waits for enough disk space, and then opens and verifies the data directory. Rejects with a message for the
   * operator on failure.
   */
  static async open(options: RaftNodeOptions): Promise<RaftNode> {
    const { platform, logger, signal, freeSpaceMin, tuning } = options;
    const { disk, clock } = platform;
    const diskMonitor = await DiskSpaceMonitor.start({ diskSpace: disk.space, clock, logger, freeSpaceMin, signal });
    try {
      const { logVerifyBytes } = { ...limits, ...tuning };
      const newestFormat = getAnnouncedFormats(options).newest;
      const directory = await openDataDirectory({ ...options, logVerifyBytes, newestFormat });
      const node = new RaftNode(options, diskMonitor, directory);
      // A node that has never belonged to a cluster has found no faults.
      if (node.hello.formatLevel !== null) await node.context.knownFaults.load();
      return node;
    } catch (error) {
      diskMonitor.stop();
      throw error;
    }
  }

  /** Connects to the other nodes. On failure, closes the node and rejects with a message for the operator. */
  async start(exportQueue: LogGroupOptions['exportQueue']): Promise<void> {
    try {
      const corruption = await this.#starter.start(exportQueue);
      this.#updatePeers();
      await this.#options.transport.start(() => this.hello, {
        admit: (hello) => this.#admit(hello),
        onUp: (hello) => this.#onPeerUp(hello),
        onDown: (node) => this.#onPeerDown(node),
        onMessage: (hello, message) => {
          if (!this.#stopped) this.context.link.receive(hello, message);
        },
        onRejected: (node, rejection) => this.#onRejected(node, rejection),
      });
      if (corruption !== null) this.#starter.repair(corruption);
      this.#poll();
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  get group(): LogGroup | null {
    return this.#starter.group;
  }

  /**
   * The deleted traces, or null if this node has no log yet. Throws `not-ready` while some tombstones are missing,
   * because a read could otherwise return a deleted trace.
   */
  get #tombstones(): TombstoneSet | null {
    const { tombstones = null, tombstoneTracker } = this.group ?? {};
    if (tombstoneTracker?.isRebuilding !== true) return tombstones;
    throw new QuorateError(
      'not-ready',
      `this node is rebuilding its ${tombstoneTracker.name}: retry later or try another node`,
    );
  }

  /**
   * Purges deleted traces from an entry fetched from a peer, which may still have them. Returns null while tombstones
   * are missing.
   */
  async #purgeFetchedEntry(entry: Entry): Promise<Entry | null> {
    if (this.group?.tombstoneTracker.isRebuilding === true) return null;
    const { log, filteredLog } = this.context;
    // An entry that the node needs in order to start arrives before any tombstones are loaded, so it cannot be purged
    // now. Record its block for the purger, because the trace index may no longer list it for the deleted traces.
    if (this.group === null && entry.kind === 'block') {
      const record = await log.compactor.readPurgeRecord();
      if (record !== null)
        await log.compactor.writePurgeRecord({ ...record, blocks: [...new Set([...record.blocks, entry.index])] });
    }
    const { tombstoneIndex } = filteredLog;
    const { payload } = await filteredLog.filter(entry);
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, tombstoneIndex);
  }

  /** Throws `not-ready` if this node does not belong to a cluster yet, or is stopping. */
  requireGroup(): LogGroup {
    if (this.stoppingError !== null) throw this.stoppingError;
    if (this.group === null) throw this.noClusterError;
    return this.group;
  }

  /** The error for requests while this node is behind the upgrade barrier, or null otherwise. */
  get barrierError(): QuorateError | null {
    return this.group === null ? null : this.context.barrier.error;
  }

  /** The error for requests while this node belongs to no cluster. */
  get noClusterError(): QuorateError {
    return new QuorateError('not-ready', this.#starter.notReadyReason);
  }

  /** The error for requests once this node is stopping, or null until then. */
  get stoppingError(): QuorateError | null {
    return this.#stopped ? new QuorateError('not-ready', 'this node is stopping: try another node') : null;
  }

  /** The reason why this node cannot serve linearizable reads and writes, or null if it can. */
  get notReadyReason(): string | null {
    return this.group === null ? this.#starter.notReadyReason : this.group.notReadyReason;
  }

  #updatePeers(): void {
    this.#options.transport.setPeers(this.context.addresses.candidatesByNode);
  }

  /** Decides whether to admit a peer. If an admitted peer advertises a new address, this node dials it there. */
  #admit(hello: Hello): PeerRejection | null {
    const { barrier, peers, addresses } = this.context;
    const rejection = barrier.admit(this.hello, hello) ?? peers.admit(hello, this.#starter.clusterId);
    if (rejection === null && addresses.recordAdvertisedAddress(hello)) this.#updatePeers();
    return rejection;
  }

  /** The identity that this node presents on every peer connection. */
  get hello(): Hello {
    const { node, httpUrl, address, maxFormatLevel = null } = this.#options;
    const { self, bootId, hardState, addresses, formats } = this.context;
    return {
      protocol: protocolVersion,
      node,
      replica: self,
      boot: bootId,
      clusterId: this.#starter.clusterId,
      founded: this.group !== null,
      hardStateCounter: hardState.initialCounter,
      http: httpUrl,
      peer: address,
      members: addresses.helloAddresses,
      version,
      formats,
      ...(maxFormatLevel !== null && { maxFormatLevel }),
      formatLevel: this.#starter.formatLevel,
      mode: this.#options.mode ?? null,
    };
  }

  #onRejected(node: NodeId, rejection: PeerRejection): void {
    const reason = this.context.peers.recordRejection(node, rejection);
    // A rejection must not stop a joining node, which may have connected before the cluster was bootstrapped.
    if (this.group === null && this.#options.members.size === 0) return;
    if (reason !== null && this.group?.replica.status.leader == null) this.#fatal(new Error(reason));
  }

  #onPeerUp(hello: Hello): void {
    this.context.peers.onConnect(hello);
    this.context.addresses.recordHello(hello);
    this.#updatePeers();
    this.#starter.onPeerUp(hello);
  }

  #onPeerDown(node: NodeId): void {
    this.context.peers.onDisconnect(node);
    this.#starter.onPeerDown(node);
  }

  /**
   * Sends an entry to a peer whose own copy is corrupt (rule A4 in docs/protocol.md). This node does not need to know
   * that the entry is committed, because the peer requests it by hash.
   */
  async #serveEntry(node: NodeId, ref: EntryRef): Promise<void> {
    const { log, logReader, link } = this.context;
    // The peer repeats its request at fixed intervals, however long the response takes.
    const key = `entry ${ref.hash}`;
    if (link.isInTransit(node, key)) return;
    const entry = await logReader.handleFetch(ref).catch(this.#fatal);
    if (entry === undefined || this.#stopped) return;
    const { base } = log;
    if (entry !== null) link.sendUnlessInTransit(node, key, { kind: 'fetched', entry });
    else if (base !== null && ref.index <= base.position.index)
      link.sendUnlessInTransit(node, `base ${base.position.index}`, { kind: 'trimmed', base });
    else link.send(node, { kind: 'lacking', index: ref.index, hash: ref.hash });
  }

  #poll(): void {
    this.#broadcastReport();
    this.group?.poll();
    const status = this.group?.replica.status;
    if (status !== undefined) this.context.knownFaults.poll(status.commit, status.last);
    this.#cancelPoll = this.#options.platform.clock.after(reportIntervalMs, () => this.#poll());
  }

  #broadcastReport(): void {
    const { link, addresses, peers } = this.context;
    const report = this.#buildReport();
    this.#lastReport = report;
    const policy = this.group?.policyReport;
    const committed = this.group?.replica.committedConfiguration;
    for (const member of addresses.preferredByNode.keys()) {
      if (member === this.#options.node) continue;
      const peer = peers.get(member);
      const echo = peer?.report?.timestamp;
      const isUnlisted =
        peer !== undefined && committed !== undefined && !hasMember(committed.configuration, peer.hello.replica);
      link.send(member, {
        ...report,
        ...(echo && { echo }),
        ...(policy && { policy }),
        ...(isUnlisted && { unlistedAt: committed.index }),
      });
    }
  }

  /** The last report that this node sent to its peers, which is a fraction of a second old. */
  get lastReport(): PeerReport {
    return (this.#lastReport ??= this.#buildReport());
  }

  /** The keys are part of the wire format. `peerMessage` in transport/transport.ts documents them. */
  #buildReport(): PeerReport {
    const { platform } = this.#options;
    const { hardState, diskMonitor, bootId } = this.context;
    const faultyFiles = this.context.knownFaults.archiveFaults.slice(0, maxReportedFaults).map(({ name }) => name);
    const replicaStatus = this.group?.replica.status;
    const stateTransfer = this.#starter.transferProgress;
    const { notReadyReason } = this;
    const { brokenLinks } = this.#options.transport;
    return {
      kind: 'report',
      applied: replicaStatus?.applied ?? asIndex(0),
      ready: notReadyReason === null,
      ...(notReadyReason !== null && { waiting: truncateLongString(notReadyReason) }),
      ...(this.group?.readiness.stallMonitor.kind != null && { isStalled: true }),
      ...(brokenLinks.length > 0 && { brokenLinks }),
      ...(replicaStatus?.leader != null && { leader: toNodeId(replicaStatus.leader) }),
      recovering: (replicaStatus?.lostTail ?? null) !== null,
      hardStateCounter: hardState.counter,
      ...(this.group?.leaderHealth.report ?? { writeMicros: null, space: diskMonitor.level, handOver: null }),
      clockMs: Math.max(0, Math.round(platform.clock.nowMs())),
      // Report epoch 0 until the local log is open. The real epoch with an empty backlog would make peers consider this
      // node drained (rule H7).
      modeEpoch: this.group?.localWrites.isLogOpen === true ? (hardState.state?.modeEpoch ?? 0) : 0,
      acksEarly: this.group?.localWrites.isLocalAckEligible ?? false,
      uncopied: this.group?.localWrites.unreplicated ?? noUnreplicatedSpans,
      mayStop: this.group?.stopCoordinator.hasPermit ?? false,
      vitals: this.#stats,
      committed: hardState.state?.commit ?? asIndex(0),
      timestamp: { boot: bootId, monotonicMs: Math.floor(platform.clock.monotonicMs()) },
      ...(stateTransfer !== null && { stateTransfer }),
      ...(faultyFiles.length > 0 && { faultyFiles }),
      clean: this.group?.purger.state ?? unknownPurgeStatus,
    };
  }

  get #stats(): NodeStats {
    const { log, diskMonitor } = this.context;
    const { freeBytes, totalBytes } = diskMonitor.status;
    return {
      first: asIndex(log.durableBase + 1),
      last: log.durable.index,
      // Some network file systems report sizes above the largest safe integer.
      freeBytes: Math.min(freeBytes, Number.MAX_SAFE_INTEGER),
      totalBytes: Math.min(totalBytes, Number.MAX_SAFE_INTEGER),
      leadsSinceMs: this.group?.history.leaderSinceMs ?? null,
      acks: this.ackLatency.recent,
      droppedLogRecords: Math.min(this.droppedLogRecords, Number.MAX_SAFE_INTEGER),
      write: this.group?.replica.writeSampler.last ?? null,
    };
  }

  readonly #fatal = (error: Error): void => {
    if (this.#stopped) return;
    this.#stop();
    this.#options.fatal(error);
  };

  #stop(): void {
    const { diskMonitor, logReader } = this.context;
    this.#stopped = true;
    this.#cancelPoll();
    diskMonitor.stop();
    this.#starter.stop();
    this.context.transferClient.stop();
    logReader.close();
  }

  /**
   * Prepares for shutdown. Marks the node as not ready and, if it is the leader, spends at most
   * `limits.shutdownTransferMs` transferring leadership. The node continues to serve requests. Never rejects.
   */
  async prepareToStop(): Promise<void> {
    if (this.#stopped || this.group === null) return;
    const preparation = this.group.prepareToStop();
    this.#broadcastReport();
    await preparation;
  }

  /**
   * Transfers leadership, stops the replica, flushes the trace index and closes the data directory. In-flight writes
   * end with an unknown outcome.
   */
  async close(): Promise<void> {
    const { log, hardState, logReader, diskMonitor } = this.context;
    await this.prepareToStop();
    this.#stop();
    await this.#options.transport.close();
    await this.#starter.close();
    await logReader.waitUntilIdle();
    await this.context.knownFaults.close();
    await diskMonitor.idle();
    await log.close();
    await hardState.close();
  }
}
