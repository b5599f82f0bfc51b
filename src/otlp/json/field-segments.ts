/**
 * Tracks the byte range (segment) that each field of the current message occupies in the output, so that JSON keys may
 * come in any order and more than once. The segments of enclosing messages are lower on the same stack.
 *
 * Invariant: the segments of a message are contiguous, and the last one extends to the end of the output.
 */
import type { WireWriter } from '../wire-writer.ts';

export class FieldSegments {
  readonly #writer: WireWriter;
  readonly #fieldNumbers: number[] = [];
  readonly #starts: number[] = [];
  /** The number of segments of all open messages. When a message is opened, this is the index of its first segment. */
  count = 0;

  constructor(writer: WireWriter) {
    this.#writer = writer;
  }

  /** Starts a segment at the current end of the output. */
  start(fieldNumber: number): void {
    this.#fieldNumbers[this.count] = fieldNumber;
    this.#starts[this.count] = this.#writer.length;
    this.count += 1;
  }

  /**
   * Removes the segment of a field, which must be at or above `firstSegment`, along with its bytes. Removing them
   * immediately means that an endlessly repeated key uses no extra memory. Each later byte moves at most once per
   * distinct preceding field, so the total cost stays linear.
   */
  remove(firstSegment: number, fieldNumber: number): void {
    let index = firstSegment;
    while (this.#fieldNumbers[index] !== fieldNumber) index += 1;
    const start = this.#getStart(index);
    const size = this.#getStart(index + 1) - start;
    for (; index + 1 < this.count; index += 1) {
      this.#fieldNumbers[index] = this.#fieldNumbers[index + 1] as number;
      this.#starts[index] = this.#getStart(index + 1) - size;
    }
    this.count -= 1;
    this.#writer.remove(start, start + size);
  }

  /** Reorders the output from `firstSegment` onward by field number. The offsets of these segments become invalid. */
  sort(firstSegment: number): void {
    const order = Array.from({ length: this.count - firstSegment }, (_, index) => firstSegment + index);
    order.sort((a, b) => (this.#fieldNumbers[a] as number) - (this.#fieldNumbers[b] as number));
    const firstMoved = order.findIndex((segment, index) => segment !== firstSegment + index);
    if (firstMoved < 0) return;
    const ranges = order.slice(firstMoved).flatMap((segment) => [this.#getStart(segment), this.#getStart(segment + 1)]);
    this.#writer.rearrange(this.#getStart(firstSegment + firstMoved), ranges);
  }

  #getStart(index: number): number {
    return index < this.count ? (this.#starts[index] as number) : this.#writer.length;
  }
}
