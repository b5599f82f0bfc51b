/**
 * The one hash table, which numbers byte strings in the order of their insertion: key values, tuples of numbers,
 * distinct values and trace IDs. It uses linear probing, and compares whole keys. Clients choose the keys, so the hash
 * is seeded. No result depends on the seed.
 *
 *   slot:   hash (i32) | address of the key, or 0
 *   key:    number (i32) | length (i32) | bytes, padded to a multiple of four
 */
import { allocateScratch, allocateState, createInState, createPagedArray, PagedArray, recycleState } from './memory';
import { at, fillAndOverrun, findRepeatEnd, put } from './vectors';
import { rejected } from '../vector-constants';

const keyHeaderBytes = 8;
const keyPageBytes = 8_192;
const minSlotCount = 32;
const multiplier: u64 = 0x9e3779b97f4a7c15;

let seed: u64 = 0;

export function setHashSeed(value: u32): void {
  seed = (<u64>value + 1) * multiplier;
}

@unmanaged
export class Keys {
  count: i32;
  slotMask: i32;
  slots: usize;
  /** Per number: the address of its key. */
  addresses: PagedArray;
  /** The unused part of the current page of keys. */
  freeStart: usize;
  freeEnd: usize;
  keyBytes: usize;

  /** Returns the address of the key's bytes. */
  @inline
  get(number: i32): usize {
    return load<usize>(this.addresses.at(number)) + keyHeaderBytes;
  }
}

/** `key` is a result of `Keys.get`. */
@inline
export function getKeyLength(key: usize): i32 {
  return load<i32>(key - 4);
}

export function createKeys(): Keys {
  const keys = createInState<Keys>();
  keys.addresses = createPagedArray(4);
  keys.slotMask = minSlotCount - 1;
  keys.slots = allocateState(8 * minSlotCount);
  return keys;
}

export function countKeys(keys: Keys): i32 {
  return keys.count;
}

export function getKey(keys: Keys, number: i32): usize {
  return keys.get(number);
}

export function measureKeys(keys: Keys): f64 {
  return <f64>keys.keyBytes + 4 * <f64>keys.count + 8 * <f64>keys.slotMask;
}

/** Loads fewer than eight bytes. */
@inline
function loadTail(start: usize, length: i32): u64 {
  return load<u64>(start) & ((<u64>1 << (<u64>length << 3)) - 1);
}

@inline
function hash(start: usize, length: i32): i32 {
  let state = seed + length;
  for (; length >= 8; length -= 8, start += 8) {
    state = (state ^ load<u64>(start)) * multiplier;
    state = (state ^ (state >> 29)) * (seed | 1);
  }
  state = (state ^ (state >> 32) ^ loadTail(start, length)) * multiplier;
  return <i32>(((state ^ (state >> 32)) * multiplier) >> 32);
}

@inline
export function areEqual(a: usize, b: usize, length: i32): bool {
  for (; length >= 8; length -= 8, a += 8, b += 8) if (load<u64>(a) != load<u64>(b)) return false;
  return loadTail(a, length) == loadTail(b, length);
}

/** Returns the address of the key's slot, or that of the empty slot where it belongs. */
@inline
function findSlot(keys: Keys, start: usize, length: i32, keyHash: i32): usize {
  let index = keyHash & keys.slotMask;
  let slot = keys.slots + (<usize>index << 3);
  while (load<usize>(slot, 4) != 0) {
    const key = load<usize>(slot, 4);
    if (load<i32>(slot) == keyHash && load<i32>(key, 4) == length && areEqual(key + keyHeaderBytes, start, length)) break;
    index = (index + 1) & keys.slotMask;
    slot = keys.slots + (<usize>index << 3);
  }
  return slot;
}

/** Returns -1 if the key is absent. */
export function findKey(keys: Keys, start: usize, length: i32): i32 {
  const key = load<usize>(findSlot(keys, start, length, hash(start, length)), 4);
  return key == 0 ? -1 : load<i32>(key);
}

/** Returns the number of the key, which is the previous count if it is new. */
export function addKey(keys: Keys, start: usize, length: i32): i32 {
  const keyHash = hash(start, length);
  const slot = findSlot(keys, start, length, keyHash);
  if (load<usize>(slot, 4) != 0) return load<i32>(load<usize>(slot, 4));
  const size = <usize>(keyHeaderBytes + ((length + 3) & ~3));
  if (keys.freeEnd - keys.freeStart < size) {
    const pageBytes = max<usize>(size, min<usize>(keyPageBytes, 256 + keys.keyBytes));
    keys.freeStart = allocateState(pageBytes);
    keys.freeEnd = keys.freeStart + pageBytes;
  }
  const key = keys.freeStart;
  const number = keys.count++;
  keys.freeStart += size;
  keys.keyBytes += size;
  store<i32>(key, number);
  store<i32>(key, length, 4);
  for (let offset = 0; offset < length; offset += 4) store<i32>(key + offset, load<i32>(start + offset), keyHeaderBytes);
  keys.addresses.reserve(number + 1);
  store<usize>(keys.addresses.at(number), key);
  store<i32>(slot, keyHash);
  store<usize>(slot, key, 4);
  if (4 * keys.count > 3 * keys.slotMask) doubleSlots(keys);
  return number;
}

function doubleSlots(keys: Keys): void {
  const oldBytes = <usize>(keys.slotMask + 1) << 3;
  const slots = allocateState(2 * oldBytes);
  const slotMask = 2 * keys.slotMask + 1;
  for (let offset: usize = 0; offset < oldBytes; offset += 8) {
    const entry = load<u64>(keys.slots + offset);
    if (entry == 0) continue;
    let index = <i32>entry & slotMask;
    while (load<u64>(slots + (<usize>index << 3)) != 0) index = (index + 1) & slotMask;
    store<u64>(slots + (<usize>index << 3), entry);
  }
  recycleState(keys.slots, oldBytes);
  keys.slots = slots;
  keys.slotMask = slotMask;
}

/**
 * Returns the number of each selected slot's tuple: its elements in `vectorCount` vectors, whose addresses are at
 * `vectors`. The key of a tuple is those elements.
 */
export function numberTuples(keys: Keys, mask: usize, length: i32, vectors: usize, vectorCount: i32): usize {
  const numbers = allocateScratch(<usize>length << 2);
  const tuple = allocateScratch(4 * vectorCount);
  for (let start = 0, maskEnd = 0, end = 0; start < length; start = end) {
    if (start == maskEnd) maskEnd = findRepeatEnd(mask, start, length);
    end = maskEnd;
    let number = rejected;
    if (at(mask, start) >= 0) {
      // Limiting the search keeps a vector with long repeats from being scanned again for each short repeat of another.
      if (vectorCount > 0) end = min(end, start + 256);
      for (let position = 0; position < vectorCount; position++) {
        const vector = <usize>at(vectors, position);
        put(tuple, position, at(vector, start));
        if (at(vector, start + 1) != at(vector, start)) end = start + 1;
      }
      for (let position = 0; position < vectorCount; position++) end = findRepeatEnd(at(vectors, position), start, end);
      number = addKey(keys, tuple, 4 * vectorCount);
    }
    fillAndOverrun(numbers, start, end, number);
  }
  return numbers;
}
