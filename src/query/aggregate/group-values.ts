/** Reads the values of a group-by key from spans and from rollup labels. */
import { getResourceAttributes, getScopeAttributes, type SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { AttributeMatcher } from '../filter/attribute-matcher.ts';
import type { GroupField, GroupKey } from '../language/group-key.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { ScannedRollups } from './scanned-rollups.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { joinInt64 } from '../filter/value-predicates.ts';

/**
 * The distinct values that a span has for the key. Empty if none of them can form a group, and null if the span lacks
 * the attribute.
 */
export type SpanGroupValues = readonly string[] | null;

export interface GroupValueReader {
  /** `fields` must already have been read from the span in `bytes`. */
  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues;
}

/** A longer value could not be used in a query. */
export const maxGroupValueCharacters = 1_024;
const noValues: readonly string[] = [];
/** A block with too many series puts the excess into an overflow series, which does not record these fields. */
export const fieldsLostInOverflow: ReadonlySet<GroupField> = new Set(['operation', 'version', 'to']);

export const createGroupValueReader = (key: GroupKey): GroupValueReader =>
  'field' in key ? new FieldValueReader(key.field) : new AttributeValueReader(key.attribute);

/** Returns the group of the spans with these labels, or null if the labels do not determine one. */
export function getLabelValue(field: GroupField, labels: RollupLabels): string | null {
  const { service, version, to, operation, isTruncated, kind, status, isOverflow } = labels;
  if (isOverflow && fieldsLostInOverflow.has(field)) return null;
  const values = {
    service,
    version,
    to,
    // Truncation may have split the last character.
    operation: isTruncated ? operation.replace(/\ufffd$/, '') : operation,
    kind: spanKinds[kind] ?? null,
    status: statuses[status] ?? null,
  };
  const value = values[field];
  // Different names with invalid UTF-8 can decode to the same string.
  return value?.includes(replacementCharacter) === true ? null : value;
}

class FieldValueReader implements GroupValueReader {
  readonly #field: GroupField;
  readonly #rollups = new ScannedRollups();
  readonly #valuesBySeries: (readonly string[])[] = [];

  constructor(field: GroupField) {
    this.#field = field;
  }

  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues {
    const seriesIndex = this.#rollups.getSeriesIndex(scope, bytes, fields);
    const labels = this.#rollups.labels[seriesIndex] ?? null;
    const value = labels === null ? null : getLabelValue(this.#field, labels);
    return (this.#valuesBySeries[seriesIndex] ??= value === null ? noValues : [value]);
  }
}

class AttributeValueReader implements GroupValueReader {
  readonly #collectedValues = new Set<string>();
  readonly #collectingMatcher: AttributeMatcher;
  readonly #existenceMatcher: AttributeMatcher;
  readonly #valuesByScope = new WeakMap<BlockScope, SpanGroupValues>();

  constructor(key: string) {
    const collect = (text: string): boolean => {
      if (text.length <= maxGroupValueCharacters && !text.includes(replacementCharacter))
        this.#collectedValues.add(text);
      // Report a mismatch, so that the matcher continues with the next value.
      return false;
    };
    this.#collectingMatcher = new AttributeMatcher(key, {
      string: (bytes, start, end) => collect(decodeUtf8Range(bytes, start, end)),
      bool: (value) => collect(String(value)),
      integer: (high, low) => collect(String(joinInt64(high, low))),
      // Adding zero turns negative zero into zero. No query can match NaN or an infinity.
      double: (value) => Number.isFinite(value) && collect(String(value + 0)),
    });
    this.#existenceMatcher = new AttributeMatcher(key, null);
  }

  read(scope: BlockScope, bytes: Buffer, { attributes }: SpanFields): SpanGroupValues {
    let scopeValues = this.#valuesByScope.get(scope);
    if (scopeValues === undefined) this.#valuesByScope.set(scope, (scopeValues = this.#readScope(scope)));
    this.#collectedValues.clear();
    this.#collectingMatcher.matches(bytes, attributes);
    const spanValues = [...this.#collectedValues];
    if (spanValues.length > 0) return scopeValues === null ? spanValues : [...new Set([...spanValues, ...scopeValues])];
    return scopeValues ?? (this.#existenceMatcher.matches(bytes, attributes) ? noValues : null);
  }

  #readScope({ resourceBytes, scopeBytes }: BlockScope): SpanGroupValues {
    const [resource, scope] = [getResourceAttributes(resourceBytes), getScopeAttributes(scopeBytes)];
    this.#collectedValues.clear();
    this.#collectingMatcher.matches(resourceBytes, resource);
    this.#collectingMatcher.matches(scopeBytes, scope);
    const exists =
      this.#existenceMatcher.matches(resourceBytes, resource) || this.#existenceMatcher.matches(scopeBytes, scope);
    return exists ? [...this.#collectedValues] : null;
  }
}
