/**
 * Converts spans from and to JSON, and chooses the thread for it (rule D4). The main thread converts small amounts. Two
 * worker threads convert large ones: one writes JSON, one reads it. They start when they are needed, and end when they
 * are idle. JSON costs about ten times as much as protobuf for the same spans, so a large answer made on the main
 * thread would delay heartbeats and other lookups.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { type DecodedExport, exportFromJson } from '../../otlp/json/json-decode.ts';
import { encodingJson, joining } from '../../otlp/json/json-encode.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import type { DecodeLimits } from './json-messages.ts';
import { JsonThread } from './json-thread.ts';

export interface JsonWorkOptions {
  readonly clock: Pick<Clock, 'after'>;
  readonly executor: Executor;
  readonly logger: Logger;
  /** The code of the threads. Tests use one that fails. */
  readonly workerUrl?: URL;
}

export class JsonWork {
  readonly #executor: Executor;
  /**
   * Writes JSON at low priority, because a client can wait for a large answer. `#reader` has normal priority, because
   * an exporter waits for its acknowledgement.
   */
  readonly #maker: ThreadWhenNeeded;
  readonly #reader: ThreadWhenNeeded;

  constructor(options: JsonWorkOptions) {
    this.#executor = options.executor;
    this.#maker = new ThreadWhenNeeded(options, limits.jsonNice);
    this.#reader = new ThreadWhenNeeded(options, 0);
  }

  /**
   * The OTLP JSON of TracesData: a string, or for large ones chunks of UTF-8, which are made as the caller takes them.
   * Leaving the iteration early ends the work. `traces` must not be used afterwards.
   */
  async encode(traces: Uint8Array): Promise<string | AsyncIterable<Uint8Array>> {
    if (traces.length < limits.jsonInlineBytesMax) return this.#executor.run(joining(encodingJson(traces)));
    return this.#maker.thread().encode(traces);
  }

  /** Joins the pieces of another text into chunks, on the main thread. The text can also pause without a piece. */
  async *write(pieces: Iterator<string | void, void, void>): AsyncGenerator<string, void, void> {
    for (let isAtEnd = false; !isAtEnd;) {
      let chunk = '';
      isAtEnd = await this.#executor.run(fillingChunk(pieces, (piece) => (chunk += piece)));
      if (chunk !== '') yield chunk;
    }
  }

  /** The result of `exportFromJson` for the body. Rejects with JsonError. `body` must not be used afterwards. */
  async decode(body: Uint8Array, decodeLimits: DecodeLimits): Promise<DecodedExport> {
    if (body.length < limits.jsonInlineBytesMax) return exportFromJson(body, decodeLimits);
    return this.#reader.thread().decode(body, decodeLimits);
  }

  /** Ends the threads. Conversions in progress reject. */
  async close(): Promise<void> {
    await Promise.all([this.#maker.close(), this.#reader.close()]);
  }
}

/** Returns true after the last piece. */
function* fillingChunk(
  pieces: Iterator<string | void, void, void>,
  add: (piece: string) => void,
): Generator<void, boolean, void> {
  for (let length = 0; length < limits.jsonChunkBytes;) {
    const { done, value } = pieces.next();
    if (done === true) return true;
    add(value ?? '');
    length += value?.length ?? 0;
    yield;
  }
  return false;
}

/** A thread that starts when it is needed and ends when it is idle. */
class ThreadWhenNeeded {
  readonly #options: JsonWorkOptions;
  readonly #nice: number;
  #thread: JsonThread | null = null;
  #wasNeeded = false;
  #closed = false;
  #cancelLook: () => void = () => {};

  constructor(options: JsonWorkOptions, nice: number) {
    this.#options = options;
    this.#nice = nice;
  }

  thread(): JsonThread {
    if (this.#closed) throw new QuorateError('not-ready', 'this node is stopping: ask another node');
    this.#wasNeeded = true;
    return this.#thread ?? this.#start();
  }

  #start(): JsonThread {
    const failed = (error: Error): void => {
      this.#cancelLook();
      this.#thread = null;
      this.#options.logger.error(
        { error: error.message },
        'the thread that converts JSON failed. The node starts a new one by itself; only the requests in progress have failed',
      );
    };
    const thread = new JsonThread(failed, { nice: this.#nice, url: this.#options.workerUrl });
    this.#thread = thread;
    this.#endWhenIdle(thread);
    return thread;
  }

  /** Ends the thread, which frees its heap, once nothing has used it between two checks. */
  #endWhenIdle(thread: JsonThread): void {
    this.#cancelLook = this.#options.clock.after(limits.jsonThreadIdleMs, () => {
      if (this.#wasNeeded || thread.isInUse) {
        this.#wasNeeded = false;
        this.#endWhenIdle(thread);
        return;
      }
      this.#thread = null;
      void thread.close();
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelLook();
    await this.#thread?.close();
  }
}
