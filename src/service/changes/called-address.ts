/** What a call went to. */
import { isAt } from '../../query/filter/text-check.ts';
import type { Attribute } from './watched-span.ts';

/** What names the other side of a call, the best first. An IP address in `server.address` is the last choice. */
const addressKeys = [
  'server.service.name',
  'service.peer.name',
  'peer.service',
  'server.address',
  'messaging.destination.name',
  'rpc.service',
  'net.peer.name',
  'http.host',
];
const keyBytes = addressKeys.map((key) => Buffer.from(key));
const ipAddress = /^[\d.]+$|:.*:/;

/** Whether the short KeyValue message at `start` may name the other side. */
export function isAddress(bytes: Uint8Array, start: number): boolean {
  const length = bytes[start + 1];
  return keyBytes.some((key) => key.length === length && isAt(key, bytes, start + 2));
}

export function addressIn(attributes: ReadonlyMap<string, string>): Attribute | null {
  let last: Attribute | null = null;
  for (const key of addressKeys) {
    const value = attributes.get(key);
    if (value === undefined || value === '') continue;
    if (key !== 'server.address' || !ipAddress.test(value)) return { key, value };
    last = { key, value };
  }
  return last;
}
