/** Decodes the spans of a generated conversation turn in the same way as a trace lookup does. */
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import type { TurnTrace } from './conversation-generator.ts';

export const decodeTurnSpans = ({ body }: Pick<TurnTrace, 'body'>): DecodedSpan[] =>
  decodeTrace(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
