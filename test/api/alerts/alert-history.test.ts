/** The history of a rule and the count of firing rules: their order, bounds and visibility, on nodes and gateways. */
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import type { AlertHistory } from '../../../src/common/alert-history-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { createSpan, listOpenTraces, paymentRules, writeTestFile } from '../../support/alerts.ts';
import { deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';

const { alertRoundMs, alertHistoryEntriesMax, alertHistoryBytesMax } = limits;
beforeEach(() => void Object.assign(limits, { alertRoundMs: 200 }));
afterEach(() => void Object.assign(limits, { alertRoundMs, alertHistoryEntriesMax, alertHistoryBytesMax }));

const alert = 'PaymentWithoutLedger';

async function startNode(...parameters: Parameters<typeof TestNode.start>): Promise<TestNode> {
  const node = await TestNode.start(...parameters);
  onTestFinished(() => node.stop());
  return node;
}

const getHistory = (url: string, query: Record<string, string> = {}, headers: Record<string, string> = {}) =>
  getJson<AlertHistory>(`${url}/api/v1/alerts/history`, { alert, ...query }, headers);

test("lists a rule's transitions newest first, without those of other rules or the firings of deleted traces", async () => {
  const rules = `${paymentRules}  - { alert: AnyPayment, query: 'service:payment', after: 1s }`;
  const { url } = await startNode({ alertRules: writeTestFile(rules) });
  const traceId = deriveTraceId('a');
  expect(await getHistory(url)).toEqual({ transitions: [], older: 'none' });
  await sendSpans(url, [createSpan('payment', 'a')]);
  await expect.poll(() => listOpenTraces(url)).toHaveLength(2);
  await sendSpans(url, [createSpan('ledger', 'a')]);
  const transitions = ['resolved', 'firing'].map((state) => ({ alert, state, traceId }));
  await expect.poll(() => getHistory(url)).toMatchObject({ transitions, older: 'none' });
  expect(await getHistory(url, { limit: '2' })).toMatchObject({ transitions, older: 'none' });
  expect(await getHistory(url, { limit: '1' })).toMatchObject({ transitions: [transitions[0]], older: 'unread' });
  for (const query of ['', 'alert=A&limit=0', 'alert=A&limit=1001'])
    expect((await fetch(`${url}/api/v1/alerts/history?${query}`)).status, query).toBe(400);

  expect(await runCli(['trace', 'delete', traceId, '--url', url])).toMatchObject({ code: 0 });
  expect((await getHistory(url)).transitions).toMatchObject([transitions[0]]);
});

test.each(['alertHistoryEntriesMax', 'alertHistoryBytesMax'])('reports unread history beyond %s', async (name) => {
  Object.assign(limits, { [name]: 1 });
  const { url } = await startNode({ alertRules: writeTestFile(paymentRules) });
  for (const trace of ['a', 'b']) {
    await sendSpans(url, [createSpan('payment', trace)]);
    await expect.poll(() => listOpenTraces(url)).toContain(deriveTraceId(trace));
  }
  expect(await getHistory(url)).toMatchObject({ transitions: [{ traceId: deriveTraceId('b') }], older: 'unread' });
});

test('reports that older history has expired', async () => {
  const options = { alertRules: writeTestFile(paymentRules) };
  const node = await TestNode.start(options);
  for (const trace of ['a', 'b']) {
    await sendSpans(node.url, [createSpan('payment', trace)]);
    await expect.poll(() => listOpenTraces(node.url)).toContain(deriveTraceId(trace));
  }
  const events = await getJson<{ type: string; data: { index: number } }[]>(`${node.url}/api/v1/events`, {
    after: '0',
  });
  await node.stopAndKeepData();
  await trimLog(node.dataDir, events.find(({ type }) => type === 'io.quorate.alerts.changed')?.data.index ?? 0);
  const { url } = await startNode(options, node.dataDir);
  await expect
    .poll(() => getHistory(url))
    .toMatchObject({ transitions: [{ traceId: deriveTraceId('b') }], older: 'expired' });
});

test("only the unrestricted readers of a tenant see its history and count, also in a gateway's cells", async () => {
  const tokens = [
    createTokenEntry('prod', ['read', 'write'], { tenants: ['prod'] }),
    createTokenEntry('test', ['read'], { tenants: ['test'] }),
    createTokenEntry('team', ['read'], { tenants: ['prod'], services: ['payment'] }),
  ];
  const auth = writeAuthFile(writeTestFile(''), { tokens });
  const a = await startNode({ auth });
  const b = await startNode({ auth, alertRules: writeTestFile(`${paymentRules}    tenant: prod`) });
  const cells = Object.entries({ a, b }).map(([name, { url }]) => ({ name, state: 'write', urls: [url] }));
  const gateway = await TestGateway.start({ auth, cells: writeTestFile(JSON.stringify({ cells })) });
  onTestFinished(() => gateway.stop());
  await sendSpans(b.url, [createSpan('payment', 'a')], asClient('prod'));
  await expect.poll(() => listOpenTraces(b.url, asClient('prod'))).toHaveLength(1);

  const query = { cell: 'b' };
  for (const { url } of [b, gateway]) {
    expect((await getHistory(url, query, asClient('prod'))).transitions).toHaveLength(1);
    expect((await getHistory(url, query, asClient('test'))).transitions).toEqual([]);
    await expect(getHistory(url, query, asClient('team'))).rejects.toThrow('403');
    for (const [client, firing] of Object.entries({ prod: 1, test: 0, team: null }))
      expect(await getJson(`${url}/api/v1/alerts/summary`, query, asClient(client)), client).toEqual({ firing });
  }
  for (const path of ['summary', `history?alert=${alert}`]) {
    const { headers } = await fetch(`${gateway.url}/api/v1/alerts/${path}`, { headers: asClient('prod') });
    expect(headers.get('quorate-skipped-cells')).toBe('b');
  }
});
