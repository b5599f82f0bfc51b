/**
 * A search, a report, a backtest and a deletion preview select the same traces for a generated query, or refuse it. The
 * node has two tenants with the same trace IDs, log records with and without their spans, and partly expired traces.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { AlertTestResponse } from '../../../src/common/alert-types.ts';
import type { DeletionPreviewChunk } from '../../../src/common/api-types.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import { hourMs, minuteMs } from '../../../src/common/units.ts';
import { type JsonLogRecord, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, previewDeletion } from './deletion-client.ts';

const queryCount = 40;
const tenants = ['default', 'other'];
const fromMs = Math.floor(Date.now() / hourMs) * hourMs - 2 * hourMs;
const range = { from: new Date(fromMs).toISOString(), to: new Date(fromMs + 20 * minuteMs).toISOString() };
const startNs = toNs(fromMs + minuteMs);
const random = new SeededRandom(testSeed);
const labels = Array.from({ length: 24 }, (_, position) => `t${position}`);
const labelsById = new Map(labels.map((label) => [deriveTraceId(label), label]));

const drawSpan = (trace: string, id: string): JsonSpan => ({
  trace,
  id: `${trace}/${id}`,
  service: random.pick(['payment', 'shop']),
  kind: 3,
  startNs,
  endNs: startNs + toNs(random.pick([10, 900])),
  values: {
    ...random.pick([{}, { 'user.id': '1' }, { 'user.id': 1 }, { 'user.id': '2' }]),
    ...random.pick([{}, {}, { failed: 'true' }, { failed: 'false' }]),
    ...random.pick([{}, { 'http.url': 'https://crm/a' }, { 'server.address': 'crm' }]),
  },
  fields: random.pick([{}, {}, { status: { code: 2, message: 'timeout' } }]),
});

const drawRecord = (trace: string): JsonLogRecord => ({
  trace,
  span: `${trace}/${random.pick(['a', 'a', 'missing'])}`,
  timeNs: startNs,
  service: random.pick(['payment', 'proxy']),
  severityText: random.pick(['ERROR', 'INFO']),
  values: random.pick([{}, { 'user.id': '2' }]),
  resourceValues: random.pick([{}, { 'user.id': '1' }]),
});

const terms = [
  ...['service:payment', 'service:proxy', 'error', 'failed=true', 'failed=false', '"failed"=true', 'duration_ms>500'],
  ...['status_message=timeout', 'to:crm', 'to:*', 'user.id=1', 'user.id=2', 'user.id!=1', 'user.id=/^1$/'],
  ...['user.id=1,2', 'log.severity=ERROR'],
];
const drawTerm = (): string => random.pick(['', '', '', '-']) + random.pick(terms);
const drawGroup = (): string => random.pick([drawTerm, () => drawTerm() + random.pick([' ', ' or ']) + drawTerm()])();
const drawQuery = (): string =>
  random.pick([
    drawGroup,
    drawGroup,
    () => `{${drawGroup()}} {${drawTerm()}}`,
    () => `{${drawGroup()}} !{${drawTerm()}}`,
    () => `{${drawGroup()}} trace${random.pick(['<', '>'])}500ms`,
  ])();

let node: TestNode;
beforeAll(async () => {
  const options = { trustsTenantHeader: true, logs: 'all' } as const;
  node = await TestNode.start(options);
  const failure = { startNs, endNs: startNs + 1n, fields: { status: { code: 2 } } };
  await sendSpans(node.url, [{ trace: 'partial', id: 'expired', ...failure }]);
  for (const tenant of tenants) {
    const expiring = labels.slice(0, 8).map((trace) => drawSpan(trace, 'expired'));
    await sendSpans(node.url, expiring, { [tenantHeader]: tenant });
  }
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${node.url}/api/v1/cluster`);
  await sendSpans(node.url, [{ trace: 'partial', id: 'kept', service: 'refund', startNs: 1n, endNs: 2n }]);
  for (const tenant of tenants) {
    const headers = { [tenantHeader]: tenant };
    const spans = labels
      .slice(2, -3)
      .flatMap((trace) => random.pick([['a'], ['a', 'b']]).map((id) => drawSpan(trace, id)));
    await sendSpans(node.url, spans, headers);
    await sendLogs(node.url, labels.slice(-12).map(drawRecord), headers);
  }
  await node.stopAndKeepData();
  await trimLog(node.dataDir, appliedIndex);
  node = await TestNode.start(options, node.dataDir);
});
afterAll(() => node.stop());

/** Resolves with the labels of the selected traces, or with null if the node refuses the request. */
async function select(
  tenant: string,
  path: string,
  body: object | null,
  listIds: (text: string) => readonly string[],
): Promise<string | null> {
  const accept = path.startsWith('deletions') ? 'application/x-ndjson' : 'application/json';
  const response = await fetch(`${node.url}/api/v1/${path}`, {
    headers: { [tenantHeader]: tenant, accept, ...(body && { 'content-type': 'application/json' }) },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  const text = await response.text();
  if (response.status === 400) return null;
  expect(response.status, text).toBe(200);
  return [...new Set(listIds(text))]
    .map((id) => labelsById.get(id) ?? id)
    .toSorted()
    .join(' ');
}

const withRange = (parameters: Record<string, string>): string =>
  String(new URLSearchParams({ ...parameters, ...range }));

const search = (tenant: string, q: string) =>
  select(tenant, `traces?${withRange({ q, limit: '100' })}`, null, (text) =>
    (JSON.parse(text) as { traces: { traceId: string }[] }).traces.map(({ traceId }) => traceId),
  );

const consumers = {
  report: (tenant: string, q: string) =>
    select(tenant, `aggregate?${withRange({ q, by: 'trace', limit: '100' })}`, null, (text) =>
      (JSON.parse(text) as { groups: { key: string[] }[] }).groups.flatMap(({ key }) => key),
    ),
  backtest: (tenant: string, query: string) =>
    select(
      tenant,
      `alerts/test?${withRange({})}`,
      { rules: JSON.stringify({ rules: [{ alert: 'Test', tenant, query }] }) },
      (text) =>
        (JSON.parse(text) as AlertTestResponse).rules
          .flatMap(({ transitions }) => transitions)
          .flatMap(({ state, traceId }) => (state === 'firing' ? (traceId ?? []) : [])),
    ),
  deletion: (tenant: string, where: string) =>
    select(tenant, 'deletions/found', { where, ...range }, (text) =>
      text
        .trimEnd()
        .split('\n')
        .flatMap((line) => (JSON.parse(line) as Partial<DeletionPreviewChunk>).traceIds ?? []),
    ),
};

test('a report, a backtest and a deletion select the traces that a search shows, or refuse the query', async () => {
  const mismatches: string[] = [];
  const agreements = { report: 0, backtest: 0, deletion: 0 };
  for (let count = 0; count < queryCount; count += 1) {
    const tenant = random.pick(tenants);
    const query = drawQuery();
    const shown = await search(tenant, query);
    for (const name of ['report', 'backtest', 'deletion'] as const) {
      const selected = await consumers[name](tenant, query);
      if (selected === null) continue;
      if (selected !== shown) mismatches.push(`${name} of ${query} in ${tenant}: [${selected}], not [${shown}]`);
      else if (shown !== '') agreements[name] += 1;
    }
  }
  expect(mismatches).toEqual([]);
  // Refusing every query would pass too.
  expect(Math.min(...Object.values(agreements))).toBeGreaterThan(queryCount / 4);
});

test.each(['{service:refund} !{error}', '{service:refund} trace<1s'])(
  'a deletion by %s keeps a trace whose other span has expired, and is incomplete',
  async (where) => {
    const preview = await previewDeletion(node, { where }, { tenant: 'default' });
    expect([preview.traceIds, listBlockingReasons(preview)]).toEqual([[], ['undecided']]);
    expect(JSON.stringify(preview.gaps)).toContain(deriveTraceId('partial'));
  },
);

test('a deletion selects a partly expired trace whose remaining spans decide the condition', async () => {
  const preview = await previewDeletion(node, { where: 'service:refund' }, { tenant: 'default' });
  expect(preview).toMatchObject({ traceIds: [deriveTraceId('partial')], complete: true });
});
