/**
 * Remembers where each field of the current message was written, so that keys may come in any order and more than once.
 * Outer messages keep their segments in the same stack, below those of the current one.
 *
 * Always holds: the segments of a message follow one another without a gap, and the last one ends at the end of the
 * written bytes.
 */
import type { WireWriter } from '../wire-writer.ts';

export class FieldSegments {
  readonly #writer: WireWriter;
  readonly #numbers: number[] = [];
  readonly #starts: number[] = [];
  /** The number of segments of all open messages. The next message to be opened uses it as its `mark`. */
  count = 0;

  constructor(writer: WireWriter) {
    this.#writer = writer;
  }

  /** Begins the segment of field `number`. */
  begin(number: number): void {
    this.#numbers[this.count] = number;
    this.#starts[this.count] = this.#writer.length;
    this.count += 1;
  }

  /**
   * Removes the segment of field `number`, which is one of those from `mark` on, and its bytes. They are removed at
   * once, so that a key that is repeated without end takes no memory. The bytes after the segment are moved, but only
   * once for each field before them.
   */
  remove(mark: number, number: number): void {
    let index = mark;
    while (this.#numbers[index] !== number) index += 1;
    const start = this.#startOf(index);
    const size = this.#startOf(index + 1) - start;
    for (; index + 1 < this.count; index += 1) {
      this.#numbers[index] = this.#numbers[index + 1] as number;
      this.#starts[index] = this.#startOf(index + 1) - size;
    }
    this.count -= 1;
    this.#writer.remove(start, start + size);
  }

  /** Sorts the segments from `mark` on by field number. */
  sort(mark: number): void {
    const order = Array.from({ length: this.count - mark }, (_, index) => mark + index);
    order.sort((a, b) => (this.#numbers[a] as number) - (this.#numbers[b] as number));
    const firstMoved = order.findIndex((segment, index) => segment !== mark + index);
    if (firstMoved < 0) return;
    const pieces = order.slice(firstMoved).flatMap((segment) => [this.#startOf(segment), this.#startOf(segment + 1)]);
    this.#writer.rearrange(this.#startOf(mark + firstMoved), pieces);
  }

  #startOf(index: number): number {
    return index < this.count ? (this.#starts[index] as number) : this.#writer.length;
  }
}
