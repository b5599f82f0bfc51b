/**
 * This node, as its peers see it: it opens the data directory, connects to the other nodes, and tells them about itself.
 * `GroupStart` brings it to its log.
 */
import { QuorateError } from '../common/errors.ts';
import { type ClientLimits, type FreeSpaceMin, limits, type RetentionLimits, type Tuning } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import { AckTimes } from './membership/ack-times.ts';
import { MemberAddresses } from './membership/member-addresses.ts';
import { Peers, type Report } from './membership/peers.ts';
import type { Platform } from '../platform/platform.ts';
import { type FormatRange, formatRange } from '../raft/format-level.ts';
import { asBootId, asIndex, type Entry, type EntryRef, type NodeId, toReplicaId } from '../raft/types.ts';
import { withPurgedPayload } from '../store/log/entry.ts';
import { TombstoneJournal } from '../store/log/tombstone-journal.ts';
import { ArchiveJournal } from '../store/log/archive-journal.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { LogReader } from '../store/log/log-reader.ts';
import { PeerLink } from './transport/peer-link.ts';
import {
  type Hello,
  unknownPurgeStatus,
  noUnreplicatedSpans,
  protocolVersion,
  type PeerRejection,
  type Transport,
  type Vitals,
} from './transport/transport.ts';
import { DiskSpaceMonitor } from './maintenance/disk-space-monitor.ts';
import { version } from '../common/version.ts';
import { type DataDirectory, openDataDirectory } from './data-directory.ts';
import { GroupStart, type GroupStartOptions } from './group-start.ts';
import type { LogGroup, LogGroupOptions, NodeContext } from './log-group.ts';
import { FilteredLog } from './shown-log.ts';

export interface RaftNodeOptions extends GroupStartOptions {
  readonly platform: Platform;
  readonly transport: Transport;
  readonly node: NodeId;
  /** Base URL of this node's HTTP API. */
  readonly http: string;
  /** The address where this node listens for its peers, `host:port`. */
  readonly address: string;
  readonly logger: Logger;
  /** What clients may send and ask for; absent: the values of `limits`. */
  readonly limits?: ClientLimits;
  /** The rule that says what expires; absent: nothing expires. */
  readonly retention?: RetentionLimits;
  /** If less disk space than this is free, the node takes no data; absent: the default of `limits`. */
  readonly freeSpaceMin?: FreeSpaceMin;
  readonly tuning?: Partial<Tuning>;
  /** The format levels that this node can read; absent: `formatRange`. */
  readonly formats?: FormatRange;
  /** Aborted when the node must stop. `open` needs it, because it may wait for disk space. */
  readonly signal?: AbortSignal | undefined;
  /** Called at most once, with the reason why the node must stop. */
  readonly fatal: (error: Error) => void;
}

/** How often a node reports to its peers: often enough to keep status pages up to date. */
const reportEveryMs = 250;

export class RaftNode {
  readonly parts: NodeContext;
  readonly acks: AckTimes;
  readonly #options: RaftNodeOptions;
  readonly #start: GroupStart;
  #stopped = false;
  #lastReport: Report | null = null;
  #cancelReport: () => void = () => undefined;

  private constructor(
    options: RaftNodeOptions,
    space: DiskSpaceMonitor,
    { log, hardState, incarnation }: DataDirectory,
  ) {
    this.#options = options;
    const { platform, logger, node, transport } = options;
    const { clock, random } = platform;
    const fatal = (error: Error): void => this.#fatal(error);
    log.onWriteFailure(fatal);
    const link = new PeerLink(transport);
    const addresses = new MemberAddresses({ ...options, log, hardState });
    const peers = new Peers({ node, clock, logger, addresses });
    const others = {
      peers: () => [...addresses.best.keys()].filter((peer) => peer !== node),
      sendFetch: (peer: NodeId, wanted: EntryRef) => link.send(peer, { kind: 'fetch', ...wanted }),
    };
    const purge = (entry: Entry): Promise<Entry | null> => this.#cleaned(entry);
    const entries = new LogReader({ log, clock, logger, ...others, purge, fatal });
    const journal = new ArchiveJournal({ log, clock, ...others });
    const eraseJournal = new TombstoneJournal({ log, clock, ...others });
    link.register({
      fetch: (wanted, from) => void this.#give(from.node, wanted),
      fetched: ({ entry }, from) => {
        entries.receive(from.node, entry);
        journal.receive(entry);
        eraseJournal.receive(entry);
      },
      lacking: (wanted, from) => entries.handleFetchMiss(from.node, wanted),
      report: (report, from) => peers.recordReport(from, report, this.group?.replica.status.commit ?? asIndex(0)),
    });
    this.acks = new AckTimes(clock);
    this.parts = {
      platform,
      logger,
      limits: { ...limits, ...options.limits, ...options.tuning },
      retention: options.retention ?? { ageMs: null, bytes: null },
      formats: options.formats ?? formatRange,
      self: toReplicaId(node, incarnation),
      boot: asBootId(Buffer.from(random.bytes(16)).toString('hex')),
      space,
      log,
      hardState,
      entries,
      shown: new FilteredLog({ platform, entries, erased: () => this.#erased }),
      journal,
      eraseJournal,
      transport,
      link,
      peers,
      addresses,
      fatal,
    };
    this.#start = new GroupStart(this.parts, options, () => this.#tellPeers());
  }

  /**
   * Waits until the disk has enough space, then opens and verifies the data directory. If that is impossible, rejects
   * with one sentence that says why.
   */
  static async open(options: RaftNodeOptions): Promise<RaftNode> {
    const { platform, logger, signal, freeSpaceMin, formats = formatRange, tuning } = options;
    const { disk, clock } = platform;
    const space = await DiskSpaceMonitor.start({ space: disk.space, clock, logger, freeSpaceMin, signal });
    try {
      const { logVerifyBytes } = { ...limits, ...tuning };
      const directory = await openDataDirectory({ ...options, logVerifyBytes, newestFormat: formats.newest });
      return new RaftNode(options, space, directory);
    } catch (error) {
      space.stop();
      throw error;
    }
  }

  /** Connects to the other nodes. If that fails, closes the node, and rejects with one sentence that says why. */
  async start(exports: LogGroupOptions['exports']): Promise<void> {
    try {
      const damage = await this.#start.begin(exports);
      this.#reachMembers();
      await this.#options.transport.start(() => this.hello, {
        admit: (hello) => this.#admit(hello),
        onUp: (hello) => this.#peerUp(hello),
        onDown: (node) => this.#peerDown(node),
        onMessage: (hello, message) => {
          if (!this.#stopped) this.parts.link.receive(hello, message);
        },
        onRejected: (node, refusal) => this.#refused(node, refusal),
      });
      if (damage !== null) this.#start.repair(damage);
      this.#report();
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  get group(): LogGroup | null {
    return this.#start.group;
  }

  /** null: this node has no log yet. Throws `not-ready` while this node does not know all deletions: then it must not show anything. */
  get #erased(): TombstoneSet | null {
    const { erased = null, erasures } = this.group ?? {};
    if (erasures?.rebuilding !== true) return erased;
    throw new QuorateError(
      'not-ready',
      `this node is rebuilding its ${erasures.name}: ask another node, or retry later`,
    );
  }

  /** An entry from another node without deleted traces: that node may still have them. null: this node does not know all deletions yet. */
  async #cleaned(entry: Entry): Promise<Entry | null> {
    if (this.group?.erasures.rebuilding === true) return null;
    const { log, shown } = this.parts;
    // The node needs this entry to start, and knows no deletions yet. Its index may have forgotten their traces, so the cleaner gets a note.
    if (this.group === null && entry.kind === 'block') {
      const record = await log.compactor.readPurgeRecord();
      if (record !== null)
        await log.compactor.writePurgeRecord({ ...record, blocks: [...new Set([...record.blocks, entry.index])] });
    }
    const { erasedTo } = shown;
    const { payload } = await shown.shown(entry);
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, erasedTo);
  }

  /** Throws `not-ready` if this node belongs to no cluster yet, or stops. */
  requireGroup(): LogGroup {
    if (this.stopping !== null) throw this.stopping;
    if (this.group === null) throw this.withoutLog;
    return this.group;
  }

  /** The error for requests while this node belongs to no cluster. */
  get withoutLog(): QuorateError {
    return new QuorateError('not-ready', this.#start.waiting);
  }

  /** The error for requests once this node stops; null before that. */
  get stopping(): QuorateError | null {
    return this.#stopped ? new QuorateError('not-ready', 'this node is stopping: ask another node') : null;
  }

  /** Why this node cannot serve linearizable reads and writes, as far as it knows; null: it can. */
  get waiting(): string | null {
    return this.group === null ? this.#start.waiting : this.group.waiting;
  }

  #reachMembers(): void {
    this.#options.transport.setPeers(this.parts.addresses.routes);
  }

  /** Decides whether to talk to a peer. If an admitted peer gives a new address, this node connects to it there. */
  #admit(hello: Hello): PeerRejection | null {
    const { peers, addresses } = this.parts;
    const refusal = peers.admit(hello, this.#start.clusterId);
    if (refusal === null && addresses.recordAdvertised(hello)) this.#reachMembers();
    return refusal;
  }

  /** What this node tells about itself to every peer that it connects to. */
  get hello(): Hello {
    const { node, http, address } = this.#options;
    const { self, boot, hardState, addresses, formats } = this.parts;
    return {
      protocol: protocolVersion,
      node,
      replica: self,
      boot,
      clusterId: this.#start.clusterId,
      founded: this.group !== null,
      hardStateCounter: hardState.initialCounter,
      http,
      peer: address,
      members: addresses.forHello,
      version,
      formats,
      formatLevel: this.#start.formatLevel,
      mode: this.#options.mode ?? null,
    };
  }

  #refused(node: NodeId, refusal: PeerRejection): void {
    const reason = this.parts.peers.recordRejection(node, refusal);
    // A node that joins may have connected to a member before the cluster was founded, so a refusal must not stop it.
    if (this.group === null && this.#options.members.size === 0) return;
    if (reason !== null && this.group?.replica.status.leader == null) this.#fatal(new Error(reason));
  }

  #peerUp(hello: Hello): void {
    this.parts.peers.onConnect(hello);
    this.parts.addresses.recordHello(hello);
    this.#reachMembers();
    this.#start.peerUp(hello);
  }

  #peerDown(node: NodeId): void {
    this.parts.peers.onDisconnect(node);
    this.#start.peerDown(node);
  }

  /**
   * Sends an entry to a peer whose own copy is damaged (rule A4). This node need not know that the entry is committed,
   * because the peer names it by its hash.
   */
  async #give(node: NodeId, wanted: EntryRef): Promise<void> {
    const { log, entries, link } = this.parts;
    const entry = await entries.handleFetch(wanted).catch(this.#fatal);
    if (entry === undefined || this.#stopped) return;
    const { base } = log;
    if (entry === null && base !== null && wanted.index <= base.position.index)
      link.send(node, { kind: 'trimmed', base });
    else if (entry === null) link.send(node, { kind: 'lacking', index: wanted.index, hash: wanted.hash });
    else link.send(node, { kind: 'fetched', entry }, 'bulk');
  }

  #report(): void {
    this.#tellPeers();
    this.group?.look();
    this.#cancelReport = this.#options.platform.clock.after(reportEveryMs, () => this.#report());
  }

  #tellPeers(): void {
    const { link, addresses } = this.parts;
    const report = this.#newReport();
    this.#lastReport = report;
    for (const member of addresses.best.keys()) if (member !== this.#options.node) link.send(member, report);
  }

  /** What this node last told its peers about itself, a fraction of a second ago. */
  get lastReport(): Report {
    return (this.#lastReport ??= this.#newReport());
  }

  #newReport(): Report {
    const { platform } = this.#options;
    const { hardState, space } = this.parts;
    const replica = this.group?.replica.status;
    return {
      kind: 'report',
      applied: replica?.applied ?? asIndex(0),
      ready: this.waiting === null,
      recovering: (replica?.lostTail ?? null) !== null,
      hardStateCounter: hardState.counter,
      ...(this.group?.health.report ?? { writeMicros: null, space: space.level, transferAsLeader: null }),
      clockMs: Math.max(0, Math.round(platform.clock.nowMs())),
      // With a later epoch and nothing to copy, peers would take this node for settled (rule H7).
      modeEpoch: this.group?.localWrites.isCounted === true ? (hardState.state?.modeEpoch ?? 0) : 0,
      acksEarly: this.group?.localWrites.acksAlone ?? false,
      uncopied: this.group?.localWrites.uncopied ?? noUnreplicatedSpans,
      mayStop: this.group?.stops.hasPermit ?? false,
      vitals: this.#vitals,
      committed: hardState.state?.commit ?? asIndex(0),
      clean: this.group?.cleaner.state ?? unknownPurgeStatus,
    };
  }

  get #vitals(): Vitals {
    const { log, space } = this.parts;
    const { freeBytes, totalBytes } = space.status;
    return {
      first: asIndex(log.durableBase + 1),
      last: log.durable.index,
      // Some network file systems claim to have more bytes than a number can count.
      freeBytes: Math.min(freeBytes, Number.MAX_SAFE_INTEGER),
      totalBytes: Math.min(totalBytes, Number.MAX_SAFE_INTEGER),
      leadsSinceMs: this.group?.history.leaderSinceMs ?? null,
      acks: this.acks.recent,
      write: this.group?.replica.writeSampler.last ?? null,
    };
  }

  readonly #fatal = (error: Error): void => {
    if (this.#stopped) return;
    this.#stop();
    this.#options.fatal(error);
  };

  #stop(): void {
    const { space, entries } = this.parts;
    this.#stopped = true;
    this.#cancelReport();
    space.stop();
    this.#start.stop();
    entries.close();
  }

  /**
   * Prepares to stop: the node is no longer ready. If it is the leader, it hands the lead over, for at most
   * `limits.handOverMs`. It continues to serve requests. Never rejects.
   */
  async leave(): Promise<void> {
    if (this.#stopped || this.group === null) return;
    const left = this.group.leave();
    this.#tellPeers();
    await left;
  }

  /**
   * Hands the lead over, stops the replica, flushes the index and closes the data directory. Writes in flight end with
   * an unknown outcome.
   */
  async close(): Promise<void> {
    const { log, hardState, entries, space } = this.parts;
    await this.leave();
    this.#stop();
    await this.#options.transport.close();
    await this.#start.close();
    await entries.idle();
    await space.idle();
    await log.close();
    await hardState.close();
  }
}
