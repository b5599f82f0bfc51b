/**
 * Deletion by condition, for every redaction flag and query operator. A deletion never selects a trace that did not
 * match before redaction, and it reports a gap in its coverage whenever it may have missed a matching trace.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import { computeRedactionHash, type RedactionRules } from '../../../src/otlp/redaction/redaction-rules.ts';
import { toAnyValue, toKeyValues } from '../../support/json-logs.ts';
import { deriveTraceId, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { previewDeletion, listBlockingReasons, postJson } from './deletion-client.ts';

type Value = string | number | readonly Value[] | { readonly [key: string]: Value };
type Attributes = Readonly<Record<string, Value>>;
/** A condition, the names of the traces that it selects, and the reasons why a match may remain. */
type Row = readonly [where: string, selected: string, ...gaps: DeletionGapReason[]];

interface Scenario {
  readonly rules: Partial<RedactionRules> | null;
  /** The attributes of each trace's only span, keyed by a trace name of at most 16 characters. */
  readonly traces: Readonly<Record<string, Attributes>>;
  /** The body of each trace's only log record. */
  readonly bodies?: Attributes;
  readonly rows: readonly Row[];
}

const hashKey = Buffer.alloc(32, 7);
const card = '4111111111111111';
const token = `tok_${'0a'.repeat(12)}`;
const padding = (bytes: number): string => 'item '.repeat(bytes / 5);
const [hashed, removed, masked] = ['hashed-attribute', 'removed-attribute', 'masked-value'] as const;

const scenarios: Readonly<Record<string, Scenario>> = {
  'no redaction': {
    rules: null,
    traces: {
      short: { body: token },
      long: { body: padding(20_000) + token },
      other: { body: padding(20_000) },
      huge: { dump: padding(1_000_000) + token },
      early: { dump: token + padding(1_000_000) },
      list: { items: [padding(20_000) + token] },
      ada: { 'user.id': 4711 },
    },
    rows: [
      ['user.id=4711', 'ada'],
      ['user.id=4712', ''],
      ['body=/tok_[0-9a-f]{24}/', 'long short'],
      ['items=/tok_[0-9a-f]{24}/', 'list'],
      ['body!=/tok_[0-9a-f]{24}/', 'other'],
      ['dump=/tok_[0-9a-f]+/', 'early huge'],
      [`text:${token}`, 'early huge list long short'],
      // A pattern with `{n}` is matched against only the start of a very long value.
      ['dump=/tok_[0-9a-f]{24}/', 'early', 'pattern-limit'],
      ['*=/tok_[0-9a-f]{24}/', 'early list long short', 'pattern-limit'],
      ['dump!=/tok_[0-9a-f]{24}/', '', 'pattern-limit'],
      ['{dump=*} !{dump=/tok_[0-9a-f]{24}/}', '', 'pattern-limit'],
      // This pattern would wrongly match if `$` were applied to the end of the truncated value.
      ['dump=/^tok_[ -z]{24}.*$/', '', 'pattern-limit'],
    ],
  },
  '--redact-hash': {
    rules: { hash: ['user.id', 'tenant.*', 'ratio', 'service.name', 'server.address'] },
    traces: {
      ada: { 'user.id': '4711', plan: 'gold', 'service.name': 'cart' },
      number: { 'user.id': 4711 },
      list: { 'user.id': ['1', '4711'] },
      map: { user: { id: '4711' } },
      bob: { 'user.id': '7', 'tenant.name': 'acme', ratio: 1.5, 'server.address': 'ledger' },
    },
    rows: [
      ['user.id=4711', 'ada list map number'],
      ['user.id="7"', 'bob'],
      ['user.id=4712', ''],
      ['user=4711', 'map'],
      ['*=4711', 'ada list map number'],
      ['tenant.name=acme', 'bob'],
      ['service:cart', 'ada'],
      ['ratio=1.5', 'bob'],
      ['user.id=*', 'ada bob list map number'],
      ['user.id!=4711', 'bob'],
      ['!{user.id=4711}', 'bob'],
      ['{user.id=4711} {plan=gold}', 'ada'],
      ['plan=/^go/', 'ada'],
      ['ratio=1.50', '', hashed],
      ['user.id=007', '', hashed],
      ['user.id=47*', '', hashed],
      ['user.id=/[0-9]/', '', hashed],
      ['user.id>100', '', hashed],
      ['user.id!=/^47/', '', hashed],
      ['user=/^4711$/', '', hashed],
      ['*=/^471[1]$/', '', hashed],
      ['service:ca*', '', hashed],
      ['to:ledger', 'bob', hashed],
      ['text:acme', 'bob', hashed],
      ['-text:acm', '', hashed],
      ['plan=gold or user.id=47*', 'ada', hashed],
    ],
  },
  '--redact-hash, with hashes that happen to contain the value': {
    rules: { hash: ['user.id'] },
    traces: {
      // The hashes are 32b7847113823d3d, 4733a8a6ede330d0 and one that contains neither 4711 nor a leading 47.
      inside: { 'user.id': '2475' },
      leading: { 'user.id': '259' },
      order: { 'user.id': '7', note: '4711 was paid' },
    },
    bodies: { record: 'lost 4712' },
    rows: [
      ['text:4711', 'order', hashed],
      ['*=47*', 'order', hashed],
      ['*=/4711/', 'order', hashed],
      ['*=/paid$/', 'order', hashed],
      ['*=/(?i)WAS PAID/', 'order', hashed],
      ['*=/paid|refunded/', 'order', hashed],
      ['*=/(?i)32B7847/', '', hashed],
      ['service:logs text:4712', 'record'],
      // The record's span is not stored, and the record matches only by its resource.
      ['service:logs (service:logs or text:4713)', '', 'log-source'],
      // Any hash could match this pattern, so no span that has one is selected.
      ['*=/^[0-9]{4}/', '', hashed],
      ['text:32b7847113823d3d', 'inside', hashed],
      ...Array.from({ length: 15 }, (_, index): Row => [`text:${'847113823d3d000'.slice(0, index + 1)}`, '', hashed]),
    ],
  },
  '--redact-hash, with the hash of a host that has a port': {
    rules: { hash: ['server.address'] },
    // The hash is 4733a8a6ede330d0.
    traces: {
      host: { 'server.address': '259', 'server.port': 80 },
      portless: { 'server.address': '259' },
      database: { 'server.address': '259', 'server.port': 5432, 'db.system.name': 'postgresql' },
      plain: { 'net.peer.name': '47.edge', 'net.peer.port': 80 },
    },
    rows: [
      ['to_host:47*', 'plain', hashed],
      ['to_host:/^[0-9]+[a-z.]/', 'plain', hashed],
      ['to_host:/ede/', '', hashed],
      ['to_host:/d0:80$/', '', hashed],
      ['to_database:47*', '', hashed],
      ['to_host:4733a8a6ede330d0:80', 'host', hashed],
    ],
  },
  '--redact-hash, after `quorate export` or `import` has resent a hashed value': {
    rules: { hash: ['user.id'] },
    traces: {
      ada: { 'user.id': '4711' },
      resent: { 'user.id': computeRedactionHash(hashKey, Buffer.from('4711')) },
      bob: { 'user.id': '7' },
    },
    rows: [
      ['user.id=4711', 'ada resent'],
      ['*=4711', 'ada resent'],
      ['user.id!=4711', 'bob'],
      ['!{user.id=4711}', 'bob'],
    ],
  },
  '--redact': {
    rules: { remove: ['email', 'header.*', 'login.password', 'service.version'] },
    traces: {
      ada: { email: 'ada@example.com', 'header.cookie': 'c', plan: 'gold', 'service.version': '1' },
      bob: { login: { password: 'secret' }, plan: 'free' },
    },
    rows: [
      ['plan=gold', 'ada'],
      ['plan!=gold', 'bob'],
      ['email=ada@example.com', '', removed],
      ['email=*', '', removed],
      ['email=ada*', '', removed],
      ['email=/ada/', '', removed],
      ['email>1', '', removed],
      ['email!=x', '', removed],
      ['-email=*', '', removed],
      ['!{email=ada@example.com}', '', removed],
      ['header.cookie=c', '', removed],
      ['login=secret', '', removed],
      ['*=secret', '', removed],
      ['text:ada@', '', removed],
      ['version:1', '', removed],
      ['version:""', '', removed],
      ['plan=free or -email=*', 'bob', removed],
    ],
  },
  '--redact-cards': {
    rules: { cards: true },
    traces: {
      ada: { note: `paid with ${card}`, card, 'user.id': '4711' },
      bob: { note: 'paid in cash', card: Number(card) },
    },
    rows: [
      ['user.id=4711', 'ada'],
      ['note=paid*', 'ada bob'],
      ['note=/cash|check/', 'bob'],
      ['text:cash', 'bob'],
      [`card=${card}`, '', masked],
      [`card!=${card}`, '', masked],
      [`*=${card}`, '', masked],
      ['card=4111*', '', masked],
      ['card>1000', '', masked],
      [String.raw`note=/\d+/`, '', masked],
      ['note!=/[0-9]/', 'bob', masked],
      [`text:${card}`, '', masked],
      ['text:"with 4111"', '', masked],
      // No span name was masked.
      [`operation:"pay ${card}"`, ''],
    ],
  },
  '--redact-prompts': {
    rules: { prompts: true },
    traces: {
      ada: {
        'gen_ai.operation.name': 'chat',
        'gen_ai.conversation.id': 'c-17',
        'gen_ai.prompt': 'my name is Ada',
        'user.id': '4711',
      },
      bob: { 'gen_ai.operation.name': 'execute_tool', 'gen_ai.tool.name': 'pay' },
    },
    rows: [
      ['user.id=4711', 'ada'],
      ['conversation:c-17', 'ada'],
      ['tool:pay', 'bob'],
      ['gen_ai.prompt=/Ada/', '', removed],
      ['-gen_ai.prompt=*', '', removed],
      ['customer.id=4711', '', removed],
      ['said:Ada', '', removed],
      ['text:Ada', '', removed],
      ['*=/Ada/', '', removed],
      ['operation:/Ada/', '', removed],
    ],
  },
  '--redact and log records': {
    rules: { remove: ['user.email'] },
    traces: {},
    bodies: { ada: { user: { email: 'ada@example.com' } }, bob: 'hello' },
    rows: [
      ['log.body=hello', 'bob', removed],
      ['log.body=ada@example.com', '', removed],
      // A negation alone never selects a record without its span.
      ['-log.body=ada@example.com', ''],
      ['text:ada@', '', removed],
    ],
  },
  '--redact-hash and log records': {
    rules: { hash: ['user.id'] },
    traces: {},
    bodies: { ada: { user: { id: '4711' } }, bob: 'hello' },
    rows: [
      ['log.body=4711', 'ada'],
      ['log.body=hello', 'bob'],
      ['log.body=47*', '', hashed],
      ['text:4711', 'ada'],
      ['text:471', '', hashed],
    ],
  },
  '--redact-hash log.body': {
    rules: { hash: ['log.body'] },
    traces: {},
    bodies: { ada: { greeting: 'hello' }, bob: 'hello' },
    rows: [
      ['log.body=hello', 'bob', hashed],
      ['*=hello', 'bob', hashed],
    ],
  },
  '--redact-cards and log records': {
    rules: { cards: true },
    traces: {},
    bodies: { ada: { card } },
    rows: [[`log.body=${card}`, '', masked]],
  },
  '--redact-prompts and log records': {
    rules: { prompts: true },
    traces: {},
    bodies: { ada: 'Ada' },
    rows: [
      ['log.body=Ada', '', removed],
      ['text:Ada', '', removed],
      ['exception.message=Ada', '', removed],
    ],
  },
};

const createRules = (rules: Partial<RedactionRules>): RedactionRules => ({
  ...{ remove: [], hash: [], hashKey, cards: false, prompts: false },
  ...rules,
});
const toTraceId = (name: string): string => Buffer.from(name.padEnd(16)).toString('hex');
const toTraceName = (traceId: string): string => Buffer.from(traceId, 'hex').toString().trim();

function encodeValue(value: Value): object {
  if (typeof value === 'string') return { stringValue: value };
  if (typeof value === 'number') return Number.isInteger(value) ? { intValue: value } : { doubleValue: value };
  if (Array.isArray(value)) return { arrayValue: { values: value.map(encodeValue) } };
  return { kvlistValue: { values: encodeAttributes(Object.entries(value)) } };
}

const encodeAttributes = (entries: readonly (readonly [string, Value])[]): object[] =>
  entries.map(([key, value]) => ({ key, value: encodeValue(value) }));

async function storeTraces(node: TestNode, traces: Scenario['traces']): Promise<void> {
  for (const [name, attributes] of Object.entries(traces)) {
    const entries = Object.entries(attributes);
    const resource = { attributes: encodeAttributes(entries.filter(([key]) => key.startsWith('service.'))) };
    const span = {
      ...{ traceId: toTraceId(name), spanId: '1'.repeat(16), name: 'call', kind: 3 },
      ...{ startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' },
      attributes: encodeAttributes(entries.filter(([key]) => !key.startsWith('service.'))),
    };
    const body = { resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] };
    expect(await (await postJson(node, '/v1/traces', body)).json()).toEqual({});
  }
}

async function storeRecords(node: TestNode, bodies: Attributes): Promise<void> {
  for (const [name, body] of Object.entries(bodies)) {
    const record = {
      ...{ traceId: toTraceId(name), spanId: '1'.repeat(16), timeUnixNano: '1700000000000000000' },
      ...{ eventName: 'note', body: toAnyValue(body) },
    };
    const resource = { attributes: toKeyValues({ 'service.name': 'logs' }) };
    const request = { resourceLogs: [{ resource, scopeLogs: [{ logRecords: [record] }] }] };
    expect(await (await postJson(node, '/v1/logs', request)).json()).toEqual({});
  }
}

describe.each(Object.entries(scenarios))('with %s', (_, { rules, traces, bodies = {}, rows }) => {
  let node: TestNode;
  beforeAll(async () => {
    node = await TestNode.start({ logs: 'all', redaction: rules && createRules(rules) });
    await storeTraces(node, traces);
    await storeRecords(node, bodies);
  });
  afterAll(() => node.stop());

  test.each(rows)('%s selects [%s] and reports what it may miss', async (where, names, ...reasons) => {
    const preview = await previewDeletion(node, { where });
    expect({
      names: preview.traceIds.map(toTraceName).join(' '),
      reasons: listBlockingReasons(preview),
      complete: preview.complete,
    }).toEqual({ names, reasons, complete: reasons.length === 0 });
  });
});

async function startNode(rules: Partial<RedactionRules> | null, data?: string): Promise<TestNode> {
  return TestNode.start({ logs: 'all', redaction: rules && createRules(rules) }, data);
}

test('values that were stored before and after a change of the hash flags are found or reported', async () => {
  const where = 'user.id=4711';
  let node = await startNode(null);
  onTestFinished(async () => node.stop());
  const restart = async (rules: Partial<RedactionRules> | null): Promise<void> => {
    await node.stopAndKeepData();
    node = await startNode(rules, node.dataDir);
  };
  await storeTraces(node, { plain: { 'user.id': '4711' }, digits: { 'user.id': '1234567890123456' } });
  expect(await previewDeletion(node, { where })).toMatchObject({ complete: true });

  await restart({ hash: ['user.id'] });
  await storeTraces(node, { hashed: { 'user.id': '4711' } });
  const mixedResult = await previewDeletion(node, { where });
  expect(mixedResult.traceIds.map(toTraceName)).toEqual(['hashed', 'plain']);
  expect(mixedResult.gaps).toContainEqual(expect.objectContaining({ reason: 'hash-key', names: ['user.id'] }));
  expect(JSON.stringify(mixedResult.gaps)).not.toContain('4711');

  await restart(null);
  const withoutFlag = await previewDeletion(node, { where });
  expect([withoutFlag.traceIds.map(toTraceName), listBlockingReasons(withoutFlag)]).toEqual([['plain'], [hashed]]);
});

test('a deletion removes what it found, and responds with 404 only after a complete search', async () => {
  const node = await startNode({ remove: ['email'] });
  onTestFinished(async () => node.stop());
  await storeTraces(node, { ada: { email: 'ada@example.com', plan: 'gold' }, bob: { email: 'bob@example.com' } });
  const deleteWhere = async (where: string): Promise<unknown[]> => {
    const response = await postJson(node, '/api/v1/deletions', { where, confirm: 1 });
    return [response.status, await response.json()];
  };
  expect(await deleteWhere('email=ada@example.com')).toMatchObject([409, { error: { complete: false } }]);
  expect(await deleteWhere('plan=gold or email=*')).toMatchObject([
    200,
    { traces: 1, complete: false, gaps: [{ reason: removed, names: ['email'] }, { reason: 'backups' }] },
  ]);
  expect(await deleteWhere('plan=gold')).toMatchObject([404, { error: { complete: true } }]);
});

test.each<[where: string, kept: Attributes, deleted: Attributes]>([
  ['db.query.parameter.9=id-3', { 'db.query.parameter.2': 'id-8' }, { 'db.query.parameter.9': 'id-3' }],
  ['app.items=id39', { 'app.items': ['id0', 'id30'] }, { 'app.items': ['id7', 'id39'] }],
])('%s deletes only its match if two attributes have the same Bloom filter hash', async (where, kept, deleted) => {
  const node = await startNode(null);
  onTestFinished(async () => node.stop());
  const startNs = toNs(Date.now());
  const createSpan = (trace: string, id: string, attributes: Attributes): JsonSpan => ({
    ...{ trace, id, startNs, endNs: startNs + 1n },
    fields: { attributes: encodeAttributes(Object.entries(attributes)) },
  });
  // The spans share a block. The colliding attribute precedes the match, whichever trace is summarized first.
  await sendSpans(node.url, [
    createSpan('kept', 'a', kept),
    createSpan('deleted', 'a', kept),
    createSpan('deleted', 'b', deleted),
  ]);
  const response = await postJson(node, '/api/v1/deletions', { where, confirm: 1 });
  expect(await response.json()).toMatchObject({ traces: 1, complete: true });
  for (const [trace, status] of Object.entries({ kept: 200, deleted: 404 }))
    expect((await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}`)).status, trace).toBe(status);
});

test('a time range is reported, but does not make the search incomplete', async () => {
  const node = await startNode(null);
  onTestFinished(async () => node.stop());
  await storeTraces(node, { ada: { plan: 'gold' } });
  const backups = { reason: 'backups' };
  expect(await previewDeletion(node, { where: 'plan=gold' })).toMatchObject({ gaps: [backups] });
  for (const range of [{ from: 'now-1h' }, { to: '2020-01-01' }, { where: 'plan=gold last:1h' }])
    expect(await previewDeletion(node, { where: 'plan=gold', ...range })).toMatchObject({
      ...{ traceIds: [], complete: true },
      gaps: [{ reason: 'time-range' }, backups],
    });
});
