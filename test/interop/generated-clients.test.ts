/** The clients that OpenAPI Generator builds from a node's document compile, and read timestamps exactly. */
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { javaRelease } from './exporter-apps.ts';
import { install, installPythonPackages } from './install.ts';

const version = '7.27.0';
const generatorSpec = {
  name: `openapi-generator-${version}`,
  command: 'mvn',
  args: [
    '-q',
    '-B',
    'dependency:copy',
    `-Dartifact=org.openapitools:openapi-generator-cli:${version}`,
    '-DoutputDirectory=.',
    '-Dmdep.stripVersion',
  ],
};
const pythonPackages = ['urllib3', 'python-dateutil', 'pydantic'];

/** The generator logs these for any 3.1 document, any inline schema, and query parameters named like keywords. */
const unavoidableNotices =
  /3\.1 support is still in beta|Failed to get the schema name: null|(?:From|Index|range) \(reserved word\)/;

/** Each program prints the start of a trace, the start of a histogram, and its accuracy, which is a union type. */
const clients = [
  {
    generator: 'go',
    file: 'probe/main.go',
    command: 'go mod tidy && go run ./probe',
    program: `package main
import ("context"; "fmt"; "os"; quorate "github.com/GIT_USER_ID/GIT_REPO_ID")
func main() {
  config := quorate.NewConfiguration()
  config.Servers[0].URL = os.Getenv("URL")
  api := quorate.NewAPIClient(config).TracesAPI
  page, _, err := api.SearchTraces(context.Background()).Execute()
  if err != nil { panic(err) }
  histogram, _, err := api.GetSpanHistogram(context.Background()).From(os.Getenv("FROM")).To(os.Getenv("TO")).Execute()
  if err != nil { panic(err) }
  fmt.Println(page.Traces[0].StartNs, int64(histogram.FromMs), *histogram.Counted.ExactAccuracy)
}`,
  },
  {
    generator: 'python',
    file: 'probe.py',
    command: '"$VENV/bin/python" probe.py',
    program: `
from os import environ
from openapi_client import ApiClient, Configuration, TracesApi
api = TracesApi(ApiClient(Configuration(host=environ["URL"])))
histogram = api.get_span_histogram(var_from=environ["FROM"], to=environ["TO"])
print(api.search_traces().traces[0].start_ns, int(histogram.from_ms), histogram.counted.actual_instance.value)`,
  },
  {
    generator: 'java',
    file: 'Probe.java',
    command: `mvn -q -B dependency:copy-dependencies -DincludeScope=compile -DoutputDirectory=lib >&2 &&
      javac --release ${javaRelease} -cp 'lib/*' -d out Probe.java $(find src/main/java -name '*.java') && java -cp 'out:lib/*' Probe`,
    program: `class Probe {
  public static void main(String[] args) throws Exception {
    var client = new org.openapitools.client.ApiClient().setBasePath(System.getenv("URL")).setReadTimeout(0);
    var api = new org.openapitools.client.api.TracesApi(client);
    var trace = api.searchTraces().execute().getTraces().get(0);
    var histogram = api.getSpanHistogram().from(System.getenv("FROM")).to(System.getenv("TO")).execute();
    System.out.println(trace.getStartNs() + " " + histogram.getFromMs().longValue() + " " + histogram.getCounted().getActualInstance());
  }
}`,
  },
  {
    generator: 'typescript-fetch',
    file: 'probe.ts',
    command: 'tsc --strict --module nodenext --outDir out probe.ts && node out/probe.js',
    program: `import { Configuration, TracesApi } from './index';
declare const process: { env: Record<string, string> };
const api = new TracesApi(new Configuration({ basePath: process.env.URL }));
Promise.all([api.searchTraces(), api.getSpanHistogram({ from: process.env.FROM, to: process.env.TO })]).then(
  ([page, histogram]) => console.log(page.traces[0].startNs, String(histogram.fromMs), histogram.counted),
);`,
  },
];

const nowMs = Date.now();
const startNs = toNs(nowMs) + 123n;
const [from, to] = [new Date(nowMs - 60_000).toISOString(), new Date(nowMs + 60_000).toISOString()];
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start();
  await sendSpans(node.url, [{ trace: 'order', id: 'pay', startNs, endNs: startNs + 1_000n }]);
});
afterAll(() => node.stop());

test.for(clients)(
  'the $generator client compiles and preserves timestamps',
  async ({ generator, file, command, program }, { skip }) => {
    const jar = join(await install(generatorSpec, skip), 'openapi-generator-cli.jar');
    const venv = generator === 'python' ? await installPythonPackages('openapi-client-1', pythonPackages, skip) : '';
    const cwd = createTestDirectory('generated-client');
    const env = {
      ...process.env,
      URL: node.url,
      FROM: from,
      TO: to,
      JAR: jar,
      VENV: venv,
      JAVA_TOOL_OPTIONS: '-XX:TieredStopAtLevel=1',
    };
    const runScript = (script: string): Promise<string> =>
      new Promise((resolve, reject) => {
        execFile('sh', ['-c', script], { cwd, env, maxBuffer: 2 ** 28 }, (error, stdout, stderr) => {
          if (error === null) resolve(stdout);
          else reject(new Error(`${script} failed:\n${stdout}${stderr}`));
        });
      });

    const log = await runScript(
      `java -jar "$JAR" generate -g ${generator} -i "$URL/api/v1/openapi.json" ` +
        '-p disallowAdditionalPropertiesIfNotPresent=false,useSingleRequestParameter=true ' +
        '--global-property apiDocs=false,modelDocs=false,apiTests=false,modelTests=false 2>&1',
    );
    expect(log.split('\n').filter((line) => /\b(?:WARN|ERROR)\b/.test(line) && !unavoidableNotices.test(line))).toEqual(
      [],
    );

    mkdirSync(dirname(join(cwd, file)), { recursive: true });
    writeFileSync(join(cwd, file), program);
    const response = await fetch(`${node.url}/api/v1/traces/histogram?from=${from}&to=${to}`);
    const { fromMs } = (await response.json()) as { fromMs: number };
    expect(await runScript(command)).toBe(`${startNs} ${fromMs} all\n`);
  },
);
