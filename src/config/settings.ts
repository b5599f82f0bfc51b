/**
 * Reads the values of a table of settings. Flags override `QUORATE_*` environment variables, which override the config
 * file. The error for an invalid value names its source and the allowed values.
 *
 * An unknown flag or config file key is rejected, with a suggestion of the nearest known name. An unknown variable only
 * causes a warning, because it may belong to another program. The tables are in the `*-flags.ts` files.
 */
import { findNearestName } from '../common/nearest-name.ts';
import { type JsonDocument, readJson } from './json-text.ts';

/** An invalid configuration. The message is one line, written for the operator. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

/** The definition of one flag, which also serves as an environment variable and a config file key. */
export interface Setting<Value> {
  /** Whether the value is one token or path, a list of items, or free text in which punctuation is significant. */
  readonly kind: 'scalar' | 'list' | 'text';
  /** The form of the value in usage text, such as `HOST:PORT`. Empty for a boolean flag. */
  readonly placeholder: string;
  readonly description: string;
  readonly parse: (text: string) => Value | InvalidValue;
  /** A value in flag syntax, or a description in <angle brackets>. A setting without a default is required. */
  readonly default?: string;
  /** Marks a command's flag as required. Completes the error message after `Specify --name`. */
  readonly requiredHint?: string;
  /** Marks text in which punctuation is significant: the quotes in a query, or the `#` in the ticket `case #12`. */
  readonly syntax?: 'query' | 'ticket';
}

/** Returned by a parser for an invalid value. `reason` completes a sentence that starts with the quoted value. */
export class InvalidValue {
  readonly reason: string;
  constructor(reason: string) {
    this.reason = reason;
  }
}

export type Settings = Readonly<Record<string, Setting<unknown>>>;

/** Type-checks a table of settings, and preserves its literal types. */
export const defineSettings = <const Table extends Settings>(settings: Table): Table => settings;

export type SettingValues<Table extends Settings> = {
  -readonly [Name in keyof Table]: Exclude<ReturnType<Table[Name]['parse']>, InvalidValue> | undefined;
};

type CamelCase<Name extends string> = Name extends `${infer Word}-${infer Rest}`
  ? `${Word}${Capitalize<CamelCase<Rest>>}`
  : Name;

/**
 * Values keyed in camel case (`service-graph` becomes `serviceGraph`). An unset value is null, or false for a boolean
 * flag.
 */
export type CamelCaseValues<Table extends Settings> = {
  readonly [Name in keyof Table & string as CamelCase<Name>]: boolean extends SettingValues<Table>[Name]
    ? boolean
    : Exclude<SettingValues<Table>[Name], undefined> | null;
};

export function toCamelCaseValues<Table extends Settings>(
  table: Table,
  values: Partial<SettingValues<Table>>,
): CamelCaseValues<Table> {
  const entries = Object.entries(table).map(([name, { placeholder }]) => [
    name.replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase()),
    values[name] ?? (placeholder === '' ? false : null),
  ]);
  return Object.fromEntries(entries) as CamelCaseValues<Table>;
}

/** The sources of settings. `readFile` returns the text of a file, or throws. */
export interface SettingSources {
  readonly flags: Readonly<Record<string, unknown>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly readFile: (path: string) => string;
  /** Tests whether a path exists. A value that names an existing path is used verbatim, even if it contains quotes. */
  readonly exists?: (path: string) => boolean;
}

/** Converts `log-level` to `QUORATE_LOG_LEVEL`. */
export const toVariableName = (name: string): string => `QUORATE_${name.toUpperCase().replaceAll('-', '_')}`;

/**
 * Parses every setting of `table` that is set. `fileSetting` is the `--config` flag, for commands that have one.
 * `origins` has a suffix for error messages about each value: ` (from X)`, or '' if the value came from a flag.
 * Throws ConfigError.
 */
export function readSettings<Table extends Settings>(
  table: Table,
  { flags, environment, readFile, exists = () => false }: SettingSources,
  fileSetting?: Setting<string>,
): { values: SettingValues<Table>; origins: Record<string, string> } {
  const names = Object.keys(table);
  const flagNames = fileSetting === undefined ? names : [...names, 'config'];
  rejectUnknownSettings(Object.keys(flags), flagNames, (name) => `--${name}`, '');

  const normalizeUnlessPath = (rawText: string, normalize: (text: string) => string): string =>
    exists(rawText) ? rawText : normalize(rawText);

  const rawValues = new Map<string, { setting: Setting<unknown>; text: string; origin: string }>();
  const configPathText = flags['config'] ?? (readVariable(environment, 'config') || undefined);
  if (fileSetting !== undefined && typeof configPathText === 'string') {
    const configPath = assertParsed(
      fileSetting.parse(normalizeUnlessPath(configPathText, normalizeValue)),
      '--config',
      configPathText,
    );
    const { value: content, findLine } = readConfigFile(configPath, readFile);
    for (const [name, value] of Object.entries(content)) {
      const location = `${configPath}, line ${findLine(name)}`;
      rejectUnknownSettings([name], names, (key) => `"${key}"`, ` (in ${location})`);
      const setting = table[name] as Setting<unknown>;
      const text = jsonToSettingText(value, setting);
      if (text === undefined)
        throw new ConfigError(
          `--${name}: ${JSON.stringify(value)} (from ${location}) has the wrong type. Use a string in double quotes.`,
        );
      if (text !== null) rawValues.set(name, { setting, text, origin: ` (from ${location})` });
    }
  }
  for (const [name, setting] of Object.entries(table)) {
    const { syntax } = setting;
    const normalize = syntax === 'query' ? stripOuterQuotes : normalizeValue;
    const variableValue = readVariable(environment, name);
    const text =
      variableValue === undefined
        ? ''
        : normalizeUnlessPath(variableValue, (raw) => normalize(stripComments(raw, syntax)));
    // Sample environment files leave unused variables empty, so empty means unset. The exception is a setting that
    // accepts an empty value, such as a boolean flag, which is then enabled.
    if (variableValue !== undefined && (text !== '' || !(setting.parse('') instanceof InvalidValue)))
      rawValues.set(name, { setting, text, origin: ` (from ${toVariableName(name)})` });
    const flag = flags[name];
    const flagText = typeof flag === 'string' ? flag : JSON.stringify(flag);
    if (flagText !== undefined)
      rawValues.set(name, { setting, text: normalizeUnlessPath(flagText, normalize), origin: '' });
  }

  const values: Record<string, unknown> = {};
  const origins: Record<string, string> = {};
  for (const [name, { setting, text, origin }] of rawValues) {
    values[name] = assertParsed(setting.parse(text), `--${name}`, text, origin);
    origins[name] = origin;
  }
  return { values: values as SettingValues<Table>, origins };
}

/**
 * Reads the environment variable of a setting. Also tries the name with a leading byte order mark, which the first
 * variable of an environment file may have.
 */
function readVariable(environment: SettingSources['environment'], name: string): string | undefined {
  const variable = toVariableName(name);
  const text = environment[variable] ?? environment[`\uFEFF${variable}`];
  // A Kubernetes service named `quorate-tempo` causes QUORATE_TEMPO_PORT to be set to a URL in every container.
  return kubernetesVariablePattern.test(variable) && /^\w+:\/\//.test(text ?? '') ? undefined : text;
}

/**
 * Returns the end of a sentence that starts with the name of a configuration file. Omits the message of a system error,
 * which would repeat the path.
 */
export function describeFileError(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code !== undefined) return `cannot be read (${code})`;
  return `is invalid (${error instanceof SyntaxError ? `JSON syntax error at ${message}` : message})`;
}

/** Creates the error for a configuration file that prevents startup. */
export const createInvalidFileError = (flag: string, path: string, cause: unknown): ConfigError =>
  new ConfigError(`--${flag}: ${path} ${describeFileError(cause)}. Fix the file and try again.`, { cause });

function readConfigFile(
  file: string,
  readFile: (path: string) => string,
): JsonDocument & { readonly value: Record<string, unknown> } {
  try {
    const { value, findLine } = readJson(readFile(file));
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return { value: value as Record<string, unknown>, findLine };
    throw new Error('the file must be a JSON object, such as {"id": "n1", "data": "./data/n1"}');
  } catch (error) {
    throw createInvalidFileError('config', file, error);
  }
}

/** Parses the default of a setting, which must be a value and not a description. */
export const getDefaultValue = <Value>(setting: Setting<Value> & { readonly default: string }): Value =>
  assertParsed(setting.parse(setting.default));

/**
 * Rejects `dependentFlags`, given that `requiredFlag` is absent. Ignoring them would let the operator rely on a setting
 * that is not in effect. A boolean flag that is off is allowed. `hint` has the form of `Setting.requiredHint`.
 */
export function rejectOrphanFlags<Values>(
  values: Values,
  dependentFlags: readonly (keyof Values & string)[],
  requiredFlag: string,
  hint: string,
): void {
  const orphanFlag = dependentFlags.find((name) => values[name] !== undefined && values[name] !== false);
  if (orphanFlag !== undefined)
    throw new ConfigError(`--${orphanFlag} requires --${requiredFlag}. Specify --${requiredFlag} ${hint}.`);
}

/** Returns the trimmed text of the file that a flag names. Throws ConfigError. */
export function readFlagFile(flag: string, path: string, readFile: SettingSources['readFile']): string {
  try {
    return readFile(path).trim();
  } catch (error) {
    throw new ConfigError(
      `--${flag}: failed to read ${path} (${(error as Error).message}). Check the path and its permissions.`,
    );
  }
}

/** Returns the value, or throws ConfigError if it is invalid. The other parameters are parts of the error message. */
export function assertParsed<Value>(value: Value | InvalidValue, name = '', text = '', origin = ''): Value {
  if (!(value instanceof InvalidValue)) return value;
  // Mask credentials in URLs, because this error is logged.
  const masked = text.replace(/(?<=:\/\/).*@/s, '***@');
  throw new ConfigError(`${name}: ${JSON.stringify(masked)}${origin} ${value.reason}.`);
}

function rejectUnknownSettings(
  names: readonly string[],
  knownNames: readonly string[],
  format: (name: string) => string,
  origin: string,
): void {
  for (const name of names) {
    if (knownNames.includes(name)) continue;
    const nearest = findNearestName(name, knownNames);
    const hint =
      nearest === undefined
        ? `Valid settings are ${knownNames.map(format).join(', ')}.`
        : `Did you mean ${format(nearest)}?`;
    throw new ConfigError(`${format(name)}${origin} is not a valid setting for this command. ${hint}`);
  }
}

/**
 * Matches the variables that Kubernetes sets in every container for a service named `quorate...`. They are not
 * settings.
 */
const kubernetesVariablePattern = /^QUORATE_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_.+)?)$/;

/** Returns a warning for each variable that starts with `QUORATE_` but matches none of `settingNames`. */
export function describeUnknownVariables(variableNames: readonly string[], settingNames: readonly string[]): string[] {
  const knownNames = settingNames.map(toVariableName);
  const unknownNames = variableNames.filter(
    (name) => name.startsWith('QUORATE_') && !knownNames.includes(name) && !kubernetesVariablePattern.test(name),
  );
  return unknownNames.map((name) => {
    const nearest = findNearestName(name, knownNames);
    return `${name} is not a known setting and is ignored.${nearest === undefined ? '' : ` Did you mean ${nearest}?`}`;
  });
}

const quotedPattern = /^(?:"([^"]*)"|'([^']*)'|[\u2018-\u201F]([^\u2018-\u201F]*)[\u2018-\u201F])$/s;
/** Matches a quoted list item, as in `"a","b"` or `n1="host:1",n2="host:2"`. */
const quotedItemPattern = /(?<=^|[,=])\s*(["'])([^"',]*)\1\s*(?=,|$)/g;
const quotedWithCommentPattern = /^("[^"]*"|'[^']*')\s+#[^\n]*$/;
/** Each pattern captures the part of a line that precedes a comment. A `#` inside quotes does not start one. */
const commentPatterns = {
  default: /^((?:"[^"]*"|'[^']*'|[^"'])*?)\s+#.*$/s,
  // A line with quotes is left to the query parser.
  query: /^([^"'#]*?)\s+#.*$/s,
  ticket: /^([^"']*?)\s+#\s.*$/s,
};

/**
 * Strips surrounding quotes and whitespace from a value. `docker run --env-file` and YAML lists keep quotes, and
 * Windows adds line endings and byte order marks.
 */
function stripOuterQuotes(rawText: string): string {
  const text = rawText.trim();
  const [, ...groups] = quotedPattern.exec(text) ?? [];
  const unquoted = groups.find((group) => group !== undefined);
  return unquoted === undefined ? text : stripOuterQuotes(unquoted);
}

/** Like `stripOuterQuotes`, but also unquotes each item of a list. */
const normalizeValue = (rawText: string): string => stripOuterQuotes(rawText).replaceAll(quotedItemPattern, '$2');

/** Strips the comments that Docker's environment files and YAML blocks leave in a variable. */
function stripComments(rawText: string, syntax: keyof typeof commentPatterns = 'default'): string {
  const text = rawText.trim().replace(quotedWithCommentPattern, '$1');
  // Unquote a multi-line value first. Otherwise, the unmatched quote on its first or last line can prevent that line's
  // comment from being stripped.
  const lines = (syntax === 'default' && text.includes('\n') ? stripOuterQuotes(text) : text).split('\n');
  return lines
    .filter((line) => lines.length === 1 || !/^\s*#/.test(line))
    .map((line) => line.replace(commentPatterns[syntax], '$1'))
    .join('\n');
}

/**
 * Converts a config file value to flag syntax. Returns null if the value leaves the setting unset, and undefined if its
 * type does not fit `placeholder`.
 */
function jsonToSettingText(value: unknown, { kind, placeholder }: Setting<unknown>): string | null | undefined {
  const isBoolean = placeholder === '';
  if (typeof value === 'string') return normalizeValue(value);
  if (typeof value === 'number') return String(value);
  // A setting that accepts `off` is on by default, so treating false as unset would do the opposite of what was meant.
  if (typeof value === 'boolean' && placeholder.endsWith('|off')) return String(value);
  if (value === null || (value === false && !isBoolean)) return null;
  if (typeof value === 'boolean') return isBoolean ? String(value) : undefined;
  const parts = Array.isArray(value)
    ? (value as unknown[])
    : Object.entries(value as object).flatMap(([name, nested]) =>
        [nested].flat().map((item) => `${name}=${String(item)}`),
      );
  const isList = Array.isArray(value) ? kind === 'list' : placeholder.startsWith('ID=');
  const areAllScalars = parts.every(
    (part) => ['string', 'number'].includes(typeof part) && !String(part).includes(','),
  );
  return isList && areAllScalars ? parts.map((part) => normalizeValue(String(part))).join(',') : undefined;
}
