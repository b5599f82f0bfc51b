/**
 * The attributes of a block: which names it has, with which types of values, and each value once for each service. From these it makes
 * the filter, by which a search skips blocks without a value. value-filter.ts reads it.
 */
import { boolTag, doubleTag, integerTag, keyTag, textTag, valueTag } from '../../../otlp/span-tags';
import {
  boolType, doubleType, maxLowCardinalityPairs, integerType, maxNameBytes, rareEntryBytes, stringType,
} from '../summary-numbers';
import { at, factor, hashOf, readVarint, skip } from './bytes';
import { nameSlots, none, numberOf } from './names';

export const attributeNames: usize = memory.data(24 * 1_024, 8);
export const attributeTexts: usize = memory.data(128 * 1_024, 8);
const attributeSlots: usize = memory.data(2 * 4_096, 8);

// Per attribute name.
export const types: usize = memory.data(1_024, 8);
export const pairsOfName: usize = memory.data(4 * 1_024, 8);

export let namesSize: i32 = 0;
export let hasMoreNames: bool = false;

/** A pair: its hash for the filter, and the numbers of its attribute name and its service. */
@unmanaged
class Pair {
  hash: u32;
  name: i32;
  service: i32;
}
const pairBytes: usize = 12;

const slotsMin: i32 = 8_192;
let pairs: usize = 0;
let pairsRoom: i32 = 0;
export let pairsSize: i32 = 0;
/** The keys of all pairs, and of all attributes in a rare form. At most half of the slots is taken; 0 is free. */
let keys: usize = 0;
let keysRoom: i32 = 0;
let keysMask: i32 = 0;
let keysSize: i32 = 0;

/** Adds a key, and returns whether it is new. */
@inline
function isNew(key: u64): bool {
  let slot = <i32>(key >> 32) & keysMask;
  for (;;) {
    const taken = load<u64>(keys + (<usize>slot << 3));
    if (taken === key) return false;
    if (taken === 0) break;
    slot = (slot + 1) & keysMask;
  }
  store<u64>(keys + (<usize>slot << 3), key);
  keysSize += 1;
  if (2 * keysSize > keysMask) growKeys();
  return true;
}

function growKeys(): void {
  const before = keys;
  const size = keysMask + 1;
  keysRoom = 2 * size;
  keysMask = keysRoom - 1;
  keys = heap.alloc(<usize>keysRoom << 3);
  memory.fill(keys, 0, <usize>keysRoom << 3);
  for (let from = before; from < before + (<usize>size << 3); from += 8) {
    const key = load<u64>(from);
    if (key === 0) continue;
    let slot = <i32>(key >> 32) & keysMask;
    while (load<u64>(keys + (<usize>slot << 3)) !== 0) slot = (slot + 1) & keysMask;
    store<u64>(keys + (<usize>slot << 3), key);
  }
  heap.free(before);
}

function addPair(hash: u32, name: i32, service: i32): void {
  if (pairsSize === pairsRoom) {
    const before = pairs;
    pairsRoom = max(4_096, 2 * pairsRoom);
    pairs = heap.alloc(<usize>pairsRoom * pairBytes);
    memory.copy(pairs, before, <usize>pairsSize * pairBytes);
    if (before !== 0) heap.free(before);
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
/** Forgets the last block, and keeps the memory. */
export function beginAttributes(): void {
  memory.fill(types, 0, <usize>namesSize);
  memory.fill(pairsOfName, 0, 4 * <usize>namesSize);
  memory.fill(attributeSlots, 0, 2 * nameSlots);
  // As many slots as the last block had use for.
  let slotsWanted = slotsMin;
  while (slotsWanted < 2 * keysSize) slotsWanted <<= 1;
  if (slotsWanted > keysRoom) {
    if (keys !== 0) heap.free(keys);
    keysRoom = slotsWanted;
    keys = heap.alloc(<usize>keysRoom << 3);
  }
  keysMask = slotsWanted - 1;
  memory.fill(keys, 0, <usize>slotsWanted << 3);
  keysSize = 0;
  namesSize = 0;
  pairsSize = 0;
  rareSize = 0;
  hasMoreNames = false;
}

/** Reads a length that must be in its shortest form, or returns -1. */
@inline
function readShortest(from: usize): i32 {
  const value = <i32>readVarint(from);
  return at > from + 1 && load<u8>(at - 1) === 0 ? -1 : value;
}

/** The types of an AnyValue in [start, end), if it is a single value in canonical form; otherwise 0. */
@inline
function canonicalType(start: usize, end: usize): i32 {
  if (start >= end) return 0;
  const tag = load<u8>(start);
  if (tag === textTag) return <i32>(start + 1 < end && readShortest(start + 1) === <i32>(end - at)) * stringType;
  if (tag === doubleTag) return <i32>(start + 9 === end) * doubleType;
  if (start + 1 >= end) return 0;
  if (tag === boolTag) return <i32>(start + 2 === end && load<u8>(start + 1) <= 1) * boolType;
  if (tag !== integerTag) return 0;
  readVarint(start + 1);
  return <i32>(at === end && (end === start + 2 || load<u8>(end - 1) !== 0)) * integerType;
}

/** What `isCanonical` has found: the key, and the type of the value. */
let keyStart: usize = 0;
let keyEnd: usize = 0;
let type: i32 = 0;

/** Whether the KeyValue in [start, end) is a key and a single value in canonical form. */
@inline
function isCanonical(start: usize, end: usize): bool {
  if (start + 4 > end || load<u8>(start) !== keyTag) return false;
  const keyLength = readShortest(start + 1);
  keyStart = at;
  keyEnd = keyStart + keyLength;
  if (keyLength < 0 || keyEnd + 2 >= end || load<u8>(keyEnd) !== valueTag) return false;
  const length = readShortest(keyEnd + 1);
  if (length < 0 || at + length !== end) return false;
  type = canonicalType(at, end);
  return type !== 0;
}

/**
 * The hash of the KeyValue in [start, end). All doubles of a key share one, because hardly any search is for the exact value of
 * a double.
 */
@inline
function attributeHash(start: usize, end: usize): u64 {
  // The tag and the length of the value, and the tag in it.
  const isDouble = end - start > 11 && load<u8>(end - 9) === doubleTag && load<u16>(end - 11) === 0x0912;
  return hashOf(start, isDouble ? end - 8 : end, 0);
}

/** What the filter keeps of a canonical KeyValue. */
export function filterHash(start: usize, end: usize): i32 {
  return <i32>attributeHash(start, end);
}

/** The number of an attribute name, or -1. */
@inline
function nameOf(start: usize, end: usize, hash: u64): i32 {
  const isLong = <i32>(end - start) > maxNameBytes;
  const number = isLong
    ? none
    : numberOf(start, end, hash, 0, namesSize, attributeNames, attributeTexts, attributeSlots);
  if (number === namesSize) namesSize += 1;
  if (number === none) hasMoreNames = true;
  return number;
}

@inline
function noteTypes(name: i32, bits: i32): void {
  if (name !== none) store<u8>(types + name, load<u8>(types + name) | <u8>bits);
}

/** Says that the attribute name in [start, end) has values of these types. */
export function addName(start: usize, end: usize, bits: i32): void {
  noteTypes(nameOf(start, end, hashOf(start, end, 0)), bits);
}

/** Attributes in a rare form: start, end and service of each. `summarizer.ts` adds their values one by one. */
export let rare: usize = 0;
let rareRoom: i32 = 0;
/** `summarizer.ts` sets it back to 0. */
export let rareSize: i32 = 0;

/** Adds the KeyValue in [start, end). */
@inline
export function addAttribute(start: usize, end: usize, service: i32): void {
  const hash = attributeHash(start, end);
  const key = (hash ^ (<u64>(service + 1) * factor)) | 1;
  if (isNew(key)) addNew(start, end, service, hash);
}

function addNew(start: usize, end: usize, service: i32, hash: u64): void {
  if (isShortText(start, end)) {
    const key = start + 2;
    addAs(key, key + load<u8>(start + 1), stringType, service, hash);
  } else if (isCanonical(start, end)) addAs(keyStart, keyEnd, type, service, hash);
  else addRare(start, end, service);
}

/** Whether the KeyValue is canonical, its value a text, and all lengths one byte. Most new values are. */
@inline
function isShortText(start: usize, end: usize): bool {
  const value = start + 2 + load<u8>(start + 1);
  if (value + 4 > end || end - start >= 0x80) return false;
  // The two tags and the two lengths of the value.
  const length = <u32>(end - value - 4);
  return load<u8>(start) === keyTag && load<u32>(value) === (0x000a0012 | ((length + 2) << 8) | (length << 24));
}

@inline
function addAs(keyStart: usize, keyEnd: usize, type: i32, service: i32, hash: u64): void {
  const name = nameOf(keyStart, keyEnd, hashOf(keyStart, keyEnd, 0));
  noteTypes(name, type);
  addPair(<u32>hash, name, service);
}

function addRare(start: usize, end: usize, service: i32): void {
  if (rareSize === rareRoom) {
    const before = rare;
    rareRoom = max(64, 2 * rareRoom);
    rare = heap.alloc(<usize>rareRoom * rareEntryBytes);
    memory.copy(rare, before, <usize>rareSize * rareEntryBytes);
    if (before !== 0) heap.free(before);
  }
  const to = rare + <usize>rareSize * rareEntryBytes;
  store<u32>(to, <u32>start);
  store<u32>(to + 4, <u32>end);
  store<i32>(to + 8, service);
  rareSize += 1;
}

/** Adds the attributes of the message in [start, end), which have this tag. */
export function addAttributes(start: usize, end: usize, attributesTag: u32, service: i32): void {
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = at;
    field = skip(tag, value);
    if (tag !== attributesTag) continue;
    readVarint(value);
    addAttribute(at, field, service);
  }
}

@inline
function hasFewValues(name: i32): bool {
  return name !== none && load<i32>(pairsOfName + (<usize>name << 2)) <= maxLowCardinalityPairs;
}

/** The number of pairs that the filter also keeps by service. */
export function countFew(): i32 {
  let few = 0;
  for (let pair = 0; pair < pairsSize; pair += 1)
    few += <i32>hasFewValues(changetype<Pair>(pairs + <usize>pair * pairBytes).name);
  return few;
}

/**
 * Writes the filter at `filter`: 16 shards of `shardBytes` each, all zero before. `serviceHashes`: 32 bits per service.
 * value-filter.ts reads it.
 */
export function fillFilter(filter: usize, shardBytes: i32, salt: u32, serviceHashes: usize): void {
  for (let index = 0; index < pairsSize; index += 1) {
    const pair = changetype<Pair>(pairs + <usize>index * pairBytes);
    const shard = filter + <usize>(pair.hash >> 28) * shardBytes;
    setBits(shard, shardBytes, mixed(pair.hash ^ salt));
    if (hasFewValues(pair.name))
      setBits(shard, shardBytes, mixed(pair.hash ^ load<u32>(serviceHashes + (<usize>pair.service << 2)) ^ salt));
  }
}

const probes: u32 = 5;

@inline
function setBits(shard: usize, shardBytes: i32, mix: u32): void {
  const step = (mix >> 16) | 1;
  for (let probe: u32 = 0; probe < probes; probe += 1) {
    const place = ((mix & 0xffff) + probe * step) & 0xffff;
    const bit = (place * <u32>(shardBytes << 3)) >> 16;
    const byte = shard + (bit >> 3);
    store<u8>(byte, load<u8>(byte) | <u8>(<u32>1 << (bit & 7)));
  }
}

/** The finalizer of MurmurHash3. */
@inline
function mixed(value: u32): u32 {
  let bits = (value ^ (value >> 16)) * 0x85ebca6b;
  bits = (bits ^ (bits >> 13)) * 0xc2b2ae35;
  return bits ^ (bits >> 16);
}
