/** Decodes stored spans completely, for TraceQL conditions that have no native equivalent and for responses. */
import {
  type AttributeValue,
  decodeAttributeValue,
  decodeResourceAndScope,
  decodeSpanMessage,
  type DecodedSpan,
} from '../../otlp/read-trace.ts';
import { peekKeyLength } from '../../otlp/span-fields.ts';
import { textTag } from '../../otlp/span-tags.ts';
import { WireReader } from '../../otlp/wire.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';

const decodedScopes = new WeakMap<BlockScope, ReturnType<typeof decodeResourceAndScope>>();

/** The protobuf message is bytes[start, end). */
export interface EncodedSpan {
  readonly scope: BlockScope;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** A one-entry cache: the filter and the projection often decode the same span in succession. */
let lastDecoded: (EncodedSpan & { readonly span: DecodedSpan }) | null = null;

export function decodeStoredSpan({ scope, bytes, start, end }: EncodedSpan): DecodedSpan {
  // `start` alone is not a valid cache key. A partial span, rebuilt from only some columns of a pack, can be zero bytes
  // long, and then starts at the same offset as the next span.
  if (
    lastDecoded?.bytes !== bytes ||
    lastDecoded.start !== start ||
    lastDecoded.end !== end ||
    lastDecoded.scope !== scope
  )
    lastDecoded = { scope, bytes, start, end, span: decodeSpanMessage(decodeScopeCached(scope), bytes, start, end) };
  return lastDecoded.span;
}

function decodeScopeCached(scope: BlockScope): ReturnType<typeof decodeResourceAndScope> {
  let decoded = decodedScopes.get(scope);
  if (decoded === undefined) decodedScopes.set(scope, (decoded = decodeResourceAndScope(scope)));
  return decoded;
}

/** Like `decodeAttributeValue`, but several times faster for a string in the canonical encoding. */
export function decodeStoredAttribute(bytes: Uint8Array, start = 0, end = bytes.length): AttributeValue {
  const keyLength = peekKeyLength(bytes, start, end);
  if (keyLength >= 0) {
    // The key has a tag and one byte for its length, and the value's tag follows it.
    const reader = new WireReader(bytes, start + keyLength + 3, end);
    if (reader.readLength() > 0 && reader.readTag() === textTag && reader.readLength() === end - reader.offset)
      return decodeUtf8Range(bytes, reader.offset, end);
  }
  return decodeAttributeValue(bytes, start, end);
}

/** Names, numbers and error messages are shorter than this. */
const maxShortFieldBytes = 16 * 1024;

/** Like `decodeStoredSpan`, but skips long attributes and events, such as prompts, which dominate the decoding time. */
export function decodeShortFields(stored: EncodedSpan): DecodedSpan {
  const { scope, bytes, start, end } = stored;
  if (end - start <= maxShortFieldBytes) return decodeStoredSpan(stored);
  const reader = new WireReader(bytes, start, end);
  const shortFields: Uint8Array[] = [];
  for (let fieldStart = start; fieldStart < end; fieldStart = reader.offset) {
    reader.skip(reader.readTag());
    if (reader.offset - fieldStart <= maxShortFieldBytes) shortFields.push(bytes.subarray(fieldStart, reader.offset));
  }
  const trimmed = Buffer.concat(shortFields);
  return decodeSpanMessage(decodeScopeCached(scope), trimmed, 0, trimmed.length);
}
