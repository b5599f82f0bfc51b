/**
 * A query with several span sets is counted on a sample of whole traces. Those counts are not scaled up, so the
 * response's accuracy field, `counted`, must report them as lower bounds.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import type { HistogramResult } from '../../../src/query/aggregate/span-histogram.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const traceCount = 2 * limits.sampleTracesMax;
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start();
  const attributes = [
    { key: 'pool', value: { stringValue: 'a' } },
    { key: 'tags', value: { arrayValue: { values: [{ stringValue: 'x' }, { stringValue: 'y' }] } } },
  ];
  const spans = Array.from({ length: traceCount }, (_, n) => {
    const startNs = toNs(Date.now() - 600_000 + 1_000 * n);
    return { trace: `t${n}`, id: 'a', startNs, endNs: startNs + 1n, fields: { attributes } };
  });
  await sendSpans(node.url, spans);
});
afterAll(() => node.stop());

/** Appends the query to `path`, which must end in "?" or "&". */
async function fetchSample<Body>(path: string): Promise<Body> {
  const response = await fetch(`${node.url}/api/v1/${path}q=${encodeURIComponent('{pool=a} !{error}')}`);
  expect(response.status).toBe(200);
  return (await response.json()) as Body;
}

describe('a sample of traces', () => {
  test('a histogram reports its total as the lower bound', async () => {
    const { counts, counted } = await fetchSample<HistogramResult>('traces/histogram?');
    expect(counted).toEqual({ atLeast: sumCounts(counts), atMost: traceCount });
  });

  test.each(['pool', 'tags'])('groups by %s count each sampled span once in the lower bound', async (key) => {
    const { groups, counted } = await fetchSample<GroupsResponse>(`groups?by=${key}&`);
    expect(counted).toEqual({ atLeast: sumCounts(groups[0]?.calls ?? []), atMost: traceCount });
  });
});
