/** Assigns IDs to the requests that are sent to a worker, and matches responses to their callers. */

interface PendingRequest<Context> {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
  readonly context: Context;
}

export class PendingRequestTable<Context = void> {
  readonly #requests = new Map<number, PendingRequest<Context>>();
  #lastId = 0;

  get size(): number {
    return this.#requests.size;
  }

  /** Registers a request, and calls `send` with its new ID. The type of the response is not checked at run time. */
  add<Result>(send: (id: number) => void, context: Context): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#lastId += 1;
      const id = this.#lastId;
      send(id);
      this.#requests.set(id, { resolve: resolve as (result: unknown) => void, reject, context });
    });
  }

  get(id: number): PendingRequest<Context> | undefined {
    return this.#requests.get(id);
  }

  /** Removes a request for the caller to settle. Returns undefined if it is no longer pending. */
  remove(id: number): PendingRequest<Context> | undefined {
    const request = this.#requests.get(id);
    this.#requests.delete(id);
    return request;
  }

  rejectAll(error: Error): void {
    for (const { reject } of this.#requests.values()) reject(error);
    this.#requests.clear();
  }
}
