/**
 * Reads the values of a table of settings. Flags override `QUORATE_*` environment variables, which override the config
 * file. The error for an invalid value names its source and the allowed values.
 *
 * An unknown flag or config file key is rejected, with a suggestion of the nearest known name. An empty variable is unset.
 * The tables are in the `*-flags.ts` files.
 *
 * No value is dropped or reinterpreted silently. A doubtful one causes a warning, so that a working configuration still
 * starts after an upgrade. It is rejected only if it would expose or lose data.
 */
import { findNearestName } from '../common/nearest-name.ts';
import { TextEncodingError } from '../platform/text-file.ts';
import { type JsonDocument, readJson } from './json-text.ts';
import { diagnoseScalar, jsonToSettingText, type SettingSyntax, stripComments, stripQuotes } from './setting-text.ts';

/** An invalid configuration. The message is one line, written for the operator. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

/** The definition of one flag, which also serves as an environment variable and a config file key. */
export interface Setting<Value> extends SettingSyntax {
  readonly description: string;
  readonly parse: (text: string) => Value | InvalidValue;
  /** A value in flag syntax, or a description in <angle brackets>. A setting without a default is required. */
  readonly default?: string;
  /** Replaces the flag's name in its environment variable, if another command gives that name a different meaning. */
  readonly variableStem?: string;
  /** Marks a command's flag as required. Completes the error message after `Specify --name`. */
  readonly requiredHint?: string;
  /**
   * What happens if a flag or config file key has several values. By default, the last is used, with a warning.
   * `combine` requires a parser that returns an array.
   */
  readonly onRepeat?: 'combine' | 'reject';
  /** Exempts a repeat from `reject` if the last value sets everything that an earlier one did. */
  readonly isFullOverride?: (lastText: string, earlierText: string) => boolean;
  /** The boolean setting with which this one has no effect, and causes a warning. */
  readonly disabledBy?: string;
  /** The setting without which this one has no effect, and causes a warning. */
  readonly requires?: string;
  /** Returns warnings about a valid value. Each completes a sentence that starts with the flag's name. */
  readonly diagnose?: (text: string) => readonly string[];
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

/** Receives a one-line warning for the operator. */
export type Warn = (message: string) => void;

/** The sources of settings. `readFile` returns the text of a file, or throws. */
export interface SettingSources {
  /** A repeated flag has an array of values. */
  readonly flags: Readonly<Record<string, unknown>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly readFile: (path: string) => string;
  /** Tests whether a path exists. A value that names an existing path is used verbatim, even if it contains quotes. */
  readonly exists?: (path: string) => boolean;
  readonly warn?: Warn;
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
  sources: SettingSources,
  fileSetting?: Setting<string>,
): { values: SettingValues<Table>; origins: Record<string, string> } {
  const { flags, readFile, warn } = sources;
  const names = Object.keys(table);
  const flagNames = fileSetting === undefined ? names : [...names, 'config'];
  rejectUnknownSettings(Object.keys(flags), flagNames, (name) => `--${name}`, '');
  rejectMarkedVariable(sources.environment);

  const configPath = fileSetting && readSetting('config', fileSetting, sources, [])?.value;
  const fileInputs = configPath === undefined ? null : readFileInputs(table, configPath, readFile);
  const values: Record<string, unknown> = {};
  const origins: Record<string, string> = {};
  for (const [name, setting] of Object.entries(table)) {
    const result = readSetting(name, setting, sources, fileInputs?.get(name) ?? []);
    if (result === null) continue;
    values[name] = result.value;
    origins[name] = result.origin;
  }
  for (const [name, { requires, disabledBy }] of Object.entries(table)) {
    if (requires !== undefined && values[requires] === undefined && (values[name] ?? false) !== false)
      warn?.(`--${name}${origins[name]} has no effect without --${requires}.`);
    if (disabledBy !== undefined && values[disabledBy] === true && values[name] !== undefined)
      warn?.(`--${name}${origins[name]} has no effect with --${disabledBy}.`);
  }
  return { values: values as SettingValues<Table>, origins };
}

/**
 * The first variable of an environment file may start with the file's byte order mark. Nothing would find it under that
 * name, which could disable authentication, or select other credentials for the bucket.
 */
function rejectMarkedVariable(environment: SettingSources['environment']): void {
  const name = Object.keys(environment).find((variable) => variable.startsWith('\uFEFF'));
  if (name !== undefined)
    throw new ConfigError(
      `The name of the variable ${name.slice(1)} starts with a byte order mark. Save its file as UTF-8 without one.`,
    );
}

/** One occurrence of a setting in a source. */
interface SettingInput {
  /** Null if a config file explicitly leaves the setting unset. */
  readonly text: string | null;
  readonly origin: string;
}

/** Parses a setting from the source with the highest precedence. Returns null if it is unset. */
function readSetting<Value>(
  name: string,
  setting: Setting<Value>,
  sources: SettingSources,
  fileInputs: readonly SettingInput[],
): { readonly value: Value; readonly origin: string } | null {
  const { flags, exists, warn } = sources;
  const flagInputs = [flags[name] ?? []].flat().map((flag): SettingInput => {
    const rawText = typeof flag === 'string' ? flag : JSON.stringify(flag);
    return { text: exists?.(rawText) === true ? rawText : stripQuotes(rawText, setting), origin: '' };
  });
  const [inputs = [], ...overridden] = [flagInputs, readVariableInputs(name, setting, sources), fileInputs].filter(
    ({ length }) => length > 0,
  );
  const selected = setting.onRepeat === 'combine' ? inputs : selectLastInput(name, setting, inputs, warn);
  const results = selected.flatMap(({ text, origin }) => {
    if (text === null) return [];
    const value = assertParsed(setting.parse(text), `--${name}`, text, origin);
    for (const warning of [...diagnoseScalar(text, setting), ...(setting.diagnose?.(text) ?? [])])
      warn?.(`--${name}${origin} ${warning}.`);
    return [{ value, origin }];
  });
  const last = results.at(-1);
  if (last === undefined) return null;
  // Overriding is routine, except for the settings whose values must not get lost.
  for (const { text, origin } of setting.onRepeat === undefined ? [] : overridden.flat())
    if (text !== null && !selected.some((input) => input.text === text))
      warn?.(`--${name}${origin} is ignored, because --${name}${last.origin} overrides it. Set it in one place.`);
  return results.length === 1 ? last : { ...last, value: [...new Set(results.flatMap(({ value }) => value))] as Value };
}

/** Returns the last occurrence, if any, and reports earlier ones that differ from it. */
function selectLastInput(
  name: string,
  { kind, onRepeat, isFullOverride, isQuery }: Setting<unknown>,
  inputs: readonly SettingInput[],
  warn: Warn | undefined,
): readonly SettingInput[] {
  const last = inputs.at(-1);
  if (last === undefined || inputs.every(({ text }) => text === last.text)) return inputs.slice(-1);
  const problem = `--${name}${last.origin} was specified more than once`;
  const advice = `Specify one ${kind === 'list' ? 'comma-separated list' : isQuery === true ? 'query with all conditions' : 'value'}.`;
  if (onRepeat === 'reject' && !inputs.every(({ text }) => isFullOverride?.(last.text ?? '', text ?? '') === true))
    throw new ConfigError(`${problem}. ${advice}`);
  warn?.(`${problem}, and its earlier values are ignored. ${advice}`);
  return [last];
}

function readVariableInputs(
  name: string,
  setting: Setting<unknown>,
  { environment, exists, warn }: SettingSources,
): SettingInput[] {
  const { variableStem = name } = setting;
  const rawText = readVariable(environment, variableStem);
  if (rawText === undefined) return [];
  const variable = toVariableName(variableStem);
  const origin = ` (from ${variable})`;
  if (exists?.(rawText) === true) return [{ text: rawText, origin }];
  const stripped = stripComments(rawText, setting);
  if (stripped.isAmbiguous)
    warn?.(`${variable} contains a "#", and the rest of that line is ignored as a comment. To keep it, use --${name}.`);
  const text = stripQuotes(stripped.text, setting);
  // Sample environment files and templates leave unused variables empty.
  return text === '' ? [] : [{ text, origin }];
}

/** Returns the occurrences of each setting in a config file. */
function readFileInputs(
  table: Settings,
  file: string,
  readFile: SettingSources['readFile'],
): ReadonlyMap<string, readonly SettingInput[]> {
  const { value: content, findLine, shadowedMembers } = readConfigFile(file, readFile);
  const members = Object.entries(content).map(([key, value]) => ({ key, path: key, value, line: findLine(key) }));
  const inputs = new Map<string, SettingInput[]>();
  for (const { key, path, value, line } of [...shadowedMembers, ...members]) {
    const location = `${file}, line ${line}`;
    // Only `cluster` takes an object, and a cluster that bootstraps without one of its members is less durable.
    if (path !== key)
      throw new ConfigError(`"${path}" (in ${location}) was specified more than once. Remove or rename one.`);
    rejectUnknownSettings([key], Object.keys(table), (name) => `"${name}"`, ` (in ${location})`);
    const text = jsonToSettingText(value, table[key] as Setting<unknown>);
    if (text === undefined)
      throw new ConfigError(
        `--${key}: ${JSON.stringify(value)} (from ${location}) has the wrong type. Use a string in double quotes.`,
      );
    inputs.set(key, [...(inputs.get(key) ?? []), { text, origin: ` (from ${location})` }]);
  }
  return inputs;
}

function readVariable(environment: SettingSources['environment'], name: string): string | undefined {
  const variable = toVariableName(name);
  const text = environment[variable];
  // A Kubernetes service named `quorate-tempo` causes QUORATE_TEMPO_PORT to be set to a URL in every container.
  return isKubernetesVariable(variable, text) ? undefined : text;
}

/**
 * Returns the end of a sentence that starts with the name of a configuration file. Omits the message of a system error,
 * which would repeat the path.
 */
export function describeFileError(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code !== undefined) return `cannot be read (${code})`;
  if (error instanceof TextEncodingError) return error.problem;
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
    const { value, ...document } = readJson(readFile(file));
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return { ...document, value: value as Record<string, unknown> };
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

/**
 * Returns the trimmed text of the file that a flag names. Throws ConfigError.
 * @param binaryHint a sentence of advice for a file that may not be text at all
 */
export function readFlagFile(
  flag: string,
  path: string,
  readFile: SettingSources['readFile'],
  binaryHint = '',
): string {
  try {
    return readFile(path).trim();
  } catch (error) {
    if (error instanceof TextEncodingError) throw new ConfigError(`--${flag}: ${error.message}. ${binaryHint}`.trim());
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

/** Whether Kubernetes sets this variable in every container, for a service named `quorate...`. */
const isKubernetesVariable = (name: string, text = ''): boolean =>
  /_(?:SERVICE_HOST|SERVICE_PORT(?:_.+)?|PORT_\d+_.+)$/.test(name) ||
  (name.endsWith('_PORT') && /^\w+:\/\//.test(text));

/** Whether Docker sets this variable in a container that is linked to one named `quorate...`. It also sets the ports. */
const isDockerLinkVariable = (name: string, text = ''): boolean =>
  name.includes('_ENV_') || (name.endsWith('_NAME') && /^\/[^/]+\/[^/]+$/.test(text));

/** Whether a variable has nothing but whitespace, quotes and a comment. */
export function isEmptyVariable(rawText: string): boolean {
  const syntax = { kind: 'scalar', placeholder: '' } as const;
  return stripQuotes(stripComments(rawText, syntax).text, syntax) === '';
}

/** Returns a message for each variable that looks like a `QUORATE_` variable but matches none of `settingNames`. */
export function describeUnknownVariables(
  environment: SettingSources['environment'],
  settingNames: readonly string[],
): string[] {
  const knownNames = settingNames.map(toVariableName);
  const unknownVariables = Object.entries(environment).filter(
    ([name, text = '']) =>
      /^[ \t]*(?:export\s+)?QUORATE[-_.]/i.test(name) &&
      !knownNames.includes(name) &&
      !isEmptyVariable(text) &&
      !isKubernetesVariable(name, text) &&
      !isDockerLinkVariable(name, text),
  );
  return unknownVariables.map(([name]) => {
    const nearest = findNearestName(name.toUpperCase(), knownNames);
    return `${name} is not a known setting. ${nearest === undefined ? 'Unset or rename it.' : `Did you mean ${nearest}?`}`;
  });
}
