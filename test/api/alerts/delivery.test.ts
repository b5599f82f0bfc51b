/** Delivery from a simulated cluster to receivers that limit, delay or reject requests. */
import { expect, onTestFinished, test } from 'vitest';
import type { DeliveryDeps } from '../../../src/api/alerts/alert-delivery.ts';
import { startWebhookDelivery } from '../../../src/api/alerts/alert-webhook.ts';
import { startAlertmanagerDelivery } from '../../../src/api/alerts/alertmanager.ts';
import type { DeliveryLoop } from '../../../src/api/outbound/delivery-loop.ts';
import { OutboundError, type OutboundRequest } from '../../../src/api/outbound/outbound-client.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { alertSettings } from '../../../src/config/alert-flags.ts';
import { InvalidValue } from '../../../src/config/settings.ts';
import { AlertCluster, paymentRule, toTraceId } from '../../service/alerts/alert-cluster.ts';
import type { ClusterNode } from '../../service/store-cluster.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';

interface Request extends Pick<OutboundRequest, 'timeoutMs'> {
  readonly id: string;
  readonly body: string;
  readonly atMs: number;
  readonly isAccepted: boolean;
}

const target = { url: 'https://receiver.example', headers: {}, keys: [] };
const startWebhook = (deps: DeliveryDeps) => startWebhookDelivery(target, deps);
const startAlertmanager = (deps: DeliveryDeps) =>
  startAlertmanagerDelivery(target, 0, { ...deps, labels: { namespace: 'tracing', team: 'default' } });

const reject = (status: number, retryAfterMs = 0) => new OutboundError(`status ${status}`, status, retryAfterMs);
const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1);

/** Starts a loop on one node. `respond` returns the error for a body, or false to accept it. */
function connect(
  cluster: AlertCluster,
  start: (deps: DeliveryDeps) => DeliveryLoop,
  respond: (body: string) => OutboundError | false,
  node = cluster.leader as ClusterNode,
) {
  const { runningStore: store } = node;
  const clock = new SimClock(new SimProcess(cluster.scheduler));
  const requests: Request[] = [];
  const send = async ({ headers, body: sentBody, timeoutMs }: OutboundRequest): Promise<Response> => {
    const [id, body] = [headers['webhook-id'] ?? '', String(sentBody)];
    const error = respond(body);
    requests.push({ id, body, timeoutMs, atMs: clock.monotonicMs(), isAccepted: error === false });
    if (error !== false) throw error;
    return new Response(null);
  };
  const loop = start({ clock, logger: silentLogger, store, client: { send } });
  onTestFinished(() => loop.close());
  const failures = new Map<string, string | null>();
  store.alerts.reportDelivery = (name, failure) => void failures.set(name, failure);
  const listAccepted = () => requests.filter(({ isAccepted }) => isAccepted);
  const listTraces = (): number[] =>
    listAccepted().flatMap(({ body }) =>
      Array.from(body.matchAll(/"trace(?:Id|_id)":"(\w+)"/g), ([, id = '']) => Number.parseInt(id, 16)),
    );
  return { loop, requests, listAccepted, listTraces, getFailure: () => [...failures.values()][0] };
}

async function startCluster(rules: readonly object[] = [paymentRule]): Promise<AlertCluster> {
  const cluster = await new AlertCluster(rules).startAll();
  await cluster.runFor(5_000);
  return cluster;
}

async function fire(cluster: AlertCluster, traces: readonly number[]): Promise<void> {
  await cluster.send('payment', traces);
  await cluster.runFor(4_000);
}

test.each([100_000, 3_000])('a burst reaches a webhook with a limit of %i bytes, in order', async (maxBytes) => {
  const cluster = await startCluster();
  const webhook = connect(cluster, startWebhook, (body) => body.length > maxBytes && reject(413));
  await fire(cluster, range(400));
  await fire(cluster, [401]);
  expect(webhook.listTraces()).toEqual(range(401));
  const ids = webhook.listAccepted().map(({ id }) => id);
  expect(new Set(ids).size).toBe(ids.length);
  expect(ids.at(-1)).toMatch(/^\w{8}-\d+$/);
  for (const { id, body } of webhook.requests) {
    expect(body.length).toBeLessThanOrEqual(20_000);
    expect(id).not.toContain('.');
    expect(JSON.parse(body)).toMatchObject({ id });
  }
});

test('a new leader repeats the parts of an event with the same IDs', async () => {
  const cluster = await startCluster();
  const respond = (body: string) => body.length > 8_000 && reject(413);
  const first = connect(
    cluster,
    startWebhook,
    (body) => respond(body) || (body.includes(toTraceId(300)) && reject(503)),
  );
  await fire(cluster, range(400));
  const oldLeader = cluster.leader as ClusterNode;
  first.loop.close();
  oldLeader.crash();
  await cluster.runUntil(() => cluster.leader !== null);
  const second = connect(cluster, startWebhook, respond);
  await cluster.runUntil(() => second.listTraces().length === 400);
  const sent = first.listAccepted().map(({ id, body }) => ({ id, body }));
  expect(sent.length).toBeGreaterThan(2);
  expect(second.listAccepted().slice(0, sent.length)).toMatchObject(sent);
});

test('a deletion during an event removes its trace from the remaining parts, and repeats none', async () => {
  const cluster = await startCluster();
  const hasFiring = (body: string): boolean => body.includes(toTraceId(300)) && !body.includes('"deleted"');
  const webhook = connect(cluster, startWebhook, (body) => hasFiring(body) && reject(503));
  await fire(cluster, range(400));
  const deletion = { traceIds: Buffer.from(toTraceId(300), 'hex'), spans: 1, ticket: null, by: null };
  await cluster.scheduler.complete(cluster.store.deletions.deleteTraces(deletion));
  await cluster.runUntil(() => webhook.getFailure() === null);
  expect(webhook.listTraces().slice(0, 399)).toEqual(range(400).filter((trace) => trace !== 300));
});

test.each([400, 413, 422])('only the transitions that a webhook rejects with %i are skipped', async (status) => {
  const cluster = await startCluster();
  const isBad = (body: string): boolean => [3, 11].some((trace) => body.includes(toTraceId(trace)));
  const webhook = connect(cluster, startWebhook, (body) => isBad(body) && reject(status));
  await fire(cluster, range(10));
  await fire(cluster, [11]);
  await fire(cluster, [12]);
  await cluster.runFor(40_000);
  expect(webhook.listTraces()).toEqual([1, 2, 4, 5, 6, 7, 8, 9, 10, 12]);
  expect(cluster.store.alerts.outbox.lossCount).toBe(2);
  expect(webhook.getFailure()).toMatch(new RegExp(`skipped.*${status}`));
});

test('a rejected transition does not hold up the rest of its event', async () => {
  const cluster = await startCluster();
  const webhook = connect(cluster, startWebhook, (body) => body.includes(toTraceId(1)) && reject(400));
  await fire(cluster, range(3));
  await cluster.runFor(20_000);
  expect(webhook.listTraces()).toEqual([2, 3]);
});

test.each([400, 401, 413])('a webhook that rejects everything with %i for a while loses nothing', async (status) => {
  const cluster = await startCluster();
  let isBroken = true;
  const webhook = connect(cluster, startWebhook, () => isBroken && reject(status));
  for (const traces of [[1, 2], [3], [4]]) await fire(cluster, traces);
  await cluster.runFor(20_000);
  expect(webhook.getFailure()).toBe(`status ${status}`);
  isBroken = false;
  await cluster.runFor(31_000);
  expect(webhook.getFailure()).toBeNull();
  expect([webhook.listTraces(), cluster.store.alerts.outbox.lossCount]).toEqual([range(4), 0]);
});

test.each([
  ['the webhook', startWebhook],
  ['Alertmanager', startAlertmanager],
])('%s gets 30 seconds to respond, and no request before its Retry-After', async (_, start) => {
  const cluster = await startCluster();
  const receiver = connect(cluster, start, () => reject(429, 40_000));
  await fire(cluster, [1]);
  await cluster.runFor(45_000);
  const [first, second] = receiver.requests as [Request, Request];
  expect(second.atMs - first.atMs).toBeGreaterThanOrEqual(40_000);
  expect(first.timeoutMs).toBe(30_000);
});

test('a failure is withdrawn when its loop closes, or its node is no longer the leader', async () => {
  const cluster = await startCluster();
  const leader = cluster.leader as ClusterNode;
  const closed = connect(cluster, startAlertmanager, () => reject(503, 600_000));
  await cluster.runUntil(() => closed.getFailure() === 'status 503');
  closed.loop.close();
  expect(closed.getFailure()).toBeNull();
  const deposed = connect(cluster, startAlertmanager, () => reject(503, 600_000));
  await cluster.runUntil(() => deposed.getFailure() === 'status 503');
  for (const node of cluster.nodes) if (node !== leader) node.crash();
  await cluster.runUntil(() => deposed.getFailure() === null);
});

test('Alertmanager gets the added labels unless the rule has its own, and all alerts but the one it rejects', async () => {
  const cluster = await startCluster([{ ...paymentRule, labels: { team: 'payments' } }]);
  await fire(cluster, range(20));
  const alertmanager = connect(
    cluster,
    startAlertmanager,
    (body) => (body.length > 2_000 && reject(413)) || (body.includes(toTraceId(7)) && reject(422)),
  );
  await cluster.runUntil(() => alertmanager.loop.isFailing);
  expect(alertmanager.listTraces()).toEqual(range(20).filter((trace) => trace !== 7));
  expect(alertmanager.getFailure()).toContain('status 422');
  expect(JSON.parse(alertmanager.listAccepted().at(-1)?.body ?? '')).toContainEqual(
    expect.objectContaining({ labels: expect.objectContaining({ namespace: 'tracing', team: 'payments' }) }),
  );
});

test('a server that also rejects an empty list is not sent each alert separately', async () => {
  const cluster = await startCluster();
  await fire(cluster, range(20));
  const alertmanager = connect(cluster, startAlertmanager, () => reject(400));
  await cluster.runUntil(() => alertmanager.loop.isFailing);
  expect([alertmanager.requests.length, alertmanager.getFailure()]).toEqual([2, 'status 400']);
});

test('many alerts reach Alertmanager in batches, although it accepts only every other request', async () => {
  const annotations = { runbook: 'x'.repeat(2_000) };
  const cluster = await startCluster(['A', 'B', 'C'].map((alert) => ({ ...paymentRule, alert, annotations })));
  await fire(cluster, range(100));
  let count = 0;
  const alertmanager = connect(cluster, startAlertmanager, () => (count += 1) % 2 === 0 && reject(429));
  await cluster.runUntil(() => alertmanager.listTraces().length >= 300);
  expect(alertmanager.listTraces()).toEqual([range(100), range(100), range(100)].flat());
  for (const { body } of alertmanager.requests) expect(body.length).toBeLessThanOrEqual(256 * 1_024);
});

test.each([
  ['namespace=tracing, env="eu west"', { namespace: 'tracing', env: 'eu west' }],
  ['namespace=tracing,namespace=monitoring', { namespace: 'monitoring' }],
  ['namespace=tracing,namespace=', {}],
  ...['namespace', 'a-b=c', '__a=b', 'a=b c=d', 'cluster=prod'].map((text): unknown[] => [
    text,
    expect.any(InvalidValue),
  ]),
] as [string, unknown][])('parses --alertmanager-labels %s', (text, expected) => {
  expect(alertSettings['alertmanager-labels'].parse(text)).toEqual(expected);
});
