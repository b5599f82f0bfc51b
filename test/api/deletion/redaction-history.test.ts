/**
 * A deletion evaluates each span under the redaction that stored it: it never selects a trace whose match is unknown,
 * and always reports one. Each trace belongs to a service that is named after the flags of its time.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { DeletionGapReason } from '../../../src/common/api-types.ts';
import { computeRedactionHash, type RedactionRules } from '../../../src/otlp/redaction/redaction-rules.ts';
import { translateRecords } from '../../../src/cli/import/to-otlp.ts';
import { splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { readRedactionStamp } from '../../../src/otlp/provenance.ts';
import { ProxiedCells } from '../../gateway/proxied-cells.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { toAnyValue, toKeyValues } from '../../support/json-logs.ts';
import { getJson, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, postJson, previewDeletion } from './deletion-client.ts';
import { trimLog } from '../../support/trim-log.ts';

type Attributes = Parameters<typeof toKeyValues>[0];
type Server = Pick<TestNode, 'url'>;
type Row = readonly [where: string, selected: string, ...gaps: DeletionGapReason[]];

const [oldKey, hashKey] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
const card = '4111111111111111';
const [hashed, removed, masked] = ['hashed-attribute', 'removed-attribute', 'masked-value'] as const;
const createRules = (rules: Partial<RedactionRules>): RedactionRules => ({
  ...{ remove: [], hash: [], hashKey, cards: false, prompts: false },
  ...rules,
});
const currentRules = createRules({ hash: ['user.id', 'pin', 'profile'], remove: ['phone'] });
const toTraceId = (name: string): string => Buffer.from(name.padEnd(16)).toString('hex');
const time = String(toNs(Date.now()));
const createResource = (service: string): object => ({ attributes: toKeyValues({ 'service.name': service }) });

async function storeSpan(server: Server, service: string, trace: string, attributes: Attributes): Promise<void> {
  const span = { traceId: toTraceId(trace), spanId: '1'.repeat(16), startTimeUnixNano: time, endTimeUnixNano: time };
  const scopeSpans = [{ spans: [{ ...span, attributes: toKeyValues(attributes) }] }];
  const body = { resourceSpans: [{ resource: createResource(service), scopeSpans }] };
  expect(await (await postJson(server, '/v1/traces', body)).json()).toEqual({});
}

async function storeRecord(server: Server, service: string, trace: string, entries: Attributes): Promise<void> {
  const record = { traceId: toTraceId(trace), spanId: '1'.repeat(16), timeUnixNano: time, eventName: 'note' };
  const scopeLogs = [{ logRecords: [{ ...record, body: toAnyValue(entries) }] }];
  const body = { resourceLogs: [{ resource: createResource(service), scopeLogs }] };
  expect(await (await postJson(server, '/v1/logs', body)).json()).toEqual({});
}

/** Returns a row with the actual results. */
async function evaluate(server: Server, where: string): Promise<Row> {
  const preview = await previewDeletion(server, { where });
  const names = preview.traceIds.map((id) => Buffer.from(id, 'hex').toString().trim());
  return [where, names.join(' '), ...listBlockingReasons(preview)];
}

const history: readonly {
  readonly service: string;
  readonly rules: RedactionRules | null;
  readonly spans: Readonly<Record<string, Attributes>>;
  readonly bodies?: Readonly<Record<string, Attributes>>;
}[] = [
  {
    service: 'plain',
    rules: null,
    spans: { ann: { 'user.id': '4711', phone: '1' }, abe: { 'user.id': '7', phone: '2' }, joined: { late: 1 } },
  },
  {
    service: 'old',
    rules: createRules({ hash: ['user.id'], hashKey: oldKey, remove: ['email', 'pass*'], cards: true }),
    spans: {
      bea: { 'user.id': '4711', email: 'b@x', note: card },
      ben: { login: [{ form: { password: 'secret' } }] },
      bob: { login: [{ form: { name: 'bob' } }] },
    },
    bodies: { joined: { passport: { number: 'P1' } } },
  },
  {
    service: 'prompts',
    rules: createRules({ prompts: true }),
    spans: { cal: { 'gen_ai.operation.name': 'chat', 'user.id': { nested: '4711' } } },
    bodies: { orphan: { session: { id: 's1' } } },
  },
  {
    service: 'current',
    rules: currentRules,
    spans: {
      dan: { 'user.id': '4711' },
      dee: { 'user.id': '7' },
      deep: { cards: [{ pin: '1234' }] },
      map: { profile: { name: 'Ada' } },
    },
  },
];

const rows: readonly Row[] = [
  ['user.id=4711', 'ann dan', hashed, removed],
  ['user.id!=4711', 'abe dee', hashed, removed],
  ['{user.id=*} !{user.id=4711}', 'abe dee', hashed, removed],
  ['service:current user.id=4711', 'dan'],
  ['service:plain user.id=47*', 'ann'],
  ['service:plain phone!=1', 'abe'],
  ['service:old user.id=/[a-f0-9]/', '', hashed],
  ['service:old user.id=*', 'bea'],
  ['service:old (user.id=4711 or note=*)', 'bea'],
  ['service:old email=b@x', '', removed],
  ['service:old -email=b@x', '', removed],
  ['service:current email=b@x', ''],
  [`service:old note!=${card}`, '', masked],
  ['service:old note=/^[^0-9]+$/', '', masked],
  ['service:old login=secret', '', removed],
  ['service:old login!=secret', 'bob', removed],
  ['service:current cards=1234', 'deep'],
  ['service:current cards!=12*', '', hashed],
  ['service:current profile=Ada', '', hashed],
  ['service:current profile!=Ada', '', hashed],
  ['service:old login.form.password=secret', '', removed],
  ['service:current cards.pin=1234', 'deep'],
  ['service:current cards.pin=12*', '', hashed],
  ['service:current profile.name=Ada', '', hashed],
  // The span was stored without redaction, but its log record was not.
  ['service:plain late=1 number=P1', '', removed],
  ['service:plain -number=P1', 'abe ann', removed],
  ['session.id=s1', '', removed],
];

describe('after changes of the flags and the key', () => {
  const location = join(createTestDirectory('redaction-history', afterAll), 'archive');
  const policyConfirmations = Array.from({ length: 2 * history.length }, (_, version) => `redaction:${version}`);
  let node: TestNode;
  beforeAll(async () => {
    for (const [index, { service, rules, spans, bodies = {} }] of history.entries()) {
      if (index > 0) await node.stopAndKeepData();
      node = await TestNode.start({ redaction: rules, policyConfirmations }, index > 0 ? node.dataDir : undefined);
      for (const [trace, attributes] of Object.entries(spans)) await storeSpan(node, service, trace, attributes);
      for (const [trace, entries] of Object.entries(bodies)) await storeRecord(node, service, trace, entries);
    }
  });
  afterAll(() => node.stop());

  test.each(rows)('%s selects [%s], and reports the unknown traces', async (where, ...expected) => {
    expect(await evaluate(node, where)).toEqual([where, ...expected]);
  });

  async function copyTrace(
    source: Server,
    target: Server,
    trace: string,
    type = 'application/x-protobuf',
  ): Promise<void> {
    const response = await fetch(`${source.url}/api/v1/traces/${toTraceId(trace)}`, { headers: { accept: type } });
    const request = { method: 'POST', headers: { 'content-type': type }, body: await response.bytes() };
    expect((await fetch(`${target.url}/v1/traces`, request)).status).toBe(200);
  }

  test('an import hashes a value once, and preserves what is unknown', async () => {
    const target = await TestNode.start({ redaction: currentRules });
    onTestFinished(() => target.stop());
    await copyTrace(node, target, 'dan');
    await copyTrace(target, target, 'dan');
    const stored = await (await fetch(`${target.url}/api/v1/traces/${toTraceId('dan')}`)).text();
    expect(stored.match(/(?<="stringValue":")[\da-f]{16}/g)).toEqual([
      computeRedactionHash(hashKey, Buffer.from('4711')),
    ]);
    expect(await evaluate(target, 'user.id=4711')).toEqual(['user.id=4711', 'dan']);

    await copyTrace(node, target, 'ben');
    expect(await evaluate(target, 'login!=secret')).toEqual(['login!=secret', '', removed]);
    await copyTrace(node, target, 'bea', 'application/json');
    expect(await evaluate(target, 'user.id!=4711')).toEqual(['user.id!=4711', '', hashed]);
  });

  test('spans keep their stamp if their JSON is sent as an export', async () => {
    const target = await TestNode.start();
    onTestFinished(() => target.stop());
    await copyTrace(node, target, 'ben', 'application/json');
    expect(await evaluate(target, 'login!=secret')).toEqual(['login!=secret', '', removed]);
  });

  test.each([
    ['spans', toTraceId('ben'), {}],
    ['spans of a tenant', toTraceId('ben'), { quorateTenant: 'prod' }],
    ['log records', `${toTraceId('joined')}/logs`, {}],
  ])('an import of JSON keeps the stamp of %s, in any order of keys', async (_, path, fields) => {
    const response = await fetch(`${node.url}/api/v1/traces/${path}`);
    const lists = (await response.json()) as Record<string, Record<string, unknown>[]>;
    const [list, [{ quorateRedaction, ...resource } = {}]] = Object.entries(lists)[0] ?? expect.fail('no data');
    const bytes = Buffer.from(JSON.stringify({ [list]: [{ ...fields, ...resource, quorateRedaction }] }));
    const { requests } = translateRecords([{ format: 'json', bytes } as Parameters<typeof translateRecords>[0][0]]);
    const scopes = requests.flatMap((request) => [...splitByScope(request)]);
    expect(scopes.map(({ scope }) => readRedactionStamp(scope))).toEqual([quorateRedaction]);
  });

  test('a gateway reports a trace that is unknown only when it is joined across cells', async () => {
    const setup = await ProxiedCells.start({ a: null, b: null });
    onTestFinished(() => setup.stop());
    const gateway = await setup.startGateway({ a: 'write', b: 'write' });
    await copyTrace(node, setup.cells.a.node, 'ben');
    await storeRecord(setup.cells.b.node, 'old', 'ben', { step: 2 });
    for (const where of ['login=secret', 'step=2 login=secret'])
      expect(await evaluate(gateway, where)).toEqual([where, '', removed]);
    const negation = await postJson(gateway, '/api/v1/deletions/found', { where: 'step=2 -login=secret' });
    expect(await negation.json()).toMatchObject({ error: { code: 'conflict' } });
  });

  deepTest('the results are the same once the traces are only in the archive', async () => {
    await node.stopAndKeepData();
    const options = {
      redaction: currentRules,
      policyConfirmations,
      archive: { location, everyMs: 1_000, keep: [], duckdb: null },
    };
    node = await TestNode.start(options, node.dataDir);
    const spanCount = history.flatMap(({ spans }) => Object.keys(spans)).length;
    const archivedTo = await eventually('the traces to be archived', async () => {
      const { archive } = await getJson<{ archive: { spans: number; archivedTo: number } | null }>(
        `${node.url}/api/v1/cluster`,
        {},
      );
      return archive?.spans === spanCount && archive.archivedTo;
    });
    await node.stopAndKeepData();
    await trimLog(node.dataDir, archivedTo);
    node = await TestNode.start(options, node.dataDir);
    expect(await getJson(`${node.url}/api/v1/traces`, {})).toMatchObject({ traces: [] });
    expect(await getJson(`${node.url}/api/v1/tenants/stored`, {})).toMatchObject({ tenants: ['default'] });
    for (const row of rows.filter(([where]) => /^user.id!|current user|login=|session/.test(where)))
      expect(await evaluate(node, row[0])).toEqual(row);
  });
});

test.each<readonly [string, Partial<RedactionRules>, string]>([
  ['removed', { remove: ['otel.status_description'] }, ''],
  ['removed as a copy of the error tag', { remove: ['error'] }, ''],
  ['removed with the prompts', { prompts: true }, ''],
  ['hashed', { hash: ['otel.status_description'] }, 'funds'],
  ['hashed as a copy of the error tag', { hash: ['error'] }, 'funds'],
])(
  'a deletion by a status message that was %s selects only certain matches, and is incomplete',
  async (_, rules, exact) => {
    const node = await TestNode.start({ redaction: createRules(rules) });
    onTestFinished(() => node.stop());
    const spans = Object.entries({ funds: 'no funds', card: 'bad card' }).map(([trace, message]) => ({
      ...{ traceId: toTraceId(trace), spanId: '1'.repeat(16), startTimeUnixNano: time, endTimeUnixNano: time },
      status: { code: 2, message },
      attributes: toKeyValues({ error: message, 'gen_ai.operation.name': 'chat' }),
    }));
    await postJson(node, '/v1/traces', {
      resourceSpans: [{ resource: createResource('shop'), scopeSpans: [{ spans }] }],
    });
    const hashPrefix = computeRedactionHash(hashKey, Buffer.from('no funds')).slice(0, 4);
    for (const [where, matches] of [
      ['status_message:"no funds"', ['funds']],
      ['status_message:no*', ['funds']],
      ['-status_message:"no funds"', ['card']],
      ['-status_message:no*', ['card']],
      ['status_message:*', ['card', 'funds']],
      ['status_message:""', []],
      [`status_message:${hashPrefix}*`, []],
      ['status_message:/^[0-9a-f]+$/', []],
    ] as const) {
      const [, names, ...reasons] = await evaluate(node, where);
      const selected = names.split(' ').filter(Boolean);
      expect.soft(matches, where).toEqual(expect.arrayContaining(selected));
      if (selected.length < matches.length) expect.soft(reasons, where).not.toEqual([]);
    }
    expect((await evaluate(node, 'status_message:"no funds"'))[1]).toBe(exact);
  },
);

test('text that redaction writes into a name or a status message selects no trace', async () => {
  const node = await TestNode.start({ redaction: createRules({ prompts: true, hash: ['otel.status_description'] }) });
  onTestFinished(() => node.stop());
  const attributes = toKeyValues({ 'gen_ai.operation.name': 'chat' });
  const prompt = 'summarize this mail\nfor me';
  for (const [trace, fields] of Object.entries({
    name: { name: prompt, attributes },
    event: { name: 'chat', attributes, events: [{ name: prompt }] },
    status: { name: 'pay', status: { code: 2, message: 'no funds' } },
    real: { name: 'redeem', attributes: toKeyValues({ user: 'ted' }), events: [{ name: 'retry' }] },
  })) {
    const span = { traceId: toTraceId(trace), spanId: '1'.repeat(16), startTimeUnixNano: time, endTimeUnixNano: time };
    const resourceSpans = [{ resource: createResource('shop'), scopeSpans: [{ spans: [{ ...span, ...fields }] }] }];
    expect(await (await postJson(node, '/v1/traces', { resourceSpans })).json()).toEqual({});
  }
  const expected: readonly Row[] = [
    ['text:ted', 'real', removed],
    ['*=/ted/', 'real', removed],
    ['operation:re*', 'real', removed],
    ['event.name=/^re/', 'real', removed],
    ['operation:redacted', 'name'],
    [`text:${computeRedactionHash(hashKey, Buffer.from('no funds')).slice(2, 6)}`, '', removed],
  ];
  for (const row of expected) expect.soft(await evaluate(node, row[0])).toEqual(row);
});
