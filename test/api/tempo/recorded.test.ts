/**
 * Grafana's requests, and the responses recorded from a real Tempo (main ad33aa8f of 2026-08-21) that had ingested
 * `inputs.jsonl`. Quorate must return the same responses, except for Tempo's bugs and incidental behavior.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Attributes, decodeTrace } from '../../../src/otlp/read-trace.ts';
import { makeMessageTag, iterateNestedMessages } from '../../../src/otlp/read-object.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { allocatePort } from '../../../src/cli/dev/local-ports.ts';
import { TestNode } from '../test-node.ts';

/** The IDs of the matching spans, by trace ID. */
type Matches = Readonly<Record<string, readonly string[]>>;

interface Exchange {
  readonly id: string;
  /** A description of the request. */
  readonly about: string;
  readonly path: string;
  readonly query: Readonly<Record<string, string | number>>;
  readonly accept?: string;
  readonly status: number;
  readonly body: unknown;
  /** Set if Tempo's response shows a bug or incidental behavior. The recorded body is then not compared. */
  readonly odd?: string;
  /** The matches to expect instead of the recorded ones. */
  readonly sensible?: Matches;
}

const fixtureDirectory = new URL('.', import.meta.url);
const splitLines = (text: string): string[] => text.trim().split('\n');

interface RecordedArray {
  readonly arrayValue?: { readonly values: readonly { readonly stringValue?: string; readonly intValue?: string }[] };
}
/** Quorate returns an array in a search as a JSON string, because Grafana's table cannot hold one. */
function flattenArray(key: string, value: unknown): unknown {
  const { arrayValue } = key === 'value' ? ((value ?? {}) as RecordedArray) : {};
  const elements = arrayValue?.values.map(({ stringValue, intValue }) => stringValue ?? Number(intValue));
  return elements === undefined ? value : { stringValue: JSON.stringify(elements) };
}

const exchanges = splitLines(gunzipSync(readFileSync(new URL('exchanges.jsonl.gz', fixtureDirectory))).toString()).map(
  (line) => JSON.parse(line) as Exchange,
);
const selectExchanges = (...paths: readonly string[]): Exchange[] =>
  exchanges.filter(({ path }) => paths.some((prefix) => path.startsWith(prefix)));

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  for (const body of splitLines(readFileSync(new URL('inputs.jsonl', fixtureDirectory), 'utf8'))) {
    const response = await fetch(`${node.url}/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    });
    expect(response.status).toBe(200);
  }
});
afterAll(async () => node.stop());

async function replay({ path, query, accept = 'application/json' }: Exchange): Promise<Response> {
  const parameters = new URLSearchParams(
    Object.entries(query).map(([name, value]): [string, string] => [name, String(value)]),
  );
  return fetch(`${node.url}/tempo${path}?${parameters.toString()}`, { headers: { accept } });
}

interface Span {
  readonly spanID: string;
  readonly startTimeUnixNano: string;
  readonly attributes?: readonly { readonly key: string; readonly value: unknown }[];
}
interface SearchBody {
  readonly traces: readonly {
    readonly traceID: string;
    readonly spanSet?: SpanSet;
    readonly spanSets?: readonly SpanSet[];
  }[];
}
interface SpanSet {
  readonly spans: readonly Span[];
  readonly matched: number;
  readonly attributes?: Span['attributes'];
}

const sortBy = <Item>(items: readonly Item[], getKey: (item: Item) => string): Item[] =>
  items.toSorted((a, b) => (getKey(a) < getKey(b) ? -1 : 1));
const sortAttributes = <Holder extends { readonly attributes?: Span['attributes'] | undefined }>(
  holder: Holder,
): Holder =>
  holder.attributes === undefined
    ? holder
    : {
        ...holder,
        attributes: sortBy(
          holder.attributes.filter(({ value }) => JSON.stringify(value) !== nilValue),
          (attribute) => JSON.stringify(attribute),
        ),
      };
/** Tempo returns this value for some missing attributes, and omits others. */
const nilValue = '{"stringValue":"nil"}';

/** Tempo strips leading zeros from trace IDs, which makes them unusable in other tools. Quorate does not. */
const padTraceId = (traceId: string): string => traceId.padStart(32, '0');

/** Sorts a search response for comparison. Drops `spanSet`, which the recordings omit. */
function normalizeSearch({ traces }: SearchBody): object[] {
  return sortBy(
    traces.map(({ traceID, spanSets, ...trace }) => ({
      traceID: padTraceId(traceID),
      ...trace,
      spanSet: undefined,
      ...(spanSets && {
        spanSets: sortBy(
          spanSets.map((set) => ({
            ...sortAttributes(set),
            // If more spans match than are returned, the selection is arbitrary, so compare only their number.
            spans:
              set.spans.length < set.matched
                ? set.spans.length
                : sortBy(set.spans.map(sortAttributes), ({ startTimeUnixNano, spanID }) => startTimeUnixNano + spanID),
          })),
          (set) => JSON.stringify(set.attributes),
        ),
      }),
    })),
    ({ traceID }) => traceID,
  );
}

/** Searches in which Quorate deliberately differs from Tempo. */
const deliberateDifferences: Readonly<Record<string, Matches>> = {
  // Quorate compares numbers by value, so 500.0 matches 500.
  'values/08': {
    b2b00000000000000000000000000002: ['b200000000000002'],
    ccb00000000000000000000000000004: ['cc00000000000004'],
    ccb00000000000000000000000000008: ['cc00000000000008'],
    ccb0000000000000000000000000000c: ['cc0000000000000c'],
  },
  'values/15': { '99b00000000000000000000000000009': ['9900000000000004', '9900000000000009', '990000000000000a'] },
  // Tempo 3 documents that `!=` must hold for all elements of a list, but its storage still matches on any one element.
  'values/33': {},
};
/** These requests exceed Tempo's default time range limits. Quorate has no such limits. */
const acceptedOnlyByQuorate = new Set(['bad-parameters/07', 'rest/09']);
/** With two roots, Tempo assigns lower nested set numbers to the one that starts last, so only IDs are compared. */
const comparedByMatchesOnly = new Set(['structure/39']);

const extractMatches = ({ traces }: SearchBody): Matches =>
  Object.fromEntries(
    traces.map(({ traceID, spanSets = [] }) => [
      padTraceId(traceID),
      spanSets.flatMap(({ spans }) => spans.map(({ spanID }) => spanID)).toSorted(),
    ]),
  );

describe('searches match the recorded responses', () => {
  test.each(selectExchanges('/api/search').filter(({ path }) => path === '/api/search'))(
    '$id: $about',
    async (exchange) => {
      const response = await replay(exchange);
      const { id, status, body, odd } = exchange;
      const matches =
        deliberateDifferences[id] ??
        (comparedByMatchesOnly.has(id) ? extractMatches(body as SearchBody) : exchange.sensible);
      if (matches !== undefined) {
        expect(response.status).toBe(200);
        expect(extractMatches((await response.json()) as SearchBody)).toEqual(matches);
        return;
      }
      const text = await response.text();
      expect(response.status, text).toBe(acceptedOnlyByQuorate.has(id) ? 200 : status);
      if (status !== 200) expect(text).not.toBe('');
      else if (odd === undefined)
        expect(normalizeSearch(JSON.parse(text) as SearchBody)).toEqual(
          normalizeSearch(JSON.parse(JSON.stringify(body), flattenArray) as SearchBody),
        );
    },
  );
});

type TagValue = { readonly type?: string; readonly value?: string } | string;
interface ListBody {
  readonly scopes?: readonly { readonly name: string; readonly tags: readonly string[] }[];
  readonly tagNames?: readonly string[];
  readonly tagValues?: readonly TagValue[];
}

/** Tempo omits the empty string from its response, and Grafana does not display it. */
const isShown = (value: TagValue): boolean => (typeof value === 'string' ? value !== '' : (value.value ?? '') !== '');

function normalizeList({ scopes, tagNames, tagValues }: ListBody): object {
  return {
    scopes: scopes && sortBy(scopes, ({ name }) => name).map(({ name, tags }) => ({ name, tags: tags.toSorted() })),
    tagNames: tagNames?.toSorted(),
    tagValues: tagValues && sortBy(tagValues.filter(isShown), (value) => JSON.stringify(value)),
  };
}

describe('lists of tag names and values match the recorded responses', () => {
  test.each(selectExchanges('/api/v2/search/tag', '/api/search/tag'))('$id: $about', async (exchange) => {
    const response = await replay(exchange);
    const text = await response.text();
    expect(response.status, text).toBe(exchange.status);
    if (exchange.status !== 200) expect(text).not.toBe('');
    else if (exchange.odd === undefined)
      expect(normalizeList(JSON.parse(text) as ListBody)).toEqual(normalizeList(exchange.body as ListBody));
  });
});

/** Decodes a trace into a canonical form, because Tempo orders attributes differently. */
function normalizeSpans(trace: Uint8Array): object[] {
  const spans = decodeTrace(trace).map(({ resource, scope, ...span }) => ({
    ...span,
    resource: sortByKey(resource.attributes),
    scope: { ...scope, attributes: sortByKey(scope.attributes) },
    attributes: sortByKey(span.attributes),
  }));
  return sortBy(spans, ({ spanId, startTimeUnixNano }) => `${spanId}${startTimeUnixNano}`);
}
const sortByKey = (attributes: Attributes): Attributes => sortBy(attributes, ([key]) => key);

/** Extracts the trace from a v2 response, where it is field 1. */
function unwrapTrace(response: Uint8Array): Uint8Array {
  const [first] = iterateNestedMessages(new WireReader(response), makeMessageTag(1));
  if (first === undefined) throw new Error('there is no trace');
  return first.bytes.subarray(first.offset, first.end);
}

describe('trace lookups match the recorded responses', () => {
  test.each(selectExchanges('/api/traces/', '/api/v2/traces/'))('$id: $about', async (exchange) => {
    const response = await replay(exchange);
    const bytes = Buffer.from(await response.arrayBuffer());
    expect(response.status, bytes.toString()).toBe(exchange.status);
    if (exchange.status !== 200) return;
    const isV2 = exchange.path.startsWith('/api/v2');
    expect(response.headers.get('content-type')).toContain(exchange.accept);
    if (exchange.accept === 'application/protobuf') {
      const recorded = Buffer.from((exchange.body as { readonly base64: string }).base64, 'base64');
      expect(normalizeSpans(isV2 ? unwrapTrace(bytes) : bytes)).toEqual(
        normalizeSpans(isV2 ? unwrapTrace(recorded) : recorded),
      );
      return;
    }
    const actual = JSON.parse(bytes.toString()) as TraceBody;
    const recorded = exchange.body as TraceBody;
    // The JSON spans come from the native trace lookup, which has its own tests.
    expect(Object.keys(actual)).toEqual(Object.keys(recorded));
    expect(Object.keys(actual.trace ?? {})).toEqual(Object.keys(recorded.trace ?? {}));
    expect(listSpanNames(actual)).toEqual(listSpanNames(recorded));
  });
});

interface TraceBody {
  readonly batches?: readonly Resource[];
  readonly trace?: { readonly resourceSpans?: readonly Resource[] };
}
interface Resource {
  readonly scopeSpans: readonly { readonly spans: readonly { readonly name: string }[] }[];
}
const listSpanNames = ({ batches, trace }: TraceBody): string[] =>
  (batches ?? trace?.resourceSpans ?? [])
    .flatMap(({ scopeSpans }) => scopeSpans.flatMap(({ spans }) => spans.map(({ name }) => name)))
    .toSorted();

test.each(['rest/01', 'rest/03'])('%s returns the same plain text as Tempo', async (id) => {
  const exchange = exchanges.find((candidate) => candidate.id === id) as Exchange;
  const response = await replay(exchange);
  expect([response.status, await response.text()]).toEqual([200, exchange.body]);
});

test('with --tempo-port, serves the API without a prefix', async () => {
  const port = await allocatePort();
  const portNode = await TestNode.start({ toolPorts: { tempo: { host: 'localhost', port } } });
  for (const host of ['127.0.0.1', 'localhost']) {
    expect(await (await fetch(`http://${host}:${port}/api/echo`)).text()).toBe('echo');
    expect(await (await fetch(`http://${host}:${port}/api/search?q={}`)).json()).toEqual({ traces: [], metrics: {} });
  }
  expect((await fetch(`${portNode.url}/api/echo`)).status).toBe(404);
  await portNode.stop();
});

test('reports a Tempo version that makes old Grafana releases disable streaming', async () => {
  const response = await fetch(`${node.url}/tempo/api/status/buildinfo`);
  expect(await response.json()).toEqual({ version: '2.1.0' });
});

test.each(['/api/nothing', '/api/overrides', '/api/search/tag/x', '/api/v2/traces/diff/x'])(
  'returns 404 for %s',
  async (path) => {
    expect((await fetch(`${node.url}/tempo${path}`)).status).toBe(404);
  },
);

interface MetricBody {
  readonly series: readonly {
    readonly labels: readonly { readonly key: string; readonly value: unknown }[];
    readonly samples?: readonly { readonly timestampMs: string; readonly value?: number }[];
    readonly value?: number;
  }[];
}

/** Rounds to nine significant digits, because floating-point sums depend on the order of addition. */
const round = (value = 0): number => Number(value.toPrecision(9));
const normalizeSeries = ({ series }: MetricBody): object[] =>
  sortBy(
    series.map(({ labels, samples, value }) => ({
      labels,
      samples: samples?.map((sample) => [sample.timestampMs, round(sample.value)]),
      value: samples === undefined ? round(value) : undefined,
    })),
    ({ labels }) => JSON.stringify(labels),
  );

/**
 * Corrects two Tempo bugs in a recorded `compare()` response: it counts `resource.service.name` twice, and it lists
 * attributes that no span has, with the value `nil`.
 */
function correctComparison({ series }: MetricBody): MetricBody {
  const isTotal = ({ labels }: MetricBody['series'][number]): boolean =>
    JSON.stringify(labels[0]?.value).includes('_total');
  const getAttributeName = ({ labels }: MetricBody['series'][number]): string => labels[1]?.key ?? '';
  const isNil = ({ labels }: MetricBody['series'][number]): boolean => JSON.stringify(labels[1]?.value) === nilValue;
  const absentAttributes = new Set(series.filter((entry) => !isTotal(entry) && isNil(entry)).map(getAttributeName));
  return {
    series: series
      .filter((entry) => !absentAttributes.has(getAttributeName(entry)))
      .map((entry) =>
        getAttributeName(entry) === 'resource.service.name'
          ? {
              ...entry,
              samples: (entry.samples ?? []).map(({ value = 0, ...time }) => ({ ...time, value: value / 2 })),
            }
          : entry,
      ),
  };
}

/** Tempo's quantiles ignore values of 1 or less. These are the last values of the first series if they are counted. */
const correctedQuantiles: Readonly<Record<string, number>> = {
  // The median of 0 to 11 is the first of the four values in (4, 8].
  'range/22': 2 ** 2.25,
  // The shortest span has a duration of zero.
  'range/23': 0,
};

function correctQuantile({ id, body }: Exchange): MetricBody {
  const { series = [] } = body as Partial<MetricBody>;
  const [value, first] = [correctedQuantiles[id], series[0]];
  const last = first?.samples?.at(-1);
  if (value === undefined || first?.samples === undefined || last === undefined) return { series };
  return { series: series.with(0, { ...first, samples: [...first.samples.slice(0, -1), { ...last, value }] }) };
}

describe('a metrics query', () => {
  test.each(selectExchanges('/api/metrics'))('matches the recorded response $id: $about', async (exchange) => {
    const response = await replay(exchange);
    const text = await response.text();
    expect(response.status, text).toBe(acceptedOnlyByQuorate.has(exchange.id) ? 200 : exchange.status);
    if (exchange.status !== 200) expect(text).not.toBe('');
    else if (exchange.odd === undefined)
      expect(normalizeSeries(JSON.parse(text) as MetricBody)).toEqual(normalizeSeries(correctQuantile(exchange)));
  });

  /** Returns the last value of each series, keyed by its labels. */
  const evaluate = async (q: string): Promise<object> => {
    const exchange = exchanges.find(({ id }) => id === 'range/30') as Exchange;
    const response = await replay({ ...exchange, query: { ...exchange.query, q, step: '3600s' } });
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return Object.fromEntries(
      (JSON.parse(text) as MetricBody).series.map(({ labels, samples = [] }) => [
        labels.map(({ value }) => Object.values(value as object).join('')).join(' '),
        round(samples.at(-1)?.value),
      ]),
    );
  };
  const countAll = '({} | count_over_time())';
  const byKind = '({} | count_over_time() by (kind))';

  test('evaluates arithmetic between metrics, series by series', async () => {
    const name = 'count_over_time';
    const { [name]: spans = 0 } = (await evaluate('{} | count_over_time()')) as Record<string, number>;
    expect(await evaluate(`${countAll} + ${countAll} * ${countAll}`)).toEqual({
      [`(${name} + (${name} * ${name}))`]: spans + spans * spans,
    });
    expect(await evaluate(`(${countAll} + ${countAll}) * ${countAll}`)).toEqual({
      [`((${name} + ${name}) * ${name})`]: 2 * spans * spans,
    });
    const kinds = (await evaluate('{} | count_over_time() by (kind)')) as Record<string, number>;
    expect(Object.keys(kinds).length).toBeGreaterThan(2);
    const shares = Object.entries(kinds).map(([kind, count]): [string, number] => [kind, round(count / spans)]);
    expect(await evaluate(`${byKind} / ${countAll}`)).toEqual(Object.fromEntries(shares));
    const largeShares = shares.filter(([, share]) => share > 0.2);
    expect(largeShares.length).toBeLessThan(shares.length);
    expect(await evaluate(`${byKind} / ${countAll} > 0.2`)).toEqual(Object.fromEntries(largeShares));
    expect(await evaluate(`${byKind} / ${byKind}`)).toEqual(Object.fromEntries(shares.map(([kind]) => [kind, 1])));
    expect(await evaluate(`${countAll} / ({ name = "none" } | count_over_time())`)).toEqual({});
  });

  test('evaluates arithmetic between metrics and scalars', async () => {
    const { count_over_time: spans = 0 } = (await evaluate('{} | count_over_time()')) as Record<string, number>;
    for (const [q, value] of [
      [`${countAll} / 2.5`, spans / 2.5],
      [`100 - ${countAll}`, 100 - spans],
      [`${countAll} * (-100)`, -100 * spans],
      [`-1 + 2 * 3 + ${countAll} * 2 - 3 / 2`, 5 + 2 * spans - 1],
      [`(${countAll} * 1000) / (1024 * 1024)`, (spans * 1_000) / (1_024 * 1_024)],
      [`100 * ${countAll} / ${countAll} > 99.5`, 100],
      [`2 * ${countAll} | topk(1)`, 2 * spans],
    ] as const)
      expect(Object.values(await evaluate(q)), q).toEqual([round(value)]);
    expect(await evaluate(`${countAll} / 0`)).toEqual({});
    expect(await evaluate(`${countAll} * 0 > 1`)).toEqual({});
    const [kinds, doubled] = await Promise.all([evaluate(byKind), evaluate(`2 * ${byKind}`)]);
    expect(doubled).toEqual(Object.fromEntries(Object.entries(kinds).map(([kind, count]) => [kind, 2 * count])));
  });

  test.each([
    `${countAll} / 2s`,
    '100 * 2',
    `${countAll} / (1 - 1 / 0)`,
    `-${countAll}`,
    `${countAll} % ${countAll}`,
    `${countAll} / ({} | compare({ status = error }))`,
    `${countAll} / ({})`,
    `{} && ${countAll}`,
    Array.from({ length: 9 }, () => countAll).join(' + '),
  ])('rejects %s', async (q) => {
    const exchange = exchanges.find(({ id }) => id === 'range/30') as Exchange;
    const response = await replay({ ...exchange, query: { ...exchange.query, q, step: '3600s' } });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('invalid TraceQL query')]);
  });

  const comparison = exchanges.find(({ id }) => id === 'range/31') as Exchange;
  const runCompare = async (compare: string): Promise<MetricBody['series']> => {
    const q = `{ resource.service.name = "pulse" } | ${compare}`;
    const response = await replay({ ...comparison, query: { ...comparison.query, q } });
    expect(response.status).toBe(200);
    expect(response.headers.get('quorate-gaps')).toBeNull();
    return ((await response.json()) as MetricBody).series;
  };

  test('compare() counts each value in the selected spans and in the baseline', async () => {
    const series = await runCompare('compare({ status = error })');
    expect(normalizeSeries({ series })).toEqual(normalizeSeries(correctComparison(comparison.body as MetricBody)));
  });

  test('compare() returns the most frequent values, and selects spans only in the given time range', async () => {
    const sumByName = (series: MetricBody['series'], side: string): number[] =>
      series
        .filter(({ labels }) => labels[1]?.key === 'name' && JSON.stringify(labels[0]?.value).includes(`"${side}"`))
        .map(({ samples = [] }) => samples.reduce((sum, { value = 0 }) => sum + value, 0));
    expect(sumByName(await runCompare('compare({ status = error }, 1)'), 'baseline')).toEqual([6]);
    const start = BigInt(comparison.query['start'] ?? 0) * 1_000_000_000n;
    const countSelected = async (from: bigint, to: bigint): Promise<number[]> =>
      sumByName(await runCompare(`compare({ status = error }, 10, ${from}, ${to})`), 'selection');
    expect(await countSelected(start, start + 3_600_000_000_000n)).toEqual([3]);
    expect(await countSelected(start - 10n, start)).toEqual([]);
  });

  test.each([
    'compare()',
    'compare({}, 0)',
    'compare({}, 1.5)',
    'compare({}, 10, 5)',
    'compare({}, 10, 5, 5)',
    'compare({}, 10, 5, 6, 7)',
  ])('rejects %s', async (compare) => {
    const response = await replay({ ...comparison, query: { ...comparison.query, q: `{} | ${compare}` } });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('invalid TraceQL query')]);
  });
});
