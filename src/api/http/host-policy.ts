/**
 * Protects a server without authentication on loopback from DNS rebinding: a web page points its own host name at
 * 127.0.0.1, and the browser then treats the server as the page's origin. Only the Host header reveals that.
 */
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { TLSSocket } from 'node:tls';

export interface HostRules {
  /** Whether to reject other names. Elsewhere, clients have credentials, or use names that the server cannot know. */
  readonly isEnforced: boolean;
  /** The server's own names and `--allowed-hosts`, in lowercase. */
  readonly names: readonly string[];
}

/** Docker Desktop and Podman forward these names to the host's loopback. Nobody can register them in public DNS. */
const containerHostNames = ['host.docker.internal', 'host.containers.internal'];

/** Removes the port, the brackets of an IPv6 address, and a trailing dot. */
export const toHostName = (host: string): string => host.toLowerCase().replaceAll(/^\[|\.?\]?(?::\d*)?$/g, '');

export class HostPolicy {
  readonly #isEnforced: boolean;
  readonly #names: ReadonlySet<string>;
  /** Every export is checked, and most have the same header. */
  #lastTrustedHost = '';

  constructor({ isEnforced, names }: HostRules) {
    this.#isEnforced = isEnforced;
    this.#names = new Set([...names, ...containerHostNames, 'localhost']);
  }

  /** Whether no stranger can point the name in `host`, which has the form of a Host header, at this server. */
  isTrusted(host: string): boolean {
    if (host === this.#lastTrustedHost) return true;
    const name = toHostName(host);
    const isTrusted = this.#names.has(name) || name.endsWith('.localhost') || isIP(name) > 0;
    if (isTrusted) this.#lastTrustedHost = host;
    return isTrusted;
  }

  /** Browsers always send the header. Over TLS, they reject a certificate that lacks the name. */
  isAllowed({ headers: { host = '' }, socket }: IncomingMessage): boolean {
    return !this.#isEnforced || host === '' || this.isTrusted(host) || socket instanceof TLSSocket;
  }
}
