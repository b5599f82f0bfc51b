/** `GET /api/v1/events` and `GET /api/v1/tail` on a real node. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { type StreamMessage, type CommitEvent, streamEvents } from '../../support/event-stream-client.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
const traceId = (trace: number): string => Buffer.alloc(16, trace).toString('hex');

interface SpanSpec {
  readonly trace: number;
  readonly failed?: boolean;
}

/** Exports the spans and waits for the acknowledgment, so that each call produces a separate block. */
async function store(spansByService: Readonly<Record<string, readonly SpanSpec[]>>): Promise<void> {
  const resources = Object.entries(spansByService).map(([service, spans]) => {
    const encoded = spans.map(({ trace, failed = false }, index) =>
      messageField(2, [
        bytesField(1, Buffer.alloc(16, trace)),
        bytesField(2, Buffer.alloc(8, index + 1)),
        fixed64Field(7, 1n),
        fixed64Field(8, 2n),
        ...(failed ? [messageField(15, [varintField(3, 2)])] : []),
      ]),
    );
    return messageField(1, [
      messageField(1, [encodeAttribute(1, 'service.name', service)]),
      messageField(2, [messageField(1, []), ...encoded]),
    ]);
  });
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(Buffer.concat(resources));
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

interface Batch {
  readonly events: readonly CommitEvent[];
  readonly next: string;
}

async function poll(path: string): Promise<Batch> {
  const response = await fetch(node.url + path);
  const text = await response.text();
  expect([response.status, response.headers.get('content-type')], text).toEqual([
    200,
    'application/cloudevents-batch+json; charset=utf-8',
  ]);
  return {
    events: JSON.parse(text) as CommitEvent[],
    next: /<(.+)>/.exec(response.headers.get('link') ?? '')?.[1] ?? '',
  };
}

const summarize = (events: readonly CommitEvent[]): object[] =>
  events.map(({ data: { spans, errors, services, traceIds } }) => ({ spans, errors, services, traceIds }));

async function fetchError(path: string): Promise<{ status: number; error: { message: string; oldest?: string } }> {
  const response = await fetch(node.url + path, { headers: { accept: 'text/event-stream' } });
  return { status: response.status, ...((await response.json()) as { error: { message: string } }) };
}

beforeAll(async () => {
  node = await TestNode.start();
  await store({ shop: [{ trace: 1 }, { trace: 1 }, { trace: 2 }] });
  await store({ shop: [{ trace: 3 }], pay: [{ trace: 3, failed: true }, { trace: 4 }] });
  await store({ pay: [{ trace: 5 }] });
});
afterAll(async () => node.stop());

test('returns one event per block, as a batch of CloudEvents', async () => {
  const { events } = await poll('/api/v1/events?after=0');
  expect(summarize(events)).toEqual([
    { spans: 3, errors: 0, services: ['shop'], traceIds: [1, 2].map(traceId) },
    { spans: 3, errors: 1, services: ['shop', 'pay'], traceIds: [3, 4].map(traceId) },
    { spans: 1, errors: 0, services: ['pay'], traceIds: [traceId(5)] },
  ]);
  expect(events[0]).toMatchObject({
    specversion: '1.0',
    type: 'io.quorate.spans.committed',
    source: expect.stringMatching(/^\/clusters\/[\da-f]+$/),
    time: expect.stringMatching(/^\d{4}-.*Z$/),
  });
});

test('a filter omits non-matching spans, and blocks without a matching span', async () => {
  const pollFiltered = async (filter: string): Promise<object[]> =>
    summarize((await poll(`/api/v1/events?after=0&${filter}`)).events);
  const failed = { spans: 1, errors: 1, services: ['pay'], traceIds: [traceId(3)] };
  expect(await pollFiltered('errors=true')).toEqual([failed]);
  expect(await pollFiltered('service=pay')).toEqual([
    { spans: 2, errors: 1, services: ['pay'], traceIds: [3, 4].map(traceId) },
    { spans: 1, errors: 0, services: ['pay'], traceIds: [traceId(5)] },
  ]);
  expect(await pollFiltered('service=shop&service=pay&errors=true')).toEqual([failed]);
  expect(await pollFiltered('service=shop&errors=true')).toEqual([]);
});

test('a long poll resumes from its position, and waits for the next matching event', async () => {
  const first = await poll('/api/v1/events?after=0&service=pay&timeout=30s');
  const pending = poll(first.next);
  await store({ shop: [{ trace: 6 }] });
  await store({ pay: [{ trace: 7 }] });
  const second = await pending;
  expect(second.events).toMatchObject([{ data: { traceIds: [traceId(7)] } }]);
  expect(second.next).toContain(second.events[0]?.id);
  // Without a position, polling starts at the end of the log.
  expect((await poll('/api/v1/events')).events).toEqual([]);
});

test("a stream resumes after the client's last event ID, even if it has not received an event yet", async () => {
  const idleStream = streamEvents(`${node.url}/api/v1/events`);
  const { cursor } = (await idleStream.next()).value as StreamMessage;
  await idleStream.return();
  await store({ shop: [{ trace: 8 }] });
  await store({ shop: [{ trace: 9 }] });
  const received: StreamMessage[] = [];
  // A reconnecting browser sends the original `after` parameter too, and Last-Event-ID must take precedence.
  for await (const message of streamEvents(`${node.url}/api/v1/events?after=0`, { after: cursor })) {
    received.push(message);
    if (message.event?.data.traceIds[0] === traceId(9)) break;
  }
  expect(received.map(({ event }) => event?.data.traceIds)).toEqual([undefined, [traceId(8)], [traceId(9)]]);
});

/** Opens a tail, calls `sendExports`, and returns the first `count` messages. */
async function readTail(query: string, sendExports: () => Promise<void>, count = 1): Promise<object[]> {
  const { body } = await fetch(`${node.url}/api/v1/tail?q=${encodeURIComponent(query)}`);
  if (body === null) throw new Error('the response has no body');
  const messages: object[] = [];
  for await (const { data } of readServerSentEvents(body)) {
    if (data === null) await sendExports();
    else messages.push(JSON.parse(data) as object);
    if (messages.length === count) break;
  }
  return messages;
}

test('a tail reports matching traces, including their previously stored spans', async () => {
  await store({ shop: [{ trace: 20 }] });
  const messages = await readTail('{service:shop} {service:pay error}', async () => {
    await store({ pay: [{ trace: 21, failed: true }] });
    await store({ pay: [{ trace: 20, failed: true }] });
  });
  expect(messages).toMatchObject([{ traces: [{ traceId: traceId(20), spans: 2, errors: 1 }], skipped: 0 }]);
});

const createBurst = (count: number): SpanSpec[] =>
  Array.from({ length: count }, (_, index) => ({ trace: 100 + index }));

test('a tail lists a whole burst', async () => {
  const [message] = await readTail('service:till', () => store({ till: createBurst(limits.tailTracesMax) }));
  expect(message).toEqual({ traces: expect.objectContaining({ length: limits.tailTracesMax }), skipped: 0 });
});

test('a tail identifies the traces that it skipped', async () => {
  const spans = createBurst(limits.tailTracesMax + 7);
  const [message] = await readTail('service:till', () => store({ till: spans, shop: [{ trace: 90 }] }));
  expect(message).toMatchObject({ traces: { length: limits.tailTracesMax }, skipped: 7 });
  expect(message).not.toHaveProperty('estimated');
  const { traces, skippedIds = [] } = message as ApiResponse<'tailTraces', 'events'>;
  expect([...traces.map((trace) => trace.traceId), ...skippedIds].toSorted()).toEqual(
    spans.map(({ trace }) => traceId(trace)),
  );
});

test('a tail reports that it tested only a sample against a trace condition, even if none of it matched', async () => {
  const messages = await readTail('{service:till} {error}', () =>
    store({ till: createBurst(limits.tailTracesMax + 1) }),
  );
  expect(messages).toEqual([{ traces: [], skipped: 0, estimated: true }]);
});

test.each([
  ['after=12', 400, 'invalid event ID'],
  ['after=1&after=2', 400, 'after must be a single event ID'],
  ['errors=yes', 400, 'errors must be true or false'],
  ['timeout=31s', 400, 'timeout must be a duration of at most 30s'],
  ['timeout=30', 400, 'timeout must be a duration of at most 30s'],
  ['after=00000000-1', 410, 'from another cluster'],
])('rejects %s with %i: %s', async (query, status, message) => {
  expect(await fetchError(`/api/v1/events?${query}`)).toMatchObject({
    status,
    error: { message: expect.stringContaining(message) },
  });
});

test('closes streams cleanly on shutdown, and returns 410 for a position that has expired', async () => {
  const stream = streamEvents(`${node.url}/api/v1/events`);
  const { cursor } = (await stream.next()).value as StreamMessage;
  const ended = stream.next();
  await node.stopAndKeepData();
  expect(await ended).toEqual({ done: true, value: undefined });

  // Restart with all events but the last one trimmed.
  const index = Number(cursor.split('-')[1]) - 1;
  await trimLog(node.dataDir, index);
  node = await TestNode.start({}, node.dataDir);
  const { status, error } = await fetchError(`/api/v1/events?after=${cursor.replace(/\d+$/, String(index - 1))}`);
  expect(status).toBe(410);
  expect(error.message).toContain('have expired');
  const retained = await poll(`/api/v1/events?after=${error.oldest}`);
  expect(retained.events).toMatchObject([{ id: cursor }]);
  expect(await poll('/api/v1/events?after=0')).toEqual(retained);
});
