/** Trace ids as Jaeger's clients write them: in hex, and from version 2.20 on also in base64, as protobuf's JSON has bytes. */
import { extractTraceId } from '../../otlp/trace-id.ts';
import { parseTraceId as parsePlainId } from '../query/parameters.ts';

/** 8 or 16 bytes in either alphabet. 8 bytes need their padding, because they could be a word. */
const base64 = /^(?:[\w+/-]{11}=|[\w+/-]{22}(?:==)?)$/;

/** 32 hex digits. Throws `bad-request`. */
export function parseTraceId(text: string): string {
  // A plus sign that a client did not escape arrives as a space.
  const encoded = text.replaceAll(' ', '+');
  const hex = base64.test(encoded) ? Buffer.from(encoded, 'base64').toString('hex') : '';
  return extractTraceId(text) ?? extractTraceId(hex) ?? parsePlainId(text);
}
