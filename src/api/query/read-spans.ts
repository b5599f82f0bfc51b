/**
 * The spans of traces as objects, for answers that look at all spans of a trace at once. Of a very large trace, they are the first
 * ones. Only some answers with large traces are made at the same time, so their memory has a bound.
 */
import { limits } from '../../common/limits.ts';
import { iterateSpans, type DecodedSpan } from '../../otlp/read-trace.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Semaphore } from '../../platform/semaphore.ts';
import type { WholeTrace } from './whole-trace.ts';
import { createLargeLookupSemaphore } from '../../service/lookup.ts';

/** To sort this many spans into a tree keeps the node from everything else for about 50 ms. */
const spansMax = 5_000;
/** Calls of models repeat long histories. */
export const readBytesMax = 32 * 1024 * 1024;

export interface SpansRead {
  readonly spans: readonly DecodedSpan[];
  readonly bytes: number;
  /** The trace has more. */
  readonly isCut: boolean;
}

interface Options {
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
}

/** What the answers of a server share. */
export class SpanReaders {
  readonly #options: Options;
  readonly #large: Semaphore;

  constructor(options: Options) {
    this.#options = options;
    this.#large = createLargeLookupSemaphore(options.clock);
  }

  /** For one answer. */
  open(): SpanReader {
    return new SpanReader(this.#options, this.#large);
  }
}

export class SpanReader {
  readonly #options: Options;
  readonly #large: Semaphore;
  #leave: (() => void) | null = null;
  #isReleased = false;

  constructor(options: Options, large: Semaphore) {
    this.#options = options;
    this.#large = large;
  }

  /** Of a large trace, it calls `enter`. */
  async read(trace: WholeTrace): Promise<SpansRead> {
    const spans: DecodedSpan[] = [];
    const earlier = new Set<string>();
    let bytes = 0;
    let isCut = false;
    for await (const page of trace.pages()) {
      const count = spans.length;
      bytes += page.length;
      await this.#options.executor.run(adding(page, spans, earlier));
      if (bytes > limits.largeLookupBytes) {
        // Other lookups need not wait while this one does.
        trace.release();
        await this.enter();
      }
      isCut = spans.length >= spansMax || (bytes >= readBytesMax && !trace.isLastPage);
      if (isCut || trace.isLastPage) break;
      for (const span of spans.slice(count)) earlier.add(keyOf(span));
    }
    return { spans, bytes, isCut };
  }

  /** To be called when the spans are not held any more. */
  release(): void {
    this.#isReleased = true;
    this.#leave?.();
  }

  /** Waits until it may hold large traces. Rejects with `unavailable` if others do for too long. */
  async enter(): Promise<void> {
    if (this.#leave !== null) return;
    const { clock } = this.#options;
    this.#leave = await this.#large.acquire(clock.monotonicMs() + limits.readDeadlineMs);
    // The client has gone.
    if (this.#isReleased) this.#leave();
  }
}

/** Adds spans until there are `spansMax`. A job that can pause after each span. */
function* adding(page: Uint8Array, spans: DecodedSpan[], earlier: ReadonlySet<string>): Generator<void, void, void> {
  for (const span of iterateSpans(page)) {
    if (spans.length >= spansMax) return;
    // A span that was sent twice can be on two pages.
    if (earlier.size === 0 || !earlier.has(keyOf(span))) spans.push(span);
    yield;
  }
}

/** A client and a server can share an id. */
const keyOf = ({ spanId, kind, name, startTimeUnixNano, resource }: DecodedSpan): string =>
  JSON.stringify([spanId, kind, name, String(startTimeUnixNano), resource.serviceName]);
