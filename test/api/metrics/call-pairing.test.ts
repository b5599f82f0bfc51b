/** `--service-graph` attributes a call to the same service as the map, in whichever order its spans arrive. */
import { expect, test } from 'vitest';
import { type ArrivingSpan, CallPairing } from '../../../src/api/metrics/call-pairing.ts';
import { spanKind } from '../../../src/otlp/constants.ts';
import type { SpanPeer } from '../../../src/otlp/span-peer.ts';
import { toJoinRole } from '../../../src/query/service-map/call-labels.ts';

const createSpan =
  (kind: number) =>
  (service: string, key: number, parentKey: number | null, peer: SpanPeer | null = null): ArrivingSpan => ({
    ...toJoinRole(0, { tenant: 'default', service, peer }, kind),
    key,
    parentKey,
    peer,
    isError: false,
    isServer: kind === spanKind.server,
    isClient: kind === spanKind.client,
    durationMs: 1,
  });
const client = createSpan(spanKind.client);
const server = createSpan(spanKind.server);
const internal = createSpan(1);
const producer = createSpan(spanKind.producer);
const consumer = createSpan(spanKind.consumer);
const peer = (name: string, kind: SpanPeer['kind'] = 'host'): SpanPeer => ({ kind, name, system: null });

function listCalls(spans: readonly ArrivingSpan[]): string[] {
  const calls: string[] = [];
  let nowMs = 0;
  const pairing = new CallPairing({
    clock: { nowMs: () => nowMs },
    onCall: (from, to, type) => calls.push(`${from.service} > ${to.service} ${type}`.trim()),
  });
  for (const span of spans) {
    pairing.addService(span.tenant, span.service);
    pairing.add(span);
  }
  nowMs += 60_000;
  pairing.flush();
  return calls.toSorted();
}

const answeredCall = [client('shop', 1, null, peer('cart:80')), server('cart', 2, 1)];

test.each<[string, ArrivingSpan[], string[]]>([
  [
    'an unanswered call to the port of a service',
    [...answeredCall, client('web', 3, null, peer('cart:80'))],
    ['shop > cart', 'web > cart'],
  ],
  [
    'an unanswered call to another port',
    [...answeredCall, client('shop', 3, null, peer('cart:9200'))],
    ['shop > cart', 'shop > cart:9200 virtual_node'],
  ],
  [
    'an indirect callee',
    [client('web', 1, null, peer('lb')), internal('web', 2, 1), server('cart', 3, 2)],
    ['web > cart'],
  ],
  ['a callee without a server span', [client('web', 1, null, peer('lb')), internal('cart', 2, 1)], ['web > cart']],
  ['a shared span ID', [server('web', 1, null), client('web', 2, 1, peer('lb')), server('cart', 2, 1)], ['web > cart']],
  [
    'a message that is sent in a request',
    [client('shop', 1, null, peer('sqs:443')), consumer('ledger', 2, 1, peer('q', 'from-queue'))],
    ['shop > ledger messaging_system', 'shop > sqs virtual_node'],
  ],
])('attributes %s', (_, spans, calls) => {
  expect(listCalls(spans)).toEqual(calls);
  expect(listCalls(spans.toReversed())).toEqual(calls);
});

test.each([
  [['shop'], 'shop'],
  [['shop', 'web'], 'q'],
  [[], 'q'],
])('with the producers %j, a consumer that starts a trace is called by %s', (services, caller) => {
  const sent = services.map((service, index) => producer(service, index, null, peer('q', 'to-queue')));
  expect(listCalls([...sent, consumer('ledger', 9, null, peer('q', 'from-queue'))])).toEqual([
    `${caller} > ledger messaging_system`,
  ]);
});
