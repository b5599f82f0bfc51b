/**
 * Checks the query parameters of the read routes in /api/v1. An unknown parameter is ignored and listed in a response
 * header, unless it is clearly meant as a real one: ignoring `?query=error` would return every trace as if all had failed.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { misspeltName } from '../../common/nearest-name.ts';

/** Programs send these to all routes that answer about a time, also where nothing depends on them. */
const common = ['consistency', 'from', 'to', 'step'];
/** `stepsFrom` is for gateways. */
const inSteps = [...common, 'stepsFrom'];
/** By route, with the most useful ones first. A page of the web UI sends `consistency` with every request. */
const known: Readonly<Record<string, readonly string[]>> = {
  '/api/v1/traces': [
    'q',
    'limit',
    'after',
    'over',
    'upTo',
    'order',
    'columns',
    'matching',
    'turns',
    'archive',
    ...common,
  ],
  '/api/v1/traces/archived': ['q', ...common],
  '/api/v1/traces/:traceId': ['after', 'asOf', 'consistency'],
  '/api/v1/traces/differences': ['q', 'over', 'upTo', 'slow', 'failed', 'alike', 'against', ...common],
  '/api/v1/traces/histogram': ['q', ...inSteps],
  '/api/v1/groups': ['by', 'q', 'limit', 'over', 'upTo', ...inSteps],
  '/api/v1/turns': ['q', 'after', 'over', 'upTo', ...common],
  '/api/v1/usage': ['by', 'deferTotals', 'q', ...inSteps],
  '/api/v1/prices': ['model', 'consistency'],
  '/api/v1/usual': ['q', 'at', ...common],
  '/api/v1/services': ['by', ...inSteps],
  '/api/v1/services/:service/red': ['by', ...inSteps],
  '/api/v1/services/:service/operations': common,
  '/api/v1/attributes': ['service', ...common],
  '/api/v1/attributes/:key/values': ['service', 'prefix', 'limit', ...common],
  '/api/v1/conditions': ['text', 'limit', ...common],
  '/api/v1/map': ['at', 'hops', 'addresses', ...common],
  '/api/v1/changes': ['consistency'],
  '/api/v1/events': ['service', 'errors', 'after', 'timeout', 'consistency'],
  '/api/v1/tail': ['q', 'after', 'consistency'],
  // `cell` is for a gateway, which passes it on.
  '/api/v1/cluster': ['consistency', 'cell'],
  '/api/v1/cluster/history': ['consistency', 'cell'],
  '/api/v1/cluster/digest': ['index', 'consistency', 'cell'],
  '/api/v1/cluster/archive/verification': ['after', 'consistency', 'cell'],
  '/api/v1/deletions': ['consistency'],
  '/api/v1/deletions/allowed': ['consistency'],
  '/api/v1/deletions/traces': ['consistency', 'cell'],
  '/api/v1/deletions/:number': ['consistency'],
  '/api/v1/log': ['after', 'consistency', 'cell'],
};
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
  ...{ service: 'service:', servicename: 'service:', operation: 'operation:', operationname: 'operation:' },
  ...{ name: 'operation:', spanname: 'operation:', status: 'status:', kind: 'kind:', spankind: 'kind:' },
  ...{ last: 'last:', lookback: 'last:', error: 'error', errors: 'error', traceid: 'trace:' },
};

const plain = (name: string): string => name.toLowerCase().replaceAll(/[^a-z\d]/g, '');

/** Shorter names are within one typo of too many others, such as the cache buster `t` of `to`. */
const misspelledLengthMin = 3;
const listedNamesMax = 16;

/** Applies to all routes that are registered afterwards. */
export function checkQueryParameters(server: FastifyInstance): void {
  server.addHook('preHandler', async ({ method, query, routeOptions: { url = '' } }, reply) => {
    const names = method === 'GET' || method === 'HEAD' ? known[url] : undefined;
    if (names === undefined) return;
    const unknown = Object.keys(query as object)
      .filter((name) => !names.includes(name) && !ignored.test(name))
      .map((name) => name.slice(0, 64).toWellFormed());
    for (const name of unknown) {
      const correction = suggestCorrection(plain(name), names);
      if (correction !== null) throw badRequest(`${url} has no parameter ${JSON.stringify(name)}: ${correction}`);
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
  const near = word.length < misspelledLengthMin ? undefined : misspeltName(word, names.map(plain));
  return near === undefined ? null : `write ${names.find((one) => plain(one) === near)}. It takes ${names.join(', ')}`;
}
