/**
 * The Raft log as alert rules read it: one pinned prefix, addressed by entry time. All rules of a round share an
 * instance, and with it the blocks that they decompress.
 */
import { QuorateError } from '../../common/errors.ts';
import { KiB, minuteMs } from '../../common/units.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import type { BlockAddress, ReadView, ScanWindow } from '../../query/read-view.ts';
import { OpenBlockCache } from '../../query/spans/block-cache.ts';
import { estimateBlockBytes } from '../../query/scan/candidate-blocks.ts';
import { allTime } from '../../query/time/time-range.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { OpenView, ReadViewFactory } from '../views/read-views.ts';

/** Callers stop much earlier, between two traces. This deadline only ends reads that are stuck. */
const viewDeadlineMs = minuteMs;
const maxBatchEntries = 256;
/** About one pack. If a batch exceeded the caches, each rule would read and convert its blocks again. */
const maxBatchBytes = 512 * KiB;

export class AlertLog {
  readonly view: ReadView;
  readonly blockCache: OpenBlockCache;
  readonly lastIndex: LogIndex;
  readonly #node: RaftNode;
  readonly #limiter: Limiter;
  readonly #windows: Readonly<Record<'spans' | 'records', readonly ScanWindow[]>>;
  readonly #indexByTime = new Map<number, number>();

  private constructor(node: RaftNode, { view, snapshot, limiter }: OpenView, executor = view.executor) {
    this.#node = node;
    this.#limiter = limiter;
    this.view = { ...view, executor };
    this.blockCache = new OpenBlockCache(view.codec);
    this.lastIndex = snapshot.lastIndex;
    this.#windows = { spans: view.windows(allTime), records: view.windows(allTime, 'records') };
  }

  /** Runs `read` on the entries that this node has applied. By default, it is throttled like a search. */
  static async use<Result>(
    views: ReadViewFactory,
    read: (log: AlertLog) => Promise<Result>,
    executor?: ReadView['executor'],
  ): Promise<Result> {
    const group = views.node.requireGroup();
    const deadlineMs = views.node.context.platform.clock.monotonicMs() + viewDeadlineMs;
    // `linearizable` only serves to exclude the local log of ap mode.
    const context = { group, consistency: 'linearizable', applied: group.index.applied, deadlineMs } as const;
    const openView = await views.open(context, { kind: 'search' });
    try {
      return await read(new AlertLog(views.node, openView, executor));
    } finally {
      openView.release();
    }
  }

  /** The last expired entry. It can advance during a read, because a pin does not protect the trace index. */
  get baseIndex(): number {
    return this.#node.context.log.base?.position.index ?? 0;
  }

  /** Throws `unavailable` if entries after `afterIndex` have expired. */
  requireRetained(afterIndex: number): void {
    if (afterIndex < this.baseIndex) throw new QuorateError('unavailable', 'part of the log expired during evaluation');
  }

  /** Resolves with null if the entry has expired. */
  async readEntry(index: number): Promise<Entry | null> {
    if (index <= this.baseIndex) return null;
    return this.#node.context.filteredLog.read(asIndex(index), this.view.deadlineMs, this.#limiter);
  }

  async readTimeMs(index: number): Promise<number> {
    const { filteredLog, log, packs } = this.#node.context;
    if (index <= this.baseIndex) return log.base?.timeMs ?? 0;
    // Reading a packed entry would rebuild and compress its block.
    const pack = await packs.openPack(asIndex(index), { limiter: this.#limiter });
    if (pack !== null) return pack.frameTable.timesMs[index - pack.first] as number;
    return (await filteredLog.read(asIndex(index), this.view.deadlineMs, this.#limiter)).timeMs;
  }

  /** Returns the last entry that is older than `timeMs`, or the base. Entry times never decrease (rule E3). */
  async findIndexBefore(timeMs: number): Promise<number> {
    const known = this.#indexByTime.get(timeMs);
    if (known !== undefined) return known;
    const windows = this.#windows.spans;
    let low = Math.max(this.baseIndex, windows.findLast((window) => window.timeMs < timeMs)?.last ?? 0);
    let high: number = windows.find((window) => window.timeMs >= timeMs)?.last ?? this.lastIndex;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((await this.readTimeMs(middle)) < timeMs) low = middle;
      else high = middle - 1;
    }
    this.#indexByTime.set(timeMs, low);
    return low;
  }

  /** Returns the end of the batch that follows an entry. Batches are aligned, so that rules read the same data in turn. */
  findBatchEnd(afterIndex: number): number {
    const pack = this.#node.context.packs.catalog.find(asIndex(afterIndex + 1));
    if (pack !== null) return pack.last;
    const [window] = this.listWindows('spans', afterIndex, afterIndex + 1);
    const blockBytes = window === undefined ? 0 : estimateBlockBytes({ window });
    const entryCount = Math.min(maxBatchEntries, Math.ceil(maxBatchBytes / Math.max(1, blockBytes)));
    return afterIndex - (afterIndex % entryCount) + entryCount;
  }

  listWindows(contents: 'spans' | 'records', afterIndex: number, lastIndex: number): ScanWindow[] {
    const windows = this.#windows[contents];
    const start = 1 + windows.findLastIndex(({ last }) => last <= afterIndex);
    return windows.slice(start, 1 + windows.findLastIndex(({ first }) => first <= lastIndex));
  }

  /** Returns the blocks that may hold a trace, oldest first. If the trace is partly expired, so is the first of them. */
  async findBlocks(traceId: Uint8Array): Promise<BlockAddress[]> {
    const source = this.#windows.spans[0] ?? this.#windows.records[0];
    if (source === undefined) return [];
    const group = this.#node.requireGroup();
    if (group.index.lacksMarkers) await group.markerFetcher.waitForMarkers();
    const { unmarkedThrough } = group.markerFetcher;
    const indexes = await group.index.lookupWithDropped(computeFingerprint(traceId), this.#limiter);
    // The trace may lack its marker, so it counts as partly expired (rule P14).
    if (indexes[0] !== undefined && indexes[0] <= unmarkedThrough) indexes.unshift(asIndex(0));
    return indexes.filter((index) => index <= this.lastIndex).map((index) => ({ source, index }));
  }

  isDeleted(traceId: string, tenant: string): boolean {
    return this.view.getTombstones()?.has(Buffer.from(traceId, 'hex'), 0, tenant) === true;
  }
}
