/** Tests that a view never presents the result of an earlier request as that of the current one. */
import { h } from 'preact';
import { expect, test } from 'vitest';
import { ApiError } from '../../ui/api.ts';
import { currentLocation } from '../../ui/router.ts';
import { CostSummary } from '../../ui/trace/agents/cost.tsx';
import { QueryErrorMessage } from '../../ui/views/traces/query-error.tsx';
import { ReleaseMarkers } from '../../ui/views/traces/release-markers.tsx';
import { UsageView } from '../../ui/views/usage/usage.tsx';
import { createPage } from './render.ts';

const versions = {
  ...{ fromMs: 0, stepMs: 1, summarisedFrom: null },
  series: [
    { name: 'v1', calls: [99, 99, 99, 99, 0] },
    { name: 'v2', calls: [0, 0, 0, 99, 99] },
  ],
};
const pricedUsage = { usage: [{ model: 'opal-4', cost: 3, unpriced: { calls: 0 } }], searchedTo: null };
const conditions = { conditions: [{ condition: 'service:cart', isExact: true }] };
const syntaxError = new ApiError('bad-request', 'Invalid.', { position: 0 });

test.each([
  ['deployments', versions, (service: string) => h(ReleaseMarkers, { service, fromMs: 0, toMs: 5 }), 'v2'],
  ['cost', pricedUsage, (id: string) => h(CostSummary, { traceIds: [id], from: '0', to: '1' }), '$3.00'],
  [
    'correction',
    conditions,
    (word: string) => h(QueryErrorMessage, { query: `${word} error`, error: syntaxError }),
    'service:cart',
  ],
])('drops the %s of the previous request if the next one fails', async (_, body, createView, text) => {
  const page = createPage(({ href }) => (href.includes('first') ? body : null));
  expect(await page.show(createView('first'))).toContain(text);
  expect(await page.show(createView('second'))).not.toContain(text);
});

test('keeps the label of the previous period above its usage if the request for a new period fails', async () => {
  const overTime = { calls: [0], errors: [0], tokens: [0], cost: [0] };
  const response = { usage: [], fromMs: 0, stepMs: 1, overTime, searchedTo: null };
  const page = createPage(({ searchParams }) => (searchParams.get('from') === 'now-1h/m' ? response : null));
  expect(await page.show(h(UsageView, { kind: 'model' }))).toContain('No model calls in the last hour.');
  currentLocation.value = { path: '/ui/agents', parameters: { last: '7d' } };
  expect(await page.show(h(UsageView, { kind: 'model' }))).toContain('No model calls in the last hour.');
});
