/** Explains the likely cause to the sender of a non-empty export that contains no spans or log records. */
import type { DecodedExport } from './json/json-decode.ts';

type Diagnostics = Pick<DecodedExport, 'hint' | 'ignoredKey'>;

/** Where each OTLP signal belongs, keyed by its top-level JSON field. */
const misdirectedSignals = new Map([
  ['resourceSpans', 'it contained traces; send them to /v1/traces'],
  ['resourceLogs', 'it contained logs; send them to /v1/logs'],
  ['resourceMetrics', 'it contained metrics, but Quorate stores only traces; send metrics to another backend'],
  ['resourceProfiles', 'it contained profiles, but Quorate stores only traces; send profiles to another backend'],
]);

export const formatNoSpansMessage = (diagnostics: Diagnostics): string =>
  formatMessage('spans', 'resourceSpans[].scopeSpans[].spans[]', diagnostics);

export const formatNoRecordsMessage = (diagnostics: Diagnostics): string =>
  formatMessage('log records', 'resourceLogs[].scopeLogs[].logRecords[]', diagnostics);

function formatMessage(itemNoun: string, path: string, { hint, ignoredKey }: Diagnostics): string {
  const suggestion = `send ${itemNoun} in ${path}`;
  const cause =
    ignoredKey === null
      ? suggestion
      : (misdirectedSignals.get(ignoredKey) ?? `${JSON.stringify(ignoredKey)} was ignored; ${suggestion}`);
  return `the request contained no ${itemNoun}, so nothing was stored: ${hint ?? cause}`;
}
