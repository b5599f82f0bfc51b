/**
 * Extracts the string labels of a series: the service name and version from a resource, and the called address from a
 * span.
 */
import { envelopeTag, keyTag, resourceAttributesTag, textTag, valueTag } from '../../../otlp/span-tags';
import { cursor, isEqual, readVarint, skipValue } from './bytes';

/** Fields 1 to 7 of AnyValue form its oneof. */
const lastValueField: u32 = 7;

// The outputs of `readAttribute`. A value that is not a string is treated as empty.
let keyStart: usize = 0;
let keyEnd: usize = 0;
let stringStart: usize = 0;
let stringEnd: usize = 0;

/** Reads the KeyValue in [start, end). Its fields can be in any order, and the last occurrence of a field wins. */
function readAttribute(start: usize, end: usize): void {
  keyStart = keyEnd = stringStart = stringEnd = start;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag !== keyTag && tag !== valueTag) continue;
    readVarint(value);
    if (tag === valueTag) readStringValue(cursor, field);
    else {
      keyStart = cursor;
      keyEnd = field;
    }
  }
}

/** Reads the AnyValue in [start, end). */
function readStringValue(start: usize, end: usize): void {
  stringStart = stringEnd = start;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag >>> 3 > lastValueField) continue;
    stringStart = stringEnd = field;
    if (tag !== textTag) continue;
    readVarint(value);
    stringStart = cursor;
  }
}

/**
 * Returns the key length of the KeyValue in [start, end) if it is one short key followed by one short value, as nearly
 * all are. Returns -1 for any other encoding, in which a second key may replace the first.
 */
@inline
function peekKeyLength(start: usize, end: usize): i32 {
  const length = <i32>load<u8>(start + 1);
  const value = start + 2 + length;
  if (load<u8>(start) !== keyTag || length >= 0x80 || value >= end || load<u8>(value) !== valueTag) return -1;
  const valueLength = <i32>load<u8>(value + 1);
  return valueLength < 0x80 && value + 2 + valueLength === end ? length : -1;
}

// ---- Resources

const serviceKey: usize = memory.data(16);
const versionKey: usize = memory.data(16);
const serviceKeyLength = writeAscii('service.name', serviceKey);
const versionKeyLength = writeAscii('service.version', versionKey);

/** Writes an ASCII string and returns its length. */
function writeAscii(value: string, to: usize): i32 {
  for (let i = 0; i < value.length; i += 1) store<u8>(to + i, value.charCodeAt(i));
  return value.length;
}

// The outputs of `readResource`.
export let serviceStart: usize = 0;
export let serviceEnd: usize = 0;
export let versionStart: usize = 0;
export let versionEnd: usize = 0;

/**
 * Finds `service.name` and `service.version` in the resource in [start, end). A range is empty if the attribute is
 * missing or not a string.
 */
export function readResource(start: usize, end: usize): void {
  serviceStart = serviceEnd = versionStart = versionEnd = start;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    let attribute = cursor;
    field = skipValue(tag, attribute);
    if (tag !== envelopeTag) continue;
    readVarint(attribute);
    attribute = cursor;
    while (attribute < field) {
      const tag = <u32>readVarint(attribute);
      const value = cursor;
      attribute = skipValue(tag, value);
      if (tag !== resourceAttributesTag) continue;
      readVarint(value);
      matchResourceAttribute(cursor, attribute);
    }
  }
}

@inline
function matchResourceAttribute(start: usize, end: usize): void {
  const keyLength = peekKeyLength(start, end);
  if (keyLength >= 0 && keyLength !== serviceKeyLength && keyLength !== versionKeyLength) return;
  readAttribute(start, end);
  const length = <i32>(keyEnd - keyStart);
  if (length === serviceKeyLength && isEqual(serviceKey, keyStart, length)) {
    serviceStart = stringStart;
    serviceEnd = stringEnd;
  } else if (length === versionKeyLength && isEqual(versionKey, keyStart, length)) {
    versionStart = stringStart;
    versionEnd = stringEnd;
  }
}

// ---- Called addresses

const producerKind: u32 = 4;
const consumerKind: u32 = 5;
const clientKind: u32 = 3;

/** The attribute keys that hold addresses, indexed by rank; higher is better. */
const addressKeys: usize = memory.data(16 * 32);
/** The best rank of the keys of each length, or 0 if no key has that length. */
const ranks: usize = memory.data(256);
/** Per rank: the next lower rank whose key has the same length, or 0. */
const nextRanks: usize = memory.data(16);

/** Keys must be added in ascending order of rank. */
function addKey(key: string, rank: u8): u8 {
  writeAscii(key, addressKeys + (<usize>rank << 5));
  store<u8>(nextRanks + rank, load<u8>(ranks + key.length));
  store<u8>(ranks + key.length, rank);
  return rank;
}

addKey('network.peer.address', 1);
const oldUrlRank = addKey('http.url', 2);
const urlRank = addKey('url.full', 3);
const oldDestinationRank = addKey('messaging.destination', 4);
/** The rank of `server.address` if its value is an IP address. The keys below it are fallbacks. */
const ipAddressRank: u8 = 5;
addKey('http.host', 6);
addKey('net.peer.name', 7);
addKey('rpc.service', 8);
const destinationRank = addKey('messaging.destination.name', 9);
const serverAddressRank = addKey('server.address', 10);
addKey('peer.service', 11);
addKey('service.peer.name', 12);
addKey('server.service.name', 13);

/** The lowest rank that counts in the current summary format. */
let minAddressRank: u8 = 1;

export function useFallbackAddresses(isEnabled: bool): void {
  minAddressRank = isEnabled ? 1 : ipAddressRank;
}

/** The rank that an attribute needs to become the address. It is never 0. */
let addressRank: u8 = 1;
/** The best address found since `resetAddress`. The range is empty if there is none. */
export let addressStart: usize = 0;
export let addressEnd: usize = 0;

@inline
export function resetAddress(): void {
  addressRank = minAddressRank;
  addressStart = addressEnd = 0;
}

@inline
export function canHaveAddress(kind: u32): bool {
  return kind >= clientKind && kind <= consumerKind;
}

/** Uses the attribute in [start, end) as the span's address if it ranks at least as high as the current one. */
@inline
export function matchAddressAttribute(start: usize, end: usize, kind: u32): void {
  const keyLength = peekKeyLength(start, end);
  if (keyLength >= 0 && load<u8>(ranks + keyLength) < addressRank) return;
  readAddress(start, end, kind);
}

function readAddress(start: usize, end: usize, kind: u32): void {
  readAttribute(start, end);
  const length = keyEnd - keyStart;
  if (length >= 32 || stringStart === stringEnd) return;
  let rank = load<u8>(ranks + length);
  while (rank !== 0 && !isEqual(addressKeys + (<usize>rank << 5), keyStart, <i32>length))
    rank = load<u8>(nextRanks + rank);
  if (kind > producerKind && rank !== destinationRank && rank !== oldDestinationRank) return;
  if (rank === serverAddressRank && isIp(stringStart, stringEnd)) rank = ipAddressRank;
  if (rank < addressRank) return;
  if ((rank === urlRank || rank === oldUrlRank) && !narrowToHost()) return;
  addressRank = rank;
  addressStart = stringStart;
  addressEnd = stringEnd;
}

/** Narrows the string of `readAttribute` from a URL to its host. Returns false if it has none. */
function narrowToHost(): bool {
  let start = stringStart;
  while (start < stringEnd && isSchemeByte(load<u8>(start))) start += 1;
  if (start === stringStart || start + 3 > stringEnd) return false;
  // ://
  if (load<u8>(start) !== 0x3a || load<u16>(start + 1) !== 0x2f2f) return false;
  start += 3;
  let authorityEnd = start;
  for (; authorityEnd < stringEnd; authorityEnd += 1) {
    const byte = load<u8>(authorityEnd);
    // The authority ends at / ? or #, and the credentials at @.
    if (byte === 0x2f || byte === 0x3f || byte === 0x23) break;
    if (byte === 0x40) start = authorityEnd + 1;
  }
  // The host is in brackets, or ends at a colon.
  const hasBracket = start < authorityEnd && load<u8>(start) === 0x5b;
  const terminator: u8 = hasBracket ? 0x5d : 0x3a;
  stringStart = stringEnd = hasBracket ? start + 1 : start;
  while (stringEnd < authorityEnd && load<u8>(stringEnd) !== terminator) stringEnd += 1;
  return stringStart < stringEnd;
}

/** Letters, digits and + - . */
@inline
function isSchemeByte(byte: u8): bool {
  const lowercase = byte | 0x20;
  if ((lowercase >= 0x61 && lowercase <= 0x7a) || (byte >= 0x30 && byte <= 0x39)) return true;
  return byte === 0x2b || byte === 0x2d || byte === 0x2e;
}

/**
 * An IPv6 address has at least two colons, and an IPv4 address has only digits and dots. Neither is true of a host
 * name.
 */
function isIp(start: usize, end: usize): bool {
  let colons = 0;
  let nonIpv4Chars = 0;
  for (let address = start; address < end; address += 1) {
    const byte = load<u8>(address);
    if (byte === 0x3a) colons += 1;
    else if (byte !== 0x2e && (byte < 0x30 || byte > 0x39)) nonIpv4Chars += 1;
  }
  return colons > 1 || nonIpv4Chars === 0;
}
