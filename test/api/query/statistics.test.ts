/** What a real node says of a small shop: its services, what they call, their attributes, and spans over time. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute, spanKindCodes } from '../../support/shop-model.ts';
import { OneNode } from '../one-node.ts';

const minuteMs = 60_000;
const errorStatus = messageField(15, [varintField(3, 2)]);

interface Made {
  readonly id: number;
  readonly parent?: number;
  readonly name: string;
  readonly kind: number;
  readonly durationNs: bigint;
  readonly more?: readonly Buffer[];
}

const idOf = (id: number): Buffer => Buffer.alloc(8, id);

/** Spans of one service, all of one trace. */
function exportOf(service: string, trace: number, spans: readonly Made[]): Buffer {
  const startNs = BigInt(Date.now()) * 1_000_000n;
  const encoded = spans.map(({ id, parent, name, kind, durationNs, more = [] }) =>
    messageField(2, [
      bytesField(1, Buffer.alloc(16, trace)),
      bytesField(2, idOf(id)),
      ...(parent === undefined ? [] : [bytesField(4, idOf(parent))]),
      bytesField(5, name),
      varintField(6, kind),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + durationNs),
      ...more,
    ]),
  );
  const resource = messageField(1, [encodeAttribute(1, 'service.name', service), encodeAttribute(1, 'host.cpus', 8)]);
  return messageField(1, [resource, messageField(2, encoded)]);
}

let node: OneNode;

beforeAll(async () => {
  node = await OneNode.start();
  for (const trace of [1, 2, 3]) {
    const isFailed = trace === 3;
    const exports = [
      exportOf('front/end', trace, [
        { id: 1, name: 'GET /', kind: spanKindCodes.server, durationNs: 1_000_000n },
        { id: 2, parent: 1, name: 'pay', kind: spanKindCodes.client, durationNs: 900_000n },
      ]),
      exportOf('payment', trace, [
        {
          id: 3,
          parent: 2,
          name: 'POST /charge',
          kind: spanKindCodes.server,
          durationNs: 800_000n,
          more: [encodeAttribute(9, 'card', isFailed ? 'amex' : 'visa'), ...(isFailed ? [errorStatus] : [])],
        },
        {
          id: 4,
          parent: 3,
          name: 'SELECT',
          kind: spanKindCodes.client,
          durationNs: 3n,
          more: [encodeAttribute(9, 'db.system', 'postgresql')],
        },
      ]),
    ];
    for (const body of exports) {
      const answer = await fetch(`${node.url}/v1/traces`, {
        method: 'POST',
        headers: { 'content-type': 'application/x-protobuf' },
        body: new Uint8Array(body),
      });
      expect(answer.status).toBe(200);
    }
  }
});
afterAll(() => node.stop());

async function ask(path: string): Promise<{ status: number; headers: Headers; body: Record<string, unknown> }> {
  const answer = await fetch(`${node.url}/api/v1/${path}`);
  return { status: answer.status, headers: answer.headers, body: (await answer.json()) as Record<string, unknown> };
}

interface Series {
  readonly name: string;
  readonly kind?: string;
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  readonly durations: readonly (readonly number[])[];
}

/** All steps as one. */
function totals(series: unknown): object[] {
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
  test('have calls, errors and durations over the last hour, by the minute', async () => {
    const { status, headers, body } = await ask('services');
    expect(status).toBe(200);
    expect(headers.get('quorate-consistency')).toBe('linearizable');
    expect(headers.get('quorate-node')).toBe('n1');
    expect(body).toMatchObject({ stepMs: minuteMs, summarisedFrom: null });
    expect(Math.abs(Number(body['fromMs']) + 60 * minuteMs - Date.now())).toBeLessThan(2 * minuteMs);
    expect(totals(body['series'])).toEqual([
      { name: 'front/end', calls: 3, errors: 0, buckets: [20] },
      { name: 'payment', calls: 3, errors: 1, buckets: [20] },
    ]);
  });

  test('have operations, each with the same figures', async () => {
    const { body } = await ask('services/payment/red?by=operation&step=3600000');
    expect(body).toMatchObject({ stepMs: 60 * minuteMs });
    expect(totals(body['series'])).toEqual([
      { name: 'POST /charge', kind: 'server', calls: 3, errors: 1, buckets: [20] },
      { name: 'SELECT', kind: 'client', calls: 3, errors: 0, buckets: [2] },
    ]);
    expect(totals((await ask('services/payment/red?by=service')).body['series'])).toEqual([
      { name: 'payment', calls: 3, errors: 1, buckets: [20] },
    ]);
    expect((await ask('services/front%2Fend/operations')).body).toMatchObject({
      operations: [
        { name: 'GET /', kind: 'server' },
        { name: 'pay', kind: 'client' },
      ],
    });
  });

  test('that are not known, or had no calls in this time, are no error', async () => {
    expect((await ask('services/nobody/red')).body).toMatchObject({ series: [] });
    expect((await ask('services?to=2026-01-01T00:00:00Z')).body).toMatchObject({ series: [] });
  });

  test('call one another, and databases', async () => {
    const { body } = await ask('map');
    expect(body).toMatchObject({ sample: { spans: 12, of: 12 }, firstMs: expect.closeTo(Date.now(), -6) });
    expect((await ask('map?to=2026-01-01T00:00:00Z')).body).toMatchObject({ nodes: [], firstMs: null });
    expect(body['nodes']).toEqual([
      // No service that sends spans calls it.
      { name: 'front/end', kind: 'service', otherCalls: 3 },
      { name: 'payment', kind: 'service' },
      { name: 'postgresql', kind: 'database' },
    ]);
    expect(body['edges']).toMatchObject([
      { from: 'front/end', to: 'payment', calls: 3, errors: 1 },
      { from: 'payment', to: 'postgresql', calls: 3, errors: 0 },
    ]);
    expect((await ask('map?at=postgresql&hops=1')).body).toMatchObject({
      nodes: [{ name: 'payment' }, { name: 'postgresql' }],
    });
  });
});

describe('durations', () => {
  const minuteNs = 60_000_000_000n;
  /** The middle of a minute, long ago, as after an outage. */
  const startNs = ((BigInt(Date.now()) * 1_000_000n) / minuteNs - 90n) * minuteNs + minuteNs / 2n;
  beforeAll(async () => {
    for (const [at, ms] of [300, 120].entries()) {
      const span = { traceId: `${at + 1}`.repeat(32), spanId: '1'.repeat(16), name: 'run', kind: 2 };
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
      const { body } = await ask(`services/takes%20${ms}%20ms/red?from=now-2h`);
      expect(body).toMatchObject({ counted: 'all', series: [{ longestNs, p50Ns: longestNs, p95Ns: longestNs }] });
    }
  });

  test('of late spans count when they started, to the nanosecond', async () => {
    const q = 'operation:run';
    for (const [from, to, count] of [
      [startNs, startNs + 1n, 2],
      [startNs - minuteNs, startNs, 2],
      [startNs + 1n, startNs + 2n * minuteNs, 0],
      [startNs - minuteNs, startNs - 1n, 0],
      [startNs - minuteNs / 2n, startNs + minuteNs / 2n, 2],
    ] as const) {
      const { body } = await ask(`traces/histogram?q=${q}&from=${from}&to=${to}`);
      expect((body['counts'] as number[]).reduce((sum, one) => sum + one, 0)).toBe(count);
      const services = (await ask(`services?from=${from}&to=${to}`)).body['series'] as { readonly calls: number[] }[];
      expect(services.flatMap(({ calls }) => calls).reduce((sum, one) => sum + one, 0)).toBe(count);
      const traces = (await ask(`traces?q=${q}&from=${from}&to=${to}`)).body['traces'] as object[];
      expect(traces).toHaveLength(count);
    }
  });
});

test('attributes have names, types and values', async () => {
  const time = expect.closeTo(Date.now(), -6);
  expect((await ask('attributes')).body).toEqual({
    attributes: [
      { name: 'card', types: ['text'] },
      { name: 'db.system', types: ['text'] },
      { name: 'host.cpus', types: ['integer'] },
      { name: 'service.name', types: ['text'] },
    ],
    summarisedFrom: null,
  });
  expect((await ask('attributes?service=front%2Fend')).body).toMatchObject({
    attributes: [{ name: 'host.cpus' }, { name: 'service.name' }],
  });
  expect((await ask('attributes/card/values')).body).toEqual({
    values: [
      { value: 'visa', count: 2, firstMs: time, lastMs: time },
      { value: 'amex', count: 1, firstMs: time, lastMs: time },
    ],
    sample: { blocks: 3, of: 3 },
  });
  expect((await ask('attributes/card/values?limit=1')).body).toMatchObject({ values: [{ value: 'visa' }], more: true });
  expect((await ask('attributes/card/values?prefix=a&service=payment')).body).toMatchObject({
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
])('%j can mean %j in a query', async (text, conditions) => {
  const { body } = await ask(`conditions?text=${encodeURIComponent(text)}`);
  expect((body['conditions'] as { condition: string }[]).map(({ condition }) => condition)).toEqual(conditions);
});

test.each([
  ['', 12, 1],
  ['service:payment', 6, 1],
  ['card=visa', 2, 0],
  ['last:5m root', 3, 0],
])('spans that match %j over time', async (q, spans, errors) => {
  const { body } = await ask(`traces/histogram?q=${encodeURIComponent(q)}`);
  const sum = (counts: unknown): number => (counts as number[]).reduce((total, count) => total + count, 0);
  expect([sum(body['counts']), sum(body['errors'])]).toEqual([spans, errors]);
  expect(body).toMatchObject({ stepMs: minuteMs, counted: 'all', searchedTo: null });
  expect(body).not.toHaveProperty('sample');
});

test.each([
  ['services?from=yesterday', 'from "yesterday" is not a time'],
  ['services?step=0', 'step "0" is not a length of time'],
  ['services?consistency=new', 'consistency must be linearizable or stale'],
  ['services/payment/red?by=host', 'by must be operation, call, service or version'],
  ['services/payment/operations?to=0', 'from must be earlier than to'],
  ['attributes?service=a&service=b', 'service is there more than once'],
  ['attributes/card/values?limit=0', 'limit must be a number from 1 to 1000'],
  ['map?hops=99', 'hops must be a number from 1 to 10'],
  ['traces/histogram?q=(', 'not closed'],
])('%s is refused', async (path, message) => {
  expect(await ask(path)).toMatchObject({
    status: 400,
    body: { error: { code: 'bad-request', message: expect.stringContaining(message) } },
  });
});
