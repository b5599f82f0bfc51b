/**
 * Each cell detects changes in errors, latency and call volume from its own spans. A gateway checks every detected
 * change against the span counts of all cells, and reports it once.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { DetectedChange, ChangesResponse } from '../../../src/common/api-types.ts';
import { formatChange } from '../../../src/common/format-change.ts';
import { minuteMs } from '../../../src/common/units.ts';
import type { WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { faultMinute, generateCartTraffic, trafficMinutes } from '../../service/changes/cart-traffic.ts';
import { toJsonExport } from '../../service/changes/span-export.ts';
import { FederatedCells } from './federated-cells.ts';

const endMs = Math.floor(Date.now() / minuteMs - 1) * minuteMs;
const startMs = endMs - trafficMinutes * minuteMs;
const faultMs = startMs + faultMinute * minuteMs;

/**
 * A rise in errors, as a cell reports it, with only its own counts. The
 * query `q` selects the affected spans (`spans`), and `qOf` selects the spans that they are compared with (`of`).
 */
const failing: DetectedChange = {
  ...{ kind: 'failed', service: 'cart', operation: null, to: null, untilMs: null, sinceMs: [faultMs, faultMs] },
  attribute: { key: 'service.version', value: '1.1' },
  ...{ q: 'service:cart kind:server service.version=1.1 error', qOf: 'service:cart kind:server service.version=1.1' },
  time: { from: `${faultMs}000000`, to: `${endMs - 1}999999` },
  ...{ spans: 1, of: 2, counted: 'all', usual: 0, tookMs: 1, usualMs: 1 },
};
const failingHeadline = 'cart 1.1: error rate rose from 0% to 100% (180 of 180 calls)';

let cells: FederatedCells;

beforeAll(async () => {
  cells = await FederatedCells.start(2);
  const traces = generateCartTraffic(
    startMs,
    ({ version, tenant, minute }) => ({
      requestFails: version === '1.1',
      queryDelayMs: tenant === 'elm' && minute < faultMinute + 5 ? 500 : 0,
    }),
    { hasGateway: false },
  );
  for (const [cell, node] of cells.nodes.entries()) {
    const share: readonly WatchedSpan[][] = traces.filter((_, index) => index % 2 === cell);
    const body = JSON.stringify(toJsonExport(share, 0));
    const headers = { 'content-type': 'application/json' };
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  }
});
afterAll(() => cells.stop());

/**
 * Reads the changes through the gateway while each cell reports its element of `changesByCell`. The fields of
 * `overrideCounts` are merged into all other JSON responses of the cells.
 */
async function readChanges(
  changesByCell: readonly (readonly DetectedChange[])[],
  overrideCounts: object = {},
): Promise<ChangesResponse> {
  for (const [cell, changes] of changesByCell.entries())
    cells.responseTransforms.set(cell, (body) => {
      // Traces are protobuf.
      if (!body.toString().startsWith('{')) return body;
      const parsed = JSON.parse(body.toString()) as object;
      // Only a list of changes has `isReading`. `looked` is the time range that the cell has analyzed.
      const overrides = 'isReading' in parsed ? { changes, looked: { fromMs: startMs, toMs: endMs } } : overrideCounts;
      return Buffer.from(JSON.stringify({ ...parsed, ...overrides }));
    });
  return (await (await fetch(`${cells.url}/api/v1/changes`)).json()) as ChangesResponse;
}

test('merges the same change from two cells into one, and lists ongoing changes first', async () => {
  // The gateway reads each of these traces, so select those of one pod to keep the test short.
  const calls = '{service:cart operation:"SELECT items" to:db} {tenant.id=elm k8s.pod.name=cart-0}';
  // This change has more spans in its cell, but has ended.
  const slow: DetectedChange = {
    ...{ ...failing, kind: 'slow', operation: 'SELECT items', to: 'db', q: calls, qOf: calls, spans: 9 },
    attribute: { key: 'tenant.id', value: 'elm' },
  };
  const { changes, unconfirmed } = await readChanges([
    [slow, failing],
    [slow, { ...failing, sinceMs: [faultMs + minuteMs, faultMs + minuteMs] }],
  ]);
  expect(changes.map(formatChange)).toEqual([
    failingHeadline,
    'cart: p50 latency of SELECT items calls to db for tenant.id=elm rose from 10.0 ms to 510 ms',
  ]);
  expect(changes).toMatchObject([
    { counted: 'all', untilMs: null },
    { spans: 20, of: 20, untilMs: faultMs + 5 * minuteMs },
  ]);
  expect(unconfirmed).toBe(0);
});

test('keeps a second change of a service that only one cell reports', async () => {
  const calls = 'service:cart kind:server k8s.pod.name=cart-3';
  const pod = { ...failing, attribute: { key: 'k8s.pod.name', value: 'cart-3' }, q: `${calls} error`, qOf: calls };
  const { changes } = await readChanges([[{ ...failing, spans: 2 }], [failing, pod]]);
  expect(changes.map(({ attribute }) => attribute?.value)).toEqual(['1.1', 'cart-3']);
});

test('keeps a change ongoing that only one cell considers over', async () => {
  const { changes } = await readChanges([[{ ...failing, untilMs: faultMs + 5 * minuteMs }], []]);
  expect(changes.map((change) => [formatChange(change), change.untilMs])).toEqual([[failingHeadline, null]]);
});

test('drops a change that the counts of all cells refute', async () => {
  const queries = { q: 'service:cart kind:client', qOf: 'service:cart kind:server' };
  const change: DetectedChange = { ...failing, ...queries, kind: 'calls', attribute: null };
  expect(await readChanges([[change], []])).toMatchObject({ changes: [], unconfirmed: 0 });
});

test('omits a change that the cells cannot count in time, and counts it as unconfirmed', async () => {
  expect(await readChanges([[failing], []], { searchedTo: `${endMs}000000` })).toMatchObject({
    changes: [],
    unconfirmed: 1,
  });
});
