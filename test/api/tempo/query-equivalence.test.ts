/** Differential test: a random filter must find the same traces in TraceQL as in Quorate's query language. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { isDeep } from '../../support/depth.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { randomFilter } from '../../support/random-filter.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const filterCount = isDeep ? 2_000 : 100;
const blocks = 3;
const spansPerBatch = 150;
const startMs = Date.now() - 60_000;

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const workload = new OtlpWorkload({ seed: 1, batches: blocks, spansPerBatch, startMs });
  for (let batch = 0; batch < blocks; batch += 1) {
    const headers = { 'content-type': 'application/x-protobuf' };
    const body = new Uint8Array(workload.body(batch));
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  }
});
afterAll(async () => node.stop());

interface Page {
  readonly traces: readonly { readonly traceID?: string; readonly traceId?: string }[];
  readonly next?: string | null;
}

/** Returns the sorted trace IDs from all pages. */
async function findTraceIds(path: string, query: string): Promise<string[]> {
  const ids: string[] = [];
  for (let after = ''; ;) {
    const response = await fetch(`${node.url}${path}?limit=1000&q=${encodeURIComponent(query)}${after}`);
    const text = await response.text();
    expect(response.status, `${query}: ${text.slice(0, 200)}`).toBe(200);
    const { traces, next = null } = JSON.parse(text) as Page;
    ids.push(...traces.map(({ traceID, traceId }) => (traceID ?? traceId ?? '').padStart(32, '0')));
    if (next === null) return ids.toSorted();
    after = `&after=${next}`;
  }
}

test(`both languages find the same traces (SEED=${testSeed})`, async () => {
  const random = new SeededRandom(testSeed);
  let nonEmptyResults = 0;
  for (let iteration = 0; iteration < filterCount; iteration += 1) {
    const { traceql, native } = randomFilter(random);
    const nativeIds = await findTraceIds('/api/v1/traces', native);
    expect(await findTraceIds('/tempo/api/search', traceql), `${traceql}\n${native}`).toEqual(nativeIds);
    if (nativeIds.length > 0) nonEmptyResults += 1;
  }
  expect(nonEmptyResults).toBeGreaterThan(filterCount / 4);
});
