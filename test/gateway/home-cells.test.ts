/** Counts, usage and deletions across cells equal those of one cluster, or have bounds that contain them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { CountAccuracy } from '../../src/common/api-types.ts';
import { limits } from '../../src/common/limits.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { getJson, postSpans, sendSpans } from '../support/json-spans.ts';
import { agentPrices, createAgentRun, fetchUsage, runRange, usageQueries } from './agent-runs.ts';
import { type CellList, startCell, startCellGateway } from './changing-cells.ts';
import { createExport, createTraceId, requestJson } from './proxied-cells.ts';
import { gatewayHeader } from '../../src/api/auth/authorizer.ts';
import { routingHeader } from '../../src/common/routing-history.ts';
import { TestNode } from '../api/test-node.ts';
import { createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';

const spans = Array.from({ length: 20 }, (_, run) => createAgentRun(`run ${run}`)).flat();
/** Each export has one span of every trace. */
const exports = [...Map.groupBy(spans, ({ id }) => id).values()];

async function countSpans(url: string, q = '', headers = {}): Promise<{ total: number; counted: CountAccuracy }> {
  const { counts, counted } = await getJson<{ counts: number[]; counted: CountAccuracy }>(
    `${url}/api/v1/traces/histogram`,
    { ...runRange, q },
    headers,
  );
  return { total: counts.reduce((a, b) => a + b, 0), counted };
}

test('counts, usage and deletions equal those of one cluster, although a second gateway resends spans', async () => {
  const prices = join(createTestDirectory('home-cells'), 'prices.json');
  writeFileSync(prices, JSON.stringify(agentPrices));
  const [a, b, reference] = await Promise.all([startCell({ prices }), startCell({ prices }), startCell({ prices })]);
  const [first, second] = [await startCellGateway({ a: [a], b: [b] }), await startCellGateway({ b: [b], a: [a] })];
  const records = spans
    .slice(0, 32)
    .filter(({ id }) => id === 'tool')
    .map(({ trace, id, endNs }) => ({
      trace,
      span: id,
      service: 'tools',
      timeNs: endNs,
      values: { 'exception.type': 'Declined' },
    }));
  for (const [{ url }, { url: retryUrl }] of [
    [first, second],
    [reference, reference],
  ] as const) {
    for (const batch of exports) await sendSpans(url, batch);
    await sendLogs(url, records);
    await sendSpans(retryUrl, spans);
  }
  for (const { url } of [a, b]) expect((await countSpans(url)).total).toBeGreaterThan(0);

  const describeData = async (url: string): Promise<unknown[]> => {
    const results: unknown[] = [];
    for (const q of ['user.id=ada', 'exception.type=Declined', '-exception.type=Declined'])
      results.push(await countSpans(url, q));
    for (const parameters of usageQueries) results.push(await fetchUsage(url, parameters));
    return results;
  };
  expect(await describeData(first.url)).toEqual(await describeData(reference.url));
  for (const { url } of [reference, second]) {
    const where = 'service:tools -exception.type=Declined';
    expect((await requestJson(url, 'POST', '/api/v1/deletions', { where, confirm: 12 })).body).toMatchObject({
      traces: 12,
      spans: 48,
      complete: true,
    });
  }
  expect(await describeData(first.url)).toEqual(await describeData(reference.url));
});

type Node = CellList[string][0];
const changes: Readonly<Record<string, (a: Node, b: Node) => readonly [before: CellList, after: CellList]>> = {
  added: (a, b) => [{ a: [a] }, { a: [a], b: [b] }],
  drained: (a, b) => [
    { a: [a], b: [b] },
    { a: [a, 'read'], b: [b] },
  ],
  reweighted: (a, b) => [
    { a: [a], b: [b] },
    { a: [a], b: [b, 'write', 9] },
  ],
  renamed: (a, b) => [
    { a: [a], b: [b] },
    { a: [a], c: [b] },
  ],
};

async function expectTrueBounds(url: string, headers = {}): Promise<void> {
  // The first count comes from rollups, and the second from a scan.
  for (const q of ['', '-user.id=grace']) {
    const { total, counted } = await countSpans(url, q, headers);
    const { atLeast, atMost } =
      typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: total, atMost: total };
    expect([atLeast <= spans.length, spans.length <= atMost], `${atLeast} to ${atMost}`).toEqual([true, true]);
  }
}

test.each(
  Object.entries(changes).flatMap(([change, list]) => ['same', 'new'].map((gateway) => ({ change, list, gateway }))),
)(
  'bounds contain the true count if spans are resent through the $gateway gateway after a cell is $change',
  async ({ list, gateway }) => {
    const [before, after] = list(...(await Promise.all([startCell(), startCell()])));
    const first = await startCellGateway(before);
    await sendSpans(first.url, spans);
    if (gateway === 'same') await first.setCells(after);
    const { url } = gateway === 'same' ? first : await startCellGateway(after);
    await sendSpans(url, spans);
    expect((await countSpans(url, '-user.id=grace')).total).toBeGreaterThan(spans.length);
    await expectTrueBounds(url);
  },
);

test.each([
  ['load', 'load'],
  ['load', 'trace'],
  ['trace', 'load'],
] as const)(
  'bounds contain the true count if exports that were routed by %s are resent through a gateway that routes by %s',
  async (...policies) => {
    const [a, b] = await Promise.all([startCell(), startCell()]);
    for (const routing of policies) {
      const { url } = await startCellGateway({ a: [a], b: [b] }, { routing });
      for (const batch of exports) await sendSpans(url, batch);
      await expectTrueBounds(url);
    }
  },
);

async function restartCell(node: TestNode): Promise<TestNode> {
  await node.stopAndKeepData();
  const restartedNode = await TestNode.start({}, node.dataDir);
  onTestFinished(() => restartedNode.stop());
  return restartedNode;
}

test('bounds contain the true count if the routing history is lost in a restart before a cell is added', async () => {
  const [a, b] = await Promise.all([TestNode.start(), startCell()]);
  await sendSpans((await startCellGateway({ a: [a] })).url, spans);
  const { url } = await startCellGateway({ a: [await restartCell(a)], b: [b] });
  await sendSpans(url, spans);
  await expectTrueBounds(url);
});

test('bounds contain the true count if gateways have no token to read the routing history', async () => {
  const auth = writeAuthFile(join(createTestDirectory('home-cells'), 'auth.json'), {
    tokens: [createTokenEntry('client', ['read'])],
    anonymous: ['write'],
  });
  const [a, b] = await Promise.all([startCell({ auth }), startCell({ auth })]);
  const first = await startCellGateway({ a: [a], b: [b] });
  const second = await startCellGateway({ a: [a], b: [b, 'write', 9] });
  for (const { url } of [first, second]) await sendSpans(url, spans);
  await expectTrueBounds(second.url, asClient('client'));
  const { headers } = await postSpans(a.url, spans, { [gatewayHeader]: '1', [routingHeader]: 'trace:a=1' });
  expect(headers.get(routingHeader)).toContain('trace:a=1@');
});

test('an export with more spans than the gateway may split is stored whole', async () => {
  const [a, b] = await Promise.all([startCell(), startCell()]);
  const { url } = await startCellGateway({ a: [a], b: [b] }, { limits: { ...limits, spansPerRequestMax: 2 } });
  const body = createExport(Array.from({ length: 3 }, createTraceId));
  expect(await requestJson(url, 'POST', '/v1/traces', body)).toEqual({ status: 200, body: {} });
});
