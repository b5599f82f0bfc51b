/**
 * Reads all pages of a trace lookup in sequence, for protocols that have no pagination. Log records appear as events of
 * their spans. A log record can be on a later page than its span, so if a trace has several pages, its log records are
 * read in a separate pass.
 */
import { describeGaps, type Gap, mergeGaps, paginate } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadResult, TraceReadApi } from '../../service/trace-store.ts';
import { toGapError } from './gap-responses.ts';
import { addSpanWarnings } from './span-warnings.ts';

type TraceSource = Pick<TraceReadApi, 'read' | 'executor'>;

export class FullTraceReader {
  readonly #source: TraceSource;
  readonly #traceId: Uint8Array;
  #page: TraceReadResult;
  readonly #recordJoiner = new RecordJoiner({ mergesExceptions: true });
  #gaps: readonly Gap[];
  #mustBeComplete = false;

  private constructor(source: TraceSource, traceId: Uint8Array, firstPage: TraceReadResult) {
    this.#source = source;
    this.#traceId = traceId;
    this.#page = firstPage;
    this.#gaps = firstPage.gaps;
  }

  /** Yields the pages of one pass over the trace, starting with the page that `open` has read. */
  async *#paginate(contents: 'spans' | 'records'): AsyncGenerator<TraceReadResult, void, void> {
    const firstPage = this.#page;
    const readPage = async (after: PageCursor | null): Promise<TraceReadResult> =>
      after === null ? firstPage : this.#source.read(this.#traceId, firstPage.consistency, { after, contents });
    for await (const page of paginate(readPage)) {
      this.#gaps = mergeGaps(this.#gaps, page.gaps).filter(({ kind }) => kind !== 'more-pages');
      yield page;
    }
  }

  #checkComplete(): void {
    const error = this.#mustBeComplete ? toGapError(this.#gaps) : null;
    if (error === null) return;
    this.release();
    throw error;
  }

  /** Reads the first page. Returns null if nothing of the trace is stored. Rejects like `TraceStore.read`. */
  static async open(
    source: TraceSource,
    traceId: string,
    consistency: Consistency | null,
  ): Promise<FullTraceReader | null> {
    const result = await FullTraceReader.openOrListGaps(source, traceId, consistency);
    return result instanceof FullTraceReader ? result : null;
  }

  /** Like `open`, but returns the gaps of the lookup instead of null, because the trace may be in one of them. */
  static async openOrListGaps(
    source: TraceSource,
    traceId: string,
    consistency: Consistency | null,
  ): Promise<FullTraceReader | readonly Gap[]> {
    const id = Buffer.from(traceId, 'hex');
    const firstPage = await source.read(id, consistency, { contents: 'both' });
    if (firstPage.trace === null) return firstPage.gaps;
    const reader = new FullTraceReader(source, id, firstPage);
    try {
      await reader.#readLogRecords();
    } catch (error) {
      reader.release();
      throw error;
    }
    return reader;
  }

  async #readLogRecords(): Promise<void> {
    const { executor } = this.#source;
    for await (const page of this.#paginate('records')) {
      try {
        await executor.run(this.#recordJoiner.addAll(page.trace ?? new Uint8Array(0)));
      } finally {
        // A lookup that waits for a permit while it holds another could deadlock.
        if (!this.isLastPage) page.release();
      }
      if (page.next !== null && this.#recordJoiner.bytes > limits.joinedRecordBytesMax) {
        this.#gaps = [...this.#gaps, { kind: 'records-omitted' }];
        return;
      }
    }
  }

  /**
   * Like `open`, for protocols that cannot mark a trace as partial: rejects if archived spans or records are omitted.
   */
  static async openComplete(
    source: TraceSource,
    traceId: string,
    consistency: Consistency | null,
  ): Promise<FullTraceReader | null> {
    const reader = await FullTraceReader.open(source, traceId, consistency);
    if (reader === null) return null;
    reader.#mustBeComplete = true;
    reader.#checkComplete();
    return reader;
  }

  /** Whether the current page is the last one. */
  get isLastPage(): boolean {
    return this.#page.next === null;
  }

  /** The size of the current page, and of the trace's log records. */
  get memoryBytes(): number {
    return (this.#page.trace?.length ?? 0) + this.#recordJoiner.bytes;
  }

  /** The gaps of the pages that have been read so far. */
  get gaps(): readonly Gap[] {
    return this.#gaps;
  }

  get freshness(): Freshness {
    return { ...this.#page, gaps: this.#gaps };
  }

  /**
   * Yields each page as TracesData bytes, which are valid until the next page is requested. A resent span can appear on
   * two pages.
   */
  async *readPages(): AsyncGenerator<Uint8Array, void, void> {
    try {
      for await (const page of this.#paginate('spans')) {
        this.#page = page;
        this.#checkComplete();
        const { trace, next: nextCursor } = page;
        if (trace !== null)
          yield this.#recordJoiner.isEmpty
            ? trace
            : await this.#source.executor.run(this.#recordJoiner.joinAll(trace, { isLast: nextCursor === null }));
        this.release();
      }
    } finally {
      this.release();
    }
  }

  /** Like `readPages`, but reports each gap once, in the attribute `key` of the first span of a page. */
  async *readPagesWithWarnings(key: string): AsyncGenerator<Uint8Array, void, void> {
    const reportedWarnings: string[] = [];
    for await (const page of this.readPages()) {
      const warnings = describeGaps(this.#gaps).filter((warning) => !reportedWarnings.includes(warning));
      const markedPage =
        warnings.length === 0 ? null : await this.#source.executor.run(addSpanWarnings(page, key, warnings));
      if (markedPage !== null) reportedWarnings.push(...warnings);
      yield markedPage ?? page;
    }
  }

  /**
   * Releases the permit of the large-lookup semaphore. Call this once the trace is no longer needed, even if
   * `readPages` was never iterated.
   */
  release(): void {
    this.#page.release();
  }
}

export interface OpenedTrace {
  readonly traceId: string;
  /** Null if no span of the trace is stored. */
  readonly trace: FullTraceReader | null;
}

/** Opens the traces one at a time. Each is released when the next one is requested. */
export async function* openTraces(
  source: TraceSource,
  ids: readonly string[],
  consistency: Consistency | null,
  openMethod: 'open' | 'openComplete' = 'openComplete',
): AsyncGenerator<OpenedTrace, void, void> {
  for (const traceId of ids) {
    const trace = await FullTraceReader[openMethod](source, traceId, consistency);
    try {
      yield { traceId, trace };
    } finally {
      trace?.release();
    }
  }
}

/**
 * Opens the traces that a search has found. A stale read suffices, because this node has just found them. An unreadable
 * archive file does not fail the whole list.
 */
export function openFoundTraces(
  source: TraceSource,
  { traces }: { readonly traces: readonly { readonly traceId: string }[] },
): AsyncGenerator<OpenedTrace, void, void> {
  const ids = traces.map(({ traceId }) => traceId);
  return openTraces(source, ids, 'stale', 'open');
}
