/**
 * Backfills traffic with one fault into a fresh node, and checks the headline of the change that the node reports. In a
 * change, `spans` counts the affected calls, and `of` the calls or requests among which they occurred.
 */
import { afterEach, expect, test, vi } from 'vitest';
import type { DetectedChange } from '../../../src/common/api-types.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { formatChange } from '../../../src/common/format-change.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { FrameSampler } from '../../../src/service/changes/frame-sampler.ts';
import type { WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { type CartFault, type CartRequest, faultMinute, generateCartTraffic, trafficMinutes } from './cart-traffic.ts';
import { startNode, tracesPerExport } from './change-node.ts';

const startMs = epochMs - trafficMinutes * minuteMs;
const toMinute = (ms: number): number => (ms - startMs) / minuteMs;

afterEach(() => void vi.restoreAllMocks());

/** Returns the headline, followed by the minutes of the change as `start-end`, or as `start-` if it has not ended. */
const describeChange = (change: DetectedChange): string =>
  `${formatChange(change)}, ${toMinute(Number(change.time.from) / 1e6)}-${change.untilMs === null ? '' : toMinute(change.untilMs)}`;

const queries = 'SELECT items calls to db';

test.each<[string, (request: CartRequest) => CartFault | false]>([
  ['cart: error rate rose from 0% to 100% (360 of 360 calls), 25-', () => ({ requestFails: true })],
  [
    'cart: error rate rose from 0% to 100% (120 of 120 calls), 25-30',
    ({ minute }) => minute < 30 && { requestFails: true },
  ],
  [
    'cart 1.1: error rate rose from 0% to 100% (180 of 180 calls), 25-',
    ({ version }) => version === '1.1' && { requestFails: true },
  ],
  [
    'cart: error rate for k8s.pod.name=cart-3 rose from 0% to 100% (90 of 90 calls), 25-',
    ({ pod }) => pod === 'cart-3' && { requestFails: true },
  ],
  [
    'cart: error rate for tenant.id=elm rose from 0% to 100% (120 of 120 calls), 25-',
    ({ tenant }) => tenant === 'elm' && { requestFails: true },
  ],
  [`cart: error rate of ${queries} rose from 0% to 100% (720 of 720 calls), 25-`, () => ({ queryFails: true })],
  [
    `cart: error rate of ${queries} for tenant.id=elm rose from 0% to 100% (240 of 240 calls), 25-`,
    ({ tenant }) => tenant === 'elm' && { queryFails: true },
  ],
  ['cart: p50 latency of GET /cart rose from 30.0 ms to 330 ms, 25-', () => ({ requestDelayMs: 300 })],
  [
    'cart: p95 latency of GET /cart rose from 30.0 ms to 3.03 s, 25-',
    ({ minute }) => minute % 1 < 0.4 && { requestDelayMs: 3_000 },
  ],
  [
    'cart 1.1: p50 latency of GET /cart rose from 30.0 ms to 330 ms, 25-32',
    ({ version, minute }) => version === '1.1' && minute < 32 && { requestDelayMs: 300 },
  ],
  [
    'cart: p50 latency of GET /cart for tenant.id=elm rose from 30.0 ms to 330 ms, 25-',
    ({ tenant }) => tenant === 'elm' && { requestDelayMs: 300 },
  ],
  [`cart: p50 latency of ${queries} rose from 10.0 ms to 110 ms, 25-`, () => ({ queryDelayMs: 100 })],
  [
    `cart: p50 latency of ${queries} for k8s.pod.name=cart-3 rose from 10.0 ms to 110 ms, 25-`,
    ({ pod }) => pod === 'cart-3' && { queryDelayMs: 100 },
  ],
  [
    `cart: p50 latency of ${queries} for tenant.id=elm rose from 10.0 ms to 1.51 s, 25-`,
    ({ tenant }) => tenant === 'elm' && { queryDelayMs: 1_500 },
  ],
  [`cart: ${queries} rose from 2 to 20 per request, 25-`, () => ({ queries: 20 })],
  [`cart: ${queries} rose from 2 to 8 per request, 25-33`, ({ minute }) => minute < 33 && { queries: 8 }],
])('reports %s', async (headline, getFault) => {
  const { write, read } = await startNode();
  await write(generateCartTraffic(startMs, getFault));
  const { changes, unconfirmed } = await read();
  expect({ headlines: changes.map(describeChange), unconfirmed }).toEqual({ headlines: [headline], unconfirmed: 0 });
  expect(changes[0]?.sinceMs.map(toMinute)).toEqual([faultMinute - 1, faultMinute + 1]);
});

test.each([
  ['the preferred address', { 'server.address': `${'db.'.repeat(30)}local`, 'rpc.service': 'Items' }, null],
  ['another address', { 'server.address': 'db', 'rpc.service': 'Items'.repeat(30) }, 'db'],
])('confirms a change in outgoing calls if %s is very long', async (_, addresses, to) => {
  const { write, read } = await startNode();
  const setAddresses = (span: WatchedSpan): WatchedSpan =>
    span.name === 'SELECT items' ? { ...span, peer: null, attributes: new Map(Object.entries(addresses)) } : span;
  await write(generateCartTraffic(startMs, () => ({ queryFails: true })).map((trace) => trace.map(setAddresses)));
  expect((await read()).changes).toMatchObject([{ kind: 'failed', operation: 'SELECT items', to, spans: 720 }]);
});

test.each<[string, CartFault]>([
  ['cart: error rate for tenant.id=elm rose from 0% to 100% (40 of 40 calls), 25-', { requestFails: true }],
  ['cart: p50 latency of GET /cart for tenant.id=elm rose from 30.0 ms to 330 ms, 25-', { requestDelayMs: 300 }],
])(
  'counts only up to the last affected minute if later calls are too few to prove a recovery: %s',
  async (headline, fault) => {
    const { write, read } = await startNode();
    const traces = generateCartTraffic(startMs, ({ tenant, minute }) => tenant === 'elm' && minute < 30 && fault);
    const isLaterCall = ([request]: readonly WatchedSpan[]): boolean =>
      request?.attributes.get('tenant.id') === 'elm' && toMinute(request.startMs) >= 30;
    await write([...traces.filter((trace) => !isLaterCall(trace)), ...traces.filter(isLaterCall).slice(-2)]);
    const { changes } = await read();
    expect(changes.map(describeChange)).toEqual([headline]);
    expect(changes).toMatchObject([{ of: 40, time: { to: `${startMs + 30 * minuteMs - 1}999999` } }]);
  },
);

const repeatedQueries = generateCartTraffic(startMs, () => ({ queries: 16 }), { hasGateway: false });
const repeatedQueriesHeadline = `cart: ${queries} rose from 2 to 16 per request, 25-`;

test('reports a backfill at once, even if it has just reported that nothing changed', async () => {
  const { write, read } = await startNode();
  expect((await read()).changes).toEqual([]);
  await write(repeatedQueries);
  expect((await read()).changes).toMatchObject([{ spans: 5_760, of: 360, baseline: { spans: 1_200, of: 600 } }]);
});

test('reports the same change after a restart, and does not end it because traffic has stopped', async () => {
  const { cluster, node, write, read } = await startNode();
  await write(repeatedQueries);
  const { changes } = await read();
  await cluster.scheduler.complete(node.stop());
  await cluster.runFor(10 * minuteMs);
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  expect(changes.map(describeChange)).toEqual([repeatedQueriesHeadline]);
  expect((await read()).changes).toMatchObject(
    changes.map(({ spans, of, time }) => ({ spans, of, time, untilMs: null })),
  );
});

test('counts a resent export once', async () => {
  const { write, read } = await startNode();
  await write(repeatedQueries);
  await write(repeatedQueries.slice(-tracesPerExport));
  const { changes } = await read();
  expect(changes.map(describeChange)).toEqual([repeatedQueriesHeadline]);
  expect(changes[0]?.spans).toBe(5_760);
});

test('marks the counts as approximate if another cell may also have an export', async () => {
  const { write, read } = await startNode();
  await write(repeatedQueries.slice(0, -tracesPerExport));
  await write(repeatedQueries.slice(-tracesPerExport), { origin: { isSecondTry: true } });
  const { changes } = await read();
  expect(changes.map(describeChange)).toEqual([`cart: ${queries} rose from 2 to about 16 per request, 25-`]);
  expect(changes[0]?.counted).toEqual({ atLeast: 5_760 - 16 * tracesPerExport, atMost: 5_760 });
});

/** Stores all spans, but the detector's sample includes only those that `isSeen` accepts. */
async function readWithUnevenSample(
  traces: readonly (readonly WatchedSpan[])[],
  isSeen: (span: WatchedSpan) => boolean,
) {
  const { node, write, read } = await startNode();
  await write(traces.map((trace) => trace.filter(isSeen)).filter((trace) => trace.length > 0));
  const lastSeenIndex = node.runningStore.events.appliedIndex;
  await write(traces.map((trace) => trace.filter((span) => !isSeen(span))).filter((trace) => trace.length > 0));
  vi.spyOn(FrameSampler.prototype, 'sample').mockImplementation(({ index }, { frames }) => ({
    samplingFraction: 0.5,
    frames: index > lastSeenIndex ? [] : Array.from({ length: frames }, (_, frame) => frame),
  }));
  return read();
}

test('drops a change that exists only in the sample', async () => {
  const traces = generateCartTraffic(startMs, () => false, { hasGateway: false });
  const isSeen = ({ kind, startMs: ms }: WatchedSpan): boolean =>
    kind === 3 || toMinute(ms) < faultMinute || toMinute(ms) % 1 < 0.2;
  expect(await readWithUnevenSample(traces, isSeen)).toMatchObject({ changes: [], unconfirmed: 0 });
});

test('takes the start and the end from exact counts if the sample lacks the first and last failures', async () => {
  const traces = generateCartTraffic(startMs, ({ minute }) => ({ requestFails: minute % 1 < 0.5 }), {
    hasGateway: false,
  });
  const isSeen = ({ hasFailed, startMs: ms }: WatchedSpan): boolean => !hasFailed || Math.abs(toMinute(ms) - 31) < 3;
  const { changes } = await readWithUnevenSample(
    traces.map((trace) => trace.slice(0, 1)),
    isSeen,
  );
  expect(changes.map(describeChange)).toEqual(['cart: error rate rose from 0% to 50% (180 of 360 calls), 25-']);
});

test('lists a change as unconfirmed while its calls cannot be counted, and reports it once they can', async () => {
  const { cluster, write, read } = await startNode();
  await write(repeatedQueries);
  const timeout = new QuorateError('unavailable', 'timed out');
  vi.spyOn(StatisticsService.prototype, 'computeHistogram').mockRejectedValue(timeout);
  expect(await read()).toMatchObject({ changes: [], unconfirmed: 1 });
  vi.restoreAllMocks();
  await cluster.runFor(minuteMs);
  expect(await read()).toMatchObject({ changes: [{ kind: 'calls' }], unconfirmed: 0 });
});

test('confirms a change for a restricted client without the spans of other services', async () => {
  const { write, read } = await startNode();
  await write(generateCartTraffic(startMs, ({ tenant }) => tenant === 'elm' && { queryDelayMs: 1_500 }));
  const forCart = await read(new Set(['cart']));
  expect(forCart.changes).toMatchObject([{ service: 'cart', of: 240, affects: [] }]);
  expect(JSON.stringify(forCart)).not.toContain('gateway');
  const forGateway = await read(new Set(['gateway']));
  expect(forGateway.changes).toMatchObject([{ service: 'gateway', kind: 'slow', of: 120 }]);
  expect(JSON.stringify(forGateway)).not.toContain('service:cart');
});

test('excludes deleted traces from the counts at once', async () => {
  const { cluster, node, write, read } = await startNode();
  await write(repeatedQueries);
  expect((await read()).changes).toMatchObject([{ spans: 5_760, of: 360 }]);
  const { searches, deletions } = node.runningStore;
  const request = { query: parseQuery('service:cart'), time: allTime, limit: 60, after: null, timeBudgetMs: 4_000 };
  const { traces } = await cluster.scheduler.complete(searches.readPage(request, null));
  const traceIds = Buffer.from(traces.map(({ traceId }) => traceId).join(''), 'hex');
  await cluster.scheduler.complete(deletions.deleteTraces({ traceIds, spans: 60 * 17, ticket: null, by: null }));
  expect((await read()).changes).toMatchObject([{ spans: 4_800, of: 300 }]);
});
