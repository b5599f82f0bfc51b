/** Reads the peer address of an encoded span: the target of a call, or the source of a message. */
import { rankAddress, canHavePeerAddress, isAddressKeyLength, isIpAddress } from './address-keys.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import { getSpanAttributes, peekKeyLength, type SpanFields, readStringAttribute } from './span-fields.ts';

const noBytes: Uint8Array = new Uint8Array(0);

/**
 * Returns the address as UTF-8 bytes, which are empty if the span has none. `fields` must have been read from `bytes`.
 */
export function readPeerAddress(bytes: Uint8Array, fields: SpanFields): Uint8Array {
  if (!canHavePeerAddress(fields.kind)) return noBytes;
  const { length, start, end } = getSpanAttributes(bytes, fields);
  let [bestAddress, bestRank]: [Uint8Array, number] = [noBytes, Infinity];
  for (let index = 0; index < length; index += 1) {
    const offset = start[index] as number;
    const keyLength = peekKeyLength(bytes, offset, end[index] as number);
    if (keyLength >= 0 && !isAddressKeyLength(keyLength)) continue;
    const { key, text } = readStringAttribute(bytes, offset, end[index] as number);
    const rank = rankAddress(fields.kind, decodeLatin1(key), decodeLatin1(text));
    // On a tie, the last attribute wins.
    if (rank !== null && rank <= bestRank) [bestAddress, bestRank] = [text, rank];
  }
  return bestAddress;
}

/**
 * Returns the address, to distinguish calls that share a generic span name such as `GET`. Returns '' if the name
 * already contains the address. Also returns '' for an IP address, because a service's IP addresses change.
 */
export const getDistinguishingAddress = (name: string, address: string): string =>
  isIpAddress(address) || name.includes(address) ? '' : address;
