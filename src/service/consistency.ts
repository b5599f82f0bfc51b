/**
 * What all reads have in common: how fresh their answers are, when they give up, and which errors clients get. Data that
 * cannot be read causes an error that says what to do, never a smaller answer.
 */
import { toError, QuorateError } from '../common/errors.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { Clock } from '../platform/clock.ts';
import { DiskError } from '../platform/disk-error.ts';
import type { LogIndex, Mode, NodeId } from '../raft/types.ts';
import { CorruptionError } from '../store/storage-errors.ts';

export type Consistency = 'linearizable' | 'stale';

/** How an answer was read. */
export interface Freshness {
  /** The last entry of the log that this node had applied. */
  readonly applied: LogIndex;
  readonly mode: Mode;
  readonly consistency: Consistency;
  /** Of a linearizable read: members whose spans from mode ap may be missing (rule H7). */
  readonly unsettled: readonly NodeId[];
}

/** The result of an aggregation or listing, and how it was read. */
export interface StatisticsRead<Answer extends object> extends Freshness {
  readonly answer: Answer;
}

/** What a read may look at, now that the node is as fresh as it must be. */
export interface FreshNode {
  readonly group: LogGroup;
  /** A linearizable read comes from the log alone, without the own log of mode ap. */
  readonly consistency: Consistency;
  readonly applied: LogIndex;
  /** The monotonic time at which the read gives up. */
  readonly untilMs: number;
}

const graceMs = 50;

/**
 * Waits until this node may answer, then calls `look`. Without `asked`, the mode decides: linearizable in CP, stale in AP.
 * `dropped` gets a result that came after the deadline.
 *
 * Rejects with `conflict` if a linearizable read is asked for in AP, with `unavailable` at the deadline, and with `not-ready`
 * or `damaged`.
 */
export async function readFresh<Result extends object>(
  node: RaftNode,
  asked: Consistency | null,
  look: (fresh: FreshNode) => Promise<Result>,
  dropped: (result: Result) => void = () => undefined,
): Promise<Result & Freshness> {
  const group = node.requireGroup();
  const { localWrites } = group;
  const { platform, logger, limits } = node.parts;
  const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
  const consistency = asked ?? (localWrites.modeApplied === 'ap' ? 'stale' : 'linearizable');
  const { applied, unsettled } =
    consistency === 'linearizable' ? await linearize(group, deadlineMs) : await appliedHere(group, deadlineMs);
  try {
    const result = await inTime(
      look({ group, consistency, applied, untilMs: deadlineMs }),
      deadlineMs,
      platform.clock,
      dropped,
    );
    return { ...result, applied, mode: localWrites.mode, consistency, unsettled };
  } catch (error) {
    if (error instanceof QuorateError) throw error;
    if (node.stopping !== null) throw node.stopping;
    if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
    logger.error(
      { error: error.message },
      'a lookup failed, because data on the disk of this node is damaged: run `quorate verify` if this repeats',
    );
    throw new QuorateError('damaged', `${error.message}: ask another node, and run \`quorate verify\` on this one`);
  }
}

/**
 * Rejects shortly after the deadline, so that a client does not wait for a disk that hangs. Every other wait in a read
 * ends at the deadline, with an error of its own.
 */
function inTime<Result>(
  found: Promise<Result>,
  deadlineMs: number,
  clock: Clock,
  dropped: (result: Result) => void,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    let over = false;
    const cancel = clock.after(Math.max(0, deadlineMs - clock.monotonicMs()) + graceMs, () => {
      over = true;
      reject(new QuorateError('unavailable', 'the disk of this node did not answer in time: ask another node'));
    });
    found.then(
      (result) => {
        if (over) return dropped(result);
        cancel();
        resolve(result);
      },
      (error: unknown) => {
        cancel();
        reject(toError(error));
      },
    );
  });
}

/**
 * Waits until a linearizable read may be answered, from the log alone. The mode counts as of the read index, so it is
 * looked at after the wait. Spans that this node acknowledged in AP must be in the log by then (rule H7).
 */
async function linearize(group: LogGroup, deadlineMs: number): Promise<Pick<Freshness, 'applied' | 'unsettled'>> {
  const { replica, localWrites } = group;
  for (;;) {
    const { modeEpoch } = localWrites;
    if (localWrites.modeApplied === 'ap')
      throw new QuorateError(
        'conflict',
        'the cluster is in mode ap, where no read is linearizable: ask without consistency, or switch with `quorate cluster mode cp`',
      );
    // Before the read index: what a member copied later may be missing.
    const { unsettled } = group;
    await replica.linearize();
    await localWrites.whenSettled(deadlineMs);
    if (localWrites.modeEpoch === modeEpoch) return { applied: replica.status.applied, unsettled };
  }
}

/**
 * Waits until this node has applied what it had before its start: in AP it shows all that it has acknowledged. A node whose
 * disk lost entries shows what is left.
 */
async function appliedHere(group: LogGroup, deadlineMs: number): Promise<Pick<Freshness, 'applied' | 'unsettled'>> {
  const { localWrites, replica } = group;
  const isWhole = replica.status.lostTail === null;
  if (localWrites.modeEpoch > 0 && isWhole && !(await group.whenReplayed(deadlineMs)))
    throw new QuorateError('not-ready', 'this node still reads its log after its start: ask another node, or retry');
  // Otherwise, blocks that are in both logs would count twice.
  await localWrites.whenExact(deadlineMs);
  return { applied: replica.status.applied, unsettled: [] };
}
