/** Reads the peer address of an encoded span: the target of a call, or the source of a message. */
import { canHavePeerAddress, isIpAddress, primaryAddressKeys, rankAddress } from './address-keys.ts';
import { spanKind } from './constants.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import { getSpanAttributes, peekKeyLength, type SpanFields, readStringAttribute } from './span-fields.ts';

const noBytes: Uint8Array = new Uint8Array(0);
const oldDestinationKey = 'messaging.destination';
const urlKeys: readonly string[] = ['url.full', 'http.url'];

/** In order of preference. They apply only to spans that have no primary address, and not in summary format 2. */
export const fallbackAddressKeys: readonly string[] = [oldDestinationKey, ...urlKeys, 'network.peer.address'];

export const addressKeys: readonly string[] = [...primaryAddressKeys, ...fallbackAddressKeys];
const keyLengths: ReadonlySet<number> = new Set(addressKeys.map((key) => key.length));

export const isUrlKey = (key: string): boolean => urlKeys.includes(key);

/** The host follows the last `@` of the authority. An IPv6 address is in brackets. */
const urlHostPattern = /^[a-zA-Z\d+.-]+:\/\/(?:[^/?#]*@)?(?:\[([^\]/?#]*)|([^:/?#]*))/;

interface RankedAddress {
  /** 0 is best. */
  readonly rank: number;
  /** The address is value[start, end). */
  readonly start: number;
  readonly end: number;
}

/** Locates the address in an attribute's value. Returns null if it has none for this span kind. */
function locateAddress(kind: number, key: string, value: string): RankedAddress | null {
  const primaryRank = rankAddress(kind, key, value);
  if (primaryRank !== null) return { rank: primaryRank, start: 0, end: value.length };
  const position = fallbackAddressKeys.indexOf(key);
  if (position < 0 || value === '' || (kind === spanKind.consumer && key !== oldDestinationKey)) return null;
  const rank = primaryAddressKeys.length + 1 + position;
  if (!isUrlKey(key)) return { rank, start: 0, end: value.length };
  const [match = '', ipv6Host, host = ipv6Host ?? ''] = urlHostPattern.exec(value) ?? [];
  return host === '' ? null : { rank, start: match.length - host.length, end: match.length };
}

/** Returns the best address among the attributes of a decoded span, with its key. On a tie, the last one wins. */
export function findPeerAddress(
  kind: number,
  attributes: Iterable<readonly [key: string, value: unknown]>,
): { readonly key: string; readonly value: string } | null {
  if (!canHavePeerAddress(kind)) return null;
  let best = null;
  let bestRank = Infinity;
  for (const [key, value] of attributes) {
    if (typeof value !== 'string') continue;
    const address = locateAddress(kind, key, value);
    if (address === null || address.rank > bestRank) continue;
    best = { key, value: value.slice(address.start, address.end) };
    bestRank = address.rank;
  }
  return best;
}

/**
 * Returns the address as UTF-8 bytes, which are empty if the span has none. `fields` must have been read from `bytes`.
 * With `primary`, ignores the `fallbackAddressKeys`.
 */
export function readPeerAddress(bytes: Uint8Array, fields: SpanFields, keys: 'all' | 'primary' = 'all'): Uint8Array {
  if (!canHavePeerAddress(fields.kind)) return noBytes;
  const { length, start, end } = getSpanAttributes(bytes, fields);
  let [bestAddress, bestRank]: [Uint8Array, number] = [noBytes, keys === 'all' ? Infinity : primaryAddressKeys.length];
  for (let index = 0; index < length; index += 1) {
    const offset = start[index] as number;
    const keyLength = peekKeyLength(bytes, offset, end[index] as number);
    if (keyLength >= 0 && !keyLengths.has(keyLength)) continue;
    const { key, text } = readStringAttribute(bytes, offset, end[index] as number);
    const address = locateAddress(fields.kind, decodeLatin1(key), decodeLatin1(text));
    // On a tie, the last attribute wins.
    if (address === null || address.rank > bestRank) continue;
    bestAddress = text.subarray(address.start, address.end);
    bestRank = address.rank;
  }
  return bestAddress;
}

/**
 * Returns the address, to distinguish calls that share a generic span name such as `GET`. Returns '' if the name
 * already contains the address. Also returns '' for an IP address, because a service's IP addresses change.
 */
export const getDistinguishingAddress = (name: string, address: string): string =>
  isIpAddress(address) || name.includes(address) ? '' : address;
