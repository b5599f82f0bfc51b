/** Random filters, asked in TraceQL and in the query language of Quorate: both must find the same traces. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { isDeep } from '../../support/depth.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { randomFilter } from '../../support/random-filter.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const filters = isDeep ? 2_000 : 100;
const blocks = 3;
const spansPerBatch = 150;
const startMs = Date.now() - 60_000;

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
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

/** Trace ids, from all pages. */
async function found(path: string, query: string): Promise<string[]> {
  const ids: string[] = [];
  for (let after = ''; ;) {
    const answer = await fetch(`${node.url}${path}?limit=1000&q=${encodeURIComponent(query)}${after}`);
    const text = await answer.text();
    expect(answer.status, `${query}: ${text.slice(0, 200)}`).toBe(200);
    const { traces, next = null } = JSON.parse(text) as Page;
    ids.push(...traces.map(({ traceID, traceId }) => (traceID ?? traceId ?? '').padStart(32, '0')));
    if (next === null) return ids.toSorted();
    after = `&after=${next}`;
  }
}

test(`the same traces are found (SEED=${testSeed})`, async () => {
  const random = new SeededRandom(testSeed);
  let withTraces = 0;
  for (let number = 0; number < filters; number += 1) {
    const { traceql, native } = randomFilter(random);
    const own = await found('/api/v1/traces', native);
    expect(await found('/tempo/api/search', traceql), `${traceql}\n${native}`).toEqual(own);
    if (own.length > 0) withTraces += 1;
  }
  expect(withTraces).toBeGreaterThan(filters / 4);
});
