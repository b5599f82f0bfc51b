/** Explains the likely cause to the sender of a non-empty export that contains no spans. */
import type { DecodedExport } from './json/json-decode.ts';

/** The other OTLP signals, keyed by their top-level JSON field. */
const signals = new Map([
  ['resourceLogs', 'logs'],
  ['resourceMetrics', 'metrics'],
  ['resourceProfiles', 'profiles'],
]);

export function formatNoSpansMessage({ hint, ignoredKey }: Pick<DecodedExport, 'hint' | 'ignoredKey'>): string {
  return `the request contained no spans, so nothing was stored: ${hint ?? suggestFix(ignoredKey)}`;
}

function suggestFix(ignoredKey: string | null): string {
  const suggestion = 'send spans in resourceSpans[].scopeSpans[].spans[]';
  if (ignoredKey === null) return suggestion;
  const signal = signals.get(ignoredKey);
  return signal === undefined
    ? `${JSON.stringify(ignoredKey)} was ignored; ${suggestion}`
    : `it contained ${signal}, but Quorate stores only traces; send ${signal} to another backend`;
}
