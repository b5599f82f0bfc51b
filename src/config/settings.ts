/**
 * Reads the values of a table of settings. A flag wins over the `QUORATE_*` environment, and the environment over the
 * config file. The error for a wrong value says where the value came from and what is allowed. An unknown flag or key
 * of the file is refused, with the nearest known name. An unknown variable is only warned of, because it may belong to
 * another program. The tables are in node-flags.ts and command-flags.ts.
 */
import { nearestName } from '../common/nearest-name.ts';
import { type JsonText, readJson } from './json-text.ts';

/** A mistake of the operator, in one sentence. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

/** One row of the table. `parse` returns the value, or the end of a sentence that begins with the quoted value. */
export interface Setting<Value> {
  /** As in the synopsis: `HOST:PORT`. */
  readonly placeholder: string;
  readonly description: string;
  readonly parse: (text: string) => Value | Refusal;
  /** Written as for the flag, or a description in <angle brackets>. A setting without a default is required. */
  readonly default?: string;
  /** For a command that cannot do without it: what to give, after `Give --name`. */
  readonly needed?: string;
}

export class Refusal {
  readonly sentence: string;
  constructor(message: string) {
    this.sentence = message;
  }
}

export type Settings = Readonly<Record<string, Setting<unknown>>>;
export type Values<Table extends Settings> = {
  -readonly [Name in keyof Table]: Exclude<ReturnType<Table[Name]['parse']>, Refusal> | undefined;
};

type CamelCase<Name extends string> = Name extends `${infer Word}-${infer Rest}`
  ? `${Word}${Capitalize<CamelCase<Rest>>}`
  : Name;

/** `service-graph` as `serviceGraph`. What is not given is null, or false for a switch. */
export type AsGiven<Table extends Settings> = {
  readonly [Name in keyof Table & string as CamelCase<Name>]: boolean extends Values<Table>[Name]
    ? boolean
    : Exclude<Values<Table>[Name], undefined> | null;
};

export function asGiven<Table extends Settings>(table: Table, values: Partial<Values<Table>>): AsGiven<Table> {
  const entries = Object.entries(table).map(([name, { placeholder }]) => [
    name.replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase()),
    values[name] ?? (placeholder === '' ? false : null),
  ]);
  return Object.fromEntries(entries) as AsGiven<Table>;
}

/** Where settings come from. `readFile` returns the text of the config file or throws. */
export interface SettingSources {
  readonly flags: Readonly<Record<string, unknown>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly readFile: (path: string) => string;
  /** Whether there is a file or directory. One with quotes in its name is then meant as it is written. */
  readonly exists?: (path: string) => boolean;
}

/** `log-level` -> `QUORATE_LOG_LEVEL`. */
export const environmentName = (name: string): string => `QUORATE_${name.toUpperCase().replaceAll('-', '_')}`;

/**
 * Parses every given setting of `table`. `fileSetting` names the config file, for commands that have one. `origins` has
 * ` (from X)` for a value that did not come from a flag, otherwise ''. Throws ConfigError.
 */
export function readSettings<Table extends Settings>(
  table: Table,
  { flags, environment, readFile, exists = () => false }: SettingSources,
  fileSetting?: Setting<string>,
): { values: Values<Table>; origins: Record<string, string> } {
  const names = Object.keys(table);
  const flagNames = fileSetting === undefined ? names : [...names, 'config'];
  refuseUnknown(Object.keys(flags), flagNames, (name) => `--${name}`, '');

  const meant = (given: string, read: (text: string) => string): string => (exists(given) ? given : read(given));

  const found = new Map<string, { text: string; origin: string }>();
  const path = flags['config'] ?? (variableOf(environment, 'config') || undefined);
  if (fileSetting !== undefined && typeof path === 'string') {
    const file = assertParsed(fileSetting.parse(meant(path, meantText)), '--config', path);
    const { value: content, lineOf } = parseFile(file, readFile);
    for (const [name, value] of Object.entries(content)) {
      const place = `${file}, line ${lineOf(name)}`;
      refuseUnknown([name], names, (one) => `"${one}"`, ` (in ${place})`);
      const text = meantByJson(value, table[name]?.placeholder ?? '');
      if (text === undefined)
        throw new ConfigError(
          `--${name}: ${JSON.stringify(value)} (from ${place}) is not ${table[name]?.placeholder}. Put the value in double quotes.`,
        );
      if (text !== null) found.set(name, { text, origin: ` (from ${place})` });
    }
  }
  for (const [name, setting] of Object.entries(table)) {
    const given = variableOf(environment, name);
    const text = given === undefined ? '' : meant(given, meantByVariable);
    // Files with examples have empty variables for what is not set. An empty switch has always been on.
    if (given !== undefined && (text !== '' || !(setting.parse('') instanceof Refusal)))
      found.set(name, { text, origin: ` (from ${environmentName(name)})` });
    const flag = flags[name];
    const word = typeof flag === 'string' ? flag : JSON.stringify(flag);
    if (word !== undefined) found.set(name, { text: meant(word, meantText), origin: '' });
  }

  const values: Record<string, unknown> = {};
  const origins: Record<string, string> = {};
  for (const [name, { text, origin }] of found) {
    const setting = table[name];
    if (setting === undefined)
      throw new Error(`The setting ${name} has no row in src/config/. This is a bug in Quorate: please report it.`);
    values[name] = assertParsed(setting.parse(text), `--${name}`, text, origin);
    origins[name] = origin;
  }
  for (const name of names) origins[name] ??= '';
  return { values: values as Values<Table>, origins };
}

/** A file with a byte order mark gives it to the name of its first variable. */
function variableOf(environment: SettingSources['environment'], name: string): string | undefined {
  const variable = environmentName(name);
  const text = environment[variable] ?? environment[`\uFEFF${variable}`];
  // Kubernetes sets QUORATE_TEMPO_PORT in every container beside a service named `quorate-tempo`.
  return kubernetesVariable.test(variable) && /^\w+:\/\//.test(text ?? '') ? undefined : text;
}

/** Completes a sentence about a configuration file. The message of a system error is left out, because it repeats the path. */
export function describeFileFault(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code !== undefined) return `cannot be read (${code})`;
  return `is invalid (${error instanceof SyntaxError ? `the file is not JSON at ${message}` : message})`;
}

/** The error for any configuration file that prevents a start. */
export const invalidFileError = (flag: string, path: string, cause: unknown): ConfigError =>
  new ConfigError(`--${flag}: ${path} ${describeFileFault(cause)}. Correct it, and start again.`, { cause });

function parseFile(
  file: string,
  readFile: (path: string) => string,
): JsonText & { readonly value: Record<string, unknown> } {
  try {
    const { value, lineOf } = readJson(readFile(file));
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return { value: value as Record<string, unknown>, lineOf };
    throw new Error('the file must be a JSON object, such as {"id": "n1", "data": "./data/n1"}');
  } catch (error) {
    throw invalidFileError('config', file, error);
  }
}

export function assertParsed<Value>(value: Value | Refusal, name = '', text = '', origin = ''): Value {
  if (!(value instanceof Refusal)) return value;
  // A URL can contain a password, and this error goes to the log.
  const shown = text.replace(/(?<=:\/\/).*@/s, '***@');
  throw new ConfigError(`${name}: ${JSON.stringify(shown)}${origin} ${value.sentence}.`);
}

function refuseUnknown(
  given: readonly string[],
  known: readonly string[],
  show: (name: string) => string,
  origin: string,
): void {
  for (const name of given) {
    if (known.includes(name)) continue;
    const near = nearestName(name, known);
    const hint = near === undefined ? `The settings are ${known.map(show).join(', ')}.` : `Did you mean ${show(near)}?`;
    throw new ConfigError(`${show(name)}${origin} is not a setting of this command. ${hint}`);
  }
}

/** Variables that Kubernetes sets in every container beside a service named `quorate...`. They are not settings. */
const kubernetesVariable = /^QUORATE_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_.+)?)$/;

/** A warning for each variable that begins with `QUORATE_` and names none of `settings`. */
export function strangersIn(variables: readonly string[], settings: readonly string[]): string[] {
  const known = settings.map(environmentName);
  const strangers = variables.filter(
    (name) => name.startsWith('QUORATE_') && !known.includes(name) && !kubernetesVariable.test(name),
  );
  return strangers.map((name) => {
    const near = nearestName(name, known);
    return `${name} is not a setting and has no effect.${near === undefined ? '' : ` Did you mean ${near}?`}`;
  });
}

const inQuotes = /^(?:"([^"]*)"|'([^']*)'|[\u2018-\u201F]([^\u2018-\u201F]*)[\u2018-\u201F])$/s;
/** One part of a list, as in `"a","b"` or `n1="host:1",n2="host:2"`. */
const partInQuotes = /(?<=^|[,=])\s*(["'])([^"',]*)\1\s*(?=,|$)/g;
const comment = /^("[^"]*"|'[^']*'|[^"'#]*?)\s+#.*$/s;

/**
 * Strips surrounding quotes and whitespace from a value. `docker run --env-file` and YAML lists keep quotes, and Windows adds
 * line endings and byte order marks.
 */
function meantText(given: string): string {
  const text = given.trim();
  const [, ...inner] = inQuotes.exec(text) ?? [];
  const found = inner.find((one) => one !== undefined);
  return found === undefined ? text.replaceAll(partInQuotes, '$2') : meantText(found);
}

/** The same for a variable. Docker also keeps a comment behind the value. */
const meantByVariable = (given: string): string => meantText(given.trim().replace(comment, '$1'));

/**
 * The text for a value in a JSON file, for a setting with this placeholder. null: the setting is not set. undefined: the value
 * means nothing there.
 */
function meantByJson(value: unknown, placeholder: string): string | null | undefined {
  const isSwitch = placeholder === '';
  if (typeof value === 'string') return meantText(value);
  if (typeof value === 'number') return String(value);
  if (value === null || (value === false && !isSwitch)) return null;
  if (typeof value === 'boolean') return isSwitch ? String(value) : undefined;
  const parts = Array.isArray(value)
    ? (value as unknown[])
    : Object.entries(value as object).flatMap(([name, one]) => [one].flat().map((each) => `${name}=${String(each)}`));
  const isList = Array.isArray(value) ? placeholder.includes(',...') : placeholder.startsWith('ID=');
  const isPlain = parts.every((part) => ['string', 'number'].includes(typeof part) && !String(part).includes(','));
  return isList && isPlain ? parts.map((part) => meantText(String(part))).join(',') : undefined;
}
