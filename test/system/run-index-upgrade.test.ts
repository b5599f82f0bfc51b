/** A cluster of 1.0.0 gains run indexes under load, and gives the same answers before, during and after reindexing. */
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { hourMs } from '../../src/common/units.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { toKeyValues } from '../support/json-logs.ts';
import { fetchMetric } from '../support/metrics.ts';
import { packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const [exportCount, paymentsPerExport] = [80, 16];
const paymentCount = exportCount * paymentsPerExport;
/** Every payment repeats this, so that two exports fill a pack, and a few spans fill a run. */
const padding = new SeededRandom(1).bytes(64).toString('base64').repeat(1_500);
const startMs = hourMs * Math.floor(Date.now() / hourMs - 3);

/** Payment n has n cents. Every 100th lacks its ledger span. */
function createExport(first: number, timeMs: number, text: string): string {
  const payments = Array.from({ length: paymentsPerExport }, (_, offset) => first + offset);
  const toResource = (service: string, numbers: readonly number[], values: (n: number) => object) => ({
    resource: { attributes: toKeyValues({ 'service.name': service }) },
    scopeSpans: [
      {
        spans: numbers.map((n) => ({
          traceId: String(n + 1).padStart(32, '0'),
          spanId: service.length.toString().padStart(16, '0'),
          name: 'pay',
          startTimeUnixNano: `${timeMs + n}000000`,
          endTimeUnixNano: `${timeMs + n + 1}000000`,
          attributes: toKeyValues({ ...values(n) }),
        })),
      },
    ],
  });
  const booked = payments.filter((n) => n % 100 !== 0);
  return JSON.stringify({
    resourceSpans: [
      toResource('billing', payments, (n) => ({ cents: n, currency: n % 2 === 0 ? 'EUR' : 'USD', text })),
      toResource('ledger', booked, () => ({})),
    ],
  });
}

async function send(url: string, body: string): Promise<boolean> {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
  return (await fetch(`${url}/v1/traces`, request).catch(() => null))?.ok === true;
}

const half = paymentCount / 2;
const questions: readonly (readonly [parameters: string, answer: number])[] = [
  ['q=service:billing currency=EUR&measure=sum(cents)', half * (half - 1)],
  ['q=service:billing&measure=distinct(cents)', paymentCount],
  ['q={service:billing} !{service:ledger}&measure=count', Math.ceil(paymentCount / 100)],
];

/** Resolves with the number of complete answers. A node that is restarting, or times out, gives none. */
async function checkAnswers(url: string): Promise<number> {
  let answerCount = 0;
  for (const [parameters, answer] of questions) {
    const query = new URLSearchParams(`${parameters}&from=${startMs}&to=${startMs + hourMs}`);
    const response = await fetch(`${url}/api/v1/aggregate?${query.toString()}`).catch(() => null);
    const body = response?.ok === true ? ((await response.json().catch(() => null)) as AggregateResponse | null) : null;
    if (body?.isComplete !== true) continue;
    expect(body.total.values, `${parameters} on ${url}`).toEqual([answer]);
    answerCount += 1;
  }
  return answerCount;
}

test('upgrades a packed cluster of 1.0.0 under load', async () => {
  const { program, remove } = unpackRelease('1.0.0');
  onTestFinished(remove);
  const cluster = await startTestCluster({ nodes: 3, program });
  const nodes = ['n1', 'n2', 'n3'].map((id) => cluster.node(id));
  const getNode = (round: number) => nodes[round % nodes.length] as (typeof nodes)[number];
  for (let n = 0; n < exportCount; n += 1)
    await eventually('an export', () => send(getNode(0).http, createExport(n * paymentsPerExport, startMs, padding)));
  for (const node of nodes) expect((await packLog(node)).packCount).toBeGreaterThanOrEqual(32);
  const checkAllNodes = async (): Promise<void> => {
    for (const { http } of nodes)
      await eventually('all answers', async () => (await checkAnswers(http)) === questions.length);
  };
  await checkAllNodes();

  const load = { isRunning: true, exportCount: 0, answerCount: 0 };
  const traffic = (async () => {
    for (let round = 0; load.isRunning && round < 10_000; round += 1) {
      const body = createExport(paymentCount + round * paymentsPerExport, startMs + 2 * hourMs, '');
      load.exportCount += Number(await send(getNode(round).http, body));
      load.answerCount += await checkAnswers(getNode(round).http);
      await delay(100);
    }
  })();
  const upgrade = async (): Promise<void> => {
    for (const node of nodes) {
      expect(await node.stop()).toBe('exit code 0');
      node.program = currentProgramPath;
      await node.start();
    }
    for (const node of nodes) {
      await eventually('a run index', async () => ((await fetchMetric(node.http, 'quorate_run_index_bytes')) ?? 0) > 0);
      await waitUntilIndexed(node);
    }
  };
  await Promise.all([upgrade().finally(() => (load.isRunning = false)), traffic]);
  expect(Math.min(load.exportCount, load.answerCount)).toBeGreaterThan(0);

  await checkAllNodes();
  for (const node of nodes) {
    expect(await node.stop()).toBe('exit code 0');
    expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
  }
});
