/**
 * Transfers leadership if the leader's disk is clearly slower than another voter's, or is low on space (rule G3 in
 * docs/protocol.md). The problem must persist for several seconds, and the cluster makes at most one such transfer per
 * minute, so a single slow write has no effect and leadership does not flap.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { ExpiryCoordinator } from '../maintenance/expiry.ts';
import type { DiskSpaceMonitor } from '../maintenance/disk-space-monitor.ts';
import type { LeadershipManager } from './leadership.ts';
import type { PeerReport } from './peers.ts';
import { type DiskHealth, type HealthTransfer, chooseHealthTransfer } from './health-transfer.ts';

export interface LeaderHealthMonitorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly leadership: LeadershipManager;
  readonly replica: Pick<Replica, 'status' | 'writeLatency'>;
  readonly diskMonitor: DiskSpaceMonitor;
  readonly expiry: Pick<ExpiryCoordinator, 'hasTrustedClock'>;
}

export class LeaderHealthMonitor {
  readonly #options: LeaderHealthMonitorOptions;
  /** The current disk problem, with the time and term in which it started. */
  #problem: { readonly reason: HealthTransfer['reason']; readonly sinceMs: number; readonly term: Term } | null = null;
  /** Voters to which a transfer has failed. */
  readonly #failedTargets = new Set<ReplicaId>();
  #nextAttemptMs = 0;
  #isTransferring = false;

  constructor(options: LeaderHealthMonitorOptions) {
    this.#options = options;
  }

  get #localDisk(): DiskHealth {
    const { replica, diskMonitor } = this.#options;
    return { writeMs: replica.writeLatency.recent?.syncP50Ms ?? null, space: diskMonitor.level };
  }

  /**
   * Whether this node, as leader, appends new blocks. That requires a trusted clock (rule E3), space on its own disk,
   * and space on a quorum of the voters. Otherwise the log would end in entries that cannot be committed, and each
   * successive leader would step down (rule G2).
   */
  get canAcceptBlocks(): boolean {
    const { leadership, diskMonitor, expiry } = this.#options;
    if (diskMonitor.level !== 'ample' || !expiry.hasTrustedClock) return false;
    const candidates = leadership.transferCandidates;
    const fullDiskVoterCount = candidates.filter(
      ({ connected, disk }) => connected && disk?.space === 'reserve',
    ).length;
    return candidates.length + 1 - fullDiskVoterCount >= getQuorumSize(candidates.length + 1);
  }

  /** The fields of this node's peer report that describe its disk and its last leadership transfer (`handOver`). */
  get report(): Pick<PeerReport, 'writeMicros' | 'space' | 'handOver'> {
    const { clock, leadership } = this.#options;
    const { writeMs, space } = this.#localDisk;
    const lastTransfer = leadership.lastLocalTransfer;
    return {
      writeMicros: writeMs === null ? null : Math.round(writeMs * 1_000),
      space,
      handOver: lastTransfer && {
        term: lastTransfer.term,
        to: lastTransfer.to,
        why: lastTransfer.why,
        agoMs: Math.max(0, Math.round(clock.monotonicMs() - lastTransfer.atMs)),
      },
    };
  }

  /** Transfers leadership if necessary. Called several times per second. */
  poll(): void {
    const { clock, leadership, replica } = this.#options;
    const nowMs = clock.monotonicMs();
    const { leaderTerm } = leadership;
    const candidates = leadership.transferCandidates.filter(({ voter }) => !this.#failedTargets.has(voter));
    const decision =
      leaderTerm === null ? null : chooseHealthTransfer(this.#localDisk, candidates, replica.status.commit);
    if (decision === null || leaderTerm === null) {
      this.#problem = null;
      // Either the problem is gone or every better voter has been tried, so all voters become eligible again.
      if (!this.#isTransferring && nowMs >= this.#nextAttemptMs) this.#failedTargets.clear();
      return;
    }
    if (this.#problem?.reason !== decision.reason || this.#problem.term !== leaderTerm)
      this.#problem = { reason: decision.reason, sinceMs: nowMs, term: leaderTerm };
    const durationMs = nowMs - this.#problem.sinceMs;
    if (durationMs < (decision.reason === 'low space' ? limits.lowSpaceTransferMs : limits.slowDiskTransferMs)) return;
    if (this.#isTransferring || nowMs < this.#nextAttemptMs || this.#hasRecentTransfer(nowMs)) return;
    // With few writes, the median stays high for ten seconds after a brief slowdown, so the latest write must confirm
    // it.
    const currentDisk = { ...this.#localDisk, writeMs: replica.writeLatency.latestSyncMs };
    if (chooseHealthTransfer(currentDisk, candidates, replica.status.commit) !== null) void this.#transfer(decision);
  }

  /** Whether any leader of this cluster has transferred leadership because of its disk within the last minute. */
  #hasRecentTransfer(nowMs: number): boolean {
    const lastTransferMs = this.#options.leadership.lastHealthTransferMs;
    return lastTransferMs !== null && nowMs - lastTransferMs < limits.diskTransferIntervalMs;
  }

  async #transfer({ to: target, reason }: HealthTransfer): Promise<void> {
    const { leadership, logger, clock } = this.#options;
    this.#isTransferring = true;
    logger.warn(
      { to: toNodeId(target), why: reason, own: this.#localDisk },
      'transferring leadership because of a disk problem',
    );
    try {
      await leadership.executeTransfer(toNodeId(target), reason);
      this.#failedTargets.clear();
    } catch (error) {
      this.#failedTargets.add(target);
      logger.warn({ to: toNodeId(target), error: toError(error).message }, 'leadership transfer failed; will retry');
    }
    this.#isTransferring = false;
    this.#problem = null;
    this.#nextAttemptMs = clock.monotonicMs() + limits.transferRetryMs;
  }
}
