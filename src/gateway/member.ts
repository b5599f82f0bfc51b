/**
 * One member of a cluster as the gateway sees it: how busy it is, and whether requests should go there.
 *
 * The gateway asks each member every few seconds how it is, and at once when a request failed or got no answer. Only this
 * question decides, so one broken connection takes no member out, and no request of a client is an experiment. A member that
 * does not answer it is out, and is asked again after 1 s, 2 s, and so on. A member that says that there is no quorum is not
 * out: it does what it should.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import { Pool } from 'undici';
import { Backoff } from '../platform/backoff.ts';
import { busyHeader } from '../api/http/error-responses.ts';
import { gatewayHeader } from '../api/auth/authorizer.ts';
import { toError, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { Clock } from '../platform/clock.ts';

/** How the gateway gets into a member. */
export interface MemberAccess {
  readonly token: string | null;
  /** The authority that it trusts; null: those that everybody trusts. */
  readonly ca: string | readonly string[] | null;
  readonly certificate: { readonly cert: string; readonly key: string } | null;
}

export interface MemberOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly access: MemberAccess;
  /** The operator has named it. Other members may name addresses at which only they reach one another. */
  readonly isConfigured: boolean;
  /** Whether another member answers, and could take over what waits for this one. */
  readonly hasOther: (member: Member) => boolean;
  /** Called each time the member has said how it is. */
  readonly onStatus: (member: Member) => void;
}

/** What a member says about itself and its cluster (`GET /api/v1/cluster`). */
interface MemberStatus {
  readonly id: string;
  readonly mode: string;
  readonly role: string;
  readonly ready: boolean;
  readonly disk: { readonly level: string } | null;
  readonly members: readonly { readonly id: string; readonly http: string | null }[];
  /** Absent before 0.5.0. Null without an archive, and while the node has not joined its cluster. */
  readonly archive?: {
    readonly holdsBack: boolean;
    /** Null if this node runs without --archive. */
    readonly settings: { readonly keep: readonly { readonly service: string }[] } | null;
  } | null;
}

export interface MemberRequest {
  readonly method: string;
  /** With the query, for example `/api/v1/traces?q=error`. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string | string[]>>;
  readonly body: Uint8Array | null;
}

/** An answer that has begun. Its reader must read the whole body, or destroy it. */
export interface MemberAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readable;
}

export interface SocketAnswer extends Omit<MemberAnswer, 'body'> {
  readonly socket: Duplex | null;
  readonly body: readonly Buffer[];
}

const statusPath = '/api/v1/cluster';

/**
 * Connections to a member: for requests, for answers without an end (`streams`), and for the question how the member is
 * (`looks`). None of them waits for the others.
 */
type Pools = Readonly<Record<'requests' | 'streams' | 'looks', Pool>>;

export class Member {
  readonly url: string;
  /** What it said last; null: nothing yet, or this gateway may not ask. */
  status: MemberStatus | null = null;
  /** Requests whose answer has not ended. */
  inFlight = 0;
  readonly #options: MemberOptions;
  #pools: Pools;
  /** Answers without an end, and WebSockets. */
  #streams = 0;
  /** Whether it has ever answered. A member may name addresses at which only other members reach it. */
  #isKnown = false;
  #isOut = false;
  readonly #probeBackoff = new Backoff(limits.memberOutMsMin, limits.memberOutMsMax);
  #lookedMs = -Infinity;
  #isLooking = false;
  #isClosed = false;
  #cancelLook: () => void = () => undefined;

  constructor(url: string, options: MemberOptions) {
    this.url = url;
    this.#options = options;
    this.#pools = this.#connect();
  }

  get isKnown(): boolean {
    return this.#isKnown;
  }

  get isOut(): boolean {
    return this.#isOut;
  }

  /** Whether it answers lookups, as far as the gateway knows. */
  get isReady(): boolean {
    return !this.#isOut && this.status?.ready !== false;
  }

  /** Whether it takes spans. A member with a full disk still answers lookups. */
  get takesSpans(): boolean {
    return this.isReady && (this.status?.disk?.level ?? 'ample') === 'ample';
  }

  /** Resolves when the answer begins. Rejects when there is none, also because the member has gone out. */
  async send(asked: MemberRequest, signal: AbortSignal | null): Promise<MemberAnswer> {
    const { method, path, headers, body } = asked;
    const leave = isEndless(asked) ? this.#enterStream() : () => undefined;
    const cancel = this.#options.clock.after(limits.memberSilenceMs, () => this.lookSoon());
    this.inFlight += 1;
    try {
      const pool = isEndless(asked) ? this.#pools.streams : this.#pools.requests;
      const answering = pool.request({ method, path, headers: { ...headers, [gatewayHeader]: '1' }, body, signal });
      const answer = await orAborted(answering, signal);
      answer.body.once('close', () => {
        this.inFlight -= 1;
        leave();
      });
      // Without a handler, an error of a body that nobody reads would end the process. A reader of the body gets the error as well.
      answer.body.on('error', () => undefined);
      if (answer.statusCode === 503 && answer.headers[busyHeader] === undefined) this.lookSoon();
      // It was asked because all members are out. Until its backoff ends, requests would also keep going to those that are still down.
      else if (this.#isOut && answer.statusCode < 500) this.look();
      return { status: answer.statusCode, headers: answer.headers, body: answer.body };
    } catch (error) {
      this.inFlight -= 1;
      leave();
      if (signal?.aborted !== true) this.lookSoon();
      throw error;
    } finally {
      cancel();
    }
  }

  /** Returns what ends the stream. Throws `overloaded`. */
  #enterStream(): () => void {
    if (this.#streams >= limits.memberStreamsMax)
      throw new QuorateError(
        'overloaded',
        'too many clients of this gateway read events or follow traces: try again later, or ask a node',
      );
    this.#streams += 1;
    return () => (this.#streams -= 1);
  }

  /** Opens a WebSocket. Resolves with `socket: null` if the member gives another answer, for example because of a wrong query. */
  async openSocket({ path, headers }: MemberRequest): Promise<SocketAnswer> {
    const { promise, resolve, reject } = Promise.withResolvers<SocketAnswer>();
    const leave = this.#enterStream();
    let begun = { status: 0, headers: {} };
    const body: Buffer[] = [];
    let bytes = 0;
    this.#pools.streams.dispatch(
      { method: 'GET', path, headers: { ...headers, [gatewayHeader]: '1' }, upgrade: 'websocket' },
      {
        onRequestStart: () => undefined,
        onRequestUpgrade: (_, status, answered, socket) => {
          socket.once('close', leave);
          resolve({ status, headers: answered, socket, body });
        },
        onResponseStart: (_, status, answered) => void (begun = { status, headers: answered }),
        onResponseData: (controller, chunk) => {
          bytes += chunk.length;
          if (bytes > limits.socketRefusalBytesMax) controller.abort(new Error('this is no answer to a WebSocket'));
          else body.push(chunk);
        },
        onResponseEnd: () => {
          leave();
          resolve({ ...begun, socket: null, body });
        },
        onResponseError: (_, error) => {
          leave();
          this.lookSoon();
          reject(error);
        },
      },
    );
    return promise;
  }

  /** Asks the member how it is, unless it was asked a moment ago. Then it is asked in a moment. */
  lookSoon(): void {
    if (this.#isOut) return;
    const sinceMs = this.#options.clock.monotonicMs() - this.#lookedMs;
    if (sinceMs >= limits.memberLookMsMin) this.look();
    else this.#lookAfter(limits.memberLookMsMin - sinceMs);
  }

  /** Asks the member how it is, and goes on asking until `close`. */
  look(): void {
    if (this.#isLooking || this.#isClosed) return;
    this.#isLooking = true;
    this.#lookedMs = this.#options.clock.monotonicMs();
    void this.#ask().then((nextMs) => {
      this.#isLooking = false;
      this.#lookAfter(nextMs);
    });
  }

  #lookAfter(ms: number): void {
    this.#cancelLook();
    if (!this.#isClosed) this.#cancelLook = this.#options.clock.after(ms, () => this.look());
  }

  /** Resolves with the time until the next question. */
  async #ask(): Promise<number> {
    const { access, clock, logger, onStatus } = this.#options;
    const control = new AbortController();
    const cancel = clock.after(limits.memberAnswerMs, () => control.abort(new Error('no answer in time')));
    const authorization = access.token === null ? {} : { authorization: `Bearer ${access.token}` };
    try {
      const { statusCode, body } = await this.#pools.looks.request({
        method: 'GET',
        path: statusPath,
        headers: { ...authorization, [gatewayHeader]: '1' },
        signal: control.signal,
      });
      const text = await body.text();
      const isRefused = statusCode === 401 || statusCode === 403;
      if (statusCode !== 200 && !isRefused) throw new Error(`it answered ${statusCode} to GET ${statusPath}`);
      if (this.#isOut) logger.info({ member: this.url }, 'a member answers again, and gets requests');
      if (isRefused && !this.#isKnown)
        logger.warn(
          { member: this.url },
          'a member does not tell this gateway how it is, nor which other members there are: give --token-file with a token that has the role read',
        );
      this.#isOut = false;
      this.#isKnown = true;
      this.#probeBackoff.reset();
      this.status = isRefused ? null : (JSON.parse(text) as MemberStatus);
      onStatus(this);
      return limits.memberLookMs;
    } catch (error) {
      // Requests that wait for the member fail now, and go to another one. The only one may just be busy, and gets a second chance.
      if (this.#isOut || this.#options.hasOther(this)) this.#disconnect(toError(error));
      if (!this.#isOut) this.#takeOut(toError(error));
      return this.#probeBackoff.next();
    } finally {
      cancel();
    }
  }

  #takeOut(error: Error): void {
    if (this.#isClosed) return;
    this.#isOut = true;
    const reason = 'code' in error ? String(error.code) : error.message;
    if (this.#isKnown || this.#options.isConfigured)
      this.#options.logger.warn(
        { member: this.url, reason },
        'a member does not answer: requests go to the others until it does',
      );
  }

  #disconnect(error: Error): void {
    if (this.#isClosed) return;
    for (const pool of Object.values(this.#pools)) void pool.destroy(error);
    this.#pools = this.#connect();
  }

  #connect(): Pools {
    const { ca, certificate } = this.#options.access;
    const connect = { timeout: limits.memberAnswerMs, ...(ca === null ? {} : { ca: [ca].flat() }), ...certificate };
    // The gateway watches the time itself.
    const poolOf = (connections: number): Pool =>
      new Pool(this.url, { connections, headersTimeout: 0, bodyTimeout: 0, connect });
    return {
      requests: poolOf(limits.memberConnectionsMax),
      streams: poolOf(limits.memberStreamsMax),
      looks: poolOf(1),
    };
  }

  /** Sends it nothing more. Requests in progress end first. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelLook();
    await Promise.all(Object.values(this.#pools).map((pool) => pool.close()));
  }
}

const isEndless = ({ method, path, headers }: MemberRequest): boolean =>
  method === 'GET' &&
  (/^\/api\/v1\/(?:events|tail)\b/.test(path) || String(headers['accept']).includes('text/event-stream'));

/** Rejects once `signal` is aborted. undici does not do that while a request waits for a connection. */
async function orAborted<Answer extends { readonly body: Readable }>(
  answering: Promise<Answer>,
  signal: AbortSignal | null,
): Promise<Answer> {
  if (signal === null) return answering;
  const aborted = Promise.withResolvers<never>();
  const abort = (): void => {
    aborted.reject(signal.reason);
    answering.then(({ body }) => body.on('error', () => undefined).destroy()).catch(() => undefined);
  };
  if (signal.aborted) abort();
  signal.addEventListener('abort', abort, { once: true });
  try {
    return await Promise.race([answering, aborted.promise]);
  } finally {
    signal.removeEventListener('abort', abort);
  }
}
