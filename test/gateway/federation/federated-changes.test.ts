/** A change that several cells detect is reported once, with the spans of all of them. */
import { expect, onTestFinished, test } from 'vitest';
import type { DetectedChange, ChangesResponse } from '../../../src/common/api-types.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { toJsonExport } from '../../service/changes/span-export.ts';
import { FederatedCells } from './federated-cells.ts';

const minuteMs = 60_000;
const startMs = Math.floor(Date.now() / minuteMs - 10) * minuteMs;

const failing: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null, untilMs: null },
  ...{ sinceMs: [startMs, startMs], q: 'service:cards error', qOf: 'service:cards', counted: 'all' },
  time: { from: `${startMs}000000`, to: `${startMs + 5 * minuteMs}000000` },
  ...{ spans: 1, of: 2, usual: 0, tookMs: 1, usualMs: 1 },
};

/** Creates `count` calls, of which the first fails. */
const createCalls = (count: number): WatchedSpan[][] =>
  Array.from({ length: count }, (_, index) => [
    {
      ...{ resource: { service: 'cards', attributes: new Map() }, name: 'pay', kind: 2, peer: null, parent: noParent },
      ...{ startMs: startMs + 1_000 * index, durationMs: 1, hasFailed: index === 0, attributes: new Map() },
    },
  ]);

test('merges the same change from two cells into one', async () => {
  const cells = await FederatedCells.start(2);
  onTestFinished(async () => cells.stop());
  for (const [index, node] of cells.nodes.entries()) {
    const body = JSON.stringify(toJsonExport(createCalls(3 + index), index));
    const headers = { 'content-type': 'application/json' };
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    const change = { ...failing, spans: 1 + index, sinceMs: [startMs + index * minuteMs, startMs + index * minuteMs] };
    cells.responseTransforms.set(index, (responseBody) => {
      const parsed = JSON.parse(responseBody.toString()) as object;
      // This change has more spans in its cell, but has ended.
      const ended = { ...change, kind: 'slow', spans: 9, untilMs: startMs + 5 * minuteMs };
      return 'isReading' in parsed
        ? Buffer.from(JSON.stringify({ ...parsed, changes: [ended, change] }))
        : responseBody;
    });
  }
  const response = (await (await fetch(`${cells.url}/api/v1/changes`)).json()) as ChangesResponse;
  expect(response.changes).toMatchObject([
    { kind: 'failed', service: 'cards', spans: 2, of: 7, counted: 'all' },
    { kind: 'slow' },
  ]);
});
