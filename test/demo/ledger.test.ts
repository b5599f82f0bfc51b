/** The demo's verification must be able to fail: it has to report missing, duplicate and unexpected spans. */
import type { SpanContext } from '@opentelemetry/api';
import { InMemorySpanExporter } from '@opentelemetry/sdk-trace';
import { expect, test } from 'vitest';
import type { Ack } from '../../demo/failover-exporter.ts';
import { Ledger } from '../../demo/ledger.ts';
import { Shop } from '../../demo/shop.ts';
import type { Order } from '../../demo/shop.ts';
import type { QuorateClient } from '../support/quorate-client.ts';

/** Creates an ack with only the span fields that the ledger reads. */
function createAck(traceId: string, spanIds: readonly string[], ackedMs: number): Ack {
  const spans = spanIds.map((spanId) => ({ spanContext: (): SpanContext => ({ traceId, spanId, traceFlags: 1 }) }));
  return { spans: spans as unknown as Ack['spans'], node: 0, sentMs: ackedMs - 1, ackedMs };
}
/** Creates a client that returns exactly these span IDs, by trace ID. */
function createFakeClient(stored: Readonly<Record<string, readonly string[]>>): QuorateClient {
  return { fetchSpanIds: async (traceId: string) => stored[traceId] ?? [] } as unknown as QuorateClient;
}
const createOrder = (traceId: string, ...spanIds: string[]): Order => ({ traceId, spanIds, failed: false });

test('passes when each acknowledged span is returned once, whether or not unacknowledged spans are present', async () => {
  const ledger = new Ledger();
  ledger.recordSent(createOrder('t', 'a', 'b', 'c'));
  ledger.recordSent(createOrder('u', 'd'));
  ledger.recordAck(createAck('t', ['a', 'b'], 5));
  expect(ledger).toMatchObject({ spansSent: 4, spansAcked: 2, tracesAcked: 0 });
  for (const stored of [
    ['a', 'b'],
    ['b', 'a', 'c'],
  ]) {
    const verification = await ledger.verify(createFakeClient({ t: stored }));
    expect(verification).toEqual({ traces: 1, found: 2, missing: [], duplicates: [], unexpected: [] });
  }
});

test('reports missing, duplicate and unexpected spans separately', async () => {
  const ledger = new Ledger();
  ledger.recordSent(createOrder('t', 'a', 'b'));
  ledger.recordSent(createOrder('u', 'c'));
  ledger.recordAck(createAck('t', ['a', 'b'], 5));
  ledger.recordAck(createAck('u', ['c'], 9));
  const verification = await ledger.verify(createFakeClient({ t: ['a', 'a', 'x'] }));
  expect(verification).toMatchObject({ traces: 2, found: 1, duplicates: ['a'], unexpected: ['x'] });
  expect(new Set(verification.missing)).toEqual(new Set(['b', 'c']));
  expect(ledger.tracesAcked).toBe(2);
  expect(ledger.findFirstAckedAfter(6)?.traceId).toBe('u');
});

test('exports every span of each order across five services, and fails one order in eight', async () => {
  const exporter = new InMemorySpanExporter();
  const shop = new Shop(() => exporter);
  const orders = Array.from({ length: 16 }, () => shop.placeOrder());
  await shop.flush();
  const exported = Map.groupBy(exporter.getFinishedSpans(), (span) => span.spanContext().traceId);
  const names = new Set(exporter.getFinishedSpans().map((span) => span.resource.attributes['service.name']));
  await shop.shutdown();
  expect(orders.filter(({ failed }) => failed)).toHaveLength(2);
  expect(names).toEqual(new Set(['frontend', 'cart', 'checkout', 'payment', 'shipping']));
  for (const { traceId, spanIds } of orders) {
    expect(new Set(exported.get(traceId)?.map((span) => span.spanContext().spanId))).toEqual(new Set(spanIds));
  }
});
