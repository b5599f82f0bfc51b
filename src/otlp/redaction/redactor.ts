/**
 * Removes sensitive data from an export before its spans are added to a block (`--redact` and related flags), so that
 * the data never reaches a disk, an index or another node.
 *
 * The export must have passed `walkExport`, which guarantees that it is well-formed and of bounded depth. Spans without
 * sensitive data keep their bytes. The output is deterministic across nodes with the same rules, so a retried export is
 * still recognized as a duplicate.
 */
import { KiB } from '../../common/units.ts';
import { AttributeNames } from '../attribute-names.ts';
import { statusCode } from '../constants.ts';
import { mayContainCardNumber, mayContainNumericCard, maskCardNumbers, readNumericCard } from './card-numbers.ts';
import {
  bodyKey,
  isRecordScope,
  recordScopeMarker,
  storedRecordTags,
  withoutRecordMarker,
} from '../logs/stored-record.ts';
import { readFields, readFieldValues, decodeLatin1 } from '../encoded-fields.ts';
import { isGenAiScope } from './genai-detection.ts';
import { GenAiFilter, redactedName, type Replacement } from './genai-filter.ts';
import { computeRedactionHash, type RedactionRules, hashDigits } from './redaction-rules.ts';
import { anyValue, keyValue, type MessageSchema, resourceSpans, scopeSpans, span as spanSchema } from '../schema.ts';
import { attributesTag, eventAttributesTag, eventsTag, nameTag, statusTag } from '../span-tags.ts';
import { SpanFields } from '../span-fields.ts';
import { statusMessageTag } from '../span-tags.ts';
import type { SpanTable } from '../span-table.ts';
import { isPlainKeyValue } from '../structure-validator.ts';
import type { Scope, WalkedExport } from '../walk.ts';
import { encodeBytesField, putBytes, makeTag, WireReader, wireTypes } from '../wire.ts';
import { type EffectKind, encodeStamp, listRuleFacts, mergeStamps, toKeyFact } from './redaction-stamp.ts';
import { StampBuilder } from './stamp-builder.ts';
import { getAllowedStringKind } from './genai-allowlist.ts';
import { readRedactionStamp } from '../provenance.ts';

export type { RedactionRules };

/** An export, and the result of walking it. */
export interface ExportWithSpans {
  readonly request: Uint8Array;
  readonly walked: WalkedExport;
}

export interface RedactedExport extends ExportWithSpans {
  /** The stamp of each scope's resource, which ignores any stamp that the resource arrived with. */
  readonly stamps: readonly string[];
}

/** A byte range. `path` is the name of the attribute whose value contains it, and is empty outside attribute values. */
interface FieldRange {
  readonly start: number;
  readonly end: number;
  readonly path: Uint8Array;
}

/** The schema information needed to redact a field. */
interface FieldInfo {
  readonly isText: boolean;
  readonly message: MessageSchema | null;
  /** The field's names in `tagsByField` that match a rule, or null if none does. */
  readonly redactedTags: readonly Buffer[] | null;
}

const yieldIntervalBytes = 16 * KiB;
/** Maximum number of cached hashes. Caching pays off because the same few user and customer IDs recur. */
const maxCachedHashes = 10_000;
/** Longer values are not cached. */
const maxCachedValueBytes = 256;
const noBytes = new Uint8Array(0);
const dot = Buffer.from('.');
const eventNameKey = Buffer.from('event.name');
/** Zipkin's `error` tag is copied to the status message. */
const errorKey = Buffer.from('error');
const statusTagKey = Buffer.from('otel.status_description');
/**
 * The tags that hold OTLP string fields in Jaeger and Zipkin. A rule for a tag covers its field, because an importer or
 * a Collector may have converted the span before it arrives.
 */
export const tagsByField: Readonly<Record<string, readonly string[]>> = {
  'Status.message': [statusTagKey.toString()],
  'Span.traceState': ['w3c.tracestate'],
  'Link.traceState': ['w3c.tracestate'],
  'Event.name': ['event'],
  'InstrumentationScope.name': ['otel.scope.name', 'otel.library.name'],
  'InstrumentationScope.version': ['otel.scope.version', 'otel.library.version'],
};
const bodyKeyBytes = Buffer.from(bodyKey);
const bodyPrefix = Buffer.from(`${bodyKey}.`);
/** Field numbers of KeyValue, ArrayValue and AnyValue. */
const keyField = 1;
const valueField = 2;
const elementField = 1;
const valueFields = { text: 1, bool: 2, integer: 3, double: 4, array: 5, map: 6, bytes: 7 } as const;

export class Redactor {
  /**
   * The attributes removed or hashed, and the card numbers masked, since startup. An attribute of a resource or scope
   * counts once per export.
   */
  readonly counts = { removed: 0, hashed: 0, cards: 0 };
  readonly rules: RedactionRules;
  readonly #namesToRemove: AttributeNames;
  readonly #namesToHash: AttributeNames;
  readonly #hashKey: Uint8Array;
  readonly #shouldMaskCards: boolean;
  /** Null without `--redact-prompts`. This filter runs first, and the other rules apply to its output. */
  readonly #genAiFilter: GenAiFilter | null;
  /** Attribute paths can be truncated to this size, because no rule matches on later bytes. */
  readonly #maxPathBytes: number;
  /** Usually false, in which case no status is compared with the `error` tag. */
  readonly #redactsErrorTag: boolean;
  readonly #keyFact: string;
  readonly #ruleFacts: readonly string[];
  readonly #ruleStamp: string;
  readonly #hashCache = new Map<string, Uint8Array>();
  readonly #fieldTables = new Map<MessageSchema, readonly (FieldInfo | undefined)[]>();
  readonly #spanFields = new SpanFields();
  /** Whether the current span is a log record. */
  #isInRecord = false;
  /** The builder of the current resource. Exports interleave, so it is set again after each yield. */
  #stamp = new StampBuilder();
  /** The keys of the attribute and the map entries that enclose the current field. */
  readonly #enclosingKeys: Uint8Array[] = [];

  constructor(rules: RedactionRules) {
    const { remove, hash, hashKey, cards, prompts } = rules;
    this.rules = rules;
    this.#namesToRemove = new AttributeNames(remove);
    this.#namesToHash = new AttributeNames(hash);
    this.#redactsErrorTag =
      this.#namesToRemove.has(errorKey) || (this.#namesToHash.has(errorKey) && !this.#namesToHash.has(statusTagKey));
    this.#keyFact = toKeyFact(hashKey);
    this.#ruleFacts = listRuleFacts(rules);
    this.#ruleStamp = encodeStamp(this.#ruleFacts);
    this.#hashKey = hashKey;
    this.#shouldMaskCards = cards;
    this.#genAiFilter = prompts ? new GenAiFilter(rules, (attribute) => this.#recordFiltered(attribute)) : null;
    this.#maxPathBytes =
      bodyPrefix.length + 1 + Math.max(this.#namesToRemove.maxNameBytes, this.#namesToHash.maxNameBytes);
  }

  /** Yields periodically. */
  *redact({ request, walked }: ExportWithSpans): Generator<void, RedactedExport, void> {
    const { spanCount, spans } = walked;
    const redactedResources = new Map<Uint8Array, Uint8Array>();
    const buildersByResource = new Map<Uint8Array, StampBuilder>();
    const builders: StampBuilder[] = [];
    const scopes: Scope[] = [];
    const genAiFilter = this.#genAiFilter;
    const isGenAiByScope: boolean[] = [];
    let bytesSinceYield = 0;
    for (const walkedScope of walked.scopes) {
      // The marker that identifies a scope of log records is an unknown field, which the rules could remove.
      const isRecord = isRecordScope(walkedScope);
      const { resourceBytes, scopeBytes } = isRecord ? withoutRecordMarker(walkedScope) : walkedScope;
      this.#isInRecord = false;
      this.#stamp = buildersByResource.get(resourceBytes) ?? this.#createStampBuilder(walkedScope);
      buildersByResource.set(resourceBytes, this.#stamp);
      builders.push(this.#stamp);
      // All scopes of a resource share the same bytes object, so each resource is redacted once.
      const resource =
        redactedResources.get(resourceBytes) ??
        this.#redactBuffer(resourceSpans, genAiFilter?.filterResource(resourceBytes) ?? resourceBytes);
      redactedResources.set(resourceBytes, resource);
      const isGenAi = genAiFilter !== null && (isRecord || isGenAiScope(scopeBytes));
      isGenAiByScope.push(isGenAi);
      let scope = this.#redactBuffer(scopeSpans, genAiFilter?.filterScope(scopeBytes, isGenAi) ?? scopeBytes);
      // A client could forge the marker behind a field that was just removed, where ingest did not detect it.
      while (isRecordScope({ scopeBytes: scope })) scope = scope.subarray(recordScopeMarker.length);
      scopes.push({
        resourceBytes: resource,
        scopeBytes: isRecord ? Buffer.concat([recordScopeMarker, scope]) : scope,
      });
      bytesSinceYield += resourceBytes.length + scopeBytes.length;
      if (bytesSinceYield < yieldIntervalBytes) continue;
      bytesSinceYield = 0;
      yield;
    }
    const changedSpans = new Map<number, Uint8Array>();
    let totalBytes = 0;
    for (let row = 0; row < spanCount; row += 1) {
      const [start, end] = [spans.start[row] as number, spans.end[row] as number];
      bytesSinceYield += end - start;
      if (bytesSinceYield >= yieldIntervalBytes) {
        bytesSinceYield = 0;
        yield;
      }
      this.#isInRecord = isRecordScope(walked.scopes[spans.scope[row] as number] as Scope);
      this.#stamp = builders[spans.scope[row] as number] as StampBuilder;
      const filteredSpan = this.#isInRecord
        ? this.#filterRecord(request.subarray(start, end))
        : this.#filterSpan(request, start, end, isGenAiByScope[spans.scope[row] as number] === true);
      const redactedSpan =
        filteredSpan === null
          ? this.#redactMessage(spanSchema, request, { start, end, path: noBytes })
          : this.#redactBuffer(spanSchema, filteredSpan);
      if (redactedSpan !== null) changedSpans.set(row, redactedSpan);
      totalBytes += redactedSpan?.length ?? end - start;
    }
    const stampsByBuilder = new Map(
      buildersByResource.values().map((builder) => [builder, builder.build(this.#ruleFacts)]),
    );
    const stamps = builders.map((builder) => stampsByBuilder.get(builder) ?? this.#ruleStamp);
    if (changedSpans.size === 0) return { request, walked: { ...walked, scopes }, stamps };
    return { ...this.#repack(request, { ...walked, scopes }, changedSpans, totalBytes), stamps };
  }

  #createStampBuilder(scope: Scope): StampBuilder {
    const sourceStamp = mergeStamps(readRedactionStamp(scope), '');
    return new StampBuilder(sourceStamp.includes(this.#keyFact) ? sourceStamp : '');
  }

  /** The rules do not reveal that `--redact-prompts` removed an allowlisted attribute, or what a body contained. */
  #recordFiltered(attribute: Uint8Array): void {
    this.counts.removed += 1;
    const key = findLastValue(attribute, keyField);
    if (getAllowedStringKind(key) !== null || bodyKeyBytes.equals(key))
      this.#stamp.addEffect('removedPart', [key], findLastValue(attribute, valueField));
  }

  /** Applies the rules that are specific to spans. Returns null if nothing changes. */
  #filterSpan(bytes: Uint8Array, start: number, end: number, isGenAi: boolean): Uint8Array | null {
    const span = this.#redactsErrorTag ? this.#redactCopiedStatus(bytes, start, end) : null;
    if (span === null) return this.#genAiFilter?.filterSpan(bytes, start, end, isGenAi) ?? null;
    return this.#genAiFilter?.filterSpan(span, 0, span.length, isGenAi) ?? span;
  }

  /** Removes or hashes a status message that is a copy of the `error` tag. Returns null if there is no copy. */
  #redactCopiedStatus(bytes: Uint8Array, start: number, end: number): Uint8Array | null {
    this.#spanFields.read(bytes, start, end);
    if (this.#spanFields.statusCode !== statusCode.error) return null;
    const span = bytes.subarray(start, end);
    const [status = noBytes] = readFieldValues(span, statusTag);
    const [message = noBytes] = readFieldValues(status, statusMessageTag);
    if (message.length === 0) return null;
    if (!hasTextAttribute(readFieldValues(span, attributesTag), errorKey, message)) return null;
    const replacement = this.#namesToRemove.has(errorKey) ? noBytes : this.#hashText(message, [errorKey]);
    return replaceField(span, statusTag, replaceField(status, statusMessageTag, replacement));
  }

  /** Applies the rules that are specific to log records. Returns null if nothing changes. */
  #filterRecord(record: Uint8Array): Uint8Array | null {
    const renamed = this.#matchesRule(eventNameKey, 0, eventNameKey.length) ? redactCopiedEventName(record) : null;
    return this.#genAiFilter?.filterRecord(renamed ?? record) ?? renamed;
  }

  /** Copies all spans, changed or not, into a new buffer and updates their offsets. */
  #repack(
    request: Uint8Array,
    walked: WalkedExport,
    changedSpans: ReadonlyMap<number, Uint8Array>,
    totalBytes: number,
  ): ExportWithSpans {
    const { spanCount, spans } = walked;
    const packedSpans = new Uint8Array(totalBytes);
    const createColumn = (): Uint32Array => new Uint32Array(spanCount);
    const relocatedSpans: SpanTable = {
      ...spans,
      start: createColumn(),
      end: createColumn(),
      traceIdOffset: createColumn(),
      spanIdOffset: createColumn(),
    };
    let offset = 0;
    for (let row = 0; row < spanCount; row += 1) {
      const start = spans.start[row] as number;
      const redactedSpan = changedSpans.get(row);
      const end = putBytes(packedSpans, offset, redactedSpan ?? request.subarray(start, spans.end[row]));
      relocatedSpans.start[row] = offset;
      relocatedSpans.end[row] = end;
      if (redactedSpan === undefined) {
        relocatedSpans.traceIdOffset[row] = (spans.traceIdOffset[row] as number) - start + offset;
        relocatedSpans.spanIdOffset[row] = (spans.spanIdOffset[row] as number) - start + offset;
      } else {
        this.#spanFields.read(packedSpans, offset, end);
        relocatedSpans.traceIdOffset[row] = this.#spanFields.traceIdOffset;
        relocatedSpans.spanIdOffset[row] = this.#spanFields.spanIdOffset;
      }
      offset = end;
    }
    return { request: packedSpans, walked: { ...walked, spans: relocatedSpans } };
  }

  #redactBuffer(schema: MessageSchema, bytes: Uint8Array): Uint8Array {
    return this.#redactMessage(schema, bytes, { start: 0, end: bytes.length, path: noBytes }) ?? bytes;
  }

  /** Returns the redacted message, or null if nothing changes. */
  #redactMessage(schema: MessageSchema, bytes: Uint8Array, { start, end, path }: FieldRange): Uint8Array | null {
    const mayHaveCards =
      this.#shouldMaskCards && (mayContainCardNumber(bytes, start, end) || mayContainNumericCard(bytes, start, end));
    if (!mayHaveCards && this.#namesToRemove.isEmpty && this.#namesToHash.isEmpty) return null;
    const fieldTable = this.#getFieldTable(schema);
    const reader = new WireReader(bytes, start, end);
    const chunks: Uint8Array[] = [];
    let copyStart = start;
    while (reader.offset < end) {
      const fieldOffset = reader.offset;
      const tag = reader.readTag();
      const field = fieldTable[tag >>> 3];
      let replacement: Replacement;
      let replacementField = tag >>> 3;
      if (field === undefined) {
        // The structure of an unknown field is opaque, so drop it if it may contain a card number.
        reader.skip(tag);
        if (mayHaveCards && mayContainCardNumber(bytes, fieldOffset, reader.offset)) replacement = null;
      } else if ((tag & 7) === wireTypes.bytes) {
        const length = reader.readLength();
        const range = { start: reader.offset, end: reader.offset + length, path };
        reader.advance(length);
        if (field.message === keyValue) replacement = this.#redactAttribute(bytes, range, mayHaveCards);
        else if (field.message !== null) replacement = this.#redactMessage(field.message, bytes, range) ?? undefined;
        else if (field.redactedTags !== null && !this.#isInRecord && length > 0)
          replacement = this.#redactTagField(field.redactedTags, bytes.subarray(range.start, range.end));
        else if (field.isText && mayHaveCards) replacement = this.#maskCards(bytes.subarray(range.start, range.end));
      } else {
        const digits = mayHaveCards && schema === anyValue ? readNumericCard(tag, bytes, reader.offset, end) : null;
        reader.skip(tag);
        // A number has no masked form, so it becomes a string.
        if (digits !== null) replacement = this.#maskCards(digits);
        replacementField = valueFields.text;
      }
      if (replacement === undefined) continue;
      chunks.push(bytes.subarray(copyStart, fieldOffset));
      if (replacement !== null) chunks.push(encodeBytesField(replacementField, replacement));
      copyStart = reader.offset;
    }
    return copyStart === start ? null : Buffer.concat([...chunks, bytes.subarray(copyStart, end)]);
  }

  #redactTagField(tags: readonly Buffer[], text: Uint8Array): Replacement {
    const isRemoved = tags.some((tag) => this.#namesToRemove.has(tag));
    this.counts[isRemoved ? 'removed' : 'hashed'] += 1;
    if (isRemoved) return null;
    // A deletion looks for hashes only in attributes.
    for (const tag of tags) this.#stamp.addEffect('removedPart', [tag]);
    return this.#hashText(text, tags);
  }

  #maskCards(text: Uint8Array): Uint8Array | undefined {
    const masked = maskCardNumbers(text);
    this.counts.cards += masked?.cards ?? 0;
    if (masked !== null) this.#stamp.addMaskedCard();
    return masked?.text;
  }

  /** `path` names the enclosing attribute, if this is an entry of a map value. */
  #redactAttribute(bytes: Uint8Array, { start, end, path }: FieldRange, mayHaveCards: boolean): Replacement {
    const isPlain = isPlainKeyValue(bytes, start, end);
    // Fast path: most attributes match no rule.
    if (
      isPlain &&
      !mayHaveCards &&
      path.length === 0 &&
      !this.#matchesRule(bytes, start + 2, bytes[start + 1] as number)
    )
      return undefined;
    const key = findLastValue(bytes.subarray(start, end), keyField);
    const fullName = path.length === 0 ? key : Buffer.concat([path, dot, key]);
    const names = path.length === 0 ? [key] : [key, fullName];
    // The entries of a record's body also match as if they were attributes: `user.email` covers `log.body.user.email`.
    if (this.#isInRecord && bodyPrefix.compare(fullName, 0, Math.min(fullName.length, bodyPrefix.length)) === 0)
      names.push(fullName.subarray(bodyPrefix.length));
    if (names.some((name) => this.#namesToRemove.has(name, 0, name.length))) {
      this.counts.removed += 1;
      if (this.#enclosingKeys.length > 0 || bodyKeyBytes.equals(key))
        this.#addEffect('removedPart', key, findLastValue(bytes.subarray(start, end), valueField));
      return null;
    }
    if (names.some((name) => this.#namesToHash.has(name, 0, name.length))) {
      this.counts.hashed += 1;
      if (this.#enclosingKeys.length > 0) this.#addEffect('hashedPart', key);
      const hashedValue = this.#hashAnyValue(findLastValue(bytes.subarray(start, end), valueField), names);
      return Buffer.concat([
        encodeBytesField(keyField, (mayHaveCards ? this.#maskCards(key) : undefined) ?? key),
        encodeBytesField(valueField, hashedValue),
      ]);
    }
    if (isPlain && !mayHaveCards) return undefined;
    // Truncate the path: a map with a 30 KB name can have 100,000 entries, and each of them copies that name.
    const innerPath = fullName.subarray(0, this.#maxPathBytes);
    this.#enclosingKeys.push(key);
    try {
      return this.#redactMessage(keyValue, bytes, { start, end, path: innerPath }) ?? undefined;
    } finally {
      this.#enclosingKeys.pop();
    }
  }

  #addEffect(kind: EffectKind, key: Uint8Array, lostValue?: Uint8Array): void {
    this.#stamp.addEffect(kind, [...this.#enclosingKeys, key], lostValue);
  }

  #matchesRule(bytes: Uint8Array, offset: number, length: number): boolean {
    return this.#namesToRemove.has(bytes, offset, length) || this.#namesToHash.has(bytes, offset, length);
  }

  /**
   * Returns the AnyValue with its value replaced by a hash. An array is hashed element by element, and a map as a
   * whole. `names` are those by which rules can refer to the attribute, starting with its key.
   */
  #hashAnyValue(value: Uint8Array, names: readonly Uint8Array[]): Uint8Array {
    let hashedValue: Uint8Array = noBytes;
    // If there are several values, the last one wins.
    for (const { tag, value: bytes } of readFields(value)) {
      const field = tag >>> 3;
      if (field === valueFields.array) {
        const elements = readFieldValues(bytes, makeTag(elementField, wireTypes.bytes));
        hashedValue = encodeBytesField(
          field,
          Buffer.concat(elements.map((element) => encodeBytesField(elementField, this.#hashAnyValue(element, names)))),
        );
      } else if (field <= valueFields.bytes) {
        if (field === valueFields.map) this.#addEffect('hashedMap', names[0] ?? noBytes, value);
        hashedValue = encodeBytesField(valueFields.text, this.#hashText(toHashInput(field, bytes), names));
      }
    }
    return hashedValue;
  }

  /** Hashes a value only once, however many clusters with this key it passes through. */
  #hashText(text: Uint8Array, names: readonly Uint8Array[]): Uint8Array {
    if (text.length === hashDigits && /^[\da-f]+$/.test(decodeLatin1(text))) {
      if (names.some((name) => this.#stamp.isHashedBySource(name))) return text;
      // A value of decimal digits is far more likely to be a number than a hash.
      if (/[a-f]/.test(decodeLatin1(text))) this.#addEffect('rehashed', names[0] ?? noBytes);
    }
    return this.#getHash(text);
  }

  #getHash(text: Uint8Array): Uint8Array {
    const cacheKey = Buffer.from(text).toString('latin1');
    const cached = this.#hashCache.get(cacheKey);
    if (cached !== undefined) return cached;
    const hash = Buffer.from(computeRedactionHash(this.#hashKey, text));
    if (text.length > maxCachedValueBytes) return hash;
    if (this.#hashCache.size >= maxCachedHashes) this.#hashCache.clear();
    this.#hashCache.set(cacheKey, hash);
    return hash;
  }

  #getFieldTable(schema: MessageSchema): readonly (FieldInfo | undefined)[] {
    const cached = this.#fieldTables.get(schema);
    if (cached !== undefined) return cached;
    const fieldTable: (FieldInfo | undefined)[] = [];
    for (const { number, name, type, message } of schema.fields) {
      const tags = (tagsByField[`${schema.name}.${name}`] ?? [])
        .map((tag) => Buffer.from(tag))
        .filter((tag) => this.#matchesRule(tag, 0, tag.length));
      const redactedTags = tags.length === 0 ? null : tags;
      fieldTable[number] = { isText: type === 'string' || type === 'bytes', message, redactedTags };
    }
    this.#fieldTables.set(schema, fieldTable);
    return fieldTable;
  }
}

/** Returns the value of the last occurrence of a field, or empty bytes if it is absent. */
const findLastValue = (message: Uint8Array, field: number): Uint8Array =>
  readFieldValues(message, makeTag(field, wireTypes.bytes)).at(-1) ?? noBytes;

const hasTextAttribute = (attributes: readonly Uint8Array[], key: Buffer, text: Uint8Array): boolean =>
  attributes.some(
    (attribute) =>
      key.equals(findLastValue(attribute, keyField)) &&
      Buffer.compare(findLastValue(findLastValue(attribute, valueField), valueFields.text), text) === 0,
  );

/**
 * A stored record can have a copy of the attribute `event.name` as the name of its event, which a rule for that
 * attribute must cover too. Returns null if there is no copy.
 */
function redactCopiedEventName(record: Uint8Array): Uint8Array | null {
  const event = readFieldValues(record, eventsTag).at(-1) ?? noBytes;
  const name = readFieldValues(event, storedRecordTags.eventName).at(-1) ?? noBytes;
  if (!hasTextAttribute(readFieldValues(event, eventAttributesTag), eventNameKey, name)) return null;
  const renamed = replaceField(record, eventsTag, replaceField(event, storedRecordTags.eventName, redactedName));
  // SDKs that send both the field and the attribute give them the same value.
  return replaceField(renamed, nameTag, redactedName);
}

/** Replaces the value of a length-delimited field that occurs at most once. */
function replaceField(message: Uint8Array, tag: number, value: Uint8Array): Uint8Array {
  const field = readFields(message).find((candidate) => candidate.tag === tag);
  if (field === undefined) return message;
  const end = field.value.byteOffset + field.value.length - message.byteOffset;
  return Buffer.concat([
    message.subarray(0, field.fieldOffset),
    encodeBytesField(tag >>> 3, value),
    message.subarray(end),
  ]);
}

/** Converts a value to a string, so that 42 and "42" have the same hash. A map is hashed in its encoded form. */
function toHashInput(field: number, bytes: Uint8Array): Uint8Array {
  const reader = new WireReader(bytes);
  switch (field) {
    case valueFields.bool:
      return Buffer.from(String(reader.readUint32() !== 0));
    case valueFields.integer:
      reader.readVarint64();
      return Buffer.from(String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low)));
    case valueFields.double:
      return Buffer.from(String(Buffer.from(bytes).readDoubleLE()));
    default:
      return bytes;
  }
}
