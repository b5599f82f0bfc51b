/**
 * Stores the sessions of `quorate login` in a file that only its owner can read. Each session is bound to the URL at
 * which it was created, because any server that receives a session can impersonate the user. credentials.ts determines
 * which other URLs may receive it.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { toError } from '../../common/errors.ts';
import { CommandError } from '../command.ts';
import { getStatePath } from '../files.ts';

export interface Session {
  /** The session's bearer token. */
  readonly session: string;
  /** The name of the signed-in user. */
  readonly name: string;
  /** The expiry time, in ISO 8601. */
  readonly until: string;
}

const fileName = 'sessions.json';

type SessionsByUrl = Readonly<Record<string, Session>>;

/** The key includes the path, because another path on the same host may lead to another cluster. */
const toSessionKey = (url: string): string => new URL(url).href.replace(/\/+$/, '');

/** A missing or corrupt file counts as empty. */
function readSessions(): SessionsByUrl {
  try {
    return JSON.parse(readFileSync(getStatePath(fileName), 'utf8')) as SessionsByUrl;
  } catch {
    return {};
  }
}

/** Returns null if there is no session for this URL, or if it has expired. */
export function findSession(url: string): Session | null {
  const session = readSessions()[toSessionKey(url)];
  return session === undefined || Date.parse(session.until) <= Date.now() ? null : session;
}

/** Stores the session, or removes it if `session` is null. Throws CommandError. */
export function saveSession(url: string, session: Session | null): void {
  const { [toSessionKey(url)]: _, ...otherSessions } = readSessions();
  const sessions = session === null ? otherSessions : { ...otherSessions, [toSessionKey(url)]: session };
  const filePath = getStatePath(fileName);
  try {
    mkdirSync(join(filePath, '..'), { recursive: true, mode: 0o700 });
    // Create a new file, so that its permissions apply before any data is written.
    writeFileSync(`${filePath}.${process.pid}`, JSON.stringify(sessions), { mode: 0o600, flag: 'wx' });
    renameSync(`${filePath}.${process.pid}`, filePath);
  } catch (error) {
    throw new CommandError(
      `failed to save the session to ${filePath} (${toError(error).message}): set XDG_STATE_HOME to a writable directory`,
    );
  }
}
