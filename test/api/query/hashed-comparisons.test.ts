/** Every read and rule refuses to compare an attribute of `--redact-hash` with a plain value. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parseQueryRules } from '../../../src/api/archive/query-rules-file.ts';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { computeRedactionHash } from '../../../src/otlp/redaction/redaction-rules.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { postJson, previewDeletion } from '../deletion/deletion-client.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('hashed-comparisons', afterAll);
const redaction = {
  remove: [],
  hash: ['user.id', 'session.id'],
  hashKey: new Uint8Array(32),
  cards: false,
  prompts: false,
};
const hash = computeRedactionHash(redaction.hashKey, Buffer.from('4711'));
const refusal = expect.stringContaining('--redact-hash stores') as unknown;
let node: TestNode;
let cells: FederatedCells;

beforeAll(async () => {
  node = await TestNode.start({ redaction });
  cells = await FederatedCells.fromNodes([node]);
  const startNs = toNs(getFixtureStartMs(1));
  const toSpan = (user: string) => ({
    trace: user,
    id: user,
    startNs,
    endNs: startNs + 1n,
    values: { 'user.id': user },
  });
  await sendSpans(node.url, ['4711', '815'].map(toSpan));
});
afterAll(() => cells.stop());

describe.each(['node', 'gateway'])('on a %s', (server) => {
  const getUrl = (): string => (server === 'node' ? node.url : cells.url);
  const read = async (path: string): Promise<unknown[]> => {
    const response = await fetch(`${getUrl()}/${path}`);
    return [response.status, await response.text()];
  };

  test.each([
    ...['traces', 'traces/histogram', 'turns', 'usage', 'aggregate', 'export/spans'].map(
      (path) => `api/v1/${path}?q=user.id=VALUE`,
    ),
    'api/v1/groups?by=service&q=-user.id=VALUE',
    'api/v1/export/groups?by=service&q=span.user.id!=VALUE',
    'api/v1/aggregate?q={root} !{user.id=VALUE}',
    'api/v1/traces?q=user.id=/^(VALUE|VALUE)$/',
    'api/v1/traces?q=conversation:VALUE',
    'api/v1/traces/differences?q=root&against=user.id=VALUE',
    'jaeger/api/traces?service=shop&tag=user.id:VALUE',
    'jaeger/api/v3/trace-summaries?query.attributes={"user.id":"VALUE"}&query.start_time_min=2025-01-01T00:00:00Z&query.start_time_max=2025-01-02T00:00:00Z',
    'zipkin/api/v2/traces?annotationQuery=user.id=VALUE',
    'tempo/api/search?tags=user.id=VALUE',
    'tempo/api/search?q={span.user.id != "VALUE"}',
    'tempo/api/search?q={} > {.user.id !~ "VALUE|VALUE"}',
    'tempo/api/metrics/query?q={span.user.id != "VALUE"} | rate()',
    'tempo/api/v2/search/tag/name/values?q={span.user.id = "VALUE"}',
  ])('/%s refuses a plain value, and accepts a hash', async (path) => {
    expect(await read(path.replaceAll('VALUE', '4711'))).toEqual([400, refusal]);
    expect(await read(path.replaceAll('VALUE', hash))).toEqual([200, expect.any(String)]);
  });

  test.each([
    'api/v1/traces?q=user.id=47*',
    'api/v1/traces?q=user.id>100',
    'api/v1/aggregate?measure=sum(user.id)',
    'tempo/api/search?q={span.user.id * 2 > 100}',
    'tempo/api/search?q={} | max(span.user.id) > 100',
    'tempo/api/metrics/query?q={} | max_over_time(span.user.id)',
  ])('/%s is refused', async (path) => expect(await read(path)).toEqual([400, refusal]));

  test.each([
    `api/v1/traces?q=user.id=${hash}`,
    'api/v1/traces?q=user.id=*',
    'tempo/api/search?q={span.user.id != nil}',
    'tempo/api/search?q={span.user.id =~ ".*"}',
  ])('/%s finds the trace', async (path) => {
    expect(await read(path)).toEqual([200, expect.stringContaining(deriveTraceId('4711').slice(2))]);
  });

  test('a report groups by the hashes, and counts them', async () => {
    const report = await getJson(`${getUrl()}/api/v1/aggregate`, { by: 'user.id', measure: 'distinct(user.id)' });
    expect(report).toMatchObject({ total: { values: [2] } });
    expect(JSON.stringify(report)).toContain(hash);
  });

  test.each([
    ['find_traces', { query: 'user.id=4711' }],
    ['aggregate_spans', { query: '-user.id=4711' }],
    ['read_conversation', { conversation: '4711' }],
  ])('the MCP tool %s refuses %j', async (name, args) => {
    const call = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: args } };
    const response = await postJson({ url: getUrl() }, '/mcp', call, 'application/json, text/event-stream');
    expect(await response.text()).toEqual(refusal);
  });
});

test('a deletion hashes the value', async () => {
  const preview = await previewDeletion(node, { where: 'user.id=4711' });
  expect(preview).toMatchObject({ traceIds: [deriveTraceId('4711')], complete: true });
});

test('a live tail is refused', async () => {
  const response = await fetch(`${node.url}/api/v1/tail?q=user.id=4711`);
  expect(response.status).toBe(400);
  expect(await response.text()).toEqual(refusal);
});

test('a Jaeger search over gRPC is refused', async () => {
  const client = new GrpcClient(node.grpcAddress);
  const query = { attributes: [{ key: 'user.id', value: { stringValue: '4711' } }] };
  const request = Buffer.from(writeObject(jaegerRequests.storageSearch, { query }));
  const response = await client
    .call('/jaeger.storage.v2.TraceReader/FindTraceIDs', request)
    .finally(() => client.close());
  expect(response).toMatchObject({ code: 3, message: refusal });
});

test('an alert rule is refused in a backtest and at the start, and so is an archive rule', async () => {
  const query = 'user.id=4711';
  const rules = JSON.stringify({ rules: [{ alert: 'Test', query }] });
  const response = await postJson(node, '/api/v1/alerts/test', { rules });
  expect([response.status, await response.text()]).toEqual([400, refusal]);
  const threshold = JSON.stringify({ rules: [{ alert: 'Test', threshold: 'sum(user.id) > 5' }] });
  expect(await (await postJson(node, '/api/v1/alerts/test', { rules: threshold })).text()).toEqual(refusal);
  const alertRules = join(directory, 'rules.yaml');
  writeFileSync(alertRules, rules);
  await expect(TestNode.start({ redaction, alertRules }, join(directory, 'data'))).rejects.toThrow(
    '--redact-hash stores',
  );
  const config = { redaction, retention: { ageMs: null, bytes: null }, archive: { keep: [{ service: '*', days: 8 }] } };
  expect(() => parseQueryRules(JSON.stringify({ rules: [{ name: 'kept', query, keep: '400d' }] }), config)).toThrow(
    '--redact-hash stores',
  );
});
