/**
 * What a text could mean in a query: a service or an operation with such a name, or an attribute with such a value. People
 * know the name of a customer, and not which attribute has it.
 */
import { isAmong, type Services } from '../../otlp/services.ts';
import { type AttributeRanges, resourceAttributes, scopeAttributes } from '../../otlp/span-fields.ts';
import type { BlockReader } from '../../store/blocks/block-reader.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { canonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import { textOf } from './attribute-values.ts';
import { type StoredSpan, walkingSpans } from '../scan/block-spans.ts';
import { formatQuery } from '../language/format-query.ts';
import type { SpanCondition } from '../language/query.ts';
import { anyTime, startingIn } from '../scan/started-spans.ts';
import { textAt } from '../filter/text-check.ts';
import type { TimeSpan } from '../filter/trace-check.ts';

export interface NamedCondition {
  /** In the query language. */
  readonly condition: string;
  /** The whole name or value is the text, but for upper and lower case. */
  readonly isExact: boolean;
}

interface Found {
  readonly condition: SpanCondition;
  /** 0: it is the text, 1: it begins with it, 2: it has it. */
  readonly rank: number;
  count: number;
}

/** Different conditions that are counted. */
const foundMax = 5_000;
/** A shorter text is in too many values to say anything. */
const valueCharactersMin = 2;
const labelsPerStep = 256;
const kinds = ['service', 'operation', 'attribute'];

export class NamedConditions {
  readonly #text: string;
  readonly #services: Services;
  readonly #started: TimeSpan;
  readonly #found = new Map<string, Found>();

  /** `services`: whose spans count. `started`: values are those of spans that start in this time. */
  constructor(text: string, services: Services, started: TimeSpan = anyTime) {
    this.#text = text.toLowerCase();
    this.#services = services;
    this.#started = started;
  }

  get hasValues(): boolean {
    return this.#text.length >= valueCharactersMin;
  }

  /** Looks at services and operations. A job that can pause. */
  *addNames({ labels }: WindowSummary): Generator<void, void, void> {
    for (const [at, label] of labels.entries()) {
      if (at % labelsPerStep === 0) yield;
      if (label === null || !isAmong(this.#services, label.service)) continue;
      const { service, operation, isCut } = label;
      this.#note(`s${service}`, service, () => ({ kind: 'service', test: { kind: 'equals', text: service } }));
      this.#note(`o${operation}`, operation, () => ({
        kind: 'operation',
        test: { kind: isCut ? 'prefix' : 'equals', text: operation },
      }));
    }
  }

  /** Looks at the values of attributes. A job that can pause. */
  *addValues(block: BlockReader): Generator<void, void, void> {
    const scopes = new Set<Scope>();
    const take = ({ bytes, fields, scope }: StoredSpan): void => {
      this.#look(bytes, fields.attributes);
      if (scopes.has(scope)) return;
      scopes.add(scope);
      this.#look(scope.resourceBytes, resourceAttributes(scope.resourceBytes));
      this.#look(scope.scopeBytes, scopeAttributes(scope.scopeBytes));
    };
    yield* walkingSpans(block, this.#services, startingIn(this.#started, take));
  }

  #look(bytes: Uint8Array, { length, start, end }: AttributeRanges): void {
    for (let at = 0; at < length; at += 1) {
      const [from, to] = [start[at] as number, end[at] as number];
      const type = canonicalType(bytes, from, to);
      // Long values are no names.
      if (type === 0) continue;
      const keyEnd = from + 2 + (bytes[from + 1] as number);
      const text = textOf(type, bytes.subarray(from, to));
      if (!text.toLowerCase().startsWith(this.#text)) continue;
      const key = textAt(bytes, from + 2, keyEnd);
      // The service is found by its name.
      if (key === 'service.name') continue;
      const isText = type === valueTypes.text;
      this.#note(`a${type}${key}=${text}`, text, () => ({
        kind: 'attribute',
        key,
        test: { kind: 'equals', text, isText },
      }));
    }
  }

  #note(id: string, name: string, condition: () => SpanCondition): void {
    const known = this.#found.get(id);
    if (known !== undefined) {
      known.count += 1;
      return;
    }
    const lower = name.toLowerCase();
    const at = lower.indexOf(this.#text);
    if (at === -1 || name === '' || name.includes('\uFFFD') || this.#found.size >= foundMax) return;
    const rank = lower === this.#text ? 0 : at === 0 ? 1 : 2;
    this.#found.set(id, { condition: condition(), rank, count: 1 });
  }

  /** Whether `top` leaves some out. */
  hasMore(limit: number): boolean {
    return this.#found.size > limit || this.#found.size >= foundMax;
  }

  /** The nearest first: services before operations, and these before attributes. */
  top(limit: number): NamedCondition[] {
    const kindOf = ({ condition }: Found): number => kinds.indexOf(condition.kind);
    return [...this.#found.values()]
      .toSorted((a, b) => a.rank - b.rank || kindOf(a) - kindOf(b) || b.count - a.count)
      .slice(0, limit)
      .map(({ condition, rank }) => ({
        condition: formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null }),
        isExact: rank === 0,
      }));
  }
}
