/**
 * Tables of names. A table numbers them 0, 1, 2... in the order they come in, and keeps the first `nameBytesMax` bytes of each.
 */
import { maxNameBytes, nameEntryBytes } from '../summary-numbers';
import { isEqual } from './bytes';

/** In the place of a number: there is none. */
export const none: i32 = -1;

/** Names in a table: series in a block, and names of attributes. */
export const namesMax: i32 = 1_024;

/** An entry of a table. */
@unmanaged
export class Name {
  hash: u64;
  label: u64;
  length: i32;
  /** Of operations: tells names apart of which only the equal beginning is kept. */
  wholeHash: i32;
}

/** A slot has the number of a name + 1, or 0. A quarter of the slots is taken at most. */
export const nameSlots: i32 = 4_096;

/** The number of the text in [start, end) with this label. `size` is that of the table, which is full at 1,024 names. */
@inline
export function numberOf(
  start: usize, end: usize, hash: u64, label: u64, size: i32, names: usize, texts: usize, slots: usize,
): i32 {
  const length = <i32>(end - start);
  const kept = min(length, maxNameBytes);
  let slot = <i32>(hash >> 20) & (nameSlots - 1);
  for (;;) {
    const number = <i32>load<u16>(slots + (<usize>slot << 1)) - 1;
    if (number === none) break;
    const name = changetype<Name>(names + <usize>number * nameEntryBytes);
    if (name.hash === hash && name.label === label && name.length === length) {
      if (isEqual(texts + (<usize>number << 7), start, kept)) return number;
    }
    slot = (slot + 1) & (nameSlots - 1);
  }
  if (size === namesMax) return none;
  const name = changetype<Name>(names + <usize>size * nameEntryBytes);
  name.hash = hash;
  name.length = length;
  name.label = label;
  memory.copy(texts + (<usize>size << 7), start, kept);
  store<u16>(slots + (<usize>slot << 1), size + 1);
  return size;
}
