/** Tells whether a span was counted before, because its export was sent twice (rule C4). */
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { spanKey } from '../analysis/service-map.ts';

export class SeenSpans {
  readonly #most: number;
  readonly #seen = new Set<string>();
  readonly #scopes = new WeakMap<Scope, number>();

  /** After so many spans, it remembers no further ones. */
  constructor(most: number) {
    this.#most = most;
  }

  /** It does not know all spans that it was asked about. */
  get isFull(): boolean {
    return this.#seen.size >= this.#most;
  }

  /** `fields` has read the span in `bytes`. */
  isNew(scope: Scope, bytes: Uint8Array, { start, end, traceIdAt, spanIdAt }: SpanFields): boolean {
    let ofScope = this.#scopes.get(scope);
    if (ofScope === undefined) {
      const { resourceBytes, scopeBytes } = scope;
      ofScope = sumOfBytes(resourceBytes, 0, resourceBytes.length) + sumOfBytes(scopeBytes, 0, scopeBytes.length);
      this.#scopes.set(scope, ofScope);
    }
    // Both ends of a call can have the same id. The order of attributes can differ, so it must not matter.
    const content = `${end - start} ${sumOfBytes(bytes, start, end)} ${ofScope}`;
    const key = `${spanKey(bytes, traceIdAt, spanIdAt)} ${content}`;
    if (this.#seen.has(key)) return false;
    if (this.#seen.size < this.#most) this.#seen.add(key);
    return true;
  }
}

function sumOfBytes(bytes: Uint8Array, start: number, end: number): number {
  let sum = 0;
  for (let at = start; at < end; at += 1) sum += bytes[at] as number;
  return sum;
}
