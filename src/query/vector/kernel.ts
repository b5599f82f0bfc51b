/**
 * A *kernel* is one instance of the WebAssembly operators, with its own memory. Each running task and each table on the
 * main thread has one to itself, so it can yield at any time.
 *
 * A kernel is erased when it is released, so an idle one holds no spans (rule S9 in docs/protocol.md).
 */
import { QuorateError } from '../../common/errors.ts';
import { operatorsWasmUrl } from '../../common/program-files.ts';
import { MiB } from '../../common/units.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { hashSeed, isTrap, loadWebAssembly } from '../../platform/web-assembly.ts';
import { invariant } from '../../raft/invariant.ts';
import type { Address, Doubles, Keys, List, Operators, Stream, Vector } from './operators.ts';
import { listBase, unresolved } from './vector-constants.ts';

const instantiate = loadWebAssembly(operatorsWasmUrl);

/** A worker runs two tasks of a scan at once, and a report needs a second table. */
const maxIdleKernels = 3;
/** WebAssembly memory never shrinks, so a kernel that has used more than this is discarded. */
const maxIdleBytes = 64 * MiB;

/** Explains a trap from which a query cannot recover, and returns any other error unchanged. */
export const explainTrap = (error: unknown): unknown =>
  isTrap(error)
    ? new QuorateError(
        'unavailable',
        `the query engine ran out of memory or failed on stored data (${error.message}): narrow the query, or check the node with quorate verify`,
      )
    : error;

export class Kernel {
  /** Ordered by the time of release. */
  static readonly #idle: Kernel[] = [];

  readonly op = instantiate() as Operators;
  #bytes = Buffer.alloc(0);
  #words = new Int32Array(0);
  #doubles = new Float64Array(0);
  #isIdle = false;
  /** The copies that `share` and `shareKeys` have made. */
  readonly #copies = new Map<object, Address>();

  /** The sums of the arguments of `isWorthSharing`. */
  readonly #lostBytes = new Map<object, number>();

  private constructor() {
    this.op.setHashSeed(hashSeed);
  }

  static acquire(): Kernel {
    const kernel = Kernel.#idle.pop() ?? new Kernel();
    kernel.#isIdle = false;
    return kernel;
  }

  /** Runs a job with a kernel of its own, and releases that however the job ends. */
  static *lend<Result>(run: (kernel: Kernel) => WaitingJob<Result>): WaitingJob<Result> {
    const kernel = Kernel.acquire();
    let hasTrapped = false;
    try {
      return yield* run(kernel);
    } catch (error) {
      hasTrapped = isTrap(error);
      throw error;
    } finally {
      kernel.release({ isReusable: !hasTrapped });
    }
  }

  /** The caller must not use the kernel, or any address in it, afterward. */
  release({ isReusable = true } = {}): void {
    invariant(!this.#isIdle, 'a kernel must be released only once');
    const usedBytes = this.op.getHeapBytes();
    this.#isIdle = true;
    this.#copies.clear();
    this.#lostBytes.clear();
    this.op.resetMemory();
    if (isReusable && usedBytes <= maxIdleBytes && Kernel.#idle.length < maxIdleKernels) Kernel.#idle.push(this);
  }

  // Any operator may grow the memory, which empties its views. They must therefore not be kept.

  get bytes(): Buffer {
    if (this.#bytes.length === 0) this.#bytes = Buffer.from(this.op.memory.buffer);
    return this.#bytes;
  }

  get words(): Int32Array {
    if (this.#words.length === 0) this.#words = new Int32Array(this.op.memory.buffer);
    return this.#words;
  }

  get doubles(): Float64Array {
    if (this.#doubles.length === 0) this.#doubles = new Float64Array(this.op.memory.buffer);
    return this.#doubles;
  }

  getWord(address: Address, position = 0): number {
    return this.words[(address >> 2) + position] as number;
  }

  setWord(address: Address, position: number, value: number): void {
    this.words[(address >> 2) + position] = value;
  }

  getDouble(address: Address, position = 0): number {
    return this.doubles[(address >> 3) + position] as number;
  }

  setDouble(address: Address, position: number, value: number): void {
    this.doubles[(address >> 3) + position] = value;
  }

  /** Copies an array into scratch memory. */
  put(array: ArrayBufferView): Address {
    return this.#copyTo(this.op.allocateScratch(array.byteLength), array);
  }

  /** Copies an array into state memory, once. The array must not change. */
  share(array: ArrayBufferView): Address {
    let address = this.#copies.get(array);
    if (address === undefined) {
      address = this.#copyTo(this.op.allocateState(array.byteLength), array);
      this.#copies.set(array, address);
    }
    return address;
  }

  /** Returns true once working without a copy has cost as much as copying the array. `costBytes` is the next such cost. */
  isWorthSharing(array: ArrayBufferView, costBytes: number): boolean {
    const lostBytes = (this.#lostBytes.get(array) ?? 0) + costBytes;
    this.#lostBytes.set(array, lostBytes);
    return lostBytes >= array.byteLength;
  }

  /** Like `share`, for a set of doubles. */
  shareKeys(values: readonly number[]): Keys {
    let keys = this.#copies.get(values) as Keys | undefined;
    if (keys !== undefined) return keys;
    keys = this.op.createKeys();
    for (const value of values) this.addKey(keys, Float64Array.of(value));
    this.#copies.set(values, keys);
    return keys;
  }

  #copyTo(address: Address, array: ArrayBufferView): Address {
    const { buffer, byteOffset, byteLength } = array;
    this.bytes.set(array instanceof Uint8Array ? array : new Uint8Array(buffer, byteOffset, byteLength), address);
    return address;
  }

  putVector(elements: ArrayLike<number>): Vector {
    const vector = this.op.allocateScratch(4 * elements.length) as Vector;
    this.words.set(elements, vector >> 2);
    return vector;
  }

  putDoubles(values: ArrayLike<number>): Doubles {
    const doubles = this.op.allocateScratch(8 * values.length) as Doubles;
    this.doubles.set(values, doubles >> 3);
    return doubles;
  }

  /** Stores a list, and returns the element of a vector that refers to it. */
  putListReference(elements: readonly number[], memory: 'scratch' | 'state'): number {
    const bytes = 4 * (elements.length + 1);
    const list = memory === 'scratch' ? this.op.allocateScratch(bytes) : this.op.allocateState(bytes);
    this.setWord(list, 0, elements.length);
    this.words.set(elements, (list >> 2) + 1);
    return listBase - list;
  }

  /** Returns what an element of a vector stands for: itself, the list to which it refers, or nothing if it is negative. */
  readElements(element: number): Iterable<number> {
    if (element < unresolved) return this.copyList((listBase - element) as List);
    return element < 0 ? [] : [element];
  }

  copyBytes(address: Address, length: number): Uint8Array<ArrayBuffer> {
    return new Uint8Array(this.op.memory.buffer.slice(address, address + length));
  }

  copyVector(vector: Vector, length: number): Int32Array {
    return this.words.slice(vector >> 2, (vector >> 2) + length);
  }

  copyList(list: List): Int32Array {
    return this.copyVector((list + 4) as Vector, this.getWord(list));
  }

  /** Returns the bytes of a stream, and its further word. */
  copyStream(stream: Stream): { readonly bytes: Uint8Array<ArrayBuffer>; readonly next: number } {
    return { bytes: this.copyBytes(this.getWord(stream, 0), this.getWord(stream, 1)), next: this.getWord(stream, 2) };
  }

  addKey(keys: Keys, key: ArrayBufferView): number {
    const mark = this.op.markScratch();
    const number = this.op.addKey(keys, this.put(key), key.byteLength);
    this.op.releaseScratch(mark);
    return number;
  }

  /** Returns -1 if the key is absent. */
  findKey(keys: Keys, key: ArrayBufferView): number {
    const mark = this.op.markScratch();
    const number = this.op.findKey(keys, this.put(key), key.byteLength);
    this.op.releaseScratch(mark);
    return number;
  }

  /** Returns a view, which is valid until the next operator. */
  getKey(keys: Keys, number: number): Buffer {
    const start = this.op.getKey(keys, number);
    return this.bytes.subarray(start, start + this.getWord(start - 4));
  }
}
