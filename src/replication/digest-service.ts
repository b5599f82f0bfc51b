/**
 * Computes the digests with which `quorate verify` compares replicas.
 *
 * Each node purges deleted traces at its own pace, so the stored indexes of healthy nodes can differ. A client can
 * therefore ask for the digest as of one deletion (rule F6 in docs/protocol.md). The node pauses its purge, and derives
 * the windows that await it from the log, as the purge will. A node that may have purged later deletions rejects the
 * request with the earliest deletion that it can serve, and stays paused briefly, so that all nodes can agree on one.
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { withTimeout } from '../platform/timers.ts';
import { asIndex, emptyLog, type Entry, type EntryHash, type LogIndex } from '../raft/types.ts';
import { removeTraces } from '../store/blocks/trace-removal.ts';
import type { IndexDigest } from '../store/index/index-digest.ts';
import { rebuildWindow } from '../store/index/window-rebuild.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { hasIndexInRange } from '../store/log/sorted-indexes.ts';
import type { RaftNode } from './raft-node.ts';

export interface StoreDigest {
  /** The log index of the last entry that the digest covers. */
  readonly index: LogIndex;
  /** The log index of the base, after which the log starts. */
  readonly begins: LogIndex;
  readonly logHash: EntryHash;
  /** A digest of the trace index. */
  readonly indexDigest: string;
  /**
   * A digest of the per-minute rollups. Digests with different numeric prefixes were computed differently and cannot be
   * compared. Null while some spans have not been rolled up.
   */
  readonly rowsDigest: string | null;
  /** The number of (trace, block) pairs in the trace index. */
  readonly references: number;
}

/** A digest that is being computed. Its result is never kept, because a later request must detect newer damage. */
interface DigestScan {
  readonly index: LogIndex;
  readonly deletedThrough: LogIndex | null;
  readonly result: Promise<StoreDigest>;
}

interface PurgePause {
  /** No later deletion has been purged. */
  readonly deletedThrough: LogIndex;
  readonly resume: () => void;
  /** Cancels the timer that ends the pause unless a scan uses it. */
  readonly keep: () => void;
}

/** The timeout only detects a hung scan, as on a failing disk. A healthy one takes a few ms per index window. */
const minDigestTimeoutMs = 300_000;
const digestTimeoutPerWindowMs = 1_000;
/** How long the purge stays paused for a client that is collecting the responses of the other nodes. */
const unusedPauseMs = 10_000;

const createExpiryError = (): QuorateError =>
  new QuorateError('not-ready', 'log entries expired while the digest was being computed: retry');

export class DigestService {
  readonly #node: RaftNode;
  #scan: DigestScan | null = null;
  /** The monotonic time at which the scan started, or last finished reading a window from the log. */
  #progressAtMs = 0;
  #pause: PurgePause | null = null;

  constructor(node: RaftNode) {
    this.#node = node;
  }

  /**
   * Computes a digest of this node's data up to entry `index`. It consists of that entry's hash, which covers the
   * headers of all earlier entries, and a digest of the trace index. Both are equal on all healthy replicas whose logs
   * have the same base. Rejects with `not-ready` if this node has not applied the entry yet, and with `damaged` while
   * it knows of a corrupt entry. If `deletedThrough` is null, it also rejects during a purge.
   *
   * Only one digest is computed at a time, and identical calls share it. A call that has waited for `digestWaitMs`
   * rejects with `not-ready` and the detail `isComputing`, or with `unavailable` if the scan has hung.
   */
  async compute(index: LogIndex, deletedThrough: LogIndex | null): Promise<StoreDigest> {
    const { replica, index: indexer, unpurgedBlocks } = this.#node.requireGroup();
    const { applied } = replica.status;
    this.#requireIntactLog();
    if (deletedThrough === null && (await unpurgedBlocks.listBlocks()).length > 0)
      throw new QuorateError('not-ready', 'this node is purging deleted traces: retry later');
    const requiredIndex = Math.max(index, deletedThrough ?? 0);
    if (requiredIndex > applied)
      throw new QuorateError(
        'not-ready',
        `this node has not applied entry ${requiredIndex} yet (applied index is ${applied}): retry later`,
      );
    const { clock } = this.#node.context.platform;
    const timeoutMs = minDigestTimeoutMs + digestTimeoutPerWindowMs * indexer.windows.length;
    const scan = (this.#scan ??= {
      index,
      deletedThrough,
      result: this.#runScan(index, deletedThrough).finally(() => (this.#scan = null)),
    });
    const createErrorIfHung = (): QuorateError | null =>
      clock.monotonicMs() < this.#progressAtMs + timeoutMs
        ? null
        : new QuorateError('unavailable', "timed out while computing the index digest: check this node's disk");
    if (scan.index !== index || scan.deletedThrough !== deletedThrough)
      throw (
        createErrorIfHung() ?? new QuorateError('overloaded', 'this node is already computing a digest: retry later')
      );
    return withTimeout(clock, scan.result, {
      timeoutMs: limits.digestWaitMs,
      createError: () =>
        createErrorIfHung() ??
        new QuorateError('not-ready', 'this node is still computing the digest', { details: { isComputing: true } }),
    });
  }

  /** The digests do not cover the payloads of entries, so they would not reveal this corruption. */
  #requireIntactLog(): void {
    const { corruptEntries, hasLostLocalBlocks } = this.#node.context.knownFaults;
    if (corruptEntries.length > 0)
      throw new QuorateError(
        'damaged',
        `this node has corrupt log entries (${corruptEntries.length} known, including entry ${corruptEntries[0]}): start all other nodes so that it can fetch intact copies, or restore a backup`,
      );
    if (hasLostLocalBlocks)
      throw new QuorateError(
        'damaged',
        "this node's local log had corrupt or missing blocks, so spans that it acknowledged in ap mode may be lost: check its disk. To accept the loss, stop the node and delete the file `faults` in its data directory",
      );
  }

  /** No digest covers the unreplicated blocks, and no other node has them. */
  async #verifyLocalLog(): Promise<void> {
    const { readSource } = this.#node.requireGroup().localWrites;
    if (readSource === null) return;
    const { localLog, replicatedThrough } = readSource;
    const lastIndex = localLog.end.index;
    for (let block = Math.max(localLog.base, replicatedThrough) + 1; block <= lastIndex; block += 1) {
      if (await localLog.isCorrupt(asIndex(block)))
        throw new QuorateError(
          'damaged',
          `unreplicated block ${block} of this node's local log is corrupt: check its disk`,
        );
      this.#progressAtMs = this.#node.context.platform.clock.monotonicMs();
    }
  }

  async #runScan(index: LogIndex, deletedThrough: LogIndex | null): Promise<StoreDigest> {
    const { index: indexer, tombstones } = this.#node.requireGroup();
    const { platform, log, logReader } = this.#node.context;
    this.#progressAtMs = platform.clock.monotonicMs();
    const resumePurge = deletedThrough === null ? null : await this.#holdPurge(deletedThrough);
    try {
      await this.#verifyLocalLog();
      const base = log.base?.position ?? emptyLog;
      const deletionIndex = tombstones.newestIndex;
      const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
      const logHash = index <= base.index ? base.hash : (await logReader.read(index, deadlineMs)).hash;
      const digest = await (deletedThrough === null
        ? indexer.digest(base.index, index)
        : this.#digestAsIfPurged(base.index, index, deletedThrough));
      const { pairCount: references, rollupDigest: rowsDigest } = digest;
      this.#requireIntactLog();
      if (deletedThrough === null && tombstones.newestIndex !== deletionIndex)
        throw new QuorateError('not-ready', 'traces were deleted while the digest was being computed: retry');
      if (rowsDigest === null && (log.base?.position ?? emptyLog).index !== base.index) throw createExpiryError();
      return { index, begins: base.index, logHash, indexDigest: digest.toString(), rowsDigest, references };
    } catch (error) {
      throw error instanceof NotInLogError ? createExpiryError() : error;
    } finally {
      resumePurge?.();
    }
  }

  /** Pauses the purge until the returned function is called. Rejects if it may have passed `deletedThrough`. */
  async #holdPurge(deletedThrough: LogIndex): Promise<() => void> {
    const pause = (this.#pause ??= await this.#pausePurge());
    if (pause.deletedThrough > deletedThrough)
      throw new QuorateError(
        'conflict',
        `this node may have purged later deletions: retry with deletedThrough=${pause.deletedThrough} or higher`,
        { details: { deletedThrough: pause.deletedThrough } },
      );
    pause.keep();
    return pause.resume;
  }

  async #pausePurge(): Promise<PurgePause> {
    const { purger, tombstones } = this.#node.requireGroup();
    const resumePurger = await purger.pause();
    const resume = (): void => {
      this.#pause = null;
      resumePurger();
    };
    const keep = this.#node.context.platform.clock.after(unusedPauseMs, resume);
    return { deletedThrough: tombstones.newestIndex, resume, keep };
  }

  /** Returns the digest that the entries in (base, lastIndex] will have once exactly these deletions are purged. */
  async #digestAsIfPurged(base: LogIndex, lastIndex: LogIndex, deletedThrough: LogIndex): Promise<IndexDigest> {
    const { index: indexer, tombstones, unpurgedBlocks } = this.#node.requireGroup();
    const { platform, logReader } = this.#node.context;
    const { executor, codec } = platform;
    const deletedTraces = tombstones.asOf(deletedThrough);
    const purge = async (entry: Entry): Promise<Entry> =>
      entry.kind === 'block'
        ? { ...entry, payload: await executor.run(removeTraces(entry.payload, deletedTraces, codec)) }
        : entry;
    const readRange: typeof logReader.readRange = async (...range) =>
      Promise.all((await logReader.readRange(...range)).map(purge));
    const blocks = await unpurgedBlocks.listBlocks();
    const unpurgedRanges = indexer.windows
      .map((window) => ({
        ...window,
        first: asIndex(Math.max(window.first, base + 1)),
        last: asIndex(Math.min(window.last, lastIndex)),
      }))
      .filter(({ first, last }) => first <= last && hasIndexInRange(blocks, first, last));
    const digest = await indexer.digest(base, lastIndex, unpurgedRanges);
    for (const range of unpurgedRanges) {
      const window = await rebuildWindow(range, { platform, entries: { readRange }, base, postings: [] });
      for (const { fingerprint, indices } of window.postings())
        for (const block of indices) digest.add(fingerprint, block);
      await executor.run(digest.addRollups(window.snapshotRollups()().expand()));
      this.#progressAtMs = platform.clock.monotonicMs();
    }
    return digest;
  }
}
