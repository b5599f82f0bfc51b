/** `to` reads the same destinations in searches, rules and deletions. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { AlertBacktest, AlertTestResponse } from '../../../src/common/alert-types.ts';
import { hourMs, minuteMs } from '../../../src/common/units.ts';
import { ProxiedCells } from '../../gateway/proxied-cells.ts';
import {
  type AttributeValues,
  deriveTraceId,
  getJson,
  type JsonSpan,
  sendSpans,
  toNs,
} from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, postJson, previewDeletion } from './deletion-client.ts';

const fromMs = Math.floor(Date.now() / hourMs) * hourMs - 2 * hourMs;
const startNs = toNs(fromMs + minuteMs);
const calls: Readonly<Record<string, AttributeValues>> = {
  named: { 'server.address': 'rates' },
  both: { 'peer.service': 'ledger', 'http.url': 'https://rates/a' },
  url: { 'http.url': 'https://rates/b' },
  queue: { 'messaging.destination': 'rates' },
  peer: { 'network.peer.address': '10.0.0.1' },
  none: {},
};
const spans = Object.entries(calls).map(([trace, values]): JsonSpan => ({
  trace,
  id: trace,
  name: 'GET',
  kind: 3,
  startNs,
  endNs: startNs + 1n,
  values,
}));
const toTraceIds = (names: string): string[] => names.split(' ').filter(Boolean).map(deriveTraceId).toSorted();

let setup: ProxiedCells<'a' | 'b'>;
const urls = { node: '', gateway: '' };
beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: null });
  urls.node = setup.cells.a.node.url;
  urls.gateway = (await setup.startGateway({ a: 'write', b: 'write' })).url;
  await sendSpans(urls.node, spans);
});
afterAll(() => setup.stop());

describe.each(['node', 'gateway'] as const)('on a %s', (server) => {
  async function backtest(rule: object): Promise<AlertBacktest['transitions']> {
    const rules = JSON.stringify({ rules: [{ alert: 'Test', ...rule }] });
    const path = `/api/v1/alerts/test?from=${fromMs}&to=${fromMs + 20 * minuteMs}&timeout=1m`;
    const response = await postJson({ url: urls[server] }, path, { rules });
    expect(response.status).toBe(200);
    const [result] = ((await response.json()) as AlertTestResponse).rules;
    return result?.transitions.filter(({ state }) => state === 'firing') ?? [];
  }
  const measure = async (query: string, name: string): Promise<number> =>
    (await backtest({ query, threshold: `${name} > 0`, window: '5m' }))[0]?.value ?? 0;
  async function search(q: string): Promise<string[]> {
    const { traces } = await getJson<{ traces: { traceId: string }[] }>(`${urls[server]}/api/v1/traces`, { q });
    return traces.map(({ traceId }) => traceId).toSorted();
  }

  test.each([
    ['to:rates', 'named url queue'],
    ['to:ra*', 'named url queue'],
    ['to:/^10/', 'peer'],
    ['to:*', 'named both url queue peer'],
    ['to:""', 'none'],
    ['-to:rates', 'both peer none'],
    ['to:ledger or http.url=https://rates/*', 'both url'],
  ])('%s selects [%s] in searches, rules and deletions', async (query, selected) => {
    const traceIds = toTraceIds(selected);
    expect(await search(query)).toEqual(traceIds);
    expect(await previewDeletion({ url: urls[server] }, { where: query })).toMatchObject({ traceIds });
    expect((await backtest({ query })).map(({ traceId = '' }) => traceId).toSorted()).toEqual(traceIds);
    expect(await measure(query, 'count')).toBe(traceIds.length);
  });

  test.each(['to', 'root.to'])('distinct(%s) counts the fallback destinations', async (key) => {
    expect(await measure('to:*', `distinct(${key})`)).toBe(3);
  });

  test('a deletion excludes a span that starts at the end of its range', async () => {
    const preview = (toNanos: bigint) =>
      previewDeletion({ url: urls[server] }, { where: 'to:ledger', from: String(startNs - 1n), to: String(toNanos) });
    expect((await preview(startNs)).traceIds).toEqual([]);
    expect((await preview(startNs + 1n)).traceIds).toEqual(toTraceIds('both'));
  });
});

test('a deletion by to: reports the calls whose URL was removed', async () => {
  const redaction = { remove: ['http.url'], hash: [], hashKey: Buffer.alloc(32), cards: false, prompts: false };
  const node = await TestNode.start({ redaction });
  onTestFinished(() => node.stop());
  await sendSpans(node.url, spans);
  const preview = await previewDeletion(node, { where: 'to:rates' });
  expect([preview.traceIds, listBlockingReasons(preview)]).toEqual([toTraceIds('named queue'), ['removed-attribute']]);
});
