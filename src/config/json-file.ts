/**
 * Helpers that validate JSON configuration files. They throw ConfigError, which gives the path of the invalid value but
 * never quotes the value.
 */
import { findNearestName } from '../common/nearest-name.ts';
import { type JsonDocument, readJson } from './json-text.ts';
import type { NameProblem } from './name-problems.ts';
import { ConfigError, type Warn } from './settings.ts';

/** Reports a doubtful value. `problem` completes a sentence that starts with `path`. */
export type WarnAtPath = (path: string, problem: string) => void;

interface JsonFileOptions {
  readonly warn: Warn | undefined;
  /** Matches the paths that must not be repeated, because dropping a value would change access or hide data. */
  readonly uniqueKeys?: RegExp;
}

/**
 * Parses `text` and passes the value to `decode`. If an error message starts with a path such as `tokens[0].name`, the
 * line number is prepended.
 */
export function parseJsonFile<Value>(
  text: string,
  decode: (value: unknown, warn: WarnAtPath) => Value,
  { warn, uniqueKeys }: JsonFileOptions,
): Value {
  let json: JsonDocument;
  try {
    json = readJson(text);
  } catch (error) {
    throw new ConfigError(`JSON syntax error at ${(error as Error).message}`);
  }
  let decoded: Value;
  try {
    decoded = decode(json.value, (path, problem) => warn?.(`line ${json.findLine(path)}: ${path} ${problem}`));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const [path = ''] = /^[a-z][\w.]*(?:\[\d+\][\w.]*)*(?= )/i.exec(error.message) ?? [];
    const startsWithKnownPath =
      typeof json.value === 'object' && Object.hasOwn(json.value ?? {}, path.replace(/[.[].*/, ''));
    throw startsWithKnownPath ? new ConfigError(`line ${json.findLine(path)}: ${error.message}`) : error;
  }
  for (const { path, line } of json.shadowedMembers) {
    const problem = `line ${line}: ${path} is set again on line ${json.findLine(path)}`;
    if (uniqueKeys?.test(path) === true) throw new ConfigError(`${problem}: merge the values, or remove one`);
    warn?.(`${problem}, so the earlier value is ignored`);
  }
  return decoded;
}

/** Requires an object that has only the allowed keys. `path` locates the value in error messages. */
export function expectObject(value: unknown, path: string, allowedKeys: readonly string[]): Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new ConfigError(`${path} must be an object: valid keys are ${allowedKeys.join(', ')}`);
  for (const key of Object.keys(value)) {
    if (allowedKeys.includes(key)) continue;
    const nearest = findNearestName(key, allowedKeys);
    throw new ConfigError(
      `${path} has an unknown key: ${nearest === undefined ? `valid keys are ${allowedKeys.join(', ')}` : `did you mean "${nearest}"?`}`,
    );
  }
  return value as Record<string, unknown>;
}

/** Accepts a single string as a list of one element. */
export function expectList(value: unknown, path: string): readonly unknown[] {
  if (typeof value === 'string') return [value];
  if (!Array.isArray(value)) throw new ConfigError(`${path} must be a list`);
  return value;
}

interface NameCheck {
  readonly findProblem: (name: string) => NameProblem | null;
  /** Whether a name that matches nothing would lose or expose data. If so, an implausible name is rejected. */
  readonly isStrict: boolean;
  readonly warn: WarnAtPath;
}

/**
 * Parses names that are matched literally, and reports those that look like lists or patterns. An item of the form
 * `{"literal": NAME}` is exempt. Returns null if the list is empty or has an item of another type.
 */
export function parseNames(value: unknown, path: string, { findProblem, isStrict, warn }: NameCheck): string[] | null {
  const names = expectList(value, path).map((item, index) => {
    const itemPath = Array.isArray(value) ? `${path}[${index}]` : path;
    if (typeof item === 'object' && item !== null && 'literal' in item)
      return expectObject(item, itemPath, ['literal'])['literal'];
    const problem = typeof item === 'string' ? findProblem(item) : null;
    if (problem === null) return item;
    const message = `${problem.reason}: list each exact name separately, as in ["a", "b"], or confirm this one with [{"literal": "NAME"}]`;
    if (isStrict && !problem.isPlausible) throw new ConfigError(`${itemPath} ${message}`);
    warn(itemPath, message);
    return item;
  });
  return names.length > 0 && names.every((name) => typeof name === 'string') ? names : null;
}
