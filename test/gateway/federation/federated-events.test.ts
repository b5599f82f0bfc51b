/** Tests how a gateway merges the event streams of several cells. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { type ServerSentEvent, readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { type StreamMessage, streamEvents } from '../../support/event-stream-client.ts';
import { sendSpans } from '../../support/json-spans.ts';
import { FederatedCells } from './federated-cells.ts';

let cells: FederatedCells;
beforeAll(async () => {
  cells = await FederatedCells.start(3);
});
afterAll(() => cells.stop());

let sent = 0;
/** Sends one span to a cell, by default of a new trace. Returns the trace ID. */
async function send(cell: number, service = 'shop', traceId = `${(sent += 1)}`.padStart(32, 'e')): Promise<string> {
  const attributes = [{ key: 'service.name', value: { stringValue: service } }];
  const spanId = `${(sent += 1)}`.padStart(16, '0');
  const spans = [{ traceId, spanId, startTimeUnixNano: '1', endTimeUnixNano: '2' }];
  const response = await fetch(`${cells.nodes[cell]?.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource: { attributes }, scopeSpans: [{ spans }] }] }),
  });
  expect(response.status).toBe(200);
  return traceId;
}

interface Batch {
  readonly traceIds: readonly string[];
  readonly next: string;
}

async function poll(path: string): Promise<Batch> {
  const response = await fetch(cells.url + path);
  const text = await response.text();
  expect(response.status, text).toBe(200);
  const events = JSON.parse(text) as { readonly data: { readonly traceIds: readonly string[] } }[];
  return {
    traceIds: events.flatMap(({ data }) => data.traceIds).toSorted(),
    next: /<(.+)>/.exec(response.headers.get('link') ?? '')?.[1] ?? '',
  };
}

test('polling returns the events of all cells, and resumes from the cursor of each', async () => {
  const start = await poll('/api/v1/events');
  expect(start.traceIds).toEqual([]);
  const first = [await send(0), await send(1), await send(0)];
  const page = await poll(start.next);
  expect(page.traceIds).toEqual(first.toSorted());
  const second = await send(2);
  expect((await poll(page.next)).traceIds).toEqual([second]);
  expect((await poll('/api/v1/events?after=0')).traceIds).toEqual([...first, second].toSorted());
});

test('a long poll returns the first matching event from any cell', async () => {
  const { next } = await poll('/api/v1/events?service=wanted');
  const polled = poll(`${next}&timeout=20s`);
  await send(0, 'other');
  const matchingTraceId = await send(1, 'wanted');
  const page = await polled;
  expect(page.traceIds).toEqual([matchingTraceId]);
  expect((await poll(page.next.replace('20s', '0s'))).traceIds).toEqual([]);
});

test('a listener misses no events of a cell that is temporarily down', async () => {
  const url = `${cells.url}/api/v1/events`;
  const controller = new AbortController();
  const before = streamEvents(url, { signal: controller.signal });
  const { cursor: start } = (await before.next()).value as StreamMessage;
  const beforeOutage = await send(0);
  const received = await nextEvent(before);
  expect(received.traceIds).toEqual([beforeOutage]);
  cells.downCells.add(2);
  const missed = await send(2);
  const after = streamEvents(url, { after: received.cursor, signal: controller.signal });
  const duringOutage = await send(1);
  expect((await nextEvent(after)).traceIds).toEqual([duringOutage]);
  cells.downCells.clear();
  expect((await nextEvent(after)).traceIds).toEqual([missed]);
  const fromStart = streamEvents(url, { after: start, signal: controller.signal });
  const replayed = [await nextEvent(fromStart), await nextEvent(fromStart), await nextEvent(fromStart)].flatMap(
    ({ traceIds }) => traceIds,
  );
  expect(replayed.toSorted()).toEqual([beforeOutage, missed, duringOutage].toSorted());
  controller.abort();
});

async function nextEvent(
  messages: AsyncIterator<StreamMessage, void>,
): Promise<{ readonly cursor: string; readonly traceIds: readonly string[] }> {
  for (;;) {
    const { cursor, event } = (await messages.next()).value as StreamMessage;
    if (event !== null) return { cursor, traceIds: event.data.traceIds };
  }
}

test('a live tail shows a trace with its spans from all cells', async () => {
  const controller = new AbortController();
  const tail = await fetch(`${cells.url}/api/v1/tail?q={service:a}{service:b}`, { signal: controller.signal });
  const events = readServerSentEvents(tail.body as ReadableStream<Uint8Array<ArrayBuffer>>);
  await events.next();
  const trace = await send(0, 'a');
  await send(1, 'b', trace);
  for (;;) {
    const { data } = (await events.next()).value as ServerSentEvent;
    if (data === null) continue;
    expect(JSON.parse(data)).toMatchObject({ traces: [{ traceId: trace, spans: 2 }] });
    break;
  }
  controller.abort();
});

test.each([
  ['service:till', { skipped: 3, skippedIds: { length: 3 } }],
  ['{service:till}{error}', { traces: [], skipped: 0, estimated: true }],
])('a live tail of %s reports the traces that a cell skipped', async (q, expected) => {
  const controller = new AbortController();
  const tail = await fetch(`${cells.url}/api/v1/tail?q=${q}`, { signal: controller.signal });
  const events = readServerSentEvents(tail.body as ReadableStream<Uint8Array<ArrayBuffer>>);
  await events.next();
  const labels = Array.from({ length: limits.tailTracesMax + 3 }, (_, index) => `${q} ${index}`);
  await sendSpans(
    cells.nodes[0]?.url ?? '',
    labels.map((id) => ({ trace: id, id, service: 'till', startNs: 1n, endNs: 2n })),
  );
  let data: string | null = null;
  while (data === null) ({ data } = (await events.next()).value as ServerSentEvent);
  controller.abort();
  expect(JSON.parse(data)).toMatchObject(expected);
});

test('rejects a malformed or unknown event ID', async () => {
  expect((await fetch(`${cells.url}/api/v1/events?after=12`)).status).toBe(400);
  expect((await fetch(`${cells.url}/api/v1/events?after=c1:00000000-7`)).status).toBe(410);
});

test('a long poll returns an empty batch when the gateway stops', async () => {
  const stoppingCells = await FederatedCells.start(1);
  const polled = Promise.withResolvers<void>();
  stoppingCells.responseTransforms.set(0, (body) => {
    polled.resolve();
    return body;
  });
  const pending = fetch(`${stoppingCells.url}/api/v1/events?after=0&timeout=20s`);
  await polled.promise;
  const [response] = await Promise.all([pending, stoppingCells.stop()]);
  expect([response.status, await response.text()]).toEqual([200, '[]']);
});
