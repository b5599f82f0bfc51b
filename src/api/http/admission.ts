/**
 * Admission control: one memory budget for all requests that are being read, decompressed and stored. When it is
 * exhausted, requests are rejected before their body is read (rule C6 in docs/protocol.md). A named client may reserve
 * at most half of the budget. Otherwise it could starve all others by declaring a few large bodies and never sending
 * them.
 */
export class AdmissionController {
  readonly #maxBytes: number;
  #reservedBytes = 0;
  readonly #bytesByClient = new Map<object, number>();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get reservedBytes(): number {
    return this.#reservedBytes;
  }

  /** Reserves `bytes`, or returns null if they are not available. `client` is null for a client without a name. */
  admit(bytes: number, client: object | null = null): Reservation | null {
    let requestBytes = 0;
    const grow = (totalBytes: number): boolean => {
      const extraBytes = Math.max(0, totalBytes - requestBytes);
      if (
        this.#reservedBytes + extraBytes > this.#maxBytes ||
        !this.#isWithinClientLimit(client, requestBytes, extraBytes)
      )
        return false;
      this.#adjustReservedBytes(extraBytes, client);
      requestBytes += extraBytes;
      return true;
    };
    if (!grow(bytes)) return null;
    return {
      get bytes() {
        return requestBytes;
      },
      grow,
      release: () => {
        this.#adjustReservedBytes(-requestBytes, client);
        requestBytes = 0;
      },
    };
  }

  /** A client that has no other request in progress is exempt from the per-client limit. */
  #isWithinClientLimit(client: object | null, requestBytes: number, extraBytes: number): boolean {
    if (client === null) return true;
    const clientBytes = this.#bytesByClient.get(client) ?? 0;
    return clientBytes === requestBytes || clientBytes + extraBytes <= this.#maxBytes / 2;
  }

  #adjustReservedBytes(bytes: number, client: object | null): void {
    this.#reservedBytes += bytes;
    if (client === null) return;
    const clientBytes = (this.#bytesByClient.get(client) ?? 0) + bytes;
    if (clientBytes === 0) this.#bytesByClient.delete(client);
    else this.#bytesByClient.set(client, clientBytes);
  }
}

export interface Reservation {
  /** Bytes currently reserved. */
  readonly bytes: number;
  /**
   * Raises the reservation to `totalBytes`. Call this before allocating the memory. Returns false if the memory is not
   * available.
   */
  readonly grow: (totalBytes: number) => boolean;
  /** Returns all reserved bytes to the budget. Safe to call twice. */
  readonly release: () => void;
}
