/**
 * Creates an export with one span that contains `keyword` in its name and in an attribute, so that a test can search
 * for it.
 */
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';

export function createKeywordExport(traceId: string, keyword: string): Buffer {
  const attributes = [{ key: 'user.name', value: { stringValue: keyword } }];
  const span = {
    traceId,
    spanId: traceId.slice(16),
    name: keyword,
    startTimeUnixNano: String(BigInt(Date.now()) * 1_000_000n),
  };
  const body = { resourceSpans: [{ scopeSpans: [{ spans: [{ ...span, attributes }] }] }] };
  return Buffer.from(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
}
