/** If an export is not empty but no span was found in it, tells the sender what the mistake probably is. */
import type { DecodedExport } from './json/json-decode.ts';

/** The other signals of OTLP by their names in JSON. */
const signals = new Map([
  ['resourceLogs', 'logs'],
  ['resourceMetrics', 'metrics'],
  ['resourceProfiles', 'profiles'],
]);

export function noSpansSentence({ hint, ignored }: Pick<DecodedExport, 'hint' | 'ignored'>): string {
  return `the request held no spans, so nothing was stored: ${hint ?? mistakeOf(ignored)}`;
}

function mistakeOf(ignored: string | null): string {
  const place = 'send spans in resourceSpans[].scopeSpans[].spans[]';
  if (ignored === null) return place;
  const signal = signals.get(ignored);
  return signal === undefined
    ? `${JSON.stringify(ignored)} was ignored; ${place}`
    : `it held ${signal}, and Quorate stores traces only. Send ${signal} elsewhere`;
}
