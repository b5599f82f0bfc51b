/** What a command needs to get into a node: the authority that it trusts, its certificate, and its token or session. */
import { readFileSync } from 'node:fs';
import { getCACertificates } from 'node:tls';
import { type NodeCredentials, readNodeCredentials } from '../../config/node-credentials.ts';
import { decodeTextFile } from '../../platform/text-file.ts';
import { flagsOf } from '../command.ts';
import { sessionAt } from './sessions.ts';

let read = (): NodeCredentials => ({ token: null, ca: null, certificate: null });
let prepared: Promise<NodeCredentials> | null = null;
/** The address that the user gave. */
let first: string | null = null;
const withheldFrom = new Set<string>();

/** Notes the flags. Commands that ask no node do not need the files, so they are read later. */
export function noteNodeAccess(argv: Readonly<Record<string, unknown>>): void {
  read = () =>
    readNodeCredentials({
      flags: flagsOf(argv),
      environment: process.env,
      readFile: (path) => decodeTextFile(readFileSync(path)),
    });
}

/**
 * Headers for a request to the node at `url`. The first node names the others. They get the same token. The session of a person goes to
 * them only where nobody on the way can read it. Throws ConfigError.
 */
export async function authorization(url: string): Promise<Readonly<Record<string, string>>> {
  first ??= url;
  const { token } = await (prepared ??= prepare(read()));
  const shown = token ?? (sessionAt(url) ?? (isPrivate(url) ? sessionAt(first) : null))?.session;
  if (shown !== undefined) return { authorization: `Bearer ${shown}` };
  if (sessionAt(first) !== null) withheldFrom.add(url);
  return {};
}

/** Whether the user has signed in, and the node at `url` did not get the session. */
export const isWithheldFrom = (url: string): boolean => withheldFrom.has(url);

function isPrivate(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === 'https:' || /^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(hostname);
}

async function prepare(access: NodeCredentials): Promise<NodeCredentials> {
  const { ca, certificate } = access;
  if (ca !== null || certificate !== null) {
    // `fetch` itself has no settings for TLS. Most commands do without this library, so it is loaded late.
    const { Agent, setGlobalDispatcher } = await import('undici');
    setGlobalDispatcher(new Agent({ connect: { ca: ca ?? getCACertificates(), ...certificate } }));
  }
  return access;
}
