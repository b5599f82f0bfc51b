/** Shared by the programs of the bench: numbers from the command line, errors of one sentence, progress. */

/** The value of `--name`, a natural number. Any other value ends the program with an error. */
export function natural<Name extends string>(values: Readonly<Partial<Record<Name, unknown>>>, name: Name): number {
  const value = Number(values[name]);
  if (Number.isSafeInteger(value) && value >= 1) return value;
  return refuse(`--${name} must be a natural number, not ${String(values[name])}.`);
}

export function refuse(sentence: string): never {
  console.error(sentence);
  process.exit(2);
}

/** Prints progress to stderr, because the figures go to stdout. */
export function say(what: string): void {
  console.error(`- ${what}`);
}
