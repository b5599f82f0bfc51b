/**
 * The credentials with which a command connects to nodes: trusted CAs, a client certificate, a token or session, and
 * the selected tenants.
 */
import { getCACertificates, type SecureContextOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import type { Dispatcher } from 'undici';
import { formatTenantHeader, strictTenantsHeader, tenantHeader } from '../../common/tenants.ts';
import { tenantSettings } from '../../config/client-flags.ts';
import { readCommandSettings } from '../../config/command-flags.ts';
import { type NodeCredentials, readNodeCredentials } from '../../config/node-credentials.ts';
import { extractFlags } from '../command.ts';
import { findSession, type Session } from './sessions.ts';
import { readTextFile } from '../files.ts';

let readCredentials = (): NodeCredentials => ({ token: null, ca: null, certificate: null });
let readTenants = (): readonly string[] | null => null;
let cachedCredentials: Promise<NodeCredentials> | null = null;
let tlsAgent: { readonly tls: Omit<NodeCredentials, 'token'>; readonly agent: Dispatcher } | null = null;
/** The URLs that the user specified. */
let nodeUrls: readonly string[] = [];
const sessionWithheldUrls = new Set<string>();

/** Records the flags. The files are read lazily, because commands that contact no node do not need them. */
export function registerCredentialFlags(argv: Readonly<Record<string, unknown>>): void {
  const [flags, environment] = [extractFlags(argv), process.env];
  readCredentials = () => readNodeCredentials({ flags, environment, readFile: readTextFile });
  readTenants = () => readCommandSettings(tenantSettings, { flags: { tenant: flags['tenant'] }, environment }).tenant;
}

export function registerNodeUrls(urls: readonly string[]): void {
  nodeUrls = urls;
}

export const getNodeUrls = (): readonly string[] => nodeUrls;

/** Makes the next request read the files again, so that a long-running command uses renewed credentials. */
export function reloadCredentials(): void {
  cachedCredentials = null;
}

/**
 * Returns the TLS options of `quorate archive write` for a bucket, or null without `--ca-file`. They trust that file in
 * addition to the default CAs, because a private object store may share the cluster's CA. Throws ConfigError.
 */
export async function getBucketTlsOptions(): Promise<SecureContextOptions | null> {
  const { ca, certificate } = await (cachedCredentials ??= configureTls(readCredentials()));
  return ca === null ? null : { ca: getCACertificates().concat(ca), ...certificate };
}

/** Returns the TLS options for a connection to a node that does not use `fetch`. Throws ConfigError. */
export async function getTlsOptions(): Promise<SecureContextOptions> {
  const { ca, certificate } = await (cachedCredentials ??= configureTls(readCredentials()));
  return { ...(ca !== null && { ca }), ...certificate };
}

/** Returns the tenants that `--tenant` selects, or null if it is not set. Throws ConfigError. */
export const getSelectedTenants = (): readonly string[] | null => readTenants();

/**
 * Returns the headers that authenticate a request to `url` and select its tenants. A token is sent to every node. The
 * user's session is sent to nodes other than the one that issued it only over TLS or loopback. Throws ConfigError.
 */
export async function getAuthHeaders(url: string): Promise<Readonly<Record<string, string>>> {
  const { token } = await (cachedCredentials ??= configureTls(readCredentials()));
  const tenants = getSelectedTenants();
  const tenantHeaders =
    tenants === null ? {} : { [tenantHeader]: formatTenantHeader(tenants), [strictTenantsHeader]: '1' };
  const findClusterSession = (): Session | null => nodeUrls.map(findSession).find((found) => found !== null) ?? null;
  const bearerToken = token ?? (findSession(url) ?? (isSecureTransport(url) ? findClusterSession() : null))?.session;
  if (bearerToken !== undefined) return { ...tenantHeaders, authorization: `Bearer ${bearerToken}` };
  if (findClusterSession() !== null) sessionWithheldUrls.add(url);
  return tenantHeaders;
}

/** Whether the user is signed in, but the session was not sent to `url`. */
export const wasSessionWithheld = (url: string): boolean => sessionWithheldUrls.has(url);

function isSecureTransport(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === 'https:' || /^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(hostname);
}

/** Keeps the agent, and with it the open connections, until the certificates change. */
async function configureTls(credentials: NodeCredentials): Promise<NodeCredentials> {
  const { ca, certificate } = credentials;
  if (ca === null && certificate === null) return credentials;
  // `fetch` has no TLS options of its own. Loaded on demand, because most commands do not need undici.
  const { Agent, getGlobalDispatcher, setGlobalDispatcher } = await import('undici');
  const tls = { ca, certificate };
  if (tlsAgent?.agent === getGlobalDispatcher() && isDeepStrictEqual(tls, tlsAgent.tls)) return credentials;
  // Requests in progress finish first.
  void tlsAgent?.agent.close().catch(() => undefined);
  tlsAgent = { tls, agent: new Agent({ connect: { ca: ca ?? getCACertificates(), ...certificate } }) };
  setGlobalDispatcher(tlsAgent.agent);
  return credentials;
}
