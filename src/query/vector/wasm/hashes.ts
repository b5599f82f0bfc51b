/** The hash functions on which cells and gateways agree. Each must equal its namesake in JavaScript. */

@inline
export function mix32(value: u32): u32 {
  let bits = (value ^ (value >> 16)) * 0x85ebca6b;
  bits = (bits ^ (bits >> 13)) * 0xc2b2ae35;
  return bits ^ (bits >> 16);
}

/** See `isInPartition` in budget/key-partition.ts. */
@inline
export function isInPartition(hash: u32, index: u32, count: u32): bool {
  return count == 1 || (mix32(hash) >> 1) % count == index;
}

/** See `hashKey` in store/byte-keys.ts. */
export function hashKey(start: usize, length: i32): u32 {
  let hash: u32 = 0x811c9dc5;
  for (let offset = 0; offset < length; offset++) hash = (hash ^ load<u8>(start + offset)) * 0x01000193;
  return mix32(hash);
}

/** See `computeFingerprint` in store/blocks/fingerprint.ts. */
export function computeFingerprint(id: usize): u64 {
  let low: u32 = 0x2545f491;
  let high: u32 = 0x6c078965;
  for (let offset = 0; offset < 16; offset += 4) {
    const word = bswap<u32>(load<u32>(id + offset));
    low = (low ^ (word * 0xcc9e2d51)) * 0x1b873593;
    low ^= low >> 15;
    high = (high ^ ((word ^ (word >> 16)) * 0x85ebca6b)) * 0xc2b2ae35;
    high ^= high >> 13;
  }
  return (<u64>(mix32(high) >> 16) << 32) | mix32(low);
}

// `hashText` in accumulators/distinct-sketch.ts, over the UTF-16 code units of a text. Its state is two 32-bit words.

export const initialTextState: u64 = 0x6c0789652545f491;

@inline
export function addCodeUnit(state: u64, unit: u32): u64 {
  const low = mix32(<u32>state ^ unit);
  return (<u64>mix32(<u32>(state >> 32) + low) << 32) | low;
}

/** The bytes must be well-formed UTF-8. */
export function addText(state: u64, start: usize, length: i32): u64 {
  for (let address = start, end = start + length; address < end; ) {
    let point = <u32>load<u8>(address++);
    if (point >= 0x80) {
      const extraCount = <u32>clz(~(point << 24)) - 1;
      point &= 0x3f >> extraCount;
      for (let extra: u32 = 0; extra < extraCount; extra++) point = (point << 6) | (load<u8>(address++) & 0x3f);
    }
    if (point < 0x10000) state = addCodeUnit(state, point);
    else state = addCodeUnit(addCodeUnit(state, 0xd7c0 + (point >> 10)), 0xdc00 | (point & 0x3ff));
  }
  return state;
}

@inline
export function finishTextHash(state: u64): u64 {
  return ((state >> 48) << 32) | (state & 0xffffffff);
}
