/**
 * Decodes the spans of a trace into objects, for responses that need all of them at once. Very large traces are
 * truncated. A semaphore limits the number of concurrent responses with large traces, which bounds their memory.
 */
import { limits } from '../../common/limits.ts';
import { iterateSpans, type DecodedSpan } from '../../otlp/read-trace.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import type { PermitOwner, Semaphore } from '../../platform/semaphore.ts';
import type { FullTraceReader } from './full-trace-reader.ts';
import { createLargeLookupSemaphore } from '../../service/lookup.ts';

export interface DecodedSpans {
  readonly spans: readonly DecodedSpan[];
  /** The encoded size of the pages that were read. */
  readonly bytes: number;
  /** Whether the trace has more spans. */
  readonly isTruncated: boolean;
}

interface SpanReaderOptions {
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
}

/** Creates the readers of a server, which share one semaphore. */
export class SpanReaderFactory {
  readonly #options: SpanReaderOptions;
  readonly #semaphore: Semaphore;

  constructor(options: SpanReaderOptions) {
    this.#options = options;
    this.#semaphore = createLargeLookupSemaphore(options.clock);
  }

  /** Returns a reader for one response, whose permit counts against `tenants`. */
  open(tenants?: PermitOwner): TraceSpanReader {
    return new TraceSpanReader(this.#options, this.#semaphore, tenants);
  }
}

export class TraceSpanReader {
  readonly #options: SpanReaderOptions;
  readonly #semaphore: Semaphore;
  readonly #tenants: PermitOwner;
  #releasePermit: (() => void) | null = null;
  #isReleased = false;

  constructor(options: SpanReaderOptions, semaphore: Semaphore, tenants: PermitOwner) {
    this.#options = options;
    this.#tenants = tenants;
    this.#semaphore = semaphore;
  }

  /** Decodes the spans of a trace. For a large trace, it first waits for a permit (see `acquirePermit`). */
  async read(trace: FullTraceReader): Promise<DecodedSpans> {
    const spans: DecodedSpan[] = [];
    const seenKeys = new Set<string>();
    let bytes = 0;
    let isTruncated = false;
    for await (const page of trace.readPages()) {
      const previousCount = spans.length;
      bytes += page.length;
      await this.#options.executor.run(appendSpans(page, spans, seenKeys));
      if (bytes > limits.largeLookupBytes) {
        // Release the lookup's permit first, so that other lookups can proceed while this reader waits for its own.
        trace.release();
        await this.acquirePermit();
      }
      isTruncated = spans.length >= limits.decodedSpansMax || (bytes >= limits.decodedBytesMax && !trace.isLastPage);
      if (isTruncated || trace.isLastPage) break;
      for (const span of spans.slice(previousCount)) seenKeys.add(getSpanKey(span));
    }
    return { spans, bytes, isTruncated };
  }

  /** Call this once the spans are no longer needed. */
  release(): void {
    this.#isReleased = true;
    this.#releasePermit?.();
  }

  /** Waits for a permit to hold large traces. Rejects with `unavailable` on timeout. */
  async acquirePermit(): Promise<void> {
    if (this.#releasePermit !== null) return;
    const { clock } = this.#options;
    this.#releasePermit = await this.#semaphore.acquire(clock.monotonicMs() + limits.readDeadlineMs, this.#tenants);
    // The client disconnected during the wait.
    if (this.#isReleased) this.#releasePermit();
  }
}

/** Appends the spans of a page, up to `limits.decodedSpansMax` in total. Yields after each span. */
function* appendSpans(
  page: Uint8Array,
  spans: DecodedSpan[],
  seenKeys: ReadonlySet<string>,
): Generator<void, void, void> {
  for (const span of iterateSpans(page)) {
    if (spans.length >= limits.decodedSpansMax) return;
    // A resent span can appear on two pages.
    if (seenKeys.size === 0 || !seenKeys.has(getSpanKey(span))) spans.push(span);
    yield;
  }
}

/** The span ID alone is not unique, because a client span and a server span can share one. */
const getSpanKey = ({ spanId, kind, name, startTimeUnixNano, resource }: DecodedSpan): string =>
  JSON.stringify([spanId, kind, name, String(startTimeUnixNano), resource.serviceName]);
