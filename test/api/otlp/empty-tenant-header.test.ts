/** A Collector that has lost a request's context sends an empty X-Scope-OrgID header. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
let gateway: TestGateway;
beforeAll(async () => {
  node = await TestNode.start({ trustsTenantHeader: true });
  gateway = await TestGateway.start({ members: [node.url] });
});
afterAll(async () => {
  await gateway.stop();
  await node.stop();
});

const [traceId, spanId] = ['a'.repeat(32), 'b'.repeat(16)];

test.each([
  ['/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans: [{ traceId, spanId }] }] }] }],
  ['/v1/logs', { resourceLogs: [{ scopeLogs: [{ logRecords: [{ traceId, spanId, eventName: 'paid' }] }] }] }],
  ['/zipkin/api/v2/spans', [{ traceId, id: spanId }]],
])('%s accepts the export, and warns only if the header is empty', async (path, body) => {
  for (const { url } of [node, gateway])
    for (const tenant of ['', 'shop', null]) {
      const headers = { 'content-type': 'application/json', ...(tenant !== null && { 'x-scope-orgid': tenant }) };
      const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(body) });
      expect([response.ok, (await response.text()).includes('X-Scope-OrgID')]).toEqual([true, tenant === '']);
    }
});
