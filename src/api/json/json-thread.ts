/**
 * One worker thread that writes and reads JSON. It answers questions. After the thread has failed or was closed, every
 * question gets an error.
 */
import { Worker } from 'node:worker_threads';
import { bug, toError, QuorateError } from '../../common/errors.ts';
import { type DecodedExport, JsonError } from '../../otlp/json/json-decode.ts';
import { jsonWorker } from '../../common/own-files.ts';
import { PendingRequests } from '../../platform/pending-requests.ts';
import {
  type Chunk,
  type DecodeLimits,
  type FromWorker,
  owned,
  type ToWorker,
  type WorkerData,
} from './json-messages.ts';

export interface JsonThreadOptions {
  readonly nice?: number;
  readonly url?: URL | undefined;
}

/** Megabytes. Objects here are short-lived: a larger young generation would only take memory. */
const youngGenerationMb = 3;

export class JsonThread {
  readonly #worker: Worker;
  readonly #pending = new PendingRequests();
  #lastTextId = 0;
  #textsUnderWay = 0;
  #failure: Error | null = null;

  /** `failed` is called once if the thread ends by itself. `nice` lowers the priority of the thread, on Linux. */
  constructor(failed: (error: Error) => void, { nice = 0, url = jsonWorker }: JsonThreadOptions = {}) {
    this.#worker = new Worker(url, {
      name: 'json',
      workerData: { nice } satisfies WorkerData,
      resourceLimits: { maxYoungGenerationSizeMb: youngGenerationMb },
    });
    // A node that stops does not wait for the thread.
    this.#worker.unref();
    const fail = (error: Error): void => {
      if (this.#failure !== null) return;
      this.#end(error);
      failed(error);
    };
    this.#worker.on('message', (message: FromWorker) => this.#receive(message));
    this.#worker.on('error', (error) => fail(toError(error)));
    this.#worker.on('messageerror', fail);
    this.#worker.on('exit', (code) => fail(new Error(`the thread that converts JSON ended with exit code ${code}`)));
  }

  /** True while a question has no answer yet, or a text is not yet complete. */
  get isInUse(): boolean {
    return this.#textsUnderWay > 0 || this.#pending.size > 0;
  }

  /**
   * The JSON text of TracesData in chunks of UTF-8. The thread makes the next chunk while the caller uses the last one.
   * `traces` must not be used afterwards.
   */
  async *encode(traces: Uint8Array): AsyncGenerator<Uint8Array, void, void> {
    this.#lastTextId += 1;
    const text = this.#lastTextId;
    const bytes = owned(traces);
    let next = this.#requestChunk((number) => ({ kind: 'encode', number, text, traces: bytes }), [bytes.buffer]);
    this.#textsUnderWay += 1;
    let isLast = false;
    try {
      while (!isLast) {
        const chunk = await next;
        isLast = chunk.isLast;
        if (!isLast) {
          next = this.#requestChunk((number) => ({ kind: 'more', number, text }));
          // If the caller stops here, an error of this chunk must not count as unhandled.
          next.catch(() => undefined);
        }
        yield chunk.bytes;
      }
    } finally {
      if (!isLast) this.#worker.postMessage({ kind: 'forget', text } satisfies ToWorker, []);
      this.#textsUnderWay -= 1;
    }
  }

  /** The result of `exportFromJson` for the body. Rejects with its JsonError. `body` must not be used afterwards. */
  async decode(body: Uint8Array, { anyValueDepthMax }: DecodeLimits): Promise<DecodedExport> {
    const bytes = owned(body);
    const limits = { anyValueDepthMax };
    const answer = await this.#request((number) => ({ kind: 'decode', number, body: bytes, limits }), [bytes.buffer]);
    if (answer.kind !== 'decoded') throw bug(`The thread that converts JSON answered ${answer.kind}`);
    return answer.decoded;
  }

  async close(): Promise<void> {
    this.#end(new Error('the thread that converts JSON was stopped'));
    await this.#worker.terminate();
  }

  async #requestChunk(createMessage: (id: number) => ToWorker, buffers: ArrayBuffer[] = []): Promise<Chunk> {
    const response = await this.#request(createMessage, buffers);
    if (response.kind !== 'chunk') throw bug(`The thread that converts JSON answered ${response.kind}`);
    return response.chunk;
  }

  #request(createMessage: (id: number) => ToWorker, buffers: ArrayBuffer[]): Promise<FromWorker> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return this.#pending.add((id) => this.#worker.postMessage(createMessage(id), buffers));
  }

  #receive(message: FromWorker): void {
    const request = this.#pending.take(message.number);
    if (message.kind !== 'failed') request?.resolve(message);
    else if (message.name === 'JsonError') request?.reject(new JsonError(message.message, message.field));
    else request?.reject(new Error(message.message));
  }

  #end(error: Error): void {
    // Clients may retry: the next thread may succeed.
    this.#failure ??= new QuorateError('unavailable', `${error.message}: send it again`);
    this.#pending.rejectAll(this.#failure);
  }
}
