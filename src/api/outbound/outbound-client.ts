/**
 * The HTTP client for all requests that a node sends on its own: to Alertmanager, webhooks, `--alert-gateway` and
 * `--self-traces`. URLs and headers may be secrets, so its errors never quote them.
 */
import type { SecureContext } from 'node:tls';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { ConfigError } from '../../config/settings.ts';
import { createOutboundFetch, describeProxy, type Fetch, findRootCause } from '../../platform/real/outbound-fetch.ts';
import { OutboundTls } from '../../platform/real/outbound-tls.ts';
import { readResponseExcerpt } from './response-excerpt.ts';

export interface OutboundRequest {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Makes the request a POST. */
  readonly body?: string | Buffer<ArrayBuffer>;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  /** Off by default, because a redirect could leak the secrets to another host. */
  readonly followsRedirects?: boolean;
}

export class OutboundError extends Error {
  override readonly name = 'OutboundError';
  /** Null if there was no response. */
  readonly status: number | null;
  /** The delay that the server requested with `Retry-After`, or 0. */
  readonly retryAfterMs: number;

  constructor(message: string, status: number | null = null, retryAfterMs = 0) {
    super(message);
    this.status = status;
    this.retryAfterMs = retryAfterMs;
  }
}

interface OutboundClientOptions {
  readonly tls?: Pick<OutboundTls, 'getContext'>;
  /** The source of the proxy variables. The default is the environment of the process. */
  readonly environment?: NodeJS.ProcessEnv;
}

export class OutboundClient {
  readonly #options: OutboundClientOptions;
  #transport: { readonly context: SecureContext | null; readonly fetch: Fetch } | null = null;

  constructor(options: OutboundClientOptions = {}) {
    this.#options = options;
  }

  /** Makes one attempt. Resolves with a 2xx response, whose body the caller must consume, or rejects with `OutboundError`. */
  async send(request: OutboundRequest): Promise<Response> {
    const { url, headers, body, timeoutMs, signal, followsRedirects = false } = request;
    const proxy = describeProxy(url, this.#options.environment);
    const server = proxy === null ? 'the server' : `the server or ${proxy}`;
    const outboundFetch = await this.#getFetch();
    const response = await outboundFetch(url, {
      headers,
      ...(body !== undefined && { method: 'POST', body }),
      redirect: followsRedirects ? 'follow' : 'manual',
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal === undefined ? [] : [signal])]),
    }).catch((error: unknown) => {
      throw new OutboundError(
        toError(error).name === 'TimeoutError'
          ? `${server} did not respond within ${timeoutMs / 1_000}s`
          : `${server} is unreachable (${describeConnectionError(error)})`,
      );
    });
    if (response.ok) return response;
    const { status } = response;
    const excerpt = await readResponseExcerpt(response, request);
    const detail =
      status >= 300 && status < 400 ? ' (redirects are not followed: use the final URL)' : excerpt && `: ${excerpt}`;
    throw new OutboundError(`${server} returned ${status}${detail}`, status, parseRetryAfterMs(response.headers));
  }

  async #getFetch(): Promise<Fetch> {
    const context = (await this.#options.tls?.getContext()) ?? null;
    if (this.#transport?.context !== context) {
      const defaultTls = context && { secureContext: context };
      this.#transport = { context, fetch: createOutboundFetch(null, this.#options.environment, { defaultTls }) };
    }
    return this.#transport.fetch;
  }
}

/** Removes what the server wrote from a text that ends with the message of an `OutboundError`. */
export const omitResponseExcerpt = (text: string): string => text.replace(/( returned \d{3}): .*/s, '$1');

/** Reports the error's code, because its message may contain the URL. */
function describeConnectionError(error: unknown): string {
  const { code, name, message } = findRootCause(error);
  const [, proxyStatus] = /^Proxy [\w ]+\((\d{3})\)/.exec(message) ?? [];
  if (proxyStatus !== undefined) return `the proxy returned ${proxyStatus}: check its rules, or set NO_PROXY`;
  if (message === 'bad port') return 'the Fetch standard blocks this port';
  if (typeof code !== 'string') return name;
  if (/SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY)/.test(code)) return `${code}: add its CA to --outbound-tls`;
  if (/ALERT_(CERTIFICATE|BAD_CERTIFICATE|UNKNOWN_CA)/.test(code))
    return `${code}: check the client certificate in --outbound-tls`;
  return code;
}

/** The header has seconds or a date (RFC 9110). A date is relative to the server's clock, if the response has that. */
function parseRetryAfterMs(headers: Headers): number {
  const value = headers.get('retry-after') ?? '';
  if (/^\d+(\.\d+)?$/.test(value)) return Number(value) * 1_000;
  // oxlint-disable-next-line no-restricted-globals -- Real requests never run in the simulator.
  const delayMs = Date.parse(value) - (Date.parse(headers.get('date') ?? '') || Date.now());
  return delayMs > 0 ? delayMs : 0;
}

export interface OutboundClients {
  /** For Alertmanager and webhooks. It honors the proxy variables. */
  readonly external: OutboundClient;
  /** For servers that may belong to this cluster. It uses no proxy, and also the certificates of `--tls`. */
  readonly internal: OutboundClient;
}

/** Rejects with a one-line error if the `--outbound-tls` directory is invalid. */
export async function openOutboundClients(
  { outboundTls: directory, tls }: Pick<NodeConfig, 'outboundTls' | 'tls'>,
  logger: Logger,
): Promise<OutboundClients> {
  const externalTls = new OutboundTls({ directory, nodeDirectory: null, logger });
  const internalTls = new OutboundTls({ directory, nodeDirectory: tls?.directory ?? null, logger });
  if (directory !== null)
    await Promise.all([externalTls.load(), internalTls.load()]).catch((error: unknown) => {
      throw new ConfigError(`--outbound-tls: ${toError(error).message}. Fix the files and try again.`);
    });
  return {
    external: new OutboundClient({ tls: externalTls }),
    internal: new OutboundClient({ tls: internalTls, environment: {} }),
  };
}
