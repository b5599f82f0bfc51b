/** A gateway never silently omits a cell that has been added, or whose proxy has lost its route. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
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
  const { body } = await fetch(`${gateway.url}/api/v1/events`, { headers: { accept: 'text/event-stream' } });
  writeCells('a', 'b');
  await eventually('the new cell', async () => (await fetch(`${gateway.url}/api/v1/traces/${traceId}`)).ok);
  const laterTraceId = createTraceId();
  await setup.cells.a.storeTrace(laterTraceId);

  let cursor = '';
  for await (const { id, data } of readServerSentEvents(body ?? expect.fail('the stream has no body'))) {
    expect(data).toBeNull();
    cursor = id;
  }
  const events = await (await fetch(`${gateway.url}/api/v1/events?after=${encodeURIComponent(cursor)}`)).text();
  expect([events.includes(traceId), events.includes(laterTraceId)]).toEqual([true, true]);
});
