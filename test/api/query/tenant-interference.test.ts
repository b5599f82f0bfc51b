/** One tenant's data must not displace or alter another's, even for a client that reads both. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { withServiceName } from '../../../src/api/jaeger/service-names.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import { encodeProvenance, readProvenance } from '../../../src/otlp/provenance.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

const startNs = toNs(Date.now() - 120_000);
const times = { startNs, endNs: startNs + 1_000_000n };
/** Returns the header that selects one tenant, or several that are separated by "|". */
const select = (tenants: string): Record<string, string> => ({ [tenantHeader]: tenants });
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start({ trustsTenantHeader: true, selfTraces: 'self' });
});
afterAll(() => node.stop());

const read = <Body>(tenants: string, path: string, parameters: Record<string, string> = {}): Promise<Body> =>
  getJson<Body>(node.url + path, parameters, select(tenants));

describe('a log record joins only a span of its own tenant', () => {
  const [trace, id] = ['records', 'pay'];

  beforeAll(async () => {
    await sendSpans(node.url, [{ trace, id, ...times }], select('owner'));
    for (const tenant of ['owner', 'other'])
      await sendLogs(
        node.url,
        [{ trace, span: id, timeNs: startNs, eventName: 'note', values: { note: tenant } }],
        select(tenant),
      );
  });

  test('in a lookup', async () => {
    const { data } = await read<{ data: { spans: { operationName: string; logs: object[] }[] }[] }>(
      'owner|other',
      `/jaeger/api/traces/${deriveTraceId(trace)}`,
    );
    const spans = data[0]?.spans.map(({ operationName, logs }) => [operationName, logs.length]);
    expect(spans?.toSorted()).toEqual([
      ['missing span', 1],
      ['pay', 1],
    ]);
  });

  test.each([
    ['owner', 1],
    ['other', 0],
  ])('in searches and counts for the record of %s', async (tenant, expected) => {
    const parameters = { q: `operation:pay note=${tenant} last:1h` };
    const { traces } = await read<{ traces: object[] }>('owner|other', '/api/v1/traces', parameters);
    const { counts } = await read<{ counts: number[] }>('owner|other', '/api/v1/traces/histogram', parameters);
    expect([traces.length, counts.reduce((sum, count) => sum + count, 0)]).toEqual([expected, expected]);
  });
});

test('the service map counts identical calls of two tenants twice', async () => {
  const spans: JsonSpan[] = [
    { trace: 'map', id: 'call', service: 'web', kind: 3, ...times },
    { trace: 'map', id: 'handle', parent: 'call', service: 'cart', kind: 2, ...times },
  ];
  for (const tenant of ['left', 'right']) await sendSpans(node.url, spans, select(tenant));
  const readEdges = async (tenants: string): Promise<object[]> =>
    (await read<{ edges: object[] }>(tenants, '/api/v1/map', {})).edges;
  expect(await readEdges('left')).toMatchObject([{ from: 'web', to: 'cart', calls: 1 }]);
  expect(await readEdges('left|right')).toMatchObject([{ from: 'web', to: 'cart', calls: 2 }]);
});

test('a resource keeps its tenant and writer when it gets a service name for Jaeger', () => {
  const provenance = { tenant: 'prod', writer: 'shop' };
  const scope = { resourceBytes: encodeProvenance(provenance), scopeBytes: new Uint8Array(0) };
  expect(readProvenance(withServiceName(scope))).toEqual(provenance);
});

test("a node's span for a tenant's request ignores traceparent, so it cannot join another tenant's trace", async () => {
  const traceId = deriveTraceId('caller');
  const headers = { ...select('owner'), traceparent: `00-${traceId}-${'1'.repeat(16)}-01` };
  await getJson(`${node.url}/zipkin/api/v2/services`, {}, headers);
  const traces = await eventually('the span', async () => {
    const { traces: matches } = await getJson<{ traces: { traceId: string }[] }>(
      `${node.url}/api/v1/traces`,
      { q: 'operation:"GET /zipkin/api/v2/services"' },
      { traceparent: `00-${traceId}-${'1'.repeat(16)}-00` },
    );
    return matches.length > 0 && matches;
  });
  expect(traces.map((trace) => trace.traceId)).not.toContain(traceId);
});

describe('after another tenant has filled the summary of an index window with span names', () => {
  beforeAll(async () => {
    for (let batch = 0; batch < 9; batch += 1) {
      const spans = Array.from({ length: 1_000 }, (_, i) => ({ trace: 'noise', id: `GET /${batch}/${i}`, ...times }));
      await sendSpans(node.url, spans, select('noisy'));
    }
    await sendSpans(node.url, [{ trace: 'quiet', id: 'checkout', values: { user: 'ada' }, ...times }], select('quiet'));
  });

  test.each([
    ['/api/v1/conditions', { last: '1h' }, 'service:shop'],
    ['/api/v1/conditions', { last: '1h', text: 'check' }, 'operation:checkout'],
    ['/api/v1/attributes', { last: '1h', service: 'shop' }, 'user'],
    ['/api/v1/attributes/user/values', { last: '1h', service: 'shop' }, 'ada'],
    ['/tempo/api/search/tag/service.name/values', {}, 'shop'],
    ['/tempo/api/search/tag/name/values', {}, 'checkout'],
  ])('%s with %j lists %s', async (path, parameters, expected) => {
    const body = JSON.stringify(await read('quiet', path, parameters));
    expect(body).toContain(`"${expected}"`);
    expect(body).not.toContain('GET /');
  });
});
