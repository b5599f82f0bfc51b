/** Applications that emit log records inside a span with OpenTelemetry's SDKs, configured only by OTEL_* variables. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Command, exporterApps, javaRelease } from './exporter-apps.ts';
import { install, type Skip } from './install.ts';

export interface LogApp {
  readonly language: string;
  readonly protocols: readonly ('http/protobuf' | 'http/json' | 'grpc')[];
  /** Returns a command that creates a span with one event named `order.paid`, whose body is `receipt 7`. */
  readonly prepare: (skip: Skip) => Promise<Command>;
}

const javaScriptSource = `
import { ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { OTLPLogExporter as Grpc } from '@opentelemetry/exporter-logs-otlp-grpc';
import { OTLPLogExporter as Json } from '@opentelemetry/exporter-logs-otlp-http';
import { OTLPLogExporter as Protobuf } from '@opentelemetry/exporter-logs-otlp-proto';
import { OTLPTraceExporter as GrpcSpans } from '@opentelemetry/exporter-trace-otlp-grpc';
import { OTLPTraceExporter as HttpSpans } from '@opentelemetry/exporter-trace-otlp-http';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { BatchLogRecordProcessor, LoggerProvider } from '@opentelemetry/sdk-logs';
import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
const { OTEL_SERVICE_NAME, OTEL_EXPORTER_OTLP_PROTOCOL: protocol } = process.env;
const resource = resourceFromAttributes({ 'service.name': OTEL_SERVICE_NAME });
const spanExporter = new (protocol === 'grpc' ? GrpcSpans : HttpSpans)();
const exporter = new (protocol === 'grpc' ? Grpc : protocol === 'http/json' ? Json : Protobuf)();
const tracing = new TracerProvider({ resource, spanProcessors: [new BatchSpanProcessor({ exporter: spanExporter })] });
const logging = new LoggerProvider({ resource, processors: [new BatchLogRecordProcessor({ exporter })] });
const span = tracing.getTracer('app').startSpan('pay');
logging.getLogger('app').emit({ eventName: 'order.paid', body: 'receipt 7', context: trace.setSpan(ROOT_CONTEXT, span) });
span.end();
await Promise.all([tracing.shutdown(), logging.shutdown()]);
`;

const pythonSource = `
from opentelemetry import logs, trace
with trace.get_tracer("app").start_as_current_span("pay"):
    logs.get_logger("app").emit(event_name="order.paid", body="receipt 7")
`;

export const logApps: readonly LogApp[] = [
  {
    language: 'JavaScript',
    protocols: ['http/protobuf', 'http/json', 'grpc'],
    prepare: async (skip) => {
      const exporters = ['logs-otlp-grpc', 'logs-otlp-http', 'logs-otlp-proto', 'trace-otlp-grpc', 'trace-otlp-http'];
      const packages = [
        ...exporters.map((name) => `exporter-${name}@0.303.0`),
        ...['api@1.10.0', 'resources@3.2.0', 'sdk-logs@3.2.0', 'sdk-trace@3.2.0'],
      ];
      const args = ['install', '--no-audit', '--ignore-scripts', ...packages.map((name) => `@opentelemetry/${name}`)];
      const files = { 'package.json': '{}' };
      const directory = await install({ name: 'opentelemetry-js-logs-0.303.0', command: 'npm', args, files }, skip);
      writeFileSync(join(directory, 'app.mjs'), javaScriptSource);
      return [process.execPath, join(directory, 'app.mjs')];
    },
  },
  {
    language: 'Python',
    protocols: ['http/protobuf', 'grpc'],
    prepare: async (skip) => {
      const app = exporterApps.find(({ language }) => language === 'Python');
      const [program, ...args] = (await app?.prepare(skip)) ?? skip('there is no Python application');
      return [program, ...args.slice(0, -1), pythonSource];
    },
  },
];

/** A JDK HTTP server whose handler throws, for the OpenTelemetry Java agent to instrument. */
const failingServerSource = `
import com.sun.net.httpserver.HttpServer;
import java.net.*;

public class App {
  public static void main(String[] args) throws Exception {
    var server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    server.createContext("/pay", exchange -> { throw new IllegalStateException("card declined"); });
    server.start();
    try (var socket = new Socket(InetAddress.getLoopbackAddress(), server.getAddress().getPort())) {
      socket.getOutputStream().write("GET /pay HTTP/1.1\\r\\nHost: app\\r\\n\\r\\n".getBytes());
      socket.getInputStream().readAllBytes();
    }
    server.stop(0);
  }
}
`;

/** Returns a command that serves one failing request under the Java agent. */
export async function prepareJavaAgent(skip: Skip): Promise<Command> {
  const name = 'opentelemetry-javaagent-2.34.0';
  const download = 'mvn -q dependency:copy -Dartifact=io.opentelemetry.javaagent:opentelemetry-javaagent:2.34.0';
  const args = ['-c', `${download} -DoutputDirectory=. && javac --release ${javaRelease} App.java`];
  const directory = await install({ name, command: 'sh', args, files: { 'App.java': failingServerSource } }, skip);
  return ['java', '-XX:TieredStopAtLevel=1', `-javaagent:${join(directory, name)}.jar`, '-cp', directory, 'App'];
}
