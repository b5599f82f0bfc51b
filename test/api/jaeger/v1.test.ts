/** Answers to the requests of real Jaeger clients, compared with those of a real Jaeger that held the same spans. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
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
import { OneNode } from '../one-node.ts';

const movedBy = computeShiftSeconds();
const exchanges = readCorpus<Exchange>('jaeger-v1', movedBy);

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  await sendRecordedSpans(node.url, movedBy);
});
afterAll(async () => node.stop());

/** Jaeger numbers processes by chance, and its warnings are its own. */
function comparableTrace({ traceID, spans, processes }: JsonMap): Json {
  const spansOf = (spans as readonly JsonMap[]).map(({ processID, ...span }) => ({
    ...span,
    warnings: null,
    process: (processes as JsonMap)[processID as string],
  }));
  return normalizeJson({ traceID, spans: spansOf });
}

function comparable(body: JsonMap): Json {
  const data = (body['data'] ?? []) as readonly Json[];
  const isTraces = data.some((one) => (one as JsonMap | null)?.['spans'] !== undefined);
  return isTraces ? (data as readonly JsonMap[]).map(comparableTrace) : normalizeJson(data);
}

const idsIn = (body: JsonMap): string[] =>
  ((body['data'] ?? []) as readonly { readonly traceID: string }[]).map(({ traceID }) => traceID);

/** Where Quorate answers otherwise, on purpose. */
const ours: Readonly<Record<string, RecordedResponse>> = {
  'archive-unknown': { status: 501 },
  archive: { status: 501 },
  'transform-empty': { status: 501 },
  'transform-not-otlp': { status: 501 },
  // Brokers are shown, a service does not call itself, and a call with a shared id is one call.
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
  // Jaeger answers with its UI page.
  'operations-of-service-with-bare-slash': {
    status: 200,
    body: { data: ['GET /a b?c=d&e=%2F+\u00fc', '\u652f\u4ed8'] },
  },
  'search-limit-0': { status: 400 },
  'search-limit-negative': { status: 400 },
  // As the newer Jaeger.
  'search-tag-at-link': { status: 200, traces: ['03a0000000000000000000000000003a'] },
  'search-tag-span-status': { status: 200, traces: ['02a0000000000000000000000000002a'] },
  'trace-id-zero': { status: 400 },
};

/** Quorate has one name for services without one, where Jaeger has three. */
const withOneName = (body: JsonMap): JsonMap =>
  JSON.parse(JSON.stringify(body).replaceAll(/,?"(empty-service-name|service-name-wrong-type)"/g, '')) as JsonMap;

function matches(body: JsonMap, status: number, wanted: RecordedResponse): void {
  expect(status, JSON.stringify(body)).toBe(wanted.status);
  if (wanted.status >= 400)
    expect(body).toMatchObject({ data: null, errors: [{ code: wanted.status, msg: expect.stringMatching(/\w/) }] });
  else if (wanted.traces !== undefined) expect(normalizeTies(idsIn(body))).toEqual(normalizeTies(wanted.traces));
  else
    expect(comparable(body)).toEqual(
      comparable(withOneName((wanted.body ?? JSON.parse(wanted.text ?? '')) as JsonMap)),
    );
}

/** Jaeger sends its UI page for these, which breaks clients that expect JSON. */
const notThere = ['trailing-slash', 'unknown-path', 'wrong-method'];
/** A Jaeger with another setting: Quorate shows times as they came. */
const otherSetting = 'trace-clock-skew-adjusted';
/** A Jaeger without metrics: see monitor.test.ts. */
const withoutMetrics = ['metrics-latencies', 'metrics-minstep'];
/** Quorate reads a trace whole, whatever time is given. */
const ignoredTime = 'trace-start-text';

describe('answers like a Jaeger that has the same spans', () => {
  const named = exchanges
    .map((exchange) => [exchange.name.replace('jaeger-v1-', ''), exchange] as const)
    .filter(([name]) => ![...notThere, ...withoutMetrics, otherSetting, ignoredTime].includes(name));
  test.each(named)('%s', async (name, { request, answer, stores, badger, memory }) => {
    const got = await fetch(`${node.url}/jaeger${request.path}`, { method: request.method });
    const body = (await got.json()) as JsonMap;
    const other = stores === 'either will do' ? (badger ?? memory) : undefined;
    if (other !== undefined && ours[name] === undefined)
      expect([answer, other]).toSatisfy((all: readonly RecordedResponse[]) =>
        all.some((one) => one.status === got.status && (one.traces ?? []).join() === idsIn(body).join()),
      );
    else matches(body, got.status, ours[name] ?? answer);
  });
});

test.each([
  ['GET', '/api/nothing'],
  ['GET', '/api/services/shop'],
  ['POST', '/api/traces'],
])('%s %s is not there, and the answer is JSON', async (method, path) => {
  const got = await fetch(`${node.url}/jaeger${path}`, { method });
  expect([got.status, got.headers.get('content-type')]).toEqual([404, expect.stringContaining('application/json')]);
});

test('a trace of several pages comes whole', async () => {
  const small = await OneNode.start({ lookupBlocksMax: 2 });
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  for (let at = 1; at <= 5; at += 1) {
    const span = { traceId, spanId: `000000000000000${at}`, name: `step ${at}`, startTimeUnixNano: `${at}000` };
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: `s${at % 2}` } }] };
    const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] });
    await fetch(`${small.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  }
  const { data } = (await (await fetch(`${small.url}/jaeger/api/traces/${traceId}`)).json()) as {
    readonly data: readonly [{ readonly spans: readonly JsonMap[]; readonly processes: JsonMap }];
  };
  expect(data[0].spans.map(({ operationName, processID }) => [operationName, processID])).toEqual(
    [1, 2, 3, 4, 5].map((at) => [`step ${at}`, at % 2 === 1 ? 'p1' : 'p2']),
  );
  await small.stop();
});

/** A newer Jaeger still answers these for its UI. Of two attributes with one key, it keeps the last. */
const oldTraces = readCorpus<Exchange>('jaeger-v3', movedBy).filter(({ name }) =>
  /old-trace(?!-attributes)/.test(name),
);
test.each(oldTraces.map((one) => [one.name, one] as const))('%s', async (_, { request, answer }) => {
  const got = await fetch(`${node.url}/jaeger${request.path}`);
  const text = JSON.stringify(answer.body).replaceAll(
    /"(?:empty-service-name|service-name-wrong-type)"/g,
    '"missing-service-name"',
  );
  matches((await got.json()) as JsonMap, got.status, { ...answer, body: JSON.parse(text) as Json });
});

test.each<readonly [traceId: string, doubtful: object]>([
  ['09a0000000000000000000000000009a', { serve: [expect.stringMatching(/ 500 ms before its parent: the clocks/)] }],
  [
    '06a0000000000000000000000000006a',
    {
      'late half': [expect.stringContaining('06a0000000000009, is not in the trace')],
      'early half': [expect.stringContaining('06a0000000000008, is not in the trace')],
    },
  ],
  ['08a0000000000000000000000000008a', {}],
])('trace %s says which spans are in doubt', async (traceId, doubtful) => {
  const warningsIn = async (form: string): Promise<object> => {
    const { data } = (await (await fetch(`${node.url}/jaeger/api/traces/${traceId}${form}`)).json()) as JsonMap;
    const [{ spans }] = data as readonly [{ readonly spans: readonly JsonMap[] }];
    return Object.fromEntries(
      spans.flatMap(({ operationName, warnings }) => (warnings === null ? [] : [[operationName, warnings]])),
    ) as object;
  };
  expect(await warningsIn('')).toEqual(doubtful);
  expect(await warningsIn('?raw=true')).toEqual({});
});

describe('calls of an hour long ago', () => {
  const startMs = 1_797_523_200_000 + (movedBy - 3 * 86_400) * 1_000;
  const endMs = startMs + 3_600_000;
  let old: OneNode;
  beforeAll(async () => {
    old = await OneNode.start();
    await sendRecordedSpans(old.url, movedBy - 3 * 86_400);
  });
  afterAll(async () => old.stop());
  const askedFor = async (path: string): Promise<readonly JsonMap[]> => {
    const body = (await (await fetch(`${old.url}${path}`)).json()) as JsonMap | readonly JsonMap[];
    return 'data' in body ? (body['data'] as readonly JsonMap[]) : (body as readonly JsonMap[]);
  };

  test.each(['/jaeger/api/dependencies', '/zipkin/api/v2/dependencies'])('%s', async (path) => {
    const found = await askedFor(`${path}?endTs=${endMs}&lookback=3600000`);
    const wanted = ((ours['dependencies-no-parameters'] as RecordedResponse).body as JsonMap)[
      'data'
    ] as readonly JsonMap[];
    expect(found.length).toBe(wanted.length);
    expect(found).toEqual(expect.arrayContaining(wanted.map((one) => expect.objectContaining(one) as unknown)));
    // The spans came in the last hour, but none of them started in it.
    expect(await askedFor(`${path}?endTs=${endMs + 3 * 86_400_000}&lookback=3600000`)).toEqual([]);
    expect(await askedFor(`${path}?endTs=${startMs - 1}&lookback=3600000`)).toEqual([]);
  });

  test('of one service', async () => {
    const found = await askedFor(`/jaeger/api/dependencies?endTs=${endMs}&lookback=3600000&service=checkout`);
    expect(normalizeJson(found)).toEqual(
      normalizeJson([
        { parent: 'frontend', child: 'checkout', callCount: 2 },
        { parent: 'checkout', child: 'payment', callCount: 2 },
      ]),
    );
  });
});

test('a client and its server that share a span id get two, in all forms', async () => {
  const traceId = '08a0000000000000000000000000008a';
  const shared = '08a0000000000002';
  const tree = [
    ['start', '08a0000000000001', undefined],
    ['get /item', shared, '08a0000000000001'],
    ['get /item', '0000000000000001', shared],
    ['read', '08a0000000000003', '0000000000000001'],
  ];
  const ask = async (path: string): Promise<unknown> => (await fetch(`${node.url}/jaeger/api/${path}`)).json();
  const { data } = (await ask(`traces/${traceId}`)) as {
    readonly data: readonly [{ readonly spans: readonly V1Span[] }];
  };
  expect(
    data[0].spans.map(({ operationName, spanID, references }) => [operationName, spanID, references[0]?.spanID]),
  ).toEqual(tree);
  const { result } = (await ask(`v3/traces/${traceId}`)) as { readonly result: TracesJson };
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
