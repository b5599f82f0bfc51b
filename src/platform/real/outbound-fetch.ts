/**
 * `fetch` for services outside the cluster, such as identity providers, webhooks and buckets. It honors HTTP_PROXY,
 * HTTPS_PROXY and NO_PROXY. It never sets the global dispatcher, so traffic between nodes, gateways and cells is not
 * proxied.
 */
import { BlockList, isIP } from 'node:net';
import type { ConnectionOptions, SecureContextOptions } from 'node:tls';
import type { Dispatcher } from 'undici';
import { toError } from '../../common/errors.ts';

/** Applies if NO_PROXY is not set: a proxy cannot reach this machine's loopback interface. */
const defaultNoProxy = 'localhost,127.0.0.1,[::1]';

export type Fetch = typeof fetch;

export interface OutboundOptions {
  /** Never uses the global dispatcher, in which a command trusts only the cluster's CA (`--ca-file`). */
  readonly isIsolated?: boolean;
  /** Applies if no `ca` is given. Implies `isIsolated`. */
  readonly defaultTls?: (SecureContextOptions & Pick<ConnectionOptions, 'secureContext'>) | null;
}

/** `ca` holds the PEM certificates to trust instead of the default ones. */
export function createOutboundFetch(
  ca: string | null = null,
  environment = process.env,
  { isIsolated = false, defaultTls = null }: OutboundOptions = {},
): typeof fetch {
  const tls = ca === null ? defaultTls : { ca };
  const hasProxy = readProxy(environment, 'http_proxy') !== null || readProxy(environment, 'https_proxy') !== null;
  if (!isIsolated && tls === null && !hasProxy) return (url, init) => fetch(url, init);
  let dispatcher: Dispatcher | undefined;
  return (async (url: string | URL, init: object) => {
    // Loaded on demand, because it would slow the start of every node.
    const undici = await import('undici');
    // The route is selected for each origin, because a redirect can lead to one with a different route.
    dispatcher ??= new undici.Agent({
      factory: (origin) => {
        const uri = findProxy(origin, environment);
        if (uri === null) return new undici.Pool(origin, { connect: { ...tls } });
        // Proxies such as Squid allow CONNECT only for TLS ports, so plain HTTP is not tunneled.
        return new undici.ProxyAgent({ uri, proxyTunnel: false, ...(tls !== null && { requestTls: tls }) });
      },
    });
    return undici.fetch(url, { ...init, dispatcher }).catch((error: unknown) => {
      const proxy = describeProxy(url, environment);
      if (proxy === null || !(error instanceof TypeError)) throw error;
      const cause = findRootCause(error);
      throw new TypeError(error.message, { cause: new Error(`${cause.message}, through ${proxy}`, { cause }) });
    });
  }) as typeof fetch;
}

/** Names the proxy for a URL, without its credentials. Returns null if the connection is direct. */
export function describeProxy(url: string | URL, environment = process.env): string | null {
  const proxy = findProxy(url, environment);
  return proxy && `the proxy ${URL.parse(proxy)?.host ?? 'in HTTP_PROXY or HTTPS_PROXY, whose URL is invalid'}`;
}

/** `fetch` wraps the reason for a failure in up to three errors. */
export function findRootCause(thrown: unknown): NodeJS.ErrnoException {
  let error = toError(thrown);
  for (let depth = 0; depth < 8 && error.cause instanceof Error; depth += 1) error = error.cause;
  return error;
}

function findProxy(url: string | URL, environment: NodeJS.ProcessEnv): string | null {
  const target = new URL(url);
  const proxy =
    (target.protocol === 'https:' ? readProxy(environment, 'https_proxy') : null) ??
    readProxy(environment, 'http_proxy');
  if (proxy === null) return null;
  const exceptions = (readVariable(environment, 'no_proxy') ?? defaultNoProxy).toLowerCase().match(/[^\s,]+/g) ?? [];
  return exceptions.some((exception) => isCoveredBy(target, exception)) ? null : proxy;
}

const readVariable = (environment: NodeJS.ProcessEnv, name: string): string | undefined =>
  environment[name] ?? environment[name.toUpperCase()];

/** As in curl, `proxy.example:3128` means HTTP. */
function readProxy(environment: NodeJS.ProcessEnv, name: string): string | null {
  const proxy = readVariable(environment, name)?.trim() ?? '';
  return proxy === '' ? null : proxy.includes('://') ? proxy : `http://${proxy}`;
}

const removeBrackets = (host: string): string => host.replaceAll(/[[\]]/g, '');

/**
 * Matches an entry of NO_PROXY: `*`, an address range, or a domain or address with an optional port. As in curl and Go,
 * host names are not resolved, so a range covers only URLs that contain an address.
 */
function isCoveredBy({ hostname, port, protocol }: URL, exception: string): boolean {
  if (exception === '*') return true;
  const [, pattern = exception, requiredPort] = (isIP(exception) === 0 && /^(.+):(\d+)$/.exec(exception)) || [];
  if (requiredPort !== undefined && requiredPort !== (port || (protocol === 'https:' ? '443' : '80'))) return false;
  const host = removeBrackets(hostname);
  const [, network = '', prefix] = /^(.*?)(?:\/(\d+))?$/.exec(removeBrackets(pattern)) ?? [];
  if (isIP(network) === 0) return `.${host}`.endsWith(`.${pattern.replace(/^\*?\./, '')}`);
  const [family, bits] = isIP(network) === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const);
  if (isIP(host) !== isIP(network) || Number(prefix ?? bits) > bits) return false;
  const range = new BlockList();
  range.addSubnet(network, Number(prefix ?? bits), family);
  return range.check(host, family);
}
