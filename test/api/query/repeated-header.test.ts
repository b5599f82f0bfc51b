/** APIs of other tools have no place for `counted`. A header says that an export came again, and may count twice. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';

const nowMs = Date.now();
const services = ['shop', 'bank'];
let cells: FederatedCells;

function exportOf(service: string, spans: number): string {
  const idOf = (span: number, length: number): string =>
    `${services.indexOf(service) + 1}${span}`.padStart(length, 'a');
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  const all = Array.from({ length: spans }, (_, at) => ({
    ...{ traceId: idOf(at, 32), spanId: idOf(at, 16), name: 'GET /', kind: 2 },
    ...{ startTimeUnixNano: `${nowMs - 60_000}000000`, endTimeUnixNano: `${nowMs - 59_000}000000` },
  }));
  return JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: all }] }] });
}

beforeAll(async () => {
  cells = await FederatedCells.start(2);
  const headers = { 'content-type': 'application/json' };
  for (const [service, spans] of [
    ['shop', 3],
    ['bank', 2],
    ['shop', 3],
  ] as const) {
    const sent = await fetch(`${cells.nodes[0]?.url}/v1/traces`, {
      method: 'POST',
      headers,
      body: exportOf(service, spans),
    });
    expect(sent.status).toBe(200);
  }
});
afterAll(() => cells.stop());

const traceql = (service: string, rest = ''): string => {
  const q = encodeURIComponent(`{ resource.service.name = "${service}" } | count_over_time()${rest}`);
  return `/tempo/api/metrics/query_range?q=${q}&start=${Math.floor(nowMs / 1_000) - 600}&end=${Math.floor(nowMs / 1_000)}`;
};
const monitor = (service: string): string =>
  `/jaeger/api/metrics/calls?service=${service}&endTs=${nowMs}&lookback=600000&step=60000`;

test.each([
  ['TraceQL', traceql('shop'), '3'],
  ['TraceQL about others', traceql('bank'), null],
  ['the monitor of Jaeger', monitor('shop'), '3'],
  ['the same about others', monitor('bank'), null],
])('%s', async (_, path, expected) => {
  for (const url of [cells.nodes[0]?.url, cells.url]) {
    const answer = await fetch(url + path);
    expect(answer.status, await answer.text()).toBe(200);
    expect(answer.headers.get('quorate-repeated'), `${url}${path}`).toBe(expected);
  }
});
