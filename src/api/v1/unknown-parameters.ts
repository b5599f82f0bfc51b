/**
 * Checks the query parameters of the read routes in /api/v1. A report rejects any unknown parameter, because its figures
 * would look like the answer. Other routes ignore one and list it in a response header, unless it is clearly meant as a
 * real parameter. For example, ignoring `?query=error` would return every trace, and the client would conclude that all
 * of them had failed. Deletions and holds reject any unknown parameter too.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { findTypoCorrection } from '../../common/nearest-name.ts';

/** Parameters without effect that some clients add to every request, such as the cache buster `_=1798552320`. */
const ignoredPattern = /^(_.*|lastEventId|(access_?)?token)$/i;

/** The names that other tools use for each parameter. */
const aliases: Readonly<Record<string, readonly string[]>> = {
  q: ['query', 'search', 'filter', 'querystring', 'traceql', 'where', 'text'],
  text: ['q', 'query', 'search', 'prefix'],
  from: ['start', 'since', 'begin', 'starttime', 'startts', 'fromtime', 'mintime', 'timefrom'],
  to: ['end', 'until', 'endtime', 'endts', 'totime', 'maxtime', 'timeto', 'before'],
  limit: ['size', 'count', 'n', 'max', 'pagesize', 'perpage', 'limits', 'maxresults', 'top'],
  after: ['next', 'cursor', 'page', 'offset', 'pagetoken', 'searchafter'],
  over: ['minduration', 'longerthan', 'mindur'],
  upTo: ['maxduration', 'shorterthan', 'maxdur'],
  step: ['interval', 'resolution', 'bucket'],
  by: ['key', 'groupby', 'group', 'attribute', 'field'],
  measure: ['metric', 'metrics', 'agg', 'aggregate'],
  sort: ['sortby', 'orderby'],
  timeout: ['wait'],
  column: ['columns', 'fields', 'select'],
  timeZone: ['tz', 'zone'],
  range: ['period'],
};
/** Parameters of other tools that correspond to a condition in `q`. */
const queryEquivalents: Readonly<Record<string, string>> = {
  service: 'service:',
  servicename: 'service:',
  operation: 'operation:',
  operationname: 'operation:',
  name: 'operation:',
  spanname: 'operation:',
  status: 'status:',
  kind: 'kind:',
  spankind: 'kind:',
  last: 'last:',
  lookback: 'last:',
  error: 'error',
  errors: 'error',
  traceid: 'trace:',
};

/** Parameters that would change the time range, on a route that lacks them. */
const calendarNames = new Set(['timezone', 'tz', 'zone', 'range', 'period']);

const normalizeName = (name: string): string => name.toLowerCase().replaceAll(/[^a-z\d]/g, '');

/** Shorter names are within one typo of too many parameters: for example, the cache buster `t` resembles `to`. */
const minTypoCheckLength = 3;
const maxListedNames = 16;

/** Adds the parameter check to all routes that are registered afterward. */
export function checkQueryParameters(server: FastifyInstance): void {
  server.addHook('preHandler', async ({ query, routeOptions }, reply) => {
    const route = routeOptions.config.declaration;
    if (route?.method !== 'GET' || route.skipsParameterCheck === true) return;
    const knownNames = Object.keys(route.query ?? {});
    const unknownNames = Object.keys(query as object)
      .filter((name) => !knownNames.includes(name) && !ignoredPattern.test(name))
      .map((name) => name.slice(0, 64).toWellFormed());
    for (const name of unknownNames) {
      const correction =
        suggestCorrection(normalizeName(name), knownNames) ??
        (route.isReport === true ? `use only ${knownNames.join(', ')}` : null);
      if (correction !== null)
        throw badRequest(`unknown parameter ${JSON.stringify(name)} for ${route.path}: ${correction}`);
    }
    if (unknownNames.length > 0)
      void reply.header(
        'quorate-ignored-parameters',
        unknownNames.slice(0, maxListedNames).map(encodeURIComponent).join(', '),
      );
  });
}

/**
 * Rejects the unknown parameters of deletions and holds, because `?to=` or `?tenant=` would be meant to restrict them.
 * Applies to the routes that are registered afterward.
 */
export function checkDeletionAndHoldParameters(server: FastifyInstance): void {
  server.addHook('preHandler', async ({ query, routeOptions }) => {
    const route = routeOptions.config.declaration;
    if (route?.tenantScope !== 'one' || route.method === 'GET') return;
    const name = Object.keys(query as object).find(
      (candidate) => !Object.hasOwn(route.query ?? {}, candidate) && !ignoredPattern.test(candidate),
    );
    if (name !== undefined)
      throw badRequest(
        `unknown parameter ${JSON.stringify(name.slice(0, 64))} for ${route.path}: select the traces in the body, and the tenant with X-Scope-OrgID`,
      );
  });
}

/** Returns null if the name resembles none of the route's parameters. */
function suggestCorrection(normalizedName: string, knownNames: readonly string[]): string | null {
  const intendedName =
    knownNames.find((name) => normalizeName(name) === normalizedName) ??
    knownNames.find((name) => aliases[name]?.includes(normalizedName) === true);
  if (intendedName !== undefined) return `did you mean "${intendedName}"?`;
  if (knownNames.includes('from') && calendarNames.has(normalizedName))
    return 'use "from" and "to" with an offset, as in 2026-07-01T00:00%2B02:00';
  const condition =
    knownNames.includes('q') && Object.hasOwn(queryEquivalents, normalizedName)
      ? queryEquivalents[normalizedName]
      : undefined;
  if (condition !== undefined)
    return `put the condition in the query, as in q=${condition}${condition.endsWith(':') ? '...' : ''}`;
  const closestName =
    normalizedName.length < minTypoCheckLength
      ? undefined
      : findTypoCorrection(normalizedName, knownNames.map(normalizeName));
  return closestName === undefined
    ? null
    : `did you mean "${knownNames.find((name) => normalizeName(name) === closestName)}"? Valid parameters: ${knownNames.join(', ')}`;
}
