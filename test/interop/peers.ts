/**
 * Real clients and servers from the package registries, for `make interop`. They are installed once, into a directory for
 * temporary files. If a registry does not answer, or its tool is missing, the test says so and is skipped.
 */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const root = join(tmpdir(), 'quorate-interop');
const installMs = 240_000;

interface Peer {
  /** What is installed, with its version: it names the directory. */
  readonly name: string;
  /** The package manager, and how to call it in that directory. */
  readonly command: string;
  readonly args: readonly string[];
  /** Files that it needs first. */
  readonly files?: Readonly<Record<string, string>>;
  readonly env?: Readonly<Record<string, string>>;
  /** How long the installation may take. */
  readonly timeoutMs?: number;
}

/** Returns the directory of the peer. Calls `skip` with the reason if it cannot be installed. */
export async function install(
  { name, command, args, files = {}, env = {}, timeoutMs = installMs }: Peer,
  skip: Skip,
): Promise<string> {
  const directory = join(root, name);
  const mark = join(directory, 'installed');
  if (existsSync(mark)) return directory;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text);
  try {
    await run(command, args, {
      cwd: directory,
      env: { ...process.env, ...env },
      timeout: timeoutMs,
      maxBuffer: 2 ** 28,
    });
  } catch (error) {
    const [reason = ''] = String((error as { readonly stderr?: string }).stderr || error)
      .trim()
      .split('\n')
      .slice(-1);
    const message = `${name} could not be installed, so its test is skipped: ${reason.slice(0, 300)}`;
    // The report does not show why a test was skipped.
    process.stderr.write(`${message}\n`);
    skip(message);
  }
  writeFileSync(mark, '');
  return directory;
}

/** As vitest gives it to a test. It ends the test. */
export type Skip = (reason: string) => never;
