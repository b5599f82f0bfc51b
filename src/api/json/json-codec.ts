/**
 * Converts spans to and from JSON (rule D4 in docs/protocol.md). Small payloads are converted on the main thread, and
 * large ones on two worker threads, one for encoding and one for decoding. The workers start on demand and stop when
 * idle. JSON costs about ten times as much CPU as protobuf, so a large response on the main thread would delay
 * heartbeats and other lookups.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Signal } from '../../otlp/constants.ts';
import { type DecodedExport, decodeJsonExport } from '../../otlp/json/json-decode.ts';
import { type JsonEncodeOptions, streamTracesJson, concatChunks } from '../../otlp/json/json-encode.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import type { DecodeLimits } from './json-messages.ts';
import { JsonThread } from './json-thread.ts';
import { Semaphore } from '../../platform/semaphore.ts';

export interface JsonCodecOptions {
  readonly clock: Pick<Clock, 'after' | 'monotonicMs'>;
  readonly executor: Executor;
  readonly logger: Logger;
  /** Overrides the worker script. Tests use one that fails. */
  readonly workerUrl?: URL;
}

/** The decoder works on one export while the next is being transferred. */
const maxPendingDecodes = 2;

export class JsonCodec {
  readonly #executor: Executor;
  /**
   * The encoder thread runs at low priority, because a client can wait for a large response. The decoder thread has
   * normal priority, because an exporter is waiting for its acknowledgment.
   */
  readonly #encoderThread: LazyThread;
  readonly #decoderThread: LazyThread;
  /** Schedules the exports of different tenants fairly, which the decoder thread's FIFO queue would not. */
  readonly #decodeSemaphore: Semaphore;

  constructor(options: JsonCodecOptions) {
    this.#executor = options.executor;
    this.#encoderThread = new LazyThread(options, limits.jsonNice);
    this.#decoderThread = new LazyThread(options, 0);
    this.#decodeSemaphore = new Semaphore({ clock: options.clock, permits: maxPendingDecodes });
  }

  /**
   * Encodes TracesData as OTLP JSON. Returns a string, or for a large input, UTF-8 chunks that are produced on demand.
   * Ending the iteration early cancels the work. `traces` must not be used afterward.
   */
  async encode(traces: Uint8Array, options: JsonEncodeOptions = {}): Promise<string | AsyncIterable<Uint8Array>> {
    if (traces.length < limits.jsonInlineBytesMax)
      return this.#executor.run(concatChunks(streamTracesJson(traces, options)));
    return this.#encoderThread.getOrStart().encode(traces, options);
  }

  /** Concatenates strings into chunks, on the main thread. `pieces` may yield without a value to let other work run. */
  async *toChunks(pieces: Iterator<string | void, void, void>): AsyncGenerator<string, void, void> {
    for (let isDone = false; !isDone;) {
      let chunk = '';
      isDone = await this.#executor.run(fillChunk(pieces, (piece) => (chunk += piece)));
      if (chunk !== '') yield chunk;
    }
  }

  /**
   * Returns the result of `decodeJsonExport`, or rejects with `JsonError`. `body` must not be used afterward. `tenant`
   * is absent on a server without tenants.
   */
  async decode(
    body: Uint8Array,
    decodeLimits: DecodeLimits,
    signal: Signal = 'traces',
    tenant?: string,
  ): Promise<DecodedExport> {
    if (body.length < limits.jsonInlineBytesMax) return decodeJsonExport(body, decodeLimits, signal);
    const decode = (): Promise<DecodedExport> => this.#decoderThread.getOrStart().decode(body, decodeLimits, signal);
    return tenant === undefined ? decode() : this.#decodeSemaphore.createLimiter(Infinity, new Set([tenant]))(decode);
  }

  /** Stops the workers. Conversions in progress are rejected. */
  async close(): Promise<void> {
    await Promise.all([this.#encoderThread.close(), this.#decoderThread.close()]);
  }
}

/** Appends pieces until a chunk is full. Returns true once there are no more. */
function* fillChunk(
  pieces: Iterator<string | void, void, void>,
  append: (piece: string) => void,
): Generator<void, boolean, void> {
  for (let length = 0; length < limits.jsonChunkBytes;) {
    const { done, value } = pieces.next();
    if (done === true) return true;
    append(value ?? '');
    length += value?.length ?? 0;
    yield;
  }
  return false;
}

/** A worker thread that starts on demand and stops when idle. */
class LazyThread {
  readonly #options: JsonCodecOptions;
  /** The Unix niceness by which the thread's priority is lowered. */
  readonly #nice: number;
  #thread: JsonThread | null = null;
  #wasUsed = false;
  #isClosed = false;
  #cancelIdleCheck: () => void = () => {};

  constructor(options: JsonCodecOptions, nice: number) {
    this.#options = options;
    this.#nice = nice;
  }

  getOrStart(): JsonThread {
    if (this.#isClosed) throw new QuorateError('not-ready', 'this node is shutting down: try another node');
    this.#wasUsed = true;
    return this.#thread ?? this.#start();
  }

  #start(): JsonThread {
    const onFailure = (error: Error): void => {
      this.#cancelIdleCheck();
      this.#thread = null;
      this.#options.logger.error(
        { error: error.message },
        'JSON worker thread failed and will be restarted: only requests in progress are affected',
      );
    };
    const thread = new JsonThread(onFailure, this.#nice, this.#options.workerUrl);
    this.#thread = thread;
    this.#stopWhenIdle(thread);
    return thread;
  }

  /** Stops the thread, freeing its heap, if it was not used between two checks. */
  #stopWhenIdle(thread: JsonThread): void {
    this.#cancelIdleCheck = this.#options.clock.after(limits.jsonThreadIdleMs, () => {
      if (this.#wasUsed || thread.isInUse) {
        this.#wasUsed = false;
        this.#stopWhenIdle(thread);
        return;
      }
      this.#thread = null;
      void thread.close();
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelIdleCheck();
    await this.#thread?.close();
  }
}
