/**
 * Decides what a web page in a browser may do with this node (`--cors-origins`). A page without permission can read no
 * answers and send no exports: its browser asks first (CORS). Browsers do not ask before a POST without a body, so this
 * node itself refuses pages that try to change the cluster. Programs other than browsers do not send these headers, and
 * are not restricted.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import { errorBody } from './error-responses.ts';
import type { ApiOptions } from '../api-options.ts';
import { wantsSocket } from './web-sockets.ts';

/** In `--cors-origins`: pages of every origin may export and read. This does not allow them to change the cluster. */
const anyOrigin = '*';
/** Headers of answers that pages may read, in addition to the few that browsers always allow. */
const exposedHeaders = [
  'link',
  'quorate-applied-index',
  'quorate-consistency',
  'quorate-ignored-parameters',
  'quorate-mode',
  'quorate-node',
  'quorate-partial',
  'quorate-unsettled',
  'retry-after',
].join(', ');
/** Seconds for which a browser may remember the permission. Chrome remembers it for at most two hours. */
const preflightSeconds = '7200';

export class WebPages {
  readonly #origins: ReadonlySet<string>;
  readonly #warnings: ApiOptions['warnings'];

  constructor({ corsOrigins, warnings }: Pick<ApiOptions, 'corsOrigins' | 'warnings'>) {
    this.#origins = new Set(corsOrigins);
    this.#warnings = warnings;
  }

  /**
   * Sets the headers that let an allowed page read the answer. Returns true when this was the whole answer, because the
   * browser only asked for permission.
   */
  applyCors(request: IncomingMessage, response: ServerResponse): boolean {
    const { method, url = '', headers } = request;
    const { origin } = headers;
    if (this.#origins.size > 0) response.setHeader('vary', 'origin');
    if (origin === undefined) return false;
    const isNamed = this.#origins.has(origin);
    const isAllowed = isNamed || this.#origins.has(anyOrigin);
    if (isAllowed) {
      response.setHeader('access-control-allow-origin', origin);
      response.setHeader('access-control-expose-headers', exposedHeaders);
      // Exports allow cookies, because exporters use sendBeacon, which always sends them. Lookups allow them to named
      // origins only: another page could use the visitor's cookies for a proxy to read traces.
      if (isNamed || url.startsWith('/v1/')) response.setHeader('access-control-allow-credentials', 'true');
    }
    if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return false;
    if (isAllowed) {
      response.writeHead(204, {
        'access-control-allow-methods': 'GET, POST, DELETE',
        'access-control-allow-headers': headers['access-control-request-headers'] ?? '',
        'access-control-max-age': preflightSeconds,
      });
      response.end();
    } else {
      const error = this.#refusal(request, 'use this node');
      response.writeHead(errorCodes[error.code].http, { 'content-type': 'application/json' });
      response.end(JSON.stringify(errorBody(error)));
    }
    return true;
  }

  /**
   * Throws `foreign-page` when a page tries to change something. This node's own page and named origins may. Browsers do not ask
   * before they open a WebSocket, so a page needs the permission to read for that here, too.
   */
  guard({ method, raw, routeOptions }: FastifyRequest): void {
    if (wantsSocket(raw) && !this.#origins.has(anyOrigin)) return this.#refuseForeign(raw, 'read from this node');
    const changes = method !== 'GET' && method !== 'HEAD' && method !== 'OPTIONS';
    if (changes && routeOptions.url?.startsWith('/v1/') !== true) this.#refuseForeign(raw, 'change this cluster');
  }

  #refuseForeign(request: IncomingMessage, what: string): void {
    const { headers } = request;
    const { origin, host } = headers;
    const site = headers['sec-fetch-site'];
    if (origin === undefined && (site === undefined || site === 'same-origin' || site === 'none')) return;
    if (origin !== undefined && (this.#origins.has(origin) || isOwnPage({ origin, host, site }))) return;
    throw this.#refusal(request, what);
  }

  #refusal({ socket, headers }: IncomingMessage, what: string): QuorateError {
    const { origin = 'null' } = headers;
    // Browsers send `null` for example for a page opened from a file. `--cors-origins` cannot name such a page.
    const [page, advice] =
      origin === 'null'
        ? [
            'without an address',
            'open it from a web server, not from a file, and start the nodes with --cors-origins and the address of that server',
          ]
        : [`of ${origin}`, `start the nodes with --cors-origins ${origin}`];
    const message = `a web page ${page} tried to ${what}, which does not allow it. If you trust the page, ${advice}`;
    this.#warnings.warn(socket.remoteAddress ?? '', message.slice(0, 500));
    return new QuorateError('foreign-page', message.slice(0, 500));
  }
}

interface Page {
  readonly origin: string;
  readonly host: string | undefined;
  readonly site: string | string[] | undefined;
}

/**
 * Whether a page came from the address that it now sends requests to. An attacker may point his own host name to this
 * node (DNS rebinding). So only safe names count: those with a certificate (HTTPS), `localhost` and IP addresses.
 */
function isOwnPage({ origin, host, site }: Page): boolean {
  if (!URL.canParse(origin)) return false;
  const page = new URL(origin);
  // Over plain HTTP browsers do not send Sec-Fetch-Site, so Host is compared. Over HTTPS a proxy may have changed Host.
  const isSame = site === undefined ? page.host === host?.toLowerCase() : site === 'same-origin';
  const name = page.hostname.replace(/^\[(.*)\]$/, '$1');
  return isSame && (page.protocol === 'https:' || name === 'localhost' || isIP(name) > 0);
}
