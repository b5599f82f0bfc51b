/** Every read through a gateway reports a cell in the state `gone`, and alert checks still use the other cells. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { createCellCheck } from '../../../src/api/alerts/cell-check.ts';
import { OutboundClient } from '../../../src/api/outbound/outbound-client.ts';
import type { Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { fetchStatistics } from '../../../src/cli/client/fetch-statistics.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { TraceRule } from '../../../src/service/alerts/alert-rule.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createTraceId, ProxiedCells } from '../proxied-cells.ts';
import type { TestGateway } from '../test-gateway.ts';
import { detectSource } from '../../../src/cli/import/source-adapters.ts';
import { SourceClient } from '../../../src/cli/import/source-client.ts';

const item = 'cell-gone; cell=old';
const traceId = createTraceId();
let setup: ProxiedCells<'a' | 'old'>;
let gateway: TestGateway;
let completeUrl: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, old: null });
  await setup.cells.a.storeTrace(traceId, { step: 'ledger' });
  await setup.cells.old.storeTrace(traceId, { step: 'refund' });
  gateway = await setup.startGateway({ a: 'write', old: 'gone' });
  completeUrl = (await setup.startGateway({ a: 'write', old: 'read' })).url;
});
afterEach(() => {
  vi.restoreAllMocks();
  process.exitCode = undefined;
});
afterAll(() => setup.stop());

const requiredParameters = new Map<Route, string>([
  [routes.groupSpans, '?by=service'],
  [routes.compareTraces, '?failed=true'],
  [routes.getPrices, '?model=x'],
  [routes.getServiceRatesByQueryParameter, '?service=x'],
  [routes.listAttributeValuesByQueryParameter, '?key=x'],
]);
const toPath = (route: Route): string =>
  route.path.replace(':traceId', traceId).replace(/:\w+/, 'x') + (requiredParameters.get(route) ?? '');

/** Deletions have gaps of their own. */
const readRoutes = Object.values<Route>(routes).filter(
  (route) => route.gateway === 'merge' && route.role === 'read' && !route.path.includes('/deletions'),
);
const metricPath = '/tempo/api/metrics/query?q={}|count_over_time()&since=1h';
const otherPaths = [
  `/tempo/api/v2/traces/${traceId}`,
  '/tempo/api/v2/search/tags',
  '/api/v1/traces/histogram?q=!{error}',
  '/jaeger/api/services',
  `/jaeger/api/traces?traceID=${traceId}`,
  `/jaeger/api/v3/traces/${traceId}`,
  '/zipkin/api/v2/traces',
];

async function fetchGapsHeader(url: string): Promise<string | null> {
  const { status, headers, body } = await fetch(url);
  await body?.cancel();
  expect(status).toBe(200);
  return headers.get('quorate-gaps');
}

test.each([...readRoutes.map(toPath), ...otherPaths])(
  '%s reports the cell, and no gap once it is back',
  async (path) => {
    expect(await fetchGapsHeader(gateway.url + path)).toContain(item);
    // The detection of changes may still be catching up.
    const allowed = path === routes.listChanges.path ? [null, 'not-searched; reason=time'] : [null];
    for (const url of [completeUrl, setup.cells.a.node.url])
      expect(await fetchGapsHeader(url + path)).toBeOneOf(allowed);
  },
);

test.each([metricPath, '/tempo/api/search'])('%s fails, because Grafana would not show the gap', async (path) => {
  expect((await fetch(gateway.url + path)).status).toBe(503);
});

test('every read route declares the header', () => {
  expect(readRoutes.filter(({ response }) => response.headers?.['Quorate-Gaps'] === undefined).map(toPath)).toEqual([]);
});

test.each([
  ...readRoutes.filter(({ response }) => response.lines !== undefined).map(toPath),
  '/api/v1/traces?order=longest',
  '/api/v1/turns',
])('the last line of %s reports the cell', async (path) => {
  const response = await fetch(gateway.url + path, { headers: { accept: 'application/x-ndjson' } });
  expect(JSON.parse((await response.text()).trim().split('\n').at(-1) ?? '')).toMatchObject({ gaps: [item] });
});

test('half of a trace is marked, and so is a trace that is not found', async () => {
  for (const [id, status] of [
    [traceId, 200],
    [createTraceId(), 404],
  ]) {
    const response = await fetch(`${gateway.url}/api/v1/traces/${id}`);
    expect([response.status, response.headers.has('quorate-gaps')]).toEqual([status, true]);
    expect(await response.text()).not.toContain('refund');
  }
});

test.each(['/api/v1/aggregate', `/jaeger/api/traces/${traceId}`])('%s also warns in its body', async (path) => {
  expect(await (await fetch(gateway.url + path)).text()).toContain('cell old was skipped');
});

test('a WebSocket handshake reports the cell', async () => {
  const socket = new WebSocket(`${gateway.url}/api/v1/tail`);
  onTestFinished(() => socket.terminate());
  const [{ headers }] = (await once(socket, 'upgrade')) as [IncomingMessage];
  expect(headers['quorate-gaps']).toBe(item);
});

test('gRPC metadata reports the cell', async () => {
  const client = new GrpcClient(gateway.grpcAddress);
  onTestFinished(() => client.close());
  const onMetadata = vi.fn<(metadata: object) => void>();
  await client.readStream('/jaeger.api_v3.QueryService/GetServices', new Uint8Array(0), {}, onMetadata);
  expect(onMetadata).toHaveBeenCalledWith(expect.objectContaining({ 'quorate-gaps': item }));
});

test('a command names the cell once, and exits with 1', async () => {
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  await fetchStatistics(gateway.url, '/api/v1/services');
  expect(stderr.mock.calls).toEqual([[expect.stringContaining('Cell old')]]);
  expect(process.exitCode).toBe(1);
});

test('an import reports the cell, even if the other cells have no traces in its period', async () => {
  const onGap = vi.fn<(message: string) => void>();
  const adapter = await detectSource(new SourceClient(gateway.url, {}, 0), onGap);
  await adapter?.search(null, { fromMs: 1_000, toMs: 2_000 }, 10);
  expect(onGap).toHaveBeenCalledWith(expect.stringContaining('cell old'));
});

test('an alert check uses the evidence of the reachable cell', async () => {
  const check = createCellCheck({
    client: new OutboundClient({ environment: {} }),
    url: gateway.url,
    getToken: () => null,
    clock: realClock,
    logger: silentLogger,
  });
  const rule = { tenant: 'default', traces: parseQuery('{step=payment} !{step=ledger}').traces } as TraceRule;
  expect(await check(rule, [traceId, createTraceId()])).toEqual(new Set([traceId]));
});
