/** `--redact-prompts` applies to every ingestion path, in both modes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { jetstream, jetstreamManager } from '@nats-io/jetstream';
import { connect } from 'nats';
import { expect, onTestFinished, test } from 'vitest';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { NatsServer } from '../support/nats-server.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

const marker = 'zebrafinch';
const redaction = { remove: [], hash: [], hashKey: new Uint8Array(0), cards: false, prompts: true };
const paths = ['protobuf', 'json', 'grpc', 'zipkin', 'gateway', 'gateway-zipkin', 'import', 'jaeger', 'nats'] as const;
type Path = (typeof paths)[number];

const getTraceId = (path: Path): string => String(paths.indexOf(path) + 1).padStart(32, '0');
const spanId = 'ab'.repeat(8);

/**
 * The attribute that marks a GenAI span comes last, so redaction must not depend on attribute order. The conversation
 * ID is the name of the ingestion path.
 */
const getAttributes = (path: Path): [string, string][] => [
  ['acme.question', `${marker}-${path}`],
  ['session.id', path],
  ['gen_ai.usage.input_tokens', '120'],
  ['gen_ai.operation.name', 'chat'],
];

function createOtlpJson(path: Path): string {
  const nowNs = `${Date.now()}000000`;
  const span = {
    ...{ traceId: getTraceId(path), spanId, name: 'chat', startTimeUnixNano: nowNs, endTimeUnixNano: nowNs },
    attributes: getAttributes(path).map(([key, stringValue]) => ({ key, value: { stringValue } })),
    status: { code: 2, message: marker },
  };
  return JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] });
}

const createOtlpProtobuf = (path: Path): Buffer =>
  Buffer.from(decodeJsonExport(Buffer.from(createOtlpJson(path))).request);

function createZipkinJson(path: Path): string {
  const timestamp = Date.now() * 1_000;
  const tags = Object.fromEntries([['error', marker], ...getAttributes(path)]) as Record<string, string>;
  const annotations = [{ timestamp, value: marker }];
  return JSON.stringify([{ traceId: getTraceId(path), id: spanId, name: 'chat', timestamp, tags, annotations }]);
}

function createJaegerJson(path: Path): string {
  const [traceID, startTime] = [getTraceId(path), Date.now() * 1_000];
  const span = {
    ...{ traceID, spanID: spanId, operationName: 'chat', startTime, duration: 1, processID: 'p1' },
    tags: getAttributes(path).map(([key, value]) => ({ key, type: 'string', value })),
    logs: [{ timestamp: startTime, fields: [{ key: 'event', type: 'string', value: marker }] }],
  };
  return JSON.stringify({ data: [{ traceID, spans: [span], processes: { p1: { serviceName: 'desk' } } }] });
}

async function post(url: string, body: string | Buffer): Promise<void> {
  const type = typeof body === 'string' ? 'application/json' : 'application/x-protobuf';
  expect((await fetch(url, { method: 'POST', body, headers: { 'content-type': type } })).ok).toBe(true);
}

test.each([
  { mode: 'cp', redaction },
  { mode: 'ap', redaction },
  { mode: 'cp', redaction: null },
] as const)(
  'in mode $mode, stores prompts only if redaction is off (redaction: $redaction.prompts)',
  async (config) => {
    const directory = createTestDirectory('redaction');
    const broker = await NatsServer.start(directory);
    onTestFinished(() => broker.kill());
    const connection = await connect({ servers: broker.address });
    onTestFinished(() => connection.close());
    await (await jetstreamManager(connection)).streams.add({ name: 'SPANS', subjects: ['spans'] });
    const nats = { servers: [broker.address], isTls: false, credentials: null, subject: 'events', ingest: 'spans' };
    const node = await TestNode.start({ ...config, nats }, join(directory, 'n1'));
    try {
      const gateway = await TestGateway.start({ members: [node.url] });
      try {
        await post(`${gateway.url}/v1/traces`, createOtlpProtobuf('gateway'));
        await post(`${gateway.url}/zipkin/api/v2/spans`, createZipkinJson('gateway-zipkin'));
      } finally {
        await gateway.stop();
      }
      await post(`${node.url}/v1/traces`, createOtlpProtobuf('protobuf'));
      await post(`${node.url}/v1/traces`, createOtlpJson('json'));
      await post(`${node.url}/zipkin/api/v2/spans`, createZipkinJson('zipkin'));
      const client = new GrpcClient(node.grpcAddress);
      expect(await client.export(createOtlpProtobuf('grpc')).finally(() => client.close())).toMatchObject({ code: 0 });
      for (const [name, content] of Object.entries({
        otlp: createOtlpJson('import'),
        jaeger: createJaegerJson('jaeger'),
      })) {
        const file = join(directory, `${name}.json`);
        writeFileSync(file, content);
        expect(await runCli(['import', file, '--url', node.url], { XDG_STATE_HOME: directory })).toMatchObject({
          code: 0,
        });
      }
      await jetstream(connection).publish('spans', createOtlpProtobuf('nats'));

      // `read` is the number of input tokens.
      const readTokens = async (): Promise<Record<string, number>> => {
        const response = await fetch(`${node.url}/api/v1/usage?q=last:1h&by=conversation`);
        const { usage } = (await response.json()) as { usage: { value: string; read: number }[] };
        return Object.fromEntries(usage.map(({ value, read }) => [value, read]));
      };
      await expect.poll(readTokens).toEqual(Object.fromEntries(paths.map((path) => [path, 120])));
    } finally {
      await node.stopAndKeepData();
    }
    const markers = [marker, ...paths.map((path) => `${marker}-${path}`)];
    expect(await findStoredKeywords(node.dataDir, markers)).toEqual(config.redaction === null ? markers : []);
  },
);
