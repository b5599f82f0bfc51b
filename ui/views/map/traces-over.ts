/** The search for traces that went from one service to another, or to a database or broker; or only for those that failed there. */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import { formatQueryKey, formatQueryValue } from '../../search-box/query-syntax.ts';

const service = (name: string): string => `service:${formatQueryValue(name)}`;
const system = (keys: readonly string[], name: string): string =>
  keys.map((key) => `${formatQueryKey(key)}=${formatQueryValue(name)}`).join(' or ');

export function queryOver(
  { from, to, query }: Pick<MapEdge, 'from' | 'to' | 'query'>,
  kindOf: (name: string) => MapNode['kind'],
  isFailed = false,
): string {
  const failed = isFailed ? ' error' : '';
  if (query !== undefined) return query + failed;
  if (kindOf(to) === 'database')
    return `${service(from)} kind:client (${system(['db.system.name', 'db.system'], to)})${failed}`;
  if (kindOf(to) === 'messaging') return `${service(from)} kind:producer ${system(['messaging.system'], to)}${failed}`;
  if (kindOf(from) === 'messaging')
    return `${service(to)} kind:consumer ${system(['messaging.system'], from)}${failed}`;
  return `{${service(from)}} {${service(to)}${failed}}`;
}
