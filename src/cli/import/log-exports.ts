/**
 * Converts the log exports in a file to stored records (stored-record.ts). In that form they are batched and split like
 * spans, and their repeat numbers keep equal records apart, whichever requests they are sent in.
 */
import { extractSpans } from '../../gateway/split-export.ts';
import { numberRepeats } from '../../otlp/logs/number-repeats.ts';
import { encodeScopedSpans, splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { isRecordScope, mayHaveRecords } from '../../otlp/logs/stored-record.ts';
import { type TranslatedLogs, translateLogs } from '../../otlp/logs/translate-logs.ts';
import type { Signal } from '../../otlp/constants.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { WireError } from '../../otlp/wire.ts';
import { runSync } from '../../platform/executor.ts';

/** Returns null if the bytes are not a logs export. */
export function tryTranslateLogs(logs: Uint8Array): TranslatedLogs | null {
  try {
    return runSync(translateLogs(logs, { policy: 'all', limits: noSpanLimits, deletedTraces: null, receivedAtMs: 0 }));
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

/** Returns the valid records as a TracesData message. */
export function encodeNumberedRecords(translated: TranslatedLogs): Uint8Array {
  const { request, walked } = runSync(numberRepeats(translated));
  return runSync(
    extractSpans(
      request,
      walked,
      Array.from({ length: walked.spanCount }, (_, row) => row),
    ),
  );
}

/** Separates the spans of TracesData messages from their stored records. */
export function splitBySignal(messages: readonly Uint8Array[]): Record<Signal, Uint8Array[]> {
  const parts: Record<Signal, Uint8Array[]> = { traces: [], logs: [] };
  for (const message of messages) {
    const groups = Map.groupBy(mayHaveRecords(message) ? splitByScope(message) : [], ({ scope }): Signal =>
      isRecordScope(scope) ? 'logs' : 'traces',
    );
    if (groups.has('logs'))
      for (const [signal, scopes] of groups) parts[signal].push(runSync(encodeScopedSpans(scopes)));
    else if (message.length > 0) parts.traces.push(message);
  }
  return parts;
}
