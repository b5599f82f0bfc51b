/**
 * Schema combinators for peer messages and on-disk records. `shape` combines one reader per field into a reader for the
 * whole object, and `Read` infers the resulting type. Property names are the serialized keys. Unknown fields are
 * ignored, because a newer version may have written them.
 */
import {
  asIndex,
  asTerm,
  type BootId,
  type EntryHash,
  type LogIndex,
  type LogPosition,
  type NodeId,
  type ReplicaId,
  type Term,
} from '../raft/types.ts';

/**
 * Validates and returns a value decoded from msgpack or JSON. A missing field is passed as undefined. Throws
 * `ShapeError` if the value does not match.
 */
export type Reader<T> = (value: unknown) => T;
export type Read<Schema extends Reader<unknown>> = ReturnType<Schema>;

/**
 * One reader per field of `T`. Use it with `satisfies`, so that adding a field to `T` without a reader fails to
 * compile.
 */
export type ReadersOf<T> = { readonly [Name in keyof T]-?: Reader<T[Name]> };
type Readers = Readonly<Record<string, Reader<unknown>>>;
type Fields<Schema extends Readers> = {
  readonly [Name in keyof Schema as undefined extends Read<Schema[Name]> ? never : Name]: Read<Schema[Name]>;
} & {
  readonly [Name in keyof Schema as undefined extends Read<Schema[Name]> ? Name : never]?: Exclude<
    Read<Schema[Name]>,
    undefined
  >;
};

/** A value does not match its schema. The message includes the path to the offending field. */
export class ShapeError extends Error {
  override readonly name = 'ShapeError';
  readonly #reason: string;
  readonly #path: readonly string[];

  constructor(reason: string, path: readonly string[] = []) {
    super(`${path.length === 0 ? 'value' : path.toReversed().join('.')} ${reason}`);
    this.#reason = reason;
    this.#path = path;
  }

  withParentField(name: string): ShapeError {
    return new ShapeError(this.#reason, [...this.#path, name]);
  }
}

/** Describes a value for an error message: the start of a string, or only the type of any other value. */
const describeValue = (value: unknown): string => (typeof value === 'string' ? value.slice(0, 64) : typeof value);

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Accepts a msgpack map or a JSON object. */
function toMap(value: unknown): ReadonlyMap<unknown, unknown> {
  if (value instanceof Map) return value;
  if (isRecord(value)) return new Map(Object.entries(value));
  throw new ShapeError('must be a map');
}

export function shape<Schema extends Readers>(readers: Schema): Reader<Fields<Schema>> {
  const fields = Object.entries(readers).map(([name, read]) => ({ name, read }));
  return (value) => {
    const isMap = value instanceof Map;
    if (!isMap && !isRecord(value)) throw new ShapeError('must be a map');
    const result: Record<string, unknown> = {};
    let currentField = '';
    try {
      for (const { name, read } of fields) {
        currentField = name;
        const field = read(isMap ? value.get(name) : Object.hasOwn(value, name) ? value[name] : undefined);
        if (field !== undefined) result[name] = field;
      }
    } catch (error) {
      throw error instanceof ShapeError ? error.withParentField(currentField) : error;
    }
    return result as Fields<Schema>;
  };
}

type Kinds = Readonly<Record<string, Readers>>;
type Variants<Tag extends string, Schema extends Kinds, Common extends Readers> = {
  [Kind in keyof Schema]: Fields<Common> & { readonly [Name in Tag]: Kind } & Fields<Schema[Kind]>;
}[keyof Schema];

/**
 * Reads a discriminated union. The field `tag` selects the variant, and every variant starts with the fields in
 * `common`.
 */
export function variants<Tag extends string, Schema extends Kinds, Common extends Readers = {}>(
  tag: Tag,
  kinds: Schema,
  common = {} as Common,
): Reader<Variants<Tag, Schema, Common>> {
  const readersByKind = new Map<unknown, Reader<unknown>>(
    Object.entries(kinds).map(([kind, readers]) => [kind, shape({ ...common, [tag]: () => kind, ...readers })]),
  );
  return (value) => {
    const kind = toMap(value).get(tag);
    const read = readersByKind.get(kind);
    if (read === undefined) throw new ShapeError(`has an unknown ${tag} (${describeValue(kind)})`);
    return read(value) as Variants<Tag, Schema, Common>;
  };
}

/** Accepts a missing field. */
export const optional =
  <T>(read: Reader<T>): Reader<T | undefined> =>
  (value) =>
    value === undefined ? undefined : read(value);

/** Supplies a default for a field that older versions do not write. */
export const withDefault =
  <T, Default>(read: Reader<T>, defaultValue: Default): Reader<T | Default> =>
  (value) =>
    value === undefined ? defaultValue : read(value);

export const nullable =
  <T>(read: Reader<T>): Reader<T | null> =>
  (value) =>
    value === null ? null : read(value);

/** An integer from 0 to 2^53 - 1. */
export const wholeNumber: Reader<number> = (value) => {
  if (!Number.isSafeInteger(value) || (value as number) < 0) throw new ShapeError('must be a non-negative integer');
  return value as number;
};

export const boolean: Reader<boolean> = (value) => {
  if (typeof value !== 'boolean') throw new ShapeError('must be a boolean');
  return value;
};

export const literal =
  <const T extends boolean>(expected: T): Reader<T> =>
  (value) => {
    if (value !== expected) throw new ShapeError(`must be ${expected}`);
    return expected;
  };

export const string: Reader<string> = (value) => {
  if (typeof value !== 'string') throw new ShapeError('must be a string');
  return value;
};

export const boundedString =
  (maxLength: number): Reader<string> =>
  (value) => {
    if (typeof value === 'string' && value.length <= maxLength) return value;
    throw new ShapeError(`must be a string of at most ${maxLength} characters`);
  };

export const oneOf =
  <const Choice extends string>(choices: readonly Choice[]): Reader<Choice> =>
  (value) => {
    const chosen = choices.find((candidate) => candidate === value);
    if (chosen === undefined) throw new ShapeError(`must be one of ${choices.join(', ')}, got ${describeValue(value)}`);
    return chosen;
  };

export const list =
  <T>(readItem: Reader<T>, maxLength = Infinity): Reader<readonly T[]> =>
  (value) => {
    if (!Array.isArray(value)) throw new ShapeError('must be a list');
    if (value.length > maxLength) throw new ShapeError(`must have at most ${maxLength} items`);
    return value.map((element) => readItem(element));
  };

export const dictionary =
  <Key extends string, T>(readKey: Reader<Key>, readValue: Reader<T>): Reader<Readonly<Record<Key, T>>> =>
  (value) =>
    Object.fromEntries([...toMap(value)].map(([name, element]) => [readKey(name), readValue(element)])) as Record<
      Key,
      T
    >;

/** A string of at most 256 characters, which is enough for any identifier. */
export const shortString: Reader<string> = boundedString(256);

export const term: Reader<Term> = (value) => asTerm(wholeNumber(value));
export const logIndex: Reader<LogIndex> = (value) => asIndex(wholeNumber(value));
export const nodeId = shortString as Reader<NodeId>;
export const bootId = shortString as Reader<BootId>;

export const replicaId: Reader<ReplicaId> = (value) => {
  const replica = shortString(value);
  const separator = replica.indexOf('#');
  if (separator < 1 || separator === replica.length - 1 || replica.includes('#', separator + 1))
    throw new ShapeError('must be a replica ID');
  return replica as ReplicaId;
};

export const hash: Reader<EntryHash> = (value) => {
  if (typeof value !== 'string' || !/^[0-9a-f]{32}$/.test(value)) throw new ShapeError('must be a hash');
  return value as EntryHash;
};

/**
 * Lenient readers for checksummed records, which must accept replica IDs and hashes in any form that an earlier version
 * wrote.
 */
export const storedReplica = string as Reader<ReplicaId>;
export const storedHash = string as Reader<EntryHash>;
export const storedEntryRef = shape({ index: logIndex, hash: storedHash });
export const storedPosition: Reader<LogPosition> = shape({ index: logIndex, term, hash: storedHash });
