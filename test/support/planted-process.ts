/** Runs a program from this repository in a child process, with a planted bug (see plant.ts). */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { Plant } from './plant.ts';

const root = join(import.meta.dirname, '../..');

export interface PlantedRun {
  /** The exit code, or null if a signal ended the process. */
  readonly code: number | null;
  /** Combined stdout and stderr. */
  readonly output: string;
}

/** @param program a path relative to the repository root */
export function runPlanted(
  { file, find, replace, imports }: Plant,
  program: string,
  args: readonly string[],
  timeoutMs?: number,
): Promise<PlantedRun> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, ['--import', './test/support/plant.ts', program, ...args], {
      cwd: root,
      timeout: timeoutMs,
      env: { ...process.env, NODE_OPTIONS: '', PLANT: JSON.stringify({ file, find, replace, imports }) },
    });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()));
    child.on('error', reject);
    child.on('close', (code) => resolve({ code, output }));
  });
}
