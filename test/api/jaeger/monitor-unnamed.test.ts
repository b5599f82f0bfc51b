/** Jaeger displays two kinds of spans as `missing-service-name`, and its Monitor page must count both. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const placeholder = 'missing-service-name';
const nowMs = Date.now();
let node: TestNode;
let cells: FederatedCells;

beforeAll(async () => {
  node = await TestNode.start();
  cells = await FederatedCells.fromNodes([node]);
  const calls = [
    { service: '', name: 'get', durationMs: 10 },
    { service: '', name: 'list', durationMs: 20 },
    { service: placeholder, name: 'get', durationMs: 30, fields: { status: { code: 2 } } },
    { service: placeholder, name: 'put', durationMs: 40 },
    { service: 'shop', name: 'get', durationMs: 50 },
  ];
  await sendSpans(
    node.url,
    calls.map(({ durationMs, ...call }, index) => ({
      ...call,
      trace: String(index),
      id: String(index),
      kind: 2,
      startNs: toNs(nowMs),
      endNs: toNs(nowMs + durationMs),
    })),
  );
});
afterAll(() => cells.stop());

interface Metric {
  readonly labels: readonly { readonly value: string }[];
  readonly metricPoints: readonly { readonly gaugeValue: { readonly doubleValue: number } }[];
}

describe.each(['node', 'gateway'])('a %s', (server) => {
  test.each([
    ['calls', false, { [placeholder]: 4 / 600 }],
    ['errors', false, { [placeholder]: 1 / 4 }],
    ['latencies', false, { [placeholder]: 40 }],
    ['calls', true, { get: 2 / 600, list: 1 / 600, put: 1 / 600 }],
    ['errors', true, { get: 1 / 2, list: 0, put: 0 }],
    ['latencies', true, { get: 30, list: 20, put: 40 }],
  ])(
    'merges the %s of unnamed spans and spans with the placeholder (by operation: %s)',
    async (metric, isByOperation, expected) => {
      const { url } = server === 'node' ? node : cells;
      const query = `service=${placeholder}&groupByOperation=${isByOperation}&endTs=${nowMs + 60_000}&step=60000&quantile=1`;
      const response = await fetch(`${url}/jaeger/api/metrics/${metric}?${query}`);
      expect(response.status, await response.clone().text()).toBe(200);
      const { metrics } = (await response.json()) as { metrics: Metric[] };
      expect(
        metrics.map(({ labels, metricPoints }) => [labels[0]?.value, metricPoints.at(-1)?.gaugeValue.doubleValue]),
      ).toEqual(Object.entries(expected));
    },
  );
});
