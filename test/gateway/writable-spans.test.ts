import { expect, test } from 'vitest';
import { anonymousPrincipal } from '../../src/api/auth/authorizer.ts';
import { withWritableSpans } from '../../src/gateway/writable-spans.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { runSync } from '../../src/platform/executor.ts';

test('a response gives the reasons of both the gateway and the node for rejecting spans', async () => {
  const resourceSpans = ['cart', 'forged'].map((service, index) => ({
    resource: { attributes: [{ key: 'service.name', value: { stringValue: service } }] },
    scopeSpans: [{ spans: [{ traceId: 'a'.repeat(32), spanId: String(index + 1).repeat(16), name: 'work' }] }],
  }));
  const write = withWritableSpans(async () => ({ mode: 'cp', rejectedSpans: 1, message: 'the trace was deleted' }), {
    executor: { run: async (job) => runSync(job) },
    metrics: { countSpans: () => undefined },
    limits: { spansPerRequestMax: 10 },
  });
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans })));
  const { rejectedSpans, message } = await write(request, {
    ...anonymousPrincipal,
    writableServices: new Set(['cart']),
  });
  expect([rejectedSpans, message]).toEqual([2, expect.stringMatching(/may not write.*; the trace was deleted$/)]);
});
