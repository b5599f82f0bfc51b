/** Lists, limits and timestamps at the sizes and in the formats of real deployments. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { getJson, type JsonSpan, sendSpans, toNs, deriveTraceId } from '../../support/json-spans.ts';

/** One node behind a gateway, which listens at `cells.url`. */
let cells: FederatedCells;
/** The URL of the node. */
let url = '';
const nowMs = Date.now();
const dayMs = 86_400_000;
const services = Array.from(
  { length: 1_200 },
  (_, index) => `warehouse.eu-west-inventory-${String(index).padStart(4, '0')}`,
);
const createTimes = (ms: number): Pick<JsonSpan, 'startNs' | 'endNs'> => ({ startNs: toNs(ms), endNs: toNs(ms + 5) });

beforeAll(async () => {
  cells = await FederatedCells.start(1);
  url = cells.nodes[0]?.url ?? '';
  const call = {
    trace: 'old',
    id: 'call',
    name: 'GET ledger',
    service: 'yearly',
    kind: 3,
    values: { 'peer.service': 'ledger' },
  };
  await sendSpans(url, [{ ...call, ...createTimes(nowMs - 400 * dayMs) }]);
  // A block with many operations keeps only some of their labels, so limit the number of services per export.
  for (let start = 0; start < services.length; start += 400)
    await sendSpans(
      url,
      services.slice(start, start + 400).map((service) => ({
        trace: service,
        id: 'job',
        service,
        values: { tenant: service },
        ...createTimes(nowMs - 1_000),
      })),
    );
});
afterAll(() => cells.stop());

async function get(baseUrl: string, path: string): Promise<{ readonly text: string; readonly partial: string | null }> {
  const response = await fetch(baseUrl + path);
  const text = await response.text();
  expect(response.status, text).toBe(200);
  return { text, partial: response.headers.get('quorate-gaps') };
}

test.for(['/jaeger/api/services', '/jaeger/api/v3/services', '/zipkin/api/v2/services'])(
  '%s lists 1,200 services, and one from last year',
  async (path) => {
    for (const baseUrl of [url, cells.url]) {
      const { text, partial } = await get(baseUrl, path);
      expect([[...services, 'yearly'].filter((name) => !text.includes(`"${name}"`)), partial]).toEqual([[], null]);
    }
  },
);

test.for([
  ['/jaeger/api/services/yearly/operations', 'GET ledger'],
  ['/jaeger/api/v3/operations?service=yearly', 'GET ledger'],
  ['/zipkin/api/v2/spans?serviceName=yearly', 'get ledger'],
  ['/zipkin/api/v2/remoteServices?serviceName=yearly', 'ledger'],
  ['/zipkin/api/v2/autocompleteKeys', 'peer.service'],
  ['/zipkin/api/v2/autocompleteValues?key=peer.service', 'ledger'],
] as const)('%s covers a span from last year', async ([path, item]) => {
  for (const baseUrl of [url, cells.url])
    expect(await get(baseUrl, path)).toEqual({ text: expect.stringContaining(`"${item}"`) as string, partial: null });
});

test.for([
  '/zipkin/api/v2/autocompleteValues?key=tenant',
  '/tempo/api/v2/search/tag/resource.service.name/values?limit=100',
  '/tempo/api/search/tag/tenant/values?limit=100',
])('%s reports that its list is incomplete', async (path) => {
  for (const baseUrl of [url, cells.url]) expect((await get(baseUrl, path)).partial).toContain('limit');
});

test('the remote services include the peers of every block', async () => {
  for (let block = 0; block < 130; block += 1)
    await sendSpans(url, [
      {
        trace: `busy ${block}`,
        id: 'call',
        service: 'busy',
        kind: 3,
        values: { 'peer.service': `peer-${block}` },
        ...createTimes(nowMs),
      },
    ]);
  const { text, partial } = await get(url, '/zipkin/api/v2/remoteServices?serviceName=busy');
  expect([(JSON.parse(text) as string[]).length, partial]).toEqual([130, null]);
});

const selected = services.slice(0, 150);
const escaped = selected.map((name) => name.replaceAll(/[.-]/g, String.raw`\$&`)).join('|');
test.for([
  ['Grafana, pipe format', '/tempo/api/search', `{ resource.service.name =~ "${selected.join('|')}" }`],
  ['Grafana, regex format', '/tempo/api/search', `{ resource.service.name =~ \`(${escaped})\` }`],
  ['Grafana, regex format in quotes', '/tempo/api/search', `{ resource.service.name =~ "(${escaped})" }`],
  ['Grafana, glob format', '/tempo/api/search', `{ resource.service.name =~ "{${selected.join(',')}}" }`],
  ['an attribute in TraceQL', '/tempo/api/search', `{ span.tenant =~ "${selected.join('|')}" }`],
  [
    'a chain of or',
    '/tempo/api/search',
    `{ ${selected.map((name) => `resource.service.name = "${name}"`).join(' || ')} }`,
  ],
  ['an anchored list', '/api/v1/traces', `service:/^(${selected.join('|')})$/`],
  ['a list in any case', '/api/v1/traces', `service:/(?i)^(?:${escaped.toUpperCase()})$/`],
  ['a list without anchors', '/api/v1/traces', `tenant=/${escaped}/`],
] as const)('a query that lists 150 services finds exactly 150 traces: %s', async ([, path, q]) => {
  const { traces } = await getJson<{ traces: readonly object[] }>(url + path, { q, limit: '200' });
  expect(traces).toHaveLength(150);
});

test.for([
  [1_000_000, /^\{\}$/],
  [1_000, /1970.*like microseconds in OTLP/],
  [1, /1970.*like milliseconds in OTLP/],
  [0.001, /1970.*like seconds/],
] as const)('OTLP start times of %f units per millisecond get the response %s', async ([scale, response]) => {
  const startNs = BigInt(Math.floor(nowMs * scale));
  expect(await sendSpans(url, [{ trace: `unit ${scale}`, id: 'span', startNs, endNs: startNs + 1n }])).toMatch(
    response,
  );
});

test('a Zipkin timestamp in milliseconds is stored with a warning', async () => {
  const body = JSON.stringify([{ traceId: deriveTraceId('zipkin'), id: '1'.repeat(16), timestamp: nowMs }]);
  const response = await fetch(`${url}/zipkin/api/v2/spans`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  });
  expect([response.status, await response.text()]).toEqual([202, expect.stringContaining('milliseconds in Zipkin')]);
});

test('spans without a start time do not lengthen their trace', async () => {
  const trace = 'no start';
  await sendSpans(url, [
    { trace, id: 'no times', parent: 'root', startNs: 0n, endNs: 0n },
    { trace, id: 'root', ...createTimes(nowMs) },
    { trace, id: 'only an end', parent: 'root', startNs: 0n, endNs: toNs(nowMs + 3) },
  ]);
  const result = await getJson(`${url}/api/v1/traces`, { q: `trace:${deriveTraceId(trace)}` });
  expect(result).toMatchObject({ traces: [{ startNs: String(toNs(nowMs)), durationNs: String(toNs(5)) }] });
});
