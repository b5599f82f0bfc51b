/** Reads the values of a group-by key from spans and from rollup labels. */
import { statusCode as statusCodes, spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { recordWriterKey } from '../../otlp/logs/record-event.ts';
import { toRecordSpelling } from '../../otlp/logs/repeated-exceptions.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { readTenant, readWriter } from '../../otlp/provenance.ts';
import {
  getResourceAttributes,
  kindTag,
  nameTag,
  readServiceVersion,
  SpanFields,
  statusTag,
} from '../../otlp/span-fields.ts';
import { readSpanStatusMessage } from '../../otlp/status-message.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import {
  addressProjection,
  mergeProjections,
  primaryAddressProjection,
  type SpanProjection,
} from '../../store/segments/class-column.ts';
import { decodeServiceName, decodeSpanName, decodeUtf8 } from '../filter/string-predicates.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import type { AgentKeyword } from '../language/agent-keywords.ts';
import {
  getLastFallback,
  type GroupField,
  type GroupKey,
  type KeyFallback,
  listKeyAttributes,
  maxGroupValueCharacters,
  readsSpanId,
} from '../language/group-key.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { AttributeReader, type OwnerValues } from './attribute-reader.ts';
import { labelScopeKeys } from '../rollups/span-labels.ts';

/**
 * The distinct values that a span has for the key. Empty if none of them can form a group, and null if the span lacks
 * the attribute.
 */
export type SpanGroupValues = readonly string[] | null;

export const hasSeveralValues = (values: SpanGroupValues): values is readonly string[] =>
  values !== null && values.length > 1;

export interface GroupValueReader {
  /** The fields that `read` needs. */
  readonly projection: SpanProjection;
  /** `fields` must already have been read from the span in `bytes`. */
  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues;
}

/** Returns the values that a key has on the root of a span's trace. */
export type RootValueReader = (key: GroupKey, ...span: Parameters<GroupValueReader['read']>) => SpanGroupValues;

const noValues: readonly string[] = [];
/** A block with too many series puts the excess into an overflow series, which does not record these fields. */
const fieldsLostInOverflow: ReadonlySet<GroupField> = new Set(['operation', 'version', 'to']);

/** Without `readRoot`, a key of the root span is only the name of an attribute. */
export function createGroupValueReader(key: GroupKey, readRoot?: RootValueReader): KeyReader {
  return new KeyReader(listKeyAttributes(key), createFallbackReader(getLastFallback(key), readRoot));
}

/** Whether a partial span lacks what the key reads, because a span without its attributes has an ID or a root's value. */
export function needsWholeSpans(key: GroupKey): boolean {
  const last = getLastFallback(key);
  return 'root' in last || ('property' in last && last.property === 'trace') || readsSpanId(key);
}

/** Returns the attributes of a resource or scope on which the key's values can depend. */
export const listGroupScopeKeys = (key: GroupKey): readonly string[] => [
  ...('field' in getLastFallback(key) ? labelScopeKeys : []),
  ...('provenance' in key ? [recordWriterKey] : []),
  ...listKeyAttributes(key).flatMap((name) => [name, ...listMapNames(name)]),
];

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
  to: [addressProjection, (_, bytes, fields) => omitIfLong(decodeUtf8(readPeerAddress(bytes, fields)))],
  kind: [{ fieldTags: [kindTag] }, (_, __, { kind }) => spanKinds[kind]],
  status: [{ fieldTags: [statusTag] }, (_, __, { statusCode }) => statuses[statusCode]],
};

function createFieldReader([projection, readField]: readonly [SpanProjection, FieldReader]): GroupValueReader {
  return {
    projection,
    read(scope, bytes, fields) {
      const value = readField(scope, bytes, fields);
      return value === undefined || value.includes(replacementCharacter) ? noValues : [value];
    },
  };
}

const otherReaders = {
  tenant: [{}, (scope) => readTenant(scope)],
  writer: [{}, (scope) => readWriter(scope) ?? ''],
  error: [{ fieldTags: [statusTag] }, (_, __, { statusCode }) => String(statusCode === statusCodes.error)],
  root: [{ readsRoot: true }, (_, bytes, fields) => String(fields.isRoot(bytes))],
  trace: [{}, (_, bytes, { traceIdOffset }) => bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes)],
  span_id: [{}, (_, bytes, { spanIdOffset }) => bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes)],
  parent_span_id: [
    {},
    (_, bytes, fields) => {
      const { parentSpanIdOffset: offset, parentSpanIdLength: length } = fields;
      return fields.isRoot(bytes) ? '' : bytes.toString('hex', offset, offset + length);
    },
  ],
  primary_to: [
    primaryAddressProjection,
    (_, bytes, fields) => omitIfLong(decodeUtf8(readPeerAddress(bytes, fields, 'primary'))),
  ],
  status_message: [
    { fieldTags: [statusTag] },
    (_, bytes, fields) => omitIfLong(decodeUtf8(readSpanStatusMessage(bytes, fields))),
  ],
} as const satisfies Readonly<Record<string, readonly [SpanProjection, FieldReader]>>;

function createFallbackReader(key: KeyFallback, readRoot: RootValueReader | undefined): GroupValueReader | null {
  if ('field' in key) return createFieldReader(fieldReaders[key.field]);
  if ('provenance' in key) return createFieldReader(otherReaders[key.provenance]);
  if ('property' in key) return createFieldReader(otherReaders[key.property]);
  if ('keyword' in key) return createEntityReader(key.keyword);
  if ('attribute' in key || readRoot === undefined) return null;
  return { projection: {}, read: (...span) => readRoot(key.root, ...span) };
}

/** Reads the names that some SDKs record without a dedicated attribute (see agent-keywords.ts). */
function createEntityReader(keyword: AgentKeyword): GroupValueReader | null {
  if (keyword !== 'tool' && keyword !== 'agent') return null;
  const names = ['traceloop.span.kind', 'traceloop.entity.name', 'langsmith.span.kind'];
  const [traceloopKind, entity, langsmithKind] = names.map((name) => new KeyReader([name], null));
  const operation = createFieldReader(fieldReaders.operation);
  return {
    projection: { attributeKeys: names, fieldTags: keyword === 'tool' ? [nameTag] : [] },
    read(...span) {
      if (traceloopKind?.read(...span)?.includes(keyword) === true) return entity?.read(...span) ?? null;
      const isNamedBySpan = keyword === 'tool' && langsmithKind?.read(...span)?.includes(keyword) === true;
      return isNamedBySpan ? operation.read(...span) : null;
    },
  };
}

/** Returns the distinct values that can name a group. */
function toGroupValues(values: OwnerValues): string[] {
  const texts: string[] = [];
  for (const value of values) {
    // No query can match NaN or an infinity.
    if (typeof value === 'number' && !Number.isFinite(value)) continue;
    const text = String(value);
    if (text.length <= maxGroupValueCharacters && !text.includes(replacementCharacter)) texts.push(text);
  }
  return texts.length > 1 ? [...new Set(texts)] : texts;
}

export class KeyReader implements GroupValueReader {
  readonly projection: SpanProjection;
  readonly #attributes: readonly AttributeReader[];
  readonly #fallback: GroupValueReader | null;
  #scopeReaders: readonly AttributeReader[] | undefined;

  /** The first of the attributes that a span has gives it its values. */
  constructor(names: readonly string[], fallback: GroupValueReader | null) {
    this.projection = mergeProjections([{ attributeKeys: names }, fallback?.projection ?? {}]);
    this.#attributes = names.map((name) => new AttributeReader(name));
    this.#fallback = fallback;
  }

  /** Serializes everything that a scope contributes to the values of its spans. */
  formatScope(scope: BlockScope): string {
    const [bytes, fields] = [Buffer.alloc(0), new SpanFields()];
    fields.read(bytes, 0, 0);
    this.#scopeReaders ??= this.projection.attributeKeys?.map((name) => new AttributeReader(name)) ?? [];
    const inherited = this.#scopeReaders.map((reader) => reader.readInherited(scope)?.map(String));
    return JSON.stringify([this.read(scope, bytes, fields), inherited]);
  }

  /** A span has its own or inherited value, and also those of its events, links and log records. */
  read(scope: BlockScope, bytes: Buffer, fields: SpanFields): SpanGroupValues {
    for (const attribute of this.#attributes) {
      const own = attribute.readOwn(bytes, fields) ?? attribute.readInherited(scope);
      const nested = attribute.readNested(bytes, fields);
      if (nested.length === 0) {
        if (own === null) continue;
        return toGroupValues(own);
      }
      const texts = toGroupValues([...(own ?? []), ...nested.flatMap(({ values }) => values)]);
      if (texts.length < 2 || getJoinedRecords(bytes) === undefined) return texts;
      // An exception that a log record repeats in other words must not form a second group.
      const spellings = new Set(
        texts.flatMap((text) => [toRecordSpelling(attribute.name, text)].filter((other) => other !== text)),
      );
      return texts.filter((text) => !spellings.has(text));
    }
    return this.#fallback === null ? null : this.#fallback.read(scope, bytes, fields);
  }

  /**
   * Returns a function that gives the values for the amounts of one event, link or log record, identified by its offset.
   * It inherits a key that it lacks from the span, but not from other events. Null stands for the span's own amounts,
   * which take the values of the events only if the span has none. All owners that inherit a key get the same array.
   */
  readByOwner(scope: BlockScope, bytes: Buffer, fields: SpanFields): (ownerStart: number | null) => SpanGroupValues {
    const attributes = this.#attributes.map((attribute) => {
      const inherited = attribute.readOwn(bytes, fields) ?? attribute.readInherited(scope);
      return {
        inherited: inherited && toGroupValues(inherited),
        nested: new Map(attribute.readNested(bytes, fields).map(({ start, values }) => [start, values])),
      };
    });
    let fallback: SpanGroupValues = null;
    return (ownerStart) => {
      for (const { inherited, nested } of attributes) {
        const own = nested.get(ownerStart ?? -1);
        if (own !== undefined) return toGroupValues(own);
        if (inherited !== null) return inherited;
      }
      return ownerStart === null
        ? this.read(scope, bytes, fields)
        : (fallback ??= this.#fallback?.read(scope, bytes, fields) ?? null);
    };
  }
}
