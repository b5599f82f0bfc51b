/**
 * Applications that use OpenTelemetry's official exporters, which are configured only by OTEL_* variables. Three more
 * environment variables set the workload. Each application creates $SPANS spans named s0, s1 and so on, one per second
 * from $START (Unix time in milliseconds). After $BURST seconds, it adds 4 MB of spans named `burst`. Finally, it shuts
 * down its SDK and exits.
 *
 * The number in an installation name such as `opentelemetry-go-3` is a cache revision, not an SDK version. Increment it
 * to rebuild an application whose behavior has changed.
 */
import { join } from 'node:path';
import { install, pythonCommand, type Skip } from './install.ts';

export interface ExporterApp {
  readonly language: string;
  /** Protocols that the exporter supports. */
  readonly protocols: readonly ('http/protobuf' | 'http/json' | 'grpc')[];
  /** Installs the app, and returns its command. Skips the test if a registry or a tool is unavailable. */
  readonly prepare: (skip: Skip) => Promise<Command>;
}

const javaScriptSource = `
import { OTLPTraceExporter as Grpc } from '@opentelemetry/exporter-trace-otlp-grpc';
import { OTLPTraceExporter as Json } from '@opentelemetry/exporter-trace-otlp-http';
import { OTLPTraceExporter as Protobuf } from '@opentelemetry/exporter-trace-otlp-proto';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
const { START, SPANS, BURST, OTEL_SERVICE_NAME, OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: protocol } = process.env;
const Exporter = protocol === 'grpc' ? Grpc : protocol === 'http/json' ? Json : Protobuf;
// Unlike the SDKs of the other languages, this package does not read the variable itself.
const scheduledDelayMillis = Number(process.env.OTEL_BSP_SCHEDULE_DELAY ?? 5000);
const provider = new TracerProvider({
  resource: resourceFromAttributes({ 'service.name': OTEL_SERVICE_NAME }),
  spanProcessors: [new BatchSpanProcessor({ exporter: new Exporter(), scheduledDelayMillis })],
});
const tracer = provider.getTracer('app');
for (let second = 0; second < Number(SPANS); second += 1) {
  await new Promise((resolve) => setTimeout(resolve, Math.max(0, Number(START) + second * 1000 - Date.now())));
  tracer.startSpan('s' + second).end();
  for (let n = 0; second === Number(BURST) && n < 40; n += 1) tracer.startSpan('burst', { attributes: { blob: 'x'.repeat(1e5) } }).end();
}
await provider.shutdown();
`;

const pythonSource = `
import os, time
from opentelemetry import trace
tracer = trace.get_tracer("app")
for second in range(int(os.environ["SPANS"])):
    time.sleep(max(0, int(os.environ["START"]) / 1000 + second - time.time()))
    tracer.start_span(f"s{second}").end()
    for _ in range(40 if str(second) == os.environ.get("BURST") else 0):
        tracer.start_span("burst", attributes={"blob": "x" * 100_000}).end()
`;

const goSource = `package main

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/trace"
)

func main() {
	ctx := context.Background()
	var exporter *otlptrace.Exporter
	var err error
	if os.Getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL") == "grpc" {
		exporter, err = otlptracegrpc.New(ctx)
	} else {
		exporter, err = otlptracehttp.New(ctx)
	}
	if err != nil {
		panic(err)
	}
	provider := trace.NewTracerProvider(trace.WithBatcher(exporter))
	tracer := provider.Tracer("app")
	span := func(name string, bytes int) {
		_, span := tracer.Start(ctx, name)
		span.SetAttributes(attribute.String("blob", strings.Repeat("x", bytes)))
		span.End()
	}
	start, _ := strconv.ParseInt(os.Getenv("START"), 10, 64)
	spans, _ := strconv.Atoi(os.Getenv("SPANS"))
	for second := 0; second < spans; second++ {
		time.Sleep(time.Until(time.UnixMilli(start).Add(time.Duration(second) * time.Second)))
		span("s"+strconv.Itoa(second), 0)
		for n := 0; strconv.Itoa(second) == os.Getenv("BURST") && n < 40; n++ {
			span("burst", 100_000)
		}
	}
	if err := provider.Shutdown(ctx); err != nil {
		panic(err)
	}
}
`;

const javaSource = `
import io.opentelemetry.sdk.autoconfigure.AutoConfiguredOpenTelemetrySdk;

class App {
  public static void main(String[] args) throws Exception {
    var tracer = AutoConfiguredOpenTelemetrySdk.initialize().getOpenTelemetrySdk().getTracer("app");
    for (int second = 0; second < Integer.parseInt(System.getenv("SPANS")); second++) {
      Thread.sleep(Math.max(0, Long.parseLong(System.getenv("START")) + second * 1000 - System.currentTimeMillis()));
      tracer.spanBuilder("s" + second).startSpan().end();
      for (int n = 0; String.valueOf(second).equals(System.getenv("BURST")) && n < 40; n++)
        tracer.spanBuilder("burst").setAttribute("blob", "x".repeat(100_000)).startSpan().end();
    }
    // Rely on the SDK's shutdown hook. Closing the SDK here too would log a message about a repeated shutdown.
  }
}
`;

const rustSource = `
use opentelemetry::{trace::{TraceContextExt, Tracer, TracerProvider}, KeyValue};
use std::{env, thread, time::{Duration, SystemTime, UNIX_EPOCH}};

fn main() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let is_grpc = env::var("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").as_deref() == Ok("grpc");
    let exporter = if is_grpc {
        let _runtime_guard = runtime.enter();
        opentelemetry_otlp::SpanExporter::builder().with_tonic().build().unwrap()
    } else {
        opentelemetry_otlp::SpanExporter::builder().with_http().build().unwrap()
    };
    let provider = opentelemetry_sdk::trace::SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    let tracer = provider.tracer("app");
    let start: u64 = env::var("START").unwrap().parse().unwrap();
    let spans: usize = env::var("SPANS").unwrap().parse().unwrap();
    for second in 0..spans {
        let due = UNIX_EPOCH + Duration::from_millis(start + 1000 * second as u64);
        thread::sleep(due.duration_since(SystemTime::now()).unwrap_or_default());
        tracer.in_span(format!("s{second}"), |_| {});
        if env::var("BURST").as_deref() == Ok(second.to_string().as_str()) {
            for _ in 0..40 {
                tracer.in_span("burst", |span| span.span().set_attribute(KeyValue::new("blob", "x".repeat(100_000))));
            }
        }
    }
    provider.shutdown().unwrap();
}
`;

export type Command = readonly [program: string, ...args: string[]];

export const javaRelease = '25';

const rustManifest = `[package]
name = "app"
edition = "2024"
rust-version = "1.100"

[[bin]]
name = "app"
path = "main.rs"
`;

/** Prepares a single-file Java program. `artifacts` are its Maven dependencies, as GROUP:NAME:VERSION. */
export async function prepareJava(
  {
    name,
    source,
    artifacts,
  }: { readonly name: string; readonly source: string; readonly artifacts: readonly string[] },
  skip: Skip,
): Promise<Command> {
  const dependencies = artifacts.map((coordinates) => {
    const [group, artifact, version] = coordinates.split(':');
    return `<dependency><groupId>${group}</groupId><artifactId>${artifact}</artifactId><version>${version}</version></dependency>`;
  });
  const project = `<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>app</groupId><artifactId>app</artifactId><version>1</version>
  <dependencies>${dependencies.join('')}</dependencies>
  <build><plugins><plugin>
    <artifactId>maven-enforcer-plugin</artifactId><version>3.8.0</version>
    <executions><execution><goals><goal>enforce</goal></goals></execution></executions>
    <configuration><rules>
      <requireJavaVersion><version>${javaRelease}</version></requireJavaVersion>
      <requireMavenVersion><version>3.10</version></requireMavenVersion>
    </rules></configuration>
  </plugin></plugins></build>
</project>`;
  const args = ['-q', 'validate', 'dependency:copy-dependencies', '-DoutputDirectory=jars'];
  const directory = await install(
    { name, command: 'mvn', args, files: { 'App.java': source, 'pom.xml': project } },
    skip,
  );
  return ['java', '--source', javaRelease, '-cp', join(directory, 'jars/*'), join(directory, 'App.java')];
}

export const exporterApps: readonly ExporterApp[] = [
  {
    language: 'JavaScript',
    protocols: ['http/protobuf', 'http/json', 'grpc'],
    prepare: async () => [process.execPath, '--input-type=module', '-e', javaScriptSource],
  },
  {
    language: 'Python',
    protocols: ['http/protobuf', 'grpc'],
    prepare: async (skip) => {
      const packages = 'opentelemetry-distro opentelemetry-exporter-otlp opentelemetry-exporter-zipkin-json';
      const args = ['-c', `${pythonCommand} -m venv . && bin/pip install -q ${packages}`];
      const directory = await install({ name: 'opentelemetry-python', command: 'sh', args }, skip);
      return [join(directory, 'bin/opentelemetry-instrument'), join(directory, 'bin/python'), '-c', pythonSource];
    },
  },
  {
    language: 'Go',
    protocols: ['http/protobuf', 'grpc'],
    prepare: async (skip) => {
      const args = ['-c', 'go mod init app && go mod tidy && go build -o app .'];
      const directory = await install(
        { name: 'opentelemetry-go-3', command: 'sh', args, files: { 'main.go': goSource } },
        skip,
      );
      return [join(directory, 'app')];
    },
  },
  {
    language: 'Java',
    protocols: ['http/protobuf', 'grpc'],
    prepare: async (skip) => {
      const names = ['opentelemetry-sdk-extension-autoconfigure', 'opentelemetry-exporter-otlp'];
      const artifacts = names.map((name) => `io.opentelemetry:${name}:1.69.1`);
      return prepareJava({ name: 'opentelemetry-java-6', source: javaSource, artifacts }, skip);
    },
  },
  {
    language: 'Rust',
    protocols: ['http/protobuf', 'grpc'],
    prepare: async (skip) => {
      const packages = 'opentelemetry opentelemetry_sdk tokio --features tokio/rt-multi-thread';
      const otlp = 'opentelemetry-otlp --features grpc-tonic,http-proto,reqwest-blocking-client';
      const args = ['-c', `cargo add -q ${packages} && cargo add -q ${otlp} && cargo build -q`];
      const files = { 'Cargo.toml': rustManifest, 'main.rs': rustSource };
      const directory = await install(
        { name: 'opentelemetry-rust-4', command: 'sh', args, files, timeoutMs: 900_000 },
        skip,
      );
      return [join(directory, 'target/debug/app')];
    },
  },
];
