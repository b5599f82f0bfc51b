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
  type DecodeLimits,
  type JsonWorkerResponse,
  toTransferable,
  type JsonWorkerRequest,
  type WorkerData,
} from './json-messages.ts';
import type { JsonEncodeOptions } from '../../otlp/json/json-encode.ts';

type WithoutRequestId<Request> = Request extends { requestId: number } ? Omit<Request, 'requestId'> : never;

/** Objects in the worker are short-lived, so a larger young generation would only waste memory. */
const youngGenerationMb = 3;

export class JsonThread {
  readonly #worker: Worker;
  readonly #pendingRequests = new PendingRequestTable();
  #lastStreamId = 0;
  #activeStreamCount = 0;
  #failure: Error | null = null;

  /** `onFailure` is called once if the thread exits unexpectedly. `nice` lowers the thread's priority on Linux. */
  constructor(onFailure: (error: Error) => void, nice: number, url = jsonWorkerUrl) {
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
  async *encode(traces: Uint8Array, options: JsonEncodeOptions): AsyncGenerator<Uint8Array, void, void> {
    this.#lastStreamId += 1;
    const streamId = this.#lastStreamId;
    const bytes = toTransferable(traces);
    let nextChunk = this.#request('chunk', { kind: 'encode', streamId, traces: bytes, options }, [bytes.buffer]);
    this.#activeStreamCount += 1;
    let isLast = false;
    try {
      while (!isLast) {
        const { chunk } = await nextChunk;
        isLast = chunk.isLast;
        if (!isLast) {
          nextChunk = this.#request('chunk', { kind: 'more', streamId }, []);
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

  /** Runs `decodeJsonExport` in the worker, and rejects with its `JsonError`. `body` must not be used afterward. */
  async decode(body: Uint8Array, { anyValueDepthMax }: DecodeLimits, signal: Signal): Promise<DecodedExport> {
    const bytes = toTransferable(body);
    const limits = { anyValueDepthMax };
    return (await this.#request('decoded', { kind: 'decode', body: bytes, limits, signal }, [bytes.buffer])).decoded;
  }

  async close(): Promise<void> {
    this.#markFailed(new Error('the JSON worker thread was stopped'));
    await this.#worker.terminate();
  }

  /** Sends `request` with a new ID, transfers `buffers`, and resolves with the response, which must be of `kind`. */
  async #request<Kind extends JsonWorkerResponse['kind']>(
    kind: Kind,
    request: WithoutRequestId<JsonWorkerRequest>,
    buffers: ArrayBuffer[],
  ): Promise<Extract<JsonWorkerResponse, { kind: Kind }>> {
    if (this.#failure !== null) throw this.#failure;
    const response: JsonWorkerResponse = await this.#pendingRequests.add((requestId) =>
      this.#worker.postMessage({ ...request, requestId }, buffers),
    );
    if (response.kind === kind) return response as Extract<JsonWorkerResponse, { kind: Kind }>;
    throw createBugError(`unexpected response from the JSON worker thread: ${response.kind}`);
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
