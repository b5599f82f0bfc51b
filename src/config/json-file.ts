/** Reads the parts of a JSON file that an operator wrote. Errors name the place of a mistake and never quote a value. */
import { nearestName } from '../common/nearest-name.ts';
import { type JsonText, readJson } from './json-text.ts';
import { ConfigError } from './settings.ts';

/**
 * What `read` makes of the value in a JSON file. Throws ConfigError, as all functions here. If its sentence begins with a place,
 * such as `tokens[0].name`, it gets the line.
 */
export function readParts<Value>(text: string, read: (value: unknown) => Value): Value {
  let json: JsonText;
  try {
    json = readJson(text);
  } catch (error) {
    throw new ConfigError(`the file is not JSON at ${(error as Error).message}`);
  }
  try {
    return read(json.value);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const [place = ''] = /^[a-z][\w.]*(?:\[\d+\][\w.]*)*(?= )/i.exec(error.message) ?? [];
    const isPlace = typeof json.value === 'object' && Object.hasOwn(json.value ?? {}, place.replace(/[.[].*/, ''));
    throw isPlace ? new ConfigError(`line ${json.lineOf(place)}: ${error.message}`) : error;
  }
}

/** `at` names the place. */
export function objectOf(value: unknown, at: string, known: readonly string[]): Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new ConfigError(`${at} must be an object with ${known.join(', ')}`);
  for (const key of Object.keys(value)) {
    if (known.includes(key)) continue;
    const near = nearestName(key, known);
    throw new ConfigError(
      `${at} has an unknown key: ${near === undefined ? `the keys are ${known.join(', ')}` : `did you mean "${near}"?`}`,
    );
  }
  return value as Record<string, unknown>;
}

/** A text alone is a list of one. */
export function listOf(value: unknown, at: string): readonly unknown[] {
  if (typeof value === 'string') return [value];
  if (!Array.isArray(value)) throw new ConfigError(`${at} must be a list`);
  return value;
}
