/**
 * Growable byte arrays and zeroed tables. Memory comes from a bump allocator that is reset for each pack, so nothing is
 * freed, and bytes remain readable at their old address after a vector has grown.
 */

export function allocateZeroed(bytes: usize): usize {
  const start = heap.alloc(bytes);
  memory.fill(start, 0, bytes);
  return start;
}

@inline
export function getU32(table: usize, index: u32): u32 {
  return load<u32>(table + (<usize>index << 2));
}

@inline
export function setU32(table: usize, index: u32, value: u32): void {
  store<u32>(table + (<usize>index << 2), value);
}

/** Adds one to an element and returns its previous value. */
@inline
export function increment(table: usize, index: u32): u32 {
  const value = getU32(table, index);
  setU32(table, index, value + 1);
  return value;
}

@inline
export function toZigzag(value: i64): u64 {
  return <u64>((value << 1) ^ (value >> 63));
}

@inline
export function fromZigzag(value: u64): i64 {
  return <i64>(value >> 1) ^ -(<i64>(value & 1));
}

@unmanaged
export class Vector {
  start: usize = 0;
  length: usize = 0;
  capacity: usize = 0;

  /** Appends `bytes` uninitialized bytes and returns their address. */
  @inline
  extend(bytes: usize): usize {
    if (this.length + bytes > this.capacity) this.grow(bytes);
    const address = this.start + this.length;
    this.length += bytes;
    return address;
  }

  grow(bytes: usize): void {
    this.capacity = max<usize>(4_096, max<usize>(2 * this.capacity, this.length + bytes));
    const start = heap.alloc(this.capacity);
    memory.copy(start, this.start, this.length);
    this.start = start;
  }

  @inline
  push<T>(value: T): void {
    store<T>(this.extend(sizeof<T>()), value);
  }

  @inline
  pushVarint(value: u32): void {
    let remaining = value;
    for (; remaining >= 0x80; remaining >>= 7) this.push<u8>(<u8>(remaining | 0x80));
    this.push<u8>(<u8>remaining);
  }

  pushBytes(start: usize, length: usize): void {
    memory.copy(this.extend(length), start, length);
  }
}
