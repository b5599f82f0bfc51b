/** Alert rules on real processes, across the loss of a leader and an upgrade. */
import { Webhook } from 'standardwebhooks';
import { expect, onTestFinished, test } from 'vitest';
import type { AlertHistory } from '../../src/common/alert-history-types.ts';
import { checkoutLauncher, runCli } from '../cli/run-quorate.ts';
import {
  createSpan,
  listOpenTraces,
  listRules,
  paymentRules,
  startReceiver,
  webhookSecret,
  writeTestFile,
} from '../support/alerts.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans } from '../support/json-spans.ts';
import { unpackRelease } from '../support/release.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

test('every event reaches the webhook in order and signed, although it fails until the leader is killed', async () => {
  const receiver = await startReceiver();
  receiver.status = 500;
  const cluster = await startTestCluster({
    settings: {
      QUORATE_ALERT_RULES: writeTestFile(paymentRules),
      QUORATE_ALERT_WEBHOOK: writeTestFile(`${receiver.url}\n${webhookSecret}\n`),
    },
  });
  const { http } = cluster.node('n1');
  for (const trace of ['first', 'second']) {
    await sendSpans(http, [createSpan('payment', trace)]);
    await expect.poll(() => listOpenTraces(http)).toContain(deriveTraceId(trace));
  }
  const events = await getJson<{ type: string }[]>(`${http}/api/v1/events`, { after: '0' });
  const alertEvents = events.filter(({ type }) => type === 'io.quorate.alerts.changed');
  expect(alertEvents).toHaveLength(2);
  await expect.poll(() => receiver.requests.length).toBeGreaterThan(0);
  await cluster.node((await cluster.leader()).id).kill();
  receiver.status = 200;
  const listDelivered = (): unknown[] => {
    const accepted = receiver.requests.filter(({ status }) => status === 200);
    const eventsById = new Map(
      accepted.map(({ body, headers }) => [headers['webhook-id'], new Webhook(webhookSecret).verify(body, headers)]),
    );
    return [...eventsById.values()];
  };
  await expect.poll(listDelivered).toEqual(alertEvents);
});

test('rules wait during a rolling upgrade, and the cluster status reports the nodes that lack them', async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  const cluster = await startTestCluster({ program });
  const rules = writeTestFile(paymentRules);
  const upgrade = async (id: string): Promise<void> => {
    const node = cluster.node(id);
    await node.stop();
    node.program = checkoutLauncher;
    node.environment = { ...node.environment, QUORATE_ALERT_RULES: rules };
    await node.start();
  };
  const { http } = cluster.node('n1');
  for (const id of ['n1', 'n2']) await upgrade(id);
  expect(await listRules(http)).toMatchObject([{ state: 'waiting' }]);
  expect((await runCli(['cluster', 'status', '--url', http])).stdout).toMatch(/alert rules differ: .*n3 none/);
  await upgrade('n3');
  await expect.poll(() => listRules(http)).toMatchObject([{ state: 'ok' }]);
  await sendSpans(http, [createSpan('payment', 'new')]);
  await expect.poll(() => listOpenTraces(http)).toEqual([deriveTraceId('new')]);
});

test('open alerts, their overflow and waiting triggers survive a rolling upgrade from 1.0.0', async () => {
  const { program, remove } = unpackRelease('1.0.0');
  onTestFinished(remove);
  const rules = `${paymentRules}  - { alert: Slow, query: '{service:refund} !{service:ledger}', after: 30s }`;
  const cluster = await startTestCluster({ program, settings: { QUORATE_ALERT_RULES: writeTestFile(rules) } });
  const { http } = cluster.node('n1');
  const untilDone = { timeout: hangTimeoutMs, interval: 250 };
  const traces = Array.from({ length: 105 }, (_, number) => `payment ${number}`);
  await expect.poll(() => listRules(http), untilDone).toMatchObject([{ state: 'ok' }, { state: 'ok' }]);
  await sendSpans(
    http,
    traces.map((trace) => createSpan('payment', trace)),
  );
  await expect.poll(() => listRules(http), untilDone).toMatchObject([{ hasOverflow: true }, {}]);
  await sendSpans(http, [createSpan('refund', 'waiting')]);
  for (const node of cluster.nodes) {
    await node.stop();
    node.program = checkoutLauncher;
    await node.start();
    await cluster.leader();
  }
  const slowRule = { openTraces: [{ traceId: deriveTraceId('waiting') }] };
  await expect.poll(() => listRules(http), untilDone).toMatchObject([{ overflowCount: 5 }, slowRule]);
  await sendSpans(
    http,
    traces.map((trace) => createSpan('ledger', trace)),
  );
  await expect.poll(() => listRules(http), untilDone).toMatchObject([{ state: 'ok' }, slowRule]);
  const query = { alert: 'PaymentWithoutLedger', limit: '1000' };
  const { transitions } = await getJson<AlertHistory>(`${http}/api/v1/alerts/history`, query);
  expect(transitions.map(({ traceId, state, reason }) => `${traceId} ${reason ?? state}`).toSorted()).toEqual(
    traces.flatMap((trace) => ['firing', 'recovered'].map((text) => `${deriveTraceId(trace)} ${text}`)).toSorted(),
  );
});
