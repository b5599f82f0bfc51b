/** Metrics of TraceQL over several cells are those of one node that has all their spans. */
import { Packr } from 'msgpackr';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { decodeCellCounts } from '../../../src/api/tempo/cell-counts.ts';
import { limits } from '../../../src/common/limits.ts';
import { OneNode } from '../../api/one-node.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { JoinedCells } from './federated-cells.ts';

interface Metrics {
  readonly series: readonly { readonly labels: readonly object[] }[];
}

const { countedBytesMax } = limits;
const nowMs = Date.now();
const secondsAgo = (seconds: number): string => String(Math.floor(nowMs / 1_000) - seconds);
let cells: JoinedCells;
let one: OneNode;

beforeAll(async () => {
  [cells, one] = await Promise.all([JoinedCells.start(3), OneNode.start()]);
  for (let trace = 0; trace < 40; trace += 1)
    for (const [at, service] of ['shop', 'cart', 'bank'].entries()) {
      const body = JSON.stringify(exportOf(trace, at, service));
      // The third cell has none.
      for (const url of [one.url, cells.nodes[(trace + at) % 2]?.url ?? '']) await send(url, body);
    }
});
afterEach(() => {
  Object.assign(limits, { countedBytesMax });
  cells.changes.clear();
});
afterAll(async () => {
  await Promise.all([cells.stop(), one.stop()]);
});

async function send(url: string, body: string): Promise<void> {
  await eventually('room for an export', async () => {
    const headers = { 'content-type': 'application/json' };
    return (await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).ok;
  });
}

/** One of three spans that call each other. */
function exportOf(trace: number, at: number, service: string): object {
  const idOf = (span: number): string => `${trace}`.padStart(15, 'e') + span;
  const startMs = nowMs - 60_000 * trace - 1_000;
  const span = {
    traceId: `${trace}`.padStart(32, 'e'),
    spanId: idOf(at + 1),
    ...(at === 0 ? {} : { parentSpanId: idOf(at) }),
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

/** Series have no order. */
async function seriesOf(url: string, path: string, parameters: object): Promise<ReadonlyMap<string, object>> {
  const query = new URLSearchParams({ start: secondsAgo(3_000), end: secondsAgo(-60), ...parameters }).toString();
  const { series } = await eventually(`an answer of ${url}`, async () => {
    const answer = await fetch(`${url}/tempo/api/metrics/${path}?${query}`);
    // On a busy machine, the time can be up before all was read.
    if (answer.status === 503 || answer.headers.has('quorate-partial')) return false;
    expect(answer.status).toBe(200);
    return (await answer.json()) as Metrics;
  });
  return new Map(series.map((found) => [JSON.stringify(found.labels), found]));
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
])('%s', async (q) => {
  const expected = await seriesOf(one.url, 'query_range', { q, step: '90s' });
  expect(expected.size).toBeGreaterThan(0);
  expect(await seriesOf(cells.url, 'query_range', { q, step: '90s' })).toEqual(expected);
  expect(await seriesOf(cells.url, 'query', { q })).toEqual(await seriesOf(one.url, 'query', { q }));
});

test('if one cell has so many spans that it only counts them by the minute, the others use its steps', async () => {
  const limit = 100 * 1_024;
  const large = { key: 'picture', value: { stringValue: new SeededRandom(1).bytes(2 * limit).toString('base64') } };
  const span = { traceId: 'f'.repeat(32), spanId: 'f'.repeat(16), startTimeUnixNano: `${nowMs}000000` };
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...span, attributes: [large] }] }] }] });
  for (const url of [one.url, cells.nodes[0]?.url ?? '']) await send(url, body);
  Object.assign(limits, { countedBytesMax: limit });
  const q = '{} | count_over_time()';
  // The minute in which a node has stored a span can be another one than that in which the span began.
  const counts = async (url: string): Promise<[spans: number, samples: number]> => {
    const [{ samples }] = [...(await seriesOf(url, 'query_range', { q, step: '90s' })).values()] as [
      { samples: { value?: number }[] },
    ];
    return [samples.reduce((sum, { value = 0 }) => sum + value, 0), samples.length];
  };
  const [spans, samples] = await counts(one.url);
  expect(spans).toBe(121);
  expect(await counts(cells.url)).toEqual([spans, samples]);
  const share = '({ status = error } | rate()) / ({} | rate())';
  expect(await seriesOf(cells.url, 'query', { q: share })).toEqual(await seriesOf(one.url, 'query', { q: share }));
});

test('if one cell has counted only the newest spans, the answer has no earlier samples', async () => {
  const wholeFrom = nowMs - 600_000;
  cells.changes.set(1, (body) =>
    new Packr({ useRecords: false }).pack({ ...decodeCellCounts(body), wholeFromNs: BigInt(wholeFrom) * 1_000_000n }),
  );
  const [found] = [...(await seriesOf(cells.url, 'query_range', { q: '{} | rate()', step: '60s' })).values()] as [
    { samples: { timestampMs: string }[] },
  ];
  const times = found.samples.map(({ timestampMs }) => Number(timestampMs));
  expect(Math.min(...times)).toBeGreaterThan(wholeFrom);
  expect(times.length).toBeGreaterThan(5);
});
