/**
 * The policy for cross-origin browser requests (`--cors-origins`). CORS keeps a disallowed origin from reading
 * responses and sending exports. Browsers send no preflight for a POST without a body, so the node itself rejects
 * cross-origin requests that would change the cluster (CSRF). Clients other than browsers send neither Origin nor
 * Sec-Fetch-Site, and are restricted only in the Host header (host-policy.ts).
 */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { FastifyRequest } from 'fastify';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import { anonymousName } from '../../config/auth-file.ts';
import { buildErrorBody } from './error-responses.ts';
import type { ApiOptions } from '../api-options.ts';
import { HostPolicy, toHostName } from './host-policy.ts';
import { isWebSocketRequest } from './web-sockets.ts';

/** The wildcard in `--cors-origins`. It lets every origin export and read, but not change the cluster. */
const anyOrigin = '*';
/** Response headers that pages may read, in addition to the CORS-safelisted ones. */
const exposedHeaders = [
  'link',
  'quorate-applied-index',
  'quorate-commit-index',
  'quorate-consistency',
  'quorate-ignored-parameters',
  'quorate-gaps',
  'quorate-mode',
  'quorate-more',
  'quorate-node',
  'quorate-range',
  'quorate-repeated',
  'quorate-routing',
  'quorate-skipped-cells',
  'quorate-step',
  'quorate-time-zone',
  'quorate-unsettled',
  'quorate-warnings',
  'retry-after',
].join(', ');
/** How long a browser may cache a preflight response. Chrome caps it at two hours. */
const preflightMaxAgeSeconds = '7200';

export class OriginPolicy {
  readonly #allowedOrigins: ReadonlySet<string>;
  readonly #hosts: HostPolicy;
  readonly #warnings: ApiOptions['warnings'];

  constructor({ corsOrigins, hostRules, warnings }: Pick<ApiOptions, 'corsOrigins' | 'hostRules' | 'warnings'>) {
    this.#hosts = new HostPolicy(hostRules);
    this.#allowedOrigins = new Set(corsOrigins);
    this.#warnings = warnings;
  }

  /**
   * Sets the CORS headers for an allowed origin. Returns true if the request was a preflight and the response has been
   * sent.
   */
  applyCors(request: IncomingMessage, response: ServerResponse): boolean {
    const { method, url = '', headers } = request;
    const { origin } = headers;
    if (this.#allowedOrigins.size > 0) response.setHeader('vary', 'origin');
    if (origin === undefined) return false;
    const isListed = this.#allowedOrigins.has(origin);
    const isAllowed = isListed || this.#allowedOrigins.has(anyOrigin);
    if (isAllowed) {
      response.setHeader('access-control-allow-origin', origin);
      response.setHeader('access-control-expose-headers', exposedHeaders);
      // Exports allow credentials, because browser exporters use sendBeacon, which always sends cookies. Reads allow
      // them only for listed origins: any other page could read traces with the visitor's cookies for an authenticating
      // proxy.
      if (isListed || url.startsWith('/v1/')) response.setHeader('access-control-allow-credentials', 'true');
    }
    if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return false;
    if (isAllowed) {
      response.writeHead(204, {
        'access-control-allow-methods': 'GET, POST, DELETE',
        'access-control-allow-headers': headers['access-control-request-headers'] ?? '',
        'access-control-max-age': preflightMaxAgeSeconds,
      });
      response.end();
    } else {
      const error = this.#createRejection(request, 'access this node');
      response.writeHead(errorCodes[error.code].http, { 'content-type': 'application/json' });
      response.end(JSON.stringify(buildErrorBody(error)));
    }
    return true;
  }

  /** If this is false, `checkOrigin` rejects the request. */
  isHostAllowed(request: IncomingMessage): boolean {
    return this.#hosts.isAllowed(request);
  }

  /**
   * Throws `foreign-page` for a foreign host name, except on public routes, which load balancers probe under any name.
   * Also throws it if a page attempts a change, unless it comes from this node's own origin or a listed one.
   * WebSocket requests have no preflight, so this method also checks whether their origin may read.
   */
  checkOrigin({ method, raw, routeOptions }: FastifyRequest): void {
    if (routeOptions.config.role !== 'open' && !this.#hosts.isAllowed(raw)) {
      const name = toHostName(raw.headers.host ?? '');
      throw this.#reject(
        raw,
        `this server has no authentication, and does not know the host name ${name}: use localhost, or if the name is that of your proxy, start the server with --allowed-hosts ${name}`,
      );
    }
    if (isWebSocketRequest(raw) && !this.#allowedOrigins.has(anyOrigin))
      return this.#requireTrustedOrigin(raw, 'read from this node');
    if (this.#allowedOrigins.has(anyOrigin) && ['read', 'write'].includes(routeOptions.config.role)) return;
    const isMutation = method !== 'GET' && method !== 'HEAD' && method !== 'OPTIONS';
    if (isMutation && routeOptions.url?.startsWith('/v1/') !== true)
      this.#requireTrustedOrigin(raw, 'modify this cluster');
  }

  /**
   * Call this once the request is authorized. `--cors-origins` lets a page send and read spans, so it throws
   * `foreign-page` if another origin uses an administrative route without an administrator's credentials.
   */
  checkAdministration({ raw, routeOptions, principal }: FastifyRequest): void {
    const { origin } = raw.headers;
    if (origin === undefined || routeOptions.config.role !== 'admin' || principal.name !== anonymousName) return;
    // The web UI at a host name that is not trusted by itself can be listed instead.
    if (this.#isOwnPage(origin, raw.headers) || (this.#allowedOrigins.has(origin) && isSameOrigin(origin, raw.headers)))
      return;
    throw this.#reject(
      raw,
      `a web page from ${origin} is not allowed to modify this cluster or use its administrative routes without credentials: start the nodes with --auth, and send a token with the admin role`,
    );
  }

  /** An attacker can point a host name at this node, so a page over plain HTTP needs a trusted name. */
  #isOwnPage(origin: string, headers: IncomingHttpHeaders): boolean {
    const url = URL.parse(origin);
    return (
      url !== null && isSameOrigin(origin, headers) && (url.protocol === 'https:' || this.#hosts.isTrusted(url.host))
    );
  }

  #requireTrustedOrigin(request: IncomingMessage, action: string): void {
    const { headers } = request;
    const { origin } = headers;
    const fetchSite = headers['sec-fetch-site'];
    if (origin === undefined && (fetchSite === undefined || fetchSite === 'same-origin' || fetchSite === 'none'))
      return;
    if (origin !== undefined && (this.#allowedOrigins.has(origin) || this.#isOwnPage(origin, headers))) return;
    throw this.#createRejection(request, action);
  }

  #createRejection(request: IncomingMessage, action: string): QuorateError {
    const { origin = 'null' } = request.headers;
    // Browsers send `null` for a page opened from a file, for example. `--cors-origins` cannot list such a page.
    const [page, hint] =
      origin === 'null'
        ? ['with a null origin', 'serve it from a web server instead of a file, and add that origin to --cors-origins']
        : [`from ${origin}`, `start the nodes with --cors-origins ${origin}`];
    return this.#reject(request, `a web page ${page} is not allowed to ${action}: if you trust the page, ${hint}`);
  }

  #reject({ socket }: IncomingMessage, message: string): QuorateError {
    this.#warnings.warn(socket.remoteAddress ?? '', message.slice(0, 500));
    return new QuorateError('foreign-page', message.slice(0, 500));
  }
}

/**
 * Returns true if the page was served from the address that it is requesting. Browsers omit Sec-Fetch-Site over plain
 * HTTP, so Host is compared instead. Over HTTPS, a proxy may have rewritten Host.
 */
const isSameOrigin = (origin: string, { host = '', 'sec-fetch-site': fetchSite }: IncomingHttpHeaders): boolean =>
  fetchSite === undefined ? URL.parse(origin)?.host === host.toLowerCase() : fetchSite === 'same-origin';
