/** An aggregation across cells reports the log records that its cells could not join (rule GW5 in docs/protocol.md). */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { failoverHeader, gatewayHeader } from '../../../src/api/auth/authorizer.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { postSpans, sendSpans, toNs } from '../../support/json-spans.ts';
import { ProxiedCells } from '../proxied-cells.ts';

const startMs = getFixtureStartMs(10);
let setup: ProxiedCells<'a' | 'b'>;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, b: null });
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  const [a, b] = [setup.cells.a.node.url, setup.cells.b.node.url];
  const values = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'opal', 'gen_ai.usage.input_tokens': 7 };
  const span = { id: 's', startNs: toNs(startMs), endNs: toNs(startMs + 10), values };
  for (const trace of ['split', 'whole', 'copied']) await sendSpans(a, [{ ...span, trace, name: trace }]);
  await postSpans(b, [{ ...span, trace: 'copied', name: 'copied' }], { [gatewayHeader]: '1', [failoverHeader]: '1' });
  for (const [cell, trace, key] of [
    [b, 'split', 'split'],
    [a, 'whole', 'whole'],
    [b, 'orphan', 'orphan'],
    [a, 'copied', 'left'],
    [b, 'copied', 'right'],
  ] as const)
    await sendLogs(cell, [
      { trace, span: 's', timeNs: toNs(startMs + 300_000), eventName: 'paid', values: { [key]: 5 } },
    ]);
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

async function read(path: string, fromMs = startMs - 60_000) {
  const toMs = fromMs + 120_000;
  const response = await fetch(
    path.startsWith('{')
      ? `${url}/tempo/api/metrics/query_range?q=${path}&start=${fromMs}000000&end=${toMs}000000`
      : `${url}/api/v1/${path}&from=${fromMs}&to=${toMs}`,
  );
  return { status: response.status, partial: response.headers.get('quorate-gaps'), body: await response.json() };
}

const complete = { status: 200, partial: null };
const incomplete = { isComplete: false, warnings: [expect.stringContaining('log records')] };
const partialMetric = { status: 'PARTIAL', message: expect.stringContaining('log records') };

describe.each([
  ['aggregate?q=KEY=5', incomplete],
  ['aggregate?q=-KEY=5', incomplete],
  ['aggregate?by=KEY', incomplete],
  ['aggregate?measure=sum(KEY)', incomplete],
  ['aggregate?measure=distinct(KEY)', incomplete],
  ['traces/histogram?q=name=KEY KEY=5', { counted: { atLeast: 0, atMost: 1 } }],
  ['traces/histogram?q=name=KEY -KEY=5', { counted: { atLeast: 0, atMost: 1 } }],
  ['groups?by=service&q=name=KEY KEY=5', { counted: { atLeast: 0, atMost: 1 } }],
  ['groups?by=KEY', {}],
  ['usual?q=KEY=5', {}],
  ['{ event.KEY = 5 } | rate()', partialMetric],
  ['{} | rate() by (event.KEY)', partialMetric],
  ['{} | sum_over_time(event.KEY)', partialMetric],
])('%s', (path, body) => {
  test('reports a record whose span is in another cell', async () => {
    expect(await read(path.replaceAll('KEY', 'split'))).toMatchObject({ partial: 'split-records', body });
  });

  test('is complete if the span is in the same cell, in no cell, or outside the time range', async () => {
    for (const key of ['whole', 'orphan']) expect(await read(path.replaceAll('KEY', key))).toMatchObject(complete);
    expect(await read(path.replaceAll('KEY', 'split'), startMs - 600_000)).toMatchObject(complete);
  });
});

test('a metric that reads every record reports a split one', async () => {
  expect((await read('{} | rate() by (event:name)')).body).toMatchObject(partialMetric);
});

test.each(['q=left=5 right=5', 'q=name=copied -right=5', 'q=left=5&measure=sum(right)'])(
  'the aggregation %s reports that two copies of a span have different records',
  async (query) => {
    expect((await read(`aggregate?${query}`)).body).toMatchObject(incomplete);
  },
);

test.each(['split=5', 'left=5 right=5'])('the usage of %s counts the joined trace', async (q) => {
  const { body } = await read(`usage?by=model&q=${q}`);
  expect(body).toMatchObject({ usage: [{ value: 'opal', calls: 1 }] });
  expect(body).not.toHaveProperty('approximate');
});

test('an aggregation is incomplete if a cell cannot search for its records', async () => {
  setup.cells.b.fault = ({ url: path = '' }) =>
    path.startsWith('/api/v1/traces?')
      ? { status: 400, body: { error: { code: 'bad-request', message: 'the query is too long' } } }
      : null;
  expect((await read('aggregate?by=whole')).body).toMatchObject(incomplete);
  expect(await read('aggregate?by=service')).toMatchObject(complete);
});

test('a count fails if a cell runs out of time for its upper bound', async () => {
  const { b } = setup.cells;
  b.fault = async ({ url: path = '' }) => {
    if (!path.startsWith('/api/v1/traces/histogram?')) return null;
    const body = (await (await fetch(`${b.node.url}${path}`)).json()) as object;
    return { status: 200, body: { ...body, searchedTo: `${toNs(startMs)}` } };
  };
  expect(await read('groups?by=service&q=split=5')).toMatchObject({ status: 503 });
});

test.each(['aggregate', 'search'])('quorate trace %s --by fails', async (command) => {
  const { code, stdout, stderr } = await runCli(['trace', command, 'last:1d', '--by', 'split', '--url', url]);
  expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('log records')]);
});
