/**
 * Reads the chunks of an incoming stream on demand. It replaces the iterator of node:stream, which costs more to set up
 * than a small export costs to store.
 */
import type { Readable } from 'node:stream';
import { createTruncatedRequestError } from './request-body.ts';

type Step = IteratorResult<Uint8Array, void>;

const lastStep: Step = { done: true, value: undefined };
const events = ['readable', 'end', 'close', 'error'] as const;

/** `next` rejects with `unavailable` if the stream fails or closes before its end. Calls must not overlap. */
export class ChunkReader implements AsyncIterableIterator<Uint8Array, void> {
  readonly #stream: Readable;
  #state: 'unused' | 'reading' | 'stopped' = 'unused';
  #pendingStep: PromiseWithResolvers<Step> | null = null;
  /** Null until the first call to `next`, so that an unused reader does not affect the stream. */
  #listener: (() => void) | null = null;

  constructor(stream: Readable) {
    this.#stream = stream;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Step> {
    if (this.#state === 'unused') {
      this.#state = 'reading';
      const listener = (this.#listener = () => this.#settle());
      for (const event of events) this.#stream.on(event, listener);
    }
    const { promise } = (this.#pendingStep = Promise.withResolvers());
    this.#settle();
    return promise;
  }

  /** Leaves the stream open, so that the caller can still respond and discard the rest. */
  return(): Promise<Step> {
    this.#state = 'stopped';
    if (this.#listener !== null) this.#stream.off('readable', this.#listener);
    this.#settle();
    return Promise.resolve(lastStep);
  }

  #settle(): void {
    const stream = this.#stream;
    const pendingStep = this.#pendingStep;
    if (pendingStep === null) return;
    const canRead = this.#state === 'reading' && !stream.destroyed;
    const chunk = canRead ? (stream.read() as Uint8Array | null) : null;
    if (chunk !== null) pendingStep.resolve({ done: false, value: chunk });
    else if (stream.readableEnded) pendingStep.resolve(lastStep);
    else if (canRead) return;
    else pendingStep.reject(createTruncatedRequestError());
    this.#pendingStep = null;
  }
}
