/**
 * Reads the numeric values of an attribute: integers, finite doubles and, as in searches, decimal strings.
 *
 * The values come from the first of these that has any: the span itself; its events, links and log records; its scope;
 * its resource. An amount that an event repeats is therefore summed once.
 */
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import {
  AttributeRanges,
  attributesTag,
  getResourceAttributes,
  getScopeAttributes,
  type SpanFields,
} from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { ClassColumn } from '../../store/segments/class-column.ts';
import { AttributeMatcher } from '../filter/attribute-matcher.ts';
import { ClassEvaluator } from '../filter/class-evaluator.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { joinInt64, parseExactNumber } from '../filter/value-predicates.ts';
import type { ExactNumber } from './number-summary.ts';

export interface ClassNumbers {
  /** Per class: its value, or NaN if it has none or is in `irregular`. */
  readonly values: Float64Array;
  /** The classes with several values, or with an integer that a double would round. */
  readonly irregular: ReadonlyMap<number, readonly ExactNumber[]>;
}

/** Amounts rarely repeat, so parsing them would dominate a cached scan. An entry is evicted with its column. */
const numbersByColumn = new WeakMap<ClassColumn, ClassNumbers>();
const classesPerYield = 1_024;

export class AttributeNumberReader {
  readonly #matcher: AttributeMatcher;
  readonly #collected: ExactNumber[] = [];
  readonly #valuesByScope = new WeakMap<BlockScope, readonly ExactNumber[]>();

  constructor(key: string) {
    const collect = (value: ExactNumber): boolean => {
      if (typeof value === 'bigint' || Number.isFinite(value)) this.#collected.push(value);
      // Report a mismatch, so that the matcher continues with the next value.
      return false;
    };
    this.#matcher = new AttributeMatcher(key, {
      string: (bytes, start, end) => collect(parseExactNumber(decodeUtf8Range(bytes, start, end))),
      bool: () => false,
      integer: (high, low) => {
        const value = joinInt64(high, low);
        return collect(Number.isSafeInteger(value) ? value : BigInt(value));
      },
      double: collect,
    });
  }

  readonly read = (scope: BlockScope, bytes: Buffer, fields: SpanFields): readonly ExactNumber[] => {
    this.#matcher.matchesSpan(bytes, fields);
    if (this.#collected.length === 0) return this.#readScope(scope);
    const values = this.#collected.splice(0);
    if (values.length === 1) return values;
    for (const attribute of readFieldValues(bytes.subarray(fields.start, fields.end), attributesTag)) {
      const ranges = new AttributeRanges();
      ranges.add(0, attribute.length);
      this.#matcher.matches(attribute, ranges);
    }
    return this.#collected.length > 0 ? this.#collected.splice(0) : values;
  };

  #readScope(scope: BlockScope): readonly ExactNumber[] {
    let values = this.#valuesByScope.get(scope);
    if (values !== undefined) return values;
    const { scopeBytes, resourceBytes } = scope;
    this.#matcher.matches(scopeBytes, getScopeAttributes(scopeBytes));
    if (this.#collected.length === 0) this.#matcher.matches(resourceBytes, getResourceAttributes(resourceBytes));
    this.#valuesByScope.set(scope, (values = this.#collected.splice(0)));
    return values;
  }

  /** `classes` must be the column of this attribute alone. */
  *readClasses(scopes: readonly BlockScope[], classes: ClassColumn): Generator<void, ClassNumbers, void> {
    const cached = numbersByColumn.get(classes);
    if (cached !== undefined) return cached;
    const evaluator = new ClassEvaluator(this.read, { isCheap: true });
    const values = new Float64Array(classes.classCount).fill(Number.NaN);
    const irregular = new Map<number, readonly ExactNumber[]>();
    for (let spanClass = 0; spanClass < values.length; spanClass += 1) {
      const numbers = evaluator.evaluate(scopes, classes, spanClass);
      if (numbers.length === 1 && typeof numbers[0] === 'number') values[spanClass] = numbers[0];
      else if (numbers.length > 0) irregular.set(spanClass, numbers);
      if (spanClass % classesPerYield === classesPerYield - 1) yield;
    }
    // Irregular values can be much larger than the column, whose size is all that the cache accounts for.
    if (16 * irregular.size <= values.length) numbersByColumn.set(classes, { values, irregular });
    return { values, irregular };
  }
}
