/** Names and values of the attributes of single spans, to be gathered from a sample of blocks. */
import type { AttributeRanges } from '../../otlp/span-fields.ts';
import type { Services } from '../../otlp/services.ts';
import { resourceAttributes, scopeAttributes } from '../../otlp/span-fields.ts';
import { tagOf, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { BlockReader } from '../../store/blocks/block-reader.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { canonicalType, canonicalValues, valueTypes } from '../../store/blocks/canonical-value.ts';
import { viewOf } from '../../store/record.ts';
import { type StoredSpan, walkingSpans } from '../scan/block-spans.ts';
import type { AttributeNames } from './statistics.ts';
import { anyTime, startingIn } from '../scan/started-spans.ts';
import { isAt, textAt } from '../filter/text-check.ts';
import type { TimeSpan } from '../filter/trace-check.ts';

/** Longer values are no help to someone who types a query. */
export const valueBytesMax = 256;
/** Different values that are counted. */
const valuesMax = 10_000;

export interface CountedValue {
  readonly value: string;
  /** Spans in the sample that have it. */
  readonly count: number;
  /** When the first and the last of their blocks were stored: ms since the Unix epoch. */
  readonly firstMs: number;
  readonly lastMs: number;
}

/** What all spans of a scope have, and how many there are. */
interface SharedValues {
  readonly values: ReadonlySet<string>;
  spans: number;
}

const none: readonly string[] = [];
const keyTag = tagOf(1, wireTypes.bytes);

/** Counts the values of one attribute, on the spans of some services or of all. */
export class AttributeValues {
  readonly #key: Uint8Array;
  readonly #services: Services;
  readonly #prefix: string;
  readonly #started: TimeSpan;
  readonly #found = new Map<string, { count: number; firstMs: number; lastMs: number }>();
  /** A span has a long value, a map or bytes, which are not listed. */
  #hasOthers = false;

  constructor({
    key,
    services,
    prefix,
    started = anyTime,
  }: {
    readonly key: string;
    readonly services: Services;
    readonly prefix: string;
    /** Only spans that start in this time count. */
    readonly started?: TimeSpan;
  }) {
    this.#key = Buffer.from(key);
    this.#services = services;
    this.#prefix = prefix;
    this.#started = started;
  }

  /** `timeMs`: when the block was stored. A job that can pause. */
  *add(block: BlockReader, timeMs: number): Generator<void, void, void> {
    const scopes = new Map<Scope, SharedValues>();
    const take = ({ bytes, fields, scope }: StoredSpan): void => {
      let shared = scopes.get(scope);
      if (shared === undefined) scopes.set(scope, (shared = this.#sharedIn(scope)));
      shared.spans += 1;
      const own = this.#valuesIn(bytes, fields.attributes);
      for (const value of own.length < 2 ? own : new Set(own))
        if (!shared.values.has(value)) this.#count(value, 1, timeMs);
    };
    yield* walkingSpans(block, this.#services, startingIn(this.#started, take));
    for (const { values, spans } of scopes.values()) for (const value of values) this.#count(value, spans, timeMs);
  }

  #sharedIn({ resourceBytes, scopeBytes }: Scope): SharedValues {
    const values = new Set([
      ...this.#valuesIn(resourceBytes, resourceAttributes(resourceBytes)),
      ...this.#valuesIn(scopeBytes, scopeAttributes(scopeBytes)),
    ]);
    return { values, spans: 0 };
  }

  #valuesIn(bytes: Uint8Array, { length, start, end }: AttributeRanges): readonly string[] {
    let found: string[] | null = null;
    const key = this.#key;
    for (let at = 0; at < length; at += 1) {
      const [from, to] = [start[at] as number, end[at] as number];
      // Nearly all other attributes are told by the length of their key.
      if (bytes[from] === keyTag && bytes[from + 1] !== key.length && key.length < 0x80) continue;
      const type = canonicalType(bytes, from, to);
      if (type !== 0) {
        if (bytes[from + 1] === key.length && isAt(key, bytes, from + 2))
          (found ??= []).push(textOf(type, bytes.subarray(from, to)));
        continue;
      }
      const { key: odd, messages, types } = canonicalValues(bytes, from, to);
      if (Buffer.compare(odd, key) !== 0) continue;
      this.#hasOthers ||= (types & valueTypes.other) !== 0;
      for (const { type: each, message } of messages)
        if (message.length - key.length <= valueBytesMax) (found ??= []).push(textOf(each, message));
        else this.#hasOthers ||= this.#prefix === '' || textOf(each, message).startsWith(this.#prefix);
    }
    return found ?? none;
  }

  #count(value: string, spans: number, timeMs: number): void {
    const known = this.#found.get(value);
    if (known !== undefined) {
      known.count += spans;
      known.firstMs = Math.min(known.firstMs, timeMs);
      known.lastMs = Math.max(known.lastMs, timeMs);
    } else if (value.startsWith(this.#prefix) && this.#found.size < valuesMax)
      this.#found.set(value, { count: spans, firstMs: timeMs, lastMs: timeMs });
  }

  /** The most frequent ones first, and whether there are more. */
  top(limit: number): { readonly values: readonly CountedValue[]; readonly hasMore: boolean } {
    const values = [...this.#found]
      .map(([value, found]) => ({ value, ...found }))
      .toSorted((one, other) => other.count - one.count || (one.value < other.value ? -1 : 1));
    return { values: values.slice(0, limit), hasMore: this.#hasOthers || values.length > limit };
  }
}

/** Notes the names of all attributes on the spans of these services that start in this time. A job that can pause. */
export function* notingNames(
  block: BlockReader,
  services: Services,
  names: AttributeNames,
  started: TimeSpan = anyTime,
): Generator<void, void, void> {
  const scopes = new Set<Scope>();
  const take = ({ bytes, fields, scope }: StoredSpan): void => {
    noteNames(bytes, fields.attributes, names);
    if (scopes.has(scope)) return;
    scopes.add(scope);
    noteNames(scope.resourceBytes, resourceAttributes(scope.resourceBytes), names);
    noteNames(scope.scopeBytes, scopeAttributes(scope.scopeBytes), names);
  };
  yield* walkingSpans(block, services, startingIn(started, take));
}

function noteNames(bytes: Uint8Array, { length, start, end }: AttributeRanges, names: AttributeNames): void {
  for (let at = 0; at < length; at += 1) {
    const [from, to] = [start[at] as number, end[at] as number];
    const type = canonicalType(bytes, from, to);
    if (type === 0) {
      const { key, types } = canonicalValues(bytes, from, to);
      names.note(textAt(key, 0, key.length), types);
    } else names.note(textAt(bytes, from + 2, from + 2 + (bytes[from + 1] as number)), type);
  }
}

/** The value in a canonical KeyValue message, as a query names it. */
export function textOf(type: number, message: Uint8Array): string {
  const reader = new WireReader(message);
  reader.skip(reader.readTag());
  reader.readTag();
  reader.readLength();
  reader.readTag();
  switch (type) {
    case valueTypes.text: {
      const length = reader.readLength();
      return textAt(message, reader.at, reader.at + length);
    }
    case valueTypes.double:
      return String(viewOf(message).getFloat64(reader.at, true));
    default:
      reader.readVarint64();
      if (type === valueTypes.bool) return String(reader.low === 1);
      return String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low));
  }
}
