/**
 * A deletion through a gateway respects the legal holds of all cells, and can be resumed after it fails in some cells.
 * `deletions/found` previews a deletion, and the `gaps` of a response list the reasons why it may be incomplete.
 */
import type { IncomingMessage } from 'node:http';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { decodeDeletions, decodeDeletionUpdate, formatDeletionCursor } from '../../../src/store/log/deletion-list.ts';
import { runCli } from '../../cli/run-quorate.ts';
import {
  requestJson,
  createExport,
  createTraceId,
  matchCellFailure,
  type FaultInjector,
  type JsonResponse,
  type ProxiedCell,
  ProxiedCells,
} from '../proxied-cells.ts';

const deletionsPath = '/api/v1/deletions';
const holdsPath = '/api/v1/cluster/holds';
let setup: ProxiedCells<'a' | 'b' | 'added'>;
let a: ProxiedCell;
let b: ProxiedCell;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: {}, added: null });
  ({ a, b } = setup.cells);
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

const isDeleteRequest = ({ method, url: target = '' }: IncomingMessage): boolean =>
  method === 'POST' && target.startsWith(`${deletionsPath}?`);
const internalError: JsonResponse = { status: 500, body: { error: { code: 'internal', message: 'failed' } } };
const failDeleteRequests: FaultInjector = (request) => (isDeleteRequest(request) ? internalError : null);

/**
 * Stores one trace for each cell in `matchingIn`. The trace has a matching span in that cell, and a non-matching span
 * in the other.
 */
async function storeTraces(...matchingIn: readonly ProxiedCell[]): Promise<{ where: string; traceIds: string[] }> {
  const user = `u${createTraceId()}`;
  const traceIds: string[] = [];
  for (const cell of matchingIn) {
    const traceId = createTraceId();
    await cell.storeTrace(traceId, { 'user.id': user });
    await (cell === a ? b : a).storeTrace(traceId, { email: 'ada@example.com' });
    traceIds.push(traceId);
  }
  return { where: `user.id=${user}`, traceIds };
}

/** Returns the concatenated names of the cells that store each trace. */
const locate = (traceIds: readonly string[]): Promise<string[]> =>
  Promise.all(traceIds.map(async (id) => `${(await a.hasTrace(id)) ? 'a' : ''}${(await b.hasTrace(id)) ? 'b' : ''}`));

test('a hold in the last cell prevents the deletion in all cells, by condition and by ID', async () => {
  const { where, traceIds } = await storeTraces(a, b);
  const traceId = traceIds[1];
  expect((await requestJson(url, 'POST', `${holdsPath}?cell=b`, { traceId, ticket: 'case 12' })).status).toBe(200);
  for (const body of [{ where, confirm: 2 }, { traceId }])
    expect(await requestJson(url, 'POST', deletionsPath, body)).toMatchObject({
      status: 409,
      body: { error: { message: expect.stringMatching(/case 12.*cell b/) } },
    });
  expect(await locate(traceIds)).toEqual(['ab', 'ab']);
  await requestJson(url, 'DELETE', `${holdsPath}/${traceId}?cell=b`);
  expect(await requestJson(url, 'POST', deletionsPath, { where, confirm: 2 })).toMatchObject({
    status: 200,
    body: { complete: true },
  });
  expect(await locate(traceIds)).toEqual(['', '']);
});

test('a gateway downloads only new tombstones', async () => {
  const deleteOneTrace = async (): Promise<void> => {
    const { traceIds } = await storeTraces(a);
    expect((await requestJson(url, 'POST', deletionsPath, { traceId: traceIds[0] })).status).toBe(200);
    expect(await locate(traceIds)).toEqual(['']);
  };
  for (let count = 0; count < 2; count += 1) await deleteOneTrace();
  const hasCursor = new Set<boolean>();
  a.fault = ({ url: target = '' }) => {
    if (target.includes('/tombstones')) hasCursor.add(target.includes('after='));
    return null;
  };
  await deleteOneTrace();
  expect([...hasCursor]).toEqual([true]);
});

test('a node returns the deletions after a known cursor, and all of them after any other', async () => {
  for (const traceId of (await storeTraces(a, a)).traceIds) await requestJson(url, 'POST', deletionsPath, { traceId });
  const download = async (after: string): Promise<Uint8Array> =>
    (await fetch(`${url}${deletionsPath}/traces?cell=a&after=${after}`)).bytes();
  const listParts = async (after: string) => decodeDeletionUpdate(await download(after), 'the list').parts;
  const parts = await listParts('unknown');
  const cursor = formatDeletionCursor(parts.at(-2) ?? expect.fail('too few deletions'));
  expect(await listParts(cursor)).toEqual(parts.slice(-1));
  expect(await listParts(`${cursor}0`)).toEqual(parts);
  expect(await listParts('latest')).toEqual([]);
  const increment = await download(cursor);
  expect(() => decodeDeletions(increment, 'a file to restore')).toThrow('cursor');
});

test.each<[string, FaultInjector, number]>([
  ['is down', () => 'drop', 503],
  ['cannot list its holds', ({ url: target }) => (target?.startsWith(holdsPath) === true ? internalError : null), 500],
  [
    'cannot search',
    ({ url: target }) => (target?.startsWith(`${deletionsPath}/found`) === true ? internalError : null),
    500,
  ],
])('nothing is deleted while a cell %s, and the cell is named', async (_, fault, status) => {
  const { where, traceIds } = await storeTraces(a);
  b.fault = fault;
  for (const body of [{ where, confirm: 1 }, { traceId: traceIds[0] }])
    expect(await requestJson(url, 'POST', deletionsPath, body)).toMatchObject(matchCellFailure(status, ['b']));
  const headers = { 'content-type': 'application/json', accept: 'application/x-ndjson' };
  const streamed = await fetch(`${url}${deletionsPath}/found`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ where }),
  });
  expect({ status: streamed.status, body: await streamed.json() }).toMatchObject(matchCellFailure(status, ['b']));
  expect(await locate(traceIds)).toEqual(['ab']);
});

test.each([
  ['one trace still matches', () => [a, b], 2],
  ['one trace still matches, and the request confirms only that one', () => [a, b], 1],
  ['no trace matches any more', () => [a, a], 2],
  ['all traces still match', () => [b, b], 2],
])('another gateway resumes a partial deletion when %s', async (_, getCells, confirm) => {
  const { where, traceIds } = await storeTraces(...getCells());
  b.fault = failDeleteRequests;
  for (let attempt = 0; attempt < 2; attempt += 1)
    expect(await requestJson(url, 'POST', deletionsPath, { where, confirm: 2, ticket: 'DSR-1' })).toMatchObject(
      matchCellFailure(500, ['b'], { deletedIn: ['a'] }),
    );
  expect(await locate(traceIds)).toEqual(['b', 'b']);
  b.fault = null;
  const otherGateway = await setup.startGateway({ a: 'write', b: 'write' });
  expect((await requestJson(otherGateway.url, 'POST', deletionsPath, { where, confirm: 3 })).status).toBe(409);
  expect(await requestJson(otherGateway.url, 'POST', deletionsPath, { where, confirm })).toMatchObject({
    status: 200,
    body: { traces: 2, ticket: 'DSR-1', complete: true },
  });
  expect(await locate(traceIds)).toEqual(['', '']);
  expect((await requestJson(otherGateway.url, 'POST', deletionsPath, { where, confirm })).status).toBe(404);
});

test('the command reports an unfinished deletion instead of "nothing to delete", and resumes it', async () => {
  const { where, traceIds } = await storeTraces(a);
  const command = ['trace', 'delete', '--where', where, '--url', url];
  b.fault = failDeleteRequests;
  expect(await runCli([...command, '--confirm', '1'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('cell b'),
  });
  b.fault = null;
  expect((await runCli(command)).stdout).toContain('unfinished in cell b');
  expect(await locate(traceIds)).toEqual(['b']);
  expect((await runCli([...command, '--confirm', '1'])).code).toBe(0);
  expect(await locate(traceIds)).toEqual(['']);
});

test('a hold placed during a deletion keeps the remaining spans until it is released', async () => {
  const { where, traceIds } = await storeTraces(a, a);
  const traceId = traceIds[1];
  a.fault = async (request) => {
    if (isDeleteRequest(request)) await b.requestJson('POST', holdsPath, { traceId, ticket: 'late' });
    return null;
  };
  const deletion = { where, confirm: 2 };
  expect(await requestJson(url, 'POST', deletionsPath, deletion)).toMatchObject(
    matchCellFailure(409, ['b'], { deletedIn: ['a'] }),
  );
  a.fault = null;
  expect(await locate(traceIds)).toEqual(['b', 'b']);

  // Other deletions proceed, and also finish deleting the trace that is not held.
  const [byCondition, byId] = [await storeTraces(a), await storeTraces(a)];
  expect(await requestJson(url, 'POST', deletionsPath, { where: byCondition.where, confirm: 1 })).toMatchObject({
    status: 200,
    body: { complete: false, gaps: expect.arrayContaining([expect.objectContaining({ reason: 'cell', cell: 'b' })]) },
  });
  expect((await requestJson(url, 'POST', deletionsPath, { traceId: byId.traceIds[0] })).body).toMatchObject({
    complete: true,
  });
  expect(await locate([...traceIds, ...byCondition.traceIds, ...byId.traceIds])).toEqual(['', 'b', '', '']);

  await requestJson(url, 'DELETE', `${holdsPath}/${traceId}`);
  expect((await requestJson(url, 'POST', deletionsPath, deletion)).status).toBe(200);
  expect(await locate(traceIds)).toEqual(['', '']);
});

test.each(['by condition', 'with an empty list of IDs'])(
  'resuming a deletion %s skips a held trace, and reports it',
  async (form) => {
    const { where, traceIds } = await storeTraces(a, a);
    const [traceId] = traceIds;
    const deletion = { where, confirm: 2 };
    await a.requestJson('POST', deletionsPath, deletion);
    await b.requestJson('POST', holdsPath, { traceId, ticket: 'case 13' });
    const [contentType, body] =
      form === 'by condition' ? ['application/json', JSON.stringify(deletion)] : ['application/octet-stream', ''];
    const resume = (): Promise<Response> =>
      fetch(url + deletionsPath, { method: 'POST', headers: { 'content-type': contentType }, body });
    const result = await (await resume()).text();
    expect(JSON.parse(result)).toMatchObject({ traces: 1, complete: false });
    expect(result.match(/case 13/g)).toHaveLength(1);
    expect(await locate(traceIds)).toEqual(['b', '']);
    // Only the held trace remains.
    expect((await resume()).status).toBe(409);
    await b.requestJson('DELETE', `${holdsPath}/${traceId}`);
    expect(await (await resume()).json()).toMatchObject({ complete: true });
    expect(await locate(traceIds)).toEqual(['', '']);
  },
);

test('a lost connection during the deletion is retried', async () => {
  const { where, traceIds } = await storeTraces(a);
  b.fault = (request) => {
    if (!isDeleteRequest(request)) return null;
    b.fault = null;
    return 'drop';
  };
  expect((await requestJson(url, 'POST', deletionsPath, { where, confirm: 1 })).status).toBe(200);
  expect(await locate(traceIds)).toEqual(['']);
});

test('a cell marked as gone makes the deletion incomplete, and catches up when it returns', async () => {
  const { where, traceIds } = await storeTraces(a);
  const gateway = await setup.startGateway({ a: 'write', b: 'gone' });
  expect(await requestJson(gateway.url, 'POST', deletionsPath, { where, confirm: 1 })).toMatchObject({
    status: 200,
    body: { complete: false, gaps: expect.arrayContaining([expect.objectContaining({ reason: 'cell', cell: 'b' })]) },
  });
  expect(await locate(traceIds)).toEqual(['b']);
  expect((await requestJson(url, 'POST', deletionsPath, { where, confirm: 1 })).status).toBe(200);
  expect(await locate(traceIds)).toEqual(['']);
});

test('the gaps of each cell are reported with its name', async () => {
  const totals = { traces: 0, spans: 0, matching: 0, uncopied: [] };
  const gap = { reason: 'archive-unreadable', mayRemainReadable: true, names: ['x.parquet'], message: 'Unreadable.' };
  const respond =
    (body: JsonResponse['body']): FaultInjector =>
    (request) =>
      request.url?.startsWith(`${deletionsPath}/found`) === true ? { status: 200, body } : null;
  a.fault = respond({ ...totals, gaps: [gap] });
  b.fault = respond({ ...totals, gaps: [{ ...gap, names: ['y.parquet'] }] });
  expect((await requestJson(url, 'POST', `${deletionsPath}/found`, { where: 'user.id=nobody' })).body).toMatchObject({
    complete: false,
    gaps: [
      { ...gap, cell: 'a' },
      { names: ['y.parquet'], cell: 'b' },
    ],
  });
});

test('the first deletion after a cell is added also applies all earlier deletions to that cell', async () => {
  const { added } = setup.cells;
  const [earlier, later] = [await storeTraces(a), await storeTraces(b)];
  await requestJson(url, 'POST', deletionsPath, { where: earlier.where, confirm: 1 });
  const gateway = await setup.startGateway({ a: 'write', b: 'write', added: 'write' });
  expect(
    (await requestJson(gateway.url, 'POST', deletionsPath, { where: later.where, confirm: 1 })).body,
  ).toMatchObject({
    traces: 1,
  });
  expect((await added.requestJson('POST', '/v1/traces', createExport(earlier.traceIds))).body).toMatchObject({
    partialSuccess: { rejectedSpans: '1' },
  });
  expect((await added.requestJson('GET', deletionsPath)).body['deletions']).toHaveLength(2);
});

test('the list of deleted traces, which backups read, is available for each cell through the gateway', async () => {
  const { traceIds } = await storeTraces(a);
  await requestJson(url, 'POST', deletionsPath, { traceId: traceIds[0] });
  for (const query of ['', '?cell=b']) {
    const list = await fetch(`${url}${deletionsPath}/traces${query}`);
    expect(Buffer.from(await list.arrayBuffer()).toString('hex')).toContain(traceIds[0]);
  }
});
