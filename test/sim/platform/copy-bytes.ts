/**
 * Copies bytes into shared slabs. Giving each of the simulator's many small copies its own ArrayBuffer costs a malloc
 * and a finalizer each, which is several times the cost of the copy itself.
 */
const slabBytes = 64 * 1024;
/** Matches the alignment of a new ArrayBuffer, so that any typed array can view a copy. */
const alignment = 8;

let slab = new ArrayBuffer(slabBytes);
let usedBytes = 0;

/** Returns a zeroed buffer that overlaps no other allocation. */
export function allocateBytes(length: number): Uint8Array {
  if (length > slabBytes / 4) return new Uint8Array(length);
  if (usedBytes + length > slabBytes) {
    slab = new ArrayBuffer(slabBytes);
    usedBytes = 0;
  }
  const bytes = new Uint8Array(slab, usedBytes, length);
  usedBytes += Math.ceil(length / alignment) * alignment;
  return bytes;
}

export function copyBytes(source: Uint8Array): Uint8Array {
  const copy = allocateBytes(source.length);
  copy.set(source);
  return copy;
}
