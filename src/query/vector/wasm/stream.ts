/** Writes one stream of bytes at a time into scratch memory. */
import { allocateScratch } from './memory';
import { put } from './vectors';

const minCapacity: usize = 4_096;

let start: usize = 0;
let length: usize = 0;
let capacity: usize = 0;

export function beginStream(expectedBytes: usize = minCapacity): void {
  start = allocateScratch(expectedBytes);
  length = 0;
  capacity = expectedBytes;
}

@inline
export function getStreamBytes(): usize {
  return length;
}

/** Appends uninitialized bytes, and returns their address, which is valid until the next write. */
@inline
export function extendStream(bytes: usize): usize {
  if (length + bytes > capacity) grow(bytes);
  length += bytes;
  return start + length - bytes;
}

function grow(bytes: usize): void {
  capacity = max(4 * capacity, length + bytes);
  const larger = allocateScratch(capacity);
  memory.copy(larger, start, length);
  start = larger;
}

@inline
export function writeInteger(value: i32): void {
  store<i32>(extendStream(4), value);
}

@inline
export function rewriteInteger(offset: usize, value: i32): void {
  store<i32>(start + offset, value);
}

/** A loop is faster than a call to `memory.copy` for the short records that most streams have. */
@inline
export function writeBytes(source: usize, bytes: usize): void {
  const target = extendStream(bytes);
  for (let offset: usize = 0; offset < bytes; offset += 16) v128.store(target + offset, v128.load(source + offset));
}

/** Returns the address of three i32: the start of the stream, its length, and a word that the writer defines. */
export function finishStream(extra: i32): usize {
  const result = allocateScratch(12);
  put(result, 0, start);
  put(result, 1, length);
  put(result, 2, extra);
  return result;
}
