/**
 * The gateway's client for one cluster member. Tracks the member's load and health.
 *
 * The gateway probes each member every few seconds, and immediately when a request fails or stalls. Only probes decide
 * health, so one broken connection does not mark a member as down, and client requests are never used as probes. A
 * member that fails a probe is down, and is probed again with exponential backoff from 1 s. A member that reports a
 * lost quorum is not down, because it is working correctly. A member that passes its probes but fails requests is
 * tracked by circuit breakers. A member that runs an unsupported release gets no requests, because it could misread them.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { LookupFunction } from 'node:net';
import type { Duplex, Readable } from 'node:stream';
import { Pool } from 'undici';
import { Backoff } from '../platform/backoff.ts';
import { busyHeader } from '../api/http/error-responses.ts';
import { uploadProgressHeaders } from '../api/http/upload-progress.ts';
import { gatewayHeader, gatewayRevision } from '../api/auth/authorizer.ts';
import { cellQueryHeader, isLongQueryUrl } from '../api/query/cell-stream.ts';
import { toError, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import { parseKnownFromMs, routingHeader, type RoutingHistory } from '../common/routing-history.ts';
import type { Clock } from '../platform/clock.ts';
import type { ConflictSetting } from '../common/safety-policy.ts';
import type { ApiResponse } from '../api/v1/client-types.ts';
import { oldestSupportedVersion, versionCheckPath } from '../common/version.ts';
import { CircuitBreaker } from './circuit-breaker.ts';

/** The credentials and TLS settings for connecting to a member. */
export interface MemberCredentials {
  readonly token: string | null;
  /** The trusted certificate authorities, or null for the default ones. */
  readonly ca: string | readonly string[] | null;
  readonly certificate: { readonly cert: string; readonly key: string } | null;
}

export interface MemberOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeCredentials: MemberCredentials;
  /** Resolves host names. Defaults to the system's resolver. */
  readonly lookup?: LookupFunction;
  /** True if the operator configured this address. A discovered address may be reachable only within the cluster. */
  readonly isConfigured: boolean;
  /** Whether another member is up, and could take over the requests that are waiting for this one. */
  readonly hasHealthyPeer: (member: Member) => boolean;
  /** Receives the layouts that the member reports. */
  readonly routingHistory?: RoutingHistory;
  /** Called after each successful probe. */
  readonly onStatus: (member: Member) => void;
}

/**
 * The fields of a member's status that the gateway uses. A node that lacks authentication reports no policy conflict:
 * it rejects the probe, and counts as down.
 */
export interface MemberStatus
  extends
    Pick<ApiResponse<'getClusterStatus'>, 'id' | 'clusterId' | 'mode' | 'role' | 'ready' | 'members'>,
    Partial<
      Pick<
        ApiResponse<'getClusterStatus'>,
        'policy' | 'alertRules' | 'archive' | 'retention' | 'modeEpoch' | 'configurationIndex' | 'commitIndex'
      >
    > {
  readonly disk: ApiResponse<'getClusterStatus'>['disk'] | null;
}

export interface MemberRequest {
  readonly method: string;
  /** Includes the query string, for example `/api/v1/traces?q=error`. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string | string[]>>;
  readonly body: Uint8Array | null;
  /** Called whenever the member reports that the body is still arriving. */
  readonly onProgress?: () => void;
}

/** A response whose headers have arrived. The caller must consume or destroy the body. */
export interface MemberResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readable;
  /** Empty until the body has ended. */
  readonly trailers?: Readonly<Record<string, string>>;
}

export interface SocketResponse extends Omit<MemberResponse, 'body'> {
  readonly socket: Duplex | null;
  readonly body: readonly Buffer[];
}

const statusPath = '/api/v1/cluster';
const upgradeAdvice = `upgrade all nodes to ${oldestSupportedVersion} or later before the gateway (see \`quorate docs upgrade\`)`;
export const unsupportedReleaseMessage = `a node runs a release before ${oldestSupportedVersion}, which this gateway does not support: ${upgradeAdvice}`;

/**
 * Separate connection pools for ordinary requests, long-lived streams and health probes, so that none of them can block
 * the others.
 */
type Pools = Readonly<Record<'requests' | 'streams' | 'probes', Pool>>;

export class Member {
  readonly url: string;
  /** The latest status. Null before the first probe, or if the gateway is not authorized to read it. */
  status: MemberStatus | null = null;
  /** Unlike `status`, this is kept if the member starts to reject the gateway's token. */
  lastClusterId: string | null = null;
  /** The mode in the member's latest probe or response, or null if it has reported none. */
  mode: string | null = null;
  /** The time from which this gateway knows the member's routing history. */
  routingKnownFromMs = Infinity;
  /** Number of requests whose response has not finished. */
  inFlightCount = 0;
  /** Why the other members' view of the cluster excludes this member (cluster-view.ts), or null if it does not. */
  outdatedReason: string | null = null;
  /** A member with a stalled disk can fail one kind of request, and still serve the other. */
  readonly breakers: Readonly<Record<'export' | 'read', CircuitBreaker>>;
  readonly #options: MemberOptions;
  #pools: Pools;
  /** Number of open event streams and WebSockets. */
  #streamCount = 0;
  /** Whether a probe has ever succeeded. A discovered address may be reachable only within the cluster. */
  #hasResponded = false;
  #isDown = false;
  /** Whether the member runs a supported release. `unknown` until a probe has succeeded. */
  #support: 'unknown' | 'supported' | 'too-old' = 'unknown';
  #lastProbe = Promise.resolve();
  readonly #probeBackoff = new Backoff(limits.memberBackoffMsMin, limits.memberBackoffMsMax);
  #lastProbeAtMs = -Infinity;
  /** Whether the member has reported the progress of an upload since the current probe started. */
  #hasReportedProgress = false;
  #isProbing = false;
  #isClosed = false;
  #cancelProbeTimer: () => void = () => undefined;

  constructor(url: string, options: MemberOptions) {
    this.url = url;
    this.#options = options;
    this.#pools = this.#createPools();
    const createBreaker = (kind: string): CircuitBreaker =>
      new CircuitBreaker(options.clock, () =>
        options.logger.warn({ member: url, kind }, 'member keeps failing requests; preferring other members'),
      );
    this.breakers = { export: createBreaker('export'), read: createBreaker('read') };
  }

  /** The release that the member runs. Null while `status` is. */
  get version(): string | null {
    return findVersion(this.status);
  }

  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  /** Resolves when the latest probe has finished. */
  get lastProbe(): Promise<void> {
    return this.#lastProbe;
  }

  get isDown(): boolean {
    return this.#isDown;
  }

  /** Whether the member serves lookups, as of the last probe. */
  get isReady(): boolean {
    return (
      !this.#isDown &&
      this.#support !== 'too-old' &&
      this.status?.ready !== false &&
      !this.#hasPolicyConflict('tenants')
    );
  }

  #hasPolicyConflict(setting: ConflictSetting): boolean {
    const { status } = this;
    return (
      status?.policy?.conflicts.some(({ node, settings }) => node === status.id && settings.includes(setting)) === true
    );
  }

  /** Whether the cluster writes an archive that this member cannot read, because it runs without `--archive`. */
  get lacksArchive(): boolean {
    return this.status?.archive?.holdsBack === true && this.status.archive.settings === null;
  }

  /** A member with a full disk or weakened redaction accepts no spans, but still serves lookups. */
  get canAcceptSpans(): boolean {
    return this.isReady && (this.status?.disk?.level ?? 'ample') === 'ample' && !this.#hasPolicyConflict('redaction');
  }

  /**
   * Resolves when the response headers arrive. Rejects if there is no response, including when the member is marked as
   * down in the meantime.
   */
  async send(request: MemberRequest, signal: AbortSignal | null): Promise<MemberResponse> {
    const { method, path, headers, body, onProgress } = request;
    if (!this.#hasResponded || this.#support === 'too-old') await this.#requireSupportedRelease();
    const release = isStreaming(request) ? this.#acquireStreamSlot() : () => undefined;
    const cancelTimer = this.#options.clock.after(limits.memberSilenceMs, () => this.probeSoon());
    this.inFlightCount += 1;
    try {
      const pool = isStreaming(request) ? this.#pools.streams : this.#pools.requests;
      const pendingResponse = pool.request({
        method,
        path,
        headers: { ...headers, [gatewayHeader]: gatewayRevision, ...(onProgress && uploadProgressHeaders) },
        body,
        signal,
        onInfo: () => {
          this.#hasReportedProgress = true;
          onProgress?.();
        },
      });
      const response = await raceWithAbort(pendingResponse, signal);
      response.body.once('close', () => {
        this.inFlightCount -= 1;
        release();
      });
      // Without a handler, an error on an unread body would crash the process. A reader of the body still receives the
      // error.
      response.body.on('error', () => undefined);
      this.mode = response.headers['quorate-mode']?.toString() ?? this.mode;
      // The cluster has switched modes, and the new status may show that other members have missed the switch.
      if (this.status !== null && this.status.mode !== this.mode) this.probeSoon();
      if (this.status === null) this.#mergeRoutingHistory(response.headers);
      if (response.statusCode === 503 && response.headers[busyHeader] === undefined) this.probeSoon();
      // This member is marked as down but has responded; it was picked because all members are down. Probe it now, or
      // requests would keep going to the members that are really down until its backoff ends.
      else if (this.#isDown && response.statusCode < 500) this.probe();
      return {
        status: response.statusCode,
        headers: response.headers,
        body: response.body,
        trailers: response.trailers,
      };
    } catch (error) {
      this.inFlightCount -= 1;
      release();
      if (signal?.aborted !== true) this.probeSoon();
      throw error;
    } finally {
      cancelTimer();
    }
  }

  get isTooOld(): boolean {
    return this.#support === 'too-old';
  }

  /** Rejects unless a probe shows that the member runs a supported release. Exporters retry, and so keep their spans. */
  async #requireSupportedRelease(): Promise<void> {
    if (!this.#hasResponded) {
      this.probe();
      await this.#lastProbe;
    }
    if (!this.#hasResponded) throw new Error('the member has not responded to a health probe');
    if (this.#support !== 'too-old') return;
    throw new QuorateError('unavailable', unsupportedReleaseMessage);
  }

  /** Returns a function that releases the slot. Throws `overloaded` if there are too many streams. */
  #acquireStreamSlot(): () => void {
    if (this.#streamCount >= limits.memberStreamsMax)
      throw new QuorateError(
        'overloaded',
        'too many streams and long queries are open on this gateway: retry later, or connect directly to a node',
      );
    this.#streamCount += 1;
    return () => (this.#streamCount -= 1);
  }

  /** Resolves with `socket: null` if the member declines the upgrade, for example because the query is invalid. */
  async openWebSocket({ path, headers }: MemberRequest): Promise<SocketResponse> {
    if (!this.#hasResponded || this.#support === 'too-old') await this.#requireSupportedRelease();
    const { promise, resolve, reject } = Promise.withResolvers<SocketResponse>();
    const release = this.#acquireStreamSlot();
    let statusAndHeaders = { status: 0, headers: {} };
    const body: Buffer[] = [];
    let bodyBytes = 0;
    this.#pools.streams.dispatch(
      { method: 'GET', path, headers: { ...headers, [gatewayHeader]: gatewayRevision }, upgrade: 'websocket' },
      {
        onRequestStart: () => undefined,
        onRequestUpgrade: (_, status, responseHeaders, socket) => {
          socket.once('close', release);
          resolve({ status, headers: responseHeaders, socket, body });
        },
        onResponseStart: (_, status, responseHeaders) => void (statusAndHeaders = { status, headers: responseHeaders }),
        onResponseData: (controller, chunk) => {
          bodyBytes += chunk.length;
          if (bodyBytes > limits.upgradeRejectionBytesMax)
            controller.abort(new Error('invalid response to the WebSocket handshake'));
          else body.push(chunk);
        },
        onResponseEnd: () => {
          release();
          resolve({ ...statusAndHeaders, socket: null, body });
        },
        onResponseError: (_, error) => {
          release();
          this.probeSoon();
          reject(error);
        },
      },
    );
    return promise;
  }

  /** Probes the member as soon as the minimum interval between probes allows. */
  probeSoon(): void {
    if (this.#isDown) return;
    const elapsedMs = this.#options.clock.monotonicMs() - this.#lastProbeAtMs;
    if (elapsedMs >= limits.memberProbeMsMin) this.probe();
    else this.#scheduleProbe(limits.memberProbeMsMin - elapsedMs);
  }

  /** Probes the member now, and then periodically until `close`. */
  probe(): void {
    if (this.#isProbing || this.#isClosed) return;
    this.#isProbing = true;
    this.#hasReportedProgress = false;
    this.#lastProbeAtMs = this.#options.clock.monotonicMs();
    this.#lastProbe = this.#runProbe().then((delayMs) => {
      this.#isProbing = false;
      this.#scheduleProbe(delayMs);
    });
  }

  #scheduleProbe(delayMs: number): void {
    this.#cancelProbeTimer();
    if (!this.#isClosed) this.#cancelProbeTimer = this.#options.clock.after(delayMs, () => this.probe());
  }

  /** Runs one probe. Resolves with the delay until the next. */
  async #runProbe(): Promise<number> {
    const { nodeCredentials, clock, logger, onStatus } = this.#options;
    const controller = new AbortController();
    const cancelTimer = clock.after(limits.memberAnswerMs, () => controller.abort(new Error('health probe timed out')));
    const authorization = nodeCredentials.token === null ? {} : { authorization: `Bearer ${nodeCredentials.token}` };
    try {
      const { statusCode, headers, body } = await this.#pools.probes.request({
        method: 'GET',
        path: statusPath,
        headers: { ...authorization, [gatewayHeader]: gatewayRevision, [routingHeader]: '1' },
        signal: controller.signal,
      });
      const text = await body.text();
      const isDenied = statusCode === 401 || statusCode === 403;
      if (statusCode !== 200 && !isDenied) throw new Error(`GET ${statusPath} returned status ${statusCode}`);
      const status = isDenied ? null : (JSON.parse(text) as MemberStatus);
      const isSupported = await this.#checkRelease(status, controller.signal);
      if (!isSupported && this.#support !== 'too-old')
        logger.error(
          { member: this.url, fix: upgradeAdvice },
          'member runs an unsupported release; sending it no requests',
        );
      if (this.#isDown) logger.info({ member: this.url }, 'member is reachable again');
      if (isDenied && (!this.#hasResponded || this.status !== null))
        logger.warn(
          { member: this.url },
          'member rejected the status request, so health checks and member discovery are limited: set --token-file to a token with the read role',
        );
      const wasReady = this.isReady;
      this.#isDown = false;
      this.#hasResponded = true;
      this.#support = isSupported ? 'supported' : 'too-old';
      this.#probeBackoff.reset();
      this.status = status;
      if (this.status !== null) this.lastClusterId = this.status.clusterId;
      this.mode = this.status?.mode ?? this.mode;
      // The earlier failures had a known cause, such as a lost quorum, which has ended.
      if (!wasReady && this.isReady) for (const breaker of Object.values(this.breakers)) breaker.close();
      this.#mergeRoutingHistory(headers);
      // A closed cell must not discover members, because nothing would close them.
      if (!this.#isClosed) onStatus(this);
      return limits.memberProbeMs;
    } catch (error) {
      // Fail the pending requests now, so that they are retried on another member. If this is the only member, it may
      // just be busy, so wait for a second failed probe. If an upload is progressing, the probe was only queued behind it.
      if (!this.#hasReportedProgress && (this.#isDown || this.#options.hasHealthyPeer(this)))
        this.#resetPools(toError(error));
      if (!this.#isDown) this.#markDown(toError(error));
      return this.#probeBackoff.nextDelayMs();
    } finally {
      cancelTimer();
    }
  }

  /** Resolves with whether the member runs a supported release. `status` is null if the member rejected the probe. */
  async #checkRelease(status: MemberStatus | null, signal: AbortSignal): Promise<boolean> {
    const version = findVersion(status);
    if (version !== null) return version.localeCompare(oldestSupportedVersion, 'en', { numeric: true }) >= 0;
    // A downgrade needs a restart, so a member that has stayed up is not checked again.
    if (this.#support === 'supported' && !this.#isDown) return true;
    const { statusCode, body } = await this.#pools.probes.request({ method: 'GET', path: versionCheckPath, signal });
    await body.dump();
    return statusCode !== 404;
  }

  #mergeRoutingHistory(headers: IncomingHttpHeaders): void {
    const formatted = String(headers[routingHeader] ?? '');
    this.#options.routingHistory?.merge(formatted);
    this.routingKnownFromMs = Math.min(this.routingKnownFromMs, parseKnownFromMs(formatted));
  }

  #markDown(error: Error): void {
    if (this.#isClosed) return;
    this.#isDown = true;
    const reason = 'code' in error ? String(error.code) : error.message;
    if (this.#hasResponded || this.#options.isConfigured)
      this.#options.logger.warn(
        { member: this.url, reason },
        'member is unreachable; routing requests to other members',
      );
  }

  #resetPools(error: Error): void {
    if (this.#isClosed) return;
    for (const pool of Object.values(this.#pools)) void pool.destroy(error);
    this.#pools = this.#createPools();
  }

  #createPools(): Pools {
    const { lookup, nodeCredentials } = this.#options;
    const { ca, certificate } = nodeCredentials;
    const connectOptions = {
      timeout: limits.memberAnswerMs,
      ...(ca === null ? {} : { ca: [ca].flat() }),
      ...certificate,
      ...(lookup && { lookup }),
    };
    // Disable undici's timeouts, because the gateway enforces its own. The pool sizes limit concurrent requests only
    // with HTTP/1.1.
    const createPool = (connections: number): Pool =>
      new Pool(this.url, { connections, allowH2: false, headersTimeout: 0, bodyTimeout: 0, connect: connectOptions });
    return {
      requests: createPool(limits.memberConnectionsMax),
      streams: createPool(limits.memberStreamsMax),
      probes: createPool(1),
    };
  }

  /** Stops probing, and closes the connections once the requests in progress have finished. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelProbeTimer();
    await Promise.all(Object.values(this.#pools).map((pool) => pool.close()));
  }
}

/** Whether a request can take minutes, and so must not occupy a connection that exports and lookups need. */
const isStreaming = ({ method, path, headers }: MemberRequest): boolean =>
  cellQueryHeader in headers ||
  isLongQueryUrl(path) ||
  (method === 'GET' &&
    (/^\/api\/v1\/(?:events|tail)\b/.test(path) || String(headers['accept']).includes('text/event-stream')));

/** Rejects as soon as `signal` is aborted, which undici does not do while a request is waiting for a connection. */
async function raceWithAbort<Result extends { readonly body: Readable }>(
  pendingResponse: Promise<Result>,
  signal: AbortSignal | null,
): Promise<Result> {
  if (signal === null) return pendingResponse;
  const aborted = Promise.withResolvers<never>();
  const abort = (): void => {
    aborted.reject(signal.reason);
    pendingResponse.then(({ body }) => body.on('error', () => undefined).destroy()).catch(() => undefined);
  };
  if (signal.aborted) abort();
  signal.addEventListener('abort', abort, { once: true });
  try {
    return await Promise.race([pendingResponse, aborted.promise]);
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

const findVersion = (status: MemberStatus | null): string | null =>
  status?.members.find(({ id }) => id === status.id)?.version ?? null;
