/** Streams new traces that match a query, and maintains the list that the tail view shows. */
import { signal } from '@preact/signals';
import { ApiError, streamEvents } from '../../api.ts';
import type { TraceOverview } from '../../../src/common/api-types.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** A message from `GET /api/v1/tail`. */
export type TailMessage = ApiResponse<'tailTraces', 'events'>;

/** A notice between traces, such as a lost connection. */
export interface TailNote {
  readonly note: string;
  readonly atMs: number;
}
export type TailLine = TraceOverview | TailNote;

export interface TailState {
  /** Newest first. */
  readonly lines: readonly TailLine[];
  /** For each recent message, the number of traces that it included, and the number that it skipped. */
  readonly recentCounts: readonly { readonly shown: number; readonly skipped: number }[];
  /** Whether the last message reported that the node could not keep up. */
  readonly isTruncated: boolean;
}

export const emptyTail: TailState = { lines: [], recentCounts: [], isTruncated: false };

export const maxLines = 300;
const maxRecentMessages = 20;

const compareNewestFirst = (a: TraceOverview, b: TraceOverview): number =>
  Number(BigInt(b.startNs) - BigInt(a.startNs));
const isNote = (line: TailLine): line is TailNote => 'note' in line;

/**
 * Merges a message into the list, ordered by start time. Traces below a note stay there, and are updated in place when
 * more of their spans arrive.
 */
export function applyTailMessage(
  { lines, recentCounts }: TailState,
  { traces, skipped: skippedCount, truncated }: TailMessage,
): TailState {
  const incomingById = new Map(traces.map((trace) => [trace.traceId, trace]));
  const updatedLines = lines.map((line) => {
    const updatedTrace = isNote(line) ? undefined : incomingById.get(line.traceId);
    if (updatedTrace !== undefined) incomingById.delete(updatedTrace.traceId);
    return updatedTrace ?? line;
  });
  const noteIndex = updatedLines.findIndex(isNote);
  const tracesAboveNote = updatedLines.slice(0, noteIndex === -1 ? undefined : noteIndex) as readonly TraceOverview[];
  const orderedTraces = [...incomingById.values()].toReversed().concat(tracesAboveNote).toSorted(compareNewestFirst);
  return {
    lines: [...orderedTraces, ...updatedLines.slice(tracesAboveNote.length)].slice(0, maxLines),
    recentCounts: [...recentCounts, { shown: traces.length, skipped: skippedCount }].slice(-maxRecentMessages),
    isTruncated: truncated === true,
  };
}

export const addNote = (tail: TailState, note: string, atMs: number): TailState => ({
  ...tail,
  lines: [{ note, atMs }, ...tail.lines].slice(0, maxLines),
});

/** Returns the sampling ratio: the number of matching traces divided by the number shown. */
export function getSamplingRatio({ recentCounts }: TailState): number {
  const shownCount = recentCounts.reduce((sum, message) => sum + message.shown, 0);
  const skippedCount = recentCounts.reduce((sum, message) => sum + message.skipped, 0);
  return shownCount === 0 ? 1 : (shownCount + skippedCount) / shownCount;
}

/** The last Raft log position received. Any node can resume the stream from it. */
export const resumeCursor = signal<string | null>(null);

/** Whether the stream has been lost or rejected, and is being retried. */
export const isReconnecting = signal(false);

const retryDelayMs = 1_000;
/** Errors that a retry cannot fix. */
const permanentErrorCodes = ['bad-request', 'forbidden', 'unauthenticated'];

/**
 * Calls `onUpdate` until `abortSignal` is aborted, and reconnects if the connection drops. Rejects on a permanent
 * error.
 */
export async function followTail(
  query: string,
  onUpdate: (update: (tail: TailState) => TailState) => void,
  abortSignal: AbortSignal,
): Promise<void> {
  let disconnectedAtMs: number | null = null;
  isReconnecting.value = false;
  while (!abortSignal.aborted) {
    const isResuming = resumeCursor.peek() !== null;
    try {
      for await (const { id, data } of streamEvents(
        '/api/v1/tail',
        { q: query || null, after: resumeCursor.peek() },
        abortSignal,
      )) {
        resumeCursor.value = id;
        if (disconnectedAtMs !== null) {
          const seconds = Math.max(1, Math.round((Date.now() - disconnectedAtMs) / 1_000));
          const outcome = isResuming ? 'The stream resumed where it stopped.' : 'Traces from that time are not shown.';
          onUpdate((tail) => addNote(tail, `Reconnected after ${seconds} s. ${outcome}`, Date.now()));
          disconnectedAtMs = null;
          isReconnecting.value = false;
        }
        if (data !== null) onUpdate((tail) => applyTailMessage(tail, JSON.parse(data) as TailMessage));
      }
    } catch (error) {
      const code = error instanceof ApiError ? error.code : '';
      if (permanentErrorCodes.includes(code)) throw error;
      if (code === 'expired') {
        resumeCursor.value = null;
        onUpdate((tail) => addNote(tail, 'Some traces expired before the stream could resume.', Date.now()));
      }
    }
    disconnectedAtMs ??= Date.now();
    if (!abortSignal.aborted) isReconnecting.value = true;
    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
  }
}
