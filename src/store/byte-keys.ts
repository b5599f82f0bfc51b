/**
 * Assigns dense numbers, in insertion order, to byte strings such as trace IDs, distinct values and group keys. It
 * compares whole keys, so hash collisions cannot change a result. A key takes its length plus about 20 bytes.
 *
 * The hash table uses linear probing. Keys are stored in pages and a large table is sharded, so no insertion copies or
 * rehashes more than a small part of it.
 */
import { mix32 } from './blocks/fingerprint.ts';
import { PagedArray } from './paged-array.ts';

const pageBits = 18;
const pageBytes = 2 ** pageBits;
const minPageBytes = 128;
/** A length byte with this value is followed by the length in four bytes. */
const longKeyMarker = 255;
const shardCount = 256;
const maxUnshardedKeys = 8_192;
const minShardSlots = 8;
const maxLoadFactor = 0.75;

/** FNV-1a with a final mix. Cells must agree on partitions, so the function must not change. */
export function hashKey(bytes: Uint8Array, start = 0, end = bytes.length): number {
  let hash = 0x811c_9dc5 | 0;
  for (let offset = start; offset < end; offset += 1) hash = Math.imul(hash ^ (bytes[offset] as number), 0x0100_0193);
  return mix32(hash) | 0;
}

export class ByteKeys {
  #size = 0;
  /** Each key follows its length. A key that exceeds `pageBytes` has its own page. */
  readonly #pages: Buffer[] = [];
  #pageOffset = 0;
  #keyBytes = 0;
  /** Per key: its page and offset. */
  readonly #addresses = new PagedArray(Uint32Array);
  /** A slot is a pair of a hash and a key number plus one. The top byte of the hash selects the shard. */
  #shards: Int32Array[] = [new Int32Array(2 * minShardSlots)];
  #shardSizes = [0];
  #slotBytes = 0;

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#keyBytes + this.#addresses.memoryBytes + this.#slotBytes;
  }

  /** Returns a view of the stored key. */
  get(number: number): Buffer {
    const address = this.#addresses.get(number);
    const [page, offset] = [this.#pages[address >>> pageBits] as Buffer, address % pageBytes];
    const length = readLength(page, offset);
    const start = offset + getPrefixBytes(length);
    return page.subarray(start, start + length);
  }

  /** Returns -1 if the key is absent. */
  find(bytes: Uint8Array, start = 0, end = bytes.length): number {
    return this.#find(bytes, start, end, hashKey(bytes, start, end));
  }

  /** Returns the number of the key, which is the previous `size` if the key is new. */
  add(bytes: Uint8Array, start = 0, end = bytes.length): number {
    const hash = hashKey(bytes, start, end);
    const number = this.#find(bytes, start, end, hash);
    if (number >= 0) return number;
    this.#append(bytes, start, end);
    this.#size += 1;
    this.#insert(hash, this.#size);
    if (this.#size === maxUnshardedKeys) this.#split();
    return this.#size - 1;
  }

  #find(bytes: Uint8Array, start: number, end: number, hash: number): number {
    const slots = this.#shards[(hash >>> 24) & (this.#shards.length - 1)] as Int32Array;
    for (let mask = slots.length - 1, slot = (hash << 1) & mask; ; slot = (slot + 2) & mask) {
      const number = (slots[slot + 1] as number) - 1;
      if (number < 0 || (slots[slot] === hash && this.#isEqual(number, bytes, start, end))) return number;
    }
  }

  #isEqual(number: number, bytes: Uint8Array, start: number, end: number): boolean {
    const address = this.#addresses.get(number);
    const page = this.#pages[address >>> pageBits] as Buffer;
    const offset = address & (pageBytes - 1);
    if (readLength(page, offset) !== end - start) return false;
    const shift = offset + getPrefixBytes(end - start) - start;
    for (let i = start; i < end; i += 1) if (bytes[i] !== page[i + shift]) return false;
    return true;
  }

  #append(bytes: Uint8Array, start: number, end: number): void {
    const length = end - start;
    const prefixBytes = getPrefixBytes(length);
    let page = this.#pages.at(-1);
    if (page === undefined || this.#pageOffset + prefixBytes + length > page.length) {
      page = Buffer.alloc(Math.max(prefixBytes + length, minPageBytes, Math.min(pageBytes, this.#keyBytes)));
      this.#pages.push(page);
      this.#pageOffset = 0;
      this.#keyBytes += page.length;
    }
    const offset = this.#pageOffset;
    this.#addresses.set(this.#size, (this.#pages.length - 1) * pageBytes + offset);
    page[offset] = Math.min(length, longKeyMarker);
    if (length >= longKeyMarker) page.writeUInt32LE(length, offset + 1);
    for (let i = 0; i < length; i += 1) page[offset + prefixBytes + i] = bytes[start + i] as number;
    this.#pageOffset += prefixBytes + length;
  }

  #insert(hash: number, entry: number): void {
    const shard = (hash >>> 24) & (this.#shards.length - 1);
    const slots = this.#shards[shard] as Int32Array;
    fillSlot(slots, hash, entry);
    const size = (this.#shardSizes[shard] = (this.#shardSizes[shard] as number) + 1);
    if (2 * size <= maxLoadFactor * slots.length) return;
    const larger = (this.#shards[shard] = new Int32Array(2 * slots.length));
    this.#slotBytes += slots.byteLength;
    for (let slot = 0; slot < slots.length; slot += 2)
      if (slots[slot + 1] !== 0) fillSlot(larger, slots[slot] as number, slots[slot + 1] as number);
  }

  #split(): void {
    const slots = this.#shards[0] as Int32Array;
    this.#shards = Array.from({ length: shardCount }, () => new Int32Array(2 * minShardSlots));
    this.#shardSizes = this.#shards.map(() => 0);
    this.#slotBytes = shardCount * 2 * minShardSlots * Int32Array.BYTES_PER_ELEMENT;
    for (let slot = 0; slot < slots.length; slot += 2)
      if (slots[slot + 1] !== 0) this.#insert(slots[slot] as number, slots[slot + 1] as number);
  }
}

const getPrefixBytes = (length: number): number => (length < longKeyMarker ? 1 : 5);

const readLength = (page: Buffer, offset: number): number =>
  page[offset] === longKeyMarker ? page.readUInt32LE(offset + 1) : (page[offset] as number);

function fillSlot(slots: Int32Array, hash: number, entry: number): void {
  const mask = slots.length - 1;
  let slot = (hash << 1) & mask;
  while (slots[slot + 1] !== 0) slot = (slot + 2) & mask;
  slots[slot] = hash;
  slots[slot + 1] = entry;
}
