/** Keys of the root span and exports, for a client that reads several tenants with the same trace IDs. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { ndjsonContentType } from '../../../src/common/query-stream.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const startNs = toNs(Date.now() - 60_000);
const createRoot = (trace: string, user: string, leadNs: bigint): JsonSpan => ({
  ...{ trace, id: 'root', service: 'web', values: { user } },
  ...{ startNs: startNs - leadNs, endNs: startNs },
});
const createPayment = (trace: string, cents: number): JsonSpan => ({
  ...{ trace, id: `pay ${cents}`, parent: 'root', service: trace, values: { cents } },
  ...{ startNs, endNs: startNs + 1n },
});

const directory = createTestDirectory('root-key-tenants', afterAll);
let node: TestNode;
beforeAll(async () => {
  const tokens = [createTokenEntry('ops', ['read', 'write'], { tenants: ['*'] })];
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
  const spansByTenant = {
    a: [createRoot('shared', 'ada', 1n), createPayment('shared', 1), createPayment('split', 4)],
    b: [createRoot('shared', 'bob', 5n), createPayment('shared', 2), createRoot('split', 'cy', 1n)],
  };
  for (const [tenant, spans] of Object.entries(spansByTenant))
    await sendSpans(node.url, spans, asClient('ops', tenant));
});
afterAll(() => node.stop());

async function aggregate(service: string): Promise<object> {
  const path = `aggregate?q=service:${service}&measure=sum(cents)&by=quorate.tenant&by=root.user&timeout=5m`;
  const response = await fetch(`${node.url}/api/v1/${path}`, { headers: asClient('ops', 'a|b') });
  const { groups, measures, warnings } = (await response.json()) as AggregateResponse;
  const rows = groups.map(({ key, values }) => [...key, ...values].join()).toSorted();
  return { rows, isApproximate: measures[0]?.isApproximate, warnings };
}

async function exportLines(service: string): Promise<string> {
  const path = `export/spans?q=service:${service}&column=cents&column=root.user`;
  const headers = { ...asClient('ops', 'a|b'), accept: ndjsonContentType };
  return (await fetch(`${node.url}/api/v1/${path}`, { headers })).text();
}

test('a span has the root of its own tenant, although that of another is earlier', async () => {
  expect(await aggregate('shared')).toEqual({ rows: ['a,ada,1', 'b,bob,2'], isApproximate: false, warnings: [] });
  const lines = await exportLines('shared');
  for (const text of ['1,ada', '2,bob', '"warnings":[]']) expect(lines).toContain(text);
});

test('a root from another tenant marks the result', async () => {
  const warnings = [expect.stringContaining('another tenant')];
  expect(await aggregate('split')).toEqual({ rows: ['a,cy,4'], isApproximate: true, warnings });
  expect(await exportLines('split')).toMatch(/4,cy.*another tenant/s);
});

test('spans are versions of each other in an export only if they have the same tenant, service and kind', async () => {
  const twin = createPayment('twin', 8);
  for (const tenant of ['a', 'b']) await sendSpans(node.url, [twin], asClient('ops', tenant));
  // Zipkin gives the client and the server side of a call the same ID.
  await sendSpans(node.url, [{ ...twin, kind: 2 }], asClient('ops', 'a'));
  expect(await exportLines('twin')).toMatch(/"rows":3,"isComplete":true,"warnings":\["No span [^"]*root.user[^"]*"\]/);
  await sendSpans(node.url, [{ ...twin, values: { cents: 9 } }], asClient('ops', 'a'));
  expect(await exportLines('twin')).toMatch(/"rows":3,"isComplete":false,.*sent several times/);
});
