/** Alerting on real nodes: the API, the CLI, delivery, and the interaction with tenants, deletion and cells. */
import { writeFileSync } from 'node:fs';
import { Webhook } from 'standardwebhooks';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import type { AlertsResponse, AlertTestResponse } from '../../../src/common/alert-types.ts';
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { allocatePort } from '../../../src/cli/dev/local-ports.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import {
  createSpan,
  listOpenTraces,
  listRules,
  paymentRules,
  startReceiver,
  webhookSecret,
  writeTestFile,
} from '../../support/alerts.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../../support/certificates.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { fetchMetric } from '../../support/metrics.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const { alertRoundMs } = limits;
beforeEach(() => void Object.assign(limits, { alertRoundMs: 200 }));
afterEach(() => void Object.assign(limits, { alertRoundMs }));

async function startNode(options: Parameters<typeof TestNode.start>[0]): Promise<TestNode> {
  const node = await TestNode.start(options);
  onTestFinished(() => node.stop());
  return node;
}

const postJson = (url: string, body: object, headers: Record<string, string> = {}): Promise<Response> =>
  fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify(body),
  });

const readEvents = async (url: string, headers: Record<string, string> = {}): Promise<string> =>
  JSON.stringify(await getJson(`${url}/api/v1/events`, { after: '0' }, headers));

test('delivers an alert without span content, and closes it when its trace is deleted', async () => {
  const [alertmanager, webhook] = [await startReceiver(), await startReceiver()];
  const [marker, traceId] = ['marker-of-ada', deriveTraceId('a')];
  webhook.status = 500;
  const node = await TestNode.start(
    {
      alertRules: writeTestFile(paymentRules.replace('service:payment', `user=${marker}`)),
      alertmanager: writeTestFile(alertmanager.url),
      alertWebhook: writeTestFile(`${webhook.url}\n${webhookSecret}`),
    },
    createTestDirectory('alerts'),
  );
  const getLastAlerts = () => JSON.parse(alertmanager.requests.at(-1)?.body ?? '[]') as { endsAt: string }[];
  try {
    await sendSpans(node.url, [createSpan('payment', 'a', { name: marker, values: { user: marker } })]);
    await expect.poll(getLastAlerts).toMatchObject([
      {
        labels: { alertname: 'PaymentWithoutLedger', tenant: 'default', trace_id: traceId, severity: 'page' },
        generatorURL: `https://quorate.example/ui/trace/${traceId}`,
      },
    ]);
    await expect.poll(() => node.readMetric('quorate_alert_delivery_failing{target="webhook"}')).toBe(1);
    webhook.status = 200;
    await expect.poll(() => webhook.requests.at(-1)?.status).toBe(200);
    for (const { body, headers } of webhook.requests)
      expect(new Webhook(webhookSecret).verify(body, headers)).toMatchObject({
        id: headers['webhook-id'],
        text: expect.stringContaining(traceId),
      });

    expect(await runCli(['trace', 'delete', traceId, '--url', node.url])).toMatchObject({ code: 0 });
    expect(await listOpenTraces(node.url)).toEqual([]);
    await expect.poll(() => Date.parse(getLastAlerts()[0]?.endsAt ?? '') <= Date.now()).toBe(true);
    const closing = { data: { transitions: [{ state: 'resolved', reason: 'deleted', traceId }] } };
    expect(JSON.parse(await readEvents(node.url))).toMatchObject([closing]);
    await expect.poll(() => JSON.parse(webhook.requests.at(-1)?.body ?? '') as unknown).toMatchObject(closing);
    await expect
      .poll(() => getJson(`${node.url}/api/v1/deletions`))
      .toMatchObject({ deletions: [{ nodes: [{ state: 'clean' }] }] });
  } finally {
    await node.stopAndKeepData();
  }
  expect(await findStoredKeywords(node.dataDir, [marker])).toEqual([]);
  expect(JSON.stringify([alertmanager.requests, webhook.requests])).not.toContain(marker);
});

test('the CLI lists and tests rules, and an invalid file leaves the previous rules in effect', async () => {
  const path = writeTestFile(paymentRules);
  const node = await startNode({ alertRules: path });
  const run = (...args: string[]) => runCli(['alert', ...args, '--url', node.url]);
  writeFileSync(path, paymentRules.replace('1s', 'soon'));
  await node.node.reloadFiles();
  expect(await node.readMetric('quorate_alert_rules_file_refused')).toBe(1);
  expect(await run('test', path)).toMatchObject({ code: 1, stderr: expect.stringContaining('line 5') });
  await sendSpans(node.url, [createSpan('payment', 'a')]);
  await expect.poll(() => listOpenTraces(node.url)).toHaveLength(1);
  const stdout: unknown = expect.stringContaining(deriveTraceId('a'));
  expect(await run('list')).toMatchObject({ code: 0, stdout });
  expect(await run('test', writeTestFile(paymentRules), '--from', 'now-24h')).toMatchObject({ code: 0, stdout });
  expect(await run('test', writeTestFile(`${paymentRules}    tenant: other`))).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('skipped'),
  });
});

test('only the unrestricted readers of a tenant see or test its alerts', async () => {
  const tokens = [
    createTokenEntry('prod', ['read', 'write'], { tenants: ['prod'] }),
    createTokenEntry('test', ['read', 'write'], { tenants: ['test'] }),
    createTokenEntry('team', ['read'], { tenants: ['prod'], services: ['payment'] }),
  ];
  const rules = `${paymentRules}    tenant: prod`;
  const { url } = await startNode({
    alertRules: writeTestFile(rules),
    auth: writeAuthFile(writeTestFile(''), { tokens }),
  });
  const backtest = (client: string) => postJson(`${url}/api/v1/alerts/test`, { rules }, asClient(client));
  await sendSpans(url, [createSpan('ledger', 'a'), createSpan('payment', 'b')], asClient('test'));
  await sendSpans(url, [createSpan('payment', 'a')], asClient('prod'));
  await expect.poll(() => listOpenTraces(url, asClient('prod'))).toEqual([deriveTraceId('a')]);
  expect(await readEvents(url, asClient('prod'))).toContain('PaymentWithoutLedger');
  for (const client of ['test', 'team'])
    expect(await readEvents(url, asClient(client))).not.toContain('PaymentWithoutLedger');
  expect(await listRules(url, asClient('test'))).toEqual([]);
  await expect(listRules(url, asClient('team'))).rejects.toThrow('403');
  expect(await (await backtest('prod')).json()).toMatchObject({ rules: [{ fired: 1, skipped: [] }] });
  expect(await (await backtest('test')).json()).toMatchObject({ rules: [{ fired: 0, skipped: [expect.any(String)] }] });
  expect((await backtest('team')).status).toBe(403);
});

test('threshold values equal those of the aggregation and usage APIs', async () => {
  const prices = writeTestFile(JSON.stringify({ opal: { input_cost_per_token: 0.5, output_cost_per_token: 1 } }));
  const { url } = await startNode({ prices });
  const [fromMs, toMs] = [Date.UTC(2026, 0, 1), Date.UTC(2026, 0, 1, 0, 5)];
  // The first and the last span are just outside the window.
  const spans = [-1, 0, 1_000, 70_000, 299_999, 300_000].map((offsetMs, n) =>
    createSpan('agent', `t${n}`, {
      startNs: toNs(fromMs + offsetMs),
      endNs: toNs(fromMs + offsetMs + 10 * n),
      values: {
        cents: 7 * n,
        'gen_ai.operation.name': 'chat',
        'gen_ai.request.model': n === 2 ? 'other' : 'opal',
        'gen_ai.usage.input_tokens': 10,
      },
      fields: { status: { code: n === 3 ? 2 : 0 } },
    }),
  );
  await sendSpans(url, spans);
  const range = { from: `${toNs(fromMs)}`, to: `${toNs(toMs)}` };
  const evaluate = async (threshold: string) => {
    const rules = JSON.stringify({ rules: [{ alert: 'A', threshold, after: '1s' }] });
    const response = await postJson(`${url}/api/v1/alerts/test?from=${toMs + 1_000}&to=${toMs + 1_001}`, { rules });
    return ((await response.json()) as AlertTestResponse).rules[0]?.transitions;
  };
  for (const measure of 'count errors rate error_rate traces distinct(cents) sum(cents) avg(cents) min(cents) max(cents) p50 p99'.split(
    ' ',
  )) {
    const { total } = await getJson<AggregateResponse>(`${url}/api/v1/aggregate`, { ...range, measure });
    expect(await evaluate(`${measure} > ${measure.startsWith('p') ? '0s' : '0'}`), measure).toMatchObject([
      { value: total.values[0] },
    ]);
  }
  const { overTime } = await getJson<UsageResponse>(`${url}/api/v1/usage`, range);
  expect(overTime.cost.reduce((sum, cost) => sum + cost)).toBe(15);
  expect(await evaluate('cost > 0')).toMatchObject([{ value: 15, unpricedCalls: 1 }]);
});

test('a cell confirms its alerts through a gateway, which routes by trace ID', async () => {
  const http = { host: '127.0.0.1', port: await allocatePort() };
  const a = await startNode({
    alertRules: writeTestFile(paymentRules),
    alertGateway: `http://${http.host}:${http.port}`,
  });
  const b = await startNode({});
  const cells = Object.entries({ a, b }).map(([name, { url }]) => ({ name, state: 'write', urls: [url] }));
  const gateway = await TestGateway.start({ http, routing: 'load', cells: writeTestFile(JSON.stringify({ cells })) });
  try {
    await sendSpans(b.url, [createSpan('ledger', 'split')]);
    await expect
      .poll(async () => (await fetch(`${gateway.url}/api/v1/traces/${deriveTraceId('split')}`)).status)
      .toBe(200);
    await sendSpans(a.url, [createSpan('payment', 'split'), createSpan('payment', 'late')]);
    await expect.poll(() => listOpenTraces(gateway.url)).toEqual([deriveTraceId('late')]);
    expect(await readEvents(a.url)).not.toContain('unconfirmed');
    await sendSpans(b.url, [createSpan('ledger', 'late')]);
    await expect.poll(() => listOpenTraces(a.url)).toEqual([]);
    expect(await fetchMetric(gateway.url, 'quorate_gateway_trace_routing')).toBe(1);
    const backtest = await postJson(`${gateway.url}/api/v1/alerts/test`, { rules: paymentRules });
    expect([backtest.status, backtest.headers.get('quorate-skipped-cells')]).toEqual([200, 'b']);
  } finally {
    await gateway.stop();
  }
  await sendSpans(a.url, [createSpan('payment', 'alone')]);
  await expect.poll(() => listRules(a.url)).toMatchObject([{ openTraces: [{ unconfirmed: true }] }]);
});

test('a wrong --alert-gateway-token leaves an alert unconfirmed, and the corrected file resolves it', async () => {
  const tokens = [createTokenEntry('cell', ['read', 'write'])];
  // A node serves the same search route as a gateway.
  const { url } = await startNode({ auth: writeAuthFile(writeTestFile(''), { tokens }) });
  const alertGatewayToken = writeTestFile('wrong');
  const cell = await startNode({ alertRules: writeTestFile(paymentRules), alertGateway: url, alertGatewayToken });
  await sendSpans(url, [createSpan('ledger', 'split')], asClient('cell'));
  await sendSpans(cell.url, [createSpan('payment', 'split')]);
  await expect.poll(() => listRules(cell.url)).toMatchObject([{ openTraces: [{ unconfirmed: true }] }]);
  writeFileSync(alertGatewayToken, `${deriveTestToken('cell')}\n`);
  await cell.node.reloadFiles();
  await expect.poll(() => listOpenTraces(cell.url)).toEqual([]);
});

test('receivers get the certificate of --outbound-tls, and --alert-gateway that of --tls', async () => {
  const createSite = async () => {
    const [authority, directory] = [await TestAuthority.create(), createTestDirectory('certificates')];
    writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
    const { certificate: cert, key } = await authority.issueNodeCertificate('server');
    return { authority, directory, tls: { cert, key, ca: authority.certificate, requestCert: true } };
  };
  const [cluster, monitoring] = [await createSite(), await createSite()];
  trustAuthorities(cluster.authority);
  onTestFinished(() => trustAuthorities());
  const gateway = await startReceiver(cluster.tls);
  const [alertmanager, webhook] = [await startReceiver(monitoring.tls), await startReceiver(monitoring.tls)];
  const node = await startNode({
    tls: { directory: cluster.directory, mode: 'require', clientCertificates: 'none' },
    outboundTls: monitoring.directory,
    alertRules: writeTestFile(paymentRules),
    alertmanager: writeTestFile(alertmanager.url),
    alertmanagerLabels: { namespace: 'tracing' },
    alertWebhook: writeTestFile(webhook.url),
    alertGateway: gateway.url,
  });
  await sendSpans(node.url, [createSpan('payment', 'a')]);
  await expect.poll(() => gateway.requests[0]?.path).toContain(deriveTraceId('a'));
  await expect.poll(() => webhook.requests[0]?.body).toContain(deriveTraceId('a'));
  await expect.poll(() => alertmanager.requests.at(-1)?.body).toContain('"namespace":"tracing"');
});

test('listings and tests warn about each required name that no span of the tenant has', async () => {
  const queries = {
    Correct: '{service:payment amount>5} {service:ledger} !{absent=true}',
    Keyword: 'service:payment or model:gpt',
    SecondGroup: '{service:payment} {service:ledger amuont>5}',
    Branch: 'service:payment or service:legder',
    Operation: '{service:payment} {operation:bok}',
  };
  const rules = JSON.stringify({
    rules: Object.entries(queries).map(([alert, query]) => ({ alert, query, tenant: 'default' })),
  });
  const { url } = await startNode({ alertRules: writeTestFile(rules), trustsTenantHeader: true });
  const fields = { startNs: toNs(Date.now() - 1_000), endNs: toNs(Date.now()) };
  await sendSpans(url, [
    createSpan('payment', 'a', { ...fields, values: { amount: 1 } }),
    createSpan('ledger', 'a', fields),
  ]);
  await sendSpans(url, [createSpan('legder', 'b', fields)], { 'x-scope-orgid': 'other' });
  const listNames = (results: readonly { readonly warnings: readonly string[] }[]): string[] =>
    results.map(({ warnings }) => warnings.flatMap((warning) => /^No span .*"(.*)"/.exec(warning)?.[1] ?? []).join());
  const expected = ['', '', 'amuont', 'legder', 'bok'];
  await expect.poll(async () => listNames(await listRules(url))).toEqual(expected);
  const response = await postJson(`${url}/api/v1/alerts/test?from=now-1h`, { rules });
  expect(listNames(((await response.json()) as AlertTestResponse).rules)).toEqual(expected);
});

test("a receiver's response is hidden from a client that cannot list all rules", async () => {
  const receiver = await startReceiver();
  Object.assign(receiver, { status: 500, text: 'invalid label' });
  const [alertRules, alertmanager] = [writeTestFile(`${paymentRules}    tenant: default`), writeTestFile(receiver.url)];
  const { url } = await startNode({ alertRules, alertmanager, trustsTenantHeader: true });
  const error = 'the server returned 500: invalid label';
  for (const [tenant, expected] of Object.entries({ default: error, other: 'the server returned 500' }))
    await expect
      .poll(() => getJson(`${url}/api/v1/alerts`, {}, { 'x-scope-orgid': tenant }))
      .toMatchObject({
        deliveryFailures: [{ error: expected }],
      });
});

test.each([
  ['with the reason', false],
  ['without the reason to one of several tenants', true],
])('reports a rejected rules file %s, until it is fixed', async (_, trustsTenantHeader) => {
  const validRules = `${paymentRules}    tenant: default\n`;
  const alertRules = writeTestFile(validRules);
  const { url } = await startNode({ alertRules, trustsTenantHeader });
  const list = () => getJson<AlertsResponse>(`${url}/api/v1/alerts`, {}, { 'x-scope-orgid': 'default' });
  writeFileSync(alertRules, `${validRules}    secret_key: 1\n`);
  await expect.poll(async () => (await list()).rejectedFile?.problem).toContain('line 8');
  const { rules, rejectedFile } = await list();
  expect(rules).toHaveLength(1);
  expect(rejectedFile?.problem.includes('secret_key')).toBe(!trustsTenantHeader);
  expect(await (await fetch(`${url}/metrics`)).text()).toMatch(/^quorate_alert_rules_file_refused 1$/m);
  writeFileSync(alertRules, validRules);
  await expect.poll(list).not.toHaveProperty('rejectedFile');
});
