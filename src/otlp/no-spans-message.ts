/** Explains the likely cause to the sender of a non-empty export that contains no spans. */
import type { DecodedExport } from './json/json-decode.ts';

/** The other OTLP signals, keyed by their top-level JSON field. */
const signals = new Map([
  ['resourceLogs', 'logs'],
  ['resourceMetrics', 'metrics'],
  ['resourceProfiles', 'profiles'],
]);

export function formatNoSpansMessage({ hint, ignoredKey }: Pick<DecodedExport, 'hint' | 'ignoredKey'>): string {
  return `the request held no spans, so nothing was stored: ${hint ?? suggestFix(ignoredKey)}`;
}

function suggestFix(ignored: string | null): string {
  const advice = 'send spans in resourceSpans[].scopeSpans[].spans[]';
  if (ignored === null) return advice;
  const signal = signals.get(ignored);
  return signal === undefined
    ? `${JSON.stringify(ignored)} was ignored; ${advice}`
    : `it held ${signal}, and Quorate stores traces only. Send ${signal} elsewhere`;
}
