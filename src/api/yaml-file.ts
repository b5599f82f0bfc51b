/** Reads a YAML file of rules, with errors that give the line. */
import { type Document, isMap, isNode, isScalar, LineCounter, parseDocument } from 'yaml';
import { toError } from '../common/errors.ts';
import { findNearestName } from '../common/nearest-name.ts';
import { InvalidValue } from '../config/settings.ts';
import { isObject } from './json/json-fields.ts';

type Path = readonly (string | number)[];

export class FieldError extends Error {
  readonly path: Path;

  constructor(path: Path, message: string) {
    super(message);
    this.path = path;
  }
}

/** A YAML mapping whose errors carry their location. */
export class Mapping {
  readonly values: Readonly<Record<string, unknown>>;
  readonly path: Path;

  constructor(value: unknown, path: Path, expectation: string) {
    if (!isObject(value)) throw new FieldError(path, expectation);
    this.values = value;
    this.path = path;
  }

  createError(key: string, message: string): FieldError {
    return new FieldError([...this.path, key], message);
  }

  requireKnownKeys(knownKeys: readonly string[]): void {
    const key = Object.keys(this.values).find((name) => !knownKeys.includes(name));
    if (key === undefined) return;
    const nearest = findNearestName(key, knownKeys);
    const advice = nearest === undefined ? `use ${knownKeys.join(', ')}` : `did you mean ${nearest}?`;
    throw this.createError(key, `unknown key ${JSON.stringify(key.slice(0, 64))}: ${advice}`);
  }

  rejectKeys(keys: readonly string[], reason: string): void {
    const key = keys.find((name) => name in this.values);
    if (key !== undefined) throw this.createError(key, `${key} ${reason}`);
  }

  /** Without `defaultText`, the key is required. */
  read<Value>(key: string, parse: (text: string) => Value | InvalidValue, defaultText?: string): Value {
    const { [key]: text = defaultText } = this.values;
    if (text === undefined) throw this.createError(key, `${key} is required`);
    if (typeof text !== 'string') throw this.createError(key, `${key} must be a string: put it in single quotes`);
    try {
      const value = parse(text.trim());
      if (value instanceof InvalidValue) throw new Error(`${JSON.stringify(text.slice(0, 64))} ${value.reason}`);
      return value;
    } catch (error) {
      throw this.createError(key, `${key}: ${toError(error).message}`);
    }
  }
}

/** Passes the document to `read`. Throws an error whose message starts with the line number. */
export function parseYamlFile<Result>(content: string, read: (value: unknown) => Result): Result {
  const lineCounter = new LineCounter();
  // In the failsafe schema every scalar is a string, so a label such as `1.10` or `no` keeps its spelling.
  const options = { lineCounter, schema: 'failsafe', merge: true, prettyErrors: false, logLevel: 'error' } as const;
  const document = parseDocument(content.replaceAll(/\r\n?/g, '\n'), options);
  const createError = (offset: number, message: string): Error =>
    new Error(`line ${Math.max(1, lineCounter.linePos(offset).line)}: ${message}`);
  const [problem] = [...document.errors, ...document.warnings];
  if (problem?.code === 'MULTIPLE_DOCS') throw createError(problem.pos[0], 'the file must be a single YAML document');
  if (problem !== undefined)
    throw createError(
      problem.pos[0],
      `invalid YAML: ${problem.message}. Check the indentation, and put queries in single quotes`,
    );
  try {
    return read(document.toJS());
  } catch (error) {
    throw createError(error instanceof FieldError ? findOffset(document, error.path) : 0, toError(error).message);
  }
}

/** Returns the position of a key or list item or, if it is missing, of its nearest ancestor. */
function findOffset(document: Document, path: Path): number {
  if (path.length === 0) return 0;
  const parent = document.getIn(path.slice(0, -1), true);
  const node = isMap(parent)
    ? parent.items.find(({ key }) => isScalar(key) && key.value === path.at(-1))?.key
    : document.getIn(path, true);
  return (isNode(node) ? node.range?.[0] : undefined) ?? findOffset(document, path.slice(0, -1));
}
