/** `sampled` and `baselineCapped` in the response of `GET /api/v1/traces/differences`. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

const startMs = Date.now() - 60_000;
const failedCount = 5;

const createCalls = (service: string, successCount: number) =>
  Array.from({ length: failedCount + successCount }, (_, index) => ({
    ...{ trace: `${service} ${index}`, id: 'pay', service },
    ...{ startNs: toNs(startMs + index), endNs: toNs(startMs + index + 1) },
    fields: index < failedCount ? { status: { code: 2 } } : {},
  }));

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendSpans(node.url, [...createCalls('busy', 100), ...createCalls('quiet', 10)]);
});
afterAll(async () => node.stop());

const capped = { inside: failedCount, outside: limits.comparedTracesMax, sampled: true, baselineCapped: true };

test.each([
  [{ q: 'service:busy', failed: 'true' }, capped],
  [{ q: 'service:busy error', against: 'service:busy -error' }, capped],
  [
    { q: 'service:quiet', failed: 'true' },
    { inside: failedCount, outside: 10, sampled: false },
  ],
  [
    { q: 'service:absent', failed: 'true' },
    { inside: 0, outside: 0, sampled: false },
  ],
])('%j reports whether all traces were compared', async (parameters, expected) => {
  let response: Record<string, unknown> = {};
  // On a busy machine, the time budget can run out first.
  await eventually('a comparison that did not time out', async () => {
    response = await getJson(`${node.url}/api/v1/traces/differences`, parameters);
    return response['sampled'] === false || response['outside'] === limits.comparedTracesMax;
  });
  const { query: _query, differences: _differences, ...counts } = response;
  expect(counts).toEqual(expected);
});
