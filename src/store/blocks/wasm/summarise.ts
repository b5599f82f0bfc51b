/**
 * The per-span and per-attribute work of `Summarizer`, written in AssemblyScript and compiled to WebAssembly by
 * `make install`. The same work takes twice as much CPU time in JavaScript.
 *
 * For each block, the host calls `begin`, `addScope` for each scope, `addFrame` for each frame, `countFew` (which
 * counts the low-cardinality attribute values) and `fillFilter`, in that order. Addresses are offsets into linear
 * memory. The name tables have fixed addresses, and `roomFor` returns the buffer for input bytes. The host refers to
 * all exports by name (see wasm-summarizer.ts).
 */

import {
  attributesTag, endTimeTag, envelopeTag, eventAttributesTag, eventsTag, kindTag, linkAttributesTag, linksTag, nameTag,
  parentSpanIdTag, startTimeTag, statusCodeTag, statusTag,
} from '../../../otlp/span-tags';
import {
  anyDeployment, durationBucketCount, labelsPerDeployment, maxNameBytes, nameEntryBytes, overflowAddress,
  recordDeployment, rootBit, statusBit,
} from '../summary-constants';
import { addAttribute, addAttributes, resetAttributes } from './attributes';
import { cursor, hashBytes, readVarint, skipValue } from './bytes';
import { Name, maxNames, nameSlots, none, internName } from './names';
import { resetRows, countInRow } from './rollup-rows';
import { addressEnd, addressStart, resetAddress, canHaveAddress, matchAddressAttribute, useFallbackAddresses } from './string-labels';

export {
  addAttribute, addName, attributeNames, attributeTexts, countFew, fillFilter, filterHash, hasMoreNames, namesSize, pairsOfName,
  pairsSize, rare, rareSize, types,
} from './attributes';
export { closeRows, codeCounts, codes, codesSize, rows, rowsSize } from './rollup-rows';
export { readResource, serviceEnd, serviceStart, versionEnd, versionStart } from './string-labels';

/** The limit on a service's called addresses in one block. Spans with additional addresses go to an overflow series. */
const maxAddressesPerService: u8 = 64;

/** The table of series, keyed by operation name and label. */
export const seriesNames: usize = memory.data(24 * 1_024, 8);
export const seriesTexts: usize = memory.data(128 * 1_024, 8);
const seriesSlots: usize = memory.data(2 * 4_096, 8);
/** The table of called addresses, labeled with their service. */
export const addressNames: usize = memory.data(24 * 1_024, 8);
export const addressTexts: usize = memory.data(128 * 1_024, 8);
const addressSlots: usize = memory.data(2 * 4_096, 8);

// Per series, in format 1 only; format 2 uses rollup rows. Series 0 is the catch-all, and any other series is its table
// ID plus one.
export const longestNs: usize = memory.data(8 * 1_025, 8);
export const frames: usize = memory.data(1_025, 8);
export const counts: usize = memory.data(4 * 65 * 1_025, 8);
/** The buckets in use in `counts` are [firstBucket, endBucket). */
export const firstBucket: usize = memory.data(1_025, 8);
export const endBucket: usize = memory.data(1_025, 8);

/** True in format 2, which distinguishes series by version and called address, and counts spans in rollup rows. */
let hasRollups: bool = false;
export let seriesSize: i32 = 0;
let addressesSize: i32 = 0;
// The range of span start times near the block time (`near`), and the range of all other start times (`far`), in ns
// since the Unix epoch. A range is empty if min > max.
export let nearMin: u64 = 0;
export let nearMax: u64 = 0;
export let farMin: u64 = 0;
export let farMax: u64 = 0;
// The range of the times of log records.
export let recordMin: u64 = 0;
export let recordMax: u64 = 0;
export let spans: i32 = 0;
/** A start time is near if it is in [nearStartNs, nearEndNs). */
let nearStartNs: u64 = 0;
let nearEndNs: u64 = 0;
let frameBit: i32 = 1;

// ---- Scopes

@unmanaged
class Scope {
  service: i32;
  /** Identifies the pair of service and version. */
  deployment: i32;
}
let scopes: usize = 0;
let scopesCapacity: i32 = 0;
let scopesSize: i32 = 0;

/** Adds the attributes of the resource or scope in field 1 of the message in [start, end). */
export function addEnvelope(start: usize, end: usize, attributesTag: u32, service: i32): void {
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag !== envelopeTag) continue;
    readVarint(value);
    addAttributes(cursor, field, attributesTag, service);
  }
}

/** Per service: the number of its called addresses in the table. */
let addressCounts: usize = 0;
let servicesCapacity: i32 = 0;

/** Adds the next scope. `deployment` can also be `anyDeployment`, `overflowDeployment` or `recordDeployment`. */
export function addScope(service: i32, deployment: i32): void {
  if (scopesSize === scopesCapacity) {
    const oldScopes = scopes;
    scopesCapacity = max(256, 2 * scopesCapacity);
    scopes = heap.alloc(<usize>scopesCapacity << 3);
    memory.copy(scopes, oldScopes, <usize>scopesSize << 3);
    if (oldScopes !== 0) heap.free(oldScopes);
  }
  const scope = changetype<Scope>(scopes + (<usize>scopesSize << 3));
  scope.service = service;
  scope.deployment = deployment;
  scopesSize += 1;
  if (service >= servicesCapacity) growServices(service);
}

function growServices(service: i32): void {
  const oldCounts = addressCounts;
  const size = servicesCapacity;
  servicesCapacity = max(256, 2 * (service + 1));
  addressCounts = heap.alloc(<usize>servicesCapacity);
  memory.fill(addressCounts, 0, <usize>servicesCapacity);
  memory.copy(addressCounts, oldCounts, <usize>size);
  if (oldCounts !== 0) heap.free(oldCounts);
}

// ---- Spans

/** Adds the frame in [start, end), in which each span is preceded by its scope ID and length. */
export function addFrame(start: usize, end: usize): void {
  let from = start;
  while (from < end) {
    const scope = <usize>readVarint(from);
    const length = <usize>readVarint(cursor);
    from = cursor + length;
    addSpan(cursor, from, changetype<Scope>(scopes + (scope << 3)));
  }
  frameBit = frameBit === 0x80 ? 1 : frameBit << 1;
}

function addSpan(start: usize, end: usize, scope: Scope): void {
  const service = scope.service;
  let startNs: u64 = 0;
  let endNs: u64 = 0;
  let kind: u32 = 0;
  let status: u32 = 0;
  let isRoot = true;
  let nameStart = start;
  let nameEnd = start;
  let isCall = false;
  let hasAttributes = false;
  resetAddress();
  let field = start;
  while (field < end) {
    let tag: u32 = load<u8>(field);
    let value = field + 2;
    let length: usize = load<u8>(field + 1);
    // Tags and lengths take one byte each, except for `flags` and long strings.
    if (tag >= 0x80 || (length >= 0x80 && (tag & 7) === 2)) {
      tag = <u32>readVarint(field);
      value = cursor;
      if ((tag & 7) === 2) {
        length = <usize>readVarint(value);
        value = cursor;
      }
    }
    if (tag === attributesTag) {
      field = value + length;
      addAttribute(value, field, service);
      hasAttributes = true;
      if (isCall) matchAddressAttribute(value, field, kind);
    } else if ((tag & 7) === 2) {
      field = value + length;
      if (tag === nameTag) {
        nameStart = value;
        nameEnd = field;
      } else if (tag === parentSpanIdTag) isRoot = isZero(value, field);
      else if (tag === eventsTag) addAttributes(value, field, eventAttributesTag, service);
      else if (tag === linksTag) addAttributes(value, field, linkAttributesTag, service);
      else if (tag === statusTag) status = readStatusCode(value, field, status);
    } else if (tag === startTimeTag) {
      field = skipTag(field) + 8;
      startNs = load<u64>(field - 8);
    } else if (tag === endTimeTag) {
      field = skipTag(field) + 8;
      endNs = load<u64>(field - 8);
    } else if (tag === kindTag) {
      kind = <u32>readVarint(skipTag(field));
      field = cursor;
      isCall = hasRollups && canHaveAddress(kind);
      // Fields can be in any order, and the kind determines which attributes are addresses, so rescan the earlier
      // attributes.
      if (hasAttributes) findAddress(start, field, isCall ? kind : 0);
    } else if ((tag & 7) === 5 && tag >= 0x80) field = value + 4;
    else {
      readVarint(field);
      field = skipValue(tag, cursor);
    }
  }
  if (scope.deployment === recordDeployment) {
    recordMin = min(recordMin, startNs);
    recordMax = max(recordMax, startNs);
    return;
  }
  spans += 1;
  recordStartTime(startNs);
  countSpan(scope, nameStart, nameEnd, kind, status, isRoot, startNs, endNs > startNs ? endNs - startNs : 0);
}

/** Returns the address of a field's value. Even a small tag can take several bytes. */
@inline
function skipTag(field: usize): usize {
  let address = field;
  while (load<u8>(address) >= 0x80) address += 1;
  return address + 1;
}

/** Finds the called address in the span fields in [start, end). `kind` is 0 if the span cannot have one. */
function findAddress(start: usize, end: usize, kind: u32): void {
  resetAddress();
  if (kind === 0) return;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag !== attributesTag) continue;
    readVarint(value);
    matchAddressAttribute(cursor, field, kind);
  }
}

function readStatusCode(start: usize, end: usize, previousStatus: u32): u32 {
  let status = previousStatus;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    if (tag === statusCodeTag) {
      status = <u32>readVarint(cursor);
      field = cursor;
    } else field = skipValue(tag, cursor);
  }
  return status;
}

@inline
function isZero(start: usize, end: usize): bool {
  if (end - start === 8) return load<u64>(start) === 0;
  for (let byte = start; byte < end; byte += 1) if (load<u8>(byte) !== 0) return false;
  return true;
}

@inline
function recordStartTime(ns: u64): void {
  if (ns >= nearStartNs && ns < nearEndNs) {
    nearMin = min(nearMin, ns);
    nearMax = max(nearMax, ns);
  } else {
    farMin = min(farMin, ns);
    farMax = max(farMax, ns);
  }
}

@inline
function countSpan(
  scope: Scope, nameStart: usize, nameEnd: usize, kind: u32, status: u32, isRoot: bool, startNs: u64, ns: u64,
): void {
  const bits = min(kind, 7) | (min(status, 3) << statusBit) | (<u32>isRoot << rootBit);
  let series: i32 = 0;
  if (scope.deployment >= 0) {
    const address = addressStart === addressEnd ? 0 : internAddress(scope.service);
    const label = (<u64>address << 32) | <u64>(<u32>scope.deployment * labelsPerDeployment + bits);
    const hash = hashBytes(nameStart, nameEnd, label);
    const name = internName(nameStart, nameEnd, hash, label, seriesSize, seriesNames, seriesTexts, seriesSlots);
    if (name === seriesSize) {
      seriesSize += 1;
      const entry = changetype<Name>(seriesNames + <usize>name * nameEntryBytes);
      entry.fullHash = entry.length > maxNameBytes ? <i32>hashBytes(nameStart, nameEnd, 0) : 0;
    }
    series = name + 1;
  }
  if (!hasRollups) countInSeries(series, ns);
  else {
    // A series that does not fit into the table is counted in an overflow series of its service, which has a negative
    // ID.
    const isOverflow = series === 0 && scope.deployment !== anyDeployment;
    countInRow(isOverflow ? -1 - (scope.service * labelsPerDeployment + <i32>bits) : series, startNs, ns, frameBit);
  }
}

/** Returns the ID of the current called address plus one, or `overflowAddress`. */
function internAddress(service: i32): u32 {
  const length = <i32>(addressEnd - addressStart);
  if (length > maxNameBytes) return overflowAddress;
  const serviceCount = addressCounts + <usize>service;
  // Once the service reaches its limit, treat the table as full, so that only existing addresses are found.
  const size = load<u8>(serviceCount) === maxAddressesPerService ? maxNames : addressesSize;
  const hash = hashBytes(addressStart, addressEnd, service);
  const id = internName(addressStart, addressEnd, hash, service, size, addressNames, addressTexts, addressSlots);
  if (id === none) return overflowAddress;
  if (id === addressesSize) {
    addressesSize += 1;
    store<u8>(serviceCount, load<u8>(serviceCount) + 1);
  }
  return id + 1;
}

@inline
function countInSeries(series: usize, ns: u64): void {
  const longest = longestNs + (series << 3);
  if (<f64>ns > load<f64>(longest)) store<f64>(longest, <f64>ns);
  store<u8>(frames + series, load<u8>(frames + series) | <u8>frameBit);
  // Bucket k covers (2^(k-1), 2^k] ns, and bucket 0 covers up to 1 ns.
  const bucket = ns <= 1 ? 0 : 64 - <usize>clz<u64>(ns - 1);
  const counter = counts + ((series * durationBucketCount + bucket) << 2);
  store<u32>(counter, load<u32>(counter) + 1);
  store<u8>(firstBucket + series, <u8>min<i32>(load<u8>(firstBucket + series), <i32>bucket));
  store<u8>(endBucket + series, <u8>max<i32>(load<u8>(endBucket + series), <i32>bucket + 1));
}

const nsPerMs: u64 = 1_000_000;

// ---- Starting a block

/**
 * Clears the state of the previous block and keeps its memory. Spans that start in [firstNearMs, lastNearMs] are near
 * the block time. `format` is the summary format.
 */
export function begin(firstNearMs: f64, lastNearMs: f64, format: u32): void {
  hasRollups = format >= 2;
  useFallbackAddresses(format >= 3);
  if (hasRollups) {
    resetRows();
    memory.fill(addressSlots, 0, 2 * nameSlots);
    memory.fill(addressCounts, 0, <usize>servicesCapacity);
    addressesSize = 0;
  }
  memory.fill(longestNs, 0, 8 * <usize>(seriesSize + 1));
  memory.fill(frames, 0, <usize>(seriesSize + 1));
  memory.fill(counts, 0, 4 * <usize>(durationBucketCount * (seriesSize + 1)));
  memory.fill(firstBucket, <u8>durationBucketCount, <usize>(maxNames + 1));
  memory.fill(endBucket, 0, <usize>(maxNames + 1));
  memory.fill(seriesSlots, 0, 2 * nameSlots);
  resetAttributes();
  seriesSize = 0;
  scopesSize = 0;
  spans = 0;
  frameBit = 1;
  nearStartNs = <u64>firstNearMs * nsPerMs;
  nearEndNs = (<u64>lastNearMs + 1) * nsPerMs;
  nearMin = u64.MAX_VALUE;
  nearMax = 0;
  farMin = u64.MAX_VALUE;
  farMax = 0;
  recordMin = u64.MAX_VALUE;
  recordMax = 0;
}

let inputBuffer: usize = 0;
let inputCapacity: usize = 0;

/** Returns the address of an input buffer of at least `bytes` bytes, to be filled before the next call. */
export function roomFor(bytes: usize): usize {
  if (bytes > inputCapacity) {
    if (inputBuffer !== 0) heap.free(inputBuffer);
    inputCapacity = max(<usize>65_536, bytes);
    // The padding keeps an eight-byte load at the last byte within bounds.
    inputBuffer = heap.alloc(inputCapacity + 8);
  }
  return inputBuffer;
}
