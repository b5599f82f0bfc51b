/**
 * All pages of a search cover the log up to the applied index of the first page (rule S3 in docs/protocol.md). Through
 * a gateway, a later page must therefore not be served by a node that is behind that index.
 */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { getJson } from '../../support/json-spans.ts';
import { createTraceId, ProxiedCells, requestJson } from '../proxied-cells.ts';

/** The proxy sends injected responses with an applied index of 1, so this page seems to come from a lagging node. */
const emptyPage = { status: 200, body: { traces: [], searchedTo: null, next: null } };
let setup: ProxiedCells<'a'>;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null });
  ({ url } = await setup.startGateway({ a: 'write' }));
  for (let count = 0; count < 3; count += 1) await setup.cells.a.storeTrace(createTraceId());
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

test('a later page fails on a lagging node that has no candidates', async () => {
  const { next } = await getJson<{ next: string }>(`${url}/api/v1/traces`, { limit: '1', consistency: 'stale' });
  setup.cells.a.fault = () => emptyPage;
  const response = await requestJson(url, 'GET', `/api/v1/traces?consistency=stale&after=${next}`);
  expect(response).toMatchObject({ status: 503, body: { error: { code: 'not-ready' } } });
});

test('a later page is retried until it reaches a node that has caught up', async () => {
  const { next } = await getJson<{ next: string }>(`${url}/api/v1/traces`, { limit: '1', consistency: 'stale' });
  setup.cells.a.fault = () => {
    setup.clearFaults();
    return emptyPage;
  };
  const { traces } = await getJson<{ traces: unknown[] }>(`${url}/api/v1/traces`, {
    after: next,
    consistency: 'stale',
  });
  expect(traces).toHaveLength(2);
});
