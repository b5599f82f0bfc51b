/** Compares the responses of the Jaeger v1 HTTP API with those recorded from a real Jaeger that held the same spans. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import {
  type Exchange,
  type Json,
  type JsonMap,
  computeShiftSeconds,
  normalizeTies,
  readCorpus,
  type RecordedResponse,
  sendRecordedSpans,
  normalizeJson,
} from '../../support/corpus.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const timeShift = computeShiftSeconds();
const exchanges = readCorpus<Exchange>('jaeger-v1', timeShift);

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendRecordedSpans(node.url, timeShift);
});
afterAll(async () => node.stop());

/**
 * Inlines the processes and drops the warnings: Jaeger's process IDs are arbitrary, and its warnings differ from
 * Quorate's.
 */
function normalizeTrace({ traceID, spans, processes }: JsonMap): Json {
  const normalizedSpans = (spans as readonly JsonMap[]).map(({ processID, ...span }) => ({
    ...span,
    warnings: null,
    process: (processes as JsonMap)[processID as string],
  }));
  return normalizeJson({ traceID, spans: normalizedSpans });
}

function normalize(body: JsonMap): Json {
  const data = (body['data'] ?? []) as readonly Json[];
  const isTraces = data.some((item) => (item as JsonMap | null)?.['spans'] !== undefined);
  return isTraces ? (data as readonly JsonMap[]).map(normalizeTrace) : normalizeJson(data);
}

const listTraceIds = (body: JsonMap): string[] =>
  ((body['data'] ?? []) as readonly { readonly traceID: string }[]).map(({ traceID }) => traceID);

/** The expected responses where Quorate deliberately differs from Jaeger. */
const deliberateDifferences: Readonly<Record<string, RecordedResponse>> = {
  'archive-unknown': { status: 501 },
  archive: { status: 501 },
  'transform-empty': { status: 501 },
  'transform-not-otlp': { status: 501 },
  // Quorate includes message brokers, omits self-calls, and counts a call with a shared span ID once.
  'dependencies-no-parameters': {
    status: 200,
    body: {
      data: [
        ['caller', 'callee', 1],
        ['clock-right', 'clock-behind', 1],
        ['kinds-of-spans', 'kafka', 1],
        ['kafka', 'kinds-of-spans', 1],
        ['pair', 'pair-other', 1],
        ['frontend', 'payment', 1],
        ['split', 'split-other', 1],
        ['frontend', 'checkout', 2],
        ['checkout', 'payment', 2],
      ].map(([parent, child, callCount]) => ({ parent, child, callCount })),
    },
  },
  // Jaeger responds with its UI page.
  'operations-of-service-with-bare-slash': {
    status: 200,
    body: { data: ['GET /a b?c=d&e=%2F+\u00fc', '\u652f\u4ed8'] },
  },
  'search-limit-0': { status: 400 },
  'search-limit-negative': { status: 400 },
  // These match the behavior of newer Jaeger versions.
  'search-tag-at-link': { status: 200, traces: ['03a0000000000000000000000000003a'] },
  'search-tag-span-status': { status: 200, traces: ['02a0000000000000000000000000002a'] },
  'trace-id-zero': { status: 400 },
};

/** Quorate uses one placeholder for a missing service name, whereas Jaeger uses three. Removes the other two. */
const removePlaceholderNames = (body: JsonMap): JsonMap =>
  JSON.parse(JSON.stringify(body).replaceAll(/,?"(empty-service-name|service-name-wrong-type)"/g, '')) as JsonMap;

function expectResponse(body: JsonMap, status: number, expected: RecordedResponse): void {
  expect(status, JSON.stringify(body)).toBe(expected.status);
  if (expected.status >= 400)
    expect(body).toMatchObject({ data: null, errors: [{ code: expected.status, msg: expect.stringMatching(/\w/) }] });
  else if (expected.traces !== undefined)
    expect(normalizeTies(listTraceIds(body))).toEqual(normalizeTies(expected.traces));
  else
    expect(normalize(body)).toEqual(
      normalize(removePlaceholderNames((expected.body ?? JSON.parse(expected.text ?? '')) as JsonMap)),
    );
}

/** Jaeger responds to these requests with its UI page, which breaks clients that expect JSON. */
const unknownRoutes = ['trailing-slash', 'unknown-path', 'wrong-method'];
/** Recorded with clock skew adjustment enabled. Quorate never adjusts timestamps. */
const clockSkewExchange = 'trace-clock-skew-adjusted';
/** Recorded from a Jaeger without a metrics store. monitor.test.ts covers these routes. */
const metricsExchanges = ['metrics-latencies', 'metrics-minstep'];
/** Quorate always reads the whole trace, and ignores the time parameters. */
const ignoredTimeExchange = 'trace-start-text';

describe('matches the responses recorded from Jaeger', () => {
  const cases = exchanges
    .map((exchange) => [exchange.name.replace('jaeger-v1-', ''), exchange] as const)
    .filter(
      ([name]) => ![...unknownRoutes, ...metricsExchanges, clockSkewExchange, ignoredTimeExchange].includes(name),
    );
  test.each(cases)('%s', async (name, { request, answer: recorded, stores, badger, memory }) => {
    const response = await fetch(`${node.url}/jaeger${request.path}`, { method: request.method });
    const body = (await response.json()) as JsonMap;
    // Where Jaeger's Badger and in-memory backends responded differently, the corpus may allow either response.
    const alternative = stores === 'either will do' ? (badger ?? memory) : undefined;
    if (alternative !== undefined && deliberateDifferences[name] === undefined)
      expect([recorded, alternative]).toSatisfy((candidates: readonly RecordedResponse[]) =>
        candidates.some(
          (candidate) =>
            candidate.status === response.status && (candidate.traces ?? []).join() === listTraceIds(body).join(),
        ),
      );
    else expectResponse(body, response.status, deliberateDifferences[name] ?? recorded);
  });
});

test.each([
  ['GET', '/api/nothing'],
  ['GET', '/api/services/shop'],
  ['POST', '/api/traces'],
])('returns a JSON 404 for %s %s', async (method, path) => {
  const response = await fetch(`${node.url}/jaeger${path}`, { method });
  expect([response.status, response.headers.get('content-type')]).toEqual([
    404,
    expect.stringContaining('application/json'),
  ]);
});

test('returns a trace in full even if it spans several lookup pages', async () => {
  const pagedNode = await TestNode.start({ lookupBlocksMax: 2 });
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  for (let n = 1; n <= 5; n += 1) {
    const span = { traceId, spanId: `000000000000000${n}`, name: `step ${n}`, startTimeUnixNano: `${n}000` };
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: `s${n % 2}` } }] };
    const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] });
    await fetch(`${pagedNode.url}/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    });
  }
  const { data } = (await (await fetch(`${pagedNode.url}/jaeger/api/traces/${traceId}`)).json()) as {
    readonly data: readonly [{ readonly spans: readonly JsonMap[]; readonly processes: JsonMap }];
  };
  expect(data[0].spans.map(({ operationName, processID }) => [operationName, processID])).toEqual(
    [1, 2, 3, 4, 5].map((n) => [`step ${n}`, n % 2 === 1 ? 'p1' : 'p2']),
  );
  await pagedNode.stop();
});

/**
 * Newer Jaeger versions still serve these v1 requests for their UI. The attributes case is excluded, because those
 * versions keep only the last of two attributes with the same key.
 */
const legacyTraceExchanges = readCorpus<Exchange>('jaeger-v3', timeShift).filter(({ name }) =>
  /old-trace(?!-attributes)/.test(name),
);
test.each(legacyTraceExchanges.map((exchange) => [exchange.name, exchange] as const))(
  'matches a newer Jaeger: %s',
  async (_, { request, answer: recorded }) => {
    const response = await fetch(`${node.url}/jaeger${request.path}`);
    const text = JSON.stringify(recorded.body).replaceAll(
      /"(?:empty-service-name|service-name-wrong-type)"/g,
      '"missing-service-name"',
    );
    expectResponse((await response.json()) as JsonMap, response.status, {
      ...recorded,
      body: JSON.parse(text) as Json,
    });
  },
);

test.each<readonly [traceId: string, expectedWarnings: object]>([
  [
    '09a0000000000000000000000000009a',
    { serve: [expect.stringMatching(/ 500 ms before its parent: the host clocks/)] },
  ],
  [
    '06a0000000000000000000000000006a',
    {
      'late half': [expect.stringContaining('06a0000000000009 is not in the trace')],
      'early half': [expect.stringContaining('06a0000000000008 is not in the trace')],
    },
  ],
  ['08a0000000000000000000000000008a', {}],
])(
  'trace %s has warnings for clock skew and missing parents, except in raw form',
  async (traceId, expectedWarnings) => {
    const fetchWarnings = async (query: string): Promise<object> => {
      const { data } = (await (await fetch(`${node.url}/jaeger/api/traces/${traceId}${query}`)).json()) as JsonMap;
      const [{ spans }] = data as readonly [{ readonly spans: readonly JsonMap[] }];
      return Object.fromEntries(
        spans.flatMap(({ operationName, warnings }) => (warnings === null ? [] : [[operationName, warnings]])),
      ) as object;
    };
    expect(await fetchWarnings('')).toEqual(expectedWarnings);
    expect(await fetchWarnings('?raw=true')).toEqual({});
  },
);

describe('dependencies of spans that arrive three days late', () => {
  const recordingStartMs = 1_797_523_200_000;
  const startMs = recordingStartMs + (timeShift - 3 * 86_400) * 1_000;
  const endMs = startMs + 3_600_000;
  let oldDataNode: TestNode;
  beforeAll(async () => {
    oldDataNode = await TestNode.start();
    await sendRecordedSpans(oldDataNode.url, timeShift - 3 * 86_400);
  });
  afterAll(async () => oldDataNode.stop());
  const fetchDependencies = async (path: string): Promise<readonly JsonMap[]> => {
    const body = (await (await fetch(`${oldDataNode.url}${path}`)).json()) as JsonMap | readonly JsonMap[];
    return 'data' in body ? (body['data'] as readonly JsonMap[]) : (body as readonly JsonMap[]);
  };

  test.each(['/jaeger/api/dependencies', '/zipkin/api/v2/dependencies'])(
    '%s selects calls by their start time',
    async (path) => {
      const dependencies = await fetchDependencies(`${path}?endTs=${endMs}&lookback=3600000`);
      const expected = ((deliberateDifferences['dependencies-no-parameters'] as RecordedResponse).body as JsonMap)[
        'data'
      ] as readonly JsonMap[];
      expect(dependencies.length).toBe(expected.length);
      expect(dependencies).toEqual(
        expect.arrayContaining(expected.map((edge) => expect.objectContaining(edge) as unknown)),
      );
      // The spans arrived in the last hour, but none of them started in it.
      expect(await fetchDependencies(`${path}?endTs=${endMs + 3 * 86_400_000}&lookback=3600000`)).toEqual([]);
      expect(await fetchDependencies(`${path}?endTs=${startMs - 1}&lookback=3600000`)).toEqual([]);
    },
  );

  test('can be filtered by service', async () => {
    const dependencies = await fetchDependencies(
      `/jaeger/api/dependencies?endTs=${endMs}&lookback=3600000&service=checkout`,
    );
    expect(normalizeJson(dependencies)).toEqual(
      normalizeJson([
        { parent: 'frontend', child: 'checkout', callCount: 2 },
        { parent: 'checkout', child: 'payment', callCount: 2 },
      ]),
    );
  });
});

test('assigns distinct IDs to a client and a server span that share one, in both v1 and v3', async () => {
  const traceId = '08a0000000000000000000000000008a';
  const sharedSpanId = '08a0000000000002';
  // Each row has a span's name, ID and parent ID.
  const tree = [
    ['start', '08a0000000000001', undefined],
    ['get /item', sharedSpanId, '08a0000000000001'],
    ['get /item', '0000000000000001', sharedSpanId],
    ['read', '08a0000000000003', '0000000000000001'],
  ];
  const query = (path: string): Promise<unknown> => getJson(`${node.url}/jaeger/api/${path}`);
  const { data } = (await query(`traces/${traceId}`)) as {
    readonly data: readonly [{ readonly spans: readonly V1Span[] }];
  };
  expect(
    data[0].spans.map(({ operationName, spanID, references }) => [operationName, spanID, references[0]?.spanID]),
  ).toEqual(tree);
  const { result } = (await query(`v3/traces/${traceId}`)) as { readonly result: TracesJson };
  const spans = result.resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans));
  expect(spans.map(({ name, spanId, parentSpanId }) => [name, spanId, parentSpanId])).toEqual(tree);
});

interface V1Span {
  readonly operationName: string;
  readonly spanID: string;
  readonly references: readonly { readonly spanID: string }[];
}
interface TracesJson {
  readonly resourceSpans: readonly {
    readonly scopeSpans: readonly {
      readonly spans: readonly { readonly name: string; readonly spanId: string; readonly parentSpanId?: string }[];
    }[];
  }[];
}

test('lists unnamed spans, and spans that Jaeger has named missing-service-name, as one service', async () => {
  const ownNode = await TestNode.start();
  onTestFinished(() => ownNode.stop());
  const span = { trace: 't', startNs: toNs(Date.now()), endNs: toNs(Date.now()) };
  await sendSpans(ownNode.url, [
    { ...span, id: 'direct', service: '' },
    { ...span, id: 'relayed', service: 'missing-service-name' },
    { ...span, id: 'a', name: 'both', service: '' },
    { ...span, id: 'b', name: 'both', service: 'missing-service-name' },
  ]);
  const services = `${ownNode.url}/jaeger/api/services`;
  expect(await getJson(services)).toMatchObject({ data: ['missing-service-name'] });
  const { data } = await getJson<{ data: { name: string }[] }>(`${ownNode.url}/jaeger/api/operations`, {
    service: 'missing-service-name',
  });
  expect(data.map(({ name }) => name).toSorted()).toEqual(['both', 'direct', 'relayed']);
});
