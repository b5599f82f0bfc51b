/** Alert rules on real processes, across the loss of a leader. */
import { Webhook } from 'standardwebhooks';
import { expect, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import {
  createSpan,
  listOpenTraces,
  paymentRules,
  startReceiver,
  webhookSecret,
  writeTestFile,
} from '../support/alerts.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans } from '../support/json-spans.ts';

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

test('the cluster status reports the nodes that lack the rules', async () => {
  const rules = writeTestFile(paymentRules);
  const cluster = await startTestCluster({ settings: (id) => (id === 'n3' ? {} : { QUORATE_ALERT_RULES: rules }) });
  await expect
    .poll(async () => (await runCli(['cluster', 'status', '--url', cluster.node('n1').http])).stdout)
    .toMatch(/alert rules differ: .*n3 none/);
});
