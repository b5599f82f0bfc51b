/**
 * Builds the query for the traces along an edge, optionally only those that failed there. Either end can be a database
 * or broker.
 */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { formatQueryKey, formatQueryValue } from '../../search-box/query-syntax.ts';

const serviceCondition = (name: string): string => `service:${formatQueryValue(name)}`;
const systemCondition = (keys: readonly string[], name: string): string =>
  keys.map((key) => `${formatQueryKey(key)}=${formatQueryValue(name)}`).join(' or ');

export function buildEdgeQuery(
  { from, to, query }: Pick<MapEdge, 'from' | 'to' | 'query'>,
  getKind: (name: string) => MapNode['kind'],
  isFailed = false,
): string {
  const errorSuffix = isFailed ? ' error' : '';
  if (query !== undefined) return query + errorSuffix;
  if (getKind(to) === 'database')
    return `${serviceCondition(from)} kind:client (${systemCondition(['db.system.name', 'db.system'], to)})${errorSuffix}`;
  if (getKind(to) === 'messaging')
    return `${serviceCondition(from)} kind:producer ${systemCondition(['messaging.system'], to)}${errorSuffix}`;
  if (getKind(from) === 'messaging')
    return `${serviceCondition(to)} kind:consumer ${systemCondition(['messaging.system'], from)}${errorSuffix}`;
  return `{${serviceCondition(from)}} {${serviceCondition(to)}${errorSuffix}}`;
}
