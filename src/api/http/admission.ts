/**
 * One memory budget, in bytes, for all requests that are being read, decompressed and stored. When it is used up, a
 * request is refused before its body is read (rule C6). A client that is known by its name gets half of the budget at most.
 * Otherwise a few bodies that it announces and never sends would keep all others out.
 */
export class Admission {
  readonly #bytesMax: number;
  #bytes = 0;
  /** Reserved bytes by client. */
  readonly #byClient = new Map<object, number>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** A reservation of `bytes`, or null when there is no room for them. `client` is null if it has no name. */
  admit(bytes: number, client: object | null = null): Reservation | null {
    let reserved = 0;
    const grow = (total: number): boolean => {
      const more = Math.max(0, total - reserved);
      if (this.#bytes + more > this.#bytesMax || !this.#isFair(client, reserved, more)) return false;
      this.#take(more, client);
      reserved += more;
      return true;
    };
    if (!grow(bytes)) return null;
    return {
      get bytes() {
        return reserved;
      },
      grow,
      release: () => {
        this.#take(-reserved, client);
        reserved = 0;
      },
    };
  }

  /** The only request of a client may have any size. */
  #isFair(client: object | null, reserved: number, more: number): boolean {
    if (client === null) return true;
    const held = this.#byClient.get(client) ?? 0;
    return held === reserved || held + more <= this.#bytesMax / 2;
  }

  #take(bytes: number, client: object | null): void {
    this.#bytes += bytes;
    if (client === null) return;
    const held = (this.#byClient.get(client) ?? 0) + bytes;
    if (held === 0) this.#byClient.delete(client);
    else this.#byClient.set(client, held);
  }
}

export interface Reservation {
  /** What is reserved now. */
  readonly bytes: number;
  /** Raises the reservation to `total` bytes, before they are used. False when there is no room for them. */
  readonly grow: (total: number) => boolean;
  /** Returns all reserved bytes to the budget. Safe to call twice. */
  readonly release: () => void;
}
