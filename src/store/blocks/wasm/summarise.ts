/**
 * The part of `Summarizer` that looks at every span and every attribute. It is AssemblyScript: TypeScript with the numbers of
 * WebAssembly. `make install` compiles it. The same work takes twice the CPU time in JavaScript.
 *
 * A block takes these calls, in this order: `begin`; `addScope` for each of its scopes; `addFrame` for each frame; `countFew`;
 * `fillFilter`. Addresses count from the start of the memory. The tables of names never move; `roomFor` says where to put bytes.
 */

import {
  attributesTag, endTimeTag, envelopeTag, eventAttributesTag, eventsTag, kindTag, linkAttributesTag, linksTag, nameTag,
  parentSpanIdTag, startTimeTag, statusCodeTag, statusTag,
} from '../../../otlp/span-tags';
import {
  anyDeployment, durationBuckets, labelsPerDeployment, maxNameBytes, nameEntryBytes, overflowAddress, rootBit, statusBit,
} from '../summary-numbers';
import { addAttribute, addAttributes, beginAttributes } from './attributes';
import { at, hashOf, readVarint, skip } from './bytes';
import { Name, namesMax, nameSlots, none, numberOf } from './names';
import { beginRows, countInRow } from './rows';
import { addressEnd, addressStart, forgetAddress, hasAddress, noteAddress } from './texts';

export {
  addAttribute, addName, attributeNames, attributeTexts, countFew, fillFilter, filterHash, hasMoreNames, namesSize, pairsOfName,
  pairsSize, rare, rareSize, types,
} from './attributes';
export { closeRows, codeCounts, codes, codesSize, rows, rowsSize } from './rows';
export { readResource, serviceEnd, serviceStart, versionEnd, versionStart } from './texts';

/** Called addresses of a service in a block. Spans with further ones are "others" of the service. */
const addressesMax: u8 = 64;

/** Of operations. Names with other labels are other names. */
export const seriesNames: usize = memory.data(24 * 1_024, 8);
export const seriesTexts: usize = memory.data(128 * 1_024, 8);
const seriesSlots: usize = memory.data(2 * 4_096, 8);
/** Of called addresses. Their label is the service. */
export const addressNames: usize = memory.data(24 * 1_024, 8);
export const addressTexts: usize = memory.data(128 * 1_024, 8);
const addressSlots: usize = memory.data(2 * 4_096, 8);

// Per series, which is number 0 for any labels, and otherwise that of its name + 1. Only in format 1: format 2 has rows.
export const longestNs: usize = memory.data(8 * 1_025, 8);
export const frames: usize = memory.data(1_025, 8);
export const counts: usize = memory.data(4 * 65 * 1_025, 8);
/** The buckets of `counts` in use are [first, end). */
export const firstBucket: usize = memory.data(1_025, 8);
export const endBucket: usize = memory.data(1_025, 8);

/** Whether versions and called addresses tell series apart, and spans are counted in rows: format 2. */
let hasRows: bool = false;
export let seriesSize: i32 = 0;
let addressesSize: i32 = 0;
// When spans start, in ns since the Unix epoch: those near the block time, and all others. There are none if min > max.
export let nearMin: u64 = 0;
export let nearMax: u64 = 0;
export let farMin: u64 = 0;
export let farMax: u64 = 0;
export let spans: i32 = 0;
/** Near starts are in [nearFrom, nearTo) ns. */
let nearFrom: u64 = 0;
let nearTo: u64 = 0;
let frameBit: i32 = 1;

// ---- Scopes

@unmanaged
class Scope {
  service: i32;
  /** The service with its version. */
  place: i32;
}
let scopes: usize = 0;
let scopesRoom: i32 = 0;
let scopesSize: i32 = 0;

/** Adds the attributes of what stands in field 1 of [start, end): a resource or a scope. */
export function addEnvelope(start: usize, end: usize, attributesTag: u32, service: i32): void {
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = at;
    field = skip(tag, value);
    if (tag !== envelopeTag) continue;
    readVarint(value);
    addAttributes(at, field, attributesTag, service);
  }
}

/** Per service: its called addresses in the table. */
let addressesOf: usize = 0;
let servicesRoom: i32 = 0;

/** Adds the next scope. `place` can also be `anyDeployment` or `overflowDeployment`. */
export function addScope(service: i32, place: i32): void {
  if (scopesSize === scopesRoom) {
    const before = scopes;
    scopesRoom = max(256, 2 * scopesRoom);
    scopes = heap.alloc(<usize>scopesRoom << 3);
    memory.copy(scopes, before, <usize>scopesSize << 3);
    if (before !== 0) heap.free(before);
  }
  const scope = changetype<Scope>(scopes + (<usize>scopesSize << 3));
  scope.service = service;
  scope.place = place;
  scopesSize += 1;
  if (service >= servicesRoom) growServices(service);
}

function growServices(service: i32): void {
  const before = addressesOf;
  const size = servicesRoom;
  servicesRoom = max(256, 2 * (service + 1));
  addressesOf = heap.alloc(<usize>servicesRoom);
  memory.fill(addressesOf, 0, <usize>servicesRoom);
  memory.copy(addressesOf, before, <usize>size);
  if (before !== 0) heap.free(before);
}

// ---- Spans

/** Adds the frame in [start, end): spans, each after its scope number and its length. */
export function addFrame(start: usize, end: usize): void {
  let from = start;
  while (from < end) {
    const scope = <usize>readVarint(from);
    const length = <usize>readVarint(at);
    from = at + length;
    addSpan(at, from, changetype<Scope>(scopes + (scope << 3)));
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
  forgetAddress();
  let field = start;
  while (field < end) {
    let tag: u32 = load<u8>(field);
    let value = field + 2;
    let length: usize = load<u8>(field + 1);
    // Tags and lengths are a byte each, but for `flags` and long texts.
    if (tag >= 0x80 || (length >= 0x80 && (tag & 7) === 2)) {
      tag = <u32>readVarint(field);
      value = at;
      if ((tag & 7) === 2) {
        length = <usize>readVarint(value);
        value = at;
      }
    }
    if (tag === attributesTag) {
      field = value + length;
      addAttribute(value, field, service);
      hasAttributes = true;
      if (isCall) noteAddress(value, field, kind);
    } else if ((tag & 7) === 2) {
      field = value + length;
      if (tag === nameTag) {
        nameStart = value;
        nameEnd = field;
      } else if (tag === parentSpanIdTag) isRoot = isZero(value, field);
      else if (tag === eventsTag) addAttributes(value, field, eventAttributesTag, service);
      else if (tag === linksTag) addAttributes(value, field, linkAttributesTag, service);
      else if (tag === statusTag) status = statusIn(value, field, status);
    } else if (tag === startTimeTag) {
      startNs = load<u64>(field + 1);
      field += 9;
    } else if (tag === endTimeTag) {
      endNs = load<u64>(field + 1);
      field += 9;
    } else if (tag === kindTag) {
      kind = <u32>readVarint(field + 1);
      field = at;
      isCall = hasRows && hasAddress(kind);
      // Fields can come in any order, and the kind says which attributes count.
      if (hasAttributes) findAddress(start, field, isCall ? kind : 0);
    } else if ((tag & 7) === 5 && tag >= 0x80) field = value + 4;
    else {
      readVarint(field);
      field = skip(tag, at);
    }
  }
  spans += 1;
  noteStart(startNs);
  count(scope, nameStart, nameEnd, kind, status, isRoot, startNs, endNs > startNs ? endNs - startNs : 0);
}

/** Finds the called address in the fields of a span in [start, end). `kind`: 0 if it has none. */
function findAddress(start: usize, end: usize, kind: u32): void {
  forgetAddress();
  if (kind === 0) return;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = at;
    field = skip(tag, value);
    if (tag !== attributesTag) continue;
    readVarint(value);
    noteAddress(at, field, kind);
  }
}

function statusIn(start: usize, end: usize, before: u32): u32 {
  let status = before;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    if (tag === statusCodeTag) {
      status = <u32>readVarint(at);
      field = at;
    } else field = skip(tag, at);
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
function noteStart(ns: u64): void {
  if (ns >= nearFrom && ns < nearTo) {
    nearMin = min(nearMin, ns);
    nearMax = max(nearMax, ns);
  } else {
    farMin = min(farMin, ns);
    farMax = max(farMax, ns);
  }
}

@inline
function count(
  scope: Scope, nameStart: usize, nameEnd: usize, kind: u32, status: u32, isRoot: bool, startNs: u64, ns: u64,
): void {
  const bits = min(kind, 7) | (min(status, 3) << statusBit) | (<u32>isRoot << rootBit);
  let series: i32 = 0;
  if (scope.place >= 0) {
    const address = addressStart === addressEnd ? 0 : addressOf(scope.service);
    const label = (<u64>address << 32) | <u64>(<u32>scope.place * labelsPerDeployment + bits);
    const hash = hashOf(nameStart, nameEnd, label);
    const name = numberOf(nameStart, nameEnd, hash, label, seriesSize, seriesNames, seriesTexts, seriesSlots);
    if (name === seriesSize) {
      seriesSize += 1;
      const entry = changetype<Name>(seriesNames + <usize>name * nameEntryBytes);
      entry.wholeHash = entry.length > maxNameBytes ? <i32>hashOf(nameStart, nameEnd, 0) : 0;
    }
    series = name + 1;
  }
  if (!hasRows) countInSeries(series, ns);
  else {
    // Series that have no place in the table are "others" of their service, and have numbers below zero.
    const isOther = series === 0 && scope.place !== anyDeployment;
    countInRow(isOther ? -1 - (scope.service * labelsPerDeployment + <i32>bits) : series, startNs, ns, frameBit);
  }
}

/** The number of the called address + 1, or `otherAddress`. */
function addressOf(service: i32): u32 {
  const length = <i32>(addressEnd - addressStart);
  if (length > maxNameBytes) return overflowAddress;
  const known = addressesOf + <usize>service;
  // A full table only finds what it has.
  const size = load<u8>(known) === addressesMax ? namesMax : addressesSize;
  const hash = hashOf(addressStart, addressEnd, service);
  const number = numberOf(addressStart, addressEnd, hash, service, size, addressNames, addressTexts, addressSlots);
  if (number === none) return overflowAddress;
  if (number === addressesSize) {
    addressesSize += 1;
    store<u8>(known, load<u8>(known) + 1);
  }
  return number + 1;
}

@inline
function countInSeries(series: usize, ns: u64): void {
  const longest = longestNs + (series << 3);
  if (<f64>ns > load<f64>(longest)) store<f64>(longest, <f64>ns);
  store<u8>(frames + series, load<u8>(frames + series) | <u8>frameBit);
  // Bucket k has (2^(k-1), 2^k] ns, bucket 0 up to 1 ns.
  const bucket = ns <= 1 ? 0 : 64 - <usize>clz<u64>(ns - 1);
  const counter = counts + ((series * durationBuckets + bucket) << 2);
  store<u32>(counter, load<u32>(counter) + 1);
  store<u8>(firstBucket + series, <u8>min<i32>(load<u8>(firstBucket + series), <i32>bucket));
  store<u8>(endBucket + series, <u8>max<i32>(load<u8>(endBucket + series), <i32>bucket + 1));
}

const nsPerMs: u64 = 1_000_000;

// ---- One block

/**
 * Forgets the last block, and keeps the memory. Spans that start in [firstNear, lastNear] ms are near the block time. `withRows`:
 * the summary has format 2.
 */
export function begin(firstNear: f64, lastNear: f64, withRows: bool): void {
  hasRows = withRows;
  if (withRows) {
    beginRows();
    memory.fill(addressSlots, 0, 2 * nameSlots);
    memory.fill(addressesOf, 0, <usize>servicesRoom);
    addressesSize = 0;
  }
  memory.fill(longestNs, 0, 8 * <usize>(seriesSize + 1));
  memory.fill(frames, 0, <usize>(seriesSize + 1));
  memory.fill(counts, 0, 4 * <usize>(durationBuckets * (seriesSize + 1)));
  memory.fill(firstBucket, <u8>durationBuckets, <usize>(namesMax + 1));
  memory.fill(endBucket, 0, <usize>(namesMax + 1));
  memory.fill(seriesSlots, 0, 2 * nameSlots);
  beginAttributes();
  seriesSize = 0;
  scopesSize = 0;
  spans = 0;
  frameBit = 1;
  nearFrom = <u64>firstNear * nsPerMs;
  nearTo = (<u64>lastNear + 1) * nsPerMs;
  nearMin = u64.MAX_VALUE;
  nearMax = 0;
  farMin = u64.MAX_VALUE;
  farMax = 0;
}

let room: usize = 0;
let roomBytes: usize = 0;

/** Where to put that many bytes, for the next call. */
export function roomFor(bytes: usize): usize {
  if (bytes > roomBytes) {
    if (room !== 0) heap.free(room);
    roomBytes = max(<usize>65_536, bytes);
    // Eight more, so that a read of eight bytes that begins at the last byte stays inside.
    room = heap.alloc(roomBytes + 8);
  }
  return room;
}
