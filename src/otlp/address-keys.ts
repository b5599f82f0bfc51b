/**
 * Selects the attribute that names the peer of a span: the target of a call, or the source of a message. Rollups apply
 * the same rule (store/blocks/wasm/string-labels.ts). The web UI imports this file, so it must not use Node.js modules.
 */
import { spanKind } from './constants.ts';

const destinationKey = 'messaging.destination.name';
const serverAddressKey = 'server.address';

/** In order of preference, and before the fallbacks of peer-address.ts. An IP address in `server.address` ranks below all of them. */
export const primaryAddressKeys = [
  'server.service.name',
  'service.peer.name',
  'peer.service',
  serverAddressKey,
  destinationKey,
  'rpc.service',
  'net.peer.name',
  'http.host',
] as const;
const rankByKey: ReadonlyMap<string, number> = new Map(primaryAddressKeys.map((key, rank) => [key, rank]));
const keyLengths: ReadonlySet<number> = new Set(primaryAddressKeys.map((key) => key.length));

/** Whether spans of this kind can have a peer address. */
export const canHavePeerAddress = (kind: number): boolean => kind >= spanKind.client && kind <= spanKind.consumer;

/** A cheap prefilter: the key length rules out nearly all other attributes. */
export const isAddressKeyLength = (length: number): boolean => keyLengths.has(length);

/**
 * Returns the rank of the attribute as a peer address, where 0 is best. Null if it is not an address for this span
 * kind.
 */
export function rankAddress(kind: number, key: string, value: string): number | null {
  const rank = rankByKey.get(key) ?? null;
  if (rank === null || value === '' || (kind === spanKind.consumer && key !== destinationKey)) return null;
  return key === serverAddressKey && isIpAddress(value) ? primaryAddressKeys.length : rank;
}

/** An IPv6 address has at least two colons, and an IPv4 address has no letters. Neither is true of a host name. */
export const isIpAddress = (value: string): boolean => value.split(':').length > 2 || /^[\d.:]*$/.test(value);
