/**
 * Checks the query parameters of the read routes in /api/v1. An unknown parameter is ignored and listed in a response
 * header, unless it is clearly meant as a real one: ignoring `?query=error` would return every trace as if all had failed.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { findTypoCorrection } from '../../common/nearest-name.ts';

/** Some clients send these everywhere, and none of them says what is asked for. `_=1798552320` keeps caches from answering. */
const ignored = /^(_.*|lastEventId|(access_?)?token)$/i;

/** What other tools call a parameter. */
const otherNames: Readonly<Record<string, readonly string[]>> = {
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
  timeout: ['wait'],
};
/** What belongs into the query. */
const conditions: Readonly<Record<string, string>> = {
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

const plain = (name: string): string => name.toLowerCase().replaceAll(/[^a-z\d]/g, '');

/** Shorter names are within one typo of too many others, such as the cache buster `t` of `to`. */
const misspelledLengthMin = 3;
const listedNamesMax = 16;

/** Applies to all routes that are registered afterwards. */
export function checkQueryParameters(server: FastifyInstance): void {
  server.addHook('preHandler', async ({ query, routeOptions }, reply) => {
    const route = routeOptions.config.declaration;
    if (route?.method !== 'GET' || route.skipsParameterCheck === true) return;
    const names = Object.keys(route.query ?? {});
    const unknown = Object.keys(query as object)
      .filter((name) => !names.includes(name) && !ignored.test(name))
      .map((name) => name.slice(0, 64).toWellFormed());
    for (const name of unknown) {
      const correction = suggestCorrection(plain(name), names);
      if (correction !== null)
        throw badRequest(`${route.path} has no parameter ${JSON.stringify(name)}: ${correction}`);
    }
    if (unknown.length > 0)
      void reply.header(
        'quorate-ignored-parameters',
        unknown.slice(0, listedNamesMax).map(encodeURIComponent).join(', '),
      );
  });
}

/** Returns null if `word` resembles none of the route's parameters. */
function suggestCorrection(word: string, names: readonly string[]): string | null {
  const meant =
    names.find((one) => plain(one) === word) ?? names.find((one) => otherNames[one]?.includes(word) === true);
  if (meant !== undefined) return `write ${meant}`;
  const condition = names.includes('q') && Object.hasOwn(conditions, word) ? conditions[word] : undefined;
  if (condition !== undefined)
    return `write it into the query, as in q=${condition}${condition.endsWith(':') ? '...' : ''}`;
  const near = word.length < misspelledLengthMin ? undefined : findTypoCorrection(word, names.map(plain));
  return near === undefined ? null : `write ${names.find((one) => plain(one) === near)}. It takes ${names.join(', ')}`;
}
