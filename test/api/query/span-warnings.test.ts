/** APIs without trace-level warnings report an incomplete search result in a span attribute. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { limits } from '../../../src/common/limits.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { sendLogs, toKeyValues } from '../../support/json-logs.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const startMs = Date.now() - 60_000;
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start({ lookupBlocksMax: 1 });
  const span = { trace: 't', startNs: toNs(startMs), endNs: toNs(startMs + 1) };
  // The first page has no span that could carry the warning.
  await sendLogs(node.url, [{ trace: 't', span: 'a', eventName: 'note', timeNs: span.startNs }]);
  const attributes = toKeyValues({ '@jaeger@warnings': ['stored warning'] });
  await sendSpans(node.url, [{ ...span, id: 'a', fields: { attributes } }]);
  await sendSpans(node.url, [{ ...span, id: 'b' }]);
});
afterAll(() => node.stop());

const getText = async (path: string): Promise<string> => (await fetch(node.url + path)).text();
const v3Query = new URLSearchParams({
  'query.serviceName': 'shop',
  'query.startTimeMin': new Date(startMs - 1_000).toISOString(),
  'query.startTimeMax': new Date(startMs + 1_000).toISOString(),
});

async function searchOverGrpc(): Promise<string> {
  const client = new GrpcClient(node.grpcAddress);
  onTestFinished(() => client.close());
  const request = writeObject(jaegerRequests.storageSearch, { query: { serviceName: 'shop' } });
  const { messages } = await client.readStream('/jaeger.storage.v2.TraceReader/FindTraces', request);
  return Buffer.concat(messages).toString();
}

test.each([
  ['Zipkin', 'quorate.warnings', () => getText('/zipkin/api/v2/traces?serviceName=shop')],
  ['Jaeger v3', '@jaeger@warnings', () => getText(`/jaeger/api/v3/traces?${String(v3Query)}`)],
  ['Jaeger gRPC', '@jaeger@warnings', searchOverGrpc],
])('a %s search reports omitted log records once, in %s', async (_, key, search) => {
  const warning = 'too many log records';
  expect(await search()).not.toContain(warning);
  const { joinedRecordBytesMax } = limits;
  onTestFinished(() => void Object.assign(limits, { joinedRecordBytesMax }));
  Object.assign(limits, { joinedRecordBytesMax: 0 });
  const body = await search();
  for (const text of [key, warning, 'stored warning']) expect(body.split(text), text).toHaveLength(2);
});
