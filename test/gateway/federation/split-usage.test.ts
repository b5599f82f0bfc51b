/** Usage through a gateway equals that of one node, however the spans of a trace are spread over the cells. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { overrideLimit } from '../../api/query/aggregate-client.ts';
import { TestNode } from '../../api/test-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson, sendSpans } from '../../support/json-spans.ts';
import { agentPrices, createAgentRun, fetchUsage, usageQueries } from '../agent-runs.ts';
import { FederatedCells } from './federated-cells.ts';

const prices = join(createTestDirectory('split-usage', afterAll), 'prices.json');
let cells: FederatedCells;
let reference: TestNode;

beforeAll(async () => {
  writeFileSync(prices, JSON.stringify(agentPrices));
  const start = (): Promise<TestNode> => TestNode.start({ prices });
  const [a, b, single] = await Promise.all([start(), start(), start()]);
  [cells, reference] = [await FederatedCells.fromNodes([a, b]), single];
  // The bits of a run's number assign its four spans to the cells, which covers every split.
  const placements = Array.from({ length: 16 }, (_, run) =>
    createAgentRun(`run ${run}`).map((span, index) => ({ span, cell: (run >> index) & 1 })),
  ).flat();
  for (const cell of [0, 1]) placements.push(...createAgentRun('failed over').map((span) => ({ span, cell })));
  // Two instrumentations record one call in two traces.
  for (const [cell, span] of createAgentRun('unlinked').slice(1, 3).entries())
    placements.push({ span: { ...span, trace: `unlinked ${cell}` }, cell });
  for (const [index, { url }] of [a, b].entries())
    for (const base of [url, reference.url])
      await sendSpans(
        base,
        placements.filter(({ cell }) => cell === index).map(({ span }) => span),
      );
});
afterEach(() => cells.responseTransforms.clear());
afterAll(() => Promise.all([cells.stop(), reference.stop()]));

test.each(usageQueries)('usage by $by for $q equals that of a single node', async (parameters) => {
  const expected = await fetchUsage(reference.url, parameters);
  expect(expected.usage).not.toEqual([]);
  expect(await fetchUsage(cells.url, parameters)).toEqual(expected);
});

test('a long query searches for split traces beyond the time budget of a short one', async () => {
  const parameters = { by: 'agent', timeout: '1m' };
  const expected = await fetchUsage(reference.url, parameters);
  overrideLimit('searchStreamMs', -1);
  expect(await fetchUsage(cells.url, parameters)).toEqual(expected);
});

test('usage is marked as approximate if a cell cannot list its traces', async () => {
  cells.responseTransforms.set(0, (body) =>
    body.includes('"sources"')
      ? Buffer.from(JSON.stringify({ ...JSON.parse(String(body)), sources: undefined }))
      : body,
  );
  expect(await getJson<UsageResponse>(`${cells.url}/api/v1/usage`)).toMatchObject({ approximate: true, more: true });
});
