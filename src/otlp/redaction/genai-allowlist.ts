/**
 * Decides which attributes and names of a GenAI span are metadata. Both the name and the shape of the value must
 * qualify, so a document under an allowlisted name is removed too.
 */
import { genAiKeys } from '../agents/genai-keys.ts';
import { AttributeNames } from '../attribute-names.ts';
import { decodeLatin1, readFields } from '../encoded-fields.ts';
import { isGenAiName } from './genai-detection.ts';
import {
  contentNames,
  evaluationLabelPattern,
  identifierNames,
  allowedEventNames,
  labelNames,
  numericNames,
  recordMetadataNames,
} from './genai-names.ts';
import { arrayTag, boolTag, doubleTag, elementTag, integerTag, keyTag, textTag, valueTag } from '../span-tags.ts';
import { WireReader } from '../wire.ts';

/**
 * The kind of string that an attribute may keep. A `label` is one line, an `identifier` also has no spaces, `numeric`
 * is a number, and `counts` is a dictionary of token counts. genai-names.ts lists the attributes of the first three.
 */
export type AllowedStringKind = 'label' | 'identifier' | 'numeric' | 'counts';

/** LangChain's token details as a dictionary: `{'cache_read': 99000, 'audio': 0}`. */
const countsPattern =
  /^\{(?:["'](?:priority_|flex_)?(?:cache_read|cache_creation|audio|priority|flex|ephemeral_\d[mh]_input_tokens)["']: ?\d{1,15},? ?)*\}$/;

const maxValueBytes = 256;
const maxNameBytes = 128;
/** Enough for `running 2 tools` and `POST /chat`, but not for a prompt. */
const maxSpanNameWords = 3;
/**
 * Words cannot be counted in scripts without spaces, so non-ASCII names have a size limit instead: eight CJK
 * characters.
 */
const maxNonAsciiSpanNameBytes = 24;
/** For `gen_ai.response.finish_reasons`, which has one element per choice. */
const maxArrayElements = 16;
const [space, asciiDelete] = [0x20, 0x7f];

const labelKeys = new AttributeNames(labelNames);
const identifierKeys = new AttributeNames(identifierNames);
const numericKeys = new AttributeNames(numericNames);
const tokenCountKeys = new AttributeNames(genAiKeys.inputDetails);
const recordMetadataKeys = new AttributeNames(recordMetadataNames);
const contentKeys = new AttributeNames(contentNames);
const evaluationKeys = new AttributeNames(['evaluations.*']);
/** The conventions name these spans after the agent, whose name is kept anyway. */
const agentOperations = new AttributeNames(['invoke_agent *', 'create_agent *']);
const allowedEvents = new AttributeNames(allowedEventNames);

/** Returns null if the attribute named by bytes[offset, offset + length) may not keep any string. */
export function getAllowedStringKind(bytes: Uint8Array, offset = 0, length = bytes.length): AllowedStringKind | null {
  if (labelKeys.has(bytes, offset, length)) return 'label';
  if (identifierKeys.has(bytes, offset, length)) return 'identifier';
  if (tokenCountKeys.has(bytes, offset, length)) return 'counts';
  if (numericKeys.has(bytes, offset, length)) return isPlainName(bytes, offset, offset + length) ? 'numeric' : null;
  const isEvaluation =
    evaluationKeys.has(bytes, offset, length) &&
    evaluationLabelPattern.test(decodeLatin1(bytes.subarray(offset, offset + length)));
  return isEvaluation ? 'label' : null;
}

export function isAllowedString(kind: AllowedStringKind, bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  if (end - start > maxValueBytes) return false;
  if (kind === 'counts') return countsPattern.test(decodeLatin1(bytes.subarray(start, end)));
  if (kind === 'numeric')
    return /^-?\d{1,20}(?:\.\d{1,20})?(?:e[-+]?\d{1,3})?$/i.test(decodeLatin1(bytes.subarray(start, end)));
  const minByte = kind === 'label' ? space : space + 1;
  for (let offset = start; offset < end; offset += 1) if ((bytes[offset] as number) < minByte) return false;
  return true;
}

/**
 * Whether the KeyValue in bytes[start, end) is kept. It must consist of exactly one key and one value: a repeated or
 * unknown field is invisible to readers, but would still be stored.
 */
export function isAllowedAttribute(
  bytes: Uint8Array,
  start: number,
  end: number,
  exemptNames: AttributeNames,
): boolean {
  const reader = new WireReader(bytes, start, end);
  let [keyOffset, keyLength, valueOffset, valueLength] = [-1, 0, -1, 0];
  while (reader.offset < end) {
    const tag = reader.readTag();
    if (tag === keyTag && keyOffset < 0) {
      keyLength = reader.readLength();
      keyOffset = reader.offset;
      reader.advance(keyLength);
    } else if (tag === valueTag && valueOffset < 0) {
      valueLength = reader.readLength();
      valueOffset = reader.offset;
      reader.advance(valueLength);
    } else return false;
  }
  if (keyOffset < 0 || valueLength === 0) return false;
  if (exemptNames.has(bytes, keyOffset, keyLength)) return true;

  reader.offset = valueOffset;
  reader.end = valueOffset + valueLength;
  const tag = reader.readTag();
  if (tag === integerTag || tag === doubleTag || tag === boolTag) {
    reader.skip(tag);
    // A name can be content too, for example the key of a flattened map.
    return (
      reader.offset === reader.end &&
      isPlainName(bytes, keyOffset, keyOffset + keyLength) &&
      !contentKeys.has(bytes, keyOffset, keyLength)
    );
  }
  if ((tag !== textTag && tag !== arrayTag) || reader.readLength() !== reader.end - reader.offset) return false;
  const kind = getAllowedStringKind(bytes, keyOffset, keyLength);
  if (kind === null) return false;
  if (tag === textTag) return isAllowedString(kind, bytes, reader.offset, reader.end);
  return kind !== 'numeric' && kind !== 'counts' && isAllowedArray(kind, bytes.subarray(reader.offset, reader.end));
}

/**
 * Only arrays of strings are kept. An array of numbers is an embedding or a list of token IDs, from which text can be
 * recovered.
 */
function isAllowedArray(kind: AllowedStringKind, array: Uint8Array): boolean {
  const elements = readFields(array);
  return (
    elements.length <= maxArrayElements &&
    elements.every((element) => {
      if (element.tag !== elementTag) return false;
      const [field, ...otherFields] = readFields(element.value);
      return field?.tag === textTag && otherFields.length === 0 && isAllowedString(kind, field.value);
    })
  );
}

/** Event names are often log messages or streamed tokens, so only names defined by a convention are kept. */
export const isAllowedEventName = (name: Uint8Array): boolean =>
  allowedEvents.has(name) || (isGenAiName(name) && /^[\w.:-]{1,128}$/.test(decodeLatin1(name)));

/** Whether the text has the form of an event name, a severity or an ID, and not that of a message. */
export const isSingleWord = (text: Uint8Array): boolean =>
  text.length <= maxNameBytes && /^[\w.:-]+$/.test(decodeLatin1(text));

/** Whether a log record keeps this KeyValue in addition to those that `isAllowedAttribute` accepts. */
export function isRecordMetadata(attribute: Uint8Array): boolean {
  const [key, value, ...otherFields] = readFields(attribute);
  if (key?.tag !== keyTag || value?.tag !== valueTag || otherFields.length > 0) return false;
  if (!recordMetadataKeys.has(key.value)) return false;
  const [text, ...otherValues] = readFields(value.value);
  return text?.tag === textTag && otherValues.length === 0 && isSingleWord(text.value);
}

/**
 * Some SDKs name a span after its prompt, so a name is kept only if it is too short to be a sentence, or names an
 * agent.
 */
export function isAllowedSpanName(name: Uint8Array): boolean {
  if (name.length > maxNameBytes) return false;
  if (agentOperations.has(name)) return isAllowedString('label', name);
  let wordCount = 1;
  for (const byte of name) {
    if (byte < space || (byte > asciiDelete && name.length > maxNonAsciiSpanNameBytes)) return false;
    if (byte === space) wordCount += 1;
  }
  // OpenLLMetry names a CrewAI task by its description, followed by `.task`.
  return wordCount === 1 || (wordCount <= maxSpanNameWords && !decodeLatin1(name).endsWith('.task'));
}

/** Whether bytes[start, end) are a short name in printable ASCII, without spaces. */
function isPlainName(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start > maxNameBytes) return false;
  for (let offset = start; offset < end; offset += 1) {
    const byte = bytes[offset] as number;
    if (byte <= space || byte >= asciiDelete) return false;
  }
  return true;
}
