/**
 * Adapts a history for `checkHistory` when the cluster has time-based retention. A read may omit a span only if:
 *
 * - the span was ingested more than `retentionMs` before the read ended, and
 * - the response reports that part of the trace has expired, or that the trace is unknown.
 *
 * Such spans are added back to the read, so `checkHistory` treats every other missing span as a violation. The age of a
 * span counts from the start of its last acknowledged export, because a span that is sent again is retained longer.
 */
import type { History, ReadOperation } from './history.ts';

export function restoreExpiredSpans(history: History, retentionMs: number): History {
  if (!Number.isFinite(retentionMs)) return history;
  const ingestTimesMs = findIngestTimes(history);
  return history.map((operation) => {
    if (operation.kind === 'add' || !mayOmitExpired(operation)) return operation;
    const returnedElements = new Set(operation.elements);
    const expired = [...(ingestTimesMs.get(operation.trace) ?? [])].filter(
      ([element, ingestMs]) => !returnedElements.has(element) && operation.endMs - ingestMs > retentionMs,
    );
    return { ...operation, elements: [...operation.elements, ...expired.map(([element]) => element)] };
  });
}

/** Whether the read is allowed to omit expired spans. */
const mayOmitExpired = ({ elements, expired }: ReadOperation): boolean => expired === true || elements.length === 0;

/** Counts the reads that returned part of a trace and reported that the rest had expired. */
export const countPartlyExpiredReads = (history: History): number =>
  history.filter(
    (operation) => operation.kind === 'read' && operation.expired === true && operation.elements.length > 0,
  ).length;

/**
 * Returns, by trace, the spans that were certainly stored, each with the earliest time at which it can have been
 * ingested.
 */
function findIngestTimes(history: History): Map<string, Map<string, number>> {
  const readElements = new Set(history.flatMap((operation) => (operation.kind === 'read' ? operation.elements : [])));
  const ingestTimesByTrace = new Map<string, Map<string, number>>();
  const ackedElements = new Set<string>();
  for (const operation of history) {
    if (operation.kind === 'read') continue;
    const { element, outcome, startMs, trace } = operation;
    if (outcome === 'fail' || (outcome === 'unknown' && (ackedElements.has(element) || !readElements.has(element))))
      continue;
    const ingestTimesBySpan = ingestTimesByTrace.get(trace) ?? new Map<string, number>();
    ingestTimesByTrace.set(trace, ingestTimesBySpan);
    const previousMs = ingestTimesBySpan.get(element);
    const shouldReplace =
      previousMs === undefined ||
      (outcome === 'ok' ? !ackedElements.has(element) || startMs > previousMs : startMs < previousMs);
    if (shouldReplace) ingestTimesBySpan.set(element, startMs);
    if (outcome === 'ok') ackedElements.add(element);
  }
  return ingestTimesByTrace;
}
