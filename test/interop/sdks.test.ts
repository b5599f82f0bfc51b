/**
 * OpenTelemetry SDKs and Zipkin reporters, configured as in docs/integrations.md, deliver their spans and log
 * records without reporting errors.
 */
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import type { JsonMap } from '../support/corpus.ts';
import { exporterApps, prepareJava } from './exporter-apps.ts';
import { install } from './install.ts';
import { logApps, prepareJavaAgent } from './log-apps.ts';

const run = promisify(execFile);
const page = readFileSync(new URL('../../docs/integrations.md', import.meta.url), 'utf8');
const oneSpan = { START: '0', SPANS: '1' };

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

/** Returns the documented environment variables, rewritten for the test node. */
function readDocumentedSettings(): Record<string, string> {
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

/** Returns the files that the page's section on `language` tells the reader to save, and its shell commands. */
function readDocumentedExample(language: string): { files: Record<string, string>; commands: string[] } {
  const section = page.split(/^#{2,3} /m).find((text) => text.startsWith(`${language}\n`)) ?? '';
  const files = Array.from(
    section.matchAll(/^Save .*? as `(.+?)`.*?^```\w+\n(.*?)^```$/gms),
    ([, name = '', text = '']): [string, string] => [name, text],
  );
  const [, script = ''] = /^```sh\n(.*?)\n```$/ms.exec(section) ?? [];
  expect(files).not.toEqual([]);
  return { files: Object.fromEntries(files), commands: script.split('\n') };
}

test.for(['Python', 'JavaScript', 'Go', 'Java'])(
  'the documented example for %s stores its span',
  async (language, { skip }) => {
    const { files, commands } = readDocumentedExample(language);
    const installScript = commands.slice(0, -1).join('\n');
    const runCommand = commands.at(-1) ?? '';
    const service = `example-${language}`;
    // The hash invalidates the cached installation when the example changes.
    const name = `${service}-${hash('sha256', JSON.stringify([files, installScript])).slice(0, 8)}`;
    const cwd = await install({ name, command: 'sh', args: ['-ec', installScript], files, timeoutMs: 900_000 }, skip);
    const env = { ...process.env, ...readDocumentedSettings(), OTEL_SERVICE_NAME: service };
    expect(await run('sh', ['-c', runCommand], { cwd, env })).toEqual({ stdout: '', stderr: '' });
    expect(await fetchSpanNames(service)).toEqual(['checkout']);
  },
);

/** Cloud resource detectors would contact metadata servers. */
const withoutCloudDetectors = {
  OTEL_EXPERIMENTAL_RESOURCE_DETECTORS: 'otel',
  OTEL_RESOURCE_PROVIDERS_AWS_ENABLED: 'false',
  OTEL_RESOURCE_PROVIDERS_AZURE_ENABLED: 'false',
  OTEL_RESOURCE_PROVIDERS_GCP_ENABLED: 'false',
};

interface JaegerTraces {
  readonly data: readonly {
    readonly traceID: string;
    readonly spans: readonly { readonly logs: readonly { readonly fields: { key: string; value: unknown }[] }[] }[];
  }[];
}

/** Returns the fields of each event of the service's only span, and whether its trace has log records. */
async function fetchEvents(service: string): Promise<{ events: Record<string, unknown>[]; hasRecords: boolean }> {
  const { data } = (await (await fetch(`${node.url}/jaeger/api/traces?service=${service}`)).json()) as JaegerTraces;
  const spans = data.flatMap((trace) => trace.spans);
  expect(spans).toHaveLength(1);
  const logs = await (await fetch(`${node.url}/api/v1/traces/${data[0]?.traceID}/logs`)).text();
  return {
    events: (spans[0]?.logs ?? []).map(({ fields }) =>
      Object.fromEntries(fields.map(({ key, value }) => [key, value])),
    ),
    hasRecords: logs.includes('logRecords'),
  };
}

test.for(logApps)(
  'log records from $language appear on their span',
  async ({ language, protocols, prepare }, { skip }) => {
    const [program, ...args] = await prepare(skip);
    for (const protocol of protocols) {
      const service = `${language}-logs-${protocol.replace('/', '-')}`;
      const env = {
        ...process.env,
        ...readDocumentedSettings(),
        ...withoutCloudDetectors,
        ...(protocol === 'grpc' && { OTEL_EXPORTER_OTLP_ENDPOINT: `http://${node.grpcAddress}` }),
        OTEL_EXPORTER_OTLP_PROTOCOL: protocol,
        OTEL_SERVICE_NAME: service,
      };
      expect(await run(program, args, { env })).toEqual({ stdout: '', stderr: '' });
      expect(await fetchEvents(service)).toMatchObject({
        events: [{ event: 'order.paid', 'log.body': 'receipt 7' }],
        hasRecords: true,
      });
    }
  },
);

test('the Java agent yields the same exception as log records, as span events, or as both', async ({ skip }) => {
  const [program, ...args] = await prepareJavaAgent(skip);
  const exceptions: object[] = [];
  for (const [index, signal] of ['', 'logs', 'logs/dup'].entries()) {
    const env = {
      ...process.env,
      ...readDocumentedSettings(),
      ...withoutCloudDetectors,
      OTEL_SERVICE_NAME: `java-agent-${index}`,
      OTEL_SEMCONV_EXCEPTION_SIGNAL_PREVIEW: signal,
    };
    expect((await run(program, args, { env })).stderr).not.toMatch(/WARN|ERROR/);
    const { events, hasRecords } = await fetchEvents(env.OTEL_SERVICE_NAME);
    expect([events.length, hasRecords]).toEqual([1, signal !== '']);
    exceptions.push(
      Object.fromEntries(Object.entries(events[0] ?? {}).filter(([key]) => key.startsWith('exception.'))),
    );
  }
  const [fromSpanEvent] = exceptions;
  expect(fromSpanEvent).toEqual({
    'exception.type': 'java.lang.IllegalStateException',
    'exception.message': 'card declined',
    'exception.stacktrace': expect.stringContaining('App.java'),
  });
  expect(exceptions).toEqual([fromSpanEvent, fromSpanEvent, fromSpanEvent]);
});

const braveApp = `
import brave.Tracing;
import zipkin2.reporter.BytesMessageSender;
import zipkin2.reporter.brave.AsyncZipkinSpanHandler;
import zipkin2.reporter.urlconnection.URLConnectionSender;

class App {
  public static void main(String[] args) {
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
  const reporter = (name: string): string => `io.zipkin.reporter2:${name}:3.5.3`;
  const artifacts = [
    'io.zipkin.brave:brave:6.3.1',
    reporter('zipkin-reporter-brave'),
    reporter('zipkin-sender-urlconnection'),
  ];
  const [program, ...args] = await prepareJava({ name: 'zipkin-brave-6.3.1', source: braveApp, artifacts }, skip);
  const env = { ...process.env, ZIPKIN_ENDPOINT: `${node.url}/zipkin/api/v2/spans` };
  expect(await run(program, args, { env })).toEqual({ stdout: '', stderr: '' });
  expect(await fetchSpanNames('brave')).toEqual(['from brave']);
});
