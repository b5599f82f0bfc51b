/**
 * Reads all pages of a trace lookup in sequence, for protocols that have no pagination. Log records appear as events of
 * their spans. A log record can be on a later page than its span, so if a trace has several pages, its log records are
 * read in a separate pass.
 */
import { ArchiveFileError, deduplicateFaults, describeFaults, type FileFault } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import type { TraceReadResult, TraceReadApi } from '../../service/trace-store.ts';
import { addSpanWarnings } from './span-warnings.ts';

/** Returns the message for a trace whose archived spans could not be read. */
export const describeArchiveGap = (skippedFiles: readonly FileFault[]): string =>
  skippedFiles.length === 0
    ? 'Part of this trace may be missing: the archive is unavailable.'
    : `Part of this trace may be missing: ${describeFaults(skippedFiles)}.`;

export const omittedLogRecordsMessage = 'This trace has too many log records, so the later ones are omitted.';
const expiryMessage = 'Part of this trace has expired.';

type TraceSource = Pick<TraceReadApi, 'read' | 'executor'>;

export class FullTraceReader {
  readonly #source: TraceSource;
  readonly #traceId: Uint8Array;
  #page: TraceReadResult;
  readonly #recordJoiner = new RecordJoiner({ mergesExceptions: true });
  /** Whether the log records exceeded `joinedRecordBytesMax`, so that those on later pages were not read. */
  lacksRecords = false;
  /** Whether any page read so far reported that part of the trace has expired. */
  isPartlyExpired = false;
  /** Whether any page read so far reported that the archive may contain more spans, but could not be read. */
  isArchiveUnavailable = false;
  skippedFiles: readonly FileFault[] = [];
  #mustBeComplete = false;

  private constructor(source: TraceSource, traceId: Uint8Array, firstPage: TraceReadResult) {
    this.#source = source;
    this.#traceId = traceId;
    this.#page = firstPage;
    this.#trackGaps(firstPage);
  }

  #trackGaps({ expired, lacksArchive, skippedFiles = [] }: TraceReadResult): void {
    this.isPartlyExpired ||= expired;
    this.isArchiveUnavailable ||= lacksArchive === true;
    this.skippedFiles = deduplicateFaults([...this.skippedFiles, ...skippedFiles]);
  }

  #checkComplete(): void {
    if (!this.#mustBeComplete || !(this.isArchiveUnavailable || this.lacksRecords)) return;
    this.release();
    if (this.lacksRecords)
      throw new QuorateError(
        'too-large',
        'this trace has too many log records for this API: use /api/v1/traces/TRACE_ID and /api/v1/traces/TRACE_ID/logs',
        { limit: 'joinedRecordBytesMax' },
      );
    const prefix = 'part of this trace may be missing: ';
    throw this.skippedFiles.length > 0
      ? new ArchiveFileError(this.skippedFiles, prefix)
      : new QuorateError('unavailable', `${prefix}the archive is unavailable; retry later`);
  }

  /** Reads the first page. Returns null if nothing of the trace is stored. Rejects like `TraceStore.read`. */
  static async open(
    source: TraceSource,
    traceId: string,
    consistency: Consistency | null,
  ): Promise<FullTraceReader | null> {
    const id = Buffer.from(traceId, 'hex');
    const firstPage = await source.read(id, consistency, { contents: 'both' });
    if (firstPage.trace === null) return null;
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
    let page = this.#page;
    for (;;) {
      await executor.run(this.#recordJoiner.addAll(page.trace ?? new Uint8Array(0)));
      if (page.next === null) break;
      // A lookup that waits for a permit while it holds another could deadlock.
      page.release();
      this.lacksRecords = this.#recordJoiner.bytes > limits.joinedRecordBytesMax;
      if (this.lacksRecords) break;
      page = await this.#source.read(this.#traceId, page.consistency, { after: page.next, contents: 'records' });
    }
    if (page !== this.#page) page.release();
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

  /** A message that explains what is missing from the trace, or null if it is complete. */
  get gapMessage(): string | null {
    return this.#describeGaps()[0] ?? null;
  }

  #describeGaps(): string[] {
    return [
      ...(this.isArchiveUnavailable ? [describeArchiveGap(this.skippedFiles)] : []),
      ...(this.lacksRecords ? [omittedLogRecordsMessage] : []),
      ...(this.isPartlyExpired ? [expiryMessage] : []),
    ];
  }

  get freshness(): Freshness {
    return this.#page;
  }

  /**
   * Yields each page as TracesData bytes, which are valid until the next page is requested. A resent span can appear on
   * two pages.
   */
  async *readPages(): AsyncGenerator<Uint8Array, void, void> {
    try {
      for (;;) {
        const { trace, next: nextCursor, consistency } = this.#page;
        if (trace !== null)
          yield this.#recordJoiner.isEmpty
            ? trace
            : await this.#source.executor.run(this.#recordJoiner.joinAll(trace, { isLast: nextCursor === null }));
        this.release();
        if (nextCursor === null) return;
        this.#page = await this.#source.read(this.#traceId, consistency, { after: nextCursor });
        this.#trackGaps(this.#page);
        this.#checkComplete();
      }
    } finally {
      this.release();
    }
  }

  /** Like `readPages`, but reports each gap once, in the attribute `key` of the first span of a page. */
  async *readPagesWithWarnings(key: string): AsyncGenerator<Uint8Array, void, void> {
    const reportedWarnings: string[] = [];
    for await (const page of this.readPages()) {
      const warnings = this.#describeGaps().filter((warning) => !reportedWarnings.includes(warning));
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
