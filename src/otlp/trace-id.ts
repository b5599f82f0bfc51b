/** Reads a trace id in the forms in which people copy it from logs and other tools. */

/** The end of the error message for any other text. The message begins with that text. */
export const notATraceId = 'is not a trace id: give up to 32 hex digits, for example 4bf92f3577b34da6a3ce929d0e0e4736';

/** `00-<trace id>-<span id>-<flags>`, the W3C header. */
const traceparent = /^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}$/;
const uuid = /^([0-9a-f]{8})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{12})$/;
/** Jaeger leaves out leading zeros. Zipkin and old SDKs use ids of 16 digits. */
const digits = /^(?:0x)?([0-9a-f]{1,32})$/;

/** Returns the trace id in `text` as 32 hex digits in lower case; null if `text` is none, or is all zeros. */
export function extractTraceId(text: string): string | null {
  const given = text.trim().toLowerCase();
  const found = traceparent.exec(given) ?? uuid.exec(given) ?? digits.exec(given);
  const id = found?.slice(1).join('').padStart(32, '0');
  return id === undefined || /^0+$/.test(id) ? null : id;
}
