/**
 * Splits a Zipkin request into its spans without decoding them. A decoded span can take a hundred times its size in
 * memory, so the caller applies the limits first, and decodes one span at a time.
 */
import { badRequest, type QuorateError } from '../../common/errors.ts';
import { iterateNestedMessages, makeMessageTag } from '../../otlp/read-object.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';
import { findNestingError } from '../http/json-body.ts';

export interface EncodedZipkinSpan {
  /** Protobuf or JSON. */
  readonly encoded: WireReader | string;
  /** Approximates the number of values that decoding would allocate. */
  readonly fieldCount: number;
}

/** Throws `bad-request` if the list itself is malformed. */
export function* splitProtobufSpans(body: Uint8Array): Generator<EncodedZipkinSpan, void, void> {
  try {
    for (const encoded of iterateNestedMessages(new WireReader(body), makeMessageTag(1)))
      yield { encoded, fieldCount: countFields(encoded) };
  } catch (error) {
    if (error instanceof WireError) throw badRequest(`the body is not a valid Zipkin ListOfSpans: ${error.message}`);
    throw error;
  }
}

/** Stops at a malformed field, as decoding does. */
function countFields(reader: WireReader): number {
  const start = reader.offset;
  let count = 0;
  try {
    for (; reader.offset < reader.end; count += 1) reader.skip(reader.readTag());
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
  }
  reader.offset = start;
  return count;
}

export const createNotAListError = (): QuorateError =>
  badRequest('the body must be a JSON array of Zipkin spans, such as [{"traceId": ..., "id": ...}]');

/** Throws `bad-request` if the body is not an array. Its elements may still be invalid JSON. */
export function* splitJsonSpans(body: Uint8Array): Generator<EncodedZipkinSpan, void, void> {
  // TextDecoder strips a byte order mark.
  const json = new TextDecoder().decode(body).trim();
  // A reporter with no spans may send an empty body.
  if (body.length === 0 || /^\[\s*\]$/.test(json)) return;
  const nestingError = findNestingError(json);
  if (nestingError !== null) throw nestingError;
  if (!json.startsWith('[') || !json.endsWith(']')) throw createNotAListError();
  let [start, depth, fieldCount, isInString] = [1, 0, 0, false];
  for (let index = start; index < json.length - 1; index += 1) {
    const character = json[index];
    if (character === '"') isInString = !isInString;
    else if (isInString) index += character === '\\' ? 1 : 0;
    else if (character === ',' && depth === 0) {
      yield { encoded: json.slice(start, index), fieldCount };
      start = index + 1;
      fieldCount = 0;
    } else if (character === ',') fieldCount += 1;
    else if (character === ']' || character === '}') depth -= 1;
    else if (character === '[' || character === '{') {
      depth += 1;
      fieldCount += 1;
    }
  }
  yield { encoded: json.slice(start, -1), fieldCount };
}
