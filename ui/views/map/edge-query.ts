/**
 * Builds the query for the traces along an edge, optionally only those that failed there. Either end can be a database
 * or broker.
 */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { formatQueryKey, formatQueryValue } from '../../search-box/query-syntax.ts';

const formatServiceCondition = (name: string): string => `service:${formatQueryValue(name)}`;
const formatSystemCondition = (keys: readonly string[], name: string): string =>
  keys.map((key) => `${formatQueryKey(key)}=${formatQueryValue(name)}`).join(' or ');

export function buildEdgeQuery(
  { from, to, query }: Pick<MapEdge, 'from' | 'to' | 'query'>,
  getKind: (name: string) => MapNode['kind'],
  isFailedOnly = false,
): string {
  const errorSuffix = isFailedOnly ? ' error' : '';
  if (query !== undefined) return query + errorSuffix;
  if (getKind(to) === 'database')
    return `${formatServiceCondition(from)} kind:client (${formatSystemCondition(['db.system.name', 'db.system'], to)})${errorSuffix}`;
  if (getKind(to) === 'messaging')
    return `${formatServiceCondition(from)} kind:producer ${formatSystemCondition(['messaging.system'], to)}${errorSuffix}`;
  if (getKind(from) === 'messaging')
    return `${formatServiceCondition(to)} kind:consumer ${formatSystemCondition(['messaging.system'], from)}${errorSuffix}`;
  return `{${formatServiceCondition(from)}} {${formatServiceCondition(to)}${errorSuffix}}`;
}
