/** TraceQL `compare()` over enough spans that each block is sampled. The estimates must match the true totals. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { TestNode } from '../test-node.ts';

const blocks = 4;
const spansPerBatch = 3_000;
const endSeconds = Math.ceil(Date.now() / 1_000) + 1;
const startMs = endSeconds * 1_000 - 20_000;

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  // Each batch has the same spans, with new IDs.
  const workload = new OtlpWorkload({ seed: 1, batches: 1, spansPerBatch, startMs });
  for (let batch = 0; batch < blocks; batch += 1) {
    const headers = { 'content-type': 'application/x-protobuf' };
    const body = new Uint8Array(workload.body(batch));
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  }
});
afterAll(async () => node.stop());

interface RangeResponse {
  readonly series: readonly {
    readonly labels: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
    readonly samples: readonly { readonly value?: number }[];
  }[];
}

async function queryRange(
  q: string,
): Promise<{ readonly partial: string | null; readonly counts: ReadonlyMap<string, number> }> {
  const range = { start: String(endSeconds - 3_600), end: String(endSeconds), step: '60s' };
  const response = await fetch(
    `${node.url}/tempo/api/metrics/query_range?${new URLSearchParams({ q, ...range }).toString()}`,
  );
  const text = await response.text();
  expect(response.status, text.slice(0, 200)).toBe(200);
  const counts = new Map<string, number>();
  for (const { labels, samples } of (JSON.parse(text) as RangeResponse).series) {
    const name = labels.map(({ key, value }) => `${key}=${value.stringValue}`).join(' ');
    counts.set(
      name,
      samples.reduce((sum, { value = 0 }) => sum + value, 0),
    );
  }
  return { partial: response.headers.get('quorate-gaps'), counts };
}

const countSpans = async (filter: string): Promise<number> =>
  (await queryRange(`{ ${filter} } | count_over_time()`)).counts.get('__name__=count_over_time') ?? 0;
const formatNsAgo = (seconds: number): string => `${endSeconds - seconds}000000000`;

test.each([
  ['kind = server', 'status = error', ''],
  ['true', 'duration > 50ms', ''],
  // The first time range contains all spans, and the second contains none.
  ['nestedSetParent < 0', 'status = error', `, 10, ${formatNsAgo(60)}, ${formatNsAgo(-60)}`],
  ['nestedSetParent < 0', 'status = error', `, 10, ${formatNsAgo(3_000)}, ${formatNsAgo(2_000)}`],
])('{ %s } | compare({ %s }%s) estimates the true totals', async (filter, selection, extraArguments) => {
  const { partial, counts } = await queryRange(`{ ${filter} } | compare({ ${selection} }${extraArguments})`);
  expect(partial).toBe('not-searched; reason=sample');
  const matching = await countSpans(filter);
  const selected = extraArguments.includes(formatNsAgo(2_000)) ? 0 : await countSpans(`${filter} && ${selection}`);
  expect(matching).toBeGreaterThan(selected);
  const total = (side: string): number => counts.get(`__meta_type=${side}_total name=nil`) ?? 0;
  // The tolerances allow for the rounding of each data point.
  expect(Math.abs(total('selection') - selected)).toBeLessThanOrEqual(2);
  expect(Math.abs(total('baseline') - (matching - selected))).toBeLessThanOrEqual(2);
  const kinds = [...counts].filter(([name]) => name.startsWith('__meta_type=baseline kind='));
  expect(Math.abs(kinds.reduce((sum, [, spans]) => sum + spans, 0) - (matching - selected))).toBeLessThanOrEqual(6);
});
