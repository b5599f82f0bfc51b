/**
 * Responses of the Tempo and Jaeger APIs have no field for the accuracy of a count, so the `quorate-repeated` header
 * reports how many spans may be counted twice.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { failoverHeader, gatewayHeader } from '../../../src/api/auth/authorizer.ts';

const nowMs = Date.now();
const services = ['shop', 'bank', 'mail'];
let cells: FederatedCells;

function encodeExport(service: string, spans: number): string {
  const makeId = (span: number, length: number): string =>
    `${services.indexOf(service) + 1}${span}`.padStart(length, 'a');
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  const encodedSpans = Array.from({ length: spans }, (_, index) => ({
    ...{ traceId: makeId(index, 32), spanId: makeId(index, 16), name: 'GET /', kind: 2 },
    ...{ startTimeUnixNano: `${nowMs - 60_000}000000`, endTimeUnixNano: `${nowMs - 59_000}000000` },
  }));
  return JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: encodedSpans }] }] });
}

beforeAll(async () => {
  cells = await FederatedCells.start(2);
  const headers = { 'content-type': 'application/json' };
  for (const [service, spans] of [
    ['shop', 3],
    ['bank', 2],
    ['shop', 3],
    ['mail', 4],
  ] as const) {
    const response = await fetch(`${cells.nodes[0]?.url}/v1/traces`, {
      method: 'POST',
      // A gateway may have sent this export to another cell too.
      headers: service === 'mail' ? { ...headers, [gatewayHeader]: '1', [failoverHeader]: '1' } : headers,
      body: encodeExport(service, spans),
    });
    expect(response.status).toBe(200);
  }
});
afterAll(() => cells.stop());

const buildTraceQlPath = (service: string, suffix = ''): string => {
  const q = encodeURIComponent(`{ resource.service.name = "${service}" } | count_over_time()${suffix}`);
  return `/tempo/api/metrics/query_range?q=${q}&start=${Math.floor(nowMs / 1_000) - 600}&end=${Math.floor(nowMs / 1_000)}`;
};
const buildMonitorPath = (service: string): string =>
  `/jaeger/api/metrics/calls?service=${service}&endTs=${nowMs}&lookback=600000&step=60000`;

test.each([
  ['TraceQL with resent spans, which a scan counts once', buildTraceQlPath('shop'), null],
  ['TraceQL with rerouted spans', buildTraceQlPath('mail'), '4'],
  ['TraceQL without resent spans', buildTraceQlPath('bank'), null],
  ['Jaeger Monitor with resent spans', buildMonitorPath('shop'), null],
  ['Jaeger Monitor with rerouted spans', buildMonitorPath('mail'), '4'],
  ['Jaeger Monitor without resent spans', buildMonitorPath('bank'), null],
])('sets the header only if spans may be counted twice: %s', async (_, path, expected) => {
  for (const url of [cells.nodes[0]?.url, cells.url]) {
    const response = await fetch(url + path);
    expect(response.status, await response.text()).toBe(200);
    expect(response.headers.get('quorate-repeated'), `${url}${path}`).toBe(expected);
  }
});
