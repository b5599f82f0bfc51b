/**
 * Client for one worker thread that encodes and decodes JSON. After the thread has failed or been closed, every request
 * is rejected.
 */
import { Worker } from 'node:worker_threads';
import { createBugError, toError, QuorateError } from '../../common/errors.ts';
import type { Signal } from '../../otlp/constants.ts';
import { type DecodedExport, JsonError } from '../../otlp/json/json-decode.ts';
import { jsonWorkerUrl } from '../../common/program-files.ts';
import { PendingRequestTable } from '../../platform/pending-requests.ts';
import {
  type JsonChunk,
  type DecodeLimits,
  type JsonWorkerResponse,
  toTransferable,
  type JsonWorkerRequest,
  type WorkerData,
} from './json-messages.ts';
import type { JsonEncodeOptions } from '../../otlp/json/json-encode.ts';

export interface JsonThreadOptions {
  readonly nice?: number;
  readonly url?: URL | undefined;
}

/** Objects in the worker are short-lived, so a larger young generation would only waste memory. */
const youngGenerationMb = 3;

export class JsonThread {
  readonly #worker: Worker;
  readonly #pendingRequests = new PendingRequestTable();
  #lastStreamId = 0;
  #activeStreamCount = 0;
  #failure: Error | null = null;

  /** `onFailure` is called once if the thread exits unexpectedly. `nice` lowers the thread's priority on Linux. */
  constructor(onFailure: (error: Error) => void, { nice = 0, url = jsonWorkerUrl }: JsonThreadOptions = {}) {
    this.#worker = new Worker(url, {
      name: 'json',
      workerData: { nice } satisfies WorkerData,
      resourceLimits: { maxYoungGenerationSizeMb: youngGenerationMb },
    });
    // The thread must not keep the process alive.
    this.#worker.unref();
    const fail = (error: Error): void => {
      if (this.#failure !== null) return;
      this.#markFailed(error);
      onFailure(error);
    };
    this.#worker.on('message', (message: JsonWorkerResponse) => this.#receive(message));
    this.#worker.on('error', (error) => fail(toError(error)));
    this.#worker.on('messageerror', fail);
    this.#worker.on('exit', (code) => fail(new Error(`the JSON worker thread exited with code ${code}`)));
  }

  /** True while a request is pending or a stream is incomplete. */
  get isInUse(): boolean {
    return this.#activeStreamCount > 0 || this.#pendingRequests.size > 0;
  }

  /**
   * Encodes TracesData as JSON, in chunks of UTF-8. The worker prepares the next chunk while the caller consumes the
   * current one. `traces` is transferred, and must not be used afterward.
   */
  async *encode(traces: Uint8Array, options: JsonEncodeOptions = {}): AsyncGenerator<Uint8Array, void, void> {
    this.#lastStreamId += 1;
    const streamId = this.#lastStreamId;
    const bytes = toTransferable(traces);
    let nextChunk = this.#requestChunk(
      (requestId) => ({ kind: 'encode', requestId, streamId, traces: bytes, options }),
      [bytes.buffer],
    );
    this.#activeStreamCount += 1;
    let isLast = false;
    try {
      while (!isLast) {
        const chunk = await nextChunk;
        isLast = chunk.isLast;
        if (!isLast) {
          nextChunk = this.#requestChunk((requestId) => ({ kind: 'more', requestId, streamId }));
          // Avoid an unhandled rejection if the caller stops iterating here.
          nextChunk.catch(() => undefined);
        }
        yield chunk.bytes;
      }
    } finally {
      if (!isLast) this.#worker.postMessage({ kind: 'cancel', streamId } satisfies JsonWorkerRequest, []);
      this.#activeStreamCount -= 1;
    }
  }

  /**
   * Runs `decodeJsonExport` in the worker, and rejects with its `JsonError`. `body` is transferred, and must not be used
   * afterward.
   */
  async decode(
    body: Uint8Array,
    { anyValueDepthMax }: DecodeLimits,
    signal: Signal = 'traces',
  ): Promise<DecodedExport> {
    const bytes = toTransferable(body);
    const limits = { anyValueDepthMax };
    const response = await this.#request(
      (requestId) => ({ kind: 'decode', requestId, body: bytes, limits, signal }),
      [bytes.buffer],
    );
    if (response.kind !== 'decoded')
      throw createBugError(`Unexpected response from the JSON worker thread: ${response.kind}`);
    return response.decoded;
  }

  async close(): Promise<void> {
    this.#markFailed(new Error('the JSON worker thread was stopped'));
    await this.#worker.terminate();
  }

  async #requestChunk(
    createMessage: (id: number) => JsonWorkerRequest,
    buffers: ArrayBuffer[] = [],
  ): Promise<JsonChunk> {
    const response = await this.#request(createMessage, buffers);
    if (response.kind !== 'chunk')
      throw createBugError(`Unexpected response from the JSON worker thread: ${response.kind}`);
    return response.chunk;
  }

  #request(createMessage: (id: number) => JsonWorkerRequest, buffers: ArrayBuffer[]): Promise<JsonWorkerResponse> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return this.#pendingRequests.add((id) => this.#worker.postMessage(createMessage(id), buffers));
  }

  #receive(message: JsonWorkerResponse): void {
    const request = this.#pendingRequests.remove(message.requestId);
    if (message.kind !== 'failed') request?.resolve(message);
    else if (message.name === 'JsonError') request?.reject(new JsonError(message.message, message.field));
    else request?.reject(new Error(message.message));
  }

  #markFailed(error: Error): void {
    // The error is retryable, because a new thread may succeed.
    this.#failure ??= new QuorateError('unavailable', `${error.message}: retry the request`);
    this.#pendingRequests.rejectAll(this.#failure);
  }
}
