/**
 * Interning tables. A table assigns dense IDs to names in insertion order, and stores the first `maxNameBytes` bytes of
 * each.
 */
import { maxNameBytes, nameEntryBytes } from '../summary-constants';
import { isEqual } from './bytes';

/** The sentinel for a missing ID. */
export const none: i32 = -1;

/** The capacity of a table, which limits a block's series and attribute names. */
export const maxNames: i32 = 1_024;

/** A table entry. */
@unmanaged
export class Name {
  hash: u64;
  label: u64;
  length: i32;
  /** For operations: the hash of the whole name, which distinguishes names with the same truncated prefix. */
  fullHash: i32;
}

/** Each slot holds an ID plus one, or 0 if it is empty. The load factor is at most 0.25. */
export const nameSlots: i32 = 4_096;

/**
 * Returns the ID of the string in [start, end) with this label. `size` is the current size of the table. A new name
 * gets the ID `size`, or `none` if the table is full.
 */
@inline
export function internName(
  start: usize, end: usize, hash: u64, label: u64, size: i32, names: usize, strings: usize, slots: usize,
): i32 {
  const length = <i32>(end - start);
  const storedLength = min(length, maxNameBytes);
  let slot = <i32>(hash >> 20) & (nameSlots - 1);
  for (;;) {
    const id = <i32>load<u16>(slots + (<usize>slot << 1)) - 1;
    if (id === none) break;
    const name = changetype<Name>(names + <usize>id * nameEntryBytes);
    if (name.hash === hash && name.label === label && name.length === length) {
      if (isEqual(strings + (<usize>id << 7), start, storedLength)) return id;
    }
    slot = (slot + 1) & (nameSlots - 1);
  }
  if (size === maxNames) return none;
  const name = changetype<Name>(names + <usize>size * nameEntryBytes);
  name.hash = hash;
  name.length = length;
  name.label = label;
  memory.copy(strings + (<usize>size << 7), start, storedLength);
  store<u16>(slots + (<usize>slot << 1), size + 1);
  return size;
}
