/**
 * Finds the spans of a frame that contain a substring. It searches the whole frame once, instead of each span
 * separately.
 */
export class SubstringFinder {
  readonly #frame: Buffer;
  /** The offset of the next occurrence of each substring. */
  readonly #nextOffsets = new Map<Uint8Array, number>();

  constructor(frame: Buffer) {
    this.#frame = frame;
  }

  /** Whether frame[start, end) contains the substring. Calls must be made in ascending order of `start`. */
  contains(substring: Uint8Array, { start, end }: { readonly start: number; readonly end: number }): boolean {
    let nextOffset = this.#nextOffsets.get(substring) ?? -1;
    if (nextOffset < start) {
      const offset = this.#frame.indexOf(substring, start);
      nextOffset = offset < 0 ? Infinity : offset;
      this.#nextOffsets.set(substring, nextOffset);
    }
    return nextOffset + substring.length <= end;
  }
}
