/** Records the HTTP, gRPC and /metrics contract from real responses to real requests. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { Shop } from '../../demo/shop.ts';
import { methodRoles } from '../../src/api/otlp/grpc-server.ts';
import { archiveFileList } from '../../src/api/v1/schemas/archive.ts';
import { errorCodes } from '../../src/common/errors.ts';
import { SignalProxy } from '../../src/gateway/signal-proxy.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { describeFields, describeResponse } from './http-responses.ts';
import { recordRoutes } from './http-routes.ts';
import { recordMetrics } from './metrics.ts';
import { pathParameters, queriesByRoute, zipkinSpan } from './requests.ts';
import { routes } from '../../src/api/v1/routes.ts';
import { InProcessCluster } from './in-process-cluster.ts';
import { failoverHeader, gatewayHeader } from '../../src/api/auth/authorizer.ts';

/** Repeats the requests until `isComplete` returns true, because some fields appear only after a while. */
export async function listHttpContract(
  isComplete: (lines: ReadonlySet<string>) => boolean,
): Promise<ReadonlySet<string>> {
  const lines = new Set<string>();
  for (const [code, { http, grpc }] of Object.entries(errorCodes)) lines.add(`error ${code}: ${http}, gRPC ${grpc}`);
  for (const method of Object.keys(methodRoles)) lines.add(`gRPC ${method}`);
  for (const method of new SignalProxy({ metrics: '', logs: '' }).grpcHandlers.keys())
    lines.add(`gateway gRPC ${method}`);
  // This cluster writes no archive file (see in-process-cluster.ts).
  const files = archiveFileList.shape.files.parse([
    { key: '', kind: 'spans', rows: 0, bytes: 0, sha256: '', earliestNanos: '0', latestNanos: '0' },
  ]);
  for (const field of describeFields({ files })) lines.add(`GET /api/v1/cluster/archive/files 200 ${field}`);
  // These appear only while the watcher is catching up, which can be over before the first request.
  for (const name of Object.keys(routes.listChanges.response.headers))
    lines.add(`GET /api/v1/changes 200 header ${name.toLowerCase()}`);
  const describeMetrics = recordMetrics();
  let serverPrefix = '';
  recordRoutes(lines, () => serverPrefix);
  const cluster = new InProcessCluster();
  const [peerAddress, secondPeerAddress] = [`127.0.0.1:${await allocatePort()}`, `127.0.0.1:${await allocatePort()}`];
  const firstUrl = await cluster.addNode('n1', { cluster: `n1=${peerAddress}` });

  const record = async (route: string, url: string, request: RequestInit = {}): Promise<void> => {
    // A busy node may reject the first attempts.
    const responseLines = await eventually(`a response from ${route}`, async () => {
      const attemptLines = await describeResponse(url, request);
      return !/^(409|429|503) /.test(attemptLines[0] ?? '') && attemptLines;
    });
    for (const line of responseLines) lines.add(`${request.method ?? 'GET'} ${route} ${line}`);
  };
  const send = (path: string, body: object, method = 'POST', route = path): Promise<void> => {
    const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
    return record(route, firstUrl + path, { method, headers, body: JSON.stringify(body) });
  };
  const statusUrl = `${firstUrl}/api/v1/cluster`;
  const waitForText = (text: string, url = statusUrl): Promise<boolean> =>
    eventually(text, async () => (await (await fetch(url)).text()).includes(text));

  await waitForText('"ready":true');
  const secondUrl = await cluster.addNode('n2', { join: peerAddress, peer: secondPeerAddress });
  // Wait until n2 has asked to join.
  await waitForText('"applicants":[{');
  await record('/api/v1/cluster', statusUrl);
  await send('/api/v1/cluster/members', { id: 'n2' });
  await waitForText('"voterSets":[["n1","n2"]]');
  const shop = new Shop(() => new OTLPTraceExporter({ url: `${firstUrl}/v1/traces` }));
  const orders = Array.from({ length: 24 }, () => shop.placeOrder());
  // One trace has errors, and the other has links.
  const traceIds = [true, false].map((failed) => orders.find((order) => order.failed === failed)?.traceId ?? '');
  await shop.flush();
  // This SDK format reports every usage field.
  const conversation = new ConversationGenerator('pydantic-ai', new SeededRandom(1), { startMs: getFixtureStartMs(1) });
  await send('/v1/traces', conversation.nextTurn().body as object);
  await send('/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans: [{ name: 'without ids' }] }] }] });
  await send('/v1/traces', []);

  await waitForText(`"formatLevel":${supportedFormatLevels.newest}`);
  // Wait until archiving has started.
  await waitForText('"holdsBack":true');
  await send('/api/v1/deletions/found', { where: 'service:payment', from: '0', to: 'now' });
  const deletedTraceId = orders.find(({ traceId }) => !traceIds.includes(traceId))?.traceId;
  await send('/api/v1/deletions', { where: `trace:${deletedTraceId}`, confirm: 1, ticket: 'DSR-812' });
  await send('/api/v1/deletions', { traceId: 'x' });
  // A deletion resets the service graph metrics. Add a trace, because an empty histogram exposes no labels.
  shop.placeOrder();
  await shop.flush();

  await send('/api/v1/cluster/mode', { mode: 'ap' });
  await record('/api/v1/cluster', statusUrl);
  // The cluster history records the mode change at the node's next poll.
  await waitForText('"from":"cp"', `${statusUrl}/history`);
  await send('/api/v1/cluster/mode', { mode: 'cp' });
  // Until then, reads have further headers.
  await waitForText('"unsettled":[]');
  await send('/api/v1/alerts/test', {
    rules: 'rules: [{ alert: Always, threshold: cost >= 0, query: service:none, window: 1d }]',
  });
  for (const route of ['/api/v1/cluster/archive', '/api/v1/cluster/holds'])
    await record(route, firstUrl + route, {
      ...{ method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' },
    });
  await record('/api/v1/cluster/checkpoint', `${firstUrl}/api/v1/cluster/checkpoint`);
  await record('/api/v1/cluster/proofs/:traceId', `${firstUrl}/api/v1/cluster/proofs/${traceIds[0]}`);
  await record('/api/v1/cluster/holds/:traceId', `${firstUrl}/api/v1/cluster/holds/1`, { method: 'DELETE' });
  await send('/api/v1/cluster/leader', { to: 'n2' });
  await send('/api/v1/cluster/ok-to-stop', {});
  await send('/api/v1/cluster/members/n2', {}, 'DELETE', '/api/v1/cluster/members/:id');

  serverPrefix = 'gateway ';
  const gatewayUrl = await cluster.addGateway({ members: firstUrl });
  for (const line of await describeMetrics(gatewayUrl)) lines.add(serverPrefix + line);
  serverPrefix = 'gateway --cells ';
  const cells = [{ name: 'a', state: 'write', urls: [firstUrl, secondUrl] }];
  await cluster.addGateway({ cells: cluster.writeJsonFile('cells.json', { cells }) });

  const mcpClient = new Client({ name: 'test', version: '1' });
  await mcpClient.connect(new StreamableHTTPClientTransport(new URL(`${firstUrl}/mcp`)));
  for (const { name, inputSchema } of (await mcpClient.listTools()).tools) {
    lines.add(`MCP ${name} needs only ${inputSchema.required?.join(' ') ?? 'its name'}`);
    for (const [argument, schema] of Object.entries(inputSchema.properties ?? {}))
      lines.add(`MCP ${name} ${argument}: ${(schema as { readonly type: string }).type}`);
  }
  await mcpClient.close();

  const reroutedBody = JSON.stringify(conversation.nextTurn().body);
  const recordReadRoutes = async (): Promise<void> => {
    await send('/zipkin/api/v2/spans', [zipkinSpan]);
    for (const route of [...lines].flatMap((line) => /^GET (\S+)$/.exec(line)?.[1] ?? [])) {
      const headers = { accept: route === '/api/v1/tail' ? 'text/event-stream' : 'text/html, */*' };
      for (const traceId of route.includes(':traceId') ? traceIds : ['']) {
        const values: Readonly<Record<string, string>> = { ...pathParameters, traceId };
        const path = route.replaceAll(/:(\w+)|\*/g, (match, name: string | undefined) => values[name ?? match] ?? '');
        for (const query of queriesByRoute[route] ?? [''])
          await record(route, `${firstUrl}${path}?${query.replace('IDS', traceIds.join(','))}`, { headers });
      }
    }
    for (const line of await describeMetrics(firstUrl)) lines.add(line);
    for (const field of describeFields(cluster.readAuditLog())) lines.add(`--audit ${field}`);
    // Another cell may have these spans too, so even the scans of the next round report possible duplicates.
    const headers = { 'content-type': 'application/json', [gatewayHeader]: '1', [failoverHeader]: '1' };
    await fetch(`${firstUrl}/v1/traces`, { method: 'POST', headers, body: reroutedBody });
    const startNs = toNs(Date.now() - 1_000);
    const payment = { trace: 'rerouted', id: 'charge', service: 'payment', kind: 2, startNs, endNs: startNs + 1_000n };
    await sendSpans(firstUrl, [payment], headers);
  };
  const deadlineMs = performance.now() + hangTimeoutMs;
  do await recordReadRoutes();
  while (!isComplete(lines) && performance.now() < deadlineMs);
  await cluster.stop();
  return lines;
}
