/**
 * Reads the *peer* of a span: the host, database or queue at its other end, as the service map names it. Unlike the
 * address of peer-address.ts, which rollups store, a peer includes the port, and both ends of a queue have the same one.
 */
import { canHavePeerAddress, primaryAddressKeys } from './address-keys.ts';
import { spanKind } from './constants.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import { fallbackAddressKeys, findPeerAddress, isUrlKey } from './peer-address.ts';
import { getSpanAttributes, peekKeyLength, readScalarAttribute, type SpanFields } from './span-fields.ts';

export type PeerKind = 'host' | 'ip' | 'database' | 'to-queue' | 'from-queue';

export interface SpanPeer {
  readonly kind: PeerKind;
  /** `host`, `host:port` or the name of a queue. Otherwise the name of the system. Never empty. */
  readonly name: string;
  /** The database or messaging system, such as `postgresql`. */
  readonly system: string | null;
}

export const isQueue = (kind: PeerKind | undefined): boolean => kind === 'to-queue' || kind === 'from-queue';

export const removePort = (address: string): string => address.replace(/(?<=.):\d+$/, '');

/** Matches the names of the peers of kind `ip`. It is also valid in a query. */
export const ipPeerPattern = /^(\[|[\d.]+(:\d+)?$)/;

// Each list has the current name before the deprecated ones.
const databaseSystemKeys = ['db.system.name', 'db.system'];
const messagingSystemKeys = ['messaging.system.name', 'messaging.system'];
export const queueKeys = ['messaging.destination.name', 'messaging.destination'];
const operationKeys = ['messaging.operation.type', 'messaging.operation', 'messaging.operation.name'];
const temporaryKeys = [
  'messaging.destination.temporary',
  'messaging.destination.anonymous',
  'messaging.temp_destination',
];
const portKeys = ['server.port', 'net.peer.port'];
const socketPortKey = 'network.peer.port';
/** These name a service instead of a host, so the port adds nothing. */
const logicalNameKeys = ['server.service.name', 'service.peer.name', 'peer.service'];

/** The attributes that decide the peer of a span that has a primary address. */
export const primaryPeerKeys: readonly string[] = [
  ...new Set([
    ...primaryAddressKeys,
    ...databaseSystemKeys,
    ...messagingSystemKeys,
    ...queueKeys,
    ...operationKeys,
    ...temporaryKeys,
    ...portKeys,
  ]),
];
export const peerKeys: readonly string[] = [...new Set([...primaryPeerKeys, ...fallbackAddressKeys, socketPortKey])];
const keySet: ReadonlySet<string> = new Set(peerKeys);
const keyLengths: ReadonlySet<number> = new Set(peerKeys.map((key) => key.length));

const maxNameLength = 256;
const temporaryQueueName = '(temporary)';
/** The names that RabbitMQ, Spring AMQP, ActiveMQ and NATS generate for replies. */
const temporaryQueuePattern = /^(amq\.gen-|amq\.rabbitmq\.reply-to|spring\.gen-|temp-(queue|topic):|_INBOX\.)/;
const urlPortPattern = /^([a-zA-Z\d+.-]+):\/\/(?:[^/?#]*@)?(?:\[[^\]/?#]*\]|[^:/?#]*)(?::(\d+))?/;
const defaultPorts: ReadonlyMap<string, string> = new Map(
  Object.entries({ http: '80', https: '443', ws: '80', wss: '443' }),
);

type Attributes = ReadonlyMap<string, string>;

const findValue = (attributes: Attributes, keys: readonly string[]): string | null =>
  keys.map((key) => attributes.get(key)).find((value) => value !== undefined) ?? null;

/** Returns null if the span records no peer. `fields` must have been read from `bytes`. */
export function readSpanPeer(bytes: Uint8Array, fields: SpanFields): SpanPeer | null {
  if (!canHavePeerAddress(fields.kind)) return null;
  const attributes = readPeerAttributes(bytes, fields);
  const broker = findValue(attributes, messagingSystemKeys);
  const queue = findValue(attributes, queueKeys);
  if (fields.kind !== spanKind.client || (broker ?? queue) !== null) {
    const direction = findDirection(fields.kind, attributes);
    const isTemporary =
      temporaryKeys.some((key) => attributes.get(key) === 'true') || temporaryQueuePattern.test(queue ?? '');
    const name = isTemporary ? temporaryQueueName : (queue ?? broker ?? findEndpoint(fields.kind, attributes));
    return direction === null || name === null ? null : { kind: direction, name: truncate(name), system: broker };
  }
  const system = findValue(attributes, databaseSystemKeys);
  const endpoint = findEndpoint(fields.kind, attributes) ?? system;
  if (endpoint === null) return null;
  const name = truncate(endpoint);
  return { kind: system === null ? (ipPeerPattern.test(name) ? 'ip' : 'host') : 'database', name, system };
}

const truncate = (text: string): string =>
  text.length > maxNameLength ? text.slice(0, maxNameLength).toWellFormed() : text;

/** The last value of each key that is not empty wins. */
function readPeerAttributes(bytes: Uint8Array, fields: SpanFields): Attributes {
  const attributes = new Map<string, string>();
  const { length, start, end } = getSpanAttributes(bytes, fields);
  for (let index = 0; index < length; index += 1) {
    const keyLength = peekKeyLength(bytes, start[index] as number, end[index] as number);
    if (keyLength >= 0 && !keyLengths.has(keyLength)) continue;
    const attribute = readScalarAttribute(bytes, start[index] as number, end[index] as number);
    const key = decodeLatin1(attribute.key);
    const text = keySet.has(key) ? attribute.readText() : '';
    if (text !== '') attributes.set(key, isUrlKey(key) ? text : truncate(text));
  }
  return attributes;
}

/** Returns null for the acknowledgment of a message, which another span has already received. */
function findDirection(kind: number, attributes: Attributes): 'to-queue' | 'from-queue' | null {
  if (kind !== spanKind.client) return kind === spanKind.producer ? 'to-queue' : 'from-queue';
  const operation = findValue(attributes, operationKeys) ?? '';
  if (/^(settle|n?ack|commit)/i.test(operation)) return null;
  return /^(receive|process|poll|consume|deliver)/i.test(operation) ? 'from-queue' : 'to-queue';
}

/** Returns the address, with its port if the span records one. */
function findEndpoint(kind: number, attributes: Attributes): string | null {
  const address = findPeerAddress(kind, attributes);
  if (address === null) return null;
  const { key, value } = address;
  const host = /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(value) ? `[${value}]` : value;
  if (logicalNameKeys.includes(key) || /:\d+$/.test(host)) return host;
  let port = findValue(attributes, key === 'network.peer.address' ? [socketPortKey, ...portKeys] : portKeys);
  if (isUrlKey(key)) {
    const [, scheme = '', urlPort] = urlPortPattern.exec(attributes.get(key) ?? '') ?? [];
    port = urlPort ?? port ?? defaultPorts.get(scheme.toLowerCase()) ?? null;
  }
  return port !== null && /^[1-9]\d{0,4}$/.test(port) ? `${host}:${port}` : host;
}
