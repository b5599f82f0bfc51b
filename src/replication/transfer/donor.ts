/**
 * Serves index windows, packs and expiry markers to other members (rules P11 to P14 in docs/protocol.md). The donor
 * keeps no state between requests and pins nothing, so a slow or failed receiver never delays a trim or a purge.
 */
import { toError } from '../../common/errors.ts';
import type { Limits } from '../../common/limits.ts';
import { sha256Hex } from '../../platform/digest.ts';
import type { Platform } from '../../platform/platform.ts';
import { hasMember } from '../../raft/configuration.ts';
import { asIndex, type BootId, type LogIndex, type NodeId } from '../../raft/types.ts';
import type { TraceIndexer } from '../../store/index/trace-indexer.ts';
import { encodeEntry } from '../../store/log/entry.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { mayHaveDeletedSpans } from '../../store/packs/deleted-spans.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { Pack } from '../../store/packs/pack.ts';
import type { TombstoneSet } from '../../store/tombstone-set.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { Hello, TransferRequest } from '../transport/transport.ts';
import { type Chunk, encodeChunk } from './chunk.ts';

export interface DonorOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec'>;
  readonly limits: Pick<Limits, 'transferChunkBytes' | 'readDeadlineMs'>;
  readonly bootId: BootId;
  readonly link: PeerLink;
  readonly replica: Pick<Replica, 'status' | 'base' | 'configuration' | 'linearize'>;
  readonly index: Pick<TraceIndexer, 'windows' | 'generation' | 'exportWindows' | 'exportMarkers' | 'lacksMarkers'>;
  readonly packs: Pick<PackedLogStore, 'catalog' | 'readIntactPack'>;
  /** The log without deleted traces. Both members throw while this node lacks a tombstone. */
  readonly filteredLog: Pick<LogReader, 'readRange'> & { readonly tombstones: TombstoneSet | null };
}

type Request<What> = Extract<TransferRequest, { readonly what: What }>;

const decline = (reason: string): Chunk => ({ header: { what: 'declined', reason }, parts: [] });

export class Donor {
  readonly #options: DonorOptions;
  /** At most one request per node is served at a time. Others are dropped, and their sender repeats them. */
  readonly #activeRequests = new Map<NodeId, Promise<void>>();
  #isStopped = false;

  constructor(options: DonorOptions) {
    this.#options = options;
    options.link.register({
      'transfer-request': ({ requestId, request }, from) => {
        if (this.#isStopped || this.#activeRequests.has(from.node)) return;
        if (options.link.isInTransit(from.node, `chunk ${requestId}`)) return;
        const response = this.#respond(from, requestId, request).finally(() => this.#activeRequests.delete(from.node));
        this.#activeRequests.set(from.node, response);
      },
    });
  }

  /** Never rejects. */
  async #respond(to: Hello, requestId: string, request: TransferRequest): Promise<void> {
    const send = (chunk: Chunk): void => {
      const payload = encodeChunk(chunk);
      const response = { kind: 'transfer-response', requestId, digest: sha256Hex(payload), payload } as const;
      if (this.#isStopped) return;
      if (chunk.parts.length > 0) this.#options.link.sendUnlessInTransit(to.node, `chunk ${requestId}`, response);
      else this.#options.link.send(to.node, response);
    };
    try {
      const isMember = hasMember(this.#options.replica.configuration.configuration, to.replica);
      send(isMember ? await this.#read(request) : decline(`${to.node} is not a member`));
    } catch (error) {
      send(decline(toError(error).message));
    }
  }

  async #read(request: TransferRequest): Promise<Chunk> {
    switch (request.what) {
      case 'plan':
        return this.#plan(request);
      case 'windows':
        return this.#readWindows(request);
      case 'log':
        return this.#readLog(request);
      case 'markers':
        return this.#readMarkers(request);
      default:
        return request satisfies never;
    }
  }

  #plan({ after }: Request<'plan'>): Chunk {
    const { index, packs, replica } = this.#options;
    const windows = index.windows.filter(({ last }) => last > Math.max(after, replica.base.position.index));
    const bytes = windows.reduce((sum, window) => sum + window.bytes - packs.catalog.estimateSavedBytes(window), 0);
    const hasPacks = packs.catalog.totals.packCount > 0;
    return { header: { what: 'plan', hasPacks, logBytes: Math.max(0, bytes) }, parts: [] };
  }

  async #readWindows({ cursor }: Request<'windows'>): Promise<Chunk> {
    const { index, bootId, limits, replica } = this.#options;
    // A rebuilt index numbers its windows differently, and so may one that was replayed after a restart.
    const generation = `${bootId}-${index.generation}`;
    if (cursor !== null && cursor.generation !== generation) return decline('its index has been reloaded');
    const { records, ...batch } = await index.exportWindows(cursor, limits.transferChunkBytes, () =>
      replica.linearize(),
    );
    return { header: { what: 'windows', ...batch, cursor: { ...batch.cursor, generation } }, parts: records.flat() };
  }

  async #readLog({ first, last, tombstoneIndex }: Request<'log'>): Promise<Chunk> {
    const { replica } = this.#options;
    if (replica.status.applied < Math.max(last, tombstoneIndex)) return decline('it is catching up');
    const { base } = replica;
    const isExpired = first <= base.position.index;
    const packs = isExpired ? [] : await this.#readPacks(first, last);
    const parts = isExpired || packs.length > 0 ? packs : await this.#readEntries(first, last);
    const { term, formatLevel } = replica.status;
    return { header: { what: 'log', term, formatLevel, base, form: packs.length > 0 ? 'packs' : 'entries' }, parts };
  }

  /** Returns the consecutive packs from `first` on that are intact and have no deleted spans (rule P13). */
  async #readPacks(first: LogIndex, last: LogIndex): Promise<Uint8Array[]> {
    const { packs, filteredLog, platform, limits } = this.#options;
    const records: Uint8Array[] = [];
    for (let next: number = first, bytes = 0; bytes < limits.transferChunkBytes;) {
      const info = packs.catalog.find(next);
      const record = info?.first === next && info.last <= last ? await packs.readIntactPack(info) : null;
      if (info === null || record === null) break;
      const { tombstones } = filteredLog;
      if (tombstones !== null && mayHaveDeletedSpans(new Pack(record, platform.codec), tombstones)) break;
      records.push(record);
      bytes += record.length;
      next = info.last + 1;
    }
    return records;
  }

  /** Stops before the next pack, so that it can be sent whole. */
  async #readEntries(first: LogIndex, last: LogIndex): Promise<Uint8Array[]> {
    const { packs, filteredLog, platform, limits } = this.#options;
    const nextPack = packs.catalog.list(first, last).find((info) => info.state === 'packed' && info.first > first);
    const end = nextPack === undefined ? last : asIndex(nextPack.first - 1);
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const entries = await filteredLog.readRange(first, end, limits.transferChunkBytes, deadlineMs);
    return entries.map((entry) => encodeEntry(entry));
  }

  async #readMarkers({ through, firstBucket }: Request<'markers'>): Promise<Chunk> {
    const { index, replica } = this.#options;
    if (replica.status.applied < through) return decline('it is catching up');
    const isComplete = !index.lacksMarkers;
    return { header: { what: 'markers', isComplete }, parts: await index.exportMarkers(through, firstBucket) };
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** After `stop`, resolves once no read is in progress. */
  async idle(): Promise<void> {
    await Promise.all(this.#activeRequests.values());
  }
}
