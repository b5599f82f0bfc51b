/**
 * Requests of Grafana, and what a real Tempo answers to them (main ad33aa8f of 2026-08-21) after it got `inputs.jsonl`.
 * Quorate must answer the same. Where Tempo's answer is a fault or an accident (`odd`), the sensible answer counts as well.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Attributes, readTrace } from '../../../src/otlp/read-trace.ts';
import { makeMessageTag, iterateNestedMessages } from '../../../src/otlp/read-object.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { allocatePort } from '../../../cluster/local-ports.ts';
import { OneNode } from '../one-node.ts';

/** Trace ids, each with the ids of the spans that match. */
type Matches = Readonly<Record<string, readonly string[]>>;

interface Exchange {
  readonly id: string;
  readonly about: string;
  readonly path: string;
  readonly query: Readonly<Record<string, string | number>>;
  readonly accept?: string;
  readonly status: number;
  readonly body: unknown;
  readonly odd?: string;
  readonly sensible?: Matches;
}

const here = new URL('.', import.meta.url);
const linesOf = (text: string): string[] => text.trim().split('\n');
const exchanges = linesOf(gunzipSync(readFileSync(new URL('exchanges.jsonl.gz', here))).toString()).map(
  (line) => JSON.parse(line) as Exchange,
);
const at = (...paths: readonly string[]): Exchange[] =>
  exchanges.filter(({ path }) => paths.some((one) => path.startsWith(one)));

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  for (const body of linesOf(readFileSync(new URL('inputs.jsonl', here), 'utf8'))) {
    const answer = await fetch(`${node.url}/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    });
    expect(answer.status).toBe(200);
  }
});
afterAll(async () => node.stop());

async function ask({ path, query, accept = 'application/json' }: Exchange): Promise<Response> {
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

const inOrder = <Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] =>
  items.toSorted((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1));
const sortedAttributes = <Holder extends { readonly attributes?: Span['attributes'] | undefined }>(
  holder: Holder,
): Holder =>
  holder.attributes === undefined
    ? holder
    : {
        ...holder,
        attributes: inOrder(
          holder.attributes.filter(({ value }) => JSON.stringify(value) !== missing),
          (one) => JSON.stringify(one),
        ),
      };
/** Tempo says so of some attributes that a span does not have, and of others not. */
const missing = '{"stringValue":"nil"}';

/** Tempo leaves out the zeros in front of a trace id, so that it is found nowhere else. */
const whole = (traceId: string): string => traceId.padStart(32, '0');

/** `spanSet` is what the corpus leaves out. */
function sorted({ traces }: SearchBody): object[] {
  return inOrder(
    traces.map(({ traceID, spanSets, ...trace }) => ({
      traceID: whole(traceID),
      ...trace,
      spanSet: undefined,
      ...(spanSets && {
        spanSets: inOrder(
          spanSets.map((set) => ({
            ...sortedAttributes(set),
            // If there are more, chance says which ones are answered.
            spans:
              set.spans.length < set.matched
                ? set.spans.length
                : inOrder(
                    set.spans.map(sortedAttributes),
                    ({ startTimeUnixNano, spanID }) => startTimeUnixNano + spanID,
                  ),
          })),
          (set) => JSON.stringify(set.attributes),
        ),
      }),
    })),
    ({ traceID }) => traceID,
  );
}

/** Numbers are compared as numbers, so 500.0 finds 500. */
const otherwise: Readonly<Record<string, Matches>> = {
  'values/08': {
    b2b00000000000000000000000000002: ['b200000000000002'],
    ccb00000000000000000000000000004: ['cc00000000000004'],
    ccb00000000000000000000000000008: ['cc00000000000008'],
    ccb0000000000000000000000000000c: ['cc0000000000000c'],
  },
  'values/15': { '99b00000000000000000000000000009': ['9900000000000004', '9900000000000009', '990000000000000a'] },
  // The documentation of Tempo 3 says that `!=` denies all elements of a list. Its storage still answers by one of them.
  'values/33': {},
};
/** Tempo's default limits of time. Quorate has none. */
const notRefused = new Set(['bad-parameters/07', 'rest/09']);
/** Of two roots, Tempo gives the lower numbers to the one that starts last. So only traces and spans are compared. */
const onlyMatches = new Set(['structure/39']);

const matchesIn = ({ traces }: SearchBody): Matches =>
  Object.fromEntries(
    traces.map(({ traceID, spanSets = [] }) => [
      whole(traceID),
      spanSets.flatMap(({ spans }) => spans.map(({ spanID }) => spanID)).toSorted(),
    ]),
  );

describe('a search', () => {
  test.each(at('/api/search').filter(({ path }) => path === '/api/search'))('$id: $about', async (exchange) => {
    const answer = await ask(exchange);
    const { id, status, body, odd } = exchange;
    const matches = otherwise[id] ?? (onlyMatches.has(id) ? matchesIn(body as SearchBody) : exchange.sensible);
    if (matches !== undefined) {
      expect(answer.status).toBe(200);
      expect(matchesIn((await answer.json()) as SearchBody)).toEqual(matches);
      return;
    }
    const text = await answer.text();
    expect(answer.status, text).toBe(notRefused.has(id) ? 200 : status);
    if (status !== 200) expect(text).not.toBe('');
    else if (odd === undefined) expect(sorted(JSON.parse(text) as SearchBody)).toEqual(sorted(body as SearchBody));
  });
});

type Listed = { readonly type?: string; readonly value?: string } | string;
interface ListBody {
  readonly scopes?: readonly { readonly name: string; readonly tags: readonly string[] }[];
  readonly tagNames?: readonly string[];
  readonly tagValues?: readonly Listed[];
}

/** The empty text is left out in Tempo's answer, and Grafana does not show it. */
const isShown = (value: Listed): boolean => (typeof value === 'string' ? value !== '' : (value.value ?? '') !== '');

function listed({ scopes, tagNames, tagValues }: ListBody): object {
  return {
    scopes: scopes && inOrder(scopes, ({ name }) => name).map(({ name, tags }) => ({ name, tags: tags.toSorted() })),
    tagNames: tagNames?.toSorted(),
    tagValues: tagValues && inOrder(tagValues.filter(isShown), (value) => JSON.stringify(value)),
  };
}

describe('a list of names or values', () => {
  test.each(at('/api/v2/search/tag', '/api/search/tag'))('$id: $about', async (exchange) => {
    const answer = await ask(exchange);
    const text = await answer.text();
    expect(answer.status, text).toBe(exchange.status);
    if (exchange.status !== 200) expect(text).not.toBe('');
    else if (exchange.odd === undefined)
      expect(listed(JSON.parse(text) as ListBody)).toEqual(listed(exchange.body as ListBody));
  });
});

/** Both as objects: Tempo writes kinds as words and ids in base64, and has its own order of attributes. */
function spansIn(trace: Uint8Array): object[] {
  const spans = readTrace(trace).map(({ resource, scope, ...span }) => ({
    ...span,
    resource: byKey(resource.attributes),
    scope: { ...scope, attributes: byKey(scope.attributes) },
    attributes: byKey(span.attributes),
  }));
  return inOrder(spans, ({ spanId, startTimeUnixNano }) => `${spanId}${startTimeUnixNano}`);
}
const byKey = (attributes: Attributes): Attributes => inOrder(attributes, ([key]) => key);

/** `{1: trace}` */
function traceIn(response: Uint8Array): Uint8Array {
  const [first] = iterateNestedMessages(new WireReader(response), makeMessageTag(1));
  if (first === undefined) throw new Error('there is no trace');
  return first.bytes.subarray(first.offset, first.end);
}

describe('a trace', () => {
  test.each(at('/api/traces/', '/api/v2/traces/'))('$id: $about', async (exchange) => {
    const answer = await ask(exchange);
    const bytes = Buffer.from(await answer.arrayBuffer());
    expect(answer.status, bytes.toString()).toBe(exchange.status);
    if (exchange.status !== 200) return;
    const isV2 = exchange.path.startsWith('/api/v2');
    expect(answer.headers.get('content-type')).toContain(exchange.accept);
    if (exchange.accept === 'application/protobuf') {
      const theirs = Buffer.from((exchange.body as { readonly base64: string }).base64, 'base64');
      expect(spansIn(isV2 ? traceIn(bytes) : bytes)).toEqual(spansIn(isV2 ? traceIn(theirs) : theirs));
      return;
    }
    const own = JSON.parse(bytes.toString()) as TraceBody;
    const theirs = exchange.body as TraceBody;
    // The spans in JSON are those of the lookup, which has tests of its own.
    expect(Object.keys(own)).toEqual(Object.keys(theirs));
    expect(Object.keys(own.trace ?? {})).toEqual(Object.keys(theirs.trace ?? {}));
    expect(namesIn(own)).toEqual(namesIn(theirs));
  });
});

interface TraceBody {
  readonly batches?: readonly Resource[];
  readonly trace?: { readonly resourceSpans?: readonly Resource[] };
}
interface Resource {
  readonly scopeSpans: readonly { readonly spans: readonly { readonly name: string }[] }[];
}
const namesIn = ({ batches, trace }: TraceBody): string[] =>
  (batches ?? trace?.resourceSpans ?? [])
    .flatMap(({ scopeSpans }) => scopeSpans.flatMap(({ spans }) => spans.map(({ name }) => name)))
    .toSorted();

test.each(['rest/01', 'rest/03'])('%s is answered with the same word', async (id) => {
  const exchange = exchanges.find((one) => one.id === id) as Exchange;
  const answer = await ask(exchange);
  expect([answer.status, await answer.text()]).toEqual([200, exchange.body]);
});

test('with --tempo-port, the same is served without a prefix', async () => {
  const port = await allocatePort();
  const other = await OneNode.start({ toolPorts: { tempo: { host: 'localhost', port } } });
  for (const host of ['127.0.0.1', 'localhost']) {
    expect(await (await fetch(`http://${host}:${port}/api/echo`)).text()).toBe('echo');
    expect(await (await fetch(`http://${host}:${port}/api/search?q={}`)).json()).toEqual({ traces: [], metrics: {} });
  }
  expect((await fetch(`${other.url}/api/echo`)).status).toBe(404);
  await other.stop();
});

test('old versions of Grafana learn that there is no streaming', async () => {
  const answer = await fetch(`${node.url}/tempo/api/status/buildinfo`);
  expect(await answer.json()).toEqual({ version: '2.1.0' });
});

test.each(['/api/nothing', '/api/overrides', '/api/search/tag/x', '/api/v2/traces/diff/x'])(
  '%s is not found',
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

/** Values to nine digits: sums of doubles depend on their order. */
const rounded = (value = 0): number => Number(value.toPrecision(9));
const measuredIn = ({ series }: MetricBody): object[] =>
  inOrder(
    series.map(({ labels, samples, value }) => ({
      labels,
      samples: samples?.map((sample) => [sample.timestampMs, rounded(sample.value)]),
      value: samples === undefined ? rounded(value) : undefined,
    })),
    ({ labels }) => JSON.stringify(labels),
  );

/**
 * A comparison in which Tempo's faults are corrected: it counts `resource.service.name` twice, and names attributes that no
 * span has, with the value `nil`.
 */
function corrected({ series }: MetricBody): MetricBody {
  const isTotal = ({ labels }: MetricBody['series'][number]): boolean =>
    JSON.stringify(labels[0]?.value).includes('_total');
  const nameOf = ({ labels }: MetricBody['series'][number]): string => labels[1]?.key ?? '';
  const isNil = ({ labels }: MetricBody['series'][number]): boolean => JSON.stringify(labels[1]?.value) === missing;
  const missed = new Set(series.filter((one) => !isTotal(one) && isNil(one)).map(nameOf));
  return {
    series: series
      .filter((one) => !missed.has(nameOf(one)))
      .map((one) =>
        nameOf(one) === 'resource.service.name'
          ? { ...one, samples: (one.samples ?? []).map(({ value = 0, ...time }) => ({ ...time, value: value / 2 })) }
          : one,
      ),
  };
}

describe('a metric', () => {
  test.each(at('/api/metrics'))('$id: $about', async (exchange) => {
    const answer = await ask(exchange);
    const text = await answer.text();
    expect(answer.status, text).toBe(notRefused.has(exchange.id) ? 200 : exchange.status);
    if (exchange.status !== 200) expect(text).not.toBe('');
    else if (exchange.odd === undefined)
      expect(measuredIn(JSON.parse(text) as MetricBody)).toEqual(measuredIn(exchange.body as MetricBody));
  });

  /** The last value of each series, by its labels. */
  const calculating = async (q: string): Promise<object> => {
    const exchange = exchanges.find(({ id }) => id === 'range/30') as Exchange;
    const answer = await ask({ ...exchange, query: { ...exchange.query, q, step: '3600s' } });
    const text = await answer.text();
    expect(answer.status, text).toBe(200);
    return Object.fromEntries(
      (JSON.parse(text) as MetricBody).series.map(({ labels, samples = [] }) => [
        labels.map(({ value }) => Object.values(value as object).join('')).join(' '),
        rounded(samples.at(-1)?.value),
      ]),
    );
  };
  const all = '({} | count_over_time())';
  const byKind = '({} | count_over_time() by (kind))';

  test('metrics are calculated with one another, series by series', async () => {
    const name = 'count_over_time';
    const { [name]: spans = 0 } = (await calculating('{} | count_over_time()')) as Record<string, number>;
    expect(await calculating(`${all} + ${all} * ${all}`)).toEqual({
      [`(${name} + (${name} * ${name}))`]: spans + spans * spans,
    });
    expect(await calculating(`(${all} + ${all}) * ${all}`)).toEqual({
      [`((${name} + ${name}) * ${name})`]: 2 * spans * spans,
    });
    const kinds = (await calculating('{} | count_over_time() by (kind)')) as Record<string, number>;
    expect(Object.keys(kinds).length).toBeGreaterThan(2);
    const shares = Object.entries(kinds).map(([kind, count]): [string, number] => [kind, rounded(count / spans)]);
    expect(await calculating(`${byKind} / ${all}`)).toEqual(Object.fromEntries(shares));
    const high = shares.filter(([, share]) => share > 0.2);
    expect(high.length).toBeLessThan(shares.length);
    expect(await calculating(`${byKind} / ${all} > 0.2`)).toEqual(Object.fromEntries(high));
    expect(await calculating(`${byKind} / ${byKind}`)).toEqual(Object.fromEntries(shares.map(([kind]) => [kind, 1])));
    expect(await calculating(`${all} / ({ name = "none" } | count_over_time())`)).toEqual({});
  });

  test('metrics are calculated with numbers, too', async () => {
    const { count_over_time: spans = 0 } = (await calculating('{} | count_over_time()')) as Record<string, number>;
    for (const [q, value] of [
      [`${all} / 2.5`, spans / 2.5],
      [`100 - ${all}`, 100 - spans],
      [`${all} * (-100)`, -100 * spans],
      [`-1 + 2 * 3 + ${all} * 2 - 3 / 2`, 5 + 2 * spans - 1],
      [`(${all} * 1000) / (1024 * 1024)`, (spans * 1_000) / (1_024 * 1_024)],
      [`100 * ${all} / ${all} > 99.5`, 100],
      [`2 * ${all} | topk(1)`, 2 * spans],
    ] as const)
      expect(Object.values(await calculating(q)), q).toEqual([rounded(value)]);
    expect(await calculating(`${all} / 0`)).toEqual({});
    expect(await calculating(`${all} * 0 > 1`)).toEqual({});
    const [kinds, doubled] = await Promise.all([calculating(byKind), calculating(`2 * ${byKind}`)]);
    expect(doubled).toEqual(Object.fromEntries(Object.entries(kinds).map(([kind, count]) => [kind, 2 * count])));
  });

  test.each([
    `${all} / 2s`,
    '100 * 2',
    `${all} / (1 - 1 / 0)`,
    `-${all}`,
    `${all} % ${all}`,
    `${all} / ({} | compare({ status = error }))`,
    `${all} / ({})`,
    `{} && ${all}`,
    Array.from({ length: 9 }, () => all).join(' + '),
  ])('%s is refused', async (q) => {
    const exchange = exchanges.find(({ id }) => id === 'range/30') as Exchange;
    const answer = await ask({ ...exchange, query: { ...exchange.query, q, step: '3600s' } });
    expect([answer.status, await answer.text()]).toEqual([400, expect.stringContaining('invalid TraceQL query')]);
  });

  const comparison = exchanges.find(({ id }) => id === 'range/31') as Exchange;
  const comparing = async (compare: string): Promise<MetricBody['series']> => {
    const q = `{ resource.service.name = "pulse" } | ${compare}`;
    const answer = await ask({ ...comparison, query: { ...comparison.query, q } });
    expect(answer.status).toBe(200);
    expect(answer.headers.get('quorate-partial')).toBeNull();
    return ((await answer.json()) as MetricBody).series;
  };

  test('compare() says how often each value occurs on selected spans, and on all others', async () => {
    const series = await comparing('compare({ status = error })');
    expect(measuredIn({ series })).toEqual(measuredIn(corrected(comparison.body as MetricBody)));
  });

  test('compare() answers the most frequent values, and only selects spans of the time that is named', async () => {
    const beats = (series: MetricBody['series'], side: string): number[] =>
      series
        .filter(({ labels }) => labels[1]?.key === 'name' && JSON.stringify(labels[0]?.value).includes(`"${side}"`))
        .map(({ samples = [] }) => samples.reduce((sum, { value = 0 }) => sum + value, 0));
    expect(beats(await comparing('compare({ status = error }, 1)'), 'baseline')).toEqual([6]);
    const start = BigInt(comparison.query['start'] ?? 0) * 1_000_000_000n;
    const selected = async (from: bigint, to: bigint): Promise<number[]> =>
      beats(await comparing(`compare({ status = error }, 10, ${from}, ${to})`), 'selection');
    expect(await selected(start, start + 3_600_000_000_000n)).toEqual([3]);
    expect(await selected(start - 10n, start)).toEqual([]);
  });

  test.each([
    'compare()',
    'compare({}, 0)',
    'compare({}, 1.5)',
    'compare({}, 10, 5)',
    'compare({}, 10, 5, 5)',
    'compare({}, 10, 5, 6, 7)',
  ])('%s is refused', async (compare) => {
    const answer = await ask({ ...comparison, query: { ...comparison.query, q: `{} | ${compare}` } });
    expect([answer.status, await answer.text()]).toEqual([400, expect.stringContaining('invalid TraceQL query')]);
  });
});
