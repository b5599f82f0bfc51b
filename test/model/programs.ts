/** Locates the programs that the model-based test runs. */
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installDuckDbCli } from '../interop/duckdb.ts';

const root = join(import.meta.dirname, '../..');

/** Installs DuckDB if necessary, and returns its path. Deletions by condition use it to search the archive. */
export const installDuckDb = (): Promise<string> =>
  installDuckDbCli((reason) => {
    throw new Error(reason);
  });

/**
 * Copies the output of `make build` into a temporary package, and returns the path of its executable. The package
 * starts much faster than the sources, and changes to the checkout do not affect a run in progress.
 */
export function createTemporaryPackage(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-model-build-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const name of ['bin/quorate', 'lib', 'package.json'])
    cpSync(join(root, name), join(directory, name), { recursive: true });
  symlinkSync(process.execPath, join(directory, 'lib/node'));
  // The compile cache is keyed by path, so a shared one would grow with every run.
  process.env['NODE_COMPILE_CACHE'] = join(directory, 'cache');
  return join(directory, 'bin/quorate');
}
