/** Classifies host addresses, and derives a node's listen address from its advertised address. */
import type { Address } from './pipe.ts';

/** Both IPv4 and IPv6, or only IPv4 on a machine without IPv6. */
export const allInterfaces = '::';

/** Included in every name resolution error, to distinguish it from a failure of the named node. */
export const unresolvedNameMessage = 'failed to resolve host';

/** Whether `host` is an IP address rather than a name. */
export const isIpLiteral = (host: string): boolean => host.includes(':') || /^\d+(\.\d+){3}$/.test(host);

/** Whether `host` means all interfaces. A node can listen on a wildcard address, but cannot advertise it. */
export const isWildcard = (host: string): boolean => host === '0.0.0.0' || /^[0:]*:[0:]*$/.test(host);

/** Whether `host` is reachable only from the same machine. */
export const isLoopback = (host: string): boolean =>
  host === 'localhost' || host === '::1' || (isIpLiteral(host) && host.startsWith('127.'));

/** Whether listeners on the two hosts would conflict if they used the same port. */
export const hostsOverlap = (a: string, b: string): boolean =>
  a === b || isWildcard(a) || isWildcard(b) || ([a, b].includes('localhost') && isLoopback(a) && isLoopback(b));

/**
 * Returns the listen address for an advertised address: all interfaces, unless it is a loopback address. The advertised
 * address itself may not be bindable. A machine's own name may resolve to 127.0.1.1 (Debian's /etc/hosts) or not
 * resolve yet (a pod that is not ready), and an IP address may belong to a router.
 */
export const toListenAddress = ({ host, port }: Address): Address => ({
  host: isLoopback(host) ? host : allInterfaces,
  port,
});
