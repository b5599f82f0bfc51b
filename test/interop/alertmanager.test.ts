/** Three nodes deliver to Debian's Prometheus Alertmanager, which notifies a recording receiver. All listen on loopback. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { createSpan, paymentRules, startReceiver, writeTestFile } from '../support/alerts.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans } from '../support/json-spans.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { install } from './install.ts';

/** Unpacks the package, because installing it would start a service. The host's package lists are unchanged. */
const downloadScript = `
  mkdir -p lists/partial cache/archives/partial
  options="-qq -o Dir::State::lists=$PWD/lists -o Dir::Cache=$PWD/cache -o APT::Sandbox::User=root"
  apt-get $options update
  apt-get $options download prometheus-alertmanager
  dpkg --extract prometheus-alertmanager_*.deb root
  rm -r lists cache`;

/** Debian's build reads its notification templates from this fixed path. */
const templateDir = '/usr/share/prometheus/alertmanager';

interface Alert<Status> {
  readonly labels: { readonly trace_id: string };
  readonly status: Status;
}

const poll = <Value>(read: () => Value) => expect.poll(read, { timeout: hangTimeoutMs, interval: 250 });

const traces = ['first', 'second', 'third', 'silenced', 'audible'];
const getTraceName = ({ labels }: Alert<unknown>) => traces.find((trace) => deriveTraceId(trace) === labels.trace_id);

/** Starts Alertmanager with empty storage and without clustering. Resolves with a function that stops it. */
async function startAlertmanager(root: string, address: string, receiverUrl: string): Promise<() => Promise<unknown>> {
  const config = {
    route: { receiver: 'test', group_by: ['...'], group_wait: '0s', group_interval: '1s', repeat_interval: '4h' },
    receivers: [{ name: 'test', webhook_configs: [{ url: receiverUrl }] }],
  };
  const flags = [
    `--config.file=${writeTestFile(JSON.stringify(config))}`,
    `--storage.path=${createTestDirectory('alertmanager')}`,
    `--web.listen-address=${address}`,
    `--web.external-url=http://${address}`,
    '--cluster.listen-address=',
    '--log.level=error',
  ];
  const child = spawn(join(root, 'usr/bin/prometheus-alertmanager'), flags, { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  const stop = (): Promise<unknown> => {
    child.kill('SIGKILL');
    return exited;
  };
  onTestFinished(async () => void (await stop()));
  await poll(async () => child.exitCode !== null || (await fetch(`http://${address}/-/ready`)).ok).toBe(true);
  expect(child.exitCode).toBeNull();
  return stop;
}

test('Alertmanager notifies once for each trace, across a failover, a silence and its own restart', async ({
  skip,
}) => {
  const root = join(
    await install({ name: 'alertmanager', command: 'sh', args: ['-ec', downloadScript] }, skip),
    'root',
  );
  if (!existsSync(templateDir)) {
    if (process.getuid?.() !== 0) skip(`Alertmanager needs a copy of ${join(root, templateDir)} at ${templateDir}`);
    cpSync(join(root, templateDir), templateDir, { recursive: true });
  }
  const [receiver, address] = [await startReceiver(), `127.0.0.1:${await allocatePort()}`];
  const stopAlertmanager = await startAlertmanager(root, address, receiver.url);
  const cluster = await startTestCluster({
    settings: {
      QUORATE_ALERT_RULES: writeTestFile(paymentRules),
      QUORATE_ALERTMANAGER: writeTestFile(`http://${address}\n`),
    },
  });
  const listNotifications = (): string[] =>
    receiver.requests
      .flatMap(({ body }) => (JSON.parse(body) as { alerts: Alert<string>[] }).alerts)
      .map((alert) => `${alert.status} ${getTraceName(alert)}`);
  const listAlerts = async (): Promise<string[]> =>
    (await getJson<Alert<{ state: string }>[]>(`http://${address}/api/v2/alerts`))
      .map((alert) => `${alert.status.state} ${getTraceName(alert)}`)
      .toSorted();
  const expected: string[] = [];
  const sendAndExpect = async (service: string, names: readonly string[], notification: string): Promise<void> => {
    const url = cluster.nodes.find(({ process }) => process !== null)?.http ?? '';
    await poll(() =>
      sendSpans(
        url,
        names.map((name) => createSpan(service, name)),
      ),
    ).toBeDefined();
    expected.push(notification);
    await poll(listNotifications).toEqual(expected);
  };

  await sendAndExpect('payment', ['first'], 'firing first');
  await sendAndExpect('payment', ['second'], 'firing second');
  await cluster.node((await cluster.leader()).id).kill();
  await sendAndExpect('payment', ['third'], 'firing third');

  const silence = await fetch(`http://${address}/api/v2/silences`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({
      matchers: [{ name: 'trace_id', value: deriveTraceId('silenced'), isRegex: false }],
      startsAt: new Date(),
      endsAt: new Date(Date.now() + 3_600_000),
      createdBy: 'test',
      comment: 'a known payment',
    }),
  });
  expect(silence.status).toBe(200);
  await sendAndExpect('payment', ['silenced', 'audible'], 'firing audible');
  await poll(listAlerts).toContain('suppressed silenced');
  await sendAndExpect('ledger', ['first'], 'resolved first');

  await stopAlertmanager();
  await startAlertmanager(root, address, receiver.url);
  await poll(listAlerts).toEqual(['active audible', 'active second', 'active silenced', 'active third']);
});
