/** The gateway reports archive files that one cell cannot read, and still returns the data of the other cells. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { runCli } from '../../cli/run-quorate.ts';
import { requestJson, createTraceId, type JsonResponse, type ProxiedCell, ProxiedCells } from '../proxied-cells.ts';

const fault = { name: 'spans/keep=always/date=2026-01-01/x.parquet', problem: 'corrupt', reason: 'wrong hash' };
const faultInCell = { ...fault, reason: 'in cell b: wrong hash' };
const corruptResponse: JsonResponse = {
  status: 503,
  body: { error: { code: 'damaged', message: 'corrupt', skippedFiles: [fault] } },
};
const traceId = createTraceId();
let setup: ProxiedCells<'a' | 'b'>;
let b: ProxiedCell;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: {}, b: {} });
  ({ b } = setup.cells);
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  await setup.cells.a.storeTrace(traceId, { 'user.id': 'ada' });
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

function failLookups(): void {
  b.fault = (request) => (/^\/api\/v1\/traces\/[\da-f]{32}/.test(request.url ?? '') ? corruptResponse : null);
}

const search = async (query: string): Promise<JsonResponse['body']> =>
  (await requestJson(url, 'GET', `/api/v1/traces?archive=true&q=${encodeURIComponent(query)}`)).body;

test('a lookup returns the spans of the other cells, is marked as partial, and names the file', async () => {
  failLookups();
  const { status, headers } = await fetch(`${url}/api/v1/traces/${traceId}`);
  expect([status, headers.get('quorate-gaps')]).toEqual([200, `faulty-file; file=${fault.name}; problem=corrupt`]);
  expect((await fetch(`${url}/jaeger/api/v3/traces/${traceId}`)).status).toBe(503);
});

test.each(['', '?consistency=stale'])('a trace that no other cell has is an error, not a 404 (%s)', async (query) => {
  failLookups();
  expect(await requestJson(url, 'GET', `/api/v1/traces/${createTraceId()}${query}`)).toMatchObject({
    status: 503,
    body: { error: { code: 'damaged', skippedFiles: [faultInCell] } },
  });
});

test('a search reports the files that the search of a cell skipped', async () => {
  const page = { traces: [], searchedTo: null, next: null, skippedFiles: [fault] };
  b.fault = (request) => (request.url?.startsWith('/api/v1/traces?') === true ? { status: 200, body: page } : null);
  expect(await search('user.id=nobody')).toMatchObject({ traces: [], skippedFiles: [faultInCell] });
});

test.each(['{user.id=ada} !{error}', 'user.id=ada -log.severity=ERROR'])(
  'a partial trace does not match %s, which the missing data could change',
  async (excluding) => {
    expect(await search(excluding)).toMatchObject({ traces: [{ traceId }] });
    failLookups();
    expect(await search('user.id=ada')).toMatchObject({ traces: [{ traceId }], skippedFiles: [faultInCell] });
    expect(await search(excluding)).toMatchObject({ traces: [], skippedFiles: [faultInCell] });
  },
);

test('a legal hold is placed even in a cell that cannot look up the trace', async () => {
  const path = '/api/v1/cluster/holds';
  b.fault = (request) => (request.url === path ? corruptResponse : null);
  expect((await requestJson(url, 'POST', path, { traceId, ticket: 'x' })).body).toMatchObject({
    holds: [{ cells: ['a', 'b'] }],
  });
});

test('a proof that may lack the spans of a file is printed, names the file, and fails the command', async () => {
  const body = { proof: 'proof\n', unproven: 0, provableFromMs: null, skippedFiles: [fault] };
  b.fault = () => ({ status: 200, body });
  expect(await runCli(['trace', 'prove', traceId, '--url', url])).toEqual({
    code: 1,
    stdout: 'proof\n',
    stderr: expect.stringContaining(`${fault.name} is corrupt (in cell b`),
  });
});

test('reports that there is no proof if the only file with the trace is unreadable', async () => {
  b.fault = () => ({ status: 200, body: { proof: null, unproven: 0, provableFromMs: null, skippedFiles: [fault] } });
  expect(await runCli(['trace', 'prove', traceId, '--url', url])).toEqual({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(/no proof was found.* is corrupt \(in cell b/),
  });
});
