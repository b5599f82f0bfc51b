/** Command-line helpers shared by the benchmarks: flag parsing, usage errors and progress output. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';

/** Parses the flag `--name`. Exits with a usage error unless its value is a positive integer. */
export function parsePositiveInteger<Name extends string>(
  values: Readonly<Partial<Record<Name, unknown>>>,
  name: Name,
): number {
  const value = Number(values[name]);
  if (Number.isSafeInteger(value) && value >= 1) return value;
  return exitWithUsageError(`--${name} must be a positive integer, not ${String(values[name])}.`);
}

export function exitWithUsageError(message: string): never {
  console.error(message);
  process.exit(2);
}

/** Logs to stderr, because stdout is reserved for results. */
export function logProgress(message: string): void {
  console.error(`- ${message}`);
}

/** Returns the path of the program in a bundle, or else in a checkout. */
export const findProgram = (directory: string): string =>
  resolve(directory, existsSync(resolve(directory, 'quorate')) ? 'quorate' : 'bin/quorate');
