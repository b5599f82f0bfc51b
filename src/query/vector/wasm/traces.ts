/**
 * Operators on the traces of a part. `ids` has the address of each trace's ID, or `rejected` for a trace that does not
 * matter. Results have one element per trace, and the host gathers them for the slots.
 */
import { conflictingTraceValues, no, noTraceValue, rejected, yes } from '../vector-constants';
import { computeFingerprint, isInPartition, mix32 } from './hashes';
import { addKey, areEqual, Keys } from './keys';
import { allocateScratch } from './memory';
import { anyValueStart, notPlain, openPlainValue, PlainForm } from './plain-values';
import { Classes } from './sections';
import { at, copyVector, createVector, doubleAt, put, putDouble } from './vectors';

const idBytes = 16;

/** Returns the addresses of consecutive IDs. */
export function listIdAddresses(start: usize, count: i32): usize {
  const ids = allocateScratch(<usize>count << 2);
  for (let trace = 0; trace < count; trace++) put(ids, trace, start + idBytes * trace);
  return ids;
}

/** Returns the row of each trace in a copy of a `TraceIdSet` (see tasks/trace-id-set.ts), or `rejected`. */
export function probeTraces(ids: usize, count: i32, setIds: usize, slots: usize, slotCount: i32, seed: u32): usize {
  const rows = copyVector(ids, count);
  for (let trace = 0; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    const id = <usize>at(ids, trace);
    let hash = seed;
    for (let offset = 0; offset < idBytes; offset += 4) hash = mix32(hash ^ load<u32>(id + offset));
    let slot = hash & (slotCount - 1);
    while (at(slots, slot) != 0 && !areEqual(setIds + idBytes * (at(slots, slot) - 1), id, idBytes))
      slot = (slot + 1) & (slotCount - 1);
    put(rows, trace, at(slots, slot) - 1);
  }
  return rows;
}

/** Returns the number of each ID in `keys`. With `isHex`, the key is its text. */
export function numberTraces(ids: usize, count: i32, keys: Keys, isHex: bool): usize {
  const numbers = copyVector(ids, count);
  const text = allocateScratch(2 * idBytes);
  for (let trace = 0; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    const id = <usize>at(ids, trace);
    for (let digit = 0; isHex && digit < 2 * idBytes; digit++) {
      const value = (load<u8>(id + (digit >> 1)) >> ((digit & 1) == 0 ? 4 : 0)) & 15;
      store<u8>(text + digit, value + (value < 10 ? 0x30 : 0x57));
    }
    put(numbers, trace, isHex ? addKey(keys, text, 2 * idBytes) : addKey(keys, id, idBytes));
  }
  return numbers;
}

/**
 * Returns the fingerprint of each trace as an f64. Rejects the traces whose bit is clear in a filter of `bitCount`
 * bits, which is a power of two.
 */
export function filterFingerprints(ids: usize, count: i32, filter: usize, bitCount: u32): usize {
  const fingerprints = allocateScratch(<usize>count << 3);
  for (let trace = 0; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    const fingerprint = computeFingerprint(at(ids, trace));
    const bit = <u32>fingerprint & (bitCount - 1);
    putDouble(fingerprints, trace, <f64>fingerprint);
    put(ids, trace, (load<u8>(filter + (bit >> 3)) & (1 << <u8>(bit & 7))) == 0 ? rejected : 0);
  }
  return fingerprints;
}

/** Rejects the traces outside a hash partition, and returns the number of the others. */
export function partitionTraces(ids: usize, count: i32, index: u32, partitionCount: u32): i32 {
  let remainingCount = 0;
  for (let trace = 0; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    if (partitionCount == 1 || isInPartition(<u32>computeFingerprint(at(ids, trace)), index, partitionCount))
      remainingCount++;
    else put(ids, trace, rejected);
  }
  return remainingCount;
}

/** Concatenates the IDs that are not rejected. */
export function collectTraceIds(ids: usize, count: i32): usize {
  const result = allocateScratch(<usize>count * idBytes);
  for (let trace = 0, target = result; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    v128.store(target, v128.load(at(ids, trace)));
    target += idBytes;
  }
  return result;
}

/**
 * Returns two f64 for each trace that is not rejected: the first and the last start of its slots, in ns.
 * `starts` are u64. Unless `durations` is 0, the second is the last end instead.
 */
export function collectTraceTimes(
  ids: usize,
  count: i32,
  slotTraces: usize,
  slotCount: i32,
  starts: usize,
  durations: usize,
): usize {
  const times = allocateScratch(<usize>count << 4);
  for (let trace = 0; trace < count; trace++) v128.store(times + (<usize>trace << 4), f64x2(Infinity, 0));
  for (let slot = 0; slot < slotCount; slot++) {
    const trace = at(slotTraces, slot);
    if (trace == rejected) continue;
    const firstNs = <f64>load<u64>(starts + (<usize>slot << 3));
    const lastNs = firstNs + (durations == 0 ? 0 : doubleAt(durations, slot));
    if (firstNs < doubleAt(times, 2 * trace)) putDouble(times, 2 * trace, firstNs);
    if (lastNs > doubleAt(times, 2 * trace + 1)) putDouble(times, 2 * trace + 1, lastNs);
  }
  for (let trace = 0, target = times; trace < count; trace++) {
    if (at(ids, trace) == rejected) continue;
    v128.store(target, v128.load(times + (<usize>trace << 4)));
    target += 16;
  }
  return times;
}

/** Returns one u64 per trace: the latest of the `starts` of its slots, or 0 if they are all rejected. */
export function findNewestStarts(slotTraces: usize, slotCount: i32, starts: usize, count: i32): usize {
  const newest = createVector(0, 2 * count);
  for (let slot = 0; slot < slotCount; slot++) {
    const trace = at(slotTraces, slot);
    if (trace == rejected) continue;
    const address = newest + (<usize>trace << 3);
    store<u64>(address, max(load<u64>(address), load<u64>(starts + (<usize>slot << 3))));
  }
  return newest;
}

/** Returns the address of each slot's span ID, given its position among `ids`. If `positions` is 0, that is the slot. */
export function locateSpanIds(ids: usize, positions: usize, slotCount: i32): usize {
  const addresses = allocateScratch(<usize>slotCount << 2);
  for (let slot = 0; slot < slotCount; slot++) {
    const position = positions == 0 ? slot : at(positions, slot);
    put(addresses, slot, position == rejected ? rejected : <i32>ids + (position << 3));
  }
  return addresses;
}

/** Returns a verdict for each address: whether it has this span ID, read as a little-endian number. */
export function testSpanIds(addresses: usize, slotCount: i32, id: u64): usize {
  const verdicts = allocateScratch(<usize>slotCount << 2);
  for (let slot = 0; slot < slotCount; slot++) {
    const address = at(addresses, slot);
    put(verdicts, slot, address != rejected && load<u64>(address) == id ? yes : no);
  }
  return verdicts;
}

// A copy of `TraceValues` (see trace-values.ts) has an offset per row of a set, at which a length (i32) and a value follow.

/**
 * Returns `yes` for each slot whose trace has a recorded value that differs from the span's own plain value. `rows` and
 * `codes` have the row and the class of each slot.
 */
export function findDifferingValues(
  rows: usize,
  codes: usize,
  slotCount: i32,
  classes: Classes,
  form: PlainForm,
  offsets: usize,
  values: usize,
): usize {
  const verdicts = createVector(no, slotCount);
  for (let slot = 0; slot < slotCount; slot++) {
    const offset = at(rows, slot) == rejected ? noTraceValue : at(offsets, at(rows, slot));
    if (offset == noTraceValue) continue;
    const end = classes.getEnd(at(codes, slot));
    const isRepeated =
      offset != conflictingTraceValues &&
      openPlainValue(classes.getStart(at(codes, slot)), end, form) != notPlain &&
      load<i32>(values + offset) == <i32>(end - anyValueStart) &&
      areEqual(values + offset + 4, anyValueStart, <i32>(end - anyValueStart));
    if (!isRepeated) put(verdicts, slot, yes);
  }
  return verdicts;
}

/** Returns the number that the value of each row has in `keys`. A row without one value gets `rejected`. */
export function numberTraceValues(rows: usize, count: i32, offsets: usize, values: usize, keys: Keys): usize {
  const numbers = allocateScratch(<usize>count << 2);
  for (let trace = 0; trace < count; trace++) {
    const offset = at(rows, trace) == rejected ? noTraceValue : at(offsets, at(rows, trace));
    put(numbers, trace, offset < 0 ? rejected : addKey(keys, values + offset + 4, load<i32>(values + offset)));
  }
  return numbers;
}
