/** Parses a trace ID in the forms that users copy from logs and other tools. */

/** The error message for an invalid trace ID, to be appended to the input. */
export const invalidTraceIdMessage =
  'is not a valid trace ID: expected up to 32 hex digits, for example 4bf92f3577b34da6a3ce929d0e0e4736';

/** `00-<trace id>-<span id>-<flags>`, the W3C header. */
const traceparentPattern = /^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}$/;
const uuidPattern = /^([0-9a-f]{8})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{12})$/;
/** Jaeger omits leading zeros. Zipkin and old SDKs use 16-digit IDs. */
const hexPattern = /^(?:0x)?([0-9a-f]{1,32})$/;
/** AWS X-Ray puts a version and the time before the rest of the ID. */
const xrayPattern = /^1-([0-9a-f]{8})-([0-9a-f]{24})$/i;

export const isXrayTraceId = (text: string): boolean => xrayPattern.test(text);

/** Returns the trace ID as 32 lowercase hex digits. Returns null if `text` is not a trace ID or is all zeros. */
export function extractTraceId(text: string): string | null {
  const normalized = text.trim().toLowerCase();
  const match =
    traceparentPattern.exec(normalized) ??
    uuidPattern.exec(normalized) ??
    xrayPattern.exec(normalized) ??
    hexPattern.exec(normalized);
  const id = match?.slice(1).join('').padStart(32, '0');
  return id === undefined || /^0+$/.test(id) ? null : id;
}
