/** A growing array of numbers. It grows by pages, so it never copies more than one page or doubles its memory. */

type Page = Uint8Array | Int32Array | Uint32Array | Float64Array;

const pageBits = 14;
const pageLength = 2 ** pageBits;
const pageMask = pageLength - 1;
const minPageLength = 16;

export class PagedArray {
  memoryBytes = 0;
  readonly #pages: (Page | undefined)[] = [];
  readonly #pageType: new (length: number) => Page;

  constructor(pageType: new (length: number) => Page) {
    this.#pageType = pageType;
  }

  /** Returns 0 for an element that was never set. */
  get(index: number): number {
    return this.#pages[index >>> pageBits]?.[index & pageMask] ?? 0;
  }

  set(index: number, value: number): void {
    const page = this.#pages[index >>> pageBits];
    const offset = index & pageMask;
    (page !== undefined && offset < page.length ? page : this.#grow(index))[offset] = value;
  }

  add(index: number, amount: number): void {
    if (amount !== 0) this.set(index, this.get(index) + amount);
  }

  #grow(index: number): Page {
    const previous = this.#pages[index >>> pageBits];
    const page = new this.#pageType(Math.min(pageLength, Math.max(minPageLength, 2 * index)));
    if (previous !== undefined) page.set(previous);
    this.memoryBytes += page.byteLength - (previous?.byteLength ?? 0);
    return (this.#pages[index >>> pageBits] = page);
  }
}
