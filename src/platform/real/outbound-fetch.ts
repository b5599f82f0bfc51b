/**
 * `fetch` for services outside the cluster, such as identity providers, webhooks and buckets. It honors HTTP_PROXY,
 * HTTPS_PROXY and NO_PROXY. It never sets the global dispatcher, so traffic between nodes, gateways and cells is not
 * proxied.
 */
import type { SecureContextOptions } from 'node:tls';
import type { Dispatcher } from 'undici';

/** Applies if NO_PROXY is not set: a proxy cannot reach this machine's loopback interface. */
const defaultNoProxy = 'localhost,127.0.0.1,[::1]';

export interface OutboundOptions {
  /** Never uses the global dispatcher, in which a command trusts only the cluster's CA (`--ca-file`). */
  readonly isIsolated?: boolean;
  /** Applies if no `ca` is given. Implies `isIsolated`. */
  readonly defaultTls?: SecureContextOptions | null;
}

/** `ca` holds the PEM certificates to trust instead of the default ones. */
export function createOutboundFetch(
  ca: string | null = null,
  environment = process.env,
  { isIsolated = false, defaultTls = null }: OutboundOptions = {},
): typeof fetch {
  const readVariable = (name: string): string | undefined => environment[name] ?? environment[name.toUpperCase()];
  const [httpProxy = '', httpsProxy = ''] = ['http_proxy', 'https_proxy'].map((name) =>
    addScheme(readVariable(name)?.trim()),
  );
  const tls = ca === null ? defaultTls : { ca };
  if (!isIsolated && tls === null && httpProxy === '' && httpsProxy === '') return (url, init) => fetch(url, init);
  let dispatcher: Dispatcher | undefined;
  return (async (url: string, init: object) => {
    // Loaded on demand, because it would slow the start of every node.
    const undici = await import('undici');
    dispatcher ??= new undici.EnvHttpProxyAgent({
      httpProxy,
      httpsProxy,
      noProxy: readVariable('no_proxy') ?? defaultNoProxy,
      ...(tls !== null && { connect: tls, requestTls: tls }),
    });
    return undici.fetch(url, { ...init, dispatcher });
  }) as typeof fetch;
}

/** As in curl, `proxy.example:3128` means HTTP. */
const addScheme = (proxy = ''): string => (proxy === '' || proxy.includes('://') ? proxy : `http://${proxy}`);
