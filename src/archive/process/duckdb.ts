/**
 * Runs a query in DuckDB: the bundled library, or the user's executable. Each query gets its own process, with one
 * thread and little memory. Extensions are neither loaded nor downloaded.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { access, constants } from 'node:fs/promises';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { QuorateError } from '../../common/errors.ts';
import { duckDbBindingUrl, duckDbWorkerUrl } from '../../common/program-files.ts';

const memoryLimitMb = 150;
/** The directory in which the official DuckDB installer puts the executable. */
const installerDirectory = join(homedir(), '.duckdb/cli/latest');
const maxErrorLength = 300;
const resultFileName = 'result.csv';

/**
 * Returns the path of an executable, or null for the bundled library. `configuredPath` is the value of `--duckdb`, or
 * null.
 */
export async function findDuckDb(configuredPath: string | null): Promise<string | null> {
  if (configuredPath === null && existsSync(duckDbBindingUrl)) return null;
  const directories = [...(process.env['PATH'] ?? '').split(delimiter), installerDirectory];
  const defaultPaths = directories.filter((path) => path !== '').map((directory) => join(directory, 'duckdb'));
  for (const path of configuredPath === null ? defaultPaths : [configuredPath])
    if (await isExecutable(path)) return path;
  throw new QuorateError(
    'conflict',
    configuredPath === null
      ? "archive search requires DuckDB, which is not on this node's PATH: install it (https://duckdb.org/install) or set --duckdb to its path"
      : `archive search requires DuckDB, but ${configuredPath} is not an executable file: check --duckdb`,
  );
}

const isExecutable = (path: string): Promise<boolean> =>
  access(path, constants.X_OK).then(
    () => true,
    () => false,
  );

export interface DuckDbQuery {
  /** The result of `findDuckDb`: a path, or null for the bundled library. */
  readonly executablePath: string | null;
  /** A single statement. */
  readonly sql: string;
  /** The working directory, where DuckDB may spill data that does not fit in memory. */
  readonly directory: string;
  readonly signal: AbortSignal;
}

/** Returns the result rows as strings. Values must not contain commas. */
export async function runDuckDbQuery({ executablePath, sql, directory, signal }: DuckDbQuery): Promise<string[][]> {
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
    executablePath === null
      ? [
          process.execPath,
          [fileURLToPath(duckDbWorkerUrl), resultFileName],
          `COPY (${sql}) TO '${resultFileName}' (FORMAT csv, HEADER false)`,
        ]
      : [executablePath, ['-init', '/dev/null', '-batch', '-bail', '-csv', '-noheader'], sql];
  const child = spawn(command, args, {
    cwd: directory,
    // A minimal environment, so that DuckDB never sees credentials.
    env: { PATH: process.env['PATH'], HOME: directory, TZ: 'UTC' },
    stdio: 'pipe',
    detached: true,
  });
  const kill = (): void => {
    // Kill the whole process group, because the executable that pip installs is a wrapper around the real one.
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGKILL');
  };
  signal.addEventListener('abort', kill, { once: true });
  const exitCodePromise = new Promise<number | null>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  // DuckDB may exit before it has read all its input. It then reports the cause on stderr.
  child.stdin.on('error', () => undefined);
  child.stdin.end(`${[...settings, statement].join(';\n')};\n`);
  const [exitCode, stdout, stderr] = await Promise.all([exitCodePromise, text(child.stdout), text(child.stderr)]);
  signal.removeEventListener('abort', kill);
  signal.throwIfAborted();
  if (exitCode !== 0 || /\berror:/i.test(stderr)) throw toQueryError(stderr);
  return stdout.split('\n').flatMap((line) => (line === '' ? [] : [line.split(',')]));
}

function toQueryError(stderr: string): QuorateError {
  if (/out of memory/i.test(stderr))
    return new QuorateError(
      'too-large',
      'archive search ran out of memory: filter by service or attribute, or narrow the time range',
    );
  const reason = stderr.replaceAll(/\s+/g, ' ').trim().slice(0, maxErrorLength);
  return new QuorateError('unavailable', `archive search failed in DuckDB (${reason}): retry, or upgrade DuckDB`);
}
