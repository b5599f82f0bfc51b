/**
 * One node of the trace store, without its HTTP and gRPC servers. This class turns exports into blocks of the log, and
 * blocks into traces. The simulator runs exactly this code.
 */
import type { ArchiveReader, ReadableArchive } from '../archive/archive-reader.ts';
import { Archive } from '../archive/archive.ts';
import type { ArchiveOptions } from '../archive/archiver.ts';
import { type FileFault, listSkippedFiles } from '../common/archive-faults.ts';
import { QuorateError } from '../common/errors.ts';
import type { Redactor } from '../otlp/redaction/redactor.ts';
import type { Services } from '../otlp/services.ts';
import type { Semaphore } from '../platform/semaphore.ts';
import { Visibility } from '../query/visibility.ts';
import { formatRange } from '../raft/format-level.ts';
import { emptyLog, type LogIndex, type NodeId, toNodeId } from '../raft/types.ts';
import { ClusterAdmin } from '../replication/cluster-admin.ts';
import type { LogGroup } from '../replication/log-group.ts';
import { RaftNode, type RaftNodeOptions } from '../replication/raft-node.ts';
import type { ExportOrigin } from '../store/blocks/export-list.ts';
import type { Limiter } from '../platform/semaphore.ts';
import { isInArchive, withArchive } from './archived-trace.ts';
import { Changes } from './changes/service.ts';
import { ToldChanges } from './changes/told-changes.ts';
import { type Consistency, type Freshness, type FreshNode, readFresh } from './consistency.ts';
import { Deletions } from './deletion/deletions.ts';
import { EventMeans, Events } from './events.ts';
import { Ingest, type WriteResult } from './ingest.ts';
import { createLargeLookupSemaphore, lookUpTrace, type OwnShelf, type PageEnd, type TracePage } from './lookup.ts';
import { isBehind, ReadResources, ReadViews } from './read-views.ts';
import { Searches, type TraceEverywhere } from './searches.ts';
import { Statistics } from './statistics.ts';

export interface TraceStoreOptions extends RaftNodeOptions {
  /** Takes sensitive data out of spans before they are stored; absent or null: they are stored as they came. */
  readonly redactor?: Redactor | null;
  /** Where the log is archived; absent or null: this node does not see to it. */
  readonly archive?: ArchiveOptions | null;
  /** Reads its files; absent or null: reads see only the log. */
  readonly archiveReader?: ArchiveReader | null;
}

export interface ReadOptions {
  /** The `next` of the previous page. */
  readonly after?: PageEnd | null;
  /** The default is all spans. */
  readonly visibility?: Visibility;
  /** Leaves out blocks of the log after this one; absent: none. */
  readonly upTo?: LogIndex | null;
}

/** A page of a trace, and how it was read. */
export type TraceRead = TracePage & Freshness;

/** What answers about traces are made of. A gateway has the same for several clusters. */
export interface TraceReads extends Pick<TraceStore, 'read'> {
  readonly searches: Pick<Searches, 'page' | 'stream' | 'reach' | 'differences' | 'histogram' | 'usage' | 'within'>;
  readonly statistics: Omit<Statistics, 'rollups'>;
}

/** All ways to read spans. */
export type NodeReads = Pick<TraceStore, 'read' | 'searches' | 'statistics' | 'events'>;

/** What the OTLP servers and the query routes use of the store. They can only read for a client, with its rights. */
export type TraceService = Pick<
  TraceStore,
  'id' | 'ready' | 'refusal' | 'unconfirmed' | 'write' | 'readsFor' | 'changes'
>;

/** What the routes need that only read traces. */
export interface QueryService extends Pick<TraceService, 'id' | 'ready'> {
  readonly readsFor: (services: Services) => TraceReads;
  readonly changes: Pick<Changes, 'read'>;
}

export class TraceStore {
  readonly id: NodeId;
  /** For status pages and operators. */
  readonly cluster: ClusterAdmin;
  readonly searches: Searches;
  readonly statistics: Statistics;
  readonly events: Events;
  /** What changed in the last hours. */
  readonly changes: Changes;
  readonly told: ToldChanges;
  readonly archive: Archive;
  readonly deletions: Deletions;
  /** For reads; null: this node has no archive. */
  readonly #readable: ReadableArchive | null;
  readonly #node: RaftNode;
  readonly #ingest: Ingest;
  readonly #large: Semaphore;
  readonly #resources: ReadResources;
  readonly #eventMeans: EventMeans;
  /** Begun so far. */
  #lookups = 0;

  private constructor(node: RaftNode, { redactor = null, archive = null, archiveReader = null }: TraceStoreOptions) {
    const { platform, self, boot, limits } = node.parts;
    this.id = toNodeId(self);
    this.#node = node;
    this.#ingest = new Ingest({
      ...platform,
      bootId: boot,
      limits,
      redactor,
      deleted: () => (node.group?.erased.isEmpty === false ? node.group.erased : null),
      lacksTombstones: () => node.group?.erasures.rebuilding ?? false,
      propose: (id, payload) => {
        const { group } = node;
        if (group === null) return Promise.resolve('unknown');
        return group.localWrites.acksAlone ? group.localWrites.write(payload) : group.replica.propose(id, payload);
      },
      formatLevel: () => node.group?.replica.status.formatLevel ?? formatRange.oldest,
      confirmAlone: () => node.group?.localWrites.confirm() ?? 'unknown',
      unavailable: () => this.unconfirmed,
      acknowledged: node.acks.add,
    });
    this.archive = new Archive(node, archive && { ...archive, reader: archiveReader });
    this.deletions = new Deletions(node);
    this.#readable = archiveReader && { files: () => this.archive.loadFiles(), reader: archiveReader };
    this.#resources = new ReadResources(node, () => this.#lookups);
    this.#large = createLargeLookupSemaphore(platform.clock, limits.largeLookupsAtOnce);
    const { pace } = this.#resources;
    this.#eventMeans = new EventMeans(node, pace);
    const { searches, statistics, events } = this.#createReads(Visibility.all);
    this.searches = searches;
    this.statistics = statistics;
    this.events = events;
    this.changes = new Changes({
      parts: node.parts,
      events,
      pace,
      countersFor: (visibility) => this.#createReads(visibility),
    });
    this.told = new ToldChanges(node, this.events, this.changes);
    this.cluster = new ClusterAdmin(node, this.#ingest);
  }

  /**
   * Waits until the disk has enough space, opens and verifies the data directory, and connects to the other nodes. If
   * that is impossible, rejects with one sentence that says why.
   */
  static async open(options: TraceStoreOptions): Promise<TraceStore> {
    const node = await RaftNode.open(options);
    const store = new TraceStore(node, options);
    await node.start(store.#ingest);
    store.archive.start();
    return store;
  }

  /** Able to serve clients as the mode promises, as far as this node can tell. */
  get ready(): boolean {
    return this.#node.waiting === null;
  }

  /**
   * Why a new export should be refused before it is read: `no-space`, `overloaded`, or `unavailable` without a leader;
   * null if the node can take it. It takes time until the spans are in the log, so others decide after this:
   *
   * 1. `write`, once the request was read: whether this node has a log, and space
   * 2. `Replica.propose`, for each block: whether there is a leader
   * 3. `LeaderHealth.takesBlocks`, on the leader: whether a majority has space, and the time of the entry would be right
   * 4. `SpaceWatch.refuses`, on each follower: whether it has space left for the entry
   */
  get refusal(): QuorateError | null {
    const { group, parts } = this.#node;
    if (parts.space.refusal !== null) return parts.space.refusal;
    if (group === null) return null;
    if (group.replica.isLeaderless && !group.localWrites.acksAlone) return group.replica.unavailable();
    if (!this.#ingest.isBehind) return null;
    if (!this.ready) return group.replica.unavailable();
    return new QuorateError('overloaded', 'too many exports wait on this node: send this one again later', {
      limit: 'queueWaitMsMax',
    });
  }

  /** The error for a client that no longer waits for its write. The write may still be stored. */
  get unconfirmed(): QuorateError {
    return this.#node.group?.replica.unavailable() ?? this.#node.withoutLog;
  }

  /** Stores an ExportTraceServiceRequest; see `Ingest.write`. */
  async write(request: Uint8Array, { origin }: { readonly origin?: ExportOrigin } = {}): Promise<WriteResult> {
    this.#node.requireGroup();
    const { space } = this.#node.parts;
    if (space.refusal !== null) throw space.refusal;
    return this.#ingest.write(request, origin);
  }

  #createReads(visibility: Visibility): NodeReads {
    const views = new ReadViews(this.#node, this.#resources, visibility);
    const searches = new Searches(views, {
      archive: this.#readable,
      readEverywhere: (traceId, upTo) => this.#readEverywhere(traceId, visibility, upTo),
    });
    return {
      read: (traceId, asked, options) => this.read(traceId, asked, { ...options, visibility }),
      searches,
      statistics: new Statistics(views, searches),
      events: new Events(this.#node, this.#eventMeans, visibility),
    };
  }

  async #readEverywhere(traceId: Uint8Array, visibility: Visibility, upTo: LogIndex): Promise<TraceEverywhere> {
    const slices: Uint8Array[] = [];
    const skippedFiles: FileFault[] = [];
    let isArchived = false;
    let after: PageEnd | null = null;
    do {
      const page: TraceRead | null = await this.read(traceId, 'stale', { after, visibility, upTo }).catch(
        (error: unknown) => {
          if (listSkippedFiles(error).length === 0) throw error;
          skippedFiles.push(...listSkippedFiles(error));
          return null;
        },
      );
      if (page === null) break;
      page.release();
      if (page.lacksArchive === true && page.skippedFiles === undefined)
        throw new QuorateError('unavailable', 'the archive does not answer: retry later');
      if (page.trace !== null) slices.push(page.trace);
      skippedFiles.push(...(page.skippedFiles ?? []));
      isArchived ||= page.isArchived === true;
      after = page.next;
    } while (after !== null);
    return { slices, isArchived, skippedFiles };
  }

  /** The reads of a client that may only see spans of these services: every answer is as if there were no others. */
  readsFor(services: Services): NodeReads {
    return services === null ? this : this.#createReads(Visibility.forServices(services));
  }

  /**
   * Reads a trace, or as much of it as one answer may hold: then `next` names where the next page begins (rule D4).
   * Rejects like `readFresh`. A large lookup that does not get its turn before the deadline also rejects with
   * `unavailable`.
   */
  async read(
    traceId: Uint8Array,
    asked: Consistency | null,
    { after = null, visibility = Visibility.all, upTo = null }: ReadOptions = {},
  ): Promise<TraceRead> {
    const { platform, limits, log, shown } = this.#node.parts;
    this.#lookups += 1;
    const look = async ({ group, consistency, untilMs: deadlineMs }: FreshNode): Promise<TracePage> => {
      if (upTo !== null && upTo > group.index.applied) throw isBehind();
      const entries = shown.for(traceId);
      if (entries === null) return deletedTrace;
      const limiter = this.#resources.lookupReads.limiter(deadlineMs);
      return lookUpTrace(
        { traceId, after: isInArchive(after) ? null : after, visibility, upTo, untilMs: deadlineMs },
        {
          ...platform,
          log: { read: (block) => entries.read(block, deadlineMs, limiter), pin: () => log.pin() },
          index: { lookup: (fingerprint) => group.index.lookup(fingerprint, limiter) },
          own: () => (consistency === 'linearizable' ? null : ownShelf(group, limiter)),
          large: this.#large,
          budget: { blocksMax: limits.lookupBlocksMax, bytesMax: limits.lookupBytesMax },
        },
      );
    };
    const page = await readFresh(this.#node, asked, look, ({ release }) => release());
    const archive = this.#readable;
    if (archive === null || (after !== null && !isInArchive(after)) || shown.for(traceId) === null) return page;
    // Read after the lookup, because the index can forget entries meanwhile.
    const indexedFrom = this.#node.requireGroup().index.first;
    return withArchive(page, { traceId, visibility, after, indexedFrom }, { ...platform, archive, large: this.#large });
  }

  /** See `RaftNode.leave`. */
  leave(): Promise<void> {
    return this.#node.leave();
  }

  /** See `RaftNode.close`. */
  async close(): Promise<void> {
    await Promise.all([this.changes.close(), this.archive.close(), this.#readable?.reader.close(), this.#node.close()]);
  }
}

/** Nobody can tell it from a trace that never was. */
const deletedTrace: TracePage = {
  trace: null,
  next: null,
  base: emptyLog.index,
  expired: false,
  release: () => undefined,
};

function ownShelf({ localWrites }: LogGroup, limiter: Limiter): OwnShelf | null {
  const { shelf } = localWrites;
  if (shelf === null) return null;
  const { own, copied, origin } = shelf;
  return {
    origin,
    copied,
    log: { read: (number) => limiter(() => own.readBlock(number)), pin: () => own.pin() },
    index: { lookup: (fingerprint) => own.lookup(fingerprint, limiter) },
  };
}
