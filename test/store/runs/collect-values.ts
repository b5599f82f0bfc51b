/** Reads attribute values as queries do. */
import { AttributeMatcher } from '../../../src/query/filter/attribute-matcher.ts';
import { decodeUtf8Range } from '../../../src/query/filter/string-predicates.ts';
import { joinInt64 } from '../../../src/query/filter/value-predicates.ts';

/** Returns a matcher that adds the text of each value of a key to `values`. */
export function collectValues(key: string | null, values: string[]): AttributeMatcher {
  const add = (value: unknown): boolean => values.push(String(value)) < 0;
  return new AttributeMatcher(key, {
    string: (bytes, start, end) => add(decodeUtf8Range(bytes, start, end)),
    bool: add,
    integer: (high, low) => add(joinInt64(high, low)),
    double: (value) => Number.isFinite(value) && add(value),
  });
}
