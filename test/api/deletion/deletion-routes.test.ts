/**
 * The `/api/v1/deletions` routes, against a fake backend. An invalid request never deletes anything. `/found` previews
 * a deletion, and `uncopied` in its response lists the nodes that have unreplicated spans.
 */
import { once } from 'node:events';
import Fastify, { type FastifyInstance } from 'fastify';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { deletionRoutes } from '../../../src/api/deletion/deletion-routes.ts';
import type { Principal } from '../../../src/api/auth/authorizer.ts';
import { buildErrorBody } from '../../../src/api/http/error-responses.ts';
import type { DeletionCommand } from '../../../src/service/deletion/deletions.ts';
import { errorCodes, QuorateError } from '../../../src/common/errors.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { checkRouteAccess } from '../../../src/api/v1/route.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { eventually } from '../../support/quorate-client.ts';
import type { DeletionCriteria } from '../../../src/service/deletion/traces-to-delete.ts';

const ids = ['4bf92f3577b34da6a3ce929d0e0e4736', '00000000000000000000000000000a11'];
const ada: Principal = { name: 'ada', services: null, quota: null };

const throwForbidden = (): never => {
  throw new QuorateError('forbidden', 'this needs another role');
};

let principal = ada;
let server: FastifyInstance;
let url: string;
let queries: string[];
let commands: DeletionCommand[];
let abortReasons: unknown[];
/** The outcomes that the audit log would record. */
let outcomes: unknown[];

beforeEach(async () => {
  principal = ada;
  [queries, commands, outcomes, abortReasons] = [[], [], [], []];
  server = Fastify({ forceCloseConnections: true });
  server.decorateRequest('outcome', null);
  server.setErrorHandler((error, _request, reply) => {
    if (!(error instanceof QuorateError)) throw error;
    return reply.code(errorCodes[error.code].http).send(buildErrorBody(error));
  });
  server.addHook('onRequest', async (request) => {
    request.principal = principal;
    const { declaration } = request.routeOptions.config;
    if (declaration !== undefined) checkRouteAccess(principal, declaration);
  });
  server.addHook('onResponse', async ({ outcome }) => void outcomes.push(outcome));
  await server.register(deletionRoutes, {
    clock,
    authorizer: {
      authorize: (_request, role) => (principal.name === 'ada' || role === 'read' ? principal : throwForbidden()),
    },
    deletionBackend: {
      // `user.id=slow` stalls until it is aborted, `user.id=0` matches nothing, and any other query matches `ids`.
      async *find({ query }: DeletionCriteria, _client, signal) {
        queries.push(formatQuery(query));
        if (queries.at(-1) === 'user.id=slow') {
          yield { traceIds: ids, spans: 2, matching: 2, searchedToNs: 1n, uncopied: [], gaps: [] };
          await once(signal, 'abort');
          abortReasons.push(signal.reason);
          throw signal.reason;
        }
        if (queries.at(-1) === 'user.id=0')
          yield { traceIds: [], spans: 0, matching: 0, searchedToNs: null, uncopied: [], gaps: [] };
        for (const id of queries.at(-1) === 'user.id=0' ? [] : ids)
          yield { traceIds: [id], spans: 5, matching: 2, searchedToNs: null, uncopied: ['n2'], gaps: [] };
      },
      listTenants: async () => ({ tenants: [], complete: true, gaps: [] }),
      deleteTraces: async (command) => {
        commands.push(command);
        const { ticket, by, spans } = command;
        return {
          deletion: 17,
          traces: command.traceIds.length / 16,
          spans,
          ticket,
          by,
          atMs: 1,
          nodes: [],
          archive: null,
          backups: [],
          gaps: [],
        };
      },
      list: async () => [],
    },
  });
  url = await server.listen({ host: '127.0.0.1', port: 0 });
});
afterEach(() => server.close());

async function post(path: string, body: unknown, headers: Record<string, string> = {}) {
  const isIdList = body instanceof Buffer;
  const response = await fetch(`${url}/api/v1/deletions${path}`, {
    method: 'POST',
    headers: { 'content-type': isIdList ? 'application/octet-stream' : 'application/json', ...headers },
    body: isIdList ? new Uint8Array(body) : JSON.stringify(body),
  });
  return { status: response.status, text: await response.text() };
}

describe('a deletion preview', () => {
  it('counts the matching traces and spans', async () => {
    const { status, text } = await post('/found', { where: 'user.id=4711' });
    expect([status, JSON.parse(text)]).toEqual([
      200,
      { traces: 2, spans: 10, matching: 4, uncopied: ['n2'], complete: true, gaps: [] },
    ]);
    expect(queries).toEqual(['user.id=4711']);
    expect(commands).toEqual([]);
  });

  it('streams all trace IDs as NDJSON', async () => {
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
    'rejects the body %j without searching',
    async (body) => {
      expect((await post('/found', body)).status).toBe(400);
      expect(queries).toEqual([]);
    },
  );
});

it('aborts the search when its client disconnects', async () => {
  const controller = new AbortController();
  const response = await fetch(`${url}/api/v1/deletions/found`, {
    ...{ method: 'POST', body: JSON.stringify({ where: 'user.id=slow' }), signal: controller.signal },
    headers: { 'content-type': 'application/json', accept: 'application/x-ndjson' },
  });
  expect(response.status).toBe(200);
  controller.abort();
  await eventually('the end of the search', async () => abortReasons.length > 0);
  // Any other error type would be logged as a bug.
  expect(abortReasons).toEqual([expect.any(QuorateError)]);
});

describe('a deletion', () => {
  it('accepts the trace IDs from a preview', async () => {
    const traceIds = Buffer.from(ids.join(''), 'hex');
    const { status } = await post('?ticket=DSR-812&spans=10', traceIds);
    expect(status).toBe(200);
    expect(commands).toEqual([{ traceIds, spans: 10, ticket: 'DSR-812', by: 'ada' }]);
    expect(outcomes).toEqual([{ deletion: 17, traces: 2, spans: 10 }]);
  });

  it('is rejected with a negative span count', async () => {
    expect((await post('?spans=-1', Buffer.alloc(16, 1))).status).toBe(400);
    expect(commands).toEqual([]);
  });

  it('accepts a condition together with the number of matching traces', async () => {
    const { status } = await post('', { where: 'user.id=4711', confirm: 2, ticket: 'DSR-812' });
    expect(status).toBe(200);
    expect(commands.map(({ traceIds, spans }) => [Buffer.from(traceIds).toString('hex'), spans])).toEqual([
      [ids.join(''), 10],
    ]);
  });

  it('is rejected if the confirmed count differs from the number of matches', async () => {
    const { status, text } = await post('', { where: 'user.id=4711', confirm: 3 });
    expect([status, text]).toEqual([409, expect.stringContaining('is 2, not the confirmed 3')]);
    expect((await post('', { where: 'user.id=0', confirm: 3 })).status).toBe(404);
    expect(commands).toEqual([]);
  });

  it('by trace ID searches for that trace only', async () => {
    await post('', { traceId: ids[0]?.toUpperCase() });
    expect(queries).toEqual([`trace:${ids[0]}`]);
    expect(commands).toHaveLength(1);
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
  ])('is rejected for the body %j', async (body) => {
    expect((await post('', body)).status).toBe(400);
    expect(commands).toEqual([]);
  });
});

it('a client that is restricted to some services can neither delete traces nor list deletions', async () => {
  principal = { ...ada, services: new Set(['cart']) };
  expect((await post('/found', { where: 'user.id=4711' })).status).toBe(403);
  expect((await post('', Buffer.alloc(16, 1))).status).toBe(403);
  expect((await fetch(`${url}/api/v1/deletions`)).status).toBe(403);
  expect([queries, commands]).toEqual([[], []]);
});

it('reports whether the client may delete', async () => {
  const fetchAllowed = async (): Promise<unknown> => (await fetch(`${url}/api/v1/deletions/allowed`)).json();
  expect(await fetchAllowed()).toEqual({ allowed: true });
  principal = { ...ada, services: new Set(['cart']) };
  expect(await fetchAllowed()).toEqual({ allowed: false });
  principal = { ...ada, name: 'bob' };
  expect(await fetchAllowed()).toEqual({ allowed: false });
});
