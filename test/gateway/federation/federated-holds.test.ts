/** Legal holds through a gateway cover every cell, or name the cells that they missed. */
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { Archive } from '../../../src/archive/archive.ts';
import { runCli } from '../../cli/run-quorate.ts';
import {
  requestJson,
  createTraceId,
  matchCellFailure,
  type FaultInjector,
  type ProxiedCell,
  ProxiedCells,
} from '../proxied-cells.ts';

const path = '/api/v1/cluster/holds';
let setup: ProxiedCells<'a' | 'b' | 'plain'>;
let a: ProxiedCell;
let b: ProxiedCell;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: {}, b: {}, plain: null });
  ({ a, b } = setup.cells);
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

async function storeIn(...cells: readonly ProxiedCell[]): Promise<string> {
  const traceId = createTraceId();
  for (const cell of cells) await cell.storeTrace(traceId);
  return traceId;
}

/** Returns the tickets under which a trace is held in cells a and b. */
const listTickets = (traceId: string): Promise<string[][]> =>
  Promise.all(
    [a, b].map(async (cell) => {
      const holds = (await cell.requestJson('GET', path)).body['holds'] as { traceId: string; ticket: string }[];
      return holds.filter((hold) => hold.traceId === traceId).map(({ ticket }) => ticket);
    }),
  );

test.each([
  ['both cells', () => [a, b]],
  ['the first cell', () => [a]],
  ['the second cell', () => [b]],
])('a trace stored in %s is held, listed once and released in every cell', async (_, getCells) => {
  const traceId = await storeIn(...getCells());
  const hold = expect.objectContaining({ traceId, ticket: 'case 1&2', cells: ['a', 'b'] }) as unknown;
  expect(await requestJson(url, 'POST', path, { traceId, ticket: 'case 1&2' })).toEqual({
    status: 200,
    body: { holds: [hold] },
  });
  expect(await listTickets(traceId)).toEqual([['case 1&2'], ['case 1&2']]);
  const listed = (await requestJson(url, 'GET', path)).body['holds'] as { traceId: string }[];
  expect(listed.filter((listedHold) => listedHold.traceId === traceId)).toEqual([hold]);
  expect(await requestJson(url, 'DELETE', `${path}/${traceId}`)).toEqual({ status: 200, body: { holds: [] } });
  expect(await listTickets(traceId)).toEqual([[], []]);
  expect((await requestJson(url, 'DELETE', `${path}/${traceId}`)).status).toBe(404);
});

test.each([
  [409, () => Promise.resolve(true)],
  [503, () => Promise.reject(new Error('the bucket is unreachable'))],
])('no hold is placed if the cell with the trace cannot enforce it, and responds with %i', async (status, check) => {
  const traceId = await storeIn(a);
  vi.spyOn(Archive.prototype, 'hasUnprotectedSpans').mockImplementationOnce(check).mockImplementationOnce(check);
  expect(await requestJson(url, 'POST', path, { traceId, ticket: 'late' })).toMatchObject({ status });
  expect(await listTickets(traceId)).toEqual([[], []]);
});

test('a hold is recorded in every cell even if the cell with the trace awaits a take-over', async () => {
  const traceId = await storeIn(a);
  vi.spyOn(Archive.prototype, 'dependsOnPreviousOwner').mockResolvedValueOnce(true);
  expect(await requestJson(url, 'POST', path, { traceId, ticket: 'late' })).toMatchObject({
    status: 409,
    body: { error: { isPlaced: true, cells: [{ cell: 'a' }], holds: [{ cells: ['a', 'b'] }] } },
  });
  expect(await listTickets(traceId)).toEqual([['late'], ['late']]);
});

test('rejects an unknown trace or a malformed request, and places no hold', async () => {
  const traceId = createTraceId();
  expect((await requestJson(url, 'POST', path, { traceId, ticket: 'x' })).status).toBe(404);
  expect((await requestJson(url, 'POST', path, { traceId })).status).toBe(400);
  expect((await requestJson(url, 'POST', `${path}?cell=z`, { traceId, ticket: 'x' })).status).toBe(400);
  expect(await listTickets(traceId)).toEqual([[], []]);
});

test('the cell parameter selects one cell, and a release needs a ticket if the cells have different ones', async () => {
  const traceId = await storeIn(a, b);
  await requestJson(url, 'POST', `${path}?cell=a`, { traceId, ticket: 'one' });
  await requestJson(url, 'POST', `${path}?cell=b`, { traceId, ticket: 'two' });
  for (const query of ['', '?ticket=three'])
    expect((await requestJson(url, 'DELETE', `${path}/${traceId}${query}`)).status).toBe(409);
  expect(await listTickets(traceId)).toEqual([['one'], ['two']]);
  expect((await requestJson(url, 'DELETE', `${path}/${traceId}?ticket=two`)).body).toMatchObject({
    holds: [{ ticket: 'one' }],
  });
  expect(await listTickets(traceId)).toEqual([['one'], []]);
});

test.each<[string, FaultInjector, number]>([['is down', () => 'drop', 503]])(
  'a cell that %s is named, and repeating the hold completes it',
  async (_, fault, status) => {
    const traceId = await storeIn(a, b);
    const hold = { traceId, ticket: 'x' };
    b.fault = fault;
    expect(await requestJson(url, 'POST', path, hold)).toMatchObject(
      matchCellFailure(status, ['b'], { holds: [{ cells: ['a'] }] }),
    );
    expect(await requestJson(url, 'POST', path, { ...hold, traceId: createTraceId() })).toMatchObject(
      matchCellFailure(status, ['b']),
    );
    expect(await requestJson(url, 'GET', path)).toMatchObject(matchCellFailure(status, ['b']));
    expect(await requestJson(url, 'DELETE', `${path}/${traceId}`)).toMatchObject(matchCellFailure(status, ['b']));
    expect(await listTickets(traceId)).toEqual([['x'], []]);
    b.fault = null;
    expect((await requestJson(url, 'POST', path, hold)).status).toBe(200);
    expect(await listTickets(traceId)).toEqual([['x'], ['x']]);
  },
);

test('a release that fails in one cell can be repeated', async () => {
  const traceId = await storeIn(a);
  await requestJson(url, 'POST', path, { traceId, ticket: 'x' });
  b.fault = ({ method }) => (method === 'DELETE' ? 'drop' : null);
  expect(await requestJson(url, 'DELETE', `${path}/${traceId}`)).toMatchObject(matchCellFailure(503, ['b']));
  b.fault = null;
  expect((await requestJson(url, 'DELETE', `${path}/${traceId}`)).status).toBe(200);
  expect(await listTickets(traceId)).toEqual([[], []]);
});

test('a cell marked as gone is named, and holds are still placed, listed and released in the others', async () => {
  const gateway = await setup.startGateway({ a: 'write', b: 'gone' });
  const traceId = await storeIn(a, b);
  expect(await requestJson(gateway.url, 'POST', path, { traceId, ticket: 'x' })).toMatchObject(
    matchCellFailure(409, ['b']),
  );
  const listed = await runCli(['trace', 'holds', '--url', gateway.url]);
  expect(listed).toEqual({
    code: 1,
    stdout: expect.stringContaining(traceId),
    stderr: expect.stringContaining('cell b'),
  });
  expect(await requestJson(gateway.url, 'DELETE', `${path}/${traceId}`)).toMatchObject(matchCellFailure(409, ['b']));
  expect(await listTickets(traceId)).toEqual([[], []]);
});

test('a cell without an archive fails a hold only if it has spans of the trace or accepts writes', async () => {
  const { plain } = setup.cells;
  const writing = await setup.startGateway({ a: 'write', plain: 'write' });
  const draining = await setup.startGateway({ a: 'write', plain: 'read' });
  const hold = (gatewayUrl: string, traceId: string) => requestJson(gatewayUrl, 'POST', path, { traceId, ticket: 'x' });
  expect(await hold(writing.url, await storeIn(a))).toMatchObject(matchCellFailure(409, ['plain']));
  expect(await hold(draining.url, await storeIn(a, plain))).toMatchObject(matchCellFailure(409, ['plain']));
  expect((await hold(draining.url, await storeIn(a))).status).toBe(200);
});

test('a cell that has deleted the trace does not record a hold', async () => {
  const traceId = await storeIn(a, b);
  expect((await a.requestJson('POST', '/api/v1/deletions', { traceId })).status).toBe(200);
  expect(await requestJson(url, 'POST', path, { traceId, ticket: 'x' })).toMatchObject(matchCellFailure(409, ['a']));
  expect(await listTickets(traceId)).toEqual([[], ['x']]);
});

test.each<[query: string, pending: string[], listed: string[], status: number, remaining: string[]]>([
  ['', ['x'], [], 200, []],
  ['?ticket=x', ['x'], [], 200, []],
  ['?ticket=x', ['x'], ['y'], 200, ['y']],
  ['', ['x', 'y'], [], 409, ['x', 'y']],
])(
  'a release with query %j takes into account the holds %j that no cell lists yet, besides the listed holds %j',
  async (query, pending, listed, status, remaining) => {
    const traceId = await storeIn(a, b);
    for (const ticket of listed) await a.requestJson('POST', path, { traceId, ticket });
    const { body } = await a.requestJson('GET', path);
    for (const ticket of pending) await a.requestJson('POST', path, { traceId, ticket });
    a.fault = ({ method }) => (method === 'GET' ? { status: 200, body } : null);
    expect((await requestJson(url, 'DELETE', `${path}/${traceId}${query}`)).status).toBe(status);
    expect(await listTickets(traceId)).toEqual([remaining, []]);
  },
);

test('a release covers a cell that commits the hold after listing its holds', async () => {
  const traceId = await storeIn(a, b);
  await requestJson(url, 'POST', path, { traceId, ticket: 'x' });
  b.fault = ({ method }) => (method === 'GET' ? { status: 200, body: { holds: [] } } : null);
  expect((await requestJson(url, 'DELETE', `${path}/${traceId}`)).status).toBe(200);
  expect(await listTickets(traceId)).toEqual([[], []]);
});
