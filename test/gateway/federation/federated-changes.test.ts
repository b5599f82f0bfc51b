/** What changed in several cells: a change that both have is one line, with the spans of both. */
import { expect, onTestFinished, test } from 'vitest';
import type { DetectedChange, ChangesResponse } from '../../../src/common/api-types.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { exportOf } from '../../service/changes/span-export.ts';
import { JoinedCells } from './federated-cells.ts';

const minuteMs = 60_000;
const beginMs = Math.floor(Date.now() / minuteMs - 10) * minuteMs;

const failing: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null, untilMs: null },
  ...{ sinceMs: [beginMs, beginMs], q: 'service:cards error', qOf: 'service:cards', counted: 'all' },
  time: { from: `${beginMs}000000`, to: `${beginMs + 5 * minuteMs}000000` },
  ...{ spans: 1, of: 2, usual: 0, tookMs: 1, usualMs: 1 },
};

/** So many calls, of which the first has failed. */
const calls = (count: number): WatchedSpan[][] =>
  Array.from({ length: count }, (_, at) => [
    {
      ...{ resource: { service: 'cards', attributes: new Map() }, name: 'pay', kind: 2, peer: null, parent: noParent },
      ...{ startMs: beginMs + 1_000 * at, durationMs: 1, hasFailed: at === 0, attributes: new Map() },
    },
  ]);

test('a change of two cells is one line', async () => {
  const cells = await JoinedCells.start(2);
  onTestFinished(async () => cells.stop());
  for (const [at, node] of cells.nodes.entries()) {
    const body = JSON.stringify(exportOf(calls(3 + at), at));
    const headers = { 'content-type': 'application/json' };
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    const found = { ...failing, spans: 1 + at, sinceMs: [beginMs + at * minuteMs, beginMs + at * minuteMs] };
    cells.changes.set(at, (answer) => {
      const given = JSON.parse(answer.toString()) as object;
      // It has more spans in its cell, but is over.
      const ended = { ...found, kind: 'slow', spans: 9, untilMs: beginMs + 5 * minuteMs };
      return 'isReading' in given ? Buffer.from(JSON.stringify({ ...given, changes: [ended, found] })) : answer;
    });
  }
  const answer = (await (await fetch(`${cells.url}/api/v1/changes`)).json()) as ChangesResponse;
  expect(answer.changes).toMatchObject([
    { kind: 'failed', service: 'cards', spans: 2, of: 7, counted: 'all' },
    { kind: 'slow' },
  ]);
});
