/** A trace for clients whose protocol has no pages: all pages of a lookup, one after the other. */
import { ArchiveFileError, describeFaults, type FileFault } from '../../common/archive-faults.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import type { TraceRead, TraceReads } from '../../service/trace-store.ts';

/** Explains `lacksArchive` to a user. */
export const describeArchiveGap = (skippedFiles: readonly FileFault[]): string =>
  skippedFiles.length === 0
    ? 'The archive does not answer, and may have more of this trace.'
    : `A part of this trace may be missing: ${describeFaults(skippedFiles)}.`;

export class WholeTrace {
  readonly #reads: Pick<TraceReads, 'read'>;
  readonly #traceId: Uint8Array;
  #page: TraceRead;
  /** A part of the trace has expired, as far as it has been read. */
  hasExpired: boolean;
  /** The archive may have more of it, but did not answer. */
  readonly lacksArchive: boolean;
  readonly skippedFiles: readonly FileFault[];

  private constructor(reads: Pick<TraceReads, 'read'>, traceId: Uint8Array, first: TraceRead) {
    this.#reads = reads;
    this.#traceId = traceId;
    this.#page = first;
    this.hasExpired = first.expired;
    this.lacksArchive = first.lacksArchive === true;
    this.skippedFiles = first.skippedFiles ?? [];
  }

  /** Reads the first page. null: no span of the trace is stored. Rejects like `TraceStore.read`. */
  static async open(
    reads: Pick<TraceReads, 'read'>,
    traceId: string,
    asked: Consistency | null,
  ): Promise<WholeTrace | null> {
    const id = Buffer.from(traceId, 'hex');
    const first = await reads.read(id, asked);
    return first.trace === null ? null : new WholeTrace(reads, id, first);
  }

  /** Like `open`, for protocols that cannot mark a trace as partial: rejects if an archive file was skipped. */
  static async openComplete(
    reads: Pick<TraceReads, 'read'>,
    traceId: string,
    asked: Consistency | null,
  ): Promise<WholeTrace | null> {
    const trace = await WholeTrace.open(reads, traceId, asked);
    if (trace === null || trace.skippedFiles.length === 0) return trace;
    trace.release();
    throw new ArchiveFileError(trace.skippedFiles, 'a part of this trace may be missing: ');
  }

  /** The page that comes next is the last one. */
  get isLastPage(): boolean {
    return this.#page.next === null;
  }

  /** A sentence that says what is missing; null: nothing is. */
  get missing(): string | null {
    if (this.lacksArchive) return describeArchiveGap(this.skippedFiles);
    return this.hasExpired ? 'A part of this trace has expired.' : null;
  }

  get freshness(): Freshness {
    return this.#page;
  }

  /** TracesData bytes of each page, each to be used before the next one is taken. A span that was sent twice can be on two pages. */
  async *pages(): AsyncGenerator<Uint8Array, void, void> {
    try {
      for (;;) {
        const { trace, next, consistency } = this.#page;
        if (trace !== null) yield trace;
        this.release();
        if (next === null) return;
        this.#page = await this.#reads.read(this.#traceId, consistency, { after: next });
        this.hasExpired ||= this.#page.expired;
      }
    } finally {
      this.release();
    }
  }

  /** To be called when nobody wants the trace any more, also if `pages` never began. Until then, a large trace keeps others waiting. */
  release(): void {
    this.#page.release();
  }
}

export interface NamedTrace {
  readonly traceId: string;
  /** null: no span of it is stored. */
  readonly trace: WholeTrace | null;
}

/** The traces with these ids, each to be read before the next one is taken. */
export async function* openingTraces(
  reads: Pick<TraceReads, 'read'>,
  ids: readonly string[],
  asked: Consistency | null,
  open: 'open' | 'openComplete' = 'openComplete',
): AsyncGenerator<NamedTrace, void, void> {
  for (const traceId of ids) {
    const trace = await WholeTrace[open](reads, traceId, asked);
    try {
      yield { traceId, trace };
    } finally {
      trace?.release();
    }
  }
}

/** The traces that a search has found. This node has all of them, so it need not ask the leader again, and one archive file does not fail the whole list. */
export const openingFound = (
  reads: Pick<TraceReads, 'read'>,
  { traces }: { readonly traces: readonly { readonly traceId: string }[] },
): AsyncGenerator<NamedTrace, void, void> =>
  openingTraces(
    reads,
    traces.map(({ traceId }) => traceId),
    'stale',
    'open',
  );
