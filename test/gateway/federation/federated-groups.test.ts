/** `/api/v1/groups` through a gateway, which runs the federated aggregation. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { hourMs, minuteMs } from '../../../src/common/units.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { overrideLimit } from '../../api/query/aggregate-client.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { FederatedCells } from './federated-cells.ts';

/** Not the start of an hour, to which an aggregation would align steps of an hour. */
const fromMs = (Math.floor(Date.now() / hourMs) - 3) * hourMs + 20 * minuteMs;
const valuesPerCell = 1_100;
let cells: FederatedCells;

function createSpan(id: string, minute: number, values: Record<string, string>): JsonSpan {
  const startNs = toNs(fromMs + minute * minuteMs);
  const fields = { attributes: toKeyValues(values) };
  return { trace: id, id, name: 'pay', service: 'shop', startNs, endNs: startNs + 3_000_000n, fields };
}

// In each cell, `zed` is the last of many equally large groups. One span lacks the key.
beforeAll(async () => {
  cells = await FederatedCells.start(2);
  for (const [cell, { url }] of cells.nodes.entries()) {
    const spans = Array.from({ length: valuesPerCell }, (_, n) =>
      createSpan(`${cell}-${n}`, 0, { user: `${cell}-${n}` }),
    );
    spans.push(createSpan(`zed-${cell}`, cell === 0 ? 50 : 70, { user: 'zed' }));
    if (cell === 0) spans.push(createSpan('anonymous', 0, {}));
    await sendSpans(url, spans);
  }
});
afterEach(() => cells.pathTransforms.clear());
afterAll(() => cells.stop());

async function fetchGroups(url: string, parameters: Record<string, string> = {}): Promise<GroupsResponse> {
  const range = { from: String(fromMs), to: String(fromMs + 2 * hourMs), step: '1h' };
  const query = new URLSearchParams({ by: 'user', limit: '1', ...range, ...parameters });
  const response = await fetch(`${url}/api/v1/groups?${query.toString()}`);
  expect(response.status).toBe(200);
  return (await response.json()) as GroupsResponse;
}

const expected = {
  fromMs,
  groups: [{ value: 'zed', calls: [1, 1], errors: [0, 0], longestNs: 3_000_000, fineDurations: { counts: [2] } }],
  others: { calls: [2 * valuesPerCell, 0] },
  without: { calls: [1, 0] },
  counted: 'all',
  summarisedFrom: null,
};

test('finds the largest group although no cell would list it, and keeps the spans without the key apart', async () => {
  const response = await fetchGroups(cells.url);
  expect(response).toMatchObject(expected);
  expect(response).not.toHaveProperty('more');
});

test('gives the same result if the groups need a ranking pass', async () => {
  overrideLimit('aggregateTalliesMax', 10);
  expect(await fetchGroups(cells.url, { timeout: '1m' })).toMatchObject(expected);
});

test('keeps the requested steps if a cell ignores their origin, as release 1.2.0 does', async () => {
  cells.pathTransforms.set(1, (path) => path.replace(/&originMs=\d+/, ''));
  expect(await fetchGroups(cells.url)).toMatchObject(expected);
});

test('refuses to group a span that has too many values, on a node and through a gateway', async () => {
  const nodeUrl = cells.nodes[0]?.url ?? '';
  const values = Array.from({ length: 1_001 }, (_, n) => ({ stringValue: `item-${n}` }));
  const fields = { attributes: [{ key: 'items', value: { arrayValue: { values } } }] };
  await sendSpans(nodeUrl, [{ ...createSpan('cart', -120, {}), fields }]);
  for (const url of [nodeUrl, cells.url]) {
    const response = await fetch(`${url}/api/v1/groups?by=items&from=${fromMs - 3 * hourMs}&to=${fromMs - hourMs}`);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('more than 1000 values')]);
  }
});

test('a cell answers the request of a 1.2.0 gateway with all that it merges', async () => {
  const stepsFrom = String(fromMs - 20 * minuteMs);
  const parameters = { q: 'fields:2 service:shop', limit: '1000', toInclusive: 'true', stepsFrom };
  const response = await fetchGroups(cells.nodes[0]?.url ?? '', parameters);
  const series = { calls: [1, 0, 0], errors: [0, 0, 0], fineDurations: { longestNs: 3_000_000, counts: [1] } };
  expect(response).toMatchObject({ without: series, counted: 'all', summarisedFrom: null });
  expect(response.groups[0]).toMatchObject(series);
  expect([response.groups.length, sumCounts(response.others?.calls ?? [])]).toEqual([1_000, valuesPerCell + 1 - 1_000]);
});
