/** Runs the `quorate` command as a user would, without the `QUORATE_*` variables of the test environment. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { inject } from 'vitest';

export const checkoutLauncher = join(import.meta.dirname, '../../bin/quorate');
/** The bundle from test/support/bundle-cli.ts if the Vitest project builds one, or else the checkout's launcher. */
export const quorateExecutable = inject('bundledCli') ?? checkoutLauncher;

export interface CliResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export function runCli(args: readonly string[], environment: Record<string, string> = {}): Promise<CliResult> {
  const env = { ...createCleanEnvironment(), ...environment };
  return new Promise((resolve) => {
    execFile(quorateExecutable, args, { env }, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : Number(error.code), stdout, stderr });
    });
  });
}

export function createCleanEnvironment(): Record<string, string | undefined> {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_')));
}
