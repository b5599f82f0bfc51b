/**
 * Requests that only the leader can carry out: to change the members or the mode, to let a node stop, to hand over. An
 * operator can ask any node. A node that does not lead passes the request on, and waits for the answer of the leader.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import type { Random } from '../../platform/random.ts';
import { toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type {
  ArchiveChangeResult,
  Channel,
  MemberChangeResult,
  ModeChangeResult,
  PeerMessage,
} from '../transport/transport.ts';

export interface LeaderRequestsOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly random: Random;
  readonly replica: Pick<Replica, 'status'>;
  readonly link: Pick<PeerLink, 'send' | 'register'>;
}

export interface LeaderRequest<Answer> {
  /** Carries the request out, if this node leads. */
  readonly here: () => Answer | Promise<Answer>;
  /** The request for another node. */
  readonly message: (id: string) => PeerMessage;
  /** Absent: a random one. */
  readonly id?: string;
  /** Absent: `control`. */
  readonly channel?: Channel;
  /** The answer if this node cannot reach a leader. */
  readonly noLeader: Answer;
  /** The answer if the leader does not answer in time. */
  readonly noAnswer: Answer;
}

const pollIntervalMs = 20;

export class LeaderRequests {
  readonly #options: LeaderRequestsOptions;
  /** Ends the requests that wait, by id. Without an answer, they end with `noAnswer`. */
  readonly #waiting = new Map<string, (answer?: unknown) => void>();

  constructor(options: LeaderRequestsOptions) {
    this.#options = options;
    options.link.register({
      'members-changed': ({ requestId, result }) => this.#waiting.get(requestId)?.(result),
      'mode-changed': ({ requestId, result }) => this.#waiting.get(requestId)?.(result),
      'archive-changed': ({ requestId, result }) => this.#waiting.get(requestId)?.(result),
      'traces-erased': ({ requestId, result }) => this.#waiting.get(requestId)?.(result),
      'stop-answered': ({ requestId, answer }) => this.#waiting.get(requestId)?.(answer),
      'not-handed-over': ({ id, code, reason }) => this.#waiting.get(id)?.(new QuorateError(code, reason)),
    });
  }

  async ask<Answer>({ here, message, id, channel, noLeader, noAnswer }: LeaderRequest<Answer>): Promise<Answer> {
    const { clock, link, random, replica, self } = this.#options;
    const { leader } = replica.status;
    if (leader === self) return here();
    const requestId = id ?? Buffer.from(random.bytes(8)).toString('hex');
    if (leader === null || !link.send(toNodeId(leader), message(requestId), channel)) return noLeader;
    return new Promise((resolve) => {
      const cancel = clock.after(limits.writeDeadlineMs, () => this.#waiting.get(requestId)?.());
      this.#waiting.set(requestId, (answer = noAnswer) => {
        this.#waiting.delete(requestId);
        cancel();
        resolve(answer as Answer);
      });
    });
  }

  /**
   * Has the leader begin a change, and resolves once `isMade` finds it on this node. Asks again while something else must
   * happen first. Rejects with the leader's refusal, or with `unavailable` and `late`: then the change may still be made.
   */
  async change<Result extends MemberChangeResult | ModeChangeResult | ArchiveChangeResult>(
    request: LeaderRequest<Result>,
    isMade: (begun: Extract<Result, { readonly outcome: 'begun' }>) => boolean,
    late: string,
  ): Promise<void> {
    const { clock } = this.#options;
    const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    let result = await this.ask(request);
    while (result.outcome === 'waits' && clock.monotonicMs() < deadlineMs) {
      await new Sleeper(clock).sleep(pollIntervalMs);
      result = await this.ask(request);
    }
    if (result.outcome !== 'begun')
      throw new QuorateError(result.outcome === 'waits' ? 'conflict' : result.code, result.sentence);
    const begun = result as Parameters<typeof isMade>[0];
    if (!(await waitUntil(clock, () => isMade(begun), { deadlineMs, pollIntervalMs })))
      throw new QuorateError('unavailable', late);
  }

  /** Ends all requests that still wait for the leader. */
  close(): void {
    for (const end of [...this.#waiting.values()]) end();
  }
}
