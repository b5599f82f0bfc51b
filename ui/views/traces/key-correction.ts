/**
 * Suggests corrections for a query without results. OpenTelemetry has renamed many attributes, and users, dashboards
 * and older services still use the old keys.
 */
import { findTypoCorrection } from '../../../src/common/nearest-name.ts';
import { reservedWords } from '../../search-box/query-syntax.ts';

/** Pairs of old and new keys. */
const renamedKeys = [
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

const keyPattern = /(?<=^|[\s({-])[A-Za-z_][\w.-]*(?=!?=|[<>])/g;

export const extractAttributeKeys = (query: string): string[] =>
  (query.match(keyPattern) ?? []).filter((key) => !reservedWords.has(key));

export interface KeyCorrection {
  readonly key: string;
  readonly suggestion: string;
  /** The query with the corrected key. */
  readonly query: string;
}

/** Returns a correction for the first key that is not in `storedKeys` and has a likely replacement, or null. */
export function correctAttributeKey(query: string, storedKeys: readonly string[]): KeyCorrection | null {
  for (const key of extractAttributeKeys(query)) {
    if (storedKeys.includes(key)) continue;
    const aliases = renamedKeys.flatMap(([oldKey, newKey]) =>
      key === oldKey ? [newKey] : key === newKey ? [oldKey] : [],
    );
    const suggestion = aliases.find((name) => storedKeys.includes(name)) ?? findTypoCorrection(key, storedKeys);
    if (suggestion !== undefined)
      return { key, suggestion, query: query.replaceAll(keyPattern, (match) => (match === key ? suggestion : match)) };
  }
  return null;
}

/**
 * Suggests `version:7.33.0` for `version=7.33.0`, and likewise for `to`. For backward compatibility, `=` refers to an
 * attribute of that name rather than the built-in field. Returns null if the query has neither.
 */
export function correctFieldOperator(query: string): string | null {
  const suggestion = query.replaceAll(/(^|[\s({-])(to|version)=(?=\S)/g, '$1$2:');
  return suggestion === query ? null : suggestion;
}
