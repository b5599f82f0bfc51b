/** TraceQL filters and metrics give the same results on columns as on whole spans, whatever the types of the values. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { nsPerMinute } from '../../../src/common/units.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import type { SearchOptions } from '../../../src/query/search/search.ts';
import { compileExpressionPredicate } from '../../../src/query/traceql/evaluate.ts';
import { MetricAggregator } from '../../../src/query/traceql/metric-aggregator.ts';
import { type BaseMetric, listBaseMetrics, measureTraces, SpanMetric } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import type { AnyValue, NaiveSpan } from '../../query/naive-search.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { encodeNaiveSpans, EngineCluster, packingNode } from './engine-cluster.ts';
import { createSpan, lastHour, listNumbers } from './plain-spans.ts';

const stepNs = 20n * nsPerMinute;
const grid = { firstNs: lastHour.fromNs + stepNs, stepNs, count: 3, afterNs: lastHour.fromNs };

const strings = ['', 'a', 'ab', 'abc', 'b.c', 'xaby', 'a\nb', 'größe', 'a\uFFFD', '5', '5.0', 'true'];
const integers = [-7n, 0n, 1n, 2n, 3n, 4n, 5n, 1_024n, 1_025n, 2n ** 31n - 1n, 2n ** 31n, 2n ** 40n];
const doubles = [-0.5, 0.25, 1, 1.5, 2, 4.75, 5, 19.99];
const finiteValues: AnyValue[] = [
  ...strings.map((stringValue) => ({ stringValue })),
  ...integers.map((value) => ({ intValue: String(value) })),
  ...doubles.map((doubleValue) => ({ doubleValue })),
  { boolValue: true },
  { arrayValue: { values: [{ stringValue: 'ab' }, { intValue: '5' }] } },
  { kvlistValue: { values: toKeyValues({ v: 'ab' }) } },
  {},
];
const extremeValues = [{ intValue: String(2n ** 53n + 1n) }, { doubleValue: 'NaN' }, { doubleValue: 'Infinity' }];

/** Each value occurs on a span, on a span that overrides its resource, on a resource, on an event, and after another. */
function createSpans(values: readonly AnyValue[]): NaiveSpan[] {
  const createResource = (attributes: NonNullable<NaiveSpan['attributes']> = []) => ({
    attributes: [...toKeyValues({ 'service.name': 'shop' }), ...attributes],
  });
  const variants = values.flatMap((value): Partial<NaiveSpan>[] => {
    const attributes = [{ key: 'v', value }];
    return [
      { attributes },
      { attributes, resource: createResource(toKeyValues({ v: 'ab' })) },
      { resource: createResource(attributes) },
      { events: [{ name: 'retry', attributes }] },
      { attributes: [...toKeyValues({ v: 5 }), ...attributes] },
    ];
  });
  return variants.map((variant, trace) => ({ ...createSpan(trace, {}, trace % 60), name: `s${trace}`, ...variant }));
}

/** The first spans are in runs, and the last ones in packs and blocks. */
async function launch(spans: readonly NaiveSpan[], spansPerExport: number) {
  const cluster = await EngineCluster.launch([packingNode]);
  const [node] = cluster.nodes;
  for (let start = 0; start < spans.length; start += spansPerExport)
    await cluster.send(node, spans.slice(start, start + spansPerExport));
  await cluster.settle();
  await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  const read = async (
    query: string,
    measure: (base: BaseMetric, view: SearchOptions) => ReturnType<SpanMetric['scan']>,
  ) => {
    const [base] = listBaseMetrics(parseTraceql(query));
    const { searches } = node.runningStore.getScopedReadApi({ services: null });
    const response = searches.withSearchView(60_000, 'stale', (view) => measure(base as BaseMetric, view));
    return (await cluster.scheduler.complete(response)).series.toTimeSeries(null);
  };
  return {
    scanColumns: (query: string) => read(query, (base, view) => (SpanMetric.from(base) as SpanMetric).scan(view, grid)),
    readTraces: (query: string) => read(query, (base, view) => measureTraces(base, grid, view)),
  };
}

const tests = [
  ...['""', '"ab"', '"größe"', '"a\uFFFD"', '"5"', '5', '5.0', '4.75', '9007199254740993'].flatMap((constant) =>
    ['=', '!=', '<', '>='].map((operator) => `${operator} ${constant}`),
  ),
  ...['.*', '.*ab.*', 'ab.*', '.*b', 'a|ab', String.raw`b\\.*`, 'a.*|5', '(?i)AB.*', '.*\uFFFD.*', ''].flatMap(
    (pattern) => [`=~ "${pattern}"`, `!~ "${pattern}"`],
  ),
  '= true',
  '!= true',
  '= nil',
  '!= nil',
];

test('a filter selects the spans for which its expression holds', async () => {
  const spans = createSpans([...finiteValues, ...extremeValues]);
  const { scanColumns } = await launch(spans, 12);
  const decoded = decodeTrace(encodeNaiveSpans(spans));
  const filters = [
    ...tests.flatMap((condition) => [`span.v ${condition}`, `.v ${condition}`]),
    '5 < span.v',
    'resource.v =~ ".*b.*"',
    'span.v > 1 && span.v != 5',
    '.v =~ "a.*" || span.v < 2',
    '!(span.v = "ab")',
    'name > "s5" && .v != "a"',
  ];
  for (const filter of filters) {
    const query = `{ ${filter} } | count_over_time() by (name)`;
    const stage = parseTraceql(query).spans;
    if (stage.kind !== 'filter') throw new Error(`${filter} is not a filter`);
    const holds = compileExpressionPredicate(stage.expression);
    const names = (await scanColumns(query)).map(({ labels }) => String(labels[0]?.value));
    const expected = decoded.filter((span) => holds(span, null)).map(({ name }) => name);
    expect(names.toSorted(), filter).toEqual(expected.toSorted());
  }
});

test('a metric of an attribute has the same samples as on whole traces', async () => {
  const { scanColumns, readTraces } = await launch(createSpans(finiteValues), 12);
  for (const field of ['span.v', '.v'])
    for (const metric of ['sum', 'avg', 'min', 'max', 'histogram', 'quantile']) {
      const query = `{} | ${metric}_over_time(${field}${metric === 'quantile' ? ', .5, .9' : ''})`;
      for (const grouped of [query, `${query} by (resource.v)`])
        expect(await scanColumns(grouped), grouped).toEqual(await readTraces(grouped));
    }
});

test('plain values are neither tested nor classified one by one', async () => {
  const spans = listNumbers(1_500).map((trace) => ({
    ...createSpan(trace, { path: `/orders/${trace}`, bytes: 2 + trace }),
    endTimeUnixNano: String(lastHour.toNs + BigInt(trace) ** 4n),
  }));
  const { scanColumns, readTraces } = await launch(spans, 500);
  const decode = vi.spyOn(SpanFields.prototype, 'read');
  const classify = vi.spyOn(MetricAggregator.prototype, 'classify');
  onTestFinished(() => void [decode, classify].map((spy) => spy.mockRestore()));
  for (const query of [
    '{ span.path =~ ".*ders.*" } | rate()',
    '{ .path !~ "/carts.*" } | rate()',
    '{ span.path != "/" && span.bytes > 100 } | rate()',
    '{} | avg_over_time(span.bytes)',
    '{} | histogram_over_time(span.bytes)',
    '{} | quantile_over_time(duration, .5, .99) by (resource.service.name)',
  ]) {
    const expected = await readTraces(query);
    decode.mockClear();
    classify.mockClear();
    expect(await scanColumns(query), query).toEqual(expected);
    expect(decode.mock.calls.length + classify.mock.calls.length, query).toBeLessThan(50);
  }
});
