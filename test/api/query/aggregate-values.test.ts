/** Exact values, model costs and keys of the root span, through the routes of nodes and gateways. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { formatAggregateRows } from '../../../src/common/aggregate-table.ts';
import { agentPrices, createAgentRun, fetchUsage } from '../../gateway/agent-runs.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import { getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { previewDeletion } from '../deletion/deletion-client.ts';
import { TestNode } from '../test-node.ts';
import { type AggregateParameters, fetchAggregate, overrideLimit } from './aggregate-client.ts';

const startNs = toNs(Date.now() - 60_000);
const createSpan = (service: string, id: string, values: PlainAttributes, trace = id): JsonSpan => ({
  ...{ trace, id, service, startNs, endNs: startNs + 1n },
  fields: { attributes: toKeyValues(values) },
});
/** Without a timeout, a loaded machine could leave the result incomplete. */
const aggregate = (url: string, parameters: AggregateParameters) =>
  fetchAggregate(url, { timeout: '5m', ...parameters });

let cells: FederatedCells;
let node: TestNode;
const prices = join(createTestDirectory('aggregate-values', afterAll), 'prices.json');
const traceCount = 150;

beforeAll(async () => {
  writeFileSync(prices, JSON.stringify(agentPrices));
  const start = (): Promise<TestNode> => TestNode.start({ prices });
  const [a, b, single] = await Promise.all([start(), start(), start()]);
  [cells, node] = [await FederatedCells.fromNodes([a, b]), single];
  // Adjacent spans go to different cells.
  const spans = [
    ...['19.99', '5.01', '0.10', '-25.10', '0.12345678'].map((amount) => createSpan('ledger', amount, { amount })),
    ...Array.from({ length: traceCount }, (_, n) => [
      createSpan('web', `root ${n}`, { 'user.id': `u${n % 2}` }, `order ${n}`),
      { ...createSpan('pay', `pay ${n}`, { cents: 10 }, `order ${n}`), parent: `root ${n}` },
    ]).flat(),
    ...['first', 'second'].flatMap((run) => createAgentRun(run)),
    ...[1, 2].map((version) => createSpan('twice', 'twice', { version })),
    createSpan('free', 'unpriced', {
      'gen_ai.operation.name': 'chat',
      'gen_ai.request.model': 'unknown',
      'gen_ai.usage.input_tokens': 5,
    }),
  ];
  await sendSpans(node.url, spans);
  for (const [cell, { url }] of [a, b].entries())
    await sendSpans(
      url,
      spans.filter((_, n) => n % 2 === cell),
    );
});
afterEach(() => cells.responseTransforms.clear());
afterAll(() => Promise.all([cells.stop(), node.stop()]));

test('a gateway adds the decimals of its cells exactly, and the table shows all digits', async () => {
  const response = await aggregate(cells.url, { q: 'service:ledger', measure: 'sum(amount)' });
  expect(response).toMatchObject({ total: { values: [0.12345678] }, measures: [{ isApproximate: false }] });
  expect(formatAggregateRows(response, String)[1]).toEqual(['0.12345678']);
});

test('a gateway groups by a root span that is in another cell, and counts one version of a span', async () => {
  const { groups } = await aggregate(cells.url, { q: 'service:pay', measure: 'sum(cents)', by: 'root.user.id' });
  expect(groups.map(({ key, values }) => [...key, ...values])).toEqual([
    ['u0', 5 * traceCount],
    ['u1', 5 * traceCount],
  ]);
  expect((await aggregate(cells.url, { q: '{service:twice} {root}' })).total.values).toEqual([1]);
});

test('a column can show an attribute of the root span', async () => {
  const search = { q: 'service:pay', limit: '1', columns: 'root.service,quorate.tenant' };
  const { traces } = await getJson<{ traces: { columns: object }[] }>(`${node.url}/api/v1/traces`, search);
  expect(traces[0]?.columns).toEqual({ 'root.service': ['web'], 'quorate.tenant': ['default'] });
});

test('the cost by model equals that of the usage report, on a node and through a gateway', async () => {
  const { usage } = await fetchUsage(node.url, { by: 'model' });
  const expected = usage.flatMap(({ value, cost }) => (cost === null ? [] : [[value, expect.closeTo(cost, 10)]]));
  expect(expected).not.toEqual([]);
  for (const { url } of [node, cells]) {
    const { groups, measures, warnings } = await aggregate(url, { q: '-service:twice', measure: 'cost', by: 'model' });
    const priced = groups.filter(({ values }) => values[0] !== null);
    expect(Object.fromEntries(priced.map(({ key, values }) => [key[0], values[0]]))).toEqual(
      Object.fromEntries(expected),
    );
    expect([measures[0]?.isApproximate, warnings]).toEqual([true, [expect.stringContaining('--prices')]]);
    const byRoot = await aggregate(url, { q: '-service:twice -service:free', measure: 'cost', by: 'root.name' });
    expect(byRoot).toMatchObject({ measures: [{ isApproximate: false }], warnings: [] });
    expect(byRoot.groups[0]?.values).toEqual(byRoot.total.values);
  }
});

test('a changed hash key marks the groups and distinct counts of the hashed attribute', async () => {
  const startWithKey = async (byte: number): Promise<TestNode> => {
    const redaction = { remove: [], hash: ['user.id'], hashKey: Buffer.alloc(32, byte), cards: false, prompts: false };
    const server = await TestNode.start({ redaction });
    await sendSpans(server.url, [createSpan('pay', `key ${byte}`, { 'user.id': 'ada', cents: 100, zone: 'eu' })]);
    return server;
  };
  const hashed = await FederatedCells.fromNodes([await startWithKey(1), await startWithKey(2)]);
  onTestFinished(() => hashed.stop());
  const listMarks = async (url: string, by: string[] = []) =>
    (await aggregate(url, { by, measure: ['distinct(user.id)', 'distinct(zone)', 'sum(cents)'] })).measures.map(
      ({ isApproximate }) => isApproximate,
    );
  expect(await listMarks(hashed.url)).toEqual([true, false, false]);
  expect(await listMarks(hashed.url, ['root.user.id'])).toEqual([true, true, true]);
  expect(await listMarks(hashed.nodes[0]?.url ?? '', ['user.id'])).toEqual([false, false, false]);
});

test('a deletion matches inside maps, and reports a key inside a JSON string with a condition that works', async () => {
  overrideLimit('searchWorkMs', 60_000);
  const server = await TestNode.start();
  onTestFinished(() => server.stop());
  await sendSpans(server.url, [
    createSpan('shop', 'map', { payment: { account: '4711' } }),
    createSpan('shop', 'json', { metadata: '{"user_id": "u17", "plan": {"id": 5}}' }),
    createSpan('shop', 'other user', { metadata: '{"user_id": "u170"}' }),
    createSpan('shop', 'both', { order: 'o1', request: '{"order":"o1"}' }),
  ]);
  for (const where of ['payment.account=4711', 'order=o1'])
    expect(await previewDeletion(server, { where }), where).toMatchObject({
      traceIds: [expect.any(String)],
      complete: true,
    });
  expect(await previewDeletion(server, { where: 'metadata.user_id=u1' })).toMatchObject({
    traceIds: [],
    complete: true,
  });
  for (const where of ['metadata.user_id=u17', 'user_id=u17', 'metadata.plan.id=5']) {
    const { traceIds, complete, gaps } = await previewDeletion(server, { where });
    expect([where, traceIds, complete, gaps[0]?.reason]).toEqual([where, [], false, 'json-string']);
    const suggestion = gaps[0]?.message.split('use: ')[1] ?? '';
    expect(await previewDeletion(server, { where: suggestion }), suggestion).toMatchObject({
      traceIds: [expect.any(String)],
      complete: true,
    });
  }
});
