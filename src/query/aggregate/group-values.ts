/** Reads the values of a group-by key from spans and from rollup labels. */
import { addressKeys } from '../../otlp/address-keys.ts';
import { toRecordSpelling } from '../../otlp/logs/repeated-exceptions.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import {
  getResourceAttributes,
  getScopeAttributes,
  kindTag,
  nameTag,
  readServiceVersion,
  SpanFields,
  statusTag,
} from '../../otlp/span-fields.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { AttributeMatcher } from '../filter/attribute-matcher.ts';
import { type GroupField, type GroupKey, maxGroupValueCharacters } from '../language/group-key.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { decodeServiceName, decodeSpanName, decodeUtf8, decodeUtf8Range } from '../filter/string-predicates.ts';
import { joinInt64 } from '../filter/value-predicates.ts';
import { getJoinedRecords } from '../joined-records.ts';
import { labelScopeKeys } from './span-labels.ts';

/**
 * The distinct values that a span has for the key. Empty if none of them can form a group, and null if the span lacks
 * the attribute.
 */
export type SpanGroupValues = readonly string[] | null;

export interface GroupValueReader {
  /** The fields that `read` needs. */
  readonly projection: SpanProjection;
  /** `fields` must already have been read from the span in `bytes`. */
  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues;
}

const noValues: readonly string[] = [];
/** A block with too many series puts the excess into an overflow series, which does not record these fields. */
const fieldsLostInOverflow: ReadonlySet<GroupField> = new Set(['operation', 'version', 'to']);

export const createGroupValueReader = (key: GroupKey): GroupValueReader =>
  'field' in key ? createFieldReader(key.field) : new AttributeValueReader(key.attribute);

/** Serializes what a scope contributes to the values of its spans, which are the values of an empty span. */
export function formatScopeValues(readers: readonly GroupValueReader[], scope: BlockScope): string {
  const [bytes, fields] = [Buffer.alloc(0), new SpanFields()];
  fields.read(bytes, 0, 0);
  return JSON.stringify(readers.map((reader) => reader.read(scope, bytes, fields)));
}

/** Returns the attributes of a resource or scope on which the key's values can depend. */
export const listGroupScopeKeys = (key: GroupKey): readonly string[] =>
  'field' in key ? labelScopeKeys : [key.attribute];

/** Whether the labels lack the field, or hold only the start of it. */
export const isLabelIncomplete = (field: GroupField, { isOverflow, isTruncated }: RollupLabels): boolean =>
  isOverflow ? fieldsLostInOverflow.has(field) : isTruncated && field === 'operation';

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

type FieldReader = (...span: Parameters<GroupValueReader['read']>) => string | undefined;

const omitIfLong = (text: string): string | undefined => (text.length > maxGroupValueCharacters ? undefined : text);

const fieldReaders: Readonly<Record<GroupField, readonly [SpanProjection, FieldReader]>> = {
  service: [{}, decodeServiceName],
  version: [
    {},
    ({ resourceBytes }) =>
      omitIfLong(decodeUtf8(readServiceVersion(resourceBytes, getResourceAttributes(resourceBytes)))),
  ],
  // The group of a very long name is that of its prefix, which must not end in half a surrogate pair.
  operation: [
    { fieldTags: [nameTag] },
    (_, bytes, fields) =>
      decodeSpanName(bytes, fields)
        .slice(0, maxGroupValueCharacters)
        .replace(/[\ud800-\udbff]$/, ''),
  ],
  to: [
    { fieldTags: [kindTag], attributeKeys: addressKeys },
    (_, bytes, fields) => omitIfLong(decodeUtf8(readPeerAddress(bytes, fields))),
  ],
  kind: [{ fieldTags: [kindTag] }, (_, __, { kind }) => spanKinds[kind]],
  status: [{ fieldTags: [statusTag] }, (_, __, { statusCode }) => statuses[statusCode]],
};

function createFieldReader(field: GroupField): GroupValueReader {
  const [projection, readField] = fieldReaders[field];
  return {
    projection,
    read(scope, bytes, fields) {
      const value = readField(scope, bytes, fields);
      return value === undefined || value.includes(replacementCharacter) ? noValues : [value];
    },
  };
}

class AttributeValueReader implements GroupValueReader {
  readonly projection: SpanProjection;
  readonly #key: string;
  readonly #collectedValues = new Set<string>();
  readonly #collectingMatcher: AttributeMatcher;
  readonly #existenceMatcher: AttributeMatcher;
  readonly #valuesByScope = new WeakMap<BlockScope, SpanGroupValues>();

  constructor(key: string) {
    this.#key = key;
    this.projection = { attributeKeys: [key] };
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

  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues {
    let scopeValues = this.#valuesByScope.get(scope);
    if (scopeValues === undefined) this.#valuesByScope.set(scope, (scopeValues = this.#readScope(scope)));
    this.#collectedValues.clear();
    this.#collectingMatcher.matchesSpan(bytes, fields);
    if (this.#collectedValues.size > 1 && getJoinedRecords(bytes) !== undefined) this.#removeRecordSpellings();
    const spanValues = [...this.#collectedValues];
    if (spanValues.length > 0) return scopeValues === null ? spanValues : [...new Set([...spanValues, ...scopeValues])];
    return scopeValues ?? (this.#existenceMatcher.matchesSpan(bytes, fields) ? noValues : null);
  }

  /** Keeps an exception that a log record repeats in other words from forming a second group. */
  #removeRecordSpellings(): void {
    for (const value of this.#collectedValues) {
      const spelling = toRecordSpelling(this.#key, value);
      if (spelling !== value) this.#collectedValues.delete(spelling);
    }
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
