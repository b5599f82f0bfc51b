/**
 * In-place protobuf parsing, hashing and comparison. There are no bounds checks, because stored spans have already been
 * validated.
 */

/** The address after the most recently read varint. */
export let cursor: usize = 0;

/** Reads the varint at `address` and sets `cursor`. */
@inline
export function readVarint(address: usize): u64 {
  let byte = <u64>load<u8>(address);
  cursor = address + 1;
  if (byte < 0x80) return byte;
  let value = byte & 0x7f;
  for (let shift: u64 = 7; byte >= 0x80 && shift < 70; shift += 7) {
    byte = load<u8>(cursor);
    cursor += 1;
    value |= (byte & 0x7f) << shift;
  }
  return value;
}

/** Returns the end of the field value that starts at `value`. */
export function skipValue(tag: u32, value: usize): usize {
  if ((tag & 7) === 0) {
    readVarint(value);
    return cursor;
  }
  if ((tag & 7) === 1) return value + 8;
  if ((tag & 7) === 5) return value + 4;
  if ((tag & 7) === 2) {
    const length = <usize>readVarint(value);
    return cursor + length;
  }
  return skipGroup(value);
}

/** Returns the end of a group, a deprecated wire type that can occur in unknown fields. */
function skipGroup(start: usize): usize {
  let field = start;
  for (let depth = 1; depth > 0; ) {
    const tag = <u32>readVarint(field);
    field = cursor;
    if ((tag & 7) === 3) depth += 1;
    else if ((tag & 7) === 4) depth -= 1;
    else field = skipValue(tag, cursor);
  }
  return field;
}

@inline
export function isEqual(left: usize, right: usize, length: i32): bool {
  if (length < 8) {
    if (length < 4) {
      for (let offset: usize = 0; <i32>offset < length; offset += 1) if (load<u8>(left + offset) !== load<u8>(right + offset)) return false;
      return true;
    }
    const last = <usize>length - 4;
    return load<u32>(left) === load<u32>(right) && load<u32>(left + last) === load<u32>(right + last);
  }
  // The last eight bytes may overlap the previous ones.
  const last = <usize>length - 8;
  for (let offset: usize = 0; offset < last; offset += 8) if (load<u64>(left + offset) !== load<u64>(right + offset)) return false;
  return load<u64>(left + last) === load<u64>(right + last);
}

export const multiplier: u64 = 0x9e3779b97f4a7c15;
const secondMultiplier: u64 = 0xd6e8feb86659fd93;

/** Mixes a word into a hash, in the manner of an xxHash64 round. */
@inline
export function mixWord(hash: u64, word: u64): u64 {
  return rotl<u64>(hash + word * secondMultiplier, 31) * multiplier;
}

/** Hashes the bytes in [start, end) well enough for the hash to stand in for them within a block. It is never stored. */
@inline
export function hashIdentity(start: usize, end: usize, seed: u32): u64 {
  const length = end - start;
  let hash = mixWord(0, (<u64>seed << 32) | length);
  if (length < 8) {
    for (let address = start; address < end; address += 1) hash = mixWord(hash, load<u8>(address));
    return hash;
  }
  let secondLane: u64 = 0;
  const last = end - min<usize>(length, 16);
  for (let address = start; address < last; address += 16) {
    hash = mixWord(hash, load<u64>(address));
    secondLane = mixWord(secondLane, load<u64>(address + 8));
  }
  secondLane = mixWord(secondLane, load<u64>(end - 8));
  return mixWord(mixWord(hash, load<u64>(last)), rotl<u64>(secondLane, 32));
}

/**
 * Hashes the bytes in [start, end). The final load may overlap earlier ones. Stored filters depend on this function, so
 * it cannot change. Similar strings often collide in all 64 bits, so equal hashes do not imply equal bytes.
 */
@inline
export function hashBytes(start: usize, end: usize, seed: u64): u64 {
  const length = end - start;
  let hash = (seed ^ length) * multiplier;
  if (length > 16) {
    let secondLane = hash;
    const last = end - 16;
    for (let address = start; address < last; address += 16) {
      hash = (hash ^ load<u64>(address)) * multiplier;
      secondLane = (secondLane ^ load<u64>(address + 8)) * secondMultiplier;
      hash ^= hash >> 32;
      secondLane ^= secondLane >> 29;
    }
    hash ^= load<u64>(last);
    secondLane ^= load<u64>(last + 8);
    hash += secondLane * secondMultiplier;
  } else if (length >= 8) hash = (hash ^ load<u64>(start)) * multiplier ^ load<u64>(end - 8) * secondMultiplier;
  else if (length >= 4) hash ^= <u64>load<u32>(start) | (<u64>load<u32>(end - 4) << 32);
  else for (let address = start; address < end; address += 1) hash = (hash << 8) ^ (hash >> 56) ^ load<u8>(address);
  hash ^= hash >> 32;
  hash *= multiplier;
  hash ^= hash >> 29;
  hash *= secondMultiplier;
  return hash ^ (hash >> 32);
}
