/**
 * Runs a query in DuckDB: the bundled library, or the user's executable. Each query gets a process with one thread and little memory,
 * which neither loads nor downloads extensions.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { access, constants } from 'node:fs/promises';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { QuorateError } from '../../common/errors.ts';
import { duckDbBinding, duckDbWorker } from '../../common/program-files.ts';

const memoryLimitMb = 150;
/** Where DuckDB's own installer puts it. */
const installed = join(homedir(), '.duckdb/cli/latest');
const errorCharactersMax = 300;
const resultFile = 'result.csv';

/** Returns the path of an executable, or null for the bundled library. `given` is the value of `--duckdb`, or null. */
export async function findDuckDb(given: string | null): Promise<string | null> {
  if (given === null && existsSync(duckDbBinding)) return null;
  const directories = [...(process.env['PATH'] ?? '').split(delimiter), installed].filter((path) => path !== '');
  for (const path of given === null ? directories.map((directory) => join(directory, 'duckdb')) : [given])
    if (await isProgram(path)) return path;
  throw new QuorateError(
    'conflict',
    given === null
      ? 'a search of the archive needs DuckDB, and this node has none on its PATH: install it (https://duckdb.org/install), or name the program with --duckdb'
      : `a search of the archive needs DuckDB, and ${given} is no program that this node may run: correct --duckdb`,
  );
}

const isProgram = (path: string): Promise<boolean> =>
  access(path, constants.X_OK).then(
    () => true,
    () => false,
  );

export interface Question {
  /** See `findDuckDb`. */
  readonly program: string | null;
  /** One statement. */
  readonly sql: string;
  /** DuckDB may write there what does not fit into memory. */
  readonly directory: string;
  readonly signal: AbortSignal;
}

/** The rows of the answer, each with its values as text. They must have no commas. */
export async function askDuckDb({ program, sql, directory, signal }: Question): Promise<string[][]> {
  signal.throwIfAborted();
  const settings = [
    'SET autoinstall_known_extensions = false',
    'SET autoload_known_extensions = false',
    'SET threads = 1',
    `SET memory_limit = '${memoryLimitMb}MB'`,
    'SET preserve_insertion_order = false',
    `SET temp_directory = '${directory.replaceAll("'", "''")}'`,
  ];
  const [command, args, statement] =
    program === null
      ? [
          process.execPath,
          [fileURLToPath(duckDbWorker), resultFile],
          `COPY (${sql}) TO '${resultFile}' (FORMAT csv, HEADER false)`,
        ]
      : [program, ['-init', '/dev/null', '-batch', '-bail', '-csv', '-noheader'], sql];
  const child = spawn(command, args, {
    cwd: directory,
    // Credentials are none of its business.
    env: { PATH: process.env['PATH'], HOME: directory, TZ: 'UTC' },
    stdio: 'pipe',
    detached: true,
  });
  const end = (): void => {
    // The program that pip installs starts the real one, so the whole group ends.
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGKILL');
  };
  signal.addEventListener('abort', end, { once: true });
  const ended = new Promise<number | null>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  // It may end before it has read everything. Its error says why.
  child.stdin.on('error', () => undefined);
  child.stdin.end(`${[...settings, statement].join(';\n')};\n`);
  const [code, rows, errors] = await Promise.all([ended, text(child.stdout), text(child.stderr)]);
  signal.removeEventListener('abort', end);
  signal.throwIfAborted();
  if (code !== 0 || /\berror:/i.test(errors)) throw refusalOf(errors);
  return rows.split('\n').flatMap((line) => (line === '' ? [] : [line.split(',')]));
}

function refusalOf(errors: string): QuorateError {
  if (/out of memory/i.test(errors))
    return new QuorateError(
      'too-large',
      'this search of the archive needs too much memory: add a service or an attribute, or choose a shorter time',
    );
  const reason = errors.replaceAll(/\s+/g, ' ').trim().slice(0, errorCharactersMax);
  return new QuorateError('unavailable', `DuckDB could not search the archive (${reason}): retry, or update DuckDB`);
}
