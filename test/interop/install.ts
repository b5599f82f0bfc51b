/**
 * Installs real clients and servers from the package registries for `make interop`, and caches them in the temporary
 * directory. If a registry or package manager is unavailable, the test is skipped with a message.
 */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const execFileAsync = promisify(execFile);
const cacheDir = join(tmpdir(), 'quorate-interop');
const defaultTimeoutMs = 240_000;

/** The newest Python that OpenInference supports. */
export const pythonCommand = `python${readFileSync(join(import.meta.dirname, '../../.python-version'), 'utf8').trim()}`;

interface InstallSpec {
  /** The name and version, used as the directory name. */
  readonly name: string;
  /** The install command, which runs in that directory. */
  readonly command: string;
  readonly args: readonly string[];
  /** Files to write before the installation, by name. */
  readonly files?: Readonly<Record<string, string>>;
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Returns the installation directory. Calls `skip` with the reason if the installation fails. */
export async function install(
  { name, command, args, files = {}, env = {}, timeoutMs = defaultTimeoutMs }: InstallSpec,
  skip: Skip,
): Promise<string> {
  const directory = join(cacheDir, name);
  const markerFile = join(directory, 'installed');
  if (existsSync(markerFile)) return directory;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text);
  try {
    await execFileAsync(command, args, {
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
    // Print the message too, because the test report does not show why a test was skipped.
    process.stderr.write(`${message}\n`);
    skip(message);
  }
  writeFileSync(markerFile, '');
  return directory;
}

/**
 * Installs Python packages into an environment of their own, and returns its directory. Packages that need an
 * `olderPython` version get it from conda-forge.
 */
export async function installPythonPackages(
  name: string,
  packages: readonly string[],
  skip: Skip,
  olderPython?: string,
): Promise<string> {
  const quotedPackages = packages.map((specifier) => `'${specifier}'`).join(' ');
  const createEnvironment =
    olderPython === undefined
      ? `${pythonCommand} -m venv .`
      : `micromamba create -qy --prefix ./base --override-channels --channel conda-forge python=${olderPython} && base/bin/python -m venv .`;
  const args = ['-c', `${createEnvironment} && bin/pip install -q --only-binary :all: ${quotedPackages}`];
  return install({ name, command: 'sh', args, timeoutMs: 900_000 }, skip);
}

/** Vitest's `skip` function, which aborts the test. */
export type Skip = (reason: string) => never;
