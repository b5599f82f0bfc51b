/** Conditions on whole traces whose spans, copies and log records are spread over two cells. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { cellQueryHeader, snapshotHeader } from '../../../src/api/query/cell-stream.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import type { HistogramResult } from '../../../src/query/statistics/span-histogram.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { ProxiedCells } from '../proxied-cells.ts';

const startMs = getFixtureStartMs(30);
const payments = Array.from({ length: 300 }, (_, payment) => payment);
const unbookedPayments = [250, 131, 20];
const range = { from: `${startMs}`, to: `${startMs + 60_000}`, timeout: '2m' };
let setup: ProxiedCells<'a' | 'b'>;
let url: string;

function createSpan(payment: number, service: 'billing' | 'ledger'): JsonSpan {
  // Ledger spans start after the time range.
  const startNs = toNs(startMs + 10 * payment + (service === 'ledger' ? 600_000 : 0));
  const values = service === 'billing' ? { cents: 100, payment } : {};
  return { trace: `t${payment}`, id: service, service, startNs, endNs: startNs + 1n, values };
}

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: null });
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  for (const [cell, { node }] of [setup.cells.a, setup.cells.b].entries())
    await sendSpans(node.url, [
      // Both cells have payment 7.
      ...payments.filter((n) => n % 2 === cell || n === 7).map((n) => createSpan(n, 'billing')),
      ...payments
        .filter((n) => (n >> 1) % 2 === cell && !unbookedPayments.includes(n))
        .map((n) => createSpan(n, 'ledger')),
    ]);
  const timeNs = toNs(startMs + 300_000);
  await sendLogs(setup.cells.b.node.url, [
    { trace: 't4', span: 'billing', timeNs, eventName: 'reviewed', values: { fee: 5 } },
    { trace: 't6', span: 'missing', timeNs, eventName: 'disputed' },
  ]);
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

const aggregate = (q: string, measure = 'count', parameters: object = range): Promise<AggregateResponse> =>
  getJson(`${url}/api/v1/aggregate`, { ...parameters, q, measure });

const matchExact = (value: number): object => ({ total: { values: [value] }, counted: 'all', isComplete: true });

async function listUnbooked(q: string): Promise<string[]> {
  const parameters = { ...range, q: `${q} !{service:ledger}` };
  const page = await getJson<{ traces: { traceId: string }[] }>(`${url}/api/v1/traces`, parameters);
  expect(page).toMatchObject({ next: null, truncated: false });
  return page.traces.map(({ traceId }) => traceId);
}

function recordLookups(): string[] {
  const lookups: string[] = [];
  setup.cells.a.fault = ({ url: path = '' }) => {
    if (/traces\/[\da-f]{32}/.test(path)) lookups.push(path);
    return null;
  };
  return lookups;
}

test.each([
  ['{service:billing} !{service:ledger}', 3],
  ['{service:billing} {service:ledger}', 297],
  ['{service:billing} trace>5m', 297],
  ['{service:billing} !{service:billing fee=5}', 299],
  ['{service:billing} !{event.name=disputed}', 299],
  ['{service:billing fee=5} {service:ledger}', 1],
  ['{service:billing -fee=5} {service:ledger}', 296],
])('all statistics of %s count %i spans, and look up only a few traces', async (q, count) => {
  const lookups = recordLookups();
  expect(await aggregate(q)).toMatchObject(matchExact(count));
  const { groups } = await getJson<GroupsResponse>(`${url}/api/v1/groups`, { ...range, q, by: 'service' });
  const { counts } = await getJson<HistogramResult>(`${url}/api/v1/traces/histogram`, { ...range, q });
  expect([sumCounts(groups[0]?.calls ?? []), sumCounts(counts)]).toEqual([count, count]);
  expect(lookups.length).toBeLessThan(10);
});

test('a short query measures an attribute of a log record in another cell', async () => {
  const { from, to } = range;
  expect(await aggregate('{service:billing} {service:ledger}', 'sum(fee)', { from, to })).toMatchObject(matchExact(5));
});

test('a long search lists rare matches without looking up most candidates', async () => {
  const lookups = recordLookups();
  expect(await listUnbooked('{service:billing}')).toEqual(
    unbookedPayments.map((payment) => deriveTraceId(`t${payment}`)),
  );
  expect(lookups.length).toBeLessThan(150);
});

test('a cell that fails after the first step fails the query', async () => {
  let requestCount = 0;
  setup.cells.b.fault = () => ((requestCount += 1) > 1 ? { status: 500, body: { error: { code: 'internal' } } } : null);
  await expect(aggregate('{service:billing} !{service:ledger}')).rejects.toThrow(/failed with 50/);
});

describe('with a cell that is too busy to return a page of a search in time', () => {
  const failShortPages = (): void => {
    const body = { error: { code: 'unavailable', message: 'the read timed out' } };
    setup.cells.b.fault = ({ url: path = '', headers }) =>
      path.startsWith(`${routes.searchTraces.path}?`) && !(cellQueryHeader in headers) ? { status: 503, body } : null;
  };

  test('a long aggregation finishes its search for split log records', async () => {
    failShortPages();
    expect(await aggregate('service:billing payment>9', 'sum(cents)')).toMatchObject(matchExact(29_000));
  });

  test('a long search finds all matches', async () => {
    failShortPages();
    expect(await listUnbooked('{payment>10 payment<70}')).toEqual([deriveTraceId('t20')]);
  });

  test('the cell runs the repeated page as a long query', async () => {
    const headers = { [cellQueryHeader]: '60000' };
    const response = await fetch(`${setup.cells.b.node.url}${routes.searchTraces.path}?limit=1`, { headers });
    expect(`${[...response.headers.keys()].join()} ${await response.text()}`).toContain(snapshotHeader);
  });
});

describe('with a cell that is too busy to look up a trace in time', () => {
  const query = '{service:billing fee=5} {service:ledger}';
  const failLookups = (timesPerTrace: number): void => {
    const body = { error: { code: 'unavailable', message: 'the read timed out' } };
    const counts = new Map<string, number>();
    setup.cells.b.fault = ({ url: path = '' }) => {
      if (!/traces\/[\da-f]{32}/.test(path)) return null;
      const count = (counts.get(path) ?? 0) + 1;
      counts.set(path, count);
      return count <= timesPerTrace ? { status: 503, body } : null;
    };
  };

  test('a long query repeats the lookup', async () => {
    failLookups(2);
    expect(await aggregate(query)).toMatchObject(matchExact(1));
  });

  test('a long query fails before its deadline if the lookup keeps failing', async () => {
    failLookups(Infinity);
    await expect(aggregate(query)).rejects.toThrow(/failed with 503/);
  });
});

describe('with a cell that rejects the steps of a join', () => {
  const rejection = { status: 400, body: { error: { code: 'bad-request', message: 'the query is too long' } } };
  const rejectSteps = (): void => {
    setup.cells.b.fault = (request) => (request.url?.startsWith(routes.joinTraces.path) ? rejection : null);
  };

  test.each(['{root} {service:ledger}', '{root} !{service:ledger}'])('%s counts the same spans', async (q) => {
    const { total } = await aggregate(q);
    const [count = 0] = total.values as number[];
    expect(count).toBeGreaterThan(0);
    rejectSteps();
    expect(await aggregate(q)).toMatchObject(matchExact(count));
  });

  test('an aggregation that log records without a span could match is refused', async () => {
    rejectSteps();
    await expect(aggregate('{payment<140} {service:ledger}')).rejects.toThrow(/failed with 400.*log records/);
  });

  test('a long search finds all matches', async () => {
    rejectSteps();
    expect(await listUnbooked('{payment>10 payment<70}')).toEqual([deriveTraceId('t20')]);
  });
});

test.each([{ among: 'AAAA' }, { q: '{a=1} {b=2}' }, { select: 'content' }, { limit: 1e9 }, { time: {} }])(
  'a cell rejects a step with %j',
  async (change) => {
    const step = { select: 'spans', q: '{}', time: { fromNs: '0', toNs: '1' }, limit: 1, budgetMs: 1, ...change };
    expect(await setup.cells.a.requestJson('POST', routes.joinTraces.path, step)).toMatchObject({ status: 400 });
  },
);
