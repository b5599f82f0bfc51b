/**
 * What to ask at each route that shows spans, and the spans to ask about: those of a shop, and others that have the same word in every
 * text. Tests that hide the others use it. test/api/query/limited-reads.test.ts fails if a route is missing here.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { expect } from 'vitest';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute, spanKindCodes } from '../../support/shop-model.ts';
import type { OneNode } from '../one-node.ts';

/** It is in every text of the hidden spans. */
export const word = 'xyzzy';
export const hiddenService = `vault-${word}`;
export const tracesOfEach = 6;
const nowMs = Date.now();

const traces = (first: number): number[] => Array.from({ length: tracesOfEach }, (_, at) => first + at);
export const ownTraces = traces(1);
export const sharedTraces = traces(11);
export const hiddenTraces = traces(21);
export const longTrace = 11;

const idOf = (id: number, length = 8): Buffer => Buffer.alloc(length, id);
export const hexOf = (trace: number): string => idOf(trace, 16).toString('hex');

export interface Made {
  readonly trace: number;
  readonly id: number;
  readonly parent?: number;
  readonly name: string;
  readonly kind?: number;
  readonly beganMsAgo: number;
  readonly lastedMs: number;
  readonly more?: readonly Encoded[];
}

export function spansOf(service: string, spans: readonly Made[]): Buffer {
  const nsOf = (ms: number): bigint => BigInt(Math.round(ms)) * 1_000_000n;
  const encoded = spans.map(
    ({ trace, id, parent, name, kind = spanKindCodes.server, beganMsAgo, lastedMs, more = [] }) =>
      messageField(2, [
        bytesField(1, idOf(trace, 16)),
        bytesField(2, idOf(id)),
        ...(parent === undefined ? [] : [bytesField(4, idOf(parent))]),
        bytesField(5, name),
        varintField(6, kind),
        fixed64Field(7, nsOf(nowMs - beganMsAgo)),
        fixed64Field(8, nsOf(nowMs - beganMsAgo + lastedMs)),
        ...more,
      ]),
  );
  const scope = messageField(1, [bytesField(1, `scope of ${service}`)]);
  const resource = messageField(1, [
    encodeAttribute(1, 'service.name', service),
    encodeAttribute(1, `host.${service}`, service),
  ]);
  return messageField(1, [resource, messageField(2, [scope, ...encoded])]);
}

const failed = (why: string): Encoded => messageField(15, [bytesField(2, why), varintField(3, 2)]);

/** All are of one conversation. */
const modelCall = (model: string, tokens: number): Encoded[] => [
  encodeAttribute(9, 'gen_ai.operation.name', 'chat'),
  encodeAttribute(9, 'gen_ai.request.model', model),
  encodeAttribute(9, 'gen_ai.conversation.id', 'c1'),
  encodeAttribute(9, 'gen_ai.usage.input_tokens', tokens),
];

export const ownSpans = (trace: number): Buffer =>
  spansOf('shop', [
    {
      trace,
      id: 1,
      // The hidden spans called the shop.
      ...(sharedTraces.includes(trace) ? { parent: 9 } : {}),
      name: 'GET /cart',
      beganMsAgo: 60_000 * trace,
      lastedMs: trace,
      more: [
        encodeAttribute(9, 'user', `ada${trace % 2}`),
        ...modelCall('opal-4', 7),
        ...(trace % 3 === 0 ? [failed('no cart')] : []),
      ],
    },
    { trace, id: 2, parent: 1, name: 'read', kind: spanKindCodes.client, beganMsAgo: 60_000 * trace, lastedMs: 1 },
  ]);

/** They begin earlier, take longer and fail, so they would change every figure. One calls the shop, and one is called by it. */
export const hiddenSpans = (trace: number): Buffer =>
  spansOf(hiddenService, [
    { trace, id: 9, name: `POST /${word}`, beganMsAgo: 61_000 * trace, lastedMs: 70_000, more: [failed(word)] },
    {
      trace,
      id: 8,
      parent: 2,
      name: `open ${word}`,
      kind: spanKindCodes.client,
      beganMsAgo: 50_000 * trace,
      lastedMs: 5_000,
      more: [
        encodeAttribute(9, 'db.system', word),
        encodeAttribute(9, `key.${word}`, word),
        encodeAttribute(9, 'user', word),
        encodeAttribute(9, 'peer.service', word),
        ...modelCall(word, 900),
        messageField(11, [bytesField(2, word), encodeAttribute(3, 'exception.message', word)]),
      ],
    },
  ]);

export const longNamed: readonly Made[] = [
  { trace: 21, id: 7, name: `PUT /${word}`, beganMsAgo: 61_000, lastedMs: 70_000 },
];

export interface Answer {
  readonly status: number;
  readonly body: string;
  readonly headers: Readonly<Record<string, string>>;
}

export async function ask(node: OneNode, path: string, token: string, accept = 'application/json'): Promise<Answer> {
  const answer = await fetch(node.url + path, { headers: { accept, authorization: `Bearer ${token}` } });
  const { date: _, ...headers } = Object.fromEntries(answer.headers);
  return { status: answer.status, headers, body: await answer.text() };
}

/** Without what says when, and at which place of the log, the two nodes got their spans. */
export const withoutPlace = ({ status, body, headers }: Answer): object => ({
  status,
  body: body
    .replaceAll(/"(firstMs|lastMs)":\d+/g, '"$1":0')
    .replaceAll(/"(next|id|source|time)":"[^"]+"/g, '"$1":"there is one"')
    .replaceAll(/"index":\d+/g, '"index":0'),
  link: headers['link']?.replace(/after=[\da-f-]+/, 'after='),
  partial: headers['quorate-partial'],
});

export const time = `from=${BigInt(nowMs - 3_600_000)}000000&to=${BigInt(nowMs + 3_600_000)}000000&step=86400000`;
const [from, to] = [nowMs - 3_600_000, nowMs + 3_600_000].map((ms) => new Date(ms).toISOString());
const dates = `query.startTimeMin=${from}&query.startTimeMax=${to}`;
const seconds = `start=${Math.floor(nowMs / 1_000) - 3_600}&end=${Math.floor(nowMs / 1_000) + 60}`;
const about = (text: string): string => `q=${encodeURIComponent(text)}&${time}`;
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
  `{service:shop -service:${hiddenService}} or {error >1s}`,
  `key.${word}=${word}`,
  `operation:"POST /${word}"`,
  `-user=${word}`,
  'user=ada1',
  `text:${word}`,
].map(about);

/** What to ask at each route that needs the role `read`. A new one must be added here. */
export const readable: Readonly<Record<string, readonly string[]>> = {
  'GET /api/v1/traces': queries.flatMap((query) => [
    query,
    `${query}&limit=1`,
    `${query}&over=1000000000`,
    `${query}&order=longest`,
    `${query}&order=oldest&columns=user,service&matching=100&turns=true`,
  ]),
  'GET /api/v1/traces/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /api/v1/events': ['', '&errors=true', '&service=shop', `&service=${hiddenService}`].map(
    (more) => `after=0${more}`,
  ),
  'GET /api/v1/traces/histogram': queries,
  'GET /api/v1/groups': ['service', 'operation', 'version', 'to', 'status', 'user'].flatMap((by) =>
    queries.map((query) => `by=${by}&${query}`),
  ),
  'GET /api/v1/traces/differences': [
    about('error'),
    about('user=ada1'),
    `${about('')}&over=2000000`,
    about('trace>10s'),
    `${about('service:shop')}&against=${encodeURIComponent(`service:${hiddenService}`)}`,
    `${about('')}&slow=true`,
    `${about('')}&failed=true`,
  ],
  'GET /api/v1/usual': queries,
  'GET /api/v1/turns': [...queries, `after=1&${time}`],
  'GET /api/v1/usage': ['model', 'conversation', 'trace'].flatMap((by) =>
    ['', 'error', '>1s', `model:${word}`, `-text:${word}`].map((text) => `by=${by}&${about(text)}`),
  ),
  'GET /api/v1/conditions': ['', word, 'vault', 'ada', 's', 'POST'].map((text) => `text=${text}&${time}`),
  'GET /api/v1/services': [time, `by=address&${time}`],
  'GET /api/v1/services/:service/red': ['shop', hiddenService].flatMap((name) => [
    `${name}?by=service&${time}`,
    `${name}?${time}`,
  ]),
  'GET /api/v1/services/:service/operations': ['shop', hiddenService].map((name) => `${name}?${time}`),
  'GET /api/v1/attributes': [time, `service=shop&${time}`, `service=${hiddenService}&${time}`],
  'GET /api/v1/attributes/:key/values': ['user', `key.${word}`, 'service.name', 'db.system'].flatMap((key) => [
    `${key}?${time}`,
    `${key}?service=${hiddenService}&${time}`,
  ]),
  'GET /api/v1/map': [time, `at=shop&${time}`, `at=${hiddenService}&${time}`, `addresses=false&${time}`],
  'GET /tempo/api/traces/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /tempo/api/v2/traces/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /tempo/api/search': [
    '{}',
    '{ status = error }',
    '{ traceDuration > 10s }',
    `{ resource.service.name = "${hiddenService}" }`,
    `{ resource.service.name != "${hiddenService}" }`,
    `{ name = "POST /${word}" } > { name = "GET /cart" }`,
    `{ name = "POST /${word}" } !> { name = "GET /cart" }`,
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
        `{ name = "POST /${word}" } > {} | rate()`,
        '{} | compare({ status = error })',
      ].flatMap((text) => {
        const asked = `q=${encodeURIComponent(text)}&${seconds}&step=600`;
        // What a gateway gets to add up.
        return text.includes('compare') ? asked : [asked, `${asked}&counts=0`];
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
      ['shop', hiddenService].map((name) => `service=${name}&groupByOperation=true&spanKind=server&quantile=0.5`),
    ]),
  ),
  'GET /jaeger/api/traces': [
    'service=shop',
    'service=shop&tags={"error":"true"}',
    `service=${hiddenService}`,
    `service=shop&tags={"key.${word}":"${word}"}`,
    `traceID=${hexOf(ownTraces[0] ?? 0)}&traceID=${hexOf(sharedTraces[0] ?? 0)}&traceID=${hexOf(hiddenTraces[0] ?? 0)}`,
  ],
  'GET /jaeger/api/traces/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /jaeger/api/v3/services': [''],
  'GET /jaeger/api/v3/operations': ['service=shop', `service=${hiddenService}`],
  'GET /jaeger/api/v3/trace-summaries': ['', '&query.serviceName=shop', `&query.serviceName=${hiddenService}`].map(
    (more) => `${dates}${more}`,
  ),
  'GET /jaeger/api/v3/traces': [dates],
  'GET /jaeger/api/v3/traces/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /zipkin/api/v2/services': [''],
  'GET /zipkin/api/v2/spans': ['serviceName=shop', `serviceName=${hiddenService}`],
  'GET /zipkin/api/v2/remoteServices': ['serviceName=shop', `serviceName=${hiddenService}`],
  'GET /zipkin/api/v2/autocompleteKeys': [''],
  'GET /zipkin/api/v2/autocompleteValues': ['key=user', `key=key.${word}`, 'key=service.name'],
  'GET /zipkin/api/v2/dependencies': [`endTs=${nowMs + 60_000}`],
  'GET /zipkin/api/v2/trace/:traceId': [...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf),
  'GET /zipkin/api/v2/traceMany': [`traceIds=${[...ownTraces, ...sharedTraces, ...hiddenTraces].map(hexOf).join()}`],
  'GET /zipkin/api/v2/traces': [
    '',
    'annotationQuery=error',
    'serviceName=shop&annotationQuery=user',
    `serviceName=${hiddenService}`,
    `annotationQuery=key.${word}`,
  ],
};
export const pathOf = (route: string, asked: string): string => {
  const [, path = ''] = route.split(' ');
  const [parameter = '', ...query] = asked.split('?');
  return /[:*]/.test(path) ? `${path.replace(/:\w+|\*/, parameter)}?${query.join('?')}` : `${path}?${asked}`;
};

const [own = 0, shared = 0, hidden = 0] = [ownTraces[0], sharedTraces[0], hiddenTraces[0]];
/** What to ask each tool of an agent. */
export const tools: Readonly<Record<string, readonly object[]>> = {
  list_services: [{}, { service: 'shop' }, { service: hiddenService }],
  list_calls: [{}, { service: 'shop' }, { service: hiddenService }],
  group_spans: ['service', 'operation', 'user', `key.${word}`].map((by) => ({ query: '', by })),
  list_attributes: [{}, { key: 'user' }, { key: `key.${word}` }, { service: hiddenService }],
  find_traces: ['error', '>1s', `service:${hiddenService}`].map((query) => ({ query, limit: 50 })),
  explain_traces: [{ query: 'error' }, { query: 'user=ada1' }],
  read_trace: [own, shared, hidden].map((trace) => ({ traceId: hexOf(trace) })),
  read_conversation: [...[own, shared].map((trace) => ({ traceId: hexOf(trace) })), { conversation: 'c1' }],
  list_usage: [{}, { by: 'conversation' }, { query: 'conversation:c1' }, { query: `model:${word}` }],
  compare_traces: [{ traceId: hexOf(own), otherTraceId: hexOf(shared) }],
};

/** An unknown trace is an empty one there. */
export const hasEmptyTraces = (route: string): boolean => route.includes('/api/v2/traces/');
export const send = async (node: OneNode, body: Buffer): Promise<void> => {
  const headers = { 'content-type': 'application/x-protobuf' };
  const answer = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(answer.status).toBe(200);
};
export const together = (ids: readonly number[], make: (trace: number) => Buffer): Buffer =>
  Buffer.concat(ids.map(make));
/** The first traces that a live tail shows. */
export const tailed = async (node: OneNode, query: string, token: string): Promise<string | null> => {
  const headers = { authorization: `Bearer ${token}` };
  const { body } = await fetch(`${node.url}/api/v1/tail?after=0&${query}`, { headers });
  if (body === null) throw new Error('an answer without a body');
  for await (const { data } of readServerSentEvents(body))
    if (data !== null) return data.includes('truncated') ? tailed(node, query, token) : data;
  return null;
};
export const askTool = async (node: OneNode, token: string, name: string, asked: object): Promise<string> => {
  const headers = { authorization: `Bearer ${token}` };
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`), { requestInit: { headers } }));
  expect((await client.listTools()).tools.map((tool) => tool.name).toSorted()).toEqual(Object.keys(tools).toSorted());
  const { content } = await client.callTool({ name, arguments: { ...asked } });
  await client.close();
  return JSON.stringify(content).replaceAll(/after=[\w-]+/g, 'after=');
};
