/** A gateway never silently omits a cell that has been added, or whose proxy has lost its route. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTraceId, ProxiedCells } from '../proxied-cells.ts';
import { TestGateway } from '../test-gateway.ts';

const traceId = createTraceId();
let setup: ProxiedCells<'a' | 'b'>;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: null });
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  await setup.cells.b.storeTrace(traceId);
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

/** Locks the body immediately, because `fetch` cancels an unlocked one when its response is garbage collected. */
async function openEventStream(
  streamUrl: string,
  headers: object = {},
): Promise<ReturnType<typeof readServerSentEvents>> {
  const { body } = await fetch(streamUrl, { headers: { accept: 'text/event-stream', ...headers } });
  return readServerSentEvents((body ?? expect.fail('the stream has no body')).pipeThrough(new TransformStream()));
}

test.each([`traces/${traceId}`, 'traces', 'services', 'map'])("a proxy's 404 makes /api/v1/%s fail", async (path) => {
  setup.cells.b.fault = () => ({ status: 404, body: { message: 'no route' } });
  expect((await fetch(`${url}/api/v1/${path}`)).status).toBe(503);
});

test('an event stream ends after a cell is added, and its cursor resumes with the events of that cell', async () => {
  const file = join(setup.directory, 'growing.json');
  const writeCells = (...names: readonly ('a' | 'b')[]): void =>
    writeFileSync(
      file,
      JSON.stringify({ cells: names.map((name) => ({ name, state: 'write', urls: [setup.cells[name].proxyUrl] })) }),
    );
  writeCells('a');
  const gateway = await TestGateway.start({ cells: file });
  onTestFinished(() => gateway.stop());
  const stream = await openEventStream(`${gateway.url}/api/v1/events`);
  writeCells('a', 'b');
  await eventually('the new cell', async () => (await fetch(`${gateway.url}/api/v1/traces/${traceId}`)).ok);
  const laterTraceId = createTraceId();
  await setup.cells.a.storeTrace(laterTraceId);

  let cursor = '';
  for await (const { id, data } of stream) {
    expect(data).toBeNull();
    cursor = id;
  }
  const events = await (await fetch(`${gateway.url}/api/v1/events?after=${encodeURIComponent(cursor)}`)).text();
  expect([events.includes(traceId), events.includes(laterTraceId)]).toEqual([true, true]);
});

describe.each(['events', 'tail'])('/api/v1/%s', (route) => {
  const describeCell = (name: 'a' | 'b', overrides: object = {}): object => ({
    name,
    state: 'write',
    urls: [setup.cells[name].proxyUrl],
    ...overrides,
  });

  /** Starts a gateway with cell a and `others`. `replaceOthers` resolves once the gateway has applied the change. */
  async function startGateway(
    others: readonly object[],
  ): Promise<{ readonly routeUrl: string; readonly replaceOthers: (cells: readonly object[]) => Promise<void> }> {
    const file = join(setup.directory, 'changing.json');
    const writeCells = (cells: readonly object[]): void =>
      writeFileSync(file, JSON.stringify({ cells: [describeCell('a'), ...cells] }));
    writeCells(others);
    const gateway = await TestGateway.start({ cells: file });
    onTestFinished(() => gateway.stop());
    return {
      routeUrl: `${gateway.url}/api/v1/${route}`,
      replaceOthers: (cells) => {
        writeCells(cells);
        return gateway.reloadFiles();
      },
    };
  }

  async function openSocket(routeUrl: string): Promise<WebSocket> {
    const socket = new WebSocket(routeUrl.replace('http', 'ws'));
    onTestFinished(() => socket.terminate());
    await once(socket, 'open');
    return socket;
  }

  async function expectDelivery(socket: WebSocket, cell: 'a' | 'b'): Promise<void> {
    const id = createTraceId();
    const [[message]] = await Promise.all([once(socket, 'message'), setup.cells[cell].storeTrace(id)]);
    expect(String(message)).toContain(id);
  }

  test.each<[string, () => object[], () => object[]]>([
    ['added', () => [], () => [describeCell('b')]],
    ['removed', () => [describeCell('b')], () => []],
    ['marked as gone', () => [describeCell('b')], () => [describeCell('b', { state: 'gone' })]],
    ['given new URLs', () => [describeCell('b')], () => [describeCell('b', { urls: [setup.cells.b.node.url] })]],
  ])('closes a WebSocket with "going away" after a cell is %s', async (_, listBefore, listAfter) => {
    const { routeUrl, replaceOthers } = await startGateway(listBefore());
    const socket = await openSocket(routeUrl);
    const closed = once(socket, 'close');
    await replaceOthers(listAfter());
    await setup.cells.a.storeTrace(createTraceId());
    expect((await closed)[0]).toBe(1001);
    await expectDelivery(await openSocket(routeUrl), 'a');
  });

  test('a WebSocket covers an added cell, and stays open when only its state and weight change', async () => {
    const { routeUrl, replaceOthers } = await startGateway([]);
    await replaceOthers([describeCell('b', { state: 'read' })]);
    const socket = await openSocket(routeUrl);
    await replaceOthers([describeCell('b', { weight: 2 })]);
    await expectDelivery(socket, 'b');
  });

  test('an event stream ends after a cell is removed, and its cursor resumes without a gap', async () => {
    const { routeUrl, replaceOthers } = await startGateway([describeCell('b')]);
    const stream = await openEventStream(routeUrl);
    await replaceOthers([]);
    const id = createTraceId();
    await setup.cells.a.storeTrace(id);
    let cursor = '';
    for await (const event of stream) cursor = event.id;
    let firstMessage: string | null = null;
    for await (const { data } of await openEventStream(routeUrl, { 'last-event-id': cursor })) {
      firstMessage = data;
      if (data !== null) break;
    }
    expect(firstMessage).toContain(id);
  });
});
