/** The search route releases an abandoned stream, and reports an expired time range in every sort order. */
import Fastify from 'fastify';
import { once } from 'node:events';
import { get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { allowAllAuthorizer } from '../../../src/api/auth/authorizer.ts';
import { searchRoutes } from '../../../src/api/query/search-routes.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { asIndex, asNodeId } from '../../../src/raft/types.ts';
import type { TraceStream } from '../../../src/service/searches.ts';
import type { QueryService, TraceReadApi } from '../../../src/service/trace-store.ts';
import { ProxiedCells } from '../../gateway/proxied-cells.ts';
import { getJson } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';

test('ends the search if the client disconnects before the first trace is sent', async () => {
  const server = Fastify({ forceCloseConnections: true });
  onTestFinished(() => server.close());
  let hasEnded = false;
  let disconnected: Promise<unknown> = Promise.resolve();
  const results = (async function* (): TraceStream {
    try {
      yield { traceId: '1', rankNs: 1n, startNs: 1n, durationNs: 1n, root: null, spans: 1, errors: 0, services: [] };
      return { next: null, searchedToNs: null, isTruncated: false, gaps: [] };
    } finally {
      hasEnded = true;
    }
  })();
  const freshness = { applied: asIndex(1), mode: 'cp', consistency: 'linearizable', gaps: [] } as const;
  const searches = {
    streamPage: async () => {
      // The search holds its concurrency slot from the first iteration onward.
      await results.next();
      client.destroy();
      await disconnected;
      return { results, ...freshness };
    },
  };
  server.addHook('onRequest', async (request, reply) => {
    request.principal = allowAllAuthorizer.authorize(request.raw, 'read');
    disconnected = once(reply.raw, 'close');
  });
  const reads = { searches } as unknown as TraceReadApi;
  const store = { id: asNodeId('n1'), ready: true, getScopedReadApi: () => reads } as unknown as QueryService;
  await server.register(searchRoutes, { clock, store });
  await server.listen({ host: '127.0.0.1', port: 0 });
  const { port } = server.server.address() as AddressInfo;
  const headers = { accept: 'application/x-ndjson' };
  const client = get({ host: '127.0.0.1', port, path: '/api/v1/traces', headers });
  client.on('error', () => undefined);
  await eventually('the end of the search', async () => hasEnded);
  expect(hasEnded).toBe(true);
});

test.each(['oldest', 'longest'])('order=%s reports that the time range has expired in a cell', async (order) => {
  const setup = await ProxiedCells.start({ a: null });
  onTestFinished(() => setup.stop());
  const gateway = await setup.startGateway({ a: 'write' });
  const search = (): Promise<object> => getJson(`${gateway.url}/api/v1/traces`, { order });
  expect(await search()).not.toHaveProperty('expired');
  const body = { traces: [], searchedTo: null, next: null, gaps: ['expired'] };
  setup.cells.a.fault = ({ url }) => (url?.startsWith('/api/v1/traces?') === true ? { status: 200, body } : null);
  expect(await search()).toHaveProperty('expired', true);
});

test('a gateway pages the longest and the oldest traces', async () => {
  const setup = await ProxiedCells.start({ a: null });
  onTestFinished(() => setup.stop());
  const gateway = await setup.startGateway({ a: 'write' });
  const startMs = Date.now() - 60_000;
  // Later traces are shorter, so both orders are the same. Each pair of traces is a tie.
  const spans = Array.from({ length: 12 }, (_, index) => ({
    traceId: String(index + 1).padStart(32, '0'),
    spanId: '1'.repeat(16),
    startTimeUnixNano: `${startMs + (index >> 1)}000000`,
    endTimeUnixNano: `${startMs + (index >> 1) + 2 ** (8 - (index >> 1))}000000`,
  }));
  await fetch(`${gateway.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  });
  for (const order of ['longest', 'oldest']) {
    const pages: { traces: { traceId: string }[]; next: string | null }[] = [];
    while (pages.length < 4) {
      const after = pages.at(-1)?.next;
      pages.push(await getJson(`${gateway.url}/api/v1/traces`, { order, limit: '3', ...(after && { after }) }));
    }
    expect(pages.flatMap(({ traces }) => traces.map(({ traceId }) => traceId))).toEqual(
      spans.map(({ traceId }) => traceId),
    );
    expect(pages.at(-1)?.next).toBeNull();
  }
});
