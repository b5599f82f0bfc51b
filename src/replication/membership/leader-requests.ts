/**
 * Routes requests that only the leader can execute: membership and mode changes, stop permits and leadership transfers.
 * An operator can send them to any node. A follower forwards the request and waits for the leader's response.
 */
import { type ErrorCode, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Random } from '../../platform/random.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import { type NodeId, type ReplicaId, toNodeId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { Channel, MemberChangeResult, ModeChangeResult, PeerMessage } from '../transport/transport.ts';

export interface LeaderRequestRouterOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly random: Random;
  readonly replica: Pick<Replica, 'status' | 'linearize'>;
  readonly link: Pick<PeerLink, 'send' | 'register' | 'sendUnlessInTransit' | 'isInTransit'>;
}

export interface LeaderRequest<Reply> {
  /** Executes the request if this node is the leader. */
  readonly executeLocally: () => Reply | Promise<Reply>;
  /** Builds the message that forwards the request to the leader. */
  readonly createMessage: (id: string) => PeerMessage;
  /** Defaults to a random ID. */
  readonly id?: string;
  /** Defaults to `control`. */
  readonly channel?: Channel;
  /** The result if this node cannot reach a leader. */
  readonly noLeaderResult: Reply;
  /** The result if the leader does not respond in time. */
  readonly timeoutResult: Reply;
}

/** Creates the result with which the leader rejects a change. */
export const createRefusal = (code: ErrorCode, message: string) =>
  ({ outcome: 'refused', code, sentence: message }) as const;

const pollIntervalMs = 20;
/** Shorter than the requester's timeout, so that the requester receives the rejection. */
const barrierTimeoutMs = limits.writeDeadlineMs / 2;

export class LeaderRequestRouter {
  readonly #options: LeaderRequestRouterOptions;
  /** Callbacks that settle the pending requests, by ID. Without an argument, they resolve with `timeoutResult`. */
  readonly #pending = new Map<string, (response?: unknown) => void>();

  constructor(options: LeaderRequestRouterOptions) {
    this.#options = options;
    options.link.register({
      'members-changed': ({ requestId, result }) => this.#pending.get(requestId)?.(result),
      'mode-changed': ({ requestId, result }) => this.#pending.get(requestId)?.(result),
      'archive-changed': ({ requestId, result }) => this.#pending.get(requestId)?.(result),
      'backups-changed': ({ requestId, result }) => this.#pending.get(requestId)?.(result),
      'traces-erased': ({ requestId, result }) => this.#pending.get(requestId)?.(result),
      'stop-answered': ({ requestId, answer: response }) => this.#pending.get(requestId)?.(response),
      'not-handed-over': ({ id, code, reason }) => this.#pending.get(id)?.(new QuorateError(code, reason)),
    });
  }

  async send<Reply>(request: LeaderRequest<Reply>): Promise<Reply> {
    const { executeLocally, createMessage, id, channel, noLeaderResult, timeoutResult } = request;
    const { clock, random, replica, self } = this.#options;
    const { leader } = replica.status;
    if (leader === self) return executeLocally();
    const requestId = id ?? random.bytes(8).toHex();
    if (leader === null || !this.#forward(toNodeId(leader), createMessage(requestId), channel)) return noLeaderResult;
    return new Promise((resolve) => {
      const cancel = clock.after(limits.writeDeadlineMs, () => this.#pending.get(requestId)?.());
      this.#pending.set(requestId, (response = timeoutResult) => {
        this.#pending.delete(requestId);
        cancel();
        resolve(response as Reply);
      });
    });
  }

  /** Callers retry after a timeout, so a large request is not sent while one of its kind is in transit (rule C11). */
  #forward(leader: NodeId, message: PeerMessage, channel: Channel = 'control'): boolean {
    const { link } = this.#options;
    if (channel === 'control') return link.send(leader, message);
    return !link.isInTransit(leader, message.kind) && link.sendUnlessInTransit(leader, message.kind, message);
  }

  /**
   * Requests a change from the leader, and resolves once `isApplied` observes it on this node. Retries while the leader
   * cannot start the change yet (`waits`). Rejects with the leader's error, or with `unavailable` and `timeoutMessage`,
   * in which case the change may still take effect.
   */
  async requestChange<Result extends MemberChangeResult | ModeChangeResult>(
    request: LeaderRequest<Result>,
    isApplied: (started: Extract<Result, { readonly outcome: 'begun' }>) => boolean,
    timeoutMessage: string,
  ): Promise<Extract<Result, { readonly outcome: 'begun' }>> {
    const { clock } = this.#options;
    const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    let result = await this.send(request);
    while (result.outcome === 'waits' && clock.monotonicMs() < deadlineMs) {
      await new Sleeper(clock).sleep(pollIntervalMs);
      result = await this.send(request);
    }
    if (result.outcome !== 'begun')
      throw new QuorateError(result.outcome === 'waits' ? 'conflict' : result.code, result.sentence);
    const started = result as Parameters<typeof isApplied>[0];
    // A change that had to wait gets some time to commit.
    const appliedByMs = Math.max(deadlineMs, clock.monotonicMs() + barrierTimeoutMs);
    if (!(await waitUntil(clock, () => isApplied(started), { deadlineMs: appliedByMs, pollIntervalMs })))
      throw new QuorateError('unavailable', timeoutMessage);
    return started;
  }

  /**
   * Resolves with true once a quorum has confirmed this leader, and it has applied every entry that was in its log at
   * the time of the call. A leader needs this barrier before it reports that there is nothing to change: it may have
   * been deposed, or an opposite change may still be uncommitted (rule G5 in docs/protocol.md).
   */
  async awaitBarrier(): Promise<boolean> {
    const { clock, replica } = this.#options;
    const { last, term } = replica.status;
    let isConfirmed = false;
    replica.linearize().then(
      () => (isConfirmed = true),
      () => undefined,
    );
    const isDeposed = (): boolean => replica.status.role !== 'leader' || replica.status.term !== term;
    const isDone = (): boolean => isDeposed() || (isConfirmed && replica.status.applied >= last);
    const deadlineMs = clock.monotonicMs() + barrierTimeoutMs;
    return (await waitUntil(clock, isDone, { deadlineMs, pollIntervalMs })) && !isDeposed();
  }

  /** Settles all pending requests with their timeout result. */
  close(): void {
    for (const settle of [...this.#pending.values()]) settle();
  }
}
