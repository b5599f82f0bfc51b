/** Events of several cells, as listeners get them from a gateway. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type ServerSentEvent, readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { type Heard, listen } from '../../support/event-listener.ts';
import { JoinedCells } from './federated-cells.ts';

let cells: JoinedCells;
beforeAll(async () => {
  cells = await JoinedCells.start(3);
});
afterAll(() => cells.stop());

let sent = 0;
/** One span of a new trace, to one cell. Returns the id of the trace. */
async function send(cell: number, service = 'shop', traceId = `${(sent += 1)}`.padStart(32, 'e')): Promise<string> {
  const attributes = [{ key: 'service.name', value: { stringValue: service } }];
  const spanId = `${(sent += 1)}`.padStart(16, '0');
  const spans = [{ traceId, spanId, startTimeUnixNano: '1', endTimeUnixNano: '2' }];
  const answer = await fetch(`${cells.nodes[cell]?.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource: { attributes }, scopeSpans: [{ spans }] }] }),
  });
  expect(answer.status).toBe(200);
  return traceId;
}

interface Batch {
  readonly traceIds: readonly string[];
  readonly next: string;
}

async function poll(path: string): Promise<Batch> {
  const answer = await fetch(cells.url + path);
  const text = await answer.text();
  expect(answer.status, text).toBe(200);
  const events = JSON.parse(text) as { readonly data: { readonly traceIds: readonly string[] } }[];
  return {
    traceIds: events.flatMap(({ data }) => data.traceIds).toSorted(),
    next: /<(.+)>/.exec(answer.headers.get('link') ?? '')?.[1] ?? '',
  };
}

test('a poller gets the events of all cells, and goes on where it was in each', async () => {
  const begin = await poll('/api/v1/events');
  expect(begin.traceIds).toEqual([]);
  const first = [await send(0), await send(1), await send(0)];
  const page = await poll(begin.next);
  expect(page.traceIds).toEqual(first.toSorted());
  const second = await send(2);
  expect((await poll(page.next)).traceIds).toEqual([second]);
  expect((await poll('/api/v1/events?after=0')).traceIds).toEqual([...first, second].toSorted());
});

test('a poller waits for the first event, wherever it comes', async () => {
  const { next } = await poll('/api/v1/events?service=wanted');
  const polled = poll(`${next}&timeout=20s`);
  await send(0, 'other');
  const wanted = await send(1, 'wanted');
  const page = await polled;
  expect(page.traceIds).toEqual([wanted]);
  expect((await poll(page.next.replace('20s', '0s'))).traceIds).toEqual([]);
});

test('a listener misses nothing of a cell that is silent for a while', async () => {
  const url = `${cells.url}/api/v1/events`;
  const stop = new AbortController();
  const before = listen(url, { signal: stop.signal });
  const { place: begin } = (await before.next()).value as Heard;
  const one = await send(0);
  const heard = await nextEvent(before);
  expect(heard.traceIds).toEqual([one]);
  cells.silent.add(2);
  const missed = await send(2);
  const after = listen(url, { after: heard.place, signal: stop.signal });
  const other = await send(1);
  expect((await nextEvent(after)).traceIds).toEqual([other]);
  cells.silent.clear();
  expect((await nextEvent(after)).traceIds).toEqual([missed]);
  const all = listen(url, { after: begin, signal: stop.signal });
  const again = [await nextEvent(all), await nextEvent(all), await nextEvent(all)].flatMap(({ traceIds }) => traceIds);
  expect(again.toSorted()).toEqual([one, missed, other].toSorted());
  stop.abort();
});

async function nextEvent(
  heard: AsyncIterator<Heard, void>,
): Promise<{ readonly place: string; readonly traceIds: readonly string[] }> {
  for (;;) {
    const { place, event } = (await heard.next()).value as Heard;
    if (event !== null) return { place, traceIds: event.data.traceIds };
  }
}

test('a live tail shows a trace with its spans from all cells', async () => {
  const stop = new AbortController();
  const tail = await fetch(`${cells.url}/api/v1/tail?q={service:a}{service:b}`, { signal: stop.signal });
  const heard = readServerSentEvents(tail.body as ReadableStream<Uint8Array<ArrayBuffer>>);
  await heard.next();
  const trace = await send(0, 'a');
  await send(1, 'b', trace);
  for (;;) {
    const { data } = (await heard.next()).value as ServerSentEvent;
    if (data === null) continue;
    expect(JSON.parse(data)).toMatchObject({ traces: [{ traceId: trace, spans: 2 }] });
    break;
  }
  stop.abort();
});

test('an id that means nothing is refused', async () => {
  expect((await fetch(`${cells.url}/api/v1/events?after=12`)).status).toBe(400);
  expect((await fetch(`${cells.url}/api/v1/events?after=c1:00000000-7`)).status).toBe(410);
});
