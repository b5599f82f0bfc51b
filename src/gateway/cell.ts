/**
 * One cluster as the gateway sees it. `request` finds the member: the less busy of two that are drawn at random. If that
 * member fails, one other gets the request. Nothing is acknowledged before a member has acknowledged it.
 *
 * A cluster without a quorum is not a failure of one member. All its members say so, none is taken out, and the client gets
 * their 503 with its Retry-After.
 */
import { busyHeader } from '../api/http/error-responses.ts';
import type { CellConfig, CellState } from '../config/cells-file.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Random } from '../platform/random.ts';
import { Member, type MemberAnswer, type MemberOptions, type MemberRequest, type SocketAnswer } from './member.ts';
import { SecondTries } from './second-tries.ts';

export interface CellRequest extends MemberRequest {
  /**
   * If a member fails, another one gets the request. That is safe for an `export`, because no span is shown twice. A `change`
   * goes to one member only.
   */
  readonly kind: 'export' | 'read' | 'change';
  /** The leader answers if it can. Only it knows how far the others are, and answers of one member do not contradict each other. */
  readonly isForLeader?: boolean;
  /** Ends the request, for example because its client has left. */
  readonly signal?: AbortSignal;
}

/** The members tell the addresses of the others. */
export interface CellOptions extends Omit<MemberOptions, 'onStatus' | 'isConfigured' | 'hasOther'>, CellConfig {
  readonly random: Pick<Random, 'below'>;
}

/** Answers by which a member says that it cannot do now what another one may be able to do. */
const failures: ReadonlySet<number> = new Set([502, 503, 504]);

/**
 * Whether another member may do better. A second one would only add to the load of a busy cluster, and a client that is over its
 * limit would get as much again there.
 */
const hasFailed = ({ status, headers }: MemberAnswer): boolean =>
  failures.has(status) && headers[busyHeader] === undefined;

export class Cell {
  readonly name: string;
  state: CellState;
  /** Its share of the traces, relative to other cells, when spans are routed by trace ID. */
  weight: number;
  readonly #options: CellOptions;
  readonly #secondTries = new SecondTries();
  /** By URL. */
  readonly #members = new Map<string, Member>();
  #mayKeepByService = true;

  constructor(options: CellOptions) {
    this.#options = options;
    this.name = options.name;
    this.state = options.state;
    this.weight = options.weight ?? 1;
    for (const url of options.urls) this.#add(url);
  }

  get urls(): readonly string[] {
    return this.#options.urls;
  }

  /** Requests whose answer has not ended. */
  get inFlight(): number {
    return this.members.reduce((sum, { inFlight }) => sum + inFlight, 0);
  }

  /** The members that get requests, if they can take them. */
  get members(): readonly Member[] {
    const all = [...this.#members.values()];
    // Two addresses may lead to one member: that of the operator, and the one that the member tells.
    const isTold = ({ url, status }: Member): boolean => !this.#options.urls.includes(url) && status !== null;
    const told = new Set(all.filter((one) => isTold(one) && !one.isOut).map(({ status }) => status?.id));
    return all.filter((one) => (this.#options.urls.includes(one.url) ? !told.has(one.status?.id) : one.isKnown));
  }

  /** Requests that went to a second member. */
  get secondTries(): number {
    return this.#secondTries.taken;
  }

  /** Whether any member answers, with or without a quorum. */
  get answers(): boolean {
    return this.members.some(({ isKnown, isOut }) => isKnown && !isOut);
  }

  /** Whether an export has a chance here. */
  get takesSpans(): boolean {
    return this.state === 'write' && this.members.some((member) => member.takesSpans);
  }

  /** Whether --archive-keep has per-service rules on any member. True until a member has reported its settings. */
  get mayKeepByService(): boolean {
    return this.#mayKeepByService;
  }

  /**
   * Resolves when an answer begins. If no member could do better, that is the 503 of a member. Rejects with `unavailable` if
   * none answers, and when `signal` is aborted.
   */
  async request(asked: CellRequest): Promise<MemberAnswer> {
    const { clock } = this.#options;
    const { kind, signal = null, isForLeader = false } = asked;
    const sinceMs = clock.monotonicMs();
    this.#secondTries.asked();
    const leader = isForLeader && this.members.find(({ isReady, status }) => isReady && status?.role === 'leader');
    const first = leader || this.#choose(kind, null);
    if (first === null) throw this.#unavailable();
    const answer = await this.#ask(first, asked);
    if (answer !== null && !hasFailed(answer)) return answer;
    // A member that took that long to say 503 waited for a majority. The next one would wait as long, and the client would give up.
    const isLate = clock.monotonicMs() - sinceMs > limits.writeDeadlineMs / 2;
    const second = kind === 'change' || isLate ? null : this.#choose(kind, first);
    if (second !== null && this.#secondTries.take()) {
      const other = await this.#ask(second, asked);
      if (other !== null) {
        answer?.body.resume();
        return other;
      }
    }
    signal?.throwIfAborted();
    if (answer === null) throw this.#unavailable();
    return answer;
  }

  /** null: the member did not answer. */
  async #ask(member: Member, asked: CellRequest): Promise<MemberAnswer | null> {
    const { signal = null } = asked;
    try {
      return await member.send(asked, signal);
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof QuorateError) throw error;
      return null;
    }
  }

  /**
   * Who must be asked for a trace, so that a client finds what it has just sent. In mode AP, a span is at first only on the member
   * that took it, so that is every member. If one of them fails, the others have most of its spans.
   */
  get holders(): readonly Pick<Cell, 'name' | 'request'>[] {
    const ready = this.members.filter(({ isKnown, isReady }) => isKnown && isReady);
    if (!ready.some(({ status }) => status?.mode === 'ap')) return [this];
    return ready.map((member) => ({
      name: `${this.name}/${member.status?.id}`,
      request: async (asked) => {
        const answer = await this.#ask(member, asked);
        return answer === null || hasFailed(answer) ? this.request(asked) : answer;
      },
    }));
  }

  /** Opens a WebSocket to a member: see `Member.openSocket`. Rejects with `unavailable` if none answers. */
  async openSocket(asked: MemberRequest): Promise<SocketAnswer> {
    for (let tried: Member | null = null, tries = 0; tries < 2; tries += 1) {
      const member = this.#choose('read', tried);
      if (member === null) break;
      const answer = await member.openSocket(asked).catch((error: unknown) => {
        if (error instanceof QuorateError) throw error;
        return null;
      });
      if (answer !== null) return answer;
      tried = member;
    }
    throw this.#unavailable();
  }

  async close(): Promise<void> {
    await Promise.all([...this.#members.values()].map((member) => member.close()));
  }

  /** The less busy of two members that are drawn at random. If none can do it, it may be any: one of them may have recovered. */
  #choose(kind: CellRequest['kind'], tried: Member | null): Member | null {
    const left = this.members.filter((member) => member !== tried);
    const able = left.filter((member) => (kind === 'export' ? member.takesSpans : member.isReady));
    // One that was not ready a moment ago has a better chance than one that is unreachable.
    const reachable = left.filter(({ isOut }) => !isOut);
    const among = [able, reachable].find(({ length }) => length > 0) ?? left;
    const draw = (): Member | undefined => among[this.#options.random.below(Math.max(1, among.length))];
    const [one, other] = [draw(), draw()];
    if (one === undefined || other === undefined) return null;
    return other.inFlight < one.inFlight ? other : one;
  }

  #add(url: string): void {
    const member = new Member(url, {
      ...this.#options,
      isConfigured: this.#options.urls.includes(url),
      hasOther: (asking) => this.members.some((other) => other !== asking && !other.isOut),
      onStatus: (one) => {
        this.#follow(one);
        this.#updateKeepRules();
      },
    });
    this.#members.set(url, member);
    member.look();
  }

  /** Members come and go: a member that is ready knows which there are. */
  #follow({ status }: Member): void {
    if (status?.ready !== true) return;
    const urls = new Set(status.members.flatMap(({ http }) => (http === null ? [] : [http])));
    for (const url of urls) if (!this.#members.has(url)) this.#add(url);
    for (const [url, member] of this.#members) {
      if (urls.has(url) || this.#options.urls.includes(url)) continue;
      this.#members.delete(url);
      void member.close();
    }
  }

  /** Keeps the previous value if no member knows the rules, for example while all of them restart. */
  #updateKeepRules(): void {
    const reports = this.members.flatMap(({ status }) => {
      const rules = status?.archive?.settings?.keep;
      if (rules !== undefined) return [rules.some(({ service }) => service !== '*')];
      // A node without --archive does not know the rules of an archive that other members write.
      return status?.ready === true && status.archive?.holdsBack !== true ? [false] : [];
    });
    if (reports.length > 0) this.#mayKeepByService = reports.includes(true);
  }

  #unavailable(): QuorateError {
    return new QuorateError(
      'unavailable',
      'no member of the cluster answers this gateway in time: check that the members run, and the addresses that the gateway has',
    );
  }
}
