/** An export whose only span has a word in an attribute, to look for it afterwards. */
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';

export function exportWithWord(traceId: string, word: string): Buffer {
  const attributes = [{ key: 'user.name', value: { stringValue: word } }];
  const span = {
    traceId,
    spanId: traceId.slice(16),
    name: word,
    startTimeUnixNano: String(BigInt(Date.now()) * 1_000_000n),
  };
  const body = { resourceSpans: [{ scopeSpans: [{ spans: [{ ...span, attributes }] }] }] };
  return Buffer.from(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
}
