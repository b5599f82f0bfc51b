/** Decodes the spans of a turn the same way as a trace lookup. */
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import type { TurnTrace } from './conversation-generator.ts';

export const decodeTurnSpans = ({ body }: Pick<TurnTrace, 'body'>): DecodedSpan[] =>
  decodeTrace(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
