/** Tests how a gateway splits exports by trace ID, and how it fails over when a cell fails. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { ServerMetrics } from '../../src/api/metrics/server-metrics.ts';
import type { Acknowledgement } from '../../src/api/otlp/ingest-pipeline.ts';
import { QuorateError } from '../../src/common/errors.ts';
import { LogSender } from '../../src/gateway/log-sender.ts';
import { createCellSelector, type WeightedCell } from '../../src/gateway/rendezvous-hash.ts';
import { TraceRouter } from '../../src/gateway/trace-router.ts';
import { limits } from '../../src/common/limits.ts';
import { RoutingHistory } from '../../src/common/routing-history.ts';
import type { RoutingPolicy } from '../../src/config/gateway-flags.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { runSync } from '../../src/platform/executor.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';

const stored: Acknowledgement = { mode: 'cp', rejectedSpans: 0, message: '' };
const unavailable = new QuorateError('unavailable', 'no quorum');

const toTraceId = (number: number): Buffer => Buffer.from(number.toString(16).padStart(32, '0'), 'hex');
const createNumbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1);

function assign(weights: Readonly<Record<string, number>>, traces: readonly number[]): string[] {
  const select = createCellSelector<WeightedCell>(Object.entries(weights).map(([name, weight]) => ({ name, weight })));
  return traces.map((trace) => select(computeFingerprint(toTraceId(trace))).name);
}

/**
 * Creates an export with two resources, two scopes per resource, and a span of every trace in each scope. Trace 0 is
 * invalid.
 */
function createExport(traces: readonly number[]): Buffer {
  const spans = traces.map((trace) =>
    messageField(2, [bytesField(1, toTraceId(trace)), bytesField(2, '12345678'), bytesField(99, 'unknown')]),
  );
  const scopes = ['x', 'y'].map((schema) => messageField(2, [...spans, bytesField(3, schema)]));
  return Buffer.concat(['p', 'q'].map((schema) => messageField(1, [...scopes, bytesField(3, schema)])));
}

/** Returns each valid span, with the bytes of its resource and scope. */
function listSpans(request: Uint8Array): { trace: number; bytes: string }[] {
  const { spanCount, scopes, spans } = walkExportSync(request, limits);
  return Array.from({ length: spanCount }, (_, row) => {
    const { resourceBytes, scopeBytes } = scopes[spans.scope[row] ?? 0] ?? expect.unreachable();
    const bytes = Buffer.concat([resourceBytes, scopeBytes, request.subarray(spans.start[row], spans.end[row])]);
    return {
      trace: Buffer.from(request).readUInt32BE((spans.traceIdOffset[row] ?? 0) + 12),
      bytes: bytes.toString('hex'),
    };
  });
}

/** `respond` overrides the responses of cells by name, and `down` names a cell that cannot accept spans. */
function createRouter(
  respond: Readonly<Record<string, () => Promise<Acknowledgement>>> = {},
  down = '',
  policy: RoutingPolicy = 'trace',
) {
  const [clock, metrics] = [new ManualClock(), new ServerMetrics()];
  const writable = ['a', 'b', 'c'].map((name) => ({
    name,
    weight: 1,
    canAcceptSpans: name !== down,
    inFlightCount: 0,
    mayNeedWholeTraces: false,
    routingKnownFromMs: 0,
    request: () => expect.unreachable(),
  }));
  const routingHistory = new RoutingHistory();
  const router = new TraceRouter({
    clock,
    metrics,
    limits,
    policy,
    cells: { all: writable, writable, routingHistory },
    executor: { run: async (job) => runSync(job) },
  });
  const sent: { cell: string; part: Uint8Array; isFailover: boolean }[] = [];
  return {
    clock,
    sent,
    router,
    routingHistory,
    writable,
    write: (request: Uint8Array) =>
      router.write(request, async (part, { name }, isFailover) => {
        sent.push({ cell: name, part, isFailover });
        return respond[name]?.() ?? stored;
      }),
    /** Returns the names of the cells, other than `skipped`, that received each trace. */
    locate: (traces: readonly number[], skipped = ''): string[] =>
      traces.map((trace) =>
        sent
          .filter(({ cell, part }) => cell !== skipped && listSpans(part).some((span) => span.trace === trace))
          .map(({ cell }) => cell)
          .join(''),
      ),
    countFailovers: async (): Promise<number> =>
      Number(/failover_spans_total\{cell="b"\} (\d+)/.exec(await metrics.registry.metrics())?.[1]),
  };
}

const traces = createNumbers(30);
const owners = assign({ a: 1, b: 1, c: 1 }, traces);

test('the assignment is fixed, because gateways of different versions must agree on it', () => {
  expect(owners.join('')).toBe('accbbbaacbabcacccbbbacababbbba');
  expect(assign({ c: 1, a: 1, b: 1 }, traces)).toEqual(owners);
});

test('cells get traces in proportion to their weights, and an added cell takes only its own share', () => {
  const many = createNumbers(20_000);
  const [before, after] = [assign({ a: 1, b: 3 }, many), assign({ a: 1, b: 3, c: 4 }, many)];
  const shares = ['a', 'b', 'c'].map((name) => after.filter((owner) => owner === name).length / many.length);
  expect(shares).toEqual([0.125, 0.375, 0.5].map((share) => expect.closeTo(share, 1.5) as number));
  expect(after.filter((name, index) => name !== 'c' && name !== before[index])).toEqual([]);
});

test('each cell gets the spans of its traces once, byte for byte, under their resource and scope', async () => {
  const { write, sent, locate, countFailovers } = createRouter();
  const request = createExport(traces);
  expect(await write(request)).toEqual(stored);
  expect(locate(traces)).toEqual(owners);
  const sort = (spans: ReturnType<typeof listSpans>): string[] => spans.map(({ bytes }) => bytes).toSorted();
  expect(sort(sent.flatMap(({ part }) => listSpans(part)))).toEqual(sort(listSpans(request)));
  expect(await countFailovers()).toBe(0);
});

test('an export for one cell is not copied', async () => {
  const { write, sent } = createRouter();
  const request = createExport([1]);
  await write(request);
  expect(sent[0]?.part).toBe(request);
});

test.each([
  ['is empty', Buffer.alloc(0)],
  ['is truncated', createExport(traces).subarray(0, -1)],
  ['has only invalid spans', createExport([0])],
])('an export that %s is not split, so that a node handles it', async (_, request) => {
  const { write, sent } = createRouter();
  expect([await write(request), sent]).toEqual([null, []]);
});

test('rejections of the gateway and the cells are summed, and name positions in the original export', async () => {
  const { write } = createRouter({ b: async () => ({ mode: 'ap', rejectedSpans: 2, message: 'span 1: too large' }) });
  const second = owners.indexOf('b', owners.indexOf('b') + 1);
  expect(await write(createExport(traces))).toEqual({
    mode: 'ap',
    rejectedSpans: 2,
    message: `span ${second}: too large`,
  });
  // Cell b rejects two spans, and the gateway rejects the four spans of the invalid trace 0.
  expect(await write(createExport([...traces, 0]))).toMatchObject({
    rejectedSpans: 2 + 4,
    message: expect.stringContaining(`span ${traces.length}: trace ID`),
  });
});

test.each([
  ['is known to be down or full', () => createRouter({}, 'b')],
  ['fails', () => createRouter({ b: () => Promise.reject(unavailable) })],
  ['is overloaded', () => createRouter({ b: () => Promise.reject(new QuorateError('overloaded', 'busy')) })],
  ['hangs', () => createRouter({ b: () => new Promise(() => undefined) })],
])(
  'when the owner %s, each of its traces fails over to one fixed cell, and is flagged and counted',
  async (_, create) => {
    const { write, clock, sent, locate, countFailovers } = create();
    const writing = write(createExport(traces));
    await nextTurn();
    clock.advance(limits.cellPatienceMs);
    expect(await writing).toEqual(stored);
    expect(locate(traces, 'b')).toEqual(assign({ a: 1, c: 1 }, traces));
    expect(sent.some((attempt) => attempt.isFailover)).toBe(true);
    expect(await countFailovers()).toBe(4 * owners.filter((name) => name === 'b').length);
  },
);

test.each([
  new QuorateError('forbidden', 'wrong role'),
  new QuorateError('overloaded', 'over its allowance', { client: 'shop' }),
])('a client error ($message) fails the export without a failover', async (rejection) => {
  const { write, countFailovers } = createRouter({ b: () => Promise.reject(rejection) });
  await expect(write(createExport(traces))).rejects.toBe(rejection);
  expect(await countFailovers()).toBe(0);
});

test('fails an export with a retryable error if no cell stores one of its parts', async () => {
  const fail = (): Promise<never> => Promise.reject(unavailable);
  const { write } = createRouter({ b: fail, c: fail });
  await expect(write(createExport(traces))).rejects.toBe(unavailable);
});

function createExportForCellC(startMs: number): Uint8Array {
  // The tag of start_time_unix_nano, and its value.
  const startTime = Buffer.alloc(9, 0x39);
  startTime.writeBigUInt64LE(BigInt(startMs) * 1_000_000n, 1);
  const span = messageField(2, [
    bytesField(1, toTraceId(owners.indexOf('c') + 1)),
    bytesField(2, '12345678'),
    startTime,
  ]);
  return messageField(1, [messageField(2, [span])]);
}

test.each(['unreadable', 'evicted'])('only older spans are flagged if routing history is %s', async (cause) => {
  const { write, sent, clock, routingHistory, writable } = createRouter();
  const startMs = clock.nowMs();
  if (cause === 'unreadable') for (const cell of writable) cell.routingKnownFromMs = Infinity;
  else {
    routingHistory.record('trace:a=1', startMs);
    for (let weight = 1; weight <= 8; weight += 1) routingHistory.record(`trace:c=${weight}`, startMs + weight);
  }
  clock.advance(limits.resendWindowMs);
  for (const timeMs of [startMs, clock.nowMs()]) await write(createExportForCellC(timeMs));
  expect(sent.map(({ isFailover }) => isFailover)).toEqual([true, false]);
});

test('after a cell is added, only the spans that moved to it and started before the change are flagged', async () => {
  const { write, sent, clock, routingHistory } = createRouter();
  routingHistory.record('trace:a=1,b=1', clock.nowMs());
  clock.advance(limits.resendWindowMs);
  await write(createExport(traces));
  expect(sent.filter(({ isFailover }) => isFailover).map(({ cell }) => cell)).toEqual(['c']);
  await write(createExportForCellC(clock.nowMs()));
  expect(sent.at(-1)).toMatchObject({ cell: 'c', isFailover: false });
});

test('routing by load sends equal exports to one cell, and flags those that avoid it because it is busy', () => {
  const { router, writable } = createRouter({}, '', 'load');
  const request = createExport(traces);
  const { cell: home } = router.placeExport(request);
  expect(router.placeExport(request)).toEqual({ cell: home, isFailover: false });
  for (const cell of writable) cell.inFlightCount = cell === home ? 10 : 1;
  expect(router.placeExport(request)).toMatchObject({ cell: { inFlightCount: 1 }, isFailover: true });
});

test.each([true, false])(
  'too many log records bypass routing unless cells have per-service retention (%s)',
  async (hasRules) => {
    const { clock, router, writable } = createRouter();
    for (const cell of writable) cell.mayNeedWholeTraces = hasRules;
    const defaultDestination = { request: () => expect.unreachable() };
    const destinations: unknown[] = [];
    const sender = new LogSender({
      clock,
      router,
      defaultDestination,
      executor: { run: async (job) => runSync(job) },
      metrics: new ServerMetrics(),
      limits: { spansPerRequestMax: 1 },
      policy: 'all',
      forward: null,
      sender: {
        sendLogs: async (destination) => {
          destinations.push(destination);
          return stored;
        },
      },
    });
    const records = [1, 2].map((trace) => messageField(2, [bytesField(9, toTraceId(trace))]));
    const { rejectedSpans } = await sender.write(messageField(1, [messageField(2, records)]), { quota: null });
    const home = writable.find(({ name }) => name === assign({ a: 1, b: 1, c: 1 }, [1])[0]);
    expect([destinations, rejectedSpans]).toEqual(hasRules ? [[home], 1] : [[defaultDestination], 0]);
  },
);
