/** Tenants stay isolated behind a gateway, with one cell or several, whichever side has the `--auth` file. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { WebSocket } from 'undici';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { tenantHeader } from '../../src/common/tenants.ts';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { readProvenance } from '../../src/otlp/provenance.ts';
import { TestNode } from '../api/test-node.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, postSpans, sendSpans, toNs } from '../support/json-spans.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { asClient } from '../support/tenants.ts';
import { TestGateway } from './test-gateway.ts';

type RequestHeaders = Record<string, string>;

const tenants = ['default', 'prod', 'staging'];
const roles = ['read', 'write', 'admin'];
const directory = mkdtempSync(join(tmpdir(), 'quorate-gateway-tenants-'));
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('legacy', roles),
    createTokenEntry('prod', roles, { tenants: ['prod'] }),
    createTokenEntry('both', roles, { tenants: ['prod', 'staging'] }),
    createTokenEntry('proxy', roles, { tenants: ['*'] }),
    createTokenEntry('cart', ['write'], { tenants: ['restricted'], writes: ['cart'] }),
  ],
});
const random = new SeededRandom(54);
const startMs = getFixtureStartMs(10);
const traceId = deriveTraceId('shared');
const createSpan = (trace: string, service: string, id = service): JsonSpan => ({
  trace,
  id,
  service,
  kind: 2,
  values: { [id]: id },
  startNs: toNs(startMs),
  endNs: toNs(startMs + 1),
});
const asTenant = (tenant: string): RequestHeaders => asClient('proxy', tenant);
/** Returns the tenants whose spans or records appear in a response. */
const findOwners = (text: string): string[] => tenants.filter((tenant) => text.includes(`of-${tenant}`));

let nodes: Readonly<Record<'--auth' | '--tenant-header', readonly TestNode[]>>;

beforeAll(async () => {
  const startCells = (options: Parameters<typeof TestNode.start>[0]): Promise<TestNode[]> =>
    Promise.all([TestNode.start(options), TestNode.start(options)]);
  nodes = { '--auth': await startCells({ auth }), '--tenant-header': await startCells({ trustsTenantHeader: true }) };
  for (const cells of Object.values(nodes))
    for (const [index, { url }] of cells.entries())
      for (const tenant of tenants) {
        const [service, span] = [`of-${tenant}`, `of-${tenant}-${index}`];
        await sendSpans(url, [createSpan('shared', service, span)], asTenant(tenant));
        await sendLogs(url, [{ trace: 'shared', span, service, eventName: span }], asTenant(tenant));
      }
});
afterAll(async () => {
  for (const node of Object.values(nodes).flat()) await node.stop();
  rmSync(directory, { recursive: true });
});

const setups = [1, 2].flatMap((cellCount) =>
  (['--auth', '--tenant-header'] as const).flatMap((nodeFlag) =>
    [true, false].map((hasAuth) => ({ cellCount, nodeFlag, hasAuth })),
  ),
);

describe.each(setups)('$cellCount cells with $nodeFlag, --auth on the gateway: $hasAuth', (setup) => {
  const { cellCount, nodeFlag, hasAuth } = setup;
  let gateway: TestGateway;
  let grpc: GrpcClient;

  const read = async (path: string, headers: RequestHeaders): Promise<string> =>
    (await fetch(gateway.url + path, { headers })).text();
  /** Returns the tenants that have a trace, without relying on the gateway. */
  async function findTenants(id: string, suffix = ''): Promise<string[]> {
    const found = new Set<string>();
    for (const { url } of nodes[nodeFlag]) {
      const headers = { ...asTenant(tenants.join('|')), accept: 'application/x-protobuf' };
      const response = await fetch(`${url}/api/v1/traces/${id}${suffix}`, { headers });
      const body = new Uint8Array(await response.arrayBuffer());
      if (response.ok) for (const { scope } of splitByScope(body)) found.add(readProvenance(scope).tenant);
    }
    return [...found];
  }

  beforeAll(async () => {
    const urls = nodes[nodeFlag].slice(0, cellCount).map(({ url }) => url);
    const cells = join(directory, 'cells.json');
    writeFileSync(
      cells,
      JSON.stringify({ cells: urls.map((url, i) => ({ name: `c${i}`, state: 'write', urls: [url] })) }),
    );
    gateway = await TestGateway.start({
      ...(cellCount === 1 ? { members: urls } : { cells }),
      auth: hasAuth ? auth : null,
      nodeCredentials: { token: deriveTestToken('proxy'), ca: null, certificate: null },
    });
    grpc = new GrpcClient(gateway.grpcAddress);
  });
  afterAll(async () => {
    grpc.close();
    await gateway.stop();
  });

  test('every kind of export is stored in the selected tenant', async () => {
    const headers = asClient('both', 'staging');
    const label = (protocol: string): string => JSON.stringify([setup, protocol]);
    await sendSpans(gateway.url, [createSpan(label('http'), 'shop')], headers);
    await sendLogs(gateway.url, [{ trace: label('logs'), span: 'pay', eventName: 'paid' }], headers);
    const zipkinSpan = { traceId: deriveTraceId(label('zipkin')), id: 'a'.repeat(16), timestamp: startMs * 1_000 };
    await fetch(`${gateway.url}/zipkin/api/v2/spans`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify([zipkinSpan]),
    });
    const grpcExport = createSmallExport(random, { spans: 1 });
    expect(await grpc.export(grpcExport.body, { headers })).toMatchObject({ code: 0 });
    const logsPath = `/api/v1/traces/${deriveTraceId(label('logs'))}/logs`;
    const logs = await fetch(gateway.url + logsPath, { headers: { ...headers, accept: 'application/x-protobuf' } });
    const logsMethod = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
    expect(
      await grpc.call(logsMethod, Buffer.from(await logs.arrayBuffer()), { headers: asTenant('prod') }),
    ).toMatchObject({ code: 0 });

    for (const id of [deriveTraceId(label('http')), zipkinSpan.traceId, grpcExport.traceId])
      expect(await findTenants(id)).toEqual(['staging']);
    expect((await findTenants(deriveTraceId(label('logs')), '/logs')).toSorted()).toEqual(['prod', 'staging']);
  });

  test('reads return the selected tenants and no others', async () => {
    const paths = [
      `/api/v1/traces/${traceId}`,
      `/api/v1/traces/${traceId}/logs`,
      `/api/v1/traces?q=trace:${traceId}`,
      '/api/v1/services',
      '/api/v1/attributes',
      '/api/v1/groups?by=service',
      '/api/v1/aggregate?by=service',
      '/api/v1/map',
      '/api/v1/events?after=0',
      `/jaeger/api/traces/${traceId}`,
      '/jaeger/api/v3/services',
      `/tempo/api/v2/traces/${traceId}`,
      '/tempo/api/v2/search/tag/resource.service.name/values',
      `/tempo/api/metrics/query_range?q=${encodeURIComponent('{} | rate() by (resource.service.name)')}&since=1h`,
      '/zipkin/api/v2/services',
    ];
    for (const selection of [['prod'], ['default', 'staging'], tenants]) {
      const headers = selection === tenants ? asClient('proxy') : asTenant(selection.join('|'));
      for (const path of paths) expect(findOwners(await read(path, headers)), path).toEqual(selection);
      const request = Buffer.concat([Buffer.of(0x0a, traceId.length), Buffer.from(traceId)]);
      const { messages } = await grpc.readStream('/jaeger.api_v3.QueryService/GetTrace', request, headers);
      expect(findOwners(Buffer.concat(messages).toString())).toEqual(selection);
    }
  });

  test('streams deliver only the events of the selected tenant', async () => {
    // The events of `staging` follow those of the other tenants in each log.
    const [url, headers] = [`${gateway.url}/api/v1/events?after=0`, asTenant('staging')];
    const response = await fetch(url, { headers: { ...headers, accept: 'text/event-stream' } });
    let text = '';
    for await (const chunk of response.body ?? []) {
      text += Buffer.from(chunk).toString();
      if (findOwners(text).length > 0) break;
    }
    expect(findOwners(text)).toEqual(['staging']);

    const socket = new WebSocket(url.replace('http', 'ws'), { headers });
    const owners = await new Promise((resolve, reject) => {
      socket.addEventListener('error', reject);
      socket.addEventListener('message', ({ data }) => {
        if (findOwners(String(data)).length > 0) resolve(findOwners(String(data)));
      });
    });
    socket.close();
    expect(owners).toEqual(['staging']);
  });

  test('a deletion affects only the selected tenant', async () => {
    const trace = JSON.stringify([setup, 'deleted']);
    for (const { url } of nodes[nodeFlag].slice(0, cellCount))
      for (const tenant of tenants) await sendSpans(url, [createSpan(trace, 'shop')], asTenant(tenant));
    const response = await fetch(`${gateway.url}/api/v1/deletions?spans=1`, {
      method: 'POST',
      headers: { ...asClient('both', 'prod'), 'content-type': 'application/octet-stream' },
      body: Buffer.from(deriveTraceId(trace), 'hex'),
    });
    expect(response.status, await response.text()).toBe(200);
    expect((await findTenants(deriveTraceId(trace))).toSorted()).toEqual(['default', 'staging']);
  });

  if (!hasAuth && nodeFlag === '--tenant-header') return;

  test("a client cannot exceed its entry's tenants", async () => {
    for (const [headers, expected] of [
      [asClient('legacy'), ['default']],
      [asClient('legacy', 'prod'), []],
      [asClient('prod'), ['prod']],
      [asClient('prod', 'staging'), []],
      [asClient('both'), ['prod', 'staging']],
      [asClient('proxy'), tenants],
    ] as const)
      expect(findOwners(await read(`/api/v1/traces/${traceId}`, headers)), headers[tenantHeader]).toEqual(expected);
    const spans = [createSpan('rejected', 'shop')];
    expect((await postSpans(gateway.url, spans, asClient('prod', 'staging'))).status).toBe(403);
    expect((await postSpans(gateway.url, spans, asClient('both'))).status).toBe(400);
    const digest = await fetch(`${gateway.url}/api/v1/cluster/digest`, { headers: asClient('prod') });
    expect([digest.status, await digest.text()]).toEqual([403, expect.stringContaining('specific tenants')]);
  });

  test("spans and records outside a client's writes list are rejected individually", async () => {
    const trace = JSON.stringify(setup);
    const services = ['cart', 'forged'];
    const spans = services.map((service) => createSpan(trace, service));
    expect(await sendSpans(gateway.url, spans, asClient('cart'))).toContain('"rejectedSpans":"1"');
    const records = services.map((service) => ({ trace, span: service, service, eventName: 'noted' }));
    expect(await sendLogs(gateway.url, records, asClient('cart'))).toMatchObject({
      partialSuccess: { rejectedLogRecords: '1' },
    });
    for (const suffix of ['', '/logs']) {
      const text = await read(`/api/v1/traces/${deriveTraceId(trace)}${suffix}`, asTenant('restricted'));
      expect(services.filter((service) => text.includes(service))).toEqual(['cart']);
    }
  });

  if (cellCount === 1 || nodeFlag !== '--auth') return;

  test.each([[['prod', 'both']], [['both', 'prod']]])(
    'a span that the cells received from %j takes the writer whose name sorts first',
    async (writers) => {
      const trace = JSON.stringify([setup, writers]);
      for (const [index, { url }] of nodes[nodeFlag].entries())
        await sendSpans(url, [createSpan(trace, 'shop')], asClient(writers[index] as string, 'prod'));
      const id = deriveTraceId(trace);
      const headers = { ...asClient('prod'), accept: 'application/x-protobuf' };
      const body = await (await fetch(`${gateway.url}/api/v1/traces/${id}`, { headers })).arrayBuffer();
      expect(Array.from(splitByScope(new Uint8Array(body)), ({ scope }) => readProvenance(scope))).toEqual([
        { tenant: 'prod', writer: 'both' },
      ]);
      for (const [writer, count] of [
        ['both', 1],
        ['prod', 0],
      ] as const) {
        const q = `trace:${id} quorate.writer:${writer}`;
        expect(await getJson(`${gateway.url}/api/v1/traces`, { q }, asClient('prod'))).toHaveProperty(
          'traces.length',
          count,
        );
      }
    },
  );
});
