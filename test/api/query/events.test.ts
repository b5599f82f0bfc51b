/** `GET /api/v1/events`, as clients use it. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { type StreamMessage, type CommitEvent, streamEvents } from '../../support/event-stream-client.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { trimLog } from '../../support/trim-log.ts';
import { OneNode } from '../one-node.ts';

let node: OneNode;
const traceId = (trace: number): string => Buffer.alloc(16, trace).toString('hex');

interface Made {
  readonly trace: number;
  readonly failed?: boolean;
}

/** Each export becomes a block, because the next one waits for its acknowledgement. */
async function store(spansOf: Readonly<Record<string, readonly Made[]>>): Promise<void> {
  const resources = Object.entries(spansOf).map(([service, spans]) => {
    const encoded = spans.map(({ trace, failed = false }, at) =>
      messageField(2, [
        bytesField(1, Buffer.alloc(16, trace)),
        bytesField(2, Buffer.alloc(8, at + 1)),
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
  const answer = await fetch(node.url + path);
  const text = await answer.text();
  expect([answer.status, answer.headers.get('content-type')], text).toEqual([
    200,
    'application/cloudevents-batch+json; charset=utf-8',
  ]);
  return {
    events: JSON.parse(text) as CommitEvent[],
    next: /<(.+)>/.exec(answer.headers.get('link') ?? '')?.[1] ?? '',
  };
}

const summaries = (events: readonly CommitEvent[]): object[] =>
  events.map(({ data: { spans, errors, services, traceIds } }) => ({ spans, errors, services, traceIds }));

async function refusal(path: string): Promise<{ status: number; error: { message: string; oldest?: string } }> {
  const answer = await fetch(node.url + path, { headers: { accept: 'text/event-stream' } });
  return { status: answer.status, ...((await answer.json()) as { error: { message: string } }) };
}

beforeAll(async () => {
  node = await OneNode.start();
  await store({ shop: [{ trace: 1 }, { trace: 1 }, { trace: 2 }] });
  await store({ shop: [{ trace: 3 }], pay: [{ trace: 3, failed: true }, { trace: 4 }] });
  await store({ pay: [{ trace: 5 }] });
});
afterAll(async () => node.stop());

test('every block is an event, as a batch of CloudEvents', async () => {
  const { events } = await poll('/api/v1/events?after=0');
  expect(summaries(events)).toEqual([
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

test('a filter leaves spans out, and blocks of which nothing is left', async () => {
  const about = async (filter: string): Promise<object[]> =>
    summaries((await poll(`/api/v1/events?after=0&${filter}`)).events);
  const failed = { spans: 1, errors: 1, services: ['pay'], traceIds: [traceId(3)] };
  expect(await about('errors=true')).toEqual([failed]);
  expect(await about('service=pay')).toEqual([
    { spans: 2, errors: 1, services: ['pay'], traceIds: [3, 4].map(traceId) },
    { spans: 1, errors: 0, services: ['pay'], traceIds: [traceId(5)] },
  ]);
  expect(await about('service=shop&service=pay&errors=true')).toEqual([failed]);
  expect(await about('service=shop&errors=true')).toEqual([]);
});

test('a poller goes on where it was, and waits for the next event', async () => {
  const first = await poll('/api/v1/events?after=0&service=pay&timeout=30s');
  const waiting = poll(first.next);
  await store({ shop: [{ trace: 6 }] });
  await store({ pay: [{ trace: 7 }] });
  const second = await waiting;
  expect(second.events).toMatchObject([{ data: { traceIds: [traceId(7)] } }]);
  expect(second.next).toContain(second.events[0]?.id);
  // Without a place, it begins now.
  expect((await poll('/api/v1/events')).events).toEqual([]);
});

test('a stream goes on after the id that the client names, also if it had no event yet', async () => {
  const quiet = streamEvents(`${node.url}/api/v1/events`);
  const { cursor } = (await quiet.next()).value as StreamMessage;
  await quiet.return();
  await store({ shop: [{ trace: 8 }] });
  await store({ shop: [{ trace: 9 }] });
  const heard: StreamMessage[] = [];
  // A browser that connects again still has the parameter.
  for await (const one of streamEvents(`${node.url}/api/v1/events?after=0`, { after: cursor })) {
    heard.push(one);
    if (one.event?.data.traceIds[0] === traceId(9)) break;
  }
  expect(heard.map(({ event }) => event?.data.traceIds)).toEqual([undefined, [traceId(8)], [traceId(9)]]);
});

/** What the tail says after some exports. */
async function tailed(query: string, exports: () => Promise<void>, count = 1): Promise<object[]> {
  const { body } = await fetch(`${node.url}/api/v1/tail?q=${encodeURIComponent(query)}`);
  if (body === null) throw new Error('an answer without a body');
  const messages: object[] = [];
  for await (const { data } of readServerSentEvents(body)) {
    if (data === null) await exports();
    else messages.push(JSON.parse(data) as object);
    if (messages.length === count) break;
  }
  return messages;
}

test('a tail has the traces that match, as whole as they are', async () => {
  await store({ shop: [{ trace: 20 }] });
  const messages = await tailed('{service:shop} {service:pay error}', async () => {
    await store({ pay: [{ trace: 21, failed: true }] });
    await store({ pay: [{ trace: 20, failed: true }] });
  });
  expect(messages).toMatchObject([{ traces: [{ traceId: traceId(20), spans: 2, errors: 1 }], skipped: 0 }]);
});

test('a tail says how many traces it leaves out', async () => {
  const many = Array.from({ length: limits.tailTracesMax + 7 }, (_, at) => ({ trace: 30 + at }));
  const [message] = await tailed('service:till', () => store({ till: many, shop: [{ trace: 90 }] }));
  expect(message).toMatchObject({ traces: { length: limits.tailTracesMax }, skipped: 7 });
});

test.each([
  ['after=12', 400, 'is not the id of an event'],
  ['after=1&after=2', 400, 'after must be given once'],
  ['errors=yes', 400, 'errors must be true or false'],
  ['timeout=31s', 400, 'timeout must be at most 30s'],
  ['timeout=30', 400, 'timeout must be at most 30s'],
  ['after=00000000-1', 410, 'of another cluster'],
])('%s is refused with %i: %s', async (query, status, why) => {
  expect(await refusal(`/api/v1/events?${query}`)).toMatchObject({
    status,
    error: { message: expect.stringContaining(why) },
  });
});

test('a node that stops ends its streams, and does not break them', async () => {
  const stream = streamEvents(`${node.url}/api/v1/events`);
  const { cursor } = (await stream.next()).value as StreamMessage;
  const ended = stream.next();
  await node.stopAndKeepData();
  expect(await ended).toEqual({ done: true, value: undefined });

  // It comes back without the events up to there but one.
  const index = Number(cursor.split('-')[1]) - 1;
  await trimLog(node.data, index);
  node = await OneNode.start({}, node.data);
  const { status, error } = await refusal(`/api/v1/events?after=${cursor.replace(/\d+$/, String(index - 1))}`);
  expect(status).toBe(410);
  expect(error.message).toContain('have expired');
  const left = await poll(`/api/v1/events?after=${error.oldest}`);
  expect(left.events).toMatchObject([{ id: cursor }]);
  expect(await poll('/api/v1/events?after=0')).toEqual(left);
});
