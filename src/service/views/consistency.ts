/**
 * Consistency levels, deadlines and error mapping, shared by all reads. Unreadable data causes an actionable error,
 * never a silently incomplete result.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { LogIndex, Mode } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';

export type Consistency = 'linearizable' | 'stale';

/** Describes how current and how complete the result of a read is. */
export interface Freshness {
  /** The last log entry that this node had applied. */
  readonly applied: LogIndex;
  readonly mode: Mode;
  readonly consistency: Consistency;
  readonly gaps: readonly Gap[];
}

/** Adds `freshness` to a result, and keeps any gaps that the result already has. */
export const withFreshness = <Result extends object>(
  result: Result & { readonly gaps?: readonly Gap[] },
  freshness: Freshness,
): Result & Freshness => ({ ...result, ...freshness, gaps: mergeGaps(result.gaps ?? [], freshness.gaps) });

/** The result of an aggregation or listing, with its freshness. */
export interface AggregationResult<Result extends object> extends Freshness {
  readonly result: Result;
}

/** The state available to a read once its consistency level is satisfied. */
export interface ReadContext {
  readonly group: LogGroup;
  /** A linearizable read uses only the Raft log, not the local log of mode ap. */
  readonly consistency: Consistency;
  readonly applied: LogIndex;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
}

const graceMs = 50;

/**
 * Waits until the consistency level is satisfied, then calls `read`. If `requestedConsistency` is null, the default is
 * linearizable in mode cp and stale in mode ap. `onLateResult` receives a result that arrives after the deadline, so
 * that it can be released.
 *
 * Rejects with `conflict` if a linearizable read is requested in mode ap, with `unavailable` at the deadline, and with
 * `not-ready` or `damaged`.
 */
export async function readWithConsistency<Result extends object>(
  node: RaftNode,
  requestedConsistency: Consistency | null,
  read: (context: ReadContext) => Promise<Result>,
  onLateResult: (result: Result) => void = () => undefined,
): Promise<Result & Freshness> {
  const group = node.requireGroup();
  const { barrierError } = node;
  if (barrierError !== null) throw barrierError;
  const { localWrites } = group;
  const { platform, limits } = node.context;
  const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
  const consistency = requestedConsistency ?? (localWrites.appliedMode === 'ap' ? 'stale' : 'linearizable');
  const { applied, gaps } =
    consistency === 'linearizable' ? await linearize(group, deadlineMs) : await awaitLocalReplay(group, deadlineMs);
  try {
    const result = await withDeadline(
      read({ group, consistency, applied, deadlineMs }),
      deadlineMs,
      platform.clock,
      onLateResult,
    );
    return withFreshness<Result>(result, { applied, mode: localWrites.mode, consistency, gaps });
  } catch (error) {
    throw toReadError(node, error);
  }
}

/** Converts the failure of a read into an error on which a client can act, unless it is a bug. */
export function toReadError(node: RaftNode, error: unknown): unknown {
  if (error instanceof QuorateError) return error;
  if (node.stoppingError !== null) return node.stoppingError;
  if (!(error instanceof CorruptionError || error instanceof DiskError)) return error;
  node.context.logger.error(
    { error: error.message },
    'read failed because of corrupt data on disk; run `quorate verify` if this recurs',
  );
  return new QuorateError('damaged', `${error.message}. Try another node, and run \`quorate verify\` on this one`);
}

/**
 * Rejects shortly after the deadline, so that a hung disk cannot block the client. The grace period lets every other
 * wait in a read time out first, with its own error.
 */
function withDeadline<Result>(
  promise: Promise<Result>,
  deadlineMs: number,
  clock: Clock,
  onLateResult: (result: Result) => void,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    let isExpired = false;
    const cancelTimer = clock.after(Math.max(0, deadlineMs - clock.monotonicMs()) + graceMs, () => {
      isExpired = true;
      reject(
        new QuorateError(
          'unavailable',
          'the read timed out, because this node is busy or its disk is slow: try another node',
        ),
      );
    });
    promise.then(
      (result) => {
        if (isExpired) return onLateResult(result);
        cancelTimer();
        resolve(result);
      },
      (error: unknown) => {
        cancelTimer();
        reject(toError(error));
      },
    );
  });
}

/**
 * Waits until a linearizable read can be served from the Raft log alone. The mode that applies is the one at the read
 * index, so it is checked again after the wait. Spans that this node acknowledged in mode ap must be in the Raft log by
 * then (rule H7).
 */
async function linearize(group: LogGroup, deadlineMs: number): Promise<Pick<Freshness, 'applied' | 'gaps'>> {
  const { replica, localWrites } = group;
  for (;;) {
    const { modeEpoch } = localWrites;
    if (localWrites.appliedMode === 'ap')
      throw new QuorateError(
        'conflict',
        'linearizable reads are unavailable in ap mode: omit the consistency parameter, or run `quorate cluster mode cp`',
      );
    // Capture the undrained members before obtaining the read index, because spans that a member replicates later may
    // be missing from the result.
    const gaps = group.undrainedMembers.map((member): Gap => ({ kind: 'unreplicated', member }));
    await replica.linearize();
    await localWrites.waitUntilDrained(deadlineMs);
    if (localWrites.modeEpoch === modeEpoch) return { applied: replica.status.applied, gaps };
  }
}

/**
 * Waits until this node has reapplied the entries that it had before it restarted, so that in mode ap it returns
 * everything that it has acknowledged. A node that lost the tail of its log serves what remains.
 */
async function awaitLocalReplay(group: LogGroup, deadlineMs: number): Promise<Pick<Freshness, 'applied' | 'gaps'>> {
  const { localWrites, replica } = group;
  const hasCompleteLog = replica.status.lostTail === null;
  if (localWrites.modeEpoch > 0 && hasCompleteLog && !(await group.waitUntilReplayed(deadlineMs)))
    throw new QuorateError(
      'not-ready',
      'this node is still replaying its log after startup: retry or try another node',
    );
  // Without this wait, blocks that are in both the local log and the Raft log would be counted twice.
  await localWrites.waitUntilProgressKnown(deadlineMs);
  return { applied: replica.status.applied, gaps: [] };
}
