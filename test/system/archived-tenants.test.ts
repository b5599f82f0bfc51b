/** Tenant isolation for traces that exist only in the archive. One archive file predates the use of tenants. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { trimLog } from '../support/trim-log.ts';

const directory = createTestDirectory('archived-tenants', afterAll);
const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
const startMs = Date.now() - 60_000;
const traces = ['old', 'shared', 'private'];
let node: TestNode;

const asTenant = (tenant: string): Record<string, string> => ({ 'x-scope-orgid': tenant });
const send = (tenant: string, trace: string): Promise<string> =>
  sendSpans(
    node.url,
    [{ trace, id: `span-of-${tenant}`, startNs: toNs(startMs), endNs: toNs(startMs + 1) }],
    asTenant(tenant),
  );

/** Returns the index through which the log is archived. */
async function waitForRows(count: number): Promise<number> {
  const fetchStatus = async () =>
    (
      await getJson<{ archive: { spans: number; logRecords: number; archivedTo: number } }>(
        `${node.url}/api/v1/cluster`,
      )
    ).archive;
  await eventually('the rows are archived', async () => {
    const { spans, logRecords } = await fetchStatus();
    return spans + logRecords >= count;
  });
  return (await fetchStatus()).archivedTo;
}

async function search(tenant: string, q: string): Promise<string[]> {
  const page = await getJson<{ traces: { traceId: string }[] }>(
    `${node.url}/api/v1/traces`,
    { archive: 'true', q },
    asTenant(tenant),
  );
  return traces.filter((trace) => page.traces.some(({ traceId }) => traceId === deriveTraceId(trace)));
}

async function lookUp(tenant: string, trace: string): Promise<unknown> {
  const response = await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}`, { headers: asTenant(tenant) });
  const text = await response.text();
  return response.ok ? text.match(/span-of-\w+/g)?.toSorted() : response.status;
}

beforeAll(async () => {
  node = await TestNode.start({ archive, trustsTenantHeader: true });
  await send('default', 'old');
  await waitForRows(1);
  for (const tenant of ['default', 'prod', 'test']) await send(tenant, 'shared');
  await send('prod', 'private');
  const record = { trace: 'shared', span: 'span-of-prod', eventName: 'payment', body: 'declined' };
  await sendLogs(node.url, [record], asTenant('prod'));
  const archivedTo = await waitForRows(6);
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedTo);
  node = await TestNode.start({ archive, trustsTenantHeader: true }, node.dataDir);
});
afterAll(() => node.stop());

test.each([
  ['default', '', ['old', 'shared']],
  ['prod', '', ['shared', 'private']],
  ['test', 'quorate.tenant:prod', []],
  ['prod|default', 'quorate.tenant:default', ['old', 'shared']],
  ['prod', 'text:declined', ['shared']],
  ['test', 'text:declined', []],
])('a search in %s for "%s" finds %j', async (tenant, q, expected) => {
  expect(await search(tenant, q)).toEqual(expected);
});

test.each([
  ['prod', 'shared', ['span-of-prod']],
  ['prod|test', 'shared', ['span-of-prod', 'span-of-test']],
  ['test', 'private', 404],
  ['prod', 'old', 404],
])('a lookup in %s of the trace "%s" returns %j', async (tenant, trace, expected) => {
  expect(await lookUp(tenant, trace)).toEqual(expected);
});

test('the archive search estimate hides the number and size of files from a tenant', async () => {
  const estimate = await getJson(`${node.url}/api/v1/traces/archived`, {}, asTenant('test'));
  expect(estimate).toEqual({ hasArchive: true, files: 0, bytes: 0, sizeHidden: true });
});

test.each([
  ['prod', ['shared', 'private']],
  ['test', []],
])('a deletion by condition in %s selects the archived traces %j', async (tenant, expected) => {
  const response = await fetch(`${node.url}/api/v1/deletions/found`, {
    method: 'POST',
    headers: { ...asTenant(tenant), 'content-type': 'application/json', accept: 'application/x-ndjson' },
    body: JSON.stringify({ where: 'name:span-of-prod' }),
  });
  const text = await response.text();
  expect(response.status, text).toBe(200);
  expect(traces.filter((trace) => text.includes(deriveTraceId(trace)))).toEqual(expected);
});

test('archive verification finds no faults', async () => {
  const response = await fetch(`${node.url}/api/v1/cluster/archive/verification`);
  expect(await response.json()).toMatchObject({ faults: [], next: null });
});

test('a node without tenants reads only the default tenant', async () => {
  await node.stopAndKeepData();
  node = await TestNode.start({ archive, policyConfirmations: ['tenants:1'] }, node.dataDir);
  expect([await search('default', ''), await search('default', 'text:declined')]).toEqual([['old', 'shared'], []]);
  expect([await lookUp('default', 'shared'), await lookUp('default', 'private')]).toEqual([['span-of-default'], 404]);
  expect(await lookUp('prod', 'shared')).toBe(403);
});
