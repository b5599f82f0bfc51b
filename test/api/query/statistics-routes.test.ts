/**
 * The statistics routes of a real node with a small shop: services, their dependencies, attributes, and spans over
 * time.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute, spanKindCodes } from '../../support/shop-model.ts';
import { TestNode } from '../test-node.ts';

const minuteMs = 60_000;
const errorStatus = messageField(15, [varintField(3, 2)]);

interface SpanSpec {
  readonly id: number;
  readonly parent?: number;
  readonly name: string;
  readonly kind: number;
  readonly durationNs: bigint;
  readonly extraFields?: readonly Buffer[];
}

const makeSpanId = (id: number): Buffer => Buffer.alloc(8, id);

/** Encodes spans that all belong to one service and one trace. */
function encodeExport(service: string, trace: number, spans: readonly SpanSpec[]): Buffer {
  const startNs = BigInt(Date.now()) * 1_000_000n;
  const encoded = spans.map(({ id, parent, name, kind, durationNs, extraFields = [] }) =>
    messageField(2, [
      bytesField(1, Buffer.alloc(16, trace)),
      bytesField(2, makeSpanId(id)),
      ...(parent === undefined ? [] : [bytesField(4, makeSpanId(parent))]),
      bytesField(5, name),
      varintField(6, kind),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + durationNs),
      ...extraFields,
    ]),
  );
  const resource = messageField(1, [encodeAttribute(1, 'service.name', service), encodeAttribute(1, 'host.cpus', 8)]);
  return messageField(1, [resource, messageField(2, encoded)]);
}

let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start();
  for (const trace of [1, 2, 3]) {
    const isFailed = trace === 3;
    const exports = [
      encodeExport('front/end', trace, [
        { id: 1, name: 'GET /', kind: spanKindCodes.server, durationNs: 1_000_000n },
        {
          id: 2,
          parent: 1,
          name: 'pay',
          kind: spanKindCodes.client,
          durationNs: 900_000n,
          extraFields: isFailed ? [errorStatus] : [],
        },
      ]),
      encodeExport('payment', trace, [
        {
          id: 3,
          parent: 2,
          name: 'POST /charge',
          kind: spanKindCodes.server,
          durationNs: 800_000n,
          extraFields: [encodeAttribute(9, 'card', isFailed ? 'amex' : 'visa'), ...(isFailed ? [errorStatus] : [])],
        },
        {
          id: 4,
          parent: 3,
          name: 'SELECT',
          kind: spanKindCodes.client,
          durationNs: 3n,
          extraFields: [encodeAttribute(9, 'db.system', 'postgresql')],
        },
      ]),
    ];
    for (const body of exports) {
      const response = await fetch(`${node.url}/v1/traces`, {
        method: 'POST',
        headers: { 'content-type': 'application/x-protobuf' },
        body: new Uint8Array(body),
      });
      expect(response.status).toBe(200);
    }
  }
});
afterAll(() => node.stop());

async function request(path: string): Promise<{ status: number; headers: Headers; body: Record<string, unknown> }> {
  const response = await fetch(`${node.url}/api/v1/${path}`);
  return {
    status: response.status,
    headers: response.headers,
    body: (await response.json()) as Record<string, unknown>,
  };
}

interface Series {
  readonly name: string;
  readonly kind?: string;
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  readonly durations: readonly (readonly number[])[];
}

/** Sums each series over its steps. `buckets` lists the non-empty duration buckets, where bucket n ends at 2^n ns. */
function sumSeries(series: unknown): object[] {
  const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);
  return (series as Series[]).map(({ name, kind, calls, errors, durations }) => ({
    name,
    ...(kind === undefined ? {} : { kind }),
    calls: sum(calls),
    errors: sum(errors),
    buckets: [...new Set(durations.flatMap((step) => step.flatMap((count, bucket) => (count > 0 ? [bucket] : []))))],
  }));
}

describe('services', () => {
  test('have calls, errors and durations per minute for the last hour', async () => {
    const { status, headers, body } = await request('services');
    expect(status).toBe(200);
    expect(headers.get('quorate-consistency')).toBe('linearizable');
    expect(headers.get('quorate-node')).toBe('n1');
    expect(body).toMatchObject({ stepMs: minuteMs, summarisedFrom: null });
    expect(Math.abs(Number(body['fromMs']) + 60 * minuteMs - Date.now())).toBeLessThan(2 * minuteMs);
    expect(sumSeries(body['series'])).toEqual([
      { name: 'front/end', calls: 3, errors: 0, buckets: [20] },
      { name: 'payment', calls: 3, errors: 1, buckets: [20] },
    ]);
  });

  test('have the same statistics for each operation', async () => {
    const { body } = await request('services/payment/red?by=operation&step=3600000');
    expect(body).toMatchObject({ stepMs: 60 * minuteMs });
    expect(sumSeries(body['series'])).toEqual([
      { name: 'POST /charge', kind: 'server', calls: 3, errors: 1, buckets: [20] },
      { name: 'SELECT', kind: 'client', calls: 3, errors: 0, buckets: [2] },
    ]);
    expect(sumSeries((await request('services/payment/red?by=service')).body['series'])).toEqual([
      { name: 'payment', calls: 3, errors: 1, buckets: [20] },
    ]);
    expect((await request('services/front%2Fend/operations')).body).toMatchObject({
      operations: [
        { name: 'GET /', kind: 'server' },
        { name: 'pay', kind: 'client' },
      ],
    });
  });

  test('have empty series if they are unknown or had no calls in the time range', async () => {
    expect((await request('services/nobody/red')).body).toMatchObject({ series: [] });
    expect((await request('services?to=2026-01-01T00:00:00Z')).body).toMatchObject({ series: [] });
  });

  test('appear on the map with the services and databases that they call', async () => {
    const { body } = await request('map');
    expect(body).toMatchObject({ sample: { spans: 12, of: 12 }, firstMs: expect.closeTo(Date.now(), -6) });
    expect((await request('map?to=2026-01-01T00:00:00Z')).body).toMatchObject({ nodes: [], firstMs: null });
    expect(body['nodes']).toEqual([
      // `otherCalls` counts the calls from uninstrumented clients.
      { name: 'front/end', kind: 'service', otherCalls: 3 },
      { name: 'payment', kind: 'service' },
      { name: 'postgresql', kind: 'database' },
    ]);
    expect(body['edges']).toMatchObject([
      { from: 'front/end', to: 'payment', calls: 3, errors: 1 },
      { from: 'payment', to: 'postgresql', calls: 3, errors: 0 },
    ]);
    expect((await request('map?at=postgresql&hops=1')).body).toMatchObject({
      nodes: [{ name: 'payment' }, { name: 'postgresql' }],
    });
  });
});

describe('durations', () => {
  const minuteNs = 60_000_000_000n;
  /** The middle of a minute 90 minutes ago, as for spans that arrive after an outage. */
  const startNs = ((BigInt(Date.now()) * 1_000_000n) / minuteNs - 90n) * minuteNs + minuteNs / 2n;
  beforeAll(async () => {
    for (const [index, ms] of [300, 120].entries()) {
      const span = { traceId: `${index + 1}`.repeat(32), spanId: '1'.repeat(16), name: 'run', kind: 2 };
      const times = { startTimeUnixNano: String(startNs), endTimeUnixNano: String(startNs + BigInt(ms) * 1_000_000n) };
      const resource = { attributes: [{ key: 'service.name', value: { stringValue: `takes ${ms} ms` } }] };
      await fetch(`${node.url}/v1/traces`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [{ ...span, ...times }] }] }] }),
      });
    }
  });

  test('of a single call are exact', async () => {
    for (const ms of [300, 120]) {
      const longestNs = ms * 1e6;
      const { body } = await request(`services/takes%20${ms}%20ms/red?from=now-2h`);
      expect(body).toMatchObject({ counted: 'all', series: [{ longestNs, p50Ns: longestNs, p95Ns: longestNs }] });
    }
  });

  test('of late spans are counted by start time, with nanosecond precision', async () => {
    const q = 'operation:run';
    for (const [from, to, count] of [
      [startNs, startNs + 1n, 2],
      [startNs - minuteNs, startNs, 0],
      [startNs - minuteNs, startNs + 1n, 2],
      [startNs + 1n, startNs + 2n * minuteNs, 0],
      [startNs - minuteNs, startNs - 1n, 0],
      [startNs - minuteNs / 2n, startNs + minuteNs / 2n, 2],
    ] as const) {
      const { body } = await request(`traces/histogram?q=${q}&from=${from}&to=${to}`);
      expect((body['counts'] as number[]).reduce((sum, value) => sum + value, 0)).toBe(count);
      const services = (await request(`services?from=${from}&to=${to}`)).body['series'] as {
        readonly calls: number[];
      }[];
      expect(services.flatMap(({ calls }) => calls).reduce((sum, value) => sum + value, 0)).toBe(count);
      const traces = (await request(`traces?q=${q}&from=${from}&to=${to}`)).body['traces'] as object[];
      // A listing includes its end.
      expect(traces).toHaveLength(to === startNs ? 2 : count);
    }
  });
});

test('lists attribute names, types and values', async () => {
  const time = expect.closeTo(Date.now(), -6);
  expect((await request('attributes')).body).toEqual({
    attributes: [
      { name: 'card', types: ['text'] },
      { name: 'db.system', types: ['text'] },
      { name: 'host.cpus', types: ['integer'] },
      { name: 'service.name', types: ['text'] },
    ],
    summarisedFrom: null,
  });
  expect((await request('attributes?service=front%2Fend')).body).toMatchObject({
    attributes: [{ name: 'host.cpus' }, { name: 'service.name' }],
  });
  expect((await request('attributes/card/values')).body).toEqual({
    values: [
      { value: 'visa', count: 2, firstMs: time, lastMs: time },
      { value: 'amex', count: 1, firstMs: time, lastMs: time },
    ],
    sample: { blocks: 3, of: 3 },
  });
  expect((await request('attributes/card/values?limit=1')).body).toMatchObject({
    values: [{ value: 'visa' }],
    more: true,
  });
  expect((await request('attributes/card/values?prefix=a&service=payment')).body).toMatchObject({
    values: [{ value: 'amex', count: 1 }],
  });
});

test.each([
  ['VISA', ['card=visa']],
  ['post /charge', ['operation:"POST /charge"']],
  ['end', ['service:front/end']],
  ['pay', ['operation:pay', 'service:payment']],
  ['8', []],
  ['nobody', []],
])('the text %j suggests the conditions %j', async (text, conditions) => {
  const { body } = await request(`conditions?text=${encodeURIComponent(text)}`);
  expect((body['conditions'] as { condition: string }[]).map(({ condition }) => condition)).toEqual(conditions);
});

test.each([
  ['', 12, 2],
  ['service:payment', 6, 1],
  ['card=visa', 2, 0],
  ['last:5m root', 3, 0],
])('the histogram counts the spans and errors that match %j', async (q, spans, errors) => {
  const { body } = await request(`traces/histogram?q=${encodeURIComponent(q)}`);
  const sum = (counts: unknown): number => (counts as number[]).reduce((total, count) => total + count, 0);
  expect([sum(body['counts']), sum(body['errors'])]).toEqual([spans, errors]);
  expect(body).toMatchObject({ stepMs: minuteMs, counted: 'all', searchedTo: null });
  expect(body).not.toHaveProperty('sample');
});

test.each([
  ['services?from=yesterday', 'from must be a time'],
  ['services?step=0', 'step must be a positive duration'],
  ['services?consistency=new', 'consistency must be linearizable or stale'],
  ['services/payment/red?by=host', 'by must be operation, call, service or version'],
  ['services/payment/operations?to=0', '"from" must be earlier than "to"'],
  ['attributes?service=a&service=b', 'service must be specified only once'],
  ['attributes/card/values?limit=0', 'limit must be a number from 1 to 1000'],
  ['map?hops=99', 'hops must be a number from 1 to 10'],
  ['traces/histogram?q=(', 'Unclosed bracket'],
])('rejects %s', async (path, message) => {
  expect(await request(path)).toMatchObject({
    status: 400,
    body: { error: { code: 'bad-request', message: expect.stringContaining(message) } },
  });
});
