/**
 * Implements AP mode on one node (docs/protocol.md, section H). It acknowledges exports from the local log, and
 * replicates their blocks into the Raft log. In a cluster that has never been in AP mode, it does nothing and there is
 * no local log.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Platform } from '../../platform/platform.ts';
import { waitUntil } from '../../platform/timers.ts';
import { emptyLog, type Entry, type LogIndex, type LogPosition, type Mode, type ReplicaId } from '../../raft/types.ts';
import { toLocalBlockOrigin, readLocalBlockId } from '../../store/blocks/block-format.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import { type LogMetadataTracker, isApMode } from '../../store/log/log-metadata.ts';
import type { LogConsumer } from '../replica/log-consumer.ts';
import type { ProposalOutcome } from '../replica/proposals.ts';
import type { Replica } from '../replica/replica.ts';
import { noUnreplicatedSpans, type UnreplicatedSpans } from '../transport/transport.ts';
import { LocalLogReplicator } from './local-log-replicator.ts';
import { LocalLog } from './local-log.ts';

export interface LocalWriteServiceOptions {
  readonly self: ReplicaId;
  readonly platform: Platform;
  readonly logger: Logger;
  readonly log: Pick<BlockLog, 'durableBase'>;
  readonly hardState: HardStateFile;
  readonly metadata: LogMetadataTracker;
  /** Called when a block of the local log turns out to be corrupt or missing. */
  readonly onBlockLost: () => void;
  /** Whether disk space is low. */
  readonly isLowOnSpace: () => boolean;
  /** Stops the node after a failed write or a violated invariant (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** The local blocks up to `localIndex` may be deleted once the durable hard state reaches `commit` (rule H5). */
interface PendingTrim {
  readonly localIndex: LogIndex;
  readonly commit: LogIndex;
}

const pollIntervalMs = 5;
/** Each trim costs a compaction, so local blocks are deleted in batches. */
const trimIntervalMs = 5_000;

export class LocalWriteService implements LogConsumer {
  readonly name = 'local log';
  readonly applied = null;
  readonly #options: LocalWriteServiceOptions;
  /** Identifies this disk in block IDs. */
  readonly #origin: string;
  #replica: Replica | null = null;
  #localLog: LocalLog | null = null;
  #replicator: LocalLogReplicator | null = null;
  #opening: Promise<void> | null = null;
  #pendingTrim: PendingTrim | null = null;
  #trimming: Promise<void> = Promise.resolve();
  #lastTrimMs = 0;
  #pausedUntilMs = 0;
  #isShuttingDown = false;
  #stopped = false;

  constructor(options: LocalWriteServiceOptions) {
    this.#options = options;
    this.#origin = toLocalBlockOrigin(options.self.slice(options.self.indexOf('#') + 1));
  }

  /** Opens the local log if the cluster has ever been in AP mode. */
  async open(): Promise<void> {
    const { hardState } = this.#options;
    if (this.modeEpoch === 0 || this.#stopped) return;
    this.#opening ??= LocalLog.open({
      ...this.#options,
      origin: this.#origin,
      startCounter: hardState.initialCounter,
      recordedEnd: hardState.state?.own ?? null,
    }).then(async (localLog) => {
      if (this.#stopped) return localLog.close();
      this.#localLog = localLog;
      if (this.#replica !== null) this.#startReplicator(localLog, this.#replica);
    });
    await this.#opening;
  }

  /** Called once the replica is running. */
  start(replica: Replica): void {
    this.#replica = replica;
    if (this.#localLog === null) this.#openInBackground();
    else this.#startReplicator(this.#localLog, replica);
  }

  #openInBackground(): void {
    this.open().catch((error: unknown) => {
      if (!this.#stopped) this.#options.fatal(toError(error));
    });
  }

  #startReplicator(localLog: LocalLog, replica: Replica): void {
    const { clock, executor } = this.#options.platform;
    this.#replicator ??= new LocalLogReplicator({ ...this.#options, localLog, replica, clock, executor });
  }

  /** The durable end of the local log, which the hard state stores under the key `own` (rule H12). */
  get end(): LogPosition | null {
    return this.#localLog?.end ?? null;
  }

  /** The local log's last appended entry, which may not be durable yet. Null if the local log is not open. */
  get lastIndex(): LogIndex | null {
    return this.#localLog?.lastIndex ?? null;
  }

  /** Whether the files of the local log, if it is open, contain no data from the blocks up to `blockIndex`. */
  isPurgedThrough(blockIndex: LogIndex): boolean {
    return this.#localLog?.isPurgedThrough(blockIndex) ?? true;
  }

  /** Removes trimmed entries from the local log's files. Resolves with false while some are still being deleted. */
  async compactTrimmedEntries(): Promise<boolean> {
    return this.#localLog?.compactTrimmedEntries() ?? true;
  }

  /** The mode in which this node acknowledges. It comes from the hard state, so it survives a crash (rule H6). */
  get mode(): Mode {
    return isApMode(this.#options.hardState.state ?? { modeEpoch: 0 }) ? 'ap' : 'cp';
  }

  /** The mode according to the applied log. */
  get appliedMode(): Mode {
    return isApMode(this.#options.metadata.current) ? 'ap' : 'cp';
  }

  /**
   * Whether an export may be acknowledged from the local log right now (rules H6, H11). A new member waits until its
   * promotion is committed, because the entry could be truncated, and the cluster expects local blocks only from
   * voters.
   */
  get canAckLocally(): boolean {
    if (!this.isLocalAckEligible) return false;
    return this.#replica?.committedConfiguration.configuration.voters.includes(this.#options.self) === true;
  }

  /**
   * Whether this node acknowledges locally, or will as soon as its promotion is committed. This is false while the node
   * is leaving, because its disk may soon be gone. It is also false while the node has a lost tail, because the lost
   * entries may have removed it from the cluster.
   */
  get isLocalAckEligible(): boolean {
    const { metadata, hardState, platform, self } = this.#options;
    const { modeEpoch } = metadata.current;
    if (this.#replicator === null || this.#isShuttingDown || this.#stopped || !isApMode({ modeEpoch })) return false;
    if (hardState.state?.modeEpoch !== modeEpoch || platform.clock.monotonicMs() < this.#pausedUntilMs) return false;
    const replica = this.#replica;
    if (replica === null || replica.status.lostTail !== null) return false;
    const { configuration } = replica.configuration;
    // During joint consensus, a departing node still votes as one of the outgoing voters, so check the incoming set.
    return configuration.voters.includes(self) && !configuration.learners.some(({ replaces }) => replaces === self);
  }

  /**
   * Stores a block in the local log. Resolves with `alone` (durable on this node only), after which the caller must
   * call `confirmAck`.
   */
  async write(payload: Uint8Array): Promise<ProposalOutcome> {
    const [localLog, replicator] = [this.#localLog, this.#replicator];
    if (localLog === null || replicator === null) return 'unknown';
    const index = await localLog.append(payload);
    replicator.onAppended({ index, payload });
    return 'alone';
  }

  /**
   * Called right before acknowledging an export whose blocks are in the local log, because the mode may have changed
   * since they were written (rule H6). Returns `alone` if the export may be acknowledged now. Otherwise resolves once
   * all blocks are in the Raft log, or with `unknown` if one was lost.
   */
  confirmAck(): 'alone' | Promise<ProposalOutcome> {
    if (this.canAckLocally) return 'alone';
    const lastIndex = this.#localLog?.end.index ?? emptyLog.index;
    const replicated = this.#replicator?.waitUntilReplicated(lastIndex) ?? Promise.resolve(false);
    return replicated.then((isReplicated) => (isReplicated ? 'committed' : 'unknown'));
  }

  /** The mode epoch according to the applied log. */
  get modeEpoch(): number {
    return this.#options.metadata.current.modeEpoch;
  }

  /** Whether the local log is open. Until then, `unreplicated` is empty regardless of the log's contents. */
  get isLogOpen(): boolean {
    return this.#replicator !== null;
  }

  /** Whether the cluster has been in AP mode, but the contents of this node's local log are not known yet. */
  get isBacklogUnknown(): boolean {
    return this.modeEpoch > 0 && !this.isLogOpen;
  }

  /** The acknowledged spans that exist only on this node's disk (rule H11). */
  get unreplicated(): UnreplicatedSpans {
    return this.#replicator?.unreplicated ?? noUnreplicatedSpans;
  }

  /** Whether this node may have unreplicated spans, or still acknowledges in an older mode. */
  get isUndrained(): boolean {
    const isModeStale = (this.#options.hardState.state?.modeEpoch ?? 0) < this.#options.metadata.current.modeEpoch;
    return isModeStale || this.isBacklogUnknown || this.unreplicated.blocks > 0;
  }

  /**
   * Resolves once the Raft log contains everything that this node acknowledged locally (rule H7), or the cluster is
   * back in AP mode. Rejects with `unavailable` at the monotonic time `deadlineMs`.
   */
  async waitUntilDrained(deadlineMs: number): Promise<void> {
    const { clock } = this.#options.platform;
    const isDone = (): boolean => !this.isUndrained || (this.appliedMode === 'ap' && !this.#isShuttingDown);
    await waitUntil(clock, () => isDone() || this.#stopped, { deadlineMs, pollIntervalMs });
    if (isDone()) return;
    throw new QuorateError(
      'unavailable',
      'this node is still replicating spans that it accepted in ap mode: retry, try another node, or use consistency=stale',
    );
  }

  /** Resolves once `readSource` reports exactly which blocks are also in the Raft log, or at `deadlineMs`. */
  async waitUntilProgressKnown(deadlineMs: number): Promise<void> {
    const { clock } = this.#options.platform;
    const isDone = (): boolean => this.#replicator?.isProgressKnown !== false || this.#stopped;
    await waitUntil(clock, isDone, { deadlineMs, pollIntervalMs });
  }

  /** Null if there is no local log. The blocks up to `replicatedThrough` are also in the Raft log's trace index. */
  get readSource(): {
    readonly localLog: LocalLog;
    readonly replicatedThrough: LogIndex;
    readonly origin: string;
  } | null {
    if (this.#localLog === null) return null;
    const replicatedThrough = this.#replicator?.replicatedThrough ?? emptyLog.index;
    return { localLog: this.#localLog, replicatedThrough, origin: this.#origin };
  }

  get isRebuilding(): boolean {
    return this.#localLog?.isRebuilding ?? false;
  }

  /** Temporarily suspends local acknowledgements, because this node is leaving or has left the cluster (rule H11). */
  pauseLocalAcks(): void {
    this.#pausedUntilMs = this.#options.platform.clock.monotonicMs() + limits.localAckPauseMs;
  }

  /**
   * Permanently stops local acknowledgements. Resolves once the local log is drained, or after `timeoutMs`. Any
   * remaining blocks stay on disk, and the next start replicates them.
   */
  async drainForShutdown(timeoutMs: number): Promise<void> {
    this.#isShuttingDown = true;
    const deadlineMs = this.#options.platform.clock.monotonicMs() + timeoutMs;
    if (this.unreplicated.blocks === 0) return;
    await this.waitUntilDrained(deadlineMs).catch(() => {
      const { blocks, spans, bytes } = this.unreplicated;
      this.#options.logger.warn(
        { blocks, spans, bytes },
        'stopping with unreplicated spans; keep the data directory so that they are replicated on the next start',
      );
    });
  }

  apply(entry: Entry): void {
    if (entry.kind === 'mode') this.#openInBackground();
    const replicator = this.#replicator;
    if (replicator === null) return;
    if (entry.kind === 'noop' && entry.payload.length === 0) replicator.onNoopApplied(entry);
    else if (entry.kind === 'block' && readLocalBlockId(entry.payload) !== null) replicator.onApplied();
  }

  installBase(): void {
    this.#openInBackground();
    this.#replicator?.onApplied();
  }

  /** Called a few times per second. */
  poll(): void {
    const [localLog, replicator, replica] = [this.#localLog, this.#replicator, this.#replica];
    if (localLog === null || replicator === null || replica === null) return;
    replicator.poll();
    localLog.poll();
    // Without a leader, this node would not learn that it has been removed, so extend the pause.
    const isPaused = this.#options.platform.clock.monotonicMs() < this.#pausedUntilMs;
    if (isPaused && replica.status.leader === null) this.pauseLocalAcks();
    this.#trimLocalLog(localLog, replicator, replica);
    // An idle Raft log does not write the hard state, but a pending trim has to wait for such a write.
    const recordedEnd = this.#options.hardState.requestedState?.own;
    if (this.#pendingTrim !== null || localLog.end.index > (recordedEnd?.index ?? 0)) replica.saveHardState();
  }

  /**
   * Deletes local blocks once this node could serve them from its own copy of the Raft log, even after restarting
   * without its peers. Being applied is not enough, because the entry may be durable only on other nodes (rule H5).
   * Retention never trims the local log (rule H10).
   */
  #trimLocalLog(localLog: LocalLog, replicator: LocalLogReplicator, replica: Replica): void {
    const { hardState, log, platform } = this.#options;
    const durableCommit = Math.max(hardState.state?.commit ?? 0, log.durableBase);
    if (this.#pendingTrim !== null && this.#pendingTrim.commit <= durableCommit) {
      const { localIndex } = this.#pendingTrim;
      this.#pendingTrim = null;
      this.#trimming = this.#trimming.then(() => localLog.trimTo(localIndex));
    }
    if (this.#pendingTrim !== null || replicator.replicatedThrough <= localLog.base) return;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - this.#lastTrimMs < trimIntervalMs) return;
    this.#lastTrimMs = nowMs;
    this.#pendingTrim = { localIndex: replicator.replicatedThrough, commit: replica.status.applied };
  }

  stop(): void {
    this.#stopped = true;
    this.#replicator?.stop();
  }

  async close(): Promise<void> {
    this.stop();
    await this.#opening?.catch(() => undefined);
    await this.#trimming;
    await this.#localLog?.close();
  }
}
