/**
 * `--self-traces`: requests become spans in the caller's trace, log lines carry their IDs, and the span rate is
 * limited.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { traceLeaderChanges } from '../../../src/api/self-traces/leader-spans.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { getTraceLogFields } from '../../../src/api/self-traces/request-span.ts';
import { SelfTracer } from '../../../src/api/self-traces/self-traces.ts';
import { OutboundClient } from '../../../src/api/outbound/outbound-client.ts';
import { createSpanSender } from '../../../src/api/self-traces/span-sender.ts';
import type { ClusterAdmin } from '../../../src/replication/cluster-admin.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import type { Clock } from '../../../src/platform/clock.ts';
import { asNodeId } from '../../../src/raft/types.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const parentSpanId = '00f067aa0ba902b7';

test("records a lookup as a span in the caller's trace, and puts its IDs in the error, the exemplar and the audit log", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-self-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const audit = join(directory, 'audit.log');
  const node = await TestNode.start({ selfTraces: 'self', audit });
  onTestFinished(async () => node.stop());
  const lookUp = async (id: string, flags: string): Promise<{ status: number; text: string }> => {
    const headers = { traceparent: `00-${traceId}-${parentSpanId}-${flags}` };
    const response = await fetch(`${node.url}/api/v1/traces/${id}`, { headers });
    return { status: response.status, text: await response.text() };
  };
  const missing = await lookUp('1'.repeat(32), '01');
  expect(missing.status).toBe(404);
  expect(JSON.parse(missing.text)).toMatchObject({ error: { code: 'not-found', traceId } });
  // These lookups are flagged as not sampled, so they add no spans.
  const { text } = await eventually('the span', async () => {
    const lookup = await lookUp(traceId, '00');
    return lookup.status === 200 && lookup;
  });
  const { resourceSpans } = JSON.parse(text) as { resourceSpans: { scopeSpans: { spans: object[] }[] }[] };
  const spans = resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans));
  expect(spans).toEqual([expect.objectContaining({ traceId, parentSpanId, name: 'GET /api/v1/traces/:traceId' })]);
  const { spanId } = spans[0] as { spanId: string };
  const scrape = async (accept: string): Promise<string> =>
    (await fetch(`${node.url}/metrics`, { headers: { accept } })).text();
  const openMetrics = await scrape('application/openmetrics-text;version=1.0.0');
  expect(openMetrics).toMatch(
    new RegExp(`^http_server_request_.*404.* # {trace_id="${traceId}",span_id="${spanId}"} \\d`, 'm'),
  );
  expect(openMetrics).toMatch(/^# TYPE quorate_limits_met counter\n(.|\n)*\n# EOF\n$/m);
  expect(openMetrics).not.toContain('\n\n');
  expect(openMetrics.match(/^# TYPE http_server_request_duration_seconds /gm)).toHaveLength(1);
  // In the Prometheus text format, counters keep their `_total` suffix.
  expect(await scrape('*/*')).toContain('\n# TYPE quorate_limits_met_total counter\n');
  const ids = `"trace_id":"${traceId}","span_id":"${spanId}"`;
  await eventually('the audit log line with the trace ID', async () => readFileSync(audit, 'utf8').includes(ids));
});

test('records only slow exports, at most ten per second, and writes them in one batch', () => {
  const written: number[] = [];
  const timers: (() => void)[] = [];
  const clock: Clock = {
    nowMs: () => 1_000,
    monotonicMs: () => 0,
    after: (_, fire) => (timers.push(fire), () => undefined),
  };
  const write = async (request: Uint8Array): Promise<never> => {
    written.push(walkExportSync(request, limits).spanCount);
    throw new Error('no quorum');
  };
  const tracer = new SelfTracer({ clock, metrics: new ServerMetrics(), id: asNodeId('n1'), write });
  const recordExport = (durationMs: number): void =>
    tracer.traceExport({}, { name: 'POST /v1/traces', durationMs, attributes: {}, failed: false });
  recordExport(limits.slowExportMs - 1);
  expect(timers).toEqual([]);
  for (let count = 0; count < 30; count += 1) recordExport(limits.slowExportMs);
  for (const fire of timers.splice(0)) fire();
  recordExport(limits.slowExportMs);
  for (const fire of timers.splice(0)) fire();
  expect(written).toEqual([limits.selfSpansPerSecondMax, 1]);
});

test('adds trace IDs only to the log lines that a request writes', async () => {
  const lines: string[] = [];
  const record = (fields: object, message: string): void =>
    void lines.push(JSON.stringify({ message, ...getTraceLogFields(), ...fields }));
  const logger = { debug: record, info: record, warn: record, error: record };
  const node = await TestNode.start({ selfTraces: 'self' }, undefined, logger);
  onTestFinished(async () => node.stop());
  const headers = { 'content-type': 'application/json', traceparent: `00-${traceId}-${parentSpanId}-01` };
  await fetch(`${node.url}/api/v1/cluster/mode`, { method: 'POST', headers, body: '{"mode":"ap"}' });
  const [requestLines, otherLines] = [true, false].map((hasTraceId) =>
    lines.filter((line) => line.includes(traceId) === hasTraceId),
  );
  expect(requestLines).toEqual(expect.arrayContaining([expect.stringContaining('switching cluster mode')]));
  expect(otherLines).toEqual(expect.arrayContaining([expect.stringContaining('node started')]));
});

test('a new leader records a span for the leaderless interval, but only for its own terms', () => {
  const timers: (() => void)[] = [];
  let nowMs = 0;
  const clock: Clock = {
    nowMs: () => nowMs,
    monotonicMs: () => nowMs,
    after: (_, fire) => (timers.push(fire), () => undefined),
  };
  const [n1, n2] = [asNodeId('n1'), asNodeId('n2')];
  // `before` is the previous leader, `gapMs` is the time without a leader, and `why` is the reason for a transfer.
  const leaders = [
    { atMs: 1_000, term: 1, leader: n1, before: null, gapMs: null, why: null },
    { atMs: 9_000, term: 2, leader: n2, before: n1, gapMs: 20, why: 'asked' },
    { atMs: 20_000, term: 4, leader: n1, before: n2, gapMs: 400, why: null },
    { atMs: 30_000, term: 5, leader: n1, before: n2, gapMs: 30, why: 'stopping' },
  ];
  const listLeadersSoFar = (): typeof leaders => leaders.filter(({ atMs }) => atMs <= nowMs);
  const cluster = {
    get replicaStatus() {
      return { term: listLeadersSoFar().at(-1)?.term ?? 0 };
    },
    get history() {
      return { leaders: listLeadersSoFar() };
    },
  } as unknown as ClusterAdmin;
  const spans: object[] = [];
  traceLeaderChanges({ id: n1, clock, cluster, tracer: { recordSpan: (span) => void spans.push(span) } });
  for (; nowMs < 40_000; nowMs += 1_000) for (const fire of timers.splice(0)) fire();
  expect(spans).toMatchObject([
    {
      name: 'election',
      endMs: 20_000,
      durationMs: 400,
      attributes: { 'quorate.leader.before': 'n2', 'quorate.term': 4 },
    },
    { name: 'hand-over', endMs: 30_000, durationMs: 30, attributes: { 'quorate.why': 'stopping' } },
  ]);
});

test('sends spans to an external receiver, marked so that the receiver does not trace the export', async () => {
  const requests: IncomingMessage[] = [];
  const receiver = createServer((request, response) => void (requests.push(request), response.end()));
  onTestFinished(() => void receiver.close());
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const { port } = receiver.address() as AddressInfo;
  const { body } = createSmallExport(new SeededRandom(3), { spans: 1 });
  await createSpanSender(`http://127.0.0.1:${port}`, new OutboundClient({ environment: {} }), silentLogger)(body);
  const [{ method, url, headers } = {}] = requests;
  expect([method, url, headers?.['content-length']]).toEqual(['POST', '/v1/traces', String(body.length)]);
  const timers: (() => void)[] = [];
  const clock: Clock = {
    nowMs: () => 0,
    monotonicMs: () => 0,
    after: (_, fire) => (timers.push(fire), () => undefined),
  };
  const tracer = new SelfTracer({
    clock,
    metrics: new ServerMetrics(),
    id: asNodeId('n1'),
    write: async () => undefined,
  });
  const slow = { name: 'POST /v1/traces', durationMs: limits.slowExportMs, attributes: {} };
  tracer.traceExport(headers ?? {}, slow);
  expect(timers).toHaveLength(0);
  tracer.traceExport({}, slow);
  expect(timers).toHaveLength(1);
});

test('logs only one warning if the receiver keeps failing', async () => {
  const node = await TestNode.start();
  onTestFinished(async () => node.stop());
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const send = createSpanSender(`${node.url}/elsewhere`, new OutboundClient({ environment: {} }), logger);
  for (let attempt = 0; attempt < 3; attempt += 1) await send(new Uint8Array(0));
  expect(warnings).toEqual([expect.stringContaining('/elsewhere (the server returned 404')]);
});

test.each([
  { status: 302, type: 'text/html', expected: [expect.stringMatching(/redirected to http:\S+\/moved\)/)] },
  { status: 307, type: 'application/x-protobuf', expected: [] },
])('warns about a redirect only if it loses the spans: $status', async ({ status, type, expected }) => {
  let nonce = 0;
  const receiver = createServer((request, response) => {
    if (request.url === '/v1/traces') response.writeHead(status, { location: `/moved?nonce=${(nonce += 1)}` }).end();
    else response.writeHead(200, { 'content-type': type }).end();
  });
  onTestFinished(() => void receiver.close());
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const send = createSpanSender(
    `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`,
    new OutboundClient({ environment: {} }),
    logger,
  );
  for (let attempt = 0; attempt < 2; attempt += 1) await send(new Uint8Array(0));
  expect(warnings).toEqual(expected);
});
