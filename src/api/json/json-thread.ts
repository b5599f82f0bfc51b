/**
 * One worker thread that writes and reads JSON. It answers questions. After the thread has failed or was closed, every
 * question gets an error.
 */
import { Worker } from 'node:worker_threads';
import { bug, errorOf, QuorateError } from '../../common/errors.ts';
import { type DecodedExport, JsonError } from '../../otlp/json/json-decode.ts';
import { jsonWorker } from '../../common/own-files.ts';
import {
  type Chunk,
  type DecodeLimits,
  type FromWorker,
  owned,
  type ToWorker,
  type WorkerData,
} from './json-messages.ts';

interface Question {
  readonly resolve: (answer: FromWorker) => void;
  readonly reject: (error: Error) => void;
}

export interface JsonThreadOptions {
  readonly nice?: number;
  readonly url?: URL | undefined;
}

/** Megabytes. Objects here are short-lived: a larger young generation would only take memory. */
const youngGenerationMb = 3;

export class JsonThread {
  readonly #worker: Worker;
  readonly #questions = new Map<number, Question>();
  #numbers = 0;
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
    this.#worker.on('message', (message: FromWorker) => this.#answered(message));
    this.#worker.on('error', (error) => fail(errorOf(error)));
    this.#worker.on('messageerror', fail);
    this.#worker.on('exit', (code) => fail(new Error(`the thread that converts JSON ended with exit code ${code}`)));
  }

  /** True while a question has no answer yet, or a text is not yet complete. */
  get isInUse(): boolean {
    return this.#textsUnderWay > 0 || this.#questions.size > 0;
  }

  /**
   * The JSON text of TracesData in chunks of UTF-8. The thread makes the next chunk while the caller uses the last one.
   * `traces` must not be used afterwards.
   */
  async *encode(traces: Uint8Array): AsyncGenerator<Uint8Array, void, void> {
    const text = this.#nextNumber();
    const bytes = owned(traces);
    let next = this.#chunk({ kind: 'encode', number: this.#nextNumber(), text, traces: bytes }, [bytes.buffer]);
    this.#textsUnderWay += 1;
    let isLast = false;
    try {
      while (!isLast) {
        const chunk = await next;
        isLast = chunk.isLast;
        if (!isLast) {
          next = this.#chunk({ kind: 'more', number: this.#nextNumber(), text });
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
    const answer = await this.#ask({ kind: 'decode', number: this.#nextNumber(), body: bytes, limits }, [bytes.buffer]);
    if (answer.kind !== 'decoded') throw bug(`The thread that converts JSON answered ${answer.kind}`);
    return answer.decoded;
  }

  async close(): Promise<void> {
    this.#end(new Error('the thread that converts JSON was stopped'));
    await this.#worker.terminate();
  }

  async #chunk(message: ToWorker & { readonly number: number }, buffers: ArrayBuffer[] = []): Promise<Chunk> {
    const answer = await this.#ask(message, buffers);
    if (answer.kind !== 'chunk') throw bug(`The thread that converts JSON answered ${answer.kind}`);
    return answer.chunk;
  }

  #ask(message: ToWorker & { readonly number: number }, buffers: ArrayBuffer[]): Promise<FromWorker> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== null) {
        reject(this.#failure);
        return;
      }
      this.#questions.set(message.number, { resolve, reject });
      this.#worker.postMessage(message, buffers);
    });
  }

  #answered(message: FromWorker): void {
    const question = this.#questions.get(message.number);
    this.#questions.delete(message.number);
    if (message.kind !== 'failed') question?.resolve(message);
    else if (message.name === 'JsonError') question?.reject(new JsonError(message.message, message.field));
    else question?.reject(new Error(message.message));
  }

  #end(error: Error): void {
    // Clients may retry: the next thread may succeed.
    this.#failure ??= new QuorateError('unavailable', `${error.message}: send it again`);
    for (const { reject } of this.#questions.values()) reject(this.#failure);
    this.#questions.clear();
  }

  #nextNumber(): number {
    this.#numbers += 1;
    return this.#numbers;
  }
}
