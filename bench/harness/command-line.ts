/** Command-line helpers shared by the benchmarks: flag parsing, usage errors and progress output. */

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
