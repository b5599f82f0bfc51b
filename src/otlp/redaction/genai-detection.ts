/**
 * Recognizes GenAI spans, by instrumentation scope and by the namespaces in genai-names.ts.
 *
 * The verdict depends only on the span and its scope, never on field order or on the other spans of an export. If a
 * singular field occurs twice, every occurrence counts, because all of them would be stored.
 */
import { AttributeNames } from '../attribute-names.ts';
import { decodeLatin1, readFields, readFieldValues } from '../encoded-fields.ts';
import { ambiguousContentNames, genAiNames, genAiScopePattern, genAiSpanTypes, notGenAiNames } from './genai-names.ts';
import {
  arrayTag,
  attributesTag,
  elementTag,
  envelopeTag,
  eventAttributesTag,
  eventsTag,
  keyTag,
  linkAttributesTag,
  linksTag,
  nameTag,
  scopeAttributesTag,
  textTag,
  valueTag,
} from '../span-tags.ts';
import { isPlainKeyValue } from '../structure-validator.ts';
import { makeTag, WireReader, wireTypes } from '../wire.ts';

/** Ordered, so that the verdict on a span is the maximum of the verdicts on its parts. */
export const verdicts = { ordinary: 0, hasAmbiguousContent: 1, genAi: 2 } as const;
export type GenAiVerdict = (typeof verdicts)[keyof typeof verdicts];

const scopeNameTag = makeTag(1, wireTypes.bytes);
const eventNameTag = makeTag(2, wireTypes.bytes);
const mapTag = makeTag(6, wireTypes.bytes);

const isGenAiScopeName = (name: string): boolean => genAiScopePattern.test(name);

/** Attributes that identify a GenAI span by their value. Zipkin carries the scope in tags. */
const valuePredicates: ReadonlyMap<string, (value: string) => boolean> = new Map([
  ['span.type', (value) => genAiSpanTypes.has(value)],
  ['otel.scope.name', isGenAiScopeName],
  ['otel.library.name', isGenAiScopeName],
]);

const genAiNameSet = new AttributeNames(genAiNames);
const genAiNameExceptions = new AttributeNames(notGenAiNames);
const ambiguousNameSet = new AttributeNames(ambiguousContentNames);
const relevantNameSet = new AttributeNames([...genAiNames, ...ambiguousContentNames, ...valuePredicates.keys()]);
const noBytes = new Uint8Array(0);
const dot = Buffer.from('.');

export const isGenAiName = (bytes: Uint8Array, offset = 0, length = bytes.length): boolean =>
  genAiNameSet.has(bytes, offset, length) && !genAiNameExceptions.has(bytes, offset, length);

/** `scopeBytes` holds the fields of a ScopeSpans message. */
export function isGenAiScope(scopeBytes: Uint8Array): boolean {
  return readFieldValues(scopeBytes, envelopeTag).some((scope) =>
    readFields(scope).some(({ tag, value }) =>
      tag === scopeNameTag
        ? isGenAiScopeName(decodeLatin1(value))
        : tag === scopeAttributesTag && classifyAttribute(value, 0, value.length) === verdicts.genAi,
    ),
  );
}

/** Classifies the span in bytes[start, end), regardless of its scope. This runs on every span. */
export const classifySpan = (bytes: Uint8Array, start: number, end: number): GenAiVerdict =>
  classifyMessage(new WireReader(bytes, start, end), nameTag, attributesTag);

/** Classifies a span, an event or a link. The reader's position is unspecified afterward. */
function classifyMessage(
  reader: WireReader,
  messageNameTag: number | null,
  messageAttributesTag: number,
): GenAiVerdict {
  const { bytes, end } = reader;
  const isSpan = messageAttributesTag === attributesTag;
  let verdict: GenAiVerdict = verdicts.ordinary;
  while (reader.offset < end && verdict !== verdicts.genAi) {
    const tag = reader.readTag();
    if ((tag & 7) !== wireTypes.bytes) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    const { offset } = reader;
    if (tag === messageAttributesTag) verdict = maxVerdict(verdict, classifyAttribute(bytes, offset, offset + length));
    else if (tag === messageNameTag && hasGenAiName(bytes, offset, offset + length)) verdict = verdicts.genAi;
    else if (isSpan && (tag === eventsTag || tag === linksTag)) {
      reader.end = offset + length;
      const childVerdict =
        tag === eventsTag
          ? classifyMessage(reader, eventNameTag, eventAttributesTag)
          : classifyMessage(reader, null, linkAttributesTag);
      verdict = maxVerdict(verdict, childVerdict);
      reader.end = end;
    }
    reader.offset = offset + length;
  }
  return verdict;
}

const [openingBrace, quote] = [0x7b, 0x22];

/** Zipkin exporters serialize a whole event into its name: `{"gen_ai.choice": {...}}`. */
function hasGenAiName(bytes: Uint8Array, start: number, end: number): boolean {
  let offset = start;
  if (offset < end && bytes[offset] === openingBrace) offset += 1;
  if (offset < end && bytes[offset] === quote) offset += 1;
  return isGenAiName(bytes, offset, end - offset);
}

/** Classifies the KeyValue in bytes[start, end), including the entries of maps in its value. */
export function classifyAttribute(bytes: Uint8Array, start: number, end: number): GenAiVerdict {
  // In a plain KeyValue, the second byte is the length of the key, which follows it.
  if (isPlainKeyValue(bytes, start, end)) {
    if (!relevantNameSet.has(bytes, start + 2, bytes[start + 1])) return verdicts.ordinary;
    if (isGenAiName(bytes, start + 2, bytes[start + 1])) return verdicts.genAi;
  } else if (isIrrelevantScalar(new WireReader(bytes, start, end))) return verdicts.ordinary;
  return classifyEntry(bytes.subarray(start, end), noBytes);
}

/** Whether an entry has a scalar value and a key that is irrelevant to detection. Allocates no view for its fields. */
function isIrrelevantScalar(reader: WireReader): boolean {
  if (reader.offset === reader.end || reader.readTag() !== keyTag) return false;
  const keyLength = reader.readLength();
  if (relevantNameSet.has(reader.bytes, reader.offset, keyLength)) return false;
  reader.advance(keyLength);
  if (reader.offset === reader.end || reader.readTag() !== valueTag) return false;
  if (reader.readLength() !== reader.end - reader.offset || reader.offset === reader.end) return false;
  const tag = reader.readTag();
  reader.skip(tag);
  return tag !== arrayTag && tag !== mapTag && reader.offset === reader.end;
}

/** `path` names the map that holds the entry, so a map `gen_ai` with the entry `prompt` counts as `gen_ai.prompt`. */
function classifyEntry(entry: Uint8Array, path: Uint8Array): GenAiVerdict {
  const values = readFieldValues(entry, valueTag);
  let verdict: GenAiVerdict = verdicts.ordinary;
  let innerPath = path;
  // A set, so that repeating both the key and the value does not take quadratic time.
  const predicates = new Set<(value: string) => boolean>();
  for (const key of readFieldValues(entry, keyTag)) {
    const fullName = path.length === 0 ? key : Buffer.concat([path, dot, key]);
    if (isGenAiName(key) || isGenAiName(fullName)) return verdicts.genAi;
    if (ambiguousNameSet.has(key)) verdict = verdicts.hasAmbiguousContent;
    const predicate = relevantNameSet.has(key) ? valuePredicates.get(decodeLatin1(key)) : undefined;
    if (predicate !== undefined) predicates.add(predicate);
    // Truncated, because every entry of a map copies the path.
    innerPath = fullName.subarray(0, relevantNameSet.maxNameBytes + 1);
  }
  for (const predicate of predicates)
    if (values.some((value) => readFieldValues(value, textTag).map(decodeLatin1).some(predicate)))
      return verdicts.genAi;
  for (const value of values) verdict = maxVerdict(verdict, classifyValue(value, innerPath));
  return verdict;
}

function classifyValue(anyValue: Uint8Array, path: Uint8Array): GenAiVerdict {
  let verdict: GenAiVerdict = verdicts.ordinary;
  for (const { tag, value } of readFields(anyValue)) {
    if (tag !== arrayTag && tag !== mapTag) continue;
    for (const element of readFieldValues(value, elementTag))
      verdict = maxVerdict(verdict, tag === mapTag ? classifyEntry(element, path) : classifyValue(element, path));
  }
  return verdict;
}

const maxVerdict = (a: GenAiVerdict, b: GenAiVerdict): GenAiVerdict => (a > b ? a : b);
