/** The spans of a turn, as a lookup reads them. */
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type DecodedSpan, readTrace } from '../../../src/otlp/read-trace.ts';
import type { TurnTrace } from './talk.ts';

export const spansOf = ({ body }: Pick<TurnTrace, 'body'>): DecodedSpan[] =>
  readTrace(decodeJsonExport(Buffer.from(JSON.stringify(body))).request);
