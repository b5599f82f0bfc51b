/**
 * Checks the OpenAPI document that a node serves with two independent tools: Schemathesis sends requests generated from
 * it, and openapi-python-client generates a client from it.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { sendSpans } from '../../src/cli/dev/sample/sample-load.ts';
import { createSampleShop, type SampleSpans } from '../../src/cli/dev/sample/sample-traces.ts';
import { TestCluster } from '../support/cluster.ts';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { installPythonPackages, type Skip } from './install.ts';

const packages = ['schemathesis==4.32.5', 'openapi-python-client==0.29.1'];
const traceCount = 50;

const searchProgram = `
import sys
from quorate import Client
from quorate.api.traces import search_traces

page = search_traces.sync(client=Client(base_url=sys.argv[1]), q="service:frontend", limit=100)
print("\\n".join(trace.trace_id for trace in page.traces))
`;

// A busy machine can miss a request deadline, which the fuzzer would report as a server error.
vi.stubEnv('EXTEND_DEADLINES', '1');

let directory: string;
let cluster: TestCluster;
let url: string;
let traceIds: string[];

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-openapi-'));
  cluster = await TestCluster.start({
    nodes: 1,
    settings: { QUORATE_LOG_LEVEL: 'info', QUORATE_ARCHIVE: join(directory, 'archive') },
  });
  url = cluster.client('n1').url;
  const shop = createSampleShop(new SeededRandom(testSeed));
  const spans: SampleSpans = new Map();
  traceIds = Array.from({ length: traceCount }, (_, index) =>
    shop.encodeTrace(shop.createCheckoutTrace(), Date.now() - 1_000 * index, spans),
  );
  await sendSpans(url, spans);
});

afterAll(async () => {
  await cluster.stop();
  rmSync(directory, { recursive: true, force: true });
});

/** Runs one of the installed Python programs. Fails the test with the program's output unless it exits with 0. */
async function runPython(skip: Skip, program: string, args: readonly string[]): Promise<string> {
  const bin = join(await installPythonPackages('openapi-tools-1', packages, skip), 'bin');
  const options = {
    cwd: directory,
    env: { ...process.env, PATH: `${bin}:${process.env['PATH']}` },
    maxBuffer: 2 ** 28,
  };
  return new Promise((resolve, reject) => {
    execFile(join(bin, program), args, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${program} failed:\n${stdout}${stderr}`));
    });
  });
}

test('a generated Python client runs a search', async ({ skip }) => {
  await runPython(skip, 'openapi-python-client', [
    'generate',
    `--url=${url}/api/v1/openapi.json`,
    '--meta=none',
    '--output-path=quorate',
  ]);
  const output = await runPython(skip, 'python', ['-c', searchProgram, url]);
  expect(output.trim().split('\n').toSorted()).toEqual(traceIds.toSorted());
});

function createSchemathesisConfig(): string {
  return `
# Random values would only ever produce 400 and 404 here.
[[operations]]
include-path-regex = "traceId|service|key"
parameters = { "path.traceId" = "${traceIds[0]}", "path.service" = "frontend", "path.key" = "http.route" }

# For a log index that the node has not reached, these return 503 with the code not-ready, so that the caller retries.
[[operations]]
include-operation-id = ["getDigest", "downloadLog", "getTrace", "getTraceLogs"]
checks.not_a_server_error.expected-statuses = ["2xx", "4xx", "503"]
`;
}

// This runs last, because its requests also change the mode, stop the archive and delete traces.
test('Schemathesis finds no server error and no response that violates the schema', async ({ skip }) => {
  const checks = [
    'not_a_server_error',
    'status_code_conformance',
    'content_type_conformance',
    'response_headers_conformance',
    'response_schema_conformance',
  ];
  writeFileSync(join(directory, 'schemathesis.toml'), createSchemathesisConfig());
  const output = await runPython(skip, 'schemathesis', [
    'run',
    `${url}/api/v1/openapi.json`,
    `--checks=${checks.join(',')}`,
    '--phases=examples,coverage,fuzzing',
    `--max-examples=50`,
    `--seed=${testSeed}`,
    '--continue-on-failure',
    // These responses are open-ended streams. The unit tests validate their events against the schema.
    '--exclude-operation-id=tailTraces',
    '--exclude-operation-id=followEvents',
  ]);
  expect(output).toMatch(/\d+ generated, \d+ passed/);
});
