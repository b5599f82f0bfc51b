/**
 * The new traces that match a query, as the node tells of them. While the reader looks at something, the list stands still, and
 * what comes is counted. What is computed is in `withNews`.
 */
import { signal } from '@preact/signals';
import { ApiError, streamEvents } from '../../api.ts';
import type { FoundTrace } from '../../../src/common/http-answers.ts';

/** A message of `GET /api/v1/tail`. */
export interface Tailed {
  readonly traces: readonly FoundTrace[];
  readonly skipped: number;
  /** The node did not get to everything. */
  readonly truncated?: boolean;
}

/** A line between the traces: something happened there. */
export interface Note {
  readonly note: string;
  readonly atMs: number;
}
export type Line = FoundTrace | Note;

export interface Tail {
  /** The newest first. */
  readonly lines: readonly Line[];
  /** Of the last messages: how many traces they had, and how many they left out. */
  readonly recent: readonly { readonly shown: number; readonly skipped: number }[];
  /** The node had no time for some traces. */
  readonly isCut: boolean;
}

export const emptyTail: Tail = { lines: [], recent: [], isCut: false };

const linesMax = 300;
const recentMax = 20;

const byStart = (a: FoundTrace, b: FoundTrace): number => Number(BigInt(b.startNs) - BigInt(a.startNs));
const isNote = (line: Line): line is Note => 'note' in line;

/**
 * The newest is first, by the time that the list shows. What came before a note stays below it, where more spans of a trace
 * change it.
 */
export function withNews({ lines, recent }: Tail, { traces, skipped, truncated = false }: Tailed): Tail {
  const byId = new Map(traces.map((trace) => [trace.traceId, trace]));
  const kept = lines.map((line) => {
    const newer = isNote(line) ? undefined : byId.get(line.traceId);
    if (newer !== undefined) byId.delete(newer.traceId);
    return newer ?? line;
  });
  const noteAt = kept.findIndex(isNote);
  const top = kept.slice(0, noteAt === -1 ? undefined : noteAt) as readonly FoundTrace[];
  const ordered = [...byId.values()].toReversed().concat(top).toSorted(byStart);
  return {
    lines: [...ordered, ...kept.slice(top.length)].slice(0, linesMax),
    recent: [...recent, { shown: traces.length, skipped }].slice(-recentMax),
    isCut: truncated,
  };
}

export const withNote = (tail: Tail, note: string, atMs: number): Tail => ({
  ...tail,
  lines: [{ note, atMs }, ...tail.lines].slice(0, linesMax),
});

/** How many traces came for each that is shown. */
export function shareOf({ recent }: Tail): number {
  const shown = recent.reduce((sum, one) => sum + one.shown, 0);
  const skipped = recent.reduce((sum, one) => sum + one.skipped, 0);
  return shown === 0 ? 1 : (shown + skipped) / shown;
}

/** The last place of the log that this page knows. Another node can go on from there. */
export const reached = signal<string | null>(null);

const retryMs = 1_000;
/** The node answers, but it will not answer this better later. */
const lasting = ['bad-request', 'forbidden', 'unauthenticated', 'no-such-path'];

/** Calls `onNews` until `signal` is aborted. Connects again when the connection breaks. Rejects if that does not help. */
export async function follow(
  q: string,
  onNews: (change: (tail: Tail) => Tail) => void,
  stop: AbortSignal,
): Promise<void> {
  let brokeMs: number | null = null;
  while (!stop.aborted) {
    try {
      for await (const { id, data } of streamEvents('/api/v1/tail', { q: q || null, after: reached.peek() }, stop)) {
        reached.value = id;
        if (brokeMs !== null) {
          const seconds = Math.max(1, Math.round((Date.now() - brokeMs) / 1_000));
          onNews((tail) => withNote(tail, `No connection for ${seconds} s. What came meanwhile follows.`, Date.now()));
          brokeMs = null;
        }
        if (data !== null) onNews((tail) => withNews(tail, JSON.parse(data) as Tailed));
      }
    } catch (error) {
      const code = error instanceof ApiError ? error.code : '';
      if (lasting.includes(code)) throw error;
      if (code === 'expired') {
        reached.value = null;
        onNews((tail) => withNote(tail, 'Some traces have expired meanwhile.', Date.now()));
      }
    }
    brokeMs ??= Date.now();
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}
