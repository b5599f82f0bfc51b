/**
 * Assigns dense IDs to distinct byte strings, by open addressing with linear probing. The bytes are not copied. The
 * `owner` is a namespace: equal bytes with different owners get different IDs.
 */
import { hashBytes, isEqual } from '../../blocks/wasm/bytes';
import { allocateZeroed, getU32, setU32, Vector } from './vector';

/** A subclass may add four 32-bit fields, which start as zero. */
@unmanaged
export class Interned {
  hash: u32;
  owner: u32;
  start: usize;
  length: u32;
}
const itemShift: usize = 5;

@inline
function hasEqualBytes(left: usize, right: usize, length: u32): bool {
  if (length < 16) return isEqual(left, right, length);
  // The last 16 bytes may overlap the previous ones.
  const last = <usize>length - 16;
  let difference = v128.xor(v128.load(left + last), v128.load(right + last));
  for (let offset: usize = 0; offset < last; offset += 16)
    difference = v128.or(difference, v128.xor(v128.load(left + offset), v128.load(right + offset)));
  return !v128.any_true(difference);
}

@unmanaged
export class Interner {
  size: u32 = 0;
  items: Vector = new Vector();
  /** Each slot holds an ID plus one, or 0 if it is empty. The load factor is at most 0.5. */
  slots: usize = allocateZeroed(4 * 4_096);
  mask: u32 = 4_095;

  /** The result is valid until the next `add`. */
  @inline
  at<T>(id: u32): T {
    return changetype<T>(this.items.start + (<usize>id << itemShift));
  }

  /** Returns the ID of the bytes. A new ID equals the value of `size` before the call. */
  add(owner: u32, start: usize, end: usize): u32 {
    const hash = <u32>hashBytes(start, end, <u64>owner << 32);
    const length = <u32>(end - start);
    let slot = hash & this.mask;
    for (let entry = getU32(this.slots, slot); entry !== 0; entry = getU32(this.slots, slot)) {
      const item = this.at<Interned>(entry - 1);
      if (item.hash === hash && item.owner === owner && item.length === length && hasEqualBytes(item.start, start, length))
        return entry - 1;
      slot = (slot + 1) & this.mask;
    }
    const address = this.items.extend(1 << itemShift);
    v128.store(address, i32x4.splat(0), 16);
    const item = changetype<Interned>(address);
    item.hash = hash;
    item.owner = owner;
    item.start = start;
    item.length = length;
    this.size += 1;
    setU32(this.slots, slot, this.size);
    if (this.size << 1 > this.mask) this.grow();
    return this.size - 1;
  }

  grow(): void {
    this.mask = 4 * this.mask + 3;
    this.slots = allocateZeroed(4 * <usize>(this.mask + 1));
    for (let id: u32 = 0; id < this.size; id += 1) {
      let slot = this.at<Interned>(id).hash & this.mask;
      while (getU32(this.slots, slot) !== 0) slot = (slot + 1) & this.mask;
      setU32(this.slots, slot, id + 1);
    }
  }
}
