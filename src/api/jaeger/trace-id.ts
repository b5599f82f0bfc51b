/** Parses the trace IDs of Jaeger clients: hex or, since Jaeger 2.20, base64 (the protobuf JSON encoding of bytes). */
import { extractTraceId } from '../../otlp/trace-id.ts';
import { parseTraceId as parsePlainId } from '../parameters/parameters.ts';

/** 8 or 16 bytes, in the standard or URL-safe alphabet. 8 bytes must be padded, or any 11-letter word would match. */
const base64IdPattern = /^(?:[\w+/-]{11}=|[\w+/-]{22}(?:==)?)$/;

/** Pads an 8-byte base64 ID, which Jaeger's v3 trace lookup also accepts without padding. */
export const padBase64Id = (text: string): string => text.replace(/^(?![\da-f]+$)[\w+/-]{11}$/i, '$&=');

/** Returns the ID as 32 hex digits. Throws `bad-request` if it is invalid. */
export const parseJaegerTraceId = (text: string): string => extractJaegerTraceId(text) ?? parsePlainId(text);

/** Returns the ID as 32 hex digits, or null if it is invalid. */
export function extractJaegerTraceId(text: string): string | null {
  // An unescaped plus sign arrives as a space.
  const encoded = text.replaceAll(' ', '+');
  const hex = base64IdPattern.test(encoded) ? Buffer.from(encoded, 'base64').toString('hex') : '';
  return extractTraceId(text) ?? extractTraceId(hex);
}

/** Jaeger and Zipkin format 64-bit trace IDs with 16 hex digits. */
export const shortenTraceId = (traceId: string): string => traceId.replace(/^0{16}/, '');
