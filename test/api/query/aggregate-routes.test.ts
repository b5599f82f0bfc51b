/** Aggregations of unusual values, their errors, and their presentation in the CLI and in MCP. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { listAggregateNotes } from '../../../src/common/aggregate-table.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { type PlainAttributes, sendLogs, toKeyValues } from '../../support/json-logs.ts';
import { type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { type AggregateParameters, fetchAggregate, overrideLimit, requestAggregate } from './aggregate-client.ts';
import { failoverHeader, gatewayHeader } from '../../../src/api/auth/authorizer.ts';

const startNs = toNs(Date.now() - 60_000);
const createSpan = (service: string, id: string, values: PlainAttributes, ...events: PlainAttributes[]): JsonSpan => ({
  trace: id,
  id,
  service,
  startNs,
  endNs: startNs + 2_000_000n,
  fields: {
    attributes: toKeyValues(values),
    events: events.map((event) => ({ name: 'paid', attributes: toKeyValues(event) })),
  },
});

let cells: FederatedCells;
let url: string;
beforeAll(async () => {
  cells = await FederatedCells.start(2);
  url = cells.nodes[0]?.url ?? '';
  await sendSpans(url, [
    createSpan('values', 'repeated', { cents: 5 }, { cents: 5 }),
    createSpan('values', 'events', {}, { cents: 1 }, { cents: 2 }),
    createSpan('values', 'array', { cents: [10, 10, 0.5] }),
    createSpan('values', 'string', { cents: '7' }),
    createSpan('values', 'text', { cents: 'free' }),
    createSpan('values', 'records', {}),
    createSpan('tags', 'both', { tag: ['a', 'b'] }),
    createSpan('tags', 'one', { tag: 'a' }),
    createSpan('tags', 'other', { tag: 'c' }),
    createSpan('tags', 'none', {}),
    createSpan('pay', 'p1', { merchant: '=a,b', cents: '-9007199254740993' }),
    createSpan('pay', 'p2', { merchant: 'elm', cents: 250 }),
    createSpan('pay', 'p3', {}),
  ]);
  const record = { trace: 'records', span: 'records', service: 'values', timeNs: startNs, eventName: 'refund' };
  await sendLogs(
    url,
    [100, 200].map((cents) => ({ ...record, values: { cents, reason: 'late' } })),
  );
});
afterAll(() => cells.stop());

test('sums arrays, decimal strings, events and log records, but not an event that repeats an attribute', async () => {
  const parameters = { q: 'service:values', by: 'operation', measure: 'sum(cents)', order: 'asc' };
  const { groups, measures } = await fetchAggregate(cells.url, parameters);
  expect(groups.map(({ key, values }) => `${key[0]} ${values[0]}`)).toEqual([
    'events 3',
    'repeated 5',
    'string 7',
    'array 20.5',
    'records 300',
    'text null',
  ]);
  expect(measures).toEqual([{ name: 'sum(cents)', unit: 'number', isApproximate: false, missing: 1 }]);
});

test('groups by, and counts the values of, an attribute that only log records have', async () => {
  expect(await fetchAggregate(url, { q: 'service:values', by: 'reason' })).toMatchObject({
    by: [{ name: 'reason', missing: 5 }],
    groups: [
      { key: [null], spans: 5 },
      { key: ['late'], spans: 1 },
    ],
  });
  expect((await fetchAggregate(url, { measure: 'distinct(reason)' })).total.values).toEqual([1]);
});

test.each([1, 1_000])('a span with two values is in both groups, and once in the total (%i tallies)', async (max) => {
  overrideLimit('aggregateTalliesMax', max);
  const result = await fetchAggregate(cells.url, { q: 'service:tags', by: ['service', 'tag'], limit: 2, step: 'auto' });
  expect(result).toMatchObject({
    groups: [{ spans: 2, query: 'service:tags tag=a' }, { spans: 1 }],
    others: { spans: 2 },
    total: { spans: 4 },
    by: [{ missing: 0 }, { missing: 1 }],
    groupCount: 4,
  });
  for (const row of [...result.groups, result.others, result.total])
    expect((await fetchAggregate(url, { q: row?.query ?? '' })).total.spans).toBe(row?.spans);
});

test.each([
  ['tag', true],
  ['operation', false],
])('the notes report whether the groups of %s overlap', async (by, hasOverlap) => {
  const notes = listAggregateNotes(await fetchAggregate(url, { q: 'service:tags', by }), String);
  expect(notes.some((note) => note.includes('overlap'))).toBe(hasOverlap);
});

test.each<AggregateParameters>([
  { measure: 'total' },
  { measure: 'count(cents)' },
  { measure: 'sum(a),sum(b)' },
  { measure: 'sum(service)' },
  { measure: 'distinct' },
  { measure: 'p999' },
  { by: ['a', 'b', 'c', 'd'] },
  { by: 'a,b' },
  { sort: 'p99' },
  { step: 'soon' },
  { heatmap: 'status' },
  { measures: 'p99' },
])('rejects %j', async (parameters) => {
  expect(await (await requestAggregate(url, parameters)).json()).toMatchObject({ error: { code: 'bad-request' } });
});

test('an unavailable cell fails the request, or marks a stale result and fails the command', async () => {
  cells.downCells.add(1);
  onTestFinished(() => cells.downCells.clear());
  expect((await requestAggregate(cells.url, {})).status).toBe(503);
  const { code, stdout } = await runCli(['trace', 'aggregate', '--url', cells.url, '--consistency', 'stale', '--json']);
  expect(JSON.parse(stdout)).toMatchObject({ isComplete: false, warnings: [expect.stringContaining('c2')] });
  expect(code).toBe(1);
});

const csvLines = [
  'merchant,sum(cents),p99(duration)',
  'elm,250,2000000',
  `"'=a,b",-9007199254740993,2000000`,
  '(not set),,2000000',
];

test('the CLI prints a table, or CSV with its notes on stderr', async () => {
  const args = [
    'trace',
    'aggregate',
    'service:pay',
    '-error',
    '--url',
    url,
    '--by',
    'merchant',
    '--measure',
    'sum(cents),p99',
  ];
  const [table, csv] = await Promise.all([runCli(args), runCli([...args, '--format', 'csv'])]);
  expect(table.stdout).toMatch(/^elm +250 +2.00 ms$[^]*^\(total\) +-9007199254740743 [^]*1 of 3 spans/m);
  expect(csv).toEqual({ code: 0, stdout: `${csvLines.join('\r\n')}\r\n`, stderr: expect.stringContaining('1 of 3') });
});

test.each([
  ['table', 'elm | 250 | 2.00 ms'],
  ['csv', csvLines.join('\n')],
  ['json', '"values":["-9007199254740993",2000000]'],
])('the MCP tool returns the format %s', async (format, expected) => {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp`)));
  onTestFinished(() => client.close());
  const args = { query: 'service:pay', by: ['merchant'], measures: ['sum(cents)', 'p99'], format };
  const { content } = await client.callTool({ name: 'aggregate_spans', arguments: args });
  expect(content).toMatchObject([{ text: expect.stringContaining(expected) }]);
});

test('a resent span counts once in its cell, and makes the result approximate after a failover', async () => {
  const spans = [createSpan('resent', 'r1', { cents: 5 })];
  const parameters = { q: 'service:resent', measure: 'sum(cents)' };
  await sendSpans(url, spans);
  await sendSpans(url, [...spans, createSpan('resent', 'r2', { cents: 1 })]);
  expect(await fetchAggregate(cells.url, parameters)).toMatchObject({ counted: 'all', total: { values: [6] } });
  await sendSpans(cells.nodes[1]?.url ?? '', spans, { [gatewayHeader]: '1', [failoverHeader]: '1' });
  expect(await fetchAggregate(cells.url, parameters)).toMatchObject({
    counted: { atLeast: 2, atMost: 3 },
    measures: [{ isApproximate: true }],
  });
});

test('a node in ap mode measures the spans that it has just acknowledged, once each', async () => {
  const node = await TestNode.start({ mode: 'ap' });
  onTestFinished(() => node.stop());
  for (const count of [1, 2, 3]) {
    await sendSpans(node.url, [createSpan('local', `l${count}`, { cents: 5 })]);
    const { total } = await fetchAggregate(node.url, { measure: ['sum(cents)', 'traces'] });
    expect(total.values).toEqual([5 * count, count]);
  }
});
