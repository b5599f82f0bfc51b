/**
 * One description for each message between nodes and for each record on disk. A `shape` has a reader for each field, and
 * is itself the reader of the whole; `Read` is the type of what it reads. So a new field takes one line. Fields without
 * a reader are skipped: a newer version may have written them.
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

/** Checks a value from msgpack or JSON, and returns it. A field that is missing is undefined. Throws `ShapeError`. */
export type Reader<T> = (value: unknown) => T;
export type Read<Of extends Reader<unknown>> = ReturnType<Of>;

/** A reader for each field of `T`. For a type that is declared elsewhere, the compiler asks for those of new fields. */
export type ReadersOf<T> = { readonly [Name in keyof T]-?: Reader<T[Name]> };
type Readers = Readonly<Record<string, Reader<unknown>>>;
type Fields<Of extends Readers> = {
  readonly [Name in keyof Of as undefined extends Read<Of[Name]> ? never : Name]: Read<Of[Name]>;
} & {
  readonly [Name in keyof Of as undefined extends Read<Of[Name]> ? Name : never]?: Exclude<Read<Of[Name]>, undefined>;
};

/** A value that does not have its shape. The message names it and the fields around it. */
export class ShapeError extends Error {
  override readonly name = 'ShapeError';
  readonly #fault: string;
  readonly #path: readonly string[];

  constructor(fault: string, path: readonly string[] = []) {
    super(`${path.length === 0 ? 'it' : path.join(' in ')} ${fault}`);
    this.#fault = fault;
    this.#path = path;
  }

  in(name: string): ShapeError {
    return new ShapeError(this.#fault, [...this.#path, name]);
  }
}

/** Nothing else has a short text. */
const shown = (value: unknown): string => (typeof value === 'string' ? value.slice(0, 64) : typeof value);

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** A map of msgpack, or an object of JSON. */
function mapIn(value: unknown): ReadonlyMap<unknown, unknown> {
  if (value instanceof Map) return value;
  if (isRecord(value)) return new Map(Object.entries(value));
  throw new ShapeError('is not a map');
}

export function shape<Of extends Readers>(readers: Of): Reader<Fields<Of>> {
  const fields = Object.entries(readers).map(([name, read]) => ({ name, read }));
  return (value) => {
    const isMap = value instanceof Map;
    if (!isMap && !isRecord(value)) throw new ShapeError('is not a map');
    const found: Record<string, unknown> = {};
    let at = '';
    try {
      for (const { name, read } of fields) {
        at = name;
        const field = read(isMap ? value.get(name) : Object.hasOwn(value, name) ? value[name] : undefined);
        if (field !== undefined) found[name] = field;
      }
    } catch (error) {
      throw error instanceof ShapeError ? error.in(at) : error;
    }
    return found as Fields<Of>;
  };
}

type Kinds = Readonly<Record<string, Readers>>;
type Variants<Tag extends string, Of extends Kinds, Common extends Readers> = {
  [Kind in keyof Of]: Fields<Common> & { readonly [Name in Tag]: Kind } & Fields<Of[Kind]>;
}[keyof Of];

/** Several shapes, which begin with the fields of `common`. The field `tag` says which one a value has. */
export function variants<Tag extends string, Of extends Kinds, Common extends Readers = Record<never, never>>(
  tag: Tag,
  kinds: Of,
  common = {} as Common,
): Reader<Variants<Tag, Of, Common>> {
  const shapes = new Map<unknown, Reader<unknown>>(
    Object.entries(kinds).map(([kind, own]) => [kind, shape({ ...common, [tag]: () => kind, ...own })]),
  );
  return (value) => {
    const kind = mapIn(value).get(tag);
    const read = shapes.get(kind);
    if (read === undefined) throw new ShapeError(`has an unknown ${tag} (${shown(kind)})`);
    return read(value) as Variants<Tag, Of, Common>;
  };
}

/** A field that may be missing. */
export const optional =
  <T>(read: Reader<T>): Reader<T | undefined> =>
  (value) =>
    value === undefined ? undefined : read(value);

/** A field that older versions do not write. */
export const orElse =
  <T, Else>(read: Reader<T>, missing: Else): Reader<T | Else> =>
  (value) =>
    value === undefined ? missing : read(value);

export const nullable =
  <T>(read: Reader<T>): Reader<T | null> =>
  (value) =>
    value === null ? null : read(value);

/** A whole number from 0 to 2^53 - 1. */
export const wholeNumber: Reader<number> = (value) => {
  if (!Number.isSafeInteger(value) || (value as number) < 0) throw new ShapeError('is not a whole number');
  return value as number;
};

export const yesOrNo: Reader<boolean> = (value) => {
  if (typeof value !== 'boolean') throw new ShapeError('is not true or false');
  return value;
};

export const exactly =
  <const T extends boolean>(wanted: T): Reader<T> =>
  (value) => {
    if (value !== wanted) throw new ShapeError(`is not ${wanted}`);
    return wanted;
  };

export const text: Reader<string> = (value) => {
  if (typeof value !== 'string') throw new ShapeError('is not a string');
  return value;
};

export const textUpTo =
  (lengthMax: number): Reader<string> =>
  (value) => {
    if (typeof value === 'string' && value.length <= lengthMax) return value;
    throw new ShapeError(`is not a string of at most ${lengthMax} characters`);
  };

export const choice =
  <const Choice extends string>(choices: readonly Choice[]): Reader<Choice> =>
  (value) => {
    const chosen = choices.find((one) => one === value);
    if (chosen === undefined) throw new ShapeError(`is none of ${choices.join(', ')} (${shown(value)})`);
    return chosen;
  };

export const list =
  <T>(item: Reader<T>, lengthMax = Infinity): Reader<readonly T[]> =>
  (value) => {
    if (!Array.isArray(value)) throw new ShapeError('is not a list');
    if (value.length > lengthMax) throw new ShapeError(`is a list of more than ${lengthMax} items`);
    return value.map((one) => item(one));
  };

export const dictionary =
  <Key extends string, T>(key: Reader<Key>, item: Reader<T>): Reader<Readonly<Record<Key, T>>> =>
  (value) =>
    Object.fromEntries([...mapIn(value)].map(([name, one]) => [key(name), item(one)])) as Record<Key, T>;

/** No name is longer. */
export const shortText: Reader<string> = textUpTo(256);

export const term: Reader<Term> = (value) => asTerm(wholeNumber(value));
export const logIndex: Reader<LogIndex> = (value) => asIndex(wholeNumber(value));
export const nodeId = shortText as Reader<NodeId>;
export const bootId = shortText as Reader<BootId>;

export const replicaId: Reader<ReplicaId> = (value) => {
  const replica = shortText(value);
  const at = replica.indexOf('#');
  if (at < 1 || at === replica.length - 1 || replica.includes('#', at + 1))
    throw new ShapeError('does not name a replica');
  return replica as ReplicaId;
};

export const hash: Reader<EntryHash> = (value) => {
  if (typeof value !== 'string' || !/^[0-9a-f]{32}$/.test(value)) throw new ShapeError('is not a hash');
  return value as EntryHash;
};

/** In records, which have checksums. Names and hashes there are what any version wrote, in whatever form. */
export const storedReplica = text as Reader<ReplicaId>;
export const storedHash = text as Reader<EntryHash>;
export const storedPosition: Reader<LogPosition> = shape({ index: logIndex, term, hash: storedHash });
