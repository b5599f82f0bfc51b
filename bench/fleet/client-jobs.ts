/**
 * Everyday jobs through Quorate's other clients: the CLI, Jaeger's gRPC API, Zipkin's API and MCP. VictoriaTraces has
 * none of them, and answers the same question over HTTP.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { jaegerRequests, jaegerResponses } from '../../src/api/jaeger/grpc-messages.ts';
import { getInheritedEnvironment } from '../../src/cli/dev/local-process.ts';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { formatIsoTime } from '../../src/common/format.ts';
import { minuteMs } from '../../src/common/units.ts';
import { type JsonObject, readObject } from '../../src/otlp/read-object.ts';
import { decodeTrace } from '../../src/otlp/read-trace.ts';
import type { MessageSchema } from '../../src/otlp/schema.ts';
import { WireReader } from '../../src/otlp/wire.ts';
import { writeObject } from '../../src/otlp/write-object.ts';
import { GrpcClient } from '../../test/support/grpc-client.ts';
import { sumBy } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import { atLeast } from './bounds.ts';
import { defineEverydayJobs, exportedColumns, getSearchedWord, listedTags } from './everyday-jobs.ts';
import { getItem } from './fleet-random.ts';
import type { FleetTruth } from './fleet-truth.ts';
import type { Ask, Jobs, Question, Turn } from './job.ts';
import {
  fetchBody,
  fetchObject,
  parseCsv,
  type QueryParameters,
  readReport,
  type ReportRow,
  searchLimit,
  splitLines,
} from './requests.ts';
import { edgeService } from './topology.ts';

const execFileAsync = promisify(execFile);

const runCommand =
  (args: readonly string[], readAnswer: (stdout: string) => number): Ask =>
  async ({ program, url }) => {
    const options = { env: getInheritedEnvironment(), maxBuffer: Infinity };
    return readAnswer((await execFileAsync(program, [...args, '--url', url], options)).stdout);
  };

const toRangeFlags = ({ fromMs, toMs }: TimeRange): string[] => [
  '--from',
  formatIsoTime(fromMs),
  '--to',
  formatIsoTime(toMs),
];

const searchByCommand = (range: TimeRange, query: string): Ask =>
  runCommand(['trace', 'search', query, '--json', ...toRangeFlags(range)], (stdout) => splitLines(stdout).length);

const aggregateByCommand = (range: TimeRange, row: ReportRow, args: readonly string[]): Ask =>
  runCommand(['trace', 'aggregate', ...args, '--json', ...toRangeFlags(range)], (stdout) =>
    readReport(JSON.parse(stdout) as AggregateResponse, row),
  );

/** For clients whose range always ends now. */
const formatLookback = ({ fromMs }: TimeRange): string => `${Math.ceil((Date.now() - fromMs) / minuteMs) + 10}m`;

/** Each call has its own connection, as with a script. */
const callJaeger =
  (method: string, request: Uint8Array, readAnswer: (messages: readonly Buffer[]) => number): Ask =>
  async ({ grpc }) => {
    if (grpc === null) throw new Error('the store has no gRPC address');
    const client = new GrpcClient(grpc);
    const { code, messages } = await client
      .readStream(`/jaeger.api_v3.QueryService/${method}`, request)
      .finally(() => client.close());
    if (code !== 0) throw new Error(`gRPC status ${code}`);
    return readAnswer(messages);
  };

/** Counts the items in responses whose only field is a list. */
const countListItems =
  (schema: MessageSchema) =>
  (messages: readonly Buffer[]): number =>
    sumBy(messages, (message) => Object.values(readObject(schema, new WireReader(message))).flat().length);

const toTimestamp = (timeMs: number): JsonObject => ({
  seconds: String(Math.floor(timeMs / 1_000)),
  nanos: (timeMs % 1_000) * 1e6,
});

function searchByGrpc({ fromMs, toMs }: TimeRange, conditions: JsonObject): Ask {
  const times = { startTimeMin: toTimestamp(fromMs), startTimeMax: toTimestamp(toMs) };
  const request = writeObject(jaegerRequests.querySearch, {
    query: { ...conditions, ...times, searchDepth: searchLimit },
  });
  return callJaeger(
    'FindTraces',
    request,
    (messages) => new Set(messages.flatMap(decodeTrace).map(({ traceId }) => traceId)).size,
  );
}

/** The answer is the length of the list. */
const listInZipkin =
  (route: string, parameters: QueryParameters = {}): Ask =>
  async ({ url }) =>
    (await fetchObject<unknown[]>(`${url}/zipkin/api/v2/${route}`, parameters)).length;

const searchInZipkin = ({ fromMs, toMs }: TimeRange, parameters: QueryParameters): Ask =>
  listInZipkin('traces', { endTs: toMs, lookback: toMs - fromMs, limit: searchLimit, ...parameters });

interface ToolResponse {
  readonly result?: { readonly isError?: boolean; readonly content: readonly { readonly text: string }[] };
}

const callTool =
  (name: string, toolArguments: object, readAnswer: (text: string) => number): Ask =>
  async ({ url }) => {
    const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
    const call = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: toolArguments } };
    const body = String(await fetchBody(`${url}/mcp`, {}, { method: 'POST', headers, body: JSON.stringify(call) }));
    const { result } = JSON.parse(/^data: (.*)$/m.exec(body)?.[1] ?? body) as ToolResponse;
    if (result === undefined || result.isError === true) throw new Error(`${name} failed: ${body.trim()}`);
    return readAnswer(result.content.map(({ text }) => text).join('\n'));
  };

const countListLines = (text: string): number => text.match(/^ *- /gm)?.length ?? 0;

const searchByTool = (range: TimeRange, query: string): Ask =>
  callTool(
    'find_traces',
    { query: `${query} last:${formatLookback(range)}`, limit: searchLimit },
    (text) => new Set(text.match(/\b[\da-f]{32}\b/g)).size,
  );

const aggregateByTool = ({ fromMs, toMs }: TimeRange, row: ReportRow, toolArguments: object): Ask =>
  callTool(
    'aggregate_spans',
    { ...toolArguments, from: formatIsoTime(fromMs), to: formatIsoTime(toMs), format: 'json' },
    (text) => readReport(JSON.parse(splitLines(text)[0] ?? '') as AggregateResponse, row),
  );

export function defineClientJobs(truth: FleetTruth): Jobs {
  const everyday = defineEverydayJobs(truth);
  /** Keeps the true answer and the request to VictoriaTraces of an everyday job, unless `overrides` replace them. */
  const derive =
    (label: keyof typeof everyday, createAsk: (turn: Turn) => Ask, overrides: Partial<Question> = {}) =>
    (turn: Turn): Question => ({ ...everyday[label](turn), quorate: createAsk(turn), ...overrides });
  /** For a tool that abbreviates its list. */
  const anyLines = { expected: atLeast(1) };
  return {
    'CLI: open a trace': derive(
      'Jaeger: open a trace',
      ({ sample }) =>
        runCommand(['trace', 'get', sample.traceId, '--json'], (stdout) => stdout.match(/"spanId"/g)?.length ?? 0),
      // Starting the command 75 times would take a minute.
      { isBrief: false },
    ),
    'CLI: errors of a service': derive('Jaeger: errors of a service', ({ range, busyService }) =>
      searchByCommand(range, `service:${busyService} error`),
    ),
    'CLI: a word anywhere': derive('Search: a word anywhere', ({ range }) =>
      searchByCommand(range, `text:${getSearchedWord(truth)}`),
    ),
    'CLI: top user': derive('Report: top user', ({ range }) =>
      aggregateByCommand(range, 'topGroup', [`service:${edgeService} kind:server`, '--by', 'user.id']),
    ),
    'CLI: export a service': derive('Export: a service, four columns', ({ range, typicalService }) =>
      runCommand(
        ['trace', 'export', `service:${typicalService}`, '--columns', exportedColumns.join(), ...toRangeFlags(range)],
        (stdout) => parseCsv(stdout).length,
      ),
    ),
    'CLI: services': derive('Page: services', ({ range }) =>
      runCommand(
        ['services', '--last', formatLookback(range), '--json'],
        (stdout) => (JSON.parse(stdout) as { services: unknown[] }).services.length,
      ),
    ),
    'gRPC: open a trace': derive('Jaeger: open a trace', ({ sample }) =>
      callJaeger(
        'GetTrace',
        writeObject(jaegerRequests.queryTrace, { traceId: sample.traceId }),
        (messages) => messages.flatMap(decodeTrace).length,
      ),
    ),
    'gRPC: list services': derive('Jaeger: list services', () =>
      callJaeger('GetServices', new Uint8Array(), countListItems(jaegerResponses.services)),
    ),
    'gRPC: list operations': derive('Jaeger: list operations', ({ busyService }) =>
      callJaeger(
        'GetOperations',
        writeObject(jaegerRequests.operations, { service: busyService }),
        countListItems(jaegerResponses.operations),
      ),
    ),
    'gRPC: errors of a service': derive('Jaeger: errors of a service', ({ range, busyService }) =>
      searchByGrpc(range, { serviceName: busyService, attributes: [{ key: 'error', value: 'true' }] }),
    ),
    'gRPC: traces of a user': derive('Jaeger: traces of a user', ({ range, sample }) =>
      searchByGrpc(range, { serviceName: edgeService, attributes: [{ key: 'user.id', value: sample.user }] }),
    ),
    'Zipkin: open a trace': derive('Jaeger: open a trace', ({ sample }) => listInZipkin(`trace/${sample.traceId}`)),
    'Zipkin: list services': derive('Jaeger: list services', () => listInZipkin('services')),
    'Zipkin: list span names': derive('Jaeger: list operations', ({ busyService }) =>
      listInZipkin('spans', { serviceName: busyService }),
    ),
    'Zipkin: newest of a service': derive('Jaeger: newest of a service', ({ range, busyService }) =>
      searchInZipkin(range, { serviceName: busyService }),
    ),
    'Zipkin: errors of a service': derive('Jaeger: errors of a service', ({ range, busyService }) =>
      searchInZipkin(range, { serviceName: busyService, annotationQuery: 'error' }),
    ),
    'Zipkin: slow spans of a service': derive('Jaeger: slow spans of a service', ({ range, busyService }) =>
      searchInZipkin(range, { serviceName: busyService, minDuration: 1e6 }),
    ),
    'Zipkin: one request ID': derive('Jaeger: one request ID', ({ range, sample }) =>
      searchInZipkin(range, { serviceName: edgeService, annotationQuery: `request.id=${sample.request}` }),
    ),
    'MCP: open a trace': derive(
      'Jaeger: open a trace',
      ({ sample }) => callTool('read_trace', { traceId: sample.traceId }, countListLines),
      anyLines,
    ),
    'MCP: services': derive(
      'Page: services',
      ({ range }) => callTool('list_services', { last: formatLookback(range) }, countListLines),
      anyLines,
    ),
    'MCP: values of an attribute': derive(
      'Grafana: values of a tag',
      ({ range, run }) =>
        callTool(
          'list_attributes',
          { key: getItem(listedTags, run).replace(/^\w+\./, ''), last: formatLookback(range) },
          countListLines,
        ),
      anyLines,
    ),
    'MCP: errors of a service': derive('Jaeger: errors of a service', ({ range, busyService }) =>
      searchByTool(range, `service:${busyService} error`),
    ),
    'MCP: any request ID': derive('Search: any request ID', ({ range, sample }) =>
      searchByTool(range, `request.id=${sample.request}`),
    ),
    'MCP: errors by route': derive(
      'Report: errors by route',
      ({ range }) =>
        callTool('group_spans', { query: `error last:${formatLookback(range)}`, by: 'http.route' }, countListLines),
      anyLines,
    ),
    // A tool call has no timeout, so a slow count becomes an estimate with a standard error of 1%.
    'MCP: sessions': derive(
      'Report: sessions',
      ({ range }) => aggregateByTool(range, 'total', { query: '', measures: ['distinct(session.id)'] }),
      { expected: { min: 0.97 * truth.sessions, max: 1.03 * truth.sessions } },
    ),
  };
}
