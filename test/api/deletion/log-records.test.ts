/** Deletions and holds cover log records, even in a trace whose spans never arrived. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCli } from '../../cli/run-quorate.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type JsonLogRecord, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, postJson, previewDeletion } from './deletion-client.ts';

const directory = createTestDirectory('record-deletion', afterAll);
const timeNs = toNs(getFixtureStartMs(1));
let node: TestNode;

const createRecord = (trace: string, fields: Partial<JsonLogRecord> = {}): JsonLogRecord => ({
  ...{ trace, span: 'work', timeNs, eventName: 'prompt', body: `body of ${trace}` },
  ...fields,
});
const sendSpan = (trace: string): Promise<unknown> =>
  sendSpans(node.url, [{ trace, id: 'work', startNs: timeNs, endNs: timeNs + 1n }]);
const hasRecords = async (trace: string): Promise<boolean> =>
  (await (await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}/logs`)).text()).includes(`body of ${trace}`);
const runDelete = (...args: string[]): ReturnType<typeof runCli> =>
  runCli(['trace', 'delete', '--url', node.url, ...args]);

beforeAll(async () => {
  const archive = { location: join(directory, 'archive'), everyMs: 3_600_000, keep: [], duckdb: null };
  node = await TestNode.start({ archive, logs: 'all' });
  await sendSpan('joined');
  await sendLogs(node.url, [
    createRecord('joined', { values: { 'user.id': 'ada' } }),
    createRecord('orphan', { values: { 'user.id': 'ada' }, service: 'agent' }),
  ]);
});
afterAll(() => node.stop());

test.for([
  ['user.id=ada', ['joined', 'orphan']],
  ['text:"body of orphan"', ['orphan']],
  [`trace:${deriveTraceId('orphan')}`, ['orphan']],
  [`trace:${deriveTraceId('joined')} or service:agent`, ['joined', 'orphan']],
  ['service:agent', ['orphan']],
  ['service.name=agent', ['orphan']],
  ['{service:agent user.id=ada}', ['orphan']],
  ['service:agent or error', ['orphan']],
  ['service:agent -user.id=ada', []],
  // The orphan record has no span, so conditions on span status or parentage cannot match it.
  ['{service:agent status:unset}', []],
  ['service:agent root', []],
] as const)(
  'the condition %s selects %j with log sources, and otherwise reports those that a search omits',
  async ([where, traces]) => {
    const traceIds = traces.map(deriveTraceId).toSorted();
    expect(await previewDeletion(node, { where }, { logSources: true })).toMatchObject({ traceIds, complete: true });
    const shown = await getJson<{ traces: { traceId: string }[] }>(`${node.url}/api/v1/traces`, { q: where });
    const preview = await previewDeletion(node, { where });
    expect(preview.traceIds).toEqual(shown.traces.map(({ traceId }) => traceId).toSorted());
    expect(listBlockingReasons(preview)).toEqual(preview.traceIds.length < traceIds.length ? ['log-source'] : []);
  },
);

test('records without a span ID belong to the service that sent them', async () => {
  const [trace, traceId] = ['shared', deriveTraceId('shared')];
  await sendLogs(node.url, [
    { trace, timeNs, service: 'proxy', severityText: 'INFO' },
    { trace, timeNs: timeNs + 1n, service: 'billing', severityText: 'ERROR' },
  ]);
  expect((await previewDeletion(node, { where: 'service:billing' }, { logSources: true })).traceIds).toEqual([traceId]);
  const search = (q: string): Promise<unknown> => getJson(`${node.url}/api/v1/traces`, { q });
  expect(await search('service:billing log.severity=ERROR')).toMatchObject({ traces: [{ traceId }] });
  expect(await search('service:proxy log.severity=ERROR')).toMatchObject({ traces: [] });
});

test('a preview does not count records as spans', async () => {
  const response = await postJson(node, '/api/v1/deletions/found', { where: 'user.id=ada' });
  expect(await response.json()).toMatchObject({ traces: 2, spans: 1, matching: 1 });
  expect((await runDelete('--where', 'service:agent', '--log-sources')).stdout).toContain('It has only log records');
});

test('deleting a trace that has only records reports it as deleted, and rejects its later records', async () => {
  await sendLogs(node.url, [createRecord('by-id')]);
  expect(await hasRecords('by-id')).toBe(true);
  expect((await runDelete(deriveTraceId('by-id'))).stdout).toMatch(/^1 trace .* was deleted/);
  const response = await sendLogs(node.url, [createRecord('by-id'), createRecord('kept')]);
  expect(response.partialSuccess).toMatchObject({ rejectedLogRecords: '1' });
  expect([await hasRecords('by-id'), await hasRecords('kept')]).toEqual([false, true]);
  const unknown = await postJson(node, '/api/v1/deletions', { traceId: deriveTraceId('unknown') });
  expect(await unknown.json()).toMatchObject({ found: false });
});

test.for(['with a span', 'without spans'])('a hold protects the records of a trace %s', async (trace) => {
  if (trace === 'with a span') await sendSpan(trace);
  await sendLogs(node.url, [createRecord(trace)]);
  const traceId = deriveTraceId(trace);
  const status = await eventually('the archiver to start', async () => {
    const response = await postJson(node, '/api/v1/cluster/holds', { traceId, ticket: 'case 1' });
    return [200, 404].includes(response.status) && response.status;
  });
  expect(status).toBe(200);
  for (const body of [{ traceId }, { where: `text:"body of ${trace}"`, confirm: 1 }])
    expect(await (await postJson(node, '/api/v1/deletions', body)).text()).toContain('held for case 1');
  expect(await hasRecords(trace)).toBe(true);
});
