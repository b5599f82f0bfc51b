/**
 * Fixtures for tests that hide spans from a restricted reader: sample requests for every route that returns span data,
 * visible spans of the `shop` service, and hidden spans that contain a marker in every string. A mixed trace has both
 * visible and hidden spans. service-restrictions.test.ts and tenant-isolation.test.ts fail if a route is missing here.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import type { FastifyInstance } from 'fastify';
import { expect } from 'vitest';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { encodeAttribute, spanKindCodes } from '../../support/shop-model.ts';
import type { TestNode } from '../test-node.ts';

/** Appears in every string of the hidden spans, so that a leak can be detected in any response. */
export const leakMarker = 'xyzzy';
export const hiddenService = `vault-${leakMarker}`;
export const tracesPerGroup = 6;
export const nowMs = Date.now();

const listTraceNumbers = (first: number): number[] =>
  Array.from({ length: tracesPerGroup }, (_, index) => first + index);
export const visibleTraces = listTraceNumbers(1);
export const mixedTraces = listTraceNumbers(11);
export const hiddenTraces = listTraceNumbers(21);
/** The mixed trace that tests store in enough blocks to need several pages. */
export const multiPageTraceNumber = 11;

const makeId = (id: number, length = 8): Buffer => Buffer.alloc(length, id);
export const toHexTraceId = (trace: number): string => makeId(trace, 16).toString('hex');

export interface SpanSpec {
  readonly trace: number;
  readonly id: number;
  readonly parent?: number;
  readonly name: string;
  readonly kind?: number;
  readonly startedMsAgo: number;
  readonly durationMs: number;
  readonly extraFields?: readonly EncodedProtobuf[];
}

export function encodeSpans(service: string, spans: readonly SpanSpec[]): Buffer {
  const msToNs = (ms: number): bigint => BigInt(Math.round(ms)) * 1_000_000n;
  const encoded = spans.map(
    ({ trace, id, parent, name, kind = spanKindCodes.server, startedMsAgo, durationMs, extraFields = [] }) =>
      messageField(2, [
        bytesField(1, makeId(trace, 16)),
        bytesField(2, makeId(id)),
        ...(parent === undefined ? [] : [bytesField(4, makeId(parent))]),
        bytesField(5, name),
        varintField(6, kind),
        fixed64Field(7, msToNs(nowMs - startedMsAgo)),
        fixed64Field(8, msToNs(nowMs - startedMsAgo + durationMs)),
        ...extraFields,
      ]),
  );
  const scope = messageField(1, [bytesField(1, `scope of ${service}`)]);
  const resource = messageField(1, [
    encodeAttribute(1, 'service.name', service),
    encodeAttribute(1, `host.${service}`, service),
  ]);
  return messageField(1, [resource, messageField(2, [scope, ...encoded])]);
}

export const encodeErrorStatus = (message: string): EncodedProtobuf =>
  messageField(15, [bytesField(2, message), varintField(3, 2)]);

/** All model calls belong to the same conversation. */
const encodeModelCall = (model: string, tokens: number): EncodedProtobuf[] => [
  encodeAttribute(9, 'gen_ai.operation.name', 'chat'),
  encodeAttribute(9, 'gen_ai.request.model', model),
  encodeAttribute(9, 'gen_ai.conversation.id', 'c1'),
  encodeAttribute(9, 'gen_ai.usage.input_tokens', tokens),
];

export const encodeVisibleSpans = (trace: number): Buffer =>
  encodeSpans('shop', [
    {
      trace,
      id: 1,
      // In mixed traces, the parent is a hidden span.
      ...(mixedTraces.includes(trace) ? { parent: 9 } : {}),
      name: 'GET /cart',
      startedMsAgo: 60_000 * trace,
      durationMs: trace,
      extraFields: [
        encodeAttribute(9, 'user', `ada${trace % 2}`),
        ...encodeModelCall('opal-4', 7),
        ...(trace % 3 === 0 ? [encodeErrorStatus('no cart')] : []),
      ],
    },
    { trace, id: 2, parent: 1, name: 'read', kind: spanKindCodes.client, startedMsAgo: 60_000 * trace, durationMs: 1 },
  ]);

/**
 * Encodes two hidden spans: the parent of one visible span, and the child of another. Both last longer than the
 * visible spans, and the parent starts earlier and fails, so a leak would change every statistic.
 */
export const encodeHiddenSpans = (trace: number, service = hiddenService): Buffer =>
  encodeSpans(service, [
    {
      trace,
      id: 9,
      name: `POST /${leakMarker}`,
      startedMsAgo: 61_000 * trace,
      durationMs: 70_000,
      extraFields: [encodeErrorStatus(leakMarker)],
    },
    {
      trace,
      id: 8,
      parent: 2,
      name: `open ${leakMarker}`,
      kind: spanKindCodes.client,
      startedMsAgo: 50_000 * trace,
      durationMs: 5_000,
      extraFields: [
        encodeAttribute(9, 'db.system', leakMarker),
        encodeAttribute(9, `key.${leakMarker}`, leakMarker),
        encodeAttribute(9, 'user', leakMarker),
        encodeAttribute(9, 'peer.service', leakMarker),
        ...encodeModelCall(leakMarker, 900),
        messageField(11, [bytesField(2, leakMarker), encodeAttribute(3, 'exception.message', leakMarker)]),
      ],
    },
  ]);

/** These spans are sent under a service name that is too long for rollups. */
export const longServiceNameSpans: readonly SpanSpec[] = [
  { trace: 21, id: 7, name: `PUT /${leakMarker}`, startedMsAgo: 61_000, durationMs: 70_000 },
];

export interface TextResponse {
  readonly status: number;
  readonly body: string;
  readonly headers: Readonly<Record<string, string>>;
}

export async function fetchText(
  node: TestNode,
  path: string,
  token: string,
  accept = 'application/json',
): Promise<TextResponse> {
  const response = await fetch(node.url + path, { headers: { accept, authorization: `Bearer ${token}` } });
  const { date: _, ...headers } = Object.fromEntries(response.headers);
  return { status: response.status, headers, body: await response.text() };
}

/** Removes the ingest times and log positions, which differ between the two nodes that are compared. */
export const normalizeResponse = ({ status, body, headers }: TextResponse): object => ({
  status,
  body: body
    .replaceAll(/"(firstMs|lastMs)":\d+/g, '"$1":0')
    .replaceAll(/"(next|id|source|time)":"[^"]+"/g, '"$1":"present"')
    .replaceAll(/"index":\d+/g, '"index":0'),
  link: headers['link']?.replace(/after=[\da-f-]+/, 'after='),
  partial: headers['quorate-gaps'],
});

const stepParam = '&step=86400000';
export const timeRangeParams = `from=${BigInt(nowMs - 3_600_000)}000000&to=${BigInt(nowMs + 3_600_000)}000000${stepParam}`;
const [fromIso, toIso] = [nowMs - 3_600_000, nowMs + 3_600_000].map((ms) => new Date(ms).toISOString());
const jaegerRangeParams = `query.startTimeMin=${fromIso}&query.startTimeMax=${toIso}`;
const tempoRangeParams = `start=${Math.floor(nowMs / 1_000) - 3_600}&end=${Math.floor(nowMs / 1_000) + 60}`;
const toQueryString = (query: string): string => `q=${encodeURIComponent(query)}&${timeRangeParams}`;
const queries = [
  '',
  'error',
  'root',
  '>1s',
  'trace>10s',
  '{service:shop} trace>10s',
  `{service:${hiddenService}}`,
  `{service:shop} {service:${hiddenService}}`,
  `{service:shop} !{service:${hiddenService}}`,
  `!{service:${hiddenService}}`,
  `parent_service:${hiddenService} or -root -parent_service:*`,
  `{service:shop -service:${hiddenService}} or {error >1s}`,
  `key.${leakMarker}=${leakMarker}`,
  `operation:"POST /${leakMarker}"`,
  `-user=${leakMarker}`,
  'user=ada1',
  `text:${leakMarker}`,
].map(toQueryString);

/** Sample requests for every route that requires the `read` role. New routes must be added here. */
export const requestsByRoute: Readonly<Record<string, readonly string[]>> = {
  'GET /api/v1/traces': queries.flatMap((query) => [
    query,
    `${query}&limit=1`,
    `${query}&over=1000000000`,
    `${query}&order=longest`,
    `${query}&order=oldest&columns=user,service&matching=100&turns=true`,
  ]),
  'GET /api/v1/traces/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /api/v1/events': ['', '&errors=true', '&service=shop', `&service=${hiddenService}`].map(
    (filter) => `after=0${filter}`,
  ),
  'GET /api/v1/traces/histogram': queries,
  'GET /api/v1/groups': ['service', 'operation', 'version', 'to', 'status', 'user'].flatMap((groupBy) =>
    queries.map((query) => `by=${groupBy}&${query}`),
  ),
  'GET /api/v1/aggregate': queries.map(
    (query) => `by=service&by=user&measure=traces&measure=max&measure=distinct(operation)&heatmap=duration&${query}`,
  ),
  'GET /api/v1/export/spans': queries
    .map((query) => query.replace(stepParam, ''))
    .flatMap((query) => [`column=span_id&column=user&${query}`, `format=otlp&${query}`]),
  'GET /api/v1/export/groups': queries.map((query) => `by=service&by=user&measure=traces&measure=max&${query}`),
  'GET /api/v1/query-warnings': queries,
  'GET /api/v1/traces/differences': [
    toQueryString('error'),
    toQueryString('user=ada1'),
    `${toQueryString('')}&over=2000000`,
    toQueryString('trace>10s'),
    `${toQueryString('service:shop')}&against=${encodeURIComponent(`service:${hiddenService}`)}`,
    `${toQueryString('')}&slow=true`,
    `${toQueryString('')}&failed=true`,
  ],
  'GET /api/v1/usual': queries,
  'GET /api/v1/turns': [...queries, `after=1&${timeRangeParams}`],
  'GET /api/v1/usage': ['model', 'conversation', 'trace'].flatMap((groupBy) =>
    ['', 'error', '>1s', `model:${leakMarker}`, `-text:${leakMarker}`].map(
      (text) => `by=${groupBy}&${toQueryString(text)}`,
    ),
  ),
  'GET /api/v1/conditions': ['', leakMarker, 'vault', 'ada', 's', 'POST'].map(
    (text) => `text=${text}&${timeRangeParams}`,
  ),
  'GET /api/v1/services': [timeRangeParams, `by=address&${timeRangeParams}`],
  'GET /api/v1/services/red': ['shop', hiddenService, ''].map((name) => `service=${name}&${timeRangeParams}`),
  'GET /api/v1/services/:service/red': ['shop', hiddenService].flatMap((name) => [
    `${name}?by=service&${timeRangeParams}`,
    `${name}?${timeRangeParams}`,
  ]),
  'GET /api/v1/services/:service/operations': ['shop', hiddenService].map((name) => `${name}?${timeRangeParams}`),
  'GET /api/v1/attributes': [
    timeRangeParams,
    `service=shop&${timeRangeParams}`,
    `service=${hiddenService}&${timeRangeParams}`,
  ],
  'GET /api/v1/attributes/values': ['user', 'service.name', ''].map((key) => `key=${key}&${timeRangeParams}`),
  'GET /api/v1/attributes/:key/values': ['user', `key.${leakMarker}`, 'service.name', 'db.system'].flatMap((key) => [
    `${key}?${timeRangeParams}`,
    `${key}?service=${hiddenService}&${timeRangeParams}`,
  ]),
  'GET /api/v1/map': [
    timeRangeParams,
    `at=shop&${timeRangeParams}`,
    `at=${hiddenService}&${timeRangeParams}`,
    `rows=true&${timeRangeParams}`,
  ],
  'GET /tempo/api/traces/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /tempo/api/v2/traces/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /tempo/api/search': [
    '{}',
    '{ status = error }',
    '{ traceDuration > 10s }',
    `{ resource.service.name = "${hiddenService}" }`,
    `{ resource.service.name != "${hiddenService}" }`,
    `{ name = "POST /${leakMarker}" } > { name = "GET /cart" }`,
    `{ name = "POST /${leakMarker}" } !> { name = "GET /cart" }`,
    '{ nestedSetParent < 0 } | select(span.user, rootName, nestedSetRight)',
    '{} | by(resource.service.name) | count() > 1',
    '{ event.exception.message != nil }',
  ].map((text) => `q=${encodeURIComponent(text)}&limit=100&spss=100`),
  ...Object.fromEntries(
    ['GET /tempo/api/metrics/query_range', 'GET /tempo/api/metrics/query'].map((route) => [
      route,
      [
        '{} | rate()',
        '{ nestedSetParent < 0 } | count_over_time() by (resource.service.name)',
        '{} | max_over_time(duration) by (span.user)',
        `{ name = "POST /${leakMarker}" } > {} | rate()`,
        '{} | compare({ status = error })',
      ].flatMap((text) => {
        const request = `q=${encodeURIComponent(text)}&${tempoRangeParams}&step=600&exemplars=2`;
        // With `counts`, the node returns the raw counts that a gateway merges.
        return text.includes('compare') ? request : [request, `${request}&counts=0`];
      }),
    ]),
  ),
  'GET /tempo/api/search/tags': ['', 'scope=span'],
  'GET /tempo/api/v2/search/tags': ['', 'scope=event', `q=${encodeURIComponent('{ status = error }')}`],
  'GET /tempo/api/search/tag/:tag/values': ['service.name', 'name', 'user', 'db.system'],
  'GET /tempo/api/v2/search/tag/:tag/values': [
    ...['resource.service.name', 'name', 'rootName', 'rootServiceName', 'statusMessage', 'nestedSetRight'],
    ...['span.user', 'span.db.system', '.service.name', 'event:name', 'event.exception.message'],
    `name?q=${encodeURIComponent(`{ resource.service.name = "${hiddenService}" }`)}`,
  ],
  'GET /jaeger/api/services': [''],
  'GET /jaeger/api/services/*': ['shop/operations', `${hiddenService}/operations`],
  'GET /jaeger/api/operations': ['service=shop', `service=${hiddenService}`],
  'GET /jaeger/api/dependencies': [''],
  ...Object.fromEntries(
    ['calls', 'errors', 'latencies'].map((metric) => [
      `GET /jaeger/api/metrics/${metric}`,
      ['shop', hiddenService].map(
        (name) => `service=${name}&groupByOperation=true&spanKind=server&quantile=0.5&endTs=${nowMs}`,
      ),
    ]),
  ),
  'GET /jaeger/api/traces': [
    'service=shop',
    'service=shop&tags={"error":"true"}',
    `service=${hiddenService}`,
    `service=shop&tags={"key.${leakMarker}":"${leakMarker}"}`,
    `traceID=${toHexTraceId(visibleTraces[0] ?? 0)}&traceID=${toHexTraceId(mixedTraces[0] ?? 0)}&traceID=${toHexTraceId(hiddenTraces[0] ?? 0)}`,
  ],
  'GET /jaeger/api/traces/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /jaeger/api/v3/services': [''],
  'GET /jaeger/api/v3/operations': ['service=shop', `service=${hiddenService}`],
  'GET /jaeger/api/v3/trace-summaries': ['', '&query.serviceName=shop', `&query.serviceName=${hiddenService}`].map(
    (filter) => `${jaegerRangeParams}${filter}`,
  ),
  'GET /jaeger/api/v3/traces': [jaegerRangeParams],
  'GET /jaeger/api/v3/traces/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /zipkin/api/v2/services': [''],
  'GET /zipkin/api/v2/spans': ['serviceName=shop', `serviceName=${hiddenService}`],
  'GET /zipkin/api/v2/remoteServices': ['serviceName=shop', `serviceName=${hiddenService}`],
  'GET /zipkin/api/v2/autocompleteKeys': [''],
  'GET /zipkin/api/v2/autocompleteValues': ['key=user', `key=key.${leakMarker}`, 'key=service.name'],
  'GET /zipkin/api/v2/dependencies': [`endTs=${nowMs + 60_000}`],
  'GET /zipkin/api/v2/trace/:traceId': [...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId),
  'GET /zipkin/api/v2/traceMany': [
    `traceIds=${[...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId).join()}`,
  ],
  'GET /zipkin/api/v2/traces': [
    '',
    'annotationQuery=error',
    'serviceName=shop&annotationQuery=user',
    `serviceName=${hiddenService}`,
    `annotationQuery=key.${leakMarker}`,
  ],
};

/** `request` is a query string. If the route has a path parameter, `request` is "PARAMETER" or "PARAMETER?QUERY". */
export const buildPath = (route: string, request: string): string => {
  const [, path = ''] = route.split(' ');
  const [parameter = '', ...query] = request.split('?');
  return /[:*]/.test(path) ? `${path.replace(/:\w+|\*/, parameter)}?${query.join('?')}` : `${path}?${request}`;
};

const [visibleTrace = 0, mixedTrace = 0, hiddenTrace = 0] = [visibleTraces[0], mixedTraces[0], hiddenTraces[0]];
/** Sample arguments for every MCP tool. */
export const argumentsByTool: Readonly<Record<string, readonly object[]>> = {
  list_services: [{}, { service: 'shop' }, { service: hiddenService }],
  list_calls: [{}, { service: 'shop' }, { service: hiddenService }],
  group_spans: ['service', 'operation', 'user', `key.${leakMarker}`].map((groupBy) => ({ query: '', by: groupBy })),
  aggregate_spans: [
    { query: '', by: ['service', 'user'], measures: ['count', 'traces', 'sum'], from: fromIso, to: toIso },
  ],
  list_attributes: [{}, { key: 'user' }, { key: `key.${leakMarker}` }, { service: hiddenService }],
  find_traces: ['error', '>1s', `service:${hiddenService}`].map((query) => ({ query, limit: 50 })),
  explain_traces: [{ query: 'error' }, { query: 'user=ada1' }],
  read_trace: [visibleTrace, mixedTrace, hiddenTrace].map((trace) => ({ traceId: toHexTraceId(trace) })),
  read_conversation: [
    ...[visibleTrace, mixedTrace].map((trace) => ({ traceId: toHexTraceId(trace) })),
    { conversation: 'c1' },
  ],
  list_usage: [{}, { by: 'conversation' }, { query: 'conversation:c1' }, { query: `model:${leakMarker}` }],
  compare_traces: [{ traceId: toHexTraceId(visibleTrace), otherTraceId: toHexTraceId(mixedTrace) }],
};

/** Whether the route returns an empty trace, rather than 404, for an unknown trace ID. */
export const returnsEmptyTraceIfUnknown = (route: string): boolean => route.includes('/api/v2/traces/');

export const sendExport = async (
  node: TestNode,
  body: Buffer,
  clientHeaders: Readonly<Record<string, string>> = {},
): Promise<void> => {
  const headers = { ...clientHeaders, 'content-type': 'application/x-protobuf' };
  const response = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(response.status).toBe(200);
};

export const concatTraces = (ids: readonly number[], encode: (trace: number) => Buffer): Buffer =>
  Buffer.concat(ids.map((trace) => encode(trace)));

/** Returns the data of the first event that a live tail sends. Retries if the event is marked as truncated. */
export const readFirstTailEvent = async (node: TestNode, query: string, token: string): Promise<string | null> => {
  const headers = { authorization: `Bearer ${token}` };
  const { body } = await fetch(`${node.url}/api/v1/tail?after=0&${query}`, { headers });
  if (body === null) throw new Error('the response has no body');
  for await (const { data } of readServerSentEvents(body))
    if (data !== null) return data.includes('truncated') ? readFirstTailEvent(node, query, token) : data;
  return null;
};

/** Calls an MCP tool, and returns its content without cursors. Also checks that `argumentsByTool` covers every tool. */
export const callTool = async (node: TestNode, token: string, name: string, args: object): Promise<string> => {
  const headers = { authorization: `Bearer ${token}` };
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`), { requestInit: { headers } }));
  expect((await client.listTools()).tools.map((tool) => tool.name).toSorted()).toEqual(
    Object.keys(argumentsByTool).toSorted(),
  );
  const { content } = await client.callTool({ name, arguments: { ...args } });
  await client.close();
  return JSON.stringify(content).replaceAll(/after=[\w-]+/g, 'after=');
};

/** Calls `start`. Returns its result, and the routes with the `read` role that it registered, as "METHOD path". */
export async function recordReadRoutes<Result>(start: () => Promise<Result>): Promise<[Result, string[]]> {
  const routes: string[] = [];
  const channel = 'fastify.initialization';
  const addHook = (message: unknown): void =>
    void (message as { readonly fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url, config }) => {
      if (method !== 'HEAD' && config?.role === 'read') routes.push(`${String(method)} ${url}`);
    });
  subscribe(channel, addHook);
  try {
    return [await start(), routes];
  } finally {
    unsubscribe(channel, addHook);
  }
}
