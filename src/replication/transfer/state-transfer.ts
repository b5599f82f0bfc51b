/**
 * Fills the data directory of a new member from a donor, before its replica starts (rules P10 to P13 in
 * docs/protocol.md). The result looks like the directory of a follower that was restarted, so Raft is not involved.
 *
 *   copy the index -> copy the log up to the end of that index -> start the replica
 *
 * The transfer is only an optimization. Wherever it ends, the log is a prefix of the committed log, an index that does
 * not match it is discarded at startup, and the leader sends the rest.
 */
import { toError } from '../../common/errors.ts';
import type { Limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { Sleeper } from '../../platform/timers.ts';
import { asIndex, emptyLog, type NodeId, type ReplicaId } from '../../raft/types.ts';
import type { FlushRecord } from '../../store/index/index-records.ts';
import { indexStoreName } from '../../store/index/trace-indexer.ts';
import { type IndexRecord, readFinalFlushRecord, writeCopiedRecords } from '../../store/index/window-copy.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { PeerRegistry } from '../membership/peers.ts';
import type { IndexCursor, TransferProgress } from '../transport/transport.ts';
import { type Chunk, countPartBytes } from './chunk.ts';
import { LogImporter, type LogImporterOptions } from './log-importer.ts';
import { DonorUnavailableError, type TransferClient } from './transfer-client.ts';

export interface StateTransferOptions extends LogImporterOptions {
  readonly platform: Platform;
  readonly logger: Logger;
  readonly limits: Pick<Limits, 'transferTimeoutMs'>;
  readonly self: ReplicaId;
  readonly packAfterMs: number | null;
  readonly diskMonitor: { readonly level: SpaceLevel };
  readonly peers: Pick<PeerRegistry, 'connected'>;
  readonly transferClient: TransferClient;
}

const retryDelayMs = 100;
const logIntervalMs = 10_000;

/** A replica in term 0 has never voted or acknowledged, so no quorum depends on it unless it is an initial voter. */
export function needsStateTransfer({ log, hardState, self, packAfterMs }: StateTransferOptions): boolean {
  if (hardState.state?.isTransferring === true) return true;
  const isNew = hardState.state?.term === emptyLog.term && log.last.index === emptyLog.index;
  const isInitialVoter = log.configuration?.voters.includes(self) === true;
  return isNew && !isInitialVoter && packAfterMs !== null;
}

export class StateTransfer {
  readonly #options: StateTransferOptions;
  readonly #importer: LogImporter;
  readonly #sleeper: Sleeper;
  /** The donors that have no packs, or have sent invalid data. */
  readonly #excludedDonors = new Set<NodeId>();
  /** The flush record of the copied index. Null until that copy is complete. */
  #target: FlushRecord | null = null;
  /** The copy from the current donor, on which the estimate of the remaining time is based. */
  #attempt: { readonly donor: NodeId; readonly startMs: number; readonly startBytes: number } | null = null;
  #copiedBytes: number;
  #remainingBytes = 0;
  /** The most that `#copiedBytes` has been. An index copy that keeps starting over does not count as progress. */
  #peakBytes = 0;
  #progressAtMs: number;
  #loggedAtMs = -Infinity;
  #isStopped = false;

  constructor(options: StateTransferOptions) {
    this.#options = options;
    this.#importer = new LogImporter(options);
    this.#sleeper = new Sleeper(options.platform.clock);
    this.#copiedBytes = options.packs.catalog.totals.bytes;
    this.#progressAtMs = this.#nowMs;
  }

  get #nowMs(): number {
    return this.#options.platform.clock.monotonicMs();
  }

  /** Null until a donor has been found. */
  get progress(): TransferProgress | null {
    if (this.#attempt === null) return null;
    const { donor, startMs, startBytes } = this.#attempt;
    const copiedBytes = this.#copiedBytes;
    const msPerByte = (this.#nowMs - startMs) / (copiedBytes - startBytes);
    const remainingMs = copiedBytes > startBytes ? Math.round(this.#remainingBytes * msPerByte) : null;
    return { donor, copiedBytes, totalBytes: copiedBytes + this.#remainingBytes, remainingMs };
  }

  /** Resolves when the replica may start, or after `stop`. Rejects if the hard state cannot be written. */
  async run(): Promise<void> {
    const { logger, hardState, log } = this.#options;
    const failure = await this.#copyFromAnyDonor().then(() => null, toError);
    if (this.#isStopped) return;
    if (failure !== null)
      logger.warn({ error: failure.message }, 'state transfer failed; the leader will send the log, which is slower');
    else if (this.#target !== null)
      logger.info({ index: log.last.index, bytes: this.#copiedBytes }, 'state transfer completed');
    if (hardState.state?.isTransferring !== true) return;
    const { isTransferring: _, ...state } = hardState.state;
    await hardState.write(state);
  }

  async #copyFromAnyDonor(): Promise<void> {
    const { transferClient, peers, limits, logger } = this.#options;
    await this.#resume();
    let lastError: Error | null = null;
    for (let attempt = 0; !this.#isStopped; attempt += 1) {
      const donors = transferClient.donors.filter((node) => !this.#excludedDonors.has(node));
      const donor = donors[attempt % donors.length];
      if (donor === undefined) {
        if (peers.connected.some(({ founded }) => founded)) break;
        // Without a connection to a member, the replica could not catch up either.
        this.#progressAtMs = this.#nowMs;
        await this.#sleeper.sleep(retryDelayMs);
        continue;
      }
      try {
        if (await this.#copyFrom(donor)) return;
        this.#excludedDonors.add(donor);
      } catch (error) {
        if (error instanceof CorruptionError) {
          logger.warn({ donor, error: error.message }, 'rejected invalid data in a state transfer');
          this.#excludedDonors.add(donor);
        } else if (!(error instanceof DonorUnavailableError)) throw error;
        if (this.#isStopped || this.#nowMs - this.#progressAtMs > 2 * limits.transferTimeoutMs) throw error;
        lastError = error;
        await this.#sleeper.sleep(retryDelayMs);
      }
    }
    // It is not a failure if the cluster has no packs, or is behind the upgrade barrier.
    if (this.#attempt !== null || this.#target !== null) throw lastError ?? new Error('no member can serve as a donor');
  }

  /** The index is never copied again once the log has entries, because it must not be newer than them (rule P13). */
  async #resume(): Promise<void> {
    const { log, hardState } = this.#options;
    const { state } = hardState;
    if (state?.isTransferring !== true) return;
    this.#target = await this.#withIndexStore(readFinalFlushRecord);
    if (this.#target === null || (state.commit > log.durableBase && !(await log.contains(state.promised))))
      throw new Error('the data that was copied before the restart is corrupt');
  }

  /** Resolves with false if the donor has no packs, in which case a transfer would save nothing. */
  async #copyFrom(donor: NodeId): Promise<boolean> {
    const { transferClient, log } = this.#options;
    const { header: plan } = await transferClient.request(donor, { what: 'plan', after: log.last.index });
    if (!plan.hasPacks && this.#target === null) return false;
    if (this.#target === null) this.#copiedBytes = 0;
    this.#attempt = { donor, startMs: this.#nowMs, startBytes: this.#copiedBytes };
    this.#remainingBytes = plan.logBytes;
    this.#target ??= await this.#copyIndex(donor, plan.logBytes);
    const { applied: last, facts } = this.#target;
    const tombstoneIndex = facts?.erased?.newest.index ?? emptyLog.index;
    while (log.last.index < last) {
      this.#assertSpace();
      const first = asIndex(log.last.index + 1);
      const chunk = await transferClient.request(donor, { what: 'log', first, last, tombstoneIndex });
      await this.#importer.append(chunk);
      const bytes = countPartBytes(chunk.parts);
      this.#recordProgress(bytes, this.#remainingBytes - bytes);
    }
    return true;
  }

  async #copyIndex(donor: NodeId, logBytes: number): Promise<FlushRecord> {
    const { transferClient, platform, hardState } = this.#options;
    await platform.disk.destroyKeyValue(indexStoreName);
    const flushRecord = await this.#withIndexStore(async (store) => {
      let cursor: IndexCursor | null = null;
      for (let windowCount = 0; ;) {
        this.#assertSpace();
        const { header, parts }: Chunk<'windows'> = await transferClient.request(donor, { what: 'windows', cursor });
        await writeCopiedRecords(store, toRecords(parts), hardState.state?.incarnation ?? '');
        ({ cursor } = header);
        windowCount += header.windowCount;
        const bytes = countPartBytes(parts);
        const bytesPerWindow = Math.round((this.#copiedBytes + bytes) / Math.max(1, windowCount));
        this.#recordProgress(bytes, logBytes + bytesPerWindow * header.remainingWindowCount);
        if (header.remainingWindowCount === 0) return readFinalFlushRecord(store);
      }
    });
    if (flushRecord === null) throw new CorruptionError('copied index', 'flush record is missing');
    return flushRecord;
  }

  async #withIndexStore<Result>(operation: (store: KeyValueStore) => Promise<Result>): Promise<Result> {
    const store = await this.#options.platform.disk.openKeyValue(indexStoreName);
    try {
      return await operation(store);
    } finally {
      await store.close();
    }
  }

  /** Only a running replica can free space, by trimming and packing. */
  #assertSpace(): void {
    if (this.#options.diskMonitor.level !== 'ample') throw new Error('this node is low on disk space');
  }

  #recordProgress(bytes: number, remainingBytes: number): void {
    this.#copiedBytes += bytes;
    this.#remainingBytes = Math.max(0, remainingBytes);
    if (this.#copiedBytes > this.#peakBytes || this.#target !== null) this.#progressAtMs = this.#nowMs;
    this.#peakBytes = Math.max(this.#peakBytes, this.#copiedBytes);
    if (this.#nowMs - this.#loggedAtMs < logIntervalMs) return;
    this.#loggedAtMs = this.#nowMs;
    this.#options.logger.info({ ...this.progress }, 'state transfer in progress');
  }

  /** The caller must also stop the client. */
  stop(): void {
    this.#isStopped = true;
    this.#sleeper.wake();
  }
}

const toRecords = (parts: readonly Uint8Array[]): IndexRecord[] =>
  parts.flatMap((value, i): IndexRecord[] => (i % 2 === 0 ? [] : [[parts[i - 1] as Uint8Array, value]]));
