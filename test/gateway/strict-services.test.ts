/**
 * An entry in the `--auth` file can restrict a client's reads to some `services`. A gateway rejects the reads of such a
 * client whenever the nodes would not apply the same restriction.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { TestNode } from '../api/test-node.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../support/certificates.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { deriveTraceId, type JsonSpan, postSpans, sendSpans, toNs } from '../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { FakeMember } from './fake-members.ts';
import { TestGateway } from './test-gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-strict-services-'));
const roles = ['read', 'write'];
const createAuthFile = (name: string, services?: string[]): string =>
  writeAuthFile(join(directory, name), {
    tokens: [createTokenEntry('all', roles), createTokenEntry('cart', roles, { services, writes: ['of-cart'] })],
    certificates: [{ name: 'shop', san: 'shop', roles, services }],
  });
const auth = createAuthFile('auth.json', ['of-cart', '支付']);
const headers = asClient('cart');
const [ok, permissionDenied] = [0, 7];
const startMs = getFixtureStartMs(10);
const traceId = deriveTraceId('shared');
const services = ['of-cart', 'of-bank'];
const createSpans = (trace: string): JsonSpan[] =>
  services.map((service) => ({
    trace,
    id: service,
    service,
    kind: 2,
    startNs: toNs(startMs),
    endNs: toNs(startMs + 1),
  }));
const findServices = (text: string): string[] => services.filter((service) => text.includes(service));

afterAll(() => rmSync(directory, { recursive: true }));

function startGateway(flag: string, url: string, config: Partial<GatewayConfig> = {}): Promise<TestGateway> {
  const cells = join(directory, 'cells.json');
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [url] }] }));
  const nodeCredentials = { token: deriveTestToken('all'), ca: null, certificate: null };
  return TestGateway.start({
    auth,
    nodeCredentials,
    ...(flag === '--cells' ? { cells } : { members: [url] }),
    ...config,
  });
}

/** Resolves with the status of a rejected handshake, or with 200 and the services in the first message. */
function readWebSocket(url: string): Promise<unknown> {
  const socket = new WebSocket(url.replace('http', 'ws'), { headers });
  return new Promise((resolve, reject) => {
    socket.on('error', reject);
    socket.on('unexpected-response', (_, { statusCode }) => resolve([statusCode, []]));
    socket.on('message', (data: Buffer) => resolve([200, findServices(data.toString())]));
  }).finally(() => socket.terminate());
}

describe.each([
  ['the same services', { auth: createAuthFile('same.json', ['支付', 'of-cart']) }, true],
  ['more services', { auth: createAuthFile('more.json', services) }, false],
  ['an unrestricted entry', { auth: createAuthFile('unrestricted.json') }, false],
  ['--tenant-header', { trustsTenantHeader: true }, false],
  ['no --auth', {}, false],
])('nodes with %s', (_, nodeOptions, isServed) => {
  const visible = isServed ? ['of-cart'] : [];
  const expected = [isServed ? 200 : 403, visible];
  let node: TestNode;
  beforeAll(async () => {
    node = await TestNode.start(nodeOptions);
    await sendSpans(node.url, createSpans('shared'), asClient('all'));
  });
  afterAll(() => node.stop());

  describe.each(['--members', '--cells'])('behind a gateway with %s', (flag) => {
    let gateway: TestGateway;
    beforeAll(async () => void (gateway = await startGateway(flag, node.url)));
    afterAll(() => gateway.stop());

    test.each([
      `/api/v1/traces/${traceId}`,
      '/api/v1/traces',
      '/api/v1/services',
      '/api/v1/groups?by=service',
      '/api/v1/aggregate?by=service',
      '/api/v1/map',
      '/api/v1/events?after=0',
      `/jaeger/api/traces/${traceId}`,
      `/tempo/api/v2/traces/${traceId}`,
      '/zipkin/api/v2/services',
    ])('%s hides other services', async (path) => {
      const unrestricted = await fetch(gateway.url + path, { headers: asClient('all') });
      expect(findServices(await unrestricted.text())).toEqual(services);
      const response = await fetch(gateway.url + path, { headers });
      expect([response.status, findServices(await response.text())]).toEqual(expected);
    });

    test.each(['events', 'tail'])('the %s stream hides other services', async (name) => {
      const url = `${gateway.url}/api/v1/${name}?after=0`;
      const response = await fetch(url, { headers: { ...headers, accept: 'text/event-stream' } });
      let text = '';
      for await (const chunk of response.body ?? []) {
        text += Buffer.from(chunk).toString();
        if (/^data:.*\n/m.test(text)) break;
      }
      expect([response.status, findServices(text)]).toEqual(expected);
      expect(await readWebSocket(url)).toEqual(expected);
    });

    test('MCP hides other services', async () => {
      const params = { name: 'list_services', arguments: {} };
      const response = await fetch(`${gateway.url}/mcp`, {
        method: 'POST',
        headers: { ...headers, 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
        body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params }),
      });
      expect(findServices(await response.text())).toEqual(visible);
    });

    test('gRPC hides other services', async () => {
      const grpc = new GrpcClient(gateway.grpcAddress);
      onTestFinished(() => grpc.close());
      const request = Buffer.concat([Buffer.of(0x0a, traceId.length), Buffer.from(traceId)]);
      const { code, messages } = await grpc.readStream('/jaeger.api_v3.QueryService/GetTrace', request, headers);
      expect([code, findServices(Buffer.concat(messages).toString())]).toEqual([
        isServed ? ok : permissionDenied,
        visible,
      ]);
    });

    test('exports are accepted, but only for the services in the "writes" list', async () => {
      expect((await postSpans(gateway.url, createSpans(flag), headers)).status).toBe(200);
      const stored = await fetch(`${node.url}/api/v1/traces/${deriveTraceId(flag)}`, { headers: asClient('all') });
      expect(findServices(await stored.text())).toEqual(['of-cart']);
    });
  });
});

test('a gateway without a token does not forward the reads of a restricted certificate', async () => {
  const authority = await TestAuthority.create();
  writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
  trustAuthorities(authority);
  const member = await FakeMember.start('n1');
  onTestFinished(() => member.stop());
  const gateway = await startGateway('--members', member.url, {
    tls: { directory, mode: 'require', clientCertificates: 'optional' },
    nodeCredentials: { token: null, ca: null, certificate: null },
  });
  onTestFinished(() => gateway.stop());
  const grpc = new GrpcClient(gateway.grpcAddress, { keyPair: await authority.issueClientCertificate('shop') });
  onTestFinished(() => grpc.close());
  const { code } = await grpc.call('/jaeger.api_v3.QueryService/GetServices', Buffer.alloc(0));
  expect([code, member.requestCount]).toEqual([permissionDenied, 0]);
});
