/** What a client can ask of `/api/v1/deletions`: a wrong request deletes nothing. */
import { once } from 'node:events';
import Fastify, { type FastifyInstance } from 'fastify';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { deletionRoutes } from '../../../src/api/deletion/deletion-routes.ts';
import type { Principal } from '../../../src/api/auth/authorizer.ts';
import { buildErrorBody } from '../../../src/api/http/error-responses.ts';
import type { DeletionCommand } from '../../../src/service/deletion/deletions.ts';
import { errorCodes, QuorateError } from '../../../src/common/errors.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { eventually } from '../../support/quorate-client.ts';
import type { DeletionCriteria } from '../../../src/service/deletion/traces-to-delete.ts';

const ids = ['4bf92f3577b34da6a3ce929d0e0e4736', '00000000000000000000000000000a11'];
const ada: Principal = { name: 'ada', services: null, quota: null };

const refuse = (): never => {
  throw new QuorateError('forbidden', 'this needs another role');
};

let principal = ada;
let server: FastifyInstance;
let url: string;
let asked: string[];
let orders: DeletionCommand[];
/** Why searches ended early. */
let ended: unknown[];
/** What the audit would say. */
let outcomes: unknown[];

beforeEach(async () => {
  principal = ada;
  [asked, orders, outcomes, ended] = [[], [], [], []];
  server = Fastify({ forceCloseConnections: true });
  server.decorateRequest('outcome', null);
  server.setErrorHandler((error, _request, reply) => {
    if (!(error instanceof QuorateError)) throw error;
    return reply.code(errorCodes[error.code].http).send(buildErrorBody(error));
  });
  server.addHook('onRequest', async (request) => void (request.principal = principal));
  server.addHook('onResponse', async ({ outcome }) => void outcomes.push(outcome));
  await server.register(deletionRoutes, {
    clock,
    authorizer: { authorize: (_request, role) => (principal.name === 'ada' || role === 'read' ? principal : refuse()) },
    deletionBackend: {
      async *find({ query }: DeletionCriteria, _client, signal) {
        asked.push(formatQuery(query));
        if (asked.at(-1) === 'user.id=slow') {
          yield { traceIds: ids, spans: 2, matching: 2, searchedToNs: 1n, uncopied: [] };
          await once(signal, 'abort');
          ended.push(signal.reason);
          throw signal.reason;
        }
        if (asked.at(-1) === 'user.id=0')
          yield { traceIds: [], spans: 0, matching: 0, searchedToNs: null, uncopied: [], gaps: [] };
        for (const id of asked.at(-1) === 'user.id=0' ? [] : ids)
          yield { traceIds: [id], spans: 5, matching: 2, searchedToNs: null, uncopied: ['n2'], gaps: [] };
      },
      deleteTraces: async (order) => {
        orders.push(order);
        const { ticket, by, spans } = order;
        return {
          deletion: 17,
          traces: order.traceIds.length / 16,
          spans,
          ticket,
          by,
          atMs: 1,
          nodes: [],
          archive: null,
        };
      },
      list: async () => [],
    },
  });
  url = await server.listen({ host: '127.0.0.1', port: 0 });
});
afterEach(() => server.close());

async function post(path: string, body: unknown, headers: Record<string, string> = {}) {
  const isIds = body instanceof Buffer;
  const answer = await fetch(`${url}/api/v1/deletions${path}`, {
    method: 'POST',
    headers: { 'content-type': isIds ? 'application/octet-stream' : 'application/json', ...headers },
    body: isIds ? new Uint8Array(body) : JSON.stringify(body),
  });
  return { status: answer.status, text: await answer.text() };
}

describe('what would be deleted', () => {
  it('is counted', async () => {
    const { status, text } = await post('/found', { where: 'user.id=4711' });
    expect([status, JSON.parse(text)]).toEqual([
      200,
      { traces: 2, spans: 10, matching: 4, uncopied: ['n2'], complete: true, gaps: [] },
    ]);
    expect(asked).toEqual(['user.id=4711']);
    expect(orders).toEqual([]);
  });

  it('comes with all ids, line by line', async () => {
    const { text } = await post('/found', { where: 'user.id=4711' }, { accept: 'application/x-ndjson' });
    const lines = text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    expect(lines.map(({ traceIds, traces }) => [traceIds, traces])).toEqual([
      [[ids[0]], 1],
      [[ids[1]], 2],
      [undefined, 2],
    ]);
  });

  it.each([[{}], [{ where: ' ' }], [{ where: 'a=1', query: 'b=1' }], [{ where: 'a=(' }], [[]], ['user.id=4711']])(
    'is not searched for %j',
    async (body) => {
      expect((await post('/found', body)).status).toBe(400);
      expect(asked).toEqual([]);
    },
  );
});

it('a search ends when its client leaves', async () => {
  const leaving = new AbortController();
  const answer = await fetch(`${url}/api/v1/deletions/found`, {
    ...{ method: 'POST', body: JSON.stringify({ where: 'user.id=slow' }), signal: leaving.signal },
    headers: { 'content-type': 'application/json', accept: 'application/x-ndjson' },
  });
  expect(answer.status).toBe(200);
  leaving.abort();
  await eventually('the end of the search', async () => ended.length > 0);
  // Anything else would be logged as a bug.
  expect(ended).toEqual([expect.any(QuorateError)]);
});

describe('a deletion', () => {
  it('takes the ids that a client was shown', async () => {
    const traceIds = Buffer.from(ids.join(''), 'hex');
    const { status } = await post('?ticket=DSR-812&spans=10', traceIds);
    expect(status).toBe(200);
    expect(orders).toEqual([{ traceIds, spans: 10, ticket: 'DSR-812', by: 'ada' }]);
    expect(outcomes).toEqual([{ deletion: 17, traces: 2, spans: 10 }]);
  });

  it('is refused with a negative number of spans', async () => {
    expect((await post('?spans=-1', Buffer.alloc(16, 1))).status).toBe(400);
    expect(orders).toEqual([]);
  });

  it('takes a condition with the number of traces that match', async () => {
    const { status } = await post('', { where: 'user.id=4711', confirm: 2, ticket: 'DSR-812' });
    expect(status).toBe(200);
    expect(orders.map(({ traceIds, spans }) => [Buffer.from(traceIds).toString('hex'), spans])).toEqual([
      [ids.join(''), 10],
    ]);
  });

  it('is refused if another number was confirmed', async () => {
    const { status, text } = await post('', { where: 'user.id=4711', confirm: 3 });
    expect([status, text]).toEqual([409, expect.stringContaining('3 traces were confirmed, but 2 match')]);
    expect((await post('', { where: 'user.id=0', confirm: 3 })).status).toBe(404);
    expect(orders).toEqual([]);
  });

  it('of one trace names it', async () => {
    await post('', { traceId: ids[0]?.toUpperCase() });
    expect(asked).toEqual([`trace:${ids[0]}`]);
    expect(orders).toHaveLength(1);
  });

  it.each([
    [{ where: 'user.id=4711' }],
    [{ where: 'user.id=4711', confirm: '2' }],
    [{ where: '', confirm: 2 }],
    [{ traceId: 'x' }],
    [{ traceId: ids[0], confirm: 'x' }],
    [{ traceId: ids[0], where: 'user.id=4711', confirm: 2 }],
    [{ traceId: ids[0], ticket: 'two\nlines' }],
    [{ traceId: ids[0], ticket: 7 }],
    [Buffer.alloc(15)],
  ])('is refused for %j', async (body) => {
    expect((await post('', body)).status).toBe(400);
    expect(orders).toEqual([]);
  });
});

it('a client that may read only some services can delete nothing, and sees no deletion', async () => {
  principal = { ...ada, services: new Set(['cart']) };
  expect((await post('/found', { where: 'user.id=4711' })).status).toBe(403);
  expect((await post('', Buffer.alloc(16, 1))).status).toBe(403);
  expect((await fetch(`${url}/api/v1/deletions`)).status).toBe(403);
  expect([asked, orders]).toEqual([[], []]);
});

it('a client can ask whether it may delete', async () => {
  const ask = async (): Promise<unknown> => (await fetch(`${url}/api/v1/deletions/allowed`)).json();
  expect(await ask()).toEqual({ allowed: true });
  principal = { ...ada, services: new Set(['cart']) };
  expect(await ask()).toEqual({ allowed: false });
  principal = { ...ada, name: 'bob' };
  expect(await ask()).toEqual({ allowed: false });
});
