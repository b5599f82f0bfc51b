/** The cluster mode as clients see it: in response headers, in the cluster status, and when they switch it. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { fetchMetric } from '../../support/metrics.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
const random = new SeededRandom(1);
beforeAll(async () => (node = await TestNode.start({ mode: 'ap' })));
afterAll(() => node.stopAndKeepData());

const post = (path: string, body: string | Buffer, type: string): Promise<Response> =>
  fetch(node.url + path, { method: 'POST', headers: { 'content-type': type }, body });
const switchMode = (body: unknown): Promise<Response> =>
  post('/api/v1/cluster/mode', JSON.stringify(body), 'application/json');
const getClusterStatus = async (): Promise<Record<string, unknown>> =>
  (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as Record<string, unknown>;

test('in ap mode, reports the mode in response headers and rejects linearizable reads', async () => {
  const { traceId, body } = createSmallExport(random, { spans: 1 });
  expect((await post('/v1/traces', body, 'application/x-protobuf')).headers.get('quorate-mode')).toBe('ap');
  // An empty export stores nothing, so its acknowledgment carries no weaker guarantee.
  expect((await post('/v1/traces', '{}', 'application/json')).headers.get('quorate-mode')).toBe('cp');
  const lookup = await fetch(`${node.url}/api/v1/traces/${traceId}`);
  expect([lookup.status, lookup.headers.get('quorate-mode'), lookup.headers.get('quorate-consistency')]).toEqual([
    200,
    'ap',
    'stale',
  ]);
  expect((await fetch(`${node.url}/api/v1/traces/${traceId}?consistency=linearizable`)).status).toBe(409);
});

test('the status and the metrics report no unreplicated ("uncopied") data once replication has caught up', async () => {
  // `unsettled` lists the members that may still have unreplicated spans after a switch to `cp`.
  expect(await getClusterStatus()).toMatchObject({ mode: 'ap', modeEpoch: 1, unsettled: [] });
  await eventually(
    'all spans to be replicated',
    async () => (await fetchMetric(node.url, 'quorate_uncopied_spans')) === 0,
  );
  expect(await fetchMetric(node.url, 'quorate_uncopied_seconds')).toBe(0);
  // `askedMode` is the member's `--mode` flag.
  expect(await getClusterStatus()).toMatchObject({
    members: [{ modeEpoch: 1, askedMode: 'ap', uncopied: { blocks: 0 } }],
  });
});

describe('a mode switch', () => {
  test.each([
    ['no body', ''],
    ['an unknown mode', '{"mode":"eventual"}'],
    ['an array as the body', '["ap"]'],
    ['a non-numeric epoch', '{"mode":"ap","modeEpoch":"1"}'],
    ['an unknown field', '{"mode":"ap","force":true}'],
  ])('is rejected with %s', async (_, body) => {
    const response = await post('/api/v1/cluster/mode', body, 'application/json');
    expect(response.status).toBe(400);
  });

  test('is conditional on the epoch, so the second of two switches from the same epoch fails', async () => {
    const response = await switchMode({ mode: 'cp', modeEpoch: 1 });
    expect([response.status, await response.json()]).toEqual([200, { mode: 'cp', modeEpoch: 2, unsettled: [] }]);
    expect((await switchMode({ mode: 'ap', modeEpoch: 1 })).status).toBe(409);
    expect(await getClusterStatus()).toMatchObject({ mode: 'cp', modeEpoch: 2 });
  });
});
