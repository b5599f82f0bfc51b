/**
 * Nothing was found, perhaps because spans have the attribute by another name: OpenTelemetry has renamed many, and people,
 * dashboards and older services go on with the old ones.
 */
import { misspeltName } from '../../../src/common/nearest-name.ts';
import { reservedWords } from '../../search-box/query-syntax.ts';

/** Old and new names. */
const renamed = [
  ['http.status_code', 'http.response.status_code'],
  ['http.method', 'http.request.method'],
  ['http.url', 'url.full'],
  ['http.target', 'url.path'],
  ['http.scheme', 'url.scheme'],
  ['http.host', 'server.address'],
  ['http.user_agent', 'user_agent.original'],
  ['http.client_ip', 'client.address'],
  ['net.peer.name', 'server.address'],
  ['net.peer.port', 'server.port'],
  ['db.system', 'db.system.name'],
  ['db.statement', 'db.query.text'],
  ['db.operation', 'db.operation.name'],
  ['db.name', 'db.namespace'],
  ['db.sql.table', 'db.collection.name'],
  ['messaging.destination', 'messaging.destination.name'],
  ['deployment.environment', 'deployment.environment.name'],
] as const;

const keys = /(?<=^|[\s({-])[A-Za-z_][\w.-]*(?=!?=|[<>])/g;

/** The attributes that a query names. */
export const keysIn = (query: string): string[] => (query.match(keys) ?? []).filter((key) => !reservedWords.has(key));

export interface KeyMeant {
  readonly key: string;
  readonly meant: string;
  /** With the name that spans have. */
  readonly query: string;
}

/** `stored`: the names that spans have; null: nothing else was probably meant. */
export function keyMeant(query: string, stored: readonly string[]): KeyMeant | null {
  for (const key of keysIn(query)) {
    if (stored.includes(key)) continue;
    const names = renamed.flatMap(([old, now]) => (key === old ? [now] : key === now ? [old] : []));
    const meant = names.find((name) => stored.includes(name)) ?? misspeltName(key, stored);
    if (meant !== undefined) return { key, meant, query: query.replaceAll(keys, (one) => (one === key ? meant : one)) };
  }
  return null;
}

/**
 * Nothing was found, perhaps because `version=7.33.0` is about an attribute `version`. For the release of the service, people
 * must write `version:7.33.0`, because `=` had its meaning first. So it is with `to`.
 */
export function fieldMeant(query: string): string | null {
  const meant = query.replaceAll(/(^|[\s({-])(to|version)=(?=\S)/g, '$1$2:');
  return meant === query ? null : meant;
}
