/**
 * Collects a block's attributes: their names, the value types of each name, and each distinct (service, value) pair.
 * The pairs are then inserted into the Bloom filter that lets searches skip the block (see value-filter.ts).
 */
import { boolTag, doubleTag, integerTag, keyTag, textTag, valueTag } from '../../../otlp/span-tags';
import {
  boolType, doubleType, maxLowCardinalityPairs, integerType, maxNameBytes, rareEntryBytes, stringType,
} from '../summary-constants';
import { cursor, hashBytes, hashIdentity, mixWord, readVarint, skipValue } from './bytes';
import { nameSlots, none, internName } from './names';

export const attributeNames: usize = memory.data(24 * 1_024, 8);
export const attributeTexts: usize = memory.data(128 * 1_024, 8);
const attributeSlots: usize = memory.data(2 * 4_096, 8);

// Per attribute name: the bit mask of its value types, and its number of distinct (service, value) pairs.
export const types: usize = memory.data(1_024, 8);
export const pairsOfName: usize = memory.data(4 * 1_024, 8);

export let namesSize: i32 = 0;
export let hasMoreNames: bool = false;

/** A distinct attribute value of a service: its filter hash, attribute name ID and service ID. */
@unmanaged
class Pair {
  hash: u32;
  name: i32;
  service: i32;
}
const pairBytes: usize = 12;

const minSlots: i32 = 8_192;
let pairs: usize = 0;
let pairsCapacity: i32 = 0;
export let pairsSize: i32 = 0;
/**
 * A hash set of the encoded attributes and the pairs seen so far. The load factor is at most 0.5, and 0 marks an
 * empty slot.
 */
let keys: usize = 0;
let keysCapacity: i32 = 0;
let keysMask: i32 = 0;
let keysSize: i32 = 0;

/** Returns whether the key was new. */
@inline
function insertKey(key: u64): bool {
  let slot = <i32>(key >> 32) & keysMask;
  for (;;) {
    const existing = load<u64>(keys + (<usize>slot << 3));
    if (existing === key) return false;
    if (existing === 0) break;
    slot = (slot + 1) & keysMask;
  }
  store<u64>(keys + (<usize>slot << 3), key);
  keysSize += 1;
  if (2 * keysSize > keysMask) growKeys();
  return true;
}

function growKeys(): void {
  const oldKeys = keys;
  const size = keysMask + 1;
  keysCapacity = 2 * size;
  keysMask = keysCapacity - 1;
  keys = heap.alloc(<usize>keysCapacity << 3);
  memory.fill(keys, 0, <usize>keysCapacity << 3);
  for (let from = oldKeys; from < oldKeys + (<usize>size << 3); from += 8) {
    const key = load<u64>(from);
    if (key === 0) continue;
    let slot = <i32>(key >> 32) & keysMask;
    while (load<u64>(keys + (<usize>slot << 3)) !== 0) slot = (slot + 1) & keysMask;
    store<u64>(keys + (<usize>slot << 3), key);
  }
  heap.free(oldKeys);
}

function addPair(hash: u32, name: i32, service: i32): void {
  if (pairsSize === pairsCapacity) {
    const oldPairs = pairs;
    pairsCapacity = max(4_096, 2 * pairsCapacity);
    pairs = heap.alloc(<usize>pairsCapacity * pairBytes);
    memory.copy(pairs, oldPairs, <usize>pairsSize * pairBytes);
    if (oldPairs !== 0) heap.free(oldPairs);
  }
  const pair = changetype<Pair>(pairs + <usize>pairsSize * pairBytes);
  pair.hash = hash;
  pair.name = name;
  pair.service = service;
  pairsSize += 1;
  if (name === none) return;
  const count = pairsOfName + (<usize>name << 2);
  store<i32>(count, load<i32>(count) + 1);
}
/** Clears the state of the previous block and keeps its memory. */
export function resetAttributes(): void {
  memory.fill(types, 0, <usize>namesSize);
  memory.fill(pairsOfName, 0, 4 * <usize>namesSize);
  memory.fill(attributeSlots, 0, 2 * nameSlots);
  // Size the table for the number of keys in the previous block.
  let slotCount = minSlots;
  while (slotCount < 2 * keysSize) slotCount <<= 1;
  if (slotCount > keysCapacity) {
    if (keys !== 0) heap.free(keys);
    keysCapacity = slotCount;
    keys = heap.alloc(<usize>keysCapacity << 3);
  }
  keysMask = slotCount - 1;
  memory.fill(keys, 0, <usize>slotCount << 3);
  keysSize = 0;
  namesSize = 0;
  pairsSize = 0;
  rareSize = 0;
  hasMoreNames = false;
}

/** Reads a length varint. Returns -1 if its encoding is not minimal. */
@inline
function readMinimalLength(from: usize): i32 {
  const value = <i32>readVarint(from);
  return cursor > from + 1 && load<u8>(cursor - 1) === 0 ? -1 : value;
}

/** Returns the type of the AnyValue in [start, end) if it is a canonically encoded scalar, and 0 otherwise. */
@inline
function getCanonicalType(start: usize, end: usize): i32 {
  if (start >= end) return 0;
  const tag = load<u8>(start);
  if (tag === textTag) return <i32>(start + 1 < end && readMinimalLength(start + 1) === <i32>(end - cursor)) * stringType;
  if (tag === doubleTag) return <i32>(start + 9 === end) * doubleType;
  if (start + 1 >= end) return 0;
  if (tag === boolTag) return <i32>(start + 2 === end && load<u8>(start + 1) <= 1) * boolType;
  if (tag !== integerTag) return 0;
  readVarint(start + 1);
  return <i32>(cursor === end && (end === start + 2 || load<u8>(end - 1) !== 0)) * integerType;
}

/** The outputs of `isCanonical`: the key's range and the value's type. */
let keyStart: usize = 0;
let keyEnd: usize = 0;
let type: i32 = 0;

/** Whether the KeyValue in [start, end) is a key and a scalar value in canonical encoding. */
@inline
function isCanonical(start: usize, end: usize): bool {
  if (start + 4 > end || load<u8>(start) !== keyTag) return false;
  const keyLength = readMinimalLength(start + 1);
  keyStart = cursor;
  keyEnd = keyStart + keyLength;
  if (keyLength < 0 || keyEnd + 2 >= end || load<u8>(keyEnd) !== valueTag) return false;
  const length = readMinimalLength(keyEnd + 1);
  if (length < 0 || cursor + length !== end) return false;
  type = getCanonicalType(cursor, end);
  return type !== 0;
}

/**
 * Returns the end of the part of the KeyValue in [start, end) that is hashed. All doubles with the same key share one
 * hash, because searches rarely test a double for equality.
 */
@inline
function getHashedEnd(start: usize, end: usize): usize {
  // 0x0912 is the value field's tag and length, which precede the double's tag.
  const isDouble = end - start > 11 && load<u8>(end - 9) === doubleTag && load<u16>(end - 11) === 0x0912;
  return isDouble ? end - 8 : end;
}

@inline
function hashAttribute(start: usize, end: usize): u64 {
  return hashBytes(start, getHashedEnd(start, end), 0);
}

/** Returns the hash that the filter stores for a canonical KeyValue. */
export function filterHash(start: usize, end: usize): i32 {
  return <i32>hashAttribute(start, end);
}

/** Returns the ID of an attribute name, or -1 if the name is too long or the table is full. */
@inline
function internAttributeName(start: usize, end: usize, hash: u64): i32 {
  const isLong = <i32>(end - start) > maxNameBytes;
  const id = isLong
    ? none
    : internName(start, end, hash, 0, namesSize, attributeNames, attributeTexts, attributeSlots);
  if (id === namesSize) namesSize += 1;
  if (id === none) hasMoreNames = true;
  return id;
}

@inline
function addTypes(name: i32, bits: i32): void {
  if (name !== none) store<u8>(types + name, load<u8>(types + name) | <u8>bits);
}

/** Records that the attribute name in [start, end) has values of the types in `bits`. */
export function addName(start: usize, end: usize, bits: i32): void {
  addTypes(internAttributeName(start, end, hashBytes(start, end, 0)), bits);
}

/**
 * The list of deferred attributes: the start, end and service of each attribute that is an array or is not canonically
 * encoded. The host (summarizer.ts) adds their values individually.
 */
export let rare: usize = 0;
let rareCapacity: i32 = 0;
/** The length of the `rare` list. The host resets it to 0 after processing the list. */
export let rareSize: i32 = 0;

/** Adds the KeyValue in [start, end). */
@inline
export function addAttribute(start: usize, end: usize, service: i32): void {
  if (insertKey(hashIdentity(start, getHashedEnd(start, end), service) | 1)) addNewAttribute(start, end, service);
}

function addNewAttribute(start: usize, end: usize, service: i32): void {
  const hash = hashAttribute(start, end);
  if (isShortString(start, end)) {
    const key = start + 2;
    addCanonical(key, key + load<u8>(start + 1), stringType, service, hash);
  } else if (isCanonical(start, end)) addCanonical(keyStart, keyEnd, type, service, hash);
  else addRare(start, end, service);
}

/** Fast path for the most common case: a canonical KeyValue with a string value and single-byte lengths. */
@inline
function isShortString(start: usize, end: usize): bool {
  const value = start + 2 + load<u8>(start + 1);
  if (value + 4 > end || end - start >= 0x80) return false;
  // Compare the value's two tags and two lengths in one load.
  const length = <u32>(end - value - 4);
  return load<u8>(start) === keyTag && load<u32>(value) === (0x000a0012 | ((length + 2) << 8) | (length << 24));
}

@inline
function addCanonical(keyStart: usize, keyEnd: usize, type: i32, service: i32, hash: u64): void {
  const name = internAttributeName(keyStart, keyEnd, hashBytes(keyStart, keyEnd, 0));
  addTypes(name, type);
  // Values with the same hash count as one pair. The count determines the size of the filter, which packs reproduce.
  if (insertKey(mixWord(hash, (<u64>service << 32) | <u32>name) | 1)) addPair(<u32>hash, name, service);
}

function addRare(start: usize, end: usize, service: i32): void {
  if (rareSize === rareCapacity) {
    const oldEntries = rare;
    rareCapacity = max(64, 2 * rareCapacity);
    rare = heap.alloc(<usize>rareCapacity * rareEntryBytes);
    memory.copy(rare, oldEntries, <usize>rareSize * rareEntryBytes);
    if (oldEntries !== 0) heap.free(oldEntries);
  }
  const entry = rare + <usize>rareSize * rareEntryBytes;
  store<u32>(entry, <u32>start);
  store<u32>(entry + 4, <u32>end);
  store<i32>(entry + 8, service);
  rareSize += 1;
}

/** Adds the fields with `attributesTag` in the message in [start, end). */
export function addAttributes(start: usize, end: usize, attributesTag: u32, service: i32): void {
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag !== attributesTag) continue;
    readVarint(value);
    addAttribute(cursor, field, service);
  }
}

@inline
function isLowCardinality(name: i32): bool {
  return name !== none && load<i32>(pairsOfName + (<usize>name << 2)) <= maxLowCardinalityPairs;
}

/** Returns the number of low-cardinality pairs, which the filter also indexes by service. */
export function countFew(): i32 {
  let total = 0;
  for (let pair = 0; pair < pairsSize; pair += 1)
    total += <i32>isLowCardinality(changetype<Pair>(pairs + <usize>pair * pairBytes).name);
  return total;
}

/**
 * Fills the filter at `filter`, which must be 16 zeroed shards of `shardBytes` each. `serviceHashes` points to one u32
 * per service. The probes must match those in value-filter.ts.
 */
export function fillFilter(filter: usize, shardBytes: i32, salt: u32, serviceHashes: usize): void {
  for (let index = 0; index < pairsSize; index += 1) {
    const pair = changetype<Pair>(pairs + <usize>index * pairBytes);
    const shard = filter + <usize>(pair.hash >> 28) * shardBytes;
    setBits(shard, shardBytes, mix32(pair.hash ^ salt));
    if (isLowCardinality(pair.name))
      setBits(shard, shardBytes, mix32(pair.hash ^ load<u32>(serviceHashes + (<usize>pair.service << 2)) ^ salt));
  }
}

const probes: u32 = 5;

@inline
function setBits(shard: usize, shardBytes: i32, mixedHash: u32): void {
  const step = (mixedHash >> 16) | 1;
  for (let probe: u32 = 0; probe < probes; probe += 1) {
    const position = ((mixedHash & 0xffff) + probe * step) & 0xffff;
    const bit = (position * <u32>(shardBytes << 3)) >> 16;
    const byte = shard + (bit >> 3);
    store<u8>(byte, load<u8>(byte) | <u8>(<u32>1 << (bit & 7)));
  }
}

/** The 32-bit finalizer of MurmurHash3. */
@inline
function mix32(value: u32): u32 {
  let bits = (value ^ (value >> 16)) * 0x85ebca6b;
  bits = (bits ^ (bits >> 13)) * 0xc2b2ae35;
  return bits ^ (bits >> 16);
}
