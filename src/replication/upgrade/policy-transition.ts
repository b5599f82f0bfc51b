/**
 * The transition of a cluster that is older than the safety policy (rule SP4 in docs/protocol.md). Its log has spans
 * whose redaction rules were never recorded, and a deletion must know both those rules and where the spans end:
 *
 * 1. The first `policy` entry marks both as unknown. Until then, only the level of the log's base shows that the cluster
 *    is this old, so the leader must not trim.
 * 2. The leader records the rules once all voters have reported theirs.
 * 3. It records the end of the spans once no voter has an old block left in its local log.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { entryKinds } from '../../raft/types.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import type { Replica } from '../replica/replica.ts';
import type { UnreplicatedSpans } from '../transport/transport.ts';
import type { UpgradeBarrier } from './barrier.ts';

export interface PolicyTransitionOptions {
  readonly clock: Clock;
  readonly barrier: Pick<UpgradeBarrier, 'isClosed'>;
  readonly metadata: Pick<LogMetadataTracker, 'current'>;
  readonly replica: Pick<Replica, 'base'>;
  readonly localWrites: { readonly isBacklogUnknown: boolean; readonly unreplicated: UnreplicatedSpans };
}

/** An export can wait for one deadline each in the queue, for a writable node, and as a proposal. */
const maxWriteLifetimeMs = 3 * limits.writeDeadlineMs;

export class PolicyTransition {
  readonly #options: PolicyTransitionOptions;
  /** The monotonic time at which this process first found the barrier open. */
  #upgradedAtMs: number | null = null;

  constructor(options: PolicyTransitionOptions) {
    this.#options = options;
  }

  /** Whether the cluster began without a safety policy, and has not recorded one since. */
  get isUnrecorded(): boolean {
    const { metadata, replica } = this.#options;
    return metadata.current.policy === undefined && replica.base.formatLevel < entryKinds.policy.formatLevel;
  }

  /** Whether a block that this node built before the upgrade could still reach the Raft log. */
  get hasPreUpgradeBlocks(): boolean {
    const { clock, localWrites } = this.#options;
    if (this.#upgradedAtMs === null || localWrites.isBacklogUnknown) return true;
    const settledForMs = clock.monotonicMs() - this.#upgradedAtMs - maxWriteLifetimeMs;
    // An age of 0 is unknown.
    const { blocks, ageMs } = localWrites.unreplicated;
    return settledForMs < 0 || (blocks > 0 && (ageMs === 0 || ageMs >= settledForMs));
  }

  /** Called several times per second. */
  poll(): void {
    const { barrier, clock } = this.#options;
    if (!barrier.isClosed) this.#upgradedAtMs ??= clock.monotonicMs();
  }
}
