/**
 * The path prefix added by a reverse proxy, such as `/quorate`. The UI uses the node's own paths internally, and adds
 * the prefix only for requests, links and the address bar.
 */

/** Derives the prefix from the URL of a bundled script. Returns '' without a proxy, and in a saved page. */
export const parseProxyPath = (scriptUrl: string): string =>
  /^https?:\/\/[^/]*(.*)\/ui\/(?:.*\/)?assets\/[^/]*$/.exec(scriptUrl)?.[1] ?? '';

export const proxyPath = parseProxyPath(import.meta.url);

/** Returns the base URL at which the browser reaches the node. */
export const getNodeUrl = (): string => location.origin + proxyPath;
