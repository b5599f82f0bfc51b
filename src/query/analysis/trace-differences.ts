/**
 * What some traces have in common, and others have not. Every attribute value, operation, slow call and failure is a trait,
 * and it counts in how many traces of each side it occurs. What remains are differences that chance does not explain.
 */
import { nsPerMsNumber } from '../../common/units.ts';
import { readPeerAddress, getDistinguishingAddress } from '../../otlp/peer-address.ts';
import { spanIdBytes, statusCode } from '../../otlp/constants.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  readServiceName,
  SpanFields,
} from '../../otlp/span-fields.ts';
import { canonicalType, canonicalValues, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { textOf, valueBytesMax } from '../aggregate/attribute-values.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { formatQuery } from '../language/format-query.ts';
import type { SpanCondition } from '../language/query.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import { signedLikelihoodRoot } from './likelihood-ratio.ts';

export interface TraceDifference {
  /** A trace of the count has a span that meets it. null: these traces only have `calls` in common. */
  readonly condition: SpanCondition | null;
  /** Conditions that hold for the same traces. */
  readonly also: readonly SpanCondition[];
  readonly inside: number;
  readonly outside: number;
  /** The same traces call an operation more often; null: they call none more often. */
  readonly calls: RepeatedCalls | null;
}

/** How often the median trace of each side calls an operation, of those that call it. */
export interface RepeatedCalls {
  readonly service: string;
  readonly operation: string;
  /** What these calls went to, if the name of the operation does not say it. */
  readonly to?: string;
  readonly inside: number;
  readonly outside: number;
}

/** Traces on one side. */
interface Having {
  count: number;
  /** The last one that was counted. Traces of both sides may come at the same time, but those of one side do not. */
  last: number;
}

interface Trait {
  readonly inside: Having;
  readonly outside: Having;
  /** One bit for each trace that had it. */
  traces: bigint;
}

type Side = 'inside' | 'outside';

/** What all spans of a resource and scope have. */
interface SharedTraits {
  /** In latin1, as in a trait's key. */
  readonly service: string;
  readonly keys: readonly string[];
}

/** A trait that chance does not explain. */
interface ClearTrait extends Readonly<Record<Side, number>> {
  readonly key: string;
  readonly traces: bigint;
  readonly clearness: number;
  /** It is more frequent inside. */
  readonly isMore: boolean;
}

/** Different traits that are counted. Most of them are ids, which only one trace has. */
const traitsMax = 30_000;
/** Spans of one trace that are looked at. */
const spansMax = 5_000;
const spansPerStep = 64;
const traitsPerStep = 512;
/** Fewer traces on a side may have anything in common. */
const tracesMin = 4;
const differencesMax = 20;
const alsoMax = 10;
/** Of this many standard errors, chance gives fewer than one in 10,000. */
const errorsMin = 3.7;

/** A call is slow in each of these ways that it exceeds. */
const slowMs = [1, 10, 100, 1_000, 10_000, 100_000].flatMap((ms) => [ms, 2 * ms, 5 * ms]);
/** A trace calls an operation often in each of these ways that it exceeds. */
const manyCalls = [2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000];
/** A number that has more values in one trace only counts its calls, or names what each of them is about. */
const numbersMax = 8;

// The first character of a trait's key. The others are the type of an attribute, and its KeyValue message in latin1.
const errorMark = 'e';
/** Then come service, called address and name, with a zero after each of the first two. */
const operationMark = 'o';
/** Then comes a character with the number in `slowMs`, and the operation. */
const slowMark = 's';
/** Then comes a character with the number in `manyCalls`, and the operation. */
const manyMark = 'm';

/** A span that may have made no calls. Those that did are slow because of these. */
interface Call {
  readonly id: string;
  readonly operation: string;
  readonly ns: number;
}

export class TraceDifferences {
  readonly #traits = new Map<string, Trait>();
  readonly #shared = new WeakMap<Scope, SharedTraits>();
  readonly #fields = new SpanFields();
  readonly #traces = { inside: 0, outside: 0 };
  /** How often each trace calls an operation. */
  readonly #calls = new Map<string, Readonly<Record<Side, number[]>>>();
  /** Names of attributes, as traits begin with them, that have another number at each call. */
  readonly #counters = new Set<string>();

  /** Counts a trace. A job that can pause. */
  *add(side: Side, spans: readonly SpanSlice[]): Generator<void, void, void> {
    this.#traces[side] += 1;
    const trace = this.#traces.inside + this.#traces.outside;
    const note = (key: string): boolean => this.#note(key, side, trace);
    const numbers = new Map<string, number>();
    const callsOf = new Map<string, number>();
    const scopes = new Set<Scope>();
    const parents = new Set<string>();
    const calls: Call[] = [];
    for (const [at, { scope, bytes, start, end }] of spans.slice(0, spansMax).entries()) {
      if (at % spansPerStep === 0) yield;
      const fields = this.#fields;
      fields.read(bytes, start, end);
      const { nameOffset, nameLength, spanIdOffset, parentSpanIdOffset, parentSpanIdLength } = fields;
      const textIn = (from: number, length: number): string => bytes.toString('latin1', from, from + length);
      const { service, keys } = this.#sharedBy(scope);
      if (!scopes.has(scope)) for (const key of keys) note(key);
      scopes.add(scope);
      for (const key of attributesIn(bytes, fields.attributes)) {
        if (!note(key) || key.codePointAt(0) !== valueTypes.integer) continue;
        const name = nameIn(key);
        const values = (numbers.get(name) ?? 0) + 1;
        numbers.set(name, values);
        if (values > numbersMax) this.#counters.add(name);
      }
      if (fields.statusCode === statusCode.error) note(errorMark);
      if (nameLength > valueBytesMax) continue;
      const name = textIn(nameOffset, nameLength);
      const address = Buffer.from(readPeerAddress(bytes, fields)).toString('latin1');
      const operation = `${service}\0${address.length > valueBytesMax ? '' : getDistinguishingAddress(name, address)}\0${name}`;
      note(operationMark + operation);
      callsOf.set(operation, (callsOf.get(operation) ?? 0) + 1);
      if (fields.isRoot(bytes)) continue;
      parents.add(textIn(parentSpanIdOffset, parentSpanIdLength));
      calls.push({ id: textIn(spanIdOffset, spanIdBytes), operation, ns: fields.durationNs });
    }
    for (const [at, { id, operation, ns }] of calls.entries()) {
      if (at % spansPerStep === 0) yield;
      if (parents.has(id)) continue;
      for (const [number, ms] of slowMs.entries())
        if (ns > ms * nsPerMsNumber) note(slowMark + String.fromCodePoint(number) + operation);
    }
    for (const [operation, times] of callsOf) {
      const known = this.#calls.get(operation);
      if (known !== undefined) known[side].push(times);
      else if (this.#calls.size < traitsMax) this.#calls.set(operation, { inside: [], outside: [], [side]: [times] });
      for (const [number, least] of manyCalls.entries())
        if (times > least) note(manyMark + String.fromCodePoint(number) + operation);
    }
  }

  #sharedBy(scope: Scope): SharedTraits {
    const known = this.#shared.get(scope);
    if (known !== undefined) return known;
    const { resourceBytes, scopeBytes } = scope;
    const shared = {
      service: Buffer.from(readServiceName(resourceBytes)).toString('latin1'),
      keys: [
        ...attributesIn(resourceBytes, getResourceAttributes(resourceBytes)),
        ...attributesIn(scopeBytes, getScopeAttributes(scopeBytes)),
      ],
    };
    this.#shared.set(scope, shared);
    return shared;
  }

  /** Returns whether the trace did not have it before. */
  #note(key: string, side: Side, trace: number): boolean {
    let trait = this.#traits.get(key);
    if (trait === undefined) {
      if (this.#traits.size >= traitsMax) return false;
      trait = { inside: { count: 0, last: 0 }, outside: { count: 0, last: 0 }, traces: 0n };
      this.#traits.set(key, trait);
    }
    const having = trait[side];
    if (having.last === trace) return false;
    having.last = trace;
    having.count += 1;
    trait.traces |= 1n << BigInt(trace);
    return true;
  }

  /**
   * What the traces inside have comes first, then what they lack, and the clearest first of each. `isGiven`: the condition holds
   * for them by definition, so it explains nothing. A job that can pause.
   */
  *comparing(isGiven: (condition: SpanCondition) => boolean): Generator<void, TraceDifference[], void> {
    const { inside, outside } = this.#traces;
    const all = (1n << BigInt(inside + outside + 1)) - 2n;
    const found: ClearTrait[] = [];
    let looked = 0;
    for (const [key, { traces, ...having }] of this.#traits) {
      looked += 1;
      if (looked % traitsPerStep === 0) yield;
      if (key.codePointAt(0) === valueTypes.integer && this.#counters.has(nameIn(key))) continue;
      const counts = { inside: having.inside.count, outside: having.outside.count };
      const clearness = clearnessOf(counts, { inside, outside });
      const isMore = counts.inside / inside > counts.outside / outside;
      if (clearness <= 0) continue;
      const condition = key.startsWith(manyMark) ? null : conditionOf(key);
      if (condition === null || !isGiven(condition)) found.push({ key, traces, ...counts, clearness, isMore });
    }
    const clear = found
      // Of equal ones, the slowest calls come first.
      .toSorted((a, b) => Number(b.isMore) - Number(a.isMore) || b.clearness - a.clearness || (a.key < b.key ? 1 : -1))
      .filter(isFirstOfItsCalls());
    // What all others lack says the same as what these have.
    const bySet = Map.groupBy(clear, ({ traces, isMore }) => (isMore ? traces : all ^ traces));
    return [...bySet.values()].slice(0, differencesMax).flatMap((same) => {
      const isMore = same.some((trait) => trait.isMore);
      const common = same.filter((trait) => trait.isMore === isMore);
      const many = common.find(({ key }) => key.startsWith(manyMark));
      const alike = common.filter(({ key }) => !key.startsWith(manyMark));
      const calls = many === undefined ? null : this.#repeated(many.key);
      // Large traces can have thousands of values in common.
      const shortest = alike.toSorted((a, b) => a.key.length - b.key.length).slice(0, 3 * alsoMax);
      const [condition = null, ...also] = shortest
        .map(({ key }) => conditionOf(key))
        .filter((one) => one !== null)
        .toSorted((a, b) => weightOf(a) - weightOf(b));
      const [first] = common;
      if ((condition === null && calls === null) || first === undefined) return [];
      return [{ condition, also: also.slice(0, alsoMax), inside: first.inside, outside: first.outside, calls }];
    });
  }

  /** null: the median trace of both sides calls it equally often. */
  #repeated(key: string): RepeatedCalls | null {
    const operation = key.slice(2);
    const calls = this.#calls.get(operation) ?? { inside: [], outside: [] };
    const [inside, outside] = [median(calls.inside), median(calls.outside)];
    const { service, to, name } = partsOf(Buffer.from(operation, 'latin1'));
    const called = { service, operation: name, ...(to === '' ? {} : { to }) };
    return inside > outside ? { ...called, inside, outside } : null;
  }
}

/** 0: there are none. */
const median = (counts: readonly number[]): number =>
  counts.toSorted((a, b) => a - b)[Math.floor(counts.length / 2)] ?? 0;

/** The type and name of an attribute, from the trait of one of its values: its name is in the first field. */
const nameIn = (trait: string): string => trait.slice(0, 3 + (trait.codePointAt(2) ?? 0));

/** Of the ways in which the calls of an operation are slow or many, only the clearest counts. Fast or few explain nothing. */
function isFirstOfItsCalls(): (trait: { readonly key: string; readonly isMore: boolean }) => boolean {
  const operations = new Set<string>();
  return ({ key, isMore }) => {
    if (!key.startsWith(slowMark) && !key.startsWith(manyMark)) return true;
    const operation = key.charAt(0) + key.slice(2);
    const isFirst = isMore && !operations.has(operation);
    if (isFirst) operations.add(operation);
    return isFirst;
  };
}

/** By how much the shares differ beyond what chance would explain; 0 or less if it may be chance. */
function clearnessOf(has: Readonly<Record<Side, number>>, of: Readonly<Record<Side, number>>): number {
  if (of.inside < tracesMin || of.outside < tracesMin) return 0;
  const share = (has.inside + has.outside) / (of.inside + of.outside);
  const error = Math.sqrt(share * (1 - share) * (1 / of.inside + 1 / of.outside));
  const beyond = Math.abs(has.inside / of.inside - has.outside / of.outside) - errorsMin * error;
  return Math.abs(signedLikelihoodRoot(has.inside, of.inside, has.outside, of.outside)) < errorsMin ? 0 : beyond;
}

/** Attributes say more than names, and short texts are read first. */
const weightOf = (condition: SpanCondition): number =>
  (condition.kind === 'attribute' ? 0 : 1_000) +
  formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null }).length;

function* attributesIn(bytes: Uint8Array, { length, start, end }: AttributeRanges): Generator<string, void, void> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let at = 0; at < length; at += 1) {
    const [from, to] = [start[at] as number, end[at] as number];
    if (to - from > 2 * valueBytesMax) continue;
    const type = canonicalType(bytes, from, to);
    if (type !== 0) yield String.fromCodePoint(type) + buffer.toString('latin1', from, to);
    else
      for (const { type: each, message } of canonicalValues(bytes, from, to).messages)
        yield String.fromCodePoint(each) + Buffer.from(message).toString('latin1');
  }
}

/** Of an operation: see `operationMark`. */
function partsOf(bytes: Buffer): { readonly service: string; readonly to: string; readonly name: string } {
  const first = bytes.indexOf(0);
  const second = bytes.indexOf(0, first + 1);
  const text = (from: number, end?: number): string => bytes.toString('utf8', from, end);
  return { service: text(0, first), to: text(first + 1, second), name: text(second + 1) };
}

/** null: the text is not UTF-8, so no query can name it. */
function conditionOf(trait: string): SpanCondition | null {
  if (trait === errorMark) return { kind: 'status', value: statusCode.error };
  const bytes = Buffer.from(trait.slice(1), 'latin1');
  const isSound = (...texts: readonly string[]): boolean => texts.every((text) => !text.includes('\uFFFD'));
  if (trait.startsWith(slowMark)) {
    const operation = conditionOf(operationMark + trait.slice(2));
    const ns = BigInt((slowMs[trait.codePointAt(1) ?? 0] ?? 0) * nsPerMsNumber);
    return operation?.kind !== 'and'
      ? null
      : { kind: 'and', of: [...operation.of, { kind: 'duration', compare: '>', ns }] };
  }
  if (trait.startsWith(operationMark)) {
    const { service, to, name } = partsOf(bytes);
    if (!isSound(service, to, name)) return null;
    return {
      kind: 'and',
      of: [
        { kind: 'service', test: { kind: 'equals', text: service } },
        { kind: 'operation', test: { kind: 'equals', text: name } },
        ...(to === '' ? [] : [{ kind: 'to', test: { kind: 'equals', text: to } } as const]),
      ],
    };
  }
  const type = trait.codePointAt(0) ?? 0;
  const { key } = canonicalValues(bytes, 0, bytes.length);
  const [name, text] = [decodeUtf8Range(key, 0, key.length), textOf(type, bytes)];
  if (!isSound(name, text)) return null;
  return { kind: 'attribute', key: name, test: { kind: 'equals', text, isString: type === valueTypes.text } };
}
