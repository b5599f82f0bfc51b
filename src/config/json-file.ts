/**
 * Helpers that validate JSON configuration files. They throw ConfigError, which gives the path of the invalid value but
 * never quotes the value.
 */
import { findNearestName } from '../common/nearest-name.ts';
import { type JsonDocument, readJson } from './json-text.ts';
import { ConfigError } from './settings.ts';

/**
 * Parses `text` and passes the value to `decode`. If an error message starts with a path such as `tokens[0].name`, the
 * line number is prepended.
 */
export function parseJsonFile<Value>(text: string, decode: (value: unknown) => Value): Value {
  let json: JsonDocument;
  try {
    json = readJson(text);
  } catch (error) {
    throw new ConfigError(`JSON syntax error at ${(error as Error).message}`);
  }
  try {
    return decode(json.value);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const [path = ''] = /^[a-z][\w.]*(?:\[\d+\][\w.]*)*(?= )/i.exec(error.message) ?? [];
    const startsWithKnownPath =
      typeof json.value === 'object' && Object.hasOwn(json.value ?? {}, path.replace(/[.[].*/, ''));
    throw startsWithKnownPath ? new ConfigError(`line ${json.findLine(path)}: ${error.message}`) : error;
  }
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
