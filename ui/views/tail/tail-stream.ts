/**
 * Streams new traces that match a query, and maintains the list that the tail view shows.
 *
 * Invariant: every matching trace that a node has reported is counted once, whether or not it has a row.
 */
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
  /** The number of matching traces so far, including those without a row. */
  readonly traceCount: number;
  readonly accuracy: CountAccuracy;
}

/** A count never regains its accuracy. `lower-bound` means that the spans of some time were not searched. */
export type CountAccuracy = 'exact' | 'estimate' | 'lower-bound';

export const maxLines = 300;
/** Bounds the memory of a tail that runs for days. */
export const maxCountedIds = 100_000;
const retryDelayMs = 1_000;
/** Errors that a retry cannot fix. */
const permanentErrorCodes = ['bad-request', 'forbidden', 'unauthenticated'];

const compareNewestFirst = (a: TraceOverview, b: TraceOverview): number =>
  Number(BigInt(b.startNs) - BigInt(a.startNs));
const isNote = (line: TailLine): line is TailNote => 'note' in line;

export const listTraces = (lines: readonly TailLine[]): TraceOverview[] =>
  lines.flatMap((line) => (isNote(line) ? [] : [line]));

/**
 * Merges traces into the list, ordered by start time. Traces below a note stay there, and are updated in place when
 * more of their spans arrive.
 */
function mergeTraces(lines: readonly TailLine[], traces: readonly TraceOverview[]): TailLine[] {
  const incomingById = new Map(traces.map((trace) => [trace.traceId, trace]));
  const updatedLines = lines.map((line) => {
    const updatedTrace = isNote(line) ? undefined : incomingById.get(line.traceId);
    if (updatedTrace !== undefined) incomingById.delete(updatedTrace.traceId);
    return updatedTrace ?? line;
  });
  const noteIndex = updatedLines.findIndex(isNote);
  const tracesAboveNote = updatedLines.slice(0, noteIndex === -1 ? undefined : noteIndex) as readonly TraceOverview[];
  const orderedTraces = [...incomingById.values()].toReversed().concat(tracesAboveNote).toSorted(compareNewestFirst);
  return [...orderedTraces, ...updatedLines.slice(tracesAboveNote.length)].slice(0, maxLines);
}

/** The tail of one query. It can be stopped, and continues where it left off. */
export class TailFeed {
  readonly query: string;
  readonly state = signal<TailState>({ lines: [], traceCount: 0, accuracy: 'exact' });
  /** Whether the stream has been lost or rejected, and is being retried. */
  readonly isReconnecting = signal(false);
  #cursor: string | null;
  /** A node reports a trace again whenever more of its spans arrive. Oldest first. */
  #countedIds = new Set<string>();

  /** `cursor` is where a page on another node stopped, or null to start now. */
  constructor(query: string, cursor: string | null) {
    this.query = query;
    this.#cursor = cursor;
    if (cursor !== null) this.addNote('Continued from another node. Earlier traces are not listed or counted.');
  }

  /** The last Raft log position received. Any node can resume the stream from it. */
  get cursor(): string | null {
    return this.#cursor;
  }

  apply({ traces, skipped, skippedIds = [], estimated, truncated }: TailMessage): void {
    const knownCount = this.#countedIds.size;
    for (const id of [...traces.map(({ traceId }) => traceId), ...skippedIds]) this.#countedIds.add(id);
    // Traces without IDs may have been counted before.
    const unidentifiedCount = skipped - skippedIds.length;
    const { lines, traceCount } = this.state.peek();
    this.#update({
      lines: mergeTraces(lines, traces),
      traceCount: traceCount + this.#countedIds.size - knownCount + unidentifiedCount,
    });
    const isFull = this.#countedIds.size > maxCountedIds;
    if (isFull) this.#countedIds = new Set([...this.#countedIds].slice(-maxCountedIds / 2));
    if (isFull || unidentifiedCount > 0 || estimated === true) this.#reduceAccuracy('estimate');
    if (truncated === true) this.#reduceAccuracy('lower-bound');
  }

  addNote(note: string): void {
    this.#update({ lines: [{ note, atMs: Date.now() }, ...this.state.peek().lines].slice(0, maxLines) });
  }

  /** Streams until `abortSignal` is aborted, and reconnects if the connection drops. Rejects on a permanent error. */
  async follow(abortSignal: AbortSignal): Promise<void> {
    let disconnectedAtMs: number | null = null;
    this.isReconnecting.value = false;
    while (!abortSignal.aborted) {
      try {
        const parameters = { q: this.query || null, after: this.#cursor };
        for await (const { id, data } of streamEvents('/api/v1/tail', parameters, abortSignal)) {
          // The next stream repeats the events that were already buffered.
          if (abortSignal.aborted) return;
          if (disconnectedAtMs !== null) this.#noteReconnection(disconnectedAtMs);
          disconnectedAtMs = null;
          this.#cursor = id;
          if (data !== null) this.apply(JSON.parse(data) as TailMessage);
        }
      } catch (error) {
        const code = error instanceof ApiError ? error.code : '';
        if (permanentErrorCodes.includes(code)) throw error;
        if (code === 'expired') {
          this.#cursor = null;
          this.addNote('Some traces expired before the stream could resume.');
          this.#reduceAccuracy('lower-bound');
        }
      }
      disconnectedAtMs ??= Date.now();
      if (!abortSignal.aborted) this.isReconnecting.value = true;
      await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
    }
  }

  #noteReconnection(disconnectedAtMs: number): void {
    const seconds = Math.max(1, Math.round((Date.now() - disconnectedAtMs) / 1_000));
    const hasGap = this.#cursor === null;
    const outcome = hasGap ? 'Traces from that time are not shown.' : 'The stream resumed where it stopped.';
    this.addNote(`Reconnected after ${seconds} s. ${outcome}`);
    if (hasGap) this.#reduceAccuracy('lower-bound');
    this.isReconnecting.value = false;
  }

  #reduceAccuracy(accuracy: Exclude<CountAccuracy, 'exact'>): void {
    if (this.state.peek().accuracy !== 'lower-bound') this.#update({ accuracy });
  }

  #update(changes: Partial<TailState>): void {
    this.state.value = { ...this.state.peek(), ...changes };
  }
}
