/**
 * Presents the spans of chunks in the order of an export: by key, then origin, then content.
 *
 * A *position* is an index in that order, and a *number* is one in the order of the chunks. Workers sort the spans of
 * each part by their starts, so adjacent positions often have adjacent numbers, and their contents are copied at once.
 */
import { compareStrings } from '../merge.ts';
import { spanKeyBytes } from '../vector/vector-constants.ts';
import { type SpanChunk, SpanChunkReader, type SpanTraits } from './span-chunk.ts';

/** The contents of consecutive spans. */
export interface PagePiece {
  readonly content: Buffer;
  readonly rows: number;
  readonly notes: readonly string[];
}

export class SortedSpans {
  readonly #chunks: readonly SpanChunkReader[];
  // Per number.
  readonly #chunkNumbers: Uint32Array;
  readonly #indexes: Uint32Array;
  readonly #contentSizes: Uint32Array;
  /** Per position. */
  #numbers: Uint32Array;
  /** The numbers of the spans that equal the previous one. */
  readonly #copies = new Set<number>();

  constructor(chunks: readonly SpanChunk[]) {
    this.#chunks = chunks.map((chunk) => new SpanChunkReader(chunk));
    const count = this.#chunks.reduce((sum, chunk) => sum + chunk.count, 0);
    this.#chunkNumbers = new Uint32Array(count);
    this.#indexes = new Uint32Array(count);
    this.#contentSizes = new Uint32Array(count);
    const startsNs = new Float64Array(count);
    let firstNumber = 0;
    for (const [chunkNumber, chunk] of this.#chunks.entries()) {
      this.#chunkNumbers.fill(chunkNumber, firstNumber, firstNumber + chunk.count);
      this.#readHeaders(chunk, firstNumber, startsNs);
      firstNumber += chunk.count;
    }
    this.#numbers = sortNumbers(startsNs);
    // The starts are rounded, but rounding is monotonic.
    for (const tie of listTies(this.#numbers, startsNs)) this.#sortTie(tie);
  }

  get count(): number {
    return this.#numbers.length;
  }

  #readHeaders(chunk: SpanChunkReader, firstNumber: number, startsNs: Float64Array): void {
    for (let index = 0; index < chunk.count; index += 1) {
      this.#indexes[firstNumber + index] = index;
      this.#contentSizes[firstNumber + index] = chunk.getContentStart(index + 1) - chunk.getContentStart(index);
      startsNs[firstNumber + index] = chunk.getKeyWord(index, 0) * 2 ** 32 + chunk.getKeyWord(index, 1);
    }
  }

  #sortTie(numbers: Uint32Array): void {
    const compareIdentities = (a: number, b: number): number =>
      this.#compareKeys(a, b) || compareStrings(this.#getTraits(a).origin, this.#getTraits(b).origin);
    const compareContents = (a: number, b: number): number => this.#getContent(a).compare(this.#getContent(b));
    numbers.sort((a, b) => compareIdentities(a, b) || compareContents(a, b));
    for (let position = 1; position < numbers.length; position += 1) {
      const number = numbers[position] as number;
      const previous = numbers[position - 1] as number;
      if (compareIdentities(number, previous) === 0 && compareContents(number, previous) === 0)
        this.#copies.add(number);
    }
  }

  #compareKeys(a: number, b: number): number {
    for (let word = 0; word < spanKeyBytes / 4; word += 1) {
      const difference =
        this.#getChunk(a).getKeyWord(this.#getIndex(a), word) - this.#getChunk(b).getKeyWord(this.#getIndex(b), word);
      if (difference !== 0) return difference;
    }
    return 0;
  }

  #getChunk(number: number): SpanChunkReader {
    return this.#chunks[this.#chunkNumbers[number] as number] as SpanChunkReader;
  }

  #getIndex(number: number): number {
    return this.#indexes[number] as number;
  }

  #getKey(number: number): Buffer {
    return this.#getChunk(number).getKey(this.#getIndex(number));
  }

  #getTraits(number: number): SpanTraits {
    return this.#getChunk(number).getTraits(this.#getIndex(number));
  }

  #getContent(number: number): Buffer {
    return this.#getChunk(number).getContent(this.#getIndex(number));
  }

  getKey(position: number): string {
    return this.#getKey(this.#numbers[position] as number).toString('latin1');
  }

  /** Returns the lowest key before which the spans have at least `minBytes`, or null if there is none. */
  findKeyAfter(minBytes: number, spanOverheadBytes: number): string | null {
    const numbers = this.#numbers;
    for (let position = 1, bytes = 0; position < numbers.length; position += 1) {
      const previous = numbers[position - 1] as number;
      bytes += (this.#contentSizes[previous] as number) + spanOverheadBytes;
      if (bytes >= minBytes && this.#compareKeys(previous, numbers[position] as number) !== 0)
        return this.getKey(position);
    }
    return null;
  }

  /** Removes the spans that are equal to the one before them. */
  dropEqualCopies(): void {
    if (this.#copies.size > 0) this.#numbers = this.#numbers.filter((number) => !this.#copies.has(number));
  }

  /** Returns the distinct warnings, in the order of their first spans. */
  listWarnings(): string[] {
    if (this.#chunks.every(({ isUniform }) => isUniform)) return [];
    const warnings = new Set<string>();
    for (const number of this.#numbers) for (const warning of this.#getTraits(number).warnings) warnings.add(warning);
    return [...warnings];
  }

  /** Each piece ends with the span that makes it reach `targetBytes`. */
  *listPieces(targetBytes: number): Generator<PagePiece, void, void> {
    for (let start = 0; start < this.count;) {
      const { end, bytes } = this.#measurePiece(start, targetBytes);
      yield this.#copyPiece(this.#numbers.subarray(start, end), bytes);
      start = end;
    }
  }

  #measurePiece(start: number, targetBytes: number): { readonly end: number; readonly bytes: number } {
    const numbers = this.#numbers;
    let end = start;
    let bytes = 0;
    for (; end < numbers.length && bytes < targetBytes; end += 1)
      bytes += this.#contentSizes[numbers[end] as number] as number;
    return { end, bytes };
  }

  #copyPiece(numbers: Uint32Array, bytes: number): PagePiece {
    const content = Buffer.allocUnsafeSlow(bytes);
    const notes: string[] = [];
    let rows = 0;
    for (let position = 0, offset = 0; position < numbers.length;) {
      const first = numbers[position] as number;
      const chunk = this.#getChunk(first);
      const start = this.#getIndex(first);
      const count = countConsecutive(numbers, position, chunk.count - start);
      offset += chunk.contents.copy(
        content,
        offset,
        chunk.getContentStart(start),
        chunk.getContentStart(start + count),
      );
      position += count;
      if (chunk.isUniform) rows += count;
      else
        for (let index = start; index < start + count; index += 1) {
          const traits = chunk.getTraits(index);
          rows += traits.rows;
          for (const note of traits.notes) notes.push(note);
        }
    }
    return { content, rows, notes };
  }
}

/** Returns the length of the sequence n, n + 1, n + 2 and so on that begins at `start`, or `maxCount` if that is less. */
function countConsecutive(numbers: Uint32Array, start: number, maxCount: number): number {
  const first = numbers[start] as number;
  const limit = Math.min(maxCount, numbers.length - start);
  let count = 1;
  while (count < limit && numbers[start + count] === first + count) count += 1;
  return count;
}

/** Returns the indexes of the values in ascending order, with a natural merge sort, which is fast if most are in order. */
function sortNumbers(values: Float64Array): Uint32Array {
  let source = new Uint32Array(values.length);
  let target = new Uint32Array(values.length);
  // The ends of the sorted sequences.
  let ends = [0];
  for (let number = 0; number < values.length; number += 1) {
    source[number] = number;
    if (number > 0 && (values[number] as number) < (values[number - 1] as number)) ends.push(number);
  }
  ends.push(values.length);
  while (ends.length > 2) {
    const mergedEnds = [0];
    for (let pair = 0; pair + 1 < ends.length; pair += 2) {
      const start = ends[pair] as number;
      const middle = ends[pair + 1] as number;
      const end = ends[pair + 2] ?? middle;
      mergeNumbers(values, source.subarray(start, middle), source.subarray(middle, end), target.subarray(start, end));
      mergedEnds.push(end);
    }
    ends = mergedEnds;
    [source, target] = [target, source];
  }
  return source;
}

function mergeNumbers(values: Float64Array, left: Uint32Array, right: Uint32Array, target: Uint32Array): void {
  let leftCount = 0;
  let rightCount = 0;
  while (leftCount < left.length && rightCount < right.length) {
    const leftNumber = left[leftCount] as number;
    const rightNumber = right[rightCount] as number;
    const takesRight = (values[rightNumber] as number) < (values[leftNumber] as number);
    target[leftCount + rightCount] = takesRight ? rightNumber : leftNumber;
    if (takesRight) rightCount += 1;
    else leftCount += 1;
  }
  target.set(leftCount < left.length ? left.subarray(leftCount) : right.subarray(rightCount), leftCount + rightCount);
}

/** Returns a view of each stretch of several numbers whose values are equal. */
function listTies(numbers: Uint32Array, values: Float64Array): Uint32Array[] {
  const ties: Uint32Array[] = [];
  for (let start = 0, end = 1; start < numbers.length; start = end, end += 1) {
    const value = values[numbers[start] as number];
    while (end < numbers.length && values[numbers[end] as number] === value) end += 1;
    if (end > start + 1) ties.push(numbers.subarray(start, end));
  }
  return ties;
}
