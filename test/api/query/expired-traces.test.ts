/**
 * HTTP responses of a node whose log has been trimmed. Lookups report that part of a trace has expired (rule D3 in
 * docs/protocol.md), and the status and metrics report what was trimmed.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(13);
const protobuf = 'application/x-protobuf';

let node: TestNode;
/** This trace spans four blocks, of which the first has expired. */
let partlyExpiredId: string;
let expiredId: string;
let intactId: string;
let trimmed: { index: number; timeMs: number };

/** Stores one span in its own block, in the given trace or a new one. Returns the trace ID. */
async function store(traceId?: string): Promise<string> {
  const { traceId: id, body } = createSmallExport(random, { spans: 1, ...(traceId === undefined ? {} : { traceId }) });
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': protobuf },
    body: new Uint8Array(body),
  });
  expect(response.status).toBe(200);
  return id;
}

beforeAll(async () => {
  node = await TestNode.start({ lookupBlocksMax: 2 });
  expiredId = await store();
  partlyExpiredId = await store();
  const { appliedIndex: index } = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as {
    appliedIndex: number;
  };
  for (let n = 0; n < 3; n += 1) await store(partlyExpiredId);
  intactId = await store();
  await node.stopAndKeepData();
  trimmed = { index, timeMs: await trimLog(node.dataDir, index) };
  node = await TestNode.start({ lookupBlocksMax: 2 }, node.dataDir);
});
afterAll(async () => node.stop());

async function get(path: string): Promise<{ status: number; spans: number; partial: string | null; next: string }> {
  const response = await fetch(node.url + path, { headers: { accept: protobuf } });
  const body = new Uint8Array(await response.arrayBuffer());
  return {
    status: response.status,
    spans: response.status === 200 ? decodeTrace(body).length : 0,
    partial: response.headers.get('quorate-gaps'),
    next: /^<([^>]+)>/.exec(response.headers.get('link') ?? '')?.[1] ?? '',
  };
}

test('returns the rest of a partly expired trace, and marks the first page as both paged and expired', async () => {
  const first = await get(`/api/v1/traces/${partlyExpiredId}`);
  expect(first).toMatchObject({ status: 200, spans: 2, partial: 'expired, more-pages' });
  expect(await get(first.next)).toMatchObject({ status: 200, spans: 1, partial: null, next: '' });
  // A client that has already read up to the trim point has missed nothing.
  expect(await get(`/api/v1/traces/${partlyExpiredId}?after=${trimmed.index}`)).toMatchObject({
    spans: 2,
    partial: 'more-pages',
  });
});

test('marks only the page whose range includes expired blocks', async () => {
  const path = `/api/v1/traces/${partlyExpiredId}?after=${trimmed.index - 1}`;
  const { next } = await get(path);
  expect(await get(path)).toMatchObject({ partial: 'expired, more-pages' });
  expect(await get(next)).toMatchObject({ partial: null });
  expect(await get(`/api/v1/traces/${expiredId}?after=1`)).toMatchObject({ status: 200, spans: 0, partial: 'expired' });
});

test('returns 404 for a fully expired trace, and an unmarked response for an intact one', async () => {
  expect(await get(`/api/v1/traces/${expiredId}`)).toMatchObject({ status: 404, partial: null });
  expect(await get(`/api/v1/traces/${intactId}`)).toMatchObject({ status: 200, spans: 1, partial: null });
});

test('the turns route reports partly expired traces and time ranges', async () => {
  const url = `${node.url}/api/v1/turns`;
  const page = await getJson<TurnsResponse>(url);
  expect(Object.fromEntries(page.turns.map(({ traceId, isPartial }) => [traceId, isPartial]))).toMatchObject({
    [partlyExpiredId]: true,
    [intactId]: false,
  });
  expect(page).toMatchObject({ expired: true, truncated: false });
  expect(await getJson(url, { from: new Date(trimmed.timeMs + 1).toISOString() })).not.toHaveProperty('expired');
});

test('read_conversation reports expiry, whether or not any turn remains', async () => {
  const startNs = toNs(Date.now());
  const values = { 'gen_ai.operation.name': 'chat', 'gen_ai.conversation.id': 'c-17' };
  await sendSpans(node.url, [{ trace: 'turn', id: 'chat', startNs, endNs: startNs + 1n, values }]);
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  onTestFinished(() => client.close());
  for (const conversation of ['c-17', 'unknown']) {
    const { content } = await client.callTool({ name: 'read_conversation', arguments: { conversation } });
    expect(JSON.stringify(content), conversation).toContain('expired');
  }
});

async function expectMetrics(expected: Readonly<Record<string, number>>): Promise<void> {
  const metrics = await (await fetch(`${node.url}/metrics`)).text();
  for (const [series, value] of Object.entries(expected)) expect(metrics).toContain(`\nquorate_${series} ${value}\n`);
}

test('reports the retention settings, the trim point and the clock alarm', async () => {
  expect(await (await fetch(`${node.url}/api/v1/cluster`)).json()).toMatchObject({
    retention: { ageMs: null, bytes: null, trimmedTo: trimmed.index, trimmedToMs: trimmed.timeMs },
    clockAlarm: null,
  });
  await expectMetrics({
    log_trimmed_index: trimmed.index,
    log_trimmed_timestamp_seconds: trimmed.timeMs / 1_000,
    retention_age_seconds: 0,
    retention_bytes: 0,
    clock_alarm: 0,
  });
});

test('reports configured retention limits in the status and the metrics', async () => {
  await node.stopAndKeepData();
  node = await TestNode.start({ lookupBlocksMax: 2 }, node.dataDir, undefined, { ageMs: 604_800_000, bytes: 50e9 });
  const { retention } = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { retention: object };
  expect(retention).toMatchObject({ ageMs: 604_800_000, bytes: 50e9 });
  await expectMetrics({ retention_age_seconds: 604_800, retention_bytes: 50e9 });
});
