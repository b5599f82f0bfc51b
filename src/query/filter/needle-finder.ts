/** Tells which spans of a frame have a text anywhere in their bytes. It looks through the frame once, not span by span. */
export class NeedleFinder {
  readonly #frame: Buffer;
  /** By needle: where it comes next. */
  readonly #next = new Map<Uint8Array, number>();

  constructor(frame: Buffer) {
    this.#frame = frame;
  }

  /** Whether frame[start, end) has the needle. Ask about one span after the other, in the order of the frame. */
  isIn(needle: Uint8Array, { start, end }: { readonly start: number; readonly end: number }): boolean {
    let next = this.#next.get(needle) ?? -1;
    if (next < start) {
      const found = this.#frame.indexOf(needle, start);
      next = found < 0 ? Infinity : found;
      this.#next.set(needle, next);
    }
    return next + needle.length <= end;
  }
}
