/** TraceQL metrics over several cells equal those of a single reference node that has all their spans. */
import { Packr } from 'msgpackr';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { decodeCellCounts } from '../../../src/api/tempo/cell-counts.ts';
import { limits } from '../../../src/common/limits.ts';
import { TestNode } from '../../api/test-node.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { FederatedCells } from './federated-cells.ts';

interface Metrics {
  readonly series: readonly { readonly labels: readonly object[] }[];
}

const { countedBytesMax } = limits;
const nowMs = Date.now();
const secondsAgo = (seconds: number): string => String(Math.floor(nowMs / 1_000) - seconds);
let cells: FederatedCells;
let reference: TestNode;

beforeAll(async () => {
  [cells, reference] = await Promise.all([FederatedCells.start(3), TestNode.start()]);
  for (let trace = 0; trace < 40; trace += 1)
    for (const [depth, service] of ['shop', 'cart', 'bank'].entries()) {
      const body = JSON.stringify(createExport(trace, depth, service));
      // The third cell stays empty.
      for (const url of [reference.url, cells.nodes[(trace + depth) % 2]?.url ?? '']) await send(url, body);
    }
});
afterEach(() => {
  Object.assign(limits, { countedBytesMax });
  cells.responseTransforms.clear();
});
afterAll(async () => {
  await Promise.all([cells.stop(), reference.stop()]);
});

async function send(url: string, body: string): Promise<void> {
  await eventually('the export to be accepted', async () => {
    const headers = { 'content-type': 'application/json' };
    return (await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).ok;
  });
}

/** Creates an export with the span at `depth` in a call chain of three. */
function createExport(trace: number, depth: number, service: string): object {
  const toSpanId = (span: number): string => `${trace}`.padStart(15, 'e') + span;
  const startMs = nowMs - 60_000 * trace - 1_000;
  const span = {
    traceId: `${trace}`.padStart(32, 'e'),
    spanId: toSpanId(depth + 1),
    ...(depth === 0 ? {} : { parentSpanId: toSpanId(depth) }),
    name: `step ${trace % 4}`,
    kind: 1 + (trace % 3),
    startTimeUnixNano: `${startMs}000000`,
    endTimeUnixNano: `${startMs + 2 ** (trace % 9)}000000`,
    status: { code: trace % 5 === 0 ? 2 : 0 },
    attributes: [
      { key: 'user', value: { stringValue: `${trace % 3}` } },
      { key: 'items', value: { intValue: `${trace % 7}` } },
    ],
  };
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  return { resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] };
}

/** Returns the series keyed by their labels, because their order is unspecified. */
async function fetchSeries(url: string, path: string, parameters: object): Promise<ReadonlyMap<string, object>> {
  // The number of exemplars would depend on the speed of the machine.
  const query = new URLSearchParams({
    start: secondsAgo(3_000),
    end: secondsAgo(-60),
    exemplars: '0',
    ...parameters,
  }).toString();
  const { series } = await eventually(`a response from ${url}`, async () => {
    const response = await fetch(`${url}/tempo/api/metrics/${path}?${query}`);
    // On a busy machine, the query can time out before all spans are read.
    if (response.status === 503 || response.headers.has('quorate-gaps')) return false;
    expect(response.status).toBe(200);
    return (await response.json()) as Metrics;
  });
  return new Map(series.map((item) => [JSON.stringify(item.labels), item]));
}

test.each([
  '{} | rate()',
  '{} | count_over_time() by (resource.service.name, kind)',
  '{} | quantile_over_time(duration, .5, .9) by (resource.service.name)',
  '{} | histogram_over_time(duration)',
  '{} | sum_over_time(span.items) by (span.user)',
  '{ span.items > 3 } | avg_over_time(duration) by (name)',
  '{} | rate() by (name) | topk(2)',
  '({ status = error } | rate() by (resource.service.name)) / ({} | rate() by (resource.service.name))',
  '{ resource.service.name = "shop" } >> {} | count_over_time() by (resource.service.name)',
  '{} | compare({ resource.service.name = "cart" })',
])('%s returns the same series as a single node', async (q) => {
  const expected = await fetchSeries(reference.url, 'query_range', { q, step: '90s' });
  expect(expected.size).toBeGreaterThan(0);
  expect(await fetchSeries(cells.url, 'query_range', { q, step: '90s' })).toEqual(expected);
  expect(await fetchSeries(cells.url, 'query', { q })).toEqual(await fetchSeries(reference.url, 'query', { q }));
});

test('if one cell falls back to per-minute rollups, the other cells use the same steps', async () => {
  const limit = 100 * 1_024;
  const large = { key: 'picture', value: { stringValue: new SeededRandom(1).bytes(2 * limit).toString('base64') } };
  const span = { traceId: 'f'.repeat(32), spanId: 'f'.repeat(16), startTimeUnixNano: `${nowMs}000000` };
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...span, attributes: [large] }] }] }] });
  for (const url of [reference.url, cells.nodes[0]?.url ?? '']) await send(url, body);
  Object.assign(limits, { countedBytesMax: limit });
  const q = '{} | count_over_time()';
  // Compare only the totals, because a span can be stored in a different minute than the one in which it started.
  const fetchCounts = async (url: string): Promise<[spans: number, samples: number]> => {
    const [{ samples }] = [...(await fetchSeries(url, 'query_range', { q, step: '90s' })).values()] as [
      { samples: { value?: number }[] },
    ];
    return [samples.reduce((sum, { value = 0 }) => sum + value, 0), samples.length];
  };
  const [spans, samples] = await fetchCounts(reference.url);
  expect(spans).toBe(121);
  expect(await fetchCounts(cells.url)).toEqual([spans, samples]);
  const errorRatio = '({ status = error } | rate()) / ({} | rate())';
  expect(await fetchSeries(cells.url, 'query', { q: errorRatio })).toEqual(
    await fetchSeries(reference.url, 'query', { q: errorRatio }),
  );
});

test('if one cell has counted only its newest spans, the response has no earlier samples', async () => {
  const completeFromMs = nowMs - 600_000;
  cells.responseTransforms.set(1, (body) =>
    new Packr({ useRecords: false }).pack({
      ...decodeCellCounts(body),
      // The cell's counts before this time are incomplete.
      wholeFromNs: BigInt(completeFromMs) * 1_000_000n,
    }),
  );
  const [series] = [...(await fetchSeries(cells.url, 'query_range', { q: '{} | rate()', step: '60s' })).values()] as [
    { samples: { timestampMs: string }[] },
  ];
  const times = series.samples.map(({ timestampMs }) => Number(timestampMs));
  expect(Math.min(...times)).toBeGreaterThan(completeFromMs);
  expect(times.length).toBeGreaterThan(5);
});
