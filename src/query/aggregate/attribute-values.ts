/** Lists the names and values of attributes. Names come from the index where possible, and values from a sample. */
import { limits } from '../../common/limits.ts';
import { type AttributeRanges, getResourceAttributes, getScopeAttributes } from '../../otlp/span-fields.ts';
import { makeTag, WireReader, wireTypes } from '../../otlp/wire.ts';
import { manyValues } from '../../store/blocks/block-summary.ts';
import { canonicalType, canonicalValues, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import { toDataView } from '../../store/record.ts';
import { hasBytesAt, decodeUtf8Range } from '../filter/string-predicates.ts';
import type { ReadView, RollupWindow } from '../read-view.ts';
import type { StoredSpan } from '../scan/block-spans.ts';
import { computeCompleteFromMs } from '../scan/rollups.ts';
import type { BlockSpans } from '../scan/sample.ts';
import { createAttributeNameReader, sampleListing } from '../scan/summaries.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';
import {
  compareStrings,
  mergeByKey,
  mergeMore,
  mergeSamples,
  mergeSummarisedFrom,
  moreIf,
  type Sampled,
  type Summarised,
} from './merge.ts';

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
const keyTag = makeTag(1, wireTypes.bytes);

export interface AttributeValueRequest {
  readonly key: string;
  /** Null selects all services. */
  readonly service: string | null;
  readonly prefix: string;
  readonly limit: number;
}

export interface AttributeValueList extends Sampled {
  /** In descending order of frequency. */
  readonly values: readonly CountedValue[];
}

export async function listAttributeValues(
  view: ReadView,
  time: TimeRangeNs,
  { key, service, prefix, limit }: AttributeValueRequest,
): Promise<AttributeValueList> {
  const counter = new AttributeValues(key, prefix);
  const sample = await sampleListing(view, { time, service, key }, (spans, timeMs) => counter.add(spans, timeMs));
  const { values, hasMore } = counter.top(limit);
  return { values, sample, ...moreIf(hasMore) };
}

export function mergeAttributeValues(results: readonly AttributeValueList[], limit: number): AttributeValueList {
  const values = mergeByKey(
    results.flatMap((result) => result.values),
    ({ value }) => value,
    (a, b) => ({
      value: a.value,
      count: a.count + b.count,
      firstMs: Math.min(a.firstMs, b.firstMs),
      lastMs: Math.max(a.lastMs, b.lastMs),
    }),
  ).toSorted(byFrequency);
  return {
    values: values.slice(0, limit),
    sample: mergeSamples(results),
    ...mergeMore(results, values.length > limit),
  };
}

const byFrequency = (a: CountedValue, b: CountedValue): number => b.count - a.count || compareStrings(a.value, b.value);

class AttributeValues {
  readonly #key: Uint8Array;
  readonly #prefix: string;
  readonly #found = new Map<string, { count: number; firstMs: number; lastMs: number }>();
  /** A span has a long value, a map or bytes, which are not listed. */
  #hasOthers = false;

  constructor(key: string, prefix: string) {
    this.#key = Buffer.from(key);
    this.#prefix = prefix;
  }

  /** `timeMs`: when the block was stored. A job that can pause. */
  *add(blockSpans: BlockSpans, timeMs: number): Generator<void, void, void> {
    const scopes = new Map<Scope, SharedValues>();
    const take = ({ bytes, fields, scope }: StoredSpan): void => {
      let shared = scopes.get(scope);
      if (shared === undefined) scopes.set(scope, (shared = this.#sharedIn(scope)));
      shared.spans += 1;
      const own = this.#valuesIn(bytes, fields.attributes);
      for (const value of own.length < 2 ? own : new Set(own))
        if (!shared.values.has(value)) this.#count(value, 1, timeMs);
    };
    yield* blockSpans(take);
    for (const { values, spans } of scopes.values()) for (const value of values) this.#count(value, spans, timeMs);
  }

  #sharedIn({ resourceBytes, scopeBytes }: Scope): SharedValues {
    const values = new Set([
      ...this.#valuesIn(resourceBytes, getResourceAttributes(resourceBytes)),
      ...this.#valuesIn(scopeBytes, getScopeAttributes(scopeBytes)),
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
        if (bytes[from + 1] === key.length && hasBytesAt(key, bytes, from + 2))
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
    const values = [...this.#found].map(([value, found]) => ({ value, ...found })).toSorted(byFrequency);
    return { values: values.slice(0, limit), hasMore: this.#hasOthers || values.length > limit };
  }
}

export interface NamedAttribute {
  readonly name: string;
  /** Some of: text, integer, double, bool, other. */
  readonly types: readonly string[];
}

/** The names of all attributes, and the types of their values. */
class AttributeNames {
  readonly #types = new Map<string, number>();
  /** There may be names that are not known. */
  hasMore = false;

  /** Notes the names in the blocks that overlap `time`. A job that can pause. */
  *adding(
    { names, blocks, isWhole }: Pick<WindowSummary, 'names' | 'blocks' | 'isWhole'>,
    time: TimeRangeNs,
  ): Generator<void, void, void> {
    const flags = new Map<number, number>();
    for (const block of blocks) {
      yield;
      if (getStartUpperBound(block, time) === null) continue;
      for (const [at, name] of block.names.entries())
        flags.set(name, (flags.get(name) ?? 0) | (block.nameFlags[at] as number));
      if (isWhole && block.hasMoreNames) this.hasMore = true;
    }
    for (const [name, types] of flags) this.note(names[name] as string, types & ~manyValues);
  }

  /** `types`: bits of `valueTypes`. */
  note(name: string, types: number): void {
    const known = this.#types.get(name);
    if (known === undefined && this.#types.size >= limits.statisticsSeriesMax) this.hasMore = true;
    else this.#types.set(name, (known ?? 0) | types);
  }

  get attributes(): NamedAttribute[] {
    return [...this.#types].map(([name, types]) => ({ name, types: typeNames(types) })).toSorted(byName);
  }
}

/** The types of values, as they are listed. */
const typeOrder: readonly string[] = Object.keys(valueTypes);

function typeNames(types: number): string[] {
  return Object.entries(valueTypes).flatMap(([name, bit]) => ((types & bit) === 0 ? [] : [name]));
}

export type AttributeNameList = (Summarised | Sampled) & { readonly attributes: readonly NamedAttribute[] };

/** The index does not record which service has an attribute, so the names of specific services come from a sample. */
export async function listAttributeNames(
  view: ReadView,
  time: TimeRangeNs,
  service: string | null,
): Promise<AttributeNameList> {
  const names = new AttributeNames();
  const readNames = service === null ? createAttributeNameReader(view) : null;
  if (readNames === null) {
    const sample = await sampleListing(view, { time, service }, (spans) =>
      visitAttributes(spans, (bytes, attributes) => noteNames(bytes, attributes, names)),
    );
    return { attributes: names.attributes, sample, ...moreIf(names.hasMore) };
  }
  const unsummarised: RollupWindow[] = [];
  for (const window of await view.rollupWindows(time)) {
    const summary = await readNames(window);
    if (summary === null) continue;
    if (!summary.isWhole) unsummarised.push(window);
    await view.executor.run(names.adding(summary, time));
  }
  return {
    attributes: names.attributes,
    summarisedFrom: computeCompleteFromMs(unsummarised),
    ...moreIf(names.hasMore),
  };
}

export function mergeAttributeNames(results: readonly AttributeNameList[]): AttributeNameList {
  const attributes = mergeByKey(
    results.flatMap((result) => result.attributes),
    ({ name }) => name,
    (a, b) => ({
      ...a,
      types: [...new Set([...a.types, ...b.types])].toSorted((x, y) => typeOrder.indexOf(x) - typeOrder.indexOf(y)),
    }),
  ).toSorted(byName);
  const sampled = results.filter((result) => 'sample' in result);
  const summarised = results.filter((result) => 'summarisedFrom' in result);
  return sampled.length > 0
    ? { attributes, sample: mergeSamples(sampled), ...mergeMore(results) }
    : { attributes, summarisedFrom: mergeSummarisedFrom(summarised), ...mergeMore(results) };
}

const byName = (a: NamedAttribute, b: NamedAttribute): number => compareStrings(a.name, b.name);

/** Visits the attributes of each span, and those of each resource and scope once. */
export function visitAttributes(
  spans: BlockSpans,
  visit: (bytes: Uint8Array, attributes: AttributeRanges) => void,
): Generator<void, void, void> {
  const scopes = new Set<Scope>();
  return spans(({ bytes, fields, scope }) => {
    visit(bytes, fields.attributes);
    if (scopes.has(scope)) return;
    scopes.add(scope);
    visit(scope.resourceBytes, getResourceAttributes(scope.resourceBytes));
    visit(scope.scopeBytes, getScopeAttributes(scope.scopeBytes));
  });
}

function noteNames(bytes: Uint8Array, { length, start, end }: AttributeRanges, names: AttributeNames): void {
  for (let at = 0; at < length; at += 1) {
    const [from, to] = [start[at] as number, end[at] as number];
    const type = canonicalType(bytes, from, to);
    if (type === 0) {
      const { key, types } = canonicalValues(bytes, from, to);
      names.note(decodeUtf8Range(key, 0, key.length), types);
    } else names.note(decodeUtf8Range(bytes, from + 2, from + 2 + (bytes[from + 1] as number)), type);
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
      return decodeUtf8Range(message, reader.offset, reader.offset + length);
    }
    case valueTypes.double:
      return String(toDataView(message).getFloat64(reader.offset, true));
    default:
      reader.readVarint64();
      if (type === valueTypes.bool) return String(reader.low === 1);
      return String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low));
  }
}
