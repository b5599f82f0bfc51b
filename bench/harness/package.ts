/** Prepares the packaged build of a checkout, which needs less memory and starts faster than its sources. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Returns the program of a package in a new subdirectory of `parent`, or `program` if it belongs to one already. */
export function toPackagedProgram(program: string, parent: string): string {
  const checkout = dirname(dirname(program));
  if (!existsSync(join(checkout, 'src'))) return program;
  execFileSync('make', ['--silent', 'build'], { cwd: checkout, stdio: ['ignore', 'ignore', 'inherit'] });
  const directory = mkdtempSync(join(parent, 'package-'));
  for (const path of ['bin/quorate', 'lib', 'package.json'])
    cpSync(join(checkout, path), join(directory, path), { recursive: true });
  return join(directory, 'bin/quorate');
}
