/**
 * Lookups of traces that have expired from the log fall back to the archive, on every API and within the client's
 * permissions.
 */
import { chmodSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { decodeTrace } from '../../src/otlp/read-trace.ts';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { deriveTestToken, createTokenEntry } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

useProductionDeadlines();

const directory = createTestDirectory('archived-traces', afterAll);
const location = join(directory, 'archive');
const duckdb = join(directory, 'duckdb');
const archive = { location, everyMs: 1_000, keep: [], duckdb };
const random = new SeededRandom(4);
const protobuf = 'application/x-protobuf';

let node: TestNode;
/** `lateTraceId` has spans in three files and in the log. `oldTraceId` is only in the archive. */
let lateTraceId: string;
let oldTraceId: string;

async function store(traceId?: string): Promise<string> {
  const { traceId: id, body } = createSmallExport(random, { spans: 2, ...(traceId === undefined ? {} : { traceId }) });
  const headers = { 'content-type': protobuf };
  const response = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(response.status).toBe(200);
  return id;
}

interface Status {
  readonly archive: { readonly files: number; readonly spans: number; readonly archivedTo: number };
}
const fetchArchiveStatus = async (): Promise<Status['archive']> =>
  ((await (await fetch(`${node.url}/api/v1/cluster`)).json()) as Status).archive;

/** Waits until the archive holds at least `spans` spans, and returns the last archived index. */
async function waitUntilArchived(spans: number): Promise<number> {
  await eventually('a file', async () => (await fetchArchiveStatus()).spans >= spans);
  return (await fetchArchiveStatus()).archivedTo;
}

beforeAll(async () => {
  node = await TestNode.start({ archive });
  lateTraceId = await store();
  oldTraceId = await store();
  await waitUntilArchived(4);
  await store(lateTraceId);
  await waitUntilArchived(6);
  await store(lateTraceId);
  const archivedTo = await waitUntilArchived(8);
  await store(lateTraceId);
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedTo);
  node = await TestNode.start({ archive }, node.dataDir);
}, 300_000);
afterAll(async () => node.stop());

async function get(path: string, headers: Readonly<Record<string, string>> = {}): Promise<Response> {
  return fetch(node.url + path, { headers });
}

/** Counts the spans on all pages, because a slow machine returns more than one. */
async function countSpans(path: string, headers: Readonly<Record<string, string>> = {}): Promise<number> {
  let spans = 0;
  for (let after: string | undefined = ''; after !== undefined;) {
    const response: Response = await get(after === '' ? path : `${path}?after=${after}`, {
      accept: protobuf,
      ...headers,
    });
    [, after] = /[?&]after=([^&>]+)/.exec(response.headers.get('link') ?? '') ?? [];
    expect([response.status, response.headers.get('quorate-gaps')]).toEqual([
      200,
      after === undefined ? null : 'more-pages',
    ]);
    spans += decodeTrace(new Uint8Array(await response.arrayBuffer())).length;
  }
  return spans;
}

test('every API returns the complete trace when its spans are in three files and in the log', async () => {
  expect((await fetchArchiveStatus()).files).toBeGreaterThanOrEqual(3);
  expect(await countSpans(`/api/v1/traces/${lateTraceId}`)).toBe(8);
  expect(await countSpans(`/api/v1/traces/${oldTraceId}`)).toBe(2);
  expect(await countSpans(`/tempo/api/traces/${lateTraceId}`)).toBe(8);
  const { data } = (await (await get(`/jaeger/api/traces/${lateTraceId}`)).json()) as {
    readonly data: readonly { readonly spans: readonly object[] }[];
  };
  expect(data.map(({ spans }) => spans.length)).toEqual([8]);
  expect((await get(`/api/v1/traces/${'ab'.repeat(16)}`)).status).toBe(404);
});

test('reports what an archive search would read, and that DuckDB must be installed', async () => {
  const coverage = (await (await get('/api/v1/traces/archived')).json()) as { readonly files: number };
  expect(coverage).toMatchObject({ hasArchive: true, files: (await fetchArchiveStatus()).files });
  const rejection = await get('/api/v1/traces?archive=true');
  expect([rejection.status, await rejection.text()]).toEqual([
    409,
    expect.stringContaining('requires DuckDB') as string,
  ]);
});

test('verifies the candidates from DuckDB, and omits a trace that does not exist', async () => {
  // The fake DuckDB always returns one existing trace and one that does not exist.
  writeFileSync(
    duckdb,
    `#!/bin/sh\ncat >/dev/null\necho ${oldTraceId},1750000000000000\necho ${'cd'.repeat(16)},1750000000000000\n`,
  );
  chmodSync(duckdb, 0o755);
  const result = (await (await get('/api/v1/traces?archive=true&q=service:small')).json()) as {
    readonly traces: readonly { readonly traceId: string; readonly spans: number; readonly archived?: boolean }[];
  };
  expect(result.traces).toContainEqual(expect.objectContaining({ traceId: oldTraceId, spans: 2, archived: true }));
  expect(result.traces).toHaveLength(2);
});

test('returns 404 to a client that may read only another service', async () => {
  await node.stopAndKeepData();
  const auth = join(directory, 'auth.json');
  const entry = createTokenEntry('mail', ['read'], { services: ['mail'] });
  writeFileSync(auth, JSON.stringify({ tokens: [entry] }));
  node = await TestNode.start({ archive, auth }, node.dataDir);
  const response = await get(`/api/v1/traces/${lateTraceId}`, { authorization: `Bearer ${deriveTestToken('mail')}` });
  expect(response.status).toBe(404);
  await node.stopAndKeepData();
  node = await TestNode.start({ archive, policyConfirmations: ['auth:1'] }, node.dataDir);
});

test('returns a partial result or 503, never 404, while the archive is unavailable', async () => {
  renameSync(location, `${location}-away`);
  const [partial, unavailable] = await Promise.all([
    get(`/api/v1/traces/${lateTraceId}`),
    get(`/api/v1/traces/${oldTraceId}`),
  ]);
  expect([partial.status, partial.headers.get('quorate-gaps')]).toEqual([200, 'expired, archive-unreachable']);
  expect([unavailable.status, await unavailable.text()]).toEqual([
    503,
    expect.stringContaining('the archive is unavailable') as string,
  ]);
  const jaegerList = await get(`/jaeger/api/traces?traceID=${lateTraceId}`);
  expect([jaegerList.status, await jaegerList.text()]).toEqual([
    200,
    expect.stringContaining('may be missing') as string,
  ]);
  // These APIs cannot mark a trace as partial.
  for (const path of ['/zipkin/api/v2/trace/', '/jaeger/api/v3/traces/'])
    expect([path, (await get(path + lateTraceId)).status]).toEqual([path, 503]);
  renameSync(`${location}-away`, location);
  expect(await countSpans(`/api/v1/traces/${lateTraceId}`)).toBe(8);
});

test('returns the complete trace after an index rebuild has lost the record of what expired', async () => {
  await node.stopAndKeepData();
  rmSync(join(node.dataDir, 'index'), { recursive: true });
  node = await TestNode.start({ archive }, node.dataDir);
  expect(await countSpans(`/api/v1/traces/${lateTraceId}`)).toBe(8);
});

test('later pages of an archive search exclude spans stored after the first page', async () => {
  interface Page {
    readonly traces: readonly { readonly traceId: string; readonly spans: number }[];
    readonly next: string | null;
  }
  // This timestamp is an upper bound on the start times of all spans.
  const candidates = [oldTraceId, lateTraceId].map((id) => `echo ${id},1750000001000000\n`);
  writeFileSync(duckdb, `#!/bin/sh\ncat >/dev/null\n${candidates.join('')}`);
  const fetchPage = async (after: string): Promise<Page> =>
    (await (await get(`/api/v1/traces?archive=true&q=service:small&limit=1${after}`)).json()) as Page;
  const first = await fetchPage('');
  const spans = new Map([
    [oldTraceId, 2],
    [lateTraceId, 8],
  ]);
  const [result] = first.traces;
  expect(result?.spans).toBe(spans.get(result?.traceId ?? ''));
  const otherTraceId = result?.traceId === oldTraceId ? lateTraceId : oldTraceId;
  await store(otherTraceId);
  const second = await fetchPage(`&after=${first.next}`);
  expect(second.traces).toMatchObject([{ traceId: otherTraceId, spans: spans.get(otherTraceId) }]);
});
