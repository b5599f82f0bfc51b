/**
 * The sessions of `quorate login`, in a file that only its user can read. Each belongs to the address at which it began, because
 * any server that gets a session can act for the person. node-access.ts says which other addresses may have it.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { toError } from '../../common/errors.ts';
import { CommandError } from '../command.ts';

export interface Session {
  readonly session: string;
  readonly name: string;
  /** When it ends, as a time in ISO 8601. */
  readonly until: string;
}

type Sessions = Readonly<Record<string, Session>>;

/** With its path: below another one, there can be another cluster. */
const addressOf = (url: string): string => new URL(url).href.replace(/\/+$/, '');

function fileOf(): string {
  const { XDG_STATE_HOME: state = '' } = process.env;
  return join(state === '' ? join(homedir(), '.local/state') : state, 'quorate/sessions.json');
}

/** A missing or damaged file has none. */
function read(): Sessions {
  try {
    return JSON.parse(readFileSync(fileOf(), 'utf8')) as Sessions;
  } catch {
    return {};
  }
}

/** null: nobody has signed in at the node with this address, or the session has ended. */
export function sessionAt(url: string): Session | null {
  const session = read()[addressOf(url)];
  return session === undefined || Date.parse(session.until) <= Date.now() ? null : session;
}

/** Keeps the session; null: forgets it. Throws CommandError. */
export function keepSession(url: string, session: Session | null): void {
  const { [addressOf(url)]: _, ...others } = read();
  const all = session === null ? others : { ...others, [addressOf(url)]: session };
  const file = fileOf();
  try {
    mkdirSync(join(file, '..'), { recursive: true, mode: 0o700 });
    // A new file has this mode from its first byte.
    writeFileSync(`${file}.${process.pid}`, JSON.stringify(all), { mode: 0o600, flag: 'wx' });
    renameSync(`${file}.${process.pid}`, file);
  } catch (error) {
    throw new CommandError(
      `The session cannot be written to ${file} (${toError(error).message}). Set XDG_STATE_HOME to a directory of yours.`,
    );
  }
}
