/**
 * OpenTelemetry SDKs and Zipkin reporters, configured as in docs/integrations.md, deliver their spans without logging
 * anything.
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import type { JsonMap } from '../support/corpus.ts';
import { exporterApps, prepareJava } from './exporter-apps.ts';

const run = promisify(execFile);
const oneSpan = { START: '0', SPANS: '1' };

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

/** Returns the documented environment variables, rewritten for the test node. */
function readDocumentedSettings(): Record<string, string> {
  const page = readFileSync(new URL('../../docs/integrations.md', import.meta.url), 'utf8');
  const [, block = ''] = /## OpenTelemetry's SDKs.*?```sh\n(.*?)```/s.exec(page) ?? [];
  const settings = [...block.matchAll(/(OTEL_\w+)=(\S+)/g)].map(([, name = '', value = '']): [string, string] => [
    name,
    value.replace('http://10.0.0.1:4318', node.url),
  ]);
  expect(settings.length).toBeGreaterThan(4);
  return Object.fromEntries(settings);
}

const fetchSpanNames = async (service: string): Promise<unknown> => {
  const response = await fetch(`${node.url}/jaeger/api/services/${service}/operations`);
  return ((await response.json()) as JsonMap)['data'];
};

test.for(exporterApps)('$language', async ({ language, prepare }, { skip }) => {
  const [program, ...args] = await prepare(skip);
  const env = { ...process.env, ...readDocumentedSettings(), ...oneSpan, OTEL_SERVICE_NAME: language };
  expect(await run(program, args, { env })).toEqual({ stdout: '', stderr: '' });
  expect(await fetchSpanNames(language)).toEqual(['s0']);
  if (language !== 'Python') return;

  const zipkin = {
    OTEL_SERVICE_NAME: 'zipkin-python',
    OTEL_TRACES_EXPORTER: 'zipkin_json',
    OTEL_EXPORTER_ZIPKIN_ENDPOINT: `${node.url}/zipkin/api/v2/spans`,
  };
  expect(await run(program, args, { env: { ...env, ...zipkin } })).toEqual({ stdout: '', stderr: '' });
  expect(await fetchSpanNames('zipkin-python')).toEqual(['s0']);
});

const braveApp = `
import brave.Tracing;
import zipkin2.reporter.BytesMessageSender;
import zipkin2.reporter.brave.AsyncZipkinSpanHandler;
import zipkin2.reporter.urlconnection.URLConnectionSender;

class App {
  public static void main(String[] words) {
    BytesMessageSender sender = URLConnectionSender.create(System.getenv("ZIPKIN_ENDPOINT"));
    var reporter = AsyncZipkinSpanHandler.create(sender);
    var tracing = Tracing.newBuilder().localServiceName("brave").addSpanHandler(reporter).build();
    tracing.tracer().newTrace().name("from brave").start().finish();
    tracing.close();
    reporter.flush();
    reporter.close();
  }
}
`;

test("Zipkin's Java reporter delivers a span", async ({ skip }) => {
  const reporter = (name: string): string => `io.zipkin.reporter2:${name}:3.5.1`;
  const artifacts = [
    'io.zipkin.brave:brave:6.3.0',
    reporter('zipkin-reporter-brave'),
    reporter('zipkin-sender-urlconnection'),
  ];
  const [program, ...args] = await prepareJava({ name: 'zipkin-brave', app: braveApp, artifacts }, skip);
  const env = { ...process.env, ZIPKIN_ENDPOINT: `${node.url}/zipkin/api/v2/spans` };
  expect(await run(program, args, { env })).toEqual({ stdout: '', stderr: '' });
  expect(await fetchSpanNames('brave')).toEqual(['from brave']);
});
