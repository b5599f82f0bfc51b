/**
 * Every response to a tenant equals the response of a node that has only that tenant's spans. The hidden tenants use
 * the same service names, trace IDs and span IDs as the visible one, and share blocks with it.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { jaegerMethods } from '../../../src/api/jaeger/grpc-methods.ts';
import type { Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import type { PackingStatus } from '../../../src/replication/maintenance/packer.ts';
import { maxNameBytes } from '../../../src/store/blocks/summary-constants.ts';
import { isDeep } from '../../support/depth.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { getJson, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';
import {
  argumentsByTool,
  buildPath,
  callTool,
  concatTraces,
  encodeErrorStatus,
  encodeHiddenSpans,
  encodeSpans,
  encodeVisibleSpans,
  fetchText,
  hiddenTraces,
  leakMarker,
  longServiceNameSpans,
  multiPageTraceNumber,
  mixedTraces,
  normalizeResponse,
  nowMs,
  readFirstTailEvent,
  recordReadRoutes,
  requestsByRoute,
  sendExport,
  timeRangeParams,
  toHexTraceId,
  visibleTraces,
} from './read-route-fixtures.ts';
import { runJoinSteps } from './join-steps.ts';

const [visibleToken, allToken] = [deriveTestToken('visible'), deriveTestToken('all')];
const allTraces = [...visibleTraces, ...mixedTraces, ...hiddenTraces];
/** The longest name that the index records, and the shortest that it does not. */
const longServices = [maxNameBytes, maxNameBytes + 1].map((length) => 'x'.repeat(length));

const extraQueries = [
  ...longServices.map((service) => `service:${service}`),
  ...['note=visible', `note=${leakMarker}`, '-service:shop', `quorate.writer:${leakMarker}`],
  ...['default', 'prod', leakMarker].flatMap((tenant) => [`quorate.tenant:${tenant}`, `-quorate.tenant:${tenant}`]),
].map((query) => `q=${encodeURIComponent(query)}&${timeRangeParams}`);

/** Requests for long service names, log records and tenant conditions, which only this test has. */
const extraRequests: Readonly<Record<string, readonly string[]>> = {
  'GET /api/v1/traces': extraQueries,
  'GET /api/v1/traces/histogram': extraQueries,
  'GET /api/v1/aggregate': [`by=note&measure=distinct(note)&${timeRangeParams}`, ...extraQueries],
  'GET /api/v1/groups': [`by=note&${timeRangeParams}`, ...extraQueries.map((query) => `by=service&${query}`)],
  'GET /api/v1/traces/:traceId/logs': allTraces.map(toHexTraceId),
  'GET /api/v1/services/red': longServices.map((name) => `service=${name}&${timeRangeParams}`),
  'GET /api/v1/services/:service/red': longServices.map((name) => `${name}?${timeRangeParams}`),
  'GET /api/v1/services/:service/operations': longServices.map((name) => `${name}?${timeRangeParams}`),
  'GET /api/v1/attributes': longServices.map((name) => `service=${name}&${timeRangeParams}`),
  'GET /api/v1/attributes/values': [`key=note&${timeRangeParams}`],
  'GET /api/v1/attributes/:key/values': [`note?${timeRangeParams}`],
  'GET /jaeger/api/operations': longServices.map((name) => `service=${name}`),
  'GET /zipkin/api/v2/spans': longServices.map((name) => `serviceName=${name}`),
  'GET /tempo/api/search/tag/*': ['user/values'],
  'GET /tempo/api/v2/search/tag/*': ['span.user/values', 'event.note/values'],
};

const declaredRoutes: readonly Route[] = Object.values(routes);
const clusterRoutes = declaredRoutes.filter(
  ({ role, tenantScope }) => tenantScope === 'cluster' || (role === 'admin' && tenantScope === undefined),
);

/** These routes describe the nodes or the client, and return no span data. */
const statusRoutes = [
  'cluster',
  'cluster/history',
  'cluster/cell-summary',
  'openapi.json',
  'prices',
  'deletions/allowed',
  'tenants',
  'query-warnings',
].map((path) => `GET /api/v1/${path}`);
const comparedRoutes = Object.keys({ ...requestsByRoute, ...extraRequests }).filter(
  (route) => !statusRoutes.includes(route),
);
const separatelyTestedRoutes = [
  // These have their own tests below.
  ...['GET /api/v1/tail', 'POST /api/v1/traces/join', 'GET,POST,DELETE /mcp', 'GET,POST,DELETE /tempo/api/mcp'],
  // The test data has no changes to detect. See test/service/changes/tenant-changes.test.ts.
  'GET /api/v1/changes',
  // See test/api/alerts/alerting.test.ts.
  ...['GET /api/v1/alerts', 'POST /api/v1/alerts/test'],
  // See test/api/alerts/alert-history.test.ts.
  ...['GET /api/v1/alerts/history', 'GET /api/v1/alerts/summary'],
  // See test/api/team-settings.test.ts.
  'GET /api/v1/team-settings',
  // These nodes have no archive.
  'GET /api/v1/traces/archived',
];

const [startTime, endTime] = [-3_600, 3_600].map((offset) => ({
  seconds: String(Math.floor(nowMs / 1_000) + offset),
})) as [{ seconds: string }, { seconds: string }];
const search = { query: { startTimeMin: startTime, startTimeMax: endTime } };
/** The two Jaeger services have the same field numbers for these parameters. */
const searchRequests = [writeObject(jaegerRequests.querySearch, search)];
const grpcRequestsByMethod: Readonly<Record<string, readonly Uint8Array[]>> = {
  GetServices: [new Uint8Array(0)],
  GetCapabilities: [new Uint8Array(0)],
  GetOperations: ['shop', ...longServices].map((service) => writeObject(jaegerRequests.operations, { service })),
  GetDependencies: [writeObject(jaegerRequests.dependencies, { startTime, endTime })],
  FindTraces: searchRequests,
  FindTraceIDs: searchRequests,
  FindTraceSummaries: searchRequests,
  GetTrace: allTraces.map((trace) => writeObject(jaegerRequests.queryTrace, { traceId: toHexTraceId(trace) })),
  GetTraces: [
    writeObject(jaegerRequests.storageTraces, { query: allTraces.map((trace) => ({ traceId: toHexTraceId(trace) })) }),
  ],
};

/** Encodes hidden spans that have the service and the IDs of visible ones. */
const encodeCollidingSpans = (trace: number): Buffer =>
  Buffer.concat([
    encodeHiddenSpans(trace, 'shop'),
    encodeSpans(
      'shop',
      [1, 2].map((id) => ({
        ...{ trace, id, name: 'GET /cart', startedMsAgo: 59_000 * trace, durationMs: 900 },
        extraFields: [encodeAttribute(9, 'user', leakMarker), encodeErrorStatus(leakMarker)],
      })),
    ),
  ]);

/** Sends a log record for span 1 of each trace, and one for a span that does not exist. */
async function sendRecords(node: TestNode, headers: object, traces: readonly number[], note: string): Promise<void> {
  const logRecords = traces.flatMap((trace) =>
    ['01', 'ee'].map((spanId) => ({
      ...{ traceId: toHexTraceId(trace), spanId: spanId.repeat(8), timeUnixNano: String(toNs(nowMs - 60_000 * trace)) },
      ...{ eventName: 'note', attributes: toKeyValues({ note }) },
    })),
  );
  const resource = { attributes: toKeyValues({ 'service.name': 'shop' }) };
  const response = await fetch(`${node.url}/v1/logs`, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/json' },
    body: JSON.stringify({ resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] }),
  });
  expect([response.status, await response.text()]).toEqual([200, expect.not.stringContaining('rejected')]);
}

type NodeOptions = NonNullable<Parameters<typeof TestNode.start>[0]>;

/**
 * Restarts the node, because only entries in the flushed index are packed, and a clean shutdown flushes all of them.
 */
async function packLog(node: TestNode, options: NodeOptions): Promise<TestNode> {
  await node.stopAndKeepData();
  const restarted = await TestNode.start({ ...options, packAfterMs: 1 }, node.dataDir);
  await eventually('packing', async () => {
    const { packing } = await getJson<{ packing: PackingStatus }>(
      `${restarted.url}/api/v1/cluster`,
      {},
      asClient('all'),
    );
    return packing.packCount > 0 && packing.pendingBytes === 0;
  });
  return restarted;
}

// Deep runs test each tenant with both kinds of storage. Other runs test only the one that is listed here.
describe.each([
  ['prod', 'default', 'blocks'],
  ['default', 'prod', 'packs'],
])(
  'a client of the tenant %s, on a node that also stores the tenant %s',
  (visibleTenant, hiddenTenant, defaultStorage) => {
    let directory: string;
    let options: NodeOptions;
    let fullNode: TestNode;
    /** Has only the spans of the visible tenant. */
    let referenceNode: TestNode;
    let readRoutes: readonly string[];

    beforeAll(async () => {
      directory = mkdtempSync(join(tmpdir(), 'quorate-isolation-'));
      const tokens = [
        createTokenEntry('visible', ['read', 'write', 'admin'], { tenants: [visibleTenant] }),
        createTokenEntry('all', ['read'], { tenants: [visibleTenant, hiddenTenant, leakMarker] }),
        createTokenEntry(leakMarker, ['write'], { tenants: [hiddenTenant, leakMarker] }),
      ];
      // A long trace has more blocks than fit on one page.
      options = { auth: writeAuthFile(join(directory, 'auth.json'), { tokens }), lookupBlocksMax: 2 };
      [fullNode, readRoutes] = await recordReadRoutes(() => TestNode.start(options));
      referenceNode = await TestNode.start(options);

      const sendHidden = (body: Buffer, tenant = hiddenTenant): Promise<void> =>
        sendExport(fullNode, body, asClient(leakMarker, tenant));
      /** Concurrent exports share a block. Few blocks are used, so that sampling never skips one. */
      const sendTogether = (visible: Buffer, hidden: Buffer): Promise<unknown> =>
        Promise.all([
          sendHidden(hidden, leakMarker),
          ...[fullNode, referenceNode].map((node) => sendExport(node, visible, asClient('visible'))),
          sendHidden(hidden),
        ]);
      // An identical export of another tenant must not make the visible one count as resent.
      await sendHidden(concatTraces(visibleTraces, encodeVisibleSpans));
      await sendTogether(
        concatTraces(visibleTraces, encodeVisibleSpans),
        concatTraces(allTraces, encodeCollidingSpans),
      );
      await sendTogether(
        concatTraces(mixedTraces, encodeVisibleSpans),
        concatTraces([...mixedTraces, ...hiddenTraces], encodeHiddenSpans),
      );
      const longServiceSpan = { trace: 31, name: 'PUT /cart', startedMsAgo: 120_000, durationMs: 3 };
      await sendTogether(
        Buffer.concat(longServices.map((service, id) => encodeSpans(service, [{ ...longServiceSpan, id: id + 1 }]))),
        Buffer.concat(longServices.map((service) => encodeSpans(service, longServiceNameSpans))),
      );
      for (let copy = 0; copy < 2; copy += 1)
        await sendTogether(encodeVisibleSpans(multiPageTraceNumber), encodeHiddenSpans(multiPageTraceNumber));
      for (const node of [fullNode, referenceNode])
        await sendRecords(node, asClient('visible'), visibleTraces.slice(0, 2), 'visible');
      await sendRecords(fullNode, asClient(leakMarker, hiddenTenant), allTraces, leakMarker);
    });
    afterAll(async () => {
      await Promise.all([fullNode.stop(), referenceNode.stop()]);
      rmSync(directory, { recursive: true });
    });

    test('this file covers every route and gRPC method that requires the read role', () => {
      const rejectedRoutes = clusterRoutes
        .filter(({ role }) => role === 'read')
        .map(({ method, path }) => `${method} ${path}`);
      expect(readRoutes.toSorted()).toEqual(
        [...comparedRoutes, ...rejectedRoutes, ...statusRoutes, ...separatelyTestedRoutes].toSorted(),
      );
      expect(new Set(jaegerMethods.keys().map((path) => path.split('/').at(-1)))).toEqual(
        new Set(Object.keys(grpcRequestsByMethod)),
      );
    });

    test('the steps of a join find nothing of the other tenant', async () => {
      expect(await runJoinSteps(fullNode, asClient('visible'))).toEqual(
        await runJoinSteps(referenceNode, asClient('visible')),
      );
    });

    test('every route that covers the whole cluster rejects the client', async () => {
      for (const { method, path } of clusterRoutes) {
        const response = await fetch(fullNode.url + path.replaceAll(/:\w+/g, '1'), {
          method,
          headers: asClient('visible'),
        });
        expect([response.status, await response.text()], `${method} ${path}`).toEqual([
          403,
          expect.stringContaining('tenants'),
        ]);
      }
    });

    test.each(statusRoutes)('%s names no other tenant, and returns no span data', async (route) => {
      const { status, body } = await fetchText(fullNode, buildPath(route, ''), visibleToken);
      expect(status).toBeLessThan(500);
      expect(body).not.toContain(leakMarker);
    });

    /**
     * Checks that `read` gets the same results from both nodes. To show that the requests can reveal hidden spans, one
     * of them must get another result for a client that reads all tenants.
     */
    async function expectIsolation<Request>(
      requests: readonly Request[],
      read: (node: TestNode, token: string, request: Request) => Promise<unknown>,
    ): Promise<void> {
      let canReveal = false;
      for (const request of requests) {
        const description = JSON.stringify(request);
        const [actual, expected] = await Promise.all(
          [fullNode, referenceNode].map((node) => read(node, visibleToken, request)),
        );
        expect.soft(actual, description).toEqual(expected);
        canReveal ||= JSON.stringify(await read(fullNode, allToken, request)) !== JSON.stringify(actual);
      }
      expect(canReveal).toBe(true);
    }

    describe.each(isDeep ? ['blocks', 'packs'] : [defaultStorage])('in %s', (storage) => {
      beforeAll(async () => {
        if (storage === 'packs')
          [fullNode, referenceNode] = await Promise.all([packLog(fullNode, options), packLog(referenceNode, options)]);
      });

      test.each(comparedRoutes)('%s responds as if the other tenants did not exist', async (route) => {
        const paths = [...(requestsByRoute[route] ?? []), ...(extraRequests[route] ?? [])].map((request) =>
          buildPath(route, request),
        );
        await expectIsolation(paths, async (node, token, path) => {
          const response = await fetchText(node, path, token);
          expect([200, 404], path).toContain(response.status);
          return normalizeResponse(response);
        });
      });

      test('protobuf and NDJSON responses are unaffected by the other tenants', async () => {
        const requests = [
          ...allTraces.map((trace) => [`/api/v1/traces/${toHexTraceId(trace)}`, 'application/x-protobuf'] as const),
          ...allTraces.map((trace) => [`/tempo/api/v2/traces/${toHexTraceId(trace)}`, 'application/protobuf'] as const),
          [`/api/v1/traces?${timeRangeParams}`, 'application/x-ndjson'] as const,
        ];
        await expectIsolation(requests, async (node, token, [path, accept]) =>
          normalizeResponse(await fetchText(node, path, token, accept)),
        );
      });

      test('the pages of a long trace are unaffected by the other tenants', async () => {
        await expectIsolation(
          [`/api/v1/traces/${toHexTraceId(multiPageTraceNumber)}`],
          async (node, token, firstPath) => {
            const pages: object[] = [];
            for (let path: string | undefined = firstPath; path !== undefined;) {
              const page = await fetchText(node, path, token);
              pages.push(normalizeResponse(page));
              path = /<(.*)>/.exec(page.headers['link'] ?? '')?.[1];
            }
            expect(pages.length).toBeGreaterThan(1);
            return pages;
          },
        );
      });

      test('the live tail is unaffected by the other tenants', async () => {
        await expectIsolation(['', 'error', 'service:shop', 'trace>1ms', 'note=visible'], (node, token, query) =>
          readFirstTailEvent(node, `q=${encodeURIComponent(query)}`, token),
        );
      });

      test.each(Object.entries(argumentsByTool))('the MCP tool %s ignores other tenants', async (name, requests) => {
        await expectIsolation(requests, (node, token, request) => callTool(node, token, name, request));
      });

      test.each([...jaegerMethods.keys()].filter((path) => !path.endsWith('/GetCapabilities')))(
        'the gRPC method %s is unaffected by the other tenants',
        async (path) => {
          const clients = new Map([fullNode, referenceNode].map((node) => [node, new GrpcClient(node.grpcAddress)]));
          onTestFinished(() => clients.forEach((client) => client.close()));
          await expectIsolation(
            grpcRequestsByMethod[path.split('/').at(-1) ?? ''] ?? [],
            async (node, token, request) => {
              const response = await clients.get(node)?.readStream(path, request, { authorization: `Bearer ${token}` });
              return {
                code: response?.code,
                messages: response?.messages.map((message) => message.toString('latin1')),
              };
            },
          );
        },
      );
    });
  },
);
