/** Every trace in a running backend is read exactly once, however low the backend's result limit is. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { CommandError } from '../../../src/cli/command.ts';
import { getRemainingPeriods, SourceReader } from '../../../src/cli/import/source-reader.ts';
import { SourceClient } from '../../../src/cli/import/source-client.ts';
import { encodeBytesField } from '../../../src/otlp/wire.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../../otlp/bytes.ts';

const nowMs = 1_797_523_200_000;
/** 250 traces within 1 s, and one a day for a week. */
const traces = [
  ...Array.from({ length: 250 }, (_, index) => ({ id: (index + 1).toString(16), atMs: nowMs - 7_200_000 + 4 * index })),
  ...Array.from({ length: 7 }, (_, index) => ({ id: `ff0${index}`, atMs: nowMs - index * 86_400_000 })),
];
const findTraces = (fromMs: number, toMs: number, limit: number): typeof traces =>
  traces.filter(({ atMs }) => atMs >= fromMs && atMs <= toMs).slice(0, limit);

const tempoTrace = Buffer.from(encodeBytesField(1, encodeSpansAsExport(encodeSpanFields())));

/** A response with an explicit status and content type. */
class RawResponse {
  readonly status: number;
  readonly body: string;
  readonly type: string;

  constructor(status: number, body: string, type = 'text/plain') {
    this.status = status;
    this.body = body;
    this.type = type;
  }
}

type Handler = (path: string, query: (name: string) => string, headers: NodeJS.Dict<string | string[]>) => unknown;

/** A mock of each backend. A handler returns undefined for a 404. */
const backends: Readonly<Record<string, Handler>> = {
  Jaeger: (path, query) => {
    if (path === '/api/services') return { data: ['till', 'shop'] };
    if (path !== '/api/traces') return undefined;
    const matches = findTraces(Number(query('start')) / 1_000, Number(query('end')) / 1_000, Number(query('limit')));
    return { data: matches.map(({ id }) => ({ traceID: id, spans: [], processes: {} })) };
  },
  Zipkin: (path, query) => {
    if (path === '/api/v2/services') return ['till'];
    const endMs = Number(query('endTs'));
    return path === '/api/v2/traces'
      ? findTraces(endMs - Number(query('lookback')), endMs, Number(query('limit'))).map(({ id }) => [
          { traceId: id, id },
        ])
      : undefined;
  },
  Tempo: (path, query, headers) => {
    if (path === '/api/echo') return 'echo';
    const id = /^\/api\/v2\/traces\/(.*)/.exec(path)?.[1];
    if (headers['x-scope-orgid'] !== 'shop') return undefined;
    // The bytes 18 01 mark the last trace as partial: they set field 3, `status`, to PARTIAL.
    if (id !== undefined) return Buffer.concat([tempoTrace, Buffer.from(id === 'ff06' ? '1801' : '', 'hex')]);
    return path === '/api/search'
      ? {
          traces: findTraces(1_000 * Number(query('start')), 1_000 * Number(query('end')), Number(query('limit'))).map(
            ({ id: traceID }) => ({ traceID }),
          ),
        }
      : undefined;
  },
};

async function serve(handler: Handler, responseHeaders: Readonly<Record<string, string>> = {}): Promise<string> {
  const server = createServer(({ url = '', headers }, response) => {
    const { pathname, searchParams } = new URL(url, 'http://x');
    const body = handler(pathname, (name) => searchParams.get(name) ?? '', headers);
    response.setHeaders(new Headers(responseHeaders));
    if (body instanceof RawResponse) {
      response.writeHead(body.status, { 'content-type': body.type }).end(body.body);
      return;
    }
    response.statusCode = body === undefined ? 404 : 200;
    response.end(typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body));
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test.each(Object.entries(backends))('detects %s, and reads every trace once', async (name, handler) => {
  const url = await serve(handler);
  const store = await SourceReader.open(new SourceClient(url, { 'X-Scope-OrgID': 'shop' }, 0));
  expect(store.name).toBe(name);
  const progressMs: number[] = [];
  const ids: string[] = [];
  const period = { fromMs: nowMs - 10 * 86_400_000, toMs: nowMs + 1 };
  for await (const { location } of store.readTraces(period, async (downToMs) => void progressMs.push(downToMs)))
    ids.push(location.replace('trace ', ''));
  expect(ids.toSorted()).toEqual(traces.map(({ id }) => id).toSorted());
  expect(ids[0]).toBe('ff00');
  expect(progressMs.at(-1)).toBe(period.fromMs);
  expect(progressMs).toEqual(progressMs.toSorted((a, b) => b - a));
  expect([...store.gaps]).toEqual(name === 'Tempo' ? [expect.stringContaining('only part of trace ff06')] : []);
  expect(store.counts).toEqual({ found: traces.length, missing: 0 });
});

/** Reads all traces from a backend. `intercept` may replace its responses. */
async function readAll(name: string, intercept: Handler): Promise<{ ids: string[]; store: SourceReader }> {
  const url = await serve((...request) => intercept(...request) ?? backends[name]?.(...request));
  const store = await SourceReader.open(new SourceClient(url, { 'X-Scope-OrgID': 'shop' }, 0));
  const records = store.readTraces({ fromMs: nowMs - 7 * 86_400_000, toMs: nowMs + 1 }, async () => undefined);
  const ids: string[] = [];
  for await (const { location } of records) ids.push(location.replace('trace ', ''));
  return { ids, store };
}

const isSearch = (path: string): boolean => /^\/api\/(traces|search|v2\/traces)$/.test(path);

describe.each(Object.keys(backends))('a search of %s', (name) => {
  test.each<[string, unknown]>([
    ['404', new RawResponse(404, 'page not found')],
    ['a login page', new RawResponse(200, '<html>Sign in</html>', 'text/html')],
    ['plain text', new RawResponse(200, 'upstream is starting')],
    ['an empty body', new RawResponse(200, '')],
    ['the JSON error of a proxy', { error: 'session expired' }],
    ['a result that lists errors', { data: [], errors: [{ code: 500, msg: 'shard failed' }] }],
    ['401', new RawResponse(401, 'unauthorized')],
    ['400 for every period', new RawResponse(400, 'bad query')],
  ])('that returns %s fails the import', async (_, response) => {
    await expect(readAll(name, (path) => (isSearch(path) ? response : undefined))).rejects.toThrow(CommandError);
  });
});

test.each<[string, string, Handler]>([
  [
    'Tempo',
    'limits the time range',
    (path, query) =>
      isSearch(path) && Number(query('end')) - Number(query('start')) > 10_000
        ? new RawResponse(400, 'range specified by start and end exceeds 2h46m40s')
        : undefined,
  ],
  [
    'Tempo',
    'rejects a large limit',
    (path, query) =>
      isSearch(path) && Number(query('limit')) > 300
        ? new RawResponse(400, 'limit 10000 exceeds max limit 300')
        : undefined,
  ],
  [
    'Jaeger',
    'fails on large responses',
    (path, query) =>
      isSearch(path) && findTraces(Number(query('start')) / 1_000, Number(query('end')) / 1_000, 999).length > 30
        ? new RawResponse(500, 'grpc: received message larger than max (5000000 vs. 4194304)')
        : undefined,
  ],
  [
    'Zipkin',
    'silently returns at most 20 traces',
    (path, query, headers) => backends['Zipkin']?.(path, (name) => (name === 'limit' ? '20' : query(name)), headers),
  ],
])('every trace is read from a %s that %s', async (name, _, intercept) => {
  const { ids, store } = await readAll(name, intercept);
  expect(ids.toSorted()).toEqual(traces.map(({ id }) => id).toSorted());
  expect([...store.gaps].filter((gap) => !gap.includes('ff06'))).toEqual([]);
});

test('reports a gap if even the shortest period exceeds the result limit', async () => {
  const { ids, store } = await readAll('Tempo', (path, query) =>
    isSearch(path) && Number(query('limit')) > 50 ? new RawResponse(400, 'limit 100 exceeds max limit 50') : undefined,
  );
  expect(ids.length).toBeLessThan(traces.length);
  expect([...store.gaps]).toContainEqual(expect.stringContaining('only 50 traces'));
});

describe('a store that limits its results silently', () => {
  /** Returns the start times of `count` traces, the oldest of which is `ageMs` old. */
  const createTimes = (count: number, ageMs: number, intervalMs = 0): number[] =>
    Array.from({ length: count }, (_, index) => nowMs - ageMs + index * intervalMs);

  const readWithLimit = async (storeLimit: number, timesMs: readonly number[]): ReturnType<typeof readAll> =>
    readAll('Jaeger', (path, query) => {
      if (!isSearch(path)) return path === '/api/services' ? { data: ['shop'] } : undefined;
      const data = timesMs
        .map((atMs, index) => ({ atMs, traceID: (index + 1).toString(16), spans: [], processes: {} }))
        .filter(({ atMs }) => 1_000 * atMs >= Number(query('start')) && 1_000 * atMs <= Number(query('end')));
      return { data: data.slice(0, Math.min(storeLimit, Number(query('limit')))) };
    });

  const burst = createTimes(250, 60_000);
  test.each([
    { limit: 20, others: 'in the same hour', timesMs: createTimes(1, 120_000) },
    { limit: 100, others: 'in the same hour', timesMs: createTimes(1, 120_000) },
    { limit: 200, others: 'in the same hour', timesMs: createTimes(1, 120_000) },
    { limit: 20, others: 'on the previous day', timesMs: createTimes(50, 86_400_000, 10) },
  ])('reports a burst that exceeds a limit of $limit, given other traces $others', async ({ limit, timesMs }) => {
    const { ids, store } = await readWithLimit(limit, [...burst, ...timesMs]);
    expect(ids).toHaveLength(limit + timesMs.length);
    expect([...store.gaps]).toContainEqual(expect.stringContaining(`only ${limit} traces of shop`));
  });

  test.each([
    { scenario: 'a burst is just below the limit', limit: 251, timesMs: [...burst, ...createTimes(5, 120_000)] },
    { scenario: 'a burst below the limit is the only data', limit: 1_000, timesMs: burst },
    {
      scenario: 'an earlier result had exactly as many traces as the limit',
      limit: 20,
      timesMs: [...createTimes(20, 3_000_000, 140_000), ...createTimes(50, 86_400_000, 10)],
    },
  ])('reads every trace if $scenario', async ({ limit, timesMs }) => {
    const { ids, store } = await readWithLimit(limit, timesMs);
    expect(ids).toHaveLength(timesMs.length);
    expect([...store.gaps]).toEqual([]);
  });
});

test.each<[string, unknown]>([
  ['404', new RawResponse(404, '')],
  ['no spans', Buffer.from('0a00', 'hex')],
  ['an empty body', Buffer.alloc(0)],
  ['422', new RawResponse(422, 'trace exceeds max size')],
])('a listed trace whose lookup returns %s is counted as missing', async (_, response) => {
  const { ids, store } = await readAll('Tempo', (path) => (path.endsWith('/ff03') ? response : undefined));
  expect(ids).toHaveLength(traces.length - 1);
  expect(store.counts).toEqual({ found: traces.length, missing: 1 });
  expect([...store.gaps]).toContainEqual(expect.stringContaining('trace ff03'));
});

test('an interrupted import resumes with the newer and then the older period', () => {
  const fullPeriod = { fromMs: 100, toMs: 900 };
  expect(getRemainingPeriods(fullPeriod, null)).toEqual([fullPeriod]);
  expect(getRemainingPeriods(fullPeriod, { fromMs: 400, toMs: 600 })).toEqual([
    { fromMs: 600, toMs: 900 },
    { fromMs: 100, toMs: 400 },
  ]);
  // The checkpoint's period is empty: the import had read back only to 700, and traces after 600 may still grow.
  expect(getRemainingPeriods(fullPeriod, { fromMs: 700, toMs: 600 })).toEqual([
    { fromMs: 600, toMs: 900 },
    { fromMs: 100, toMs: 700 },
  ]);
  expect(getRemainingPeriods(fullPeriod, { fromMs: 50, toMs: 600 })).toEqual([{ fromMs: 600, toMs: 900 }]);
});

test('reports an unrecognized or unreachable server', async () => {
  const url = await serve(() => '<!doctype html>');
  await expect(SourceReader.open(new SourceClient(url, {}, 0))).rejects.toThrow(
    /is not Jaeger, Tempo, Zipkin or Quorate: set --from/,
  );
  await expect(SourceReader.open(new SourceClient('http://me:secret@127.0.0.1:1', {}, 0))).rejects.toThrow(
    /^failed to read from http:\/\/127\.0\.0\.1:1 \(.*\): check --from/,
  );
});

test.each([
  [['expired', 'expired; archived=true'], 1],
  [['expired'], 0],
])('expired traces are a gap only if the source has left them in its archive: %j', async (gaps, gapCount) => {
  const handler: Handler = (path) => {
    if (path === '/api/v1/cluster') return { clusterId: 'a' };
    if (path === '/api/v1/tenants') return { tenants: ['default'], canSelectAny: false, selected: ['default'] };
    return path === '/api/v1/traces' ? { traces: [], next: null, gaps } : undefined;
  };
  const url = await serve(handler);
  const store = await SourceReader.open(new SourceClient(url, {}, 0));
  await store.readTraces({ fromMs: nowMs - 1_000, toMs: nowMs }, async () => undefined).next();
  expect(store.gaps.size).toBe(gapCount);
});
