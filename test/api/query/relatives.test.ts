/** `parent_service:`, `callee:` and `caller:` in every read that takes a query, on a node and across two cells. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { spanKind } from '../../../src/otlp/constants.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveSpanId, deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { assertSearchable } from '../../../src/backup/backup-search.ts';
import { requireArchiveSupport } from '../../../src/query/archive-support.ts';
import { relativeKeywords } from '../../../src/query/language/keywords.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { readServerSentEvents } from '../../../src/common/server-sent-events.ts';
import { trimLog } from '../../support/trim-log.ts';

const { server, client, producer, consumer, internal } = spanKind;
const startMs = getFixtureStartMs(30);
const range = { from: `${startMs}`, to: `${startMs + 60_000}` };

/** The name of a span is `trace/id`. */
function createSpan(path: string, service: string, kind: number, fields: Partial<JsonSpan> = {}): JsonSpan {
  const [trace = '', id = ''] = path.split('/');
  const startNs = toNs(startMs + 1_000);
  return { trace, id, name: path, service, kind, startNs, endNs: startNs + toNs(5), ...fields };
}
const failed = { status: { code: 2 } };
const earlyNs = toNs(startMs - 600_000);
const spans = [
  // `web` and `stock` are both in this trace, but do not call each other.
  createSpan('chain/web', 'web', server),
  createSpan('chain/to-cart', 'web', client, { parent: 'web', values: { cents: 5 } }),
  createSpan('chain/cart', 'cart', server, { parent: 'to-cart' }),
  createSpan('chain/to-stock', 'cart', client, { parent: 'cart', fields: failed }),
  createSpan('chain/stock', 'stock', server, { parent: 'to-stock', fields: failed }),
  createSpan('direct/to-stock', 'web', client, { values: { cents: 7 } }),
  createSpan('direct/stock', 'stock', server, { parent: 'to-stock' }),
  createSpan('direct/unanswered', 'web', client, { values: { cents: 100 } }),
  createSpan('nested/library', 'web', client, { values: { 'server.address': 'stock.svc', cents: 20 } }),
  createSpan('nested/socket', 'web', internal, { parent: 'library' }),
  createSpan('nested/stock', 'stock', server, { parent: 'socket' }),
  createSpan('shared/call', 'web', client, { name: 'shared/client' }),
  createSpan('shared/call', 'cart', server, { name: 'shared/server' }),
  createSpan('shared/work', 'cart', internal, { parent: 'call' }),
  createSpan('queue/send', 'web', producer, { values: { 'messaging.destination.name': 'orders' } }),
  createSpan('queue/take', 'stock', consumer, { parent: 'send', values: { 'messaging.destination.name': 'orders' } }),
  createSpan('early/job', 'batch', internal, { startNs: earlyNs, endNs: earlyNs + toNs(5) }),
  createSpan('early/stock', 'stock', server, { parent: 'job' }),
  createSpan('orphan/stock', 'stock', server, { parent: 'missing' }),
];
const cases: readonly (readonly [string, readonly string[]])[] = [
  ['service:web callee:stock', ['direct/to-stock', 'nested/library']],
  ['service:web callee:stock error', []],
  ['callee:stock error', ['chain/to-stock']],
  ['callee:/^ca/', ['chain/to-cart', 'shared/client']],
  ['kind:client -callee:*', ['direct/unanswered']],
  ['service:web kind:client (callee:cart or -callee:*)', ['chain/to-cart', 'direct/unanswered', 'shared/client']],
  ['caller:web', ['chain/cart', 'direct/stock', 'nested/stock', 'shared/server']],
  ['service:stock parent_service:web -caller:*', ['queue/take']],
  ['service:cart parent_service:cart', ['chain/to-stock', 'shared/work']],
  ['parent_service:batch', ['early/stock']],
  ['-root -parent_service:*', ['orphan/stock']],
  ['callee:stock outcome=retried', ['direct/to-stock']],
  ['{service:stock} !{caller:*}', ['queue/take', 'early/stock', 'orphan/stock']],
  ['{kind:client} {service:stock caller:cart}', ['chain/to-cart', 'chain/to-stock']],
  ['{callee:cart} or {kind:consumer}', ['chain/to-cart', 'shared/client', 'queue/take']],
];

let node: TestNode;
let cells: FederatedCells;
beforeAll(async () => {
  node = await TestNode.start();
  cells = await FederatedCells.start(2);
  const [first, second] = cells.nodes as [TestNode, TestNode];
  const unfinished = createSpan('direct/to-stock', 'web', client, { endNs: 0n });
  const timeNs = toNs(startMs + 1_001);
  const records = [
    { trace: 'direct', span: 'to-stock', timeNs, eventName: 'retry', values: { outcome: 'retried' } },
    // The span of this record is missing, so it is nobody's parent.
    { trace: 'orphan', span: 'missing', timeNs, eventName: 'note', values: { note: 'lost' } },
  ];
  for (const batch of [[unfinished], spans, spans.slice(0, 8)]) await sendSpans(node.url, batch);
  await sendLogs(node.url, records);
  // Every call crosses cells.
  await sendSpans(
    first.url,
    spans.filter(({ kind }) => kind === server),
  );
  await sendSpans(second.url, [unfinished, ...spans.filter(({ kind }) => kind !== server), ...spans.slice(0, 8)]);
  await sendLogs(first.url, records);
});
afterAll(() => Promise.all([node.stop(), cells.stop()]));

const toTraceIds = (names: readonly string[]): Set<string> =>
  new Set(names.map((name) => deriveTraceId(name.split('/')[0] ?? '')));

describe.each([
  ['a node', () => node.url],
  ['a gateway', () => cells.url],
])('on %s', (_, getUrl) => {
  const read = <Body>(path: string, parameters: Record<string, string>): Promise<Body> =>
    getJson(`${getUrl()}/api/v1/${path}`, { ...range, ...parameters });

  test.each(cases)('%s selects %j in every read', async (q, names) => {
    for (const order of ['newest', 'oldest', 'longest']) {
      const { traces } = await read<{ traces: { traceId: string }[] }>('traces', { q, order });
      expect(new Set(traces.map(({ traceId }) => traceId)), order).toEqual(toTraceIds(names));
    }
    const { counts } = await read<{ counts: number[] }>('traces/histogram', { q });
    expect(sumCounts(counts)).toBe(names.length);
    const { groups, isComplete } = await read<AggregateResponse>('aggregate', { q, measure: 'count', by: 'operation' });
    expect(Object.fromEntries(groups.map(({ key, values }) => [key[0], values[0]]))).toEqual(
      Object.fromEntries(names.map((name) => [name, 1])),
    );
    expect(isComplete).toBe(true);
    const parameters = new URLSearchParams({ ...range, q, column: 'operation', format: 'csv' });
    const csv = await (await fetch(`${getUrl()}/api/v1/export/spans?${String(parameters)}`)).text();
    expect(csv.trim().split(/\r?\n/).slice(1).toSorted()).toEqual(names.toSorted());
  });

  test.each([
    ['callee:stock', { measure: 'sum(cents)' }, 27],
    ['(callee:cart or cents=100)', { measure: 'sum(cents)' }, 105],
    ['callee:* -cents=7', { measure: 'sum(cents)' }, 25],
    ['callee:stock', { measure: 'count', by: 'root.service' }, 3],
    ['callee:stock', { measure: 'traces' }, 3],
  ])('measures %s by %j', async (q, parameters, total) => {
    expect((await read<AggregateResponse>('aggregate', { q, ...parameters })).total.values).toEqual([total]);
  });

  test('lists only the matching spans of each trace', async () => {
    type Page = { traces: { matching: { spanId: string }[] }[] };
    const { traces } = await read<Page>('traces', { q: 'callee:stock error', matching: '10' });
    expect(traces.flatMap(({ matching }) => matching.map(({ spanId }) => spanId))).toEqual([deriveSpanId('to-stock')]);
  });

  test.each([
    ['usual', {}],
    ['groups', { by: 'service' }],
    ['traces/differences', {}],
    ['aggregate', { measure: 'cost' }],
  ])('%s accepts the conditions', async (path, parameters) => {
    await expect(read(path, { q: 'service:web callee:stock', ...parameters })).resolves.toBeTypeOf('object');
  });

  test('a tail reports a call once it is answered', async () => {
    const url = getUrl();
    const [{ url: callerUrl }, { url: calleeUrl }] =
      url === node.url ? [node, node] : (cells.nodes as [TestNode, TestNode]);
    const { body } = await fetch(`${url}/api/v1/tail?q=${encodeURIComponent('service:app callee:bank')}`);
    const outside = { startNs: earlyNs, endNs: earlyNs + 1n };
    for await (const { data } of readServerSentEvents(body ?? new ReadableStream())) {
      if (data !== null)
        return expect(JSON.parse(data)).toMatchObject({ traces: [{ traceId: deriveTraceId('live') }] });
      await sendSpans(callerUrl, [createSpan('live/call', 'app', client, outside)]);
      await sendSpans(calleeUrl, [createSpan('live/bank', 'bank', server, { ...outside, parent: 'call' })]);
    }
    expect.unreachable('the tail ended');
  });

  test('a usage report rejects the conditions', async () => {
    await expect(read('usage', { q: 'caller:web' })).rejects.toThrow(/400.*counted per call/);
  });
});

test.each(['deletions/found', 'deletions'])('%s rejects the conditions', async (path) => {
  const response = await fetch(`${node.url}/api/v1/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ where: '{service:web} !{callee:*}', ...(path === 'deletions' && { confirm: 1 }) }),
  });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('cannot use `callee:`')]);
});

test('cells receive no such condition, so they can run release 1.2.0', async () => {
  const paths: string[] = [];
  cells.pathTransforms.set(0, (path) => {
    paths.push(path);
    return path;
  });
  for (const path of ['traces', 'traces/histogram', 'aggregate', 'usual'])
    await getJson(`${cells.url}/api/v1/${path}`, { ...range, q: 'service:web callee:stock' });
  cells.pathTransforms.clear();
  expect(paths.length).toBeGreaterThan(4);
  expect(paths.filter((path) => path.includes('callee'))).toEqual([]);
});

test.each([
  ['an aggregation of the archive', (q: string) => requireArchiveSupport(parseQuery(q).traces, false)],
  ['a search of a backup', (q: string) => assertSearchable(parseQuery(q))],
])('%s rejects the conditions', (_, check) => {
  expect(() => check('service:web')).not.toThrow();
  for (const keyword of relativeKeywords) expect(() => check(`service:web ${keyword}:cart`)).toThrow(/single span/);
});

test('a trace that has lost a span to retention is not taken for an unanswered call, and is reported', async () => {
  const original = await TestNode.start();
  await sendSpans(original.url, [createSpan('lost/stock', 'stock', server, { parent: 'to-stock' })]);
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${original.url}/api/v1/cluster`);
  await sendSpans(original.url, [
    createSpan('lost/to-stock', 'web', client),
    createSpan('lost/to-cart', 'web', client),
    createSpan('lost/cart', 'cart', server, { parent: 'to-cart' }),
    createSpan('whole/unanswered', 'web', client),
  ]);
  await original.stopAndKeepData();
  await trimLog(original.dataDir, appliedIndex);
  const trimmed = await TestNode.start({}, original.dataDir);
  onTestFinished(() => trimmed.stop());
  for (const [q, name] of [
    ['kind:client -callee:*', 'whole/unanswered'],
    ['callee:*', 'lost/to-cart'],
  ] as const) {
    const url = `${trimmed.url}/api/v1`;
    const { traces } = await getJson<{ traces: { traceId: string }[] }>(`${url}/traces`, { ...range, q });
    expect(new Set(traces.map(({ traceId }) => traceId))).toEqual(toTraceIds([name]));
    expect(await getJson(`${url}/aggregate`, { ...range, q, by: 'operation' })).toMatchObject({
      groups: [{ key: [name] }],
      isComplete: false,
    });
  }
});
