/** Tests a multi-cell gateway: routing by load, lookups, and reloading the cells file. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { CellState } from '../../src/config/cells-file.ts';
import { TestNode } from '../api/test-node.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { TestGateway } from './test-gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-cells-'));
const file = join(directory, 'cells.json');
let nodes: readonly TestNode[];
let gateway: TestGateway;

function writeCellsFile(...states: readonly CellState[]): void {
  const cells = states.map((state, index) => ({ name: `c${index + 1}`, state, urls: [nodes[index]?.url] }));
  writeFileSync(file, JSON.stringify({ cells }));
}

beforeAll(async () => {
  nodes = await Promise.all([TestNode.start(), TestNode.start(), TestNode.start()]);
  writeCellsFile('write', 'write', 'read');
  gateway = await TestGateway.start({ cells: file, routing: 'load' });
  await eventually(
    'routing by load',
    async () => (await fetchMetric(gateway.url, 'quorate_gateway_trace_routing')) === 0,
  );
});
afterAll(async () => {
  await gateway.stop();
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(directory, { recursive: true });
});

let sent = 0;
async function send(): Promise<string> {
  const traceId = `${(sent += 1)}`.padStart(32, 'a');
  const spans = [{ traceId, spanId: 'b'.repeat(16), startTimeUnixNano: '1', endTimeUnixNano: '2' }];
  const response = await fetch(`${gateway.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  });
  expect(response.status, await response.text()).toBe(200);
  return traceId;
}

/** Returns the 1-based numbers of the nodes that store the trace. */
async function findNodesWithTrace(traceId: string): Promise<number[]> {
  const hasTrace = await Promise.all(
    nodes.map(async (node) => (await fetch(`${node.url}/api/v1/traces/${traceId}`)).ok),
  );
  return hasTrace.flatMap((has, index) => (has ? [index + 1] : []));
}

test('spreads exports across all writable cells, and stores each in exactly one', async () => {
  const seen = new Set<number>();
  for (let remaining = 40; remaining > 0; remaining -= 1) {
    const traceId = await send();
    const [nodeNumber = 0, ...others] = await findNodesWithTrace(traceId);
    expect(others).toEqual([]);
    seen.add(nodeNumber);
    expect((await fetch(`${gateway.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  }
  expect(seen).toEqual(new Set([1, 2]));
});

test('reloads the cells file, and ignores an invalid one', async () => {
  writeCellsFile('gone', 'read', 'write');
  await eventually('the new file', async () => (await findNodesWithTrace(await send())).includes(3));
  expect(await findNodesWithTrace(await send())).toEqual([3]);
  writeFileSync(file, '{"cells": [');
  await eventually(
    'the invalid file to be rejected',
    async () => (await fetchMetric(gateway.url, 'quorate_cells_file_refused')) === 1,
  );
  expect(await findNodesWithTrace(await send())).toEqual([3]);
  writeCellsFile('write', 'write', 'read');
  await eventually(
    'the valid file to be accepted',
    async () => (await fetchMetric(gateway.url, 'quorate_cells_file_refused')) === 0,
  );
});

test('routes cluster requests by the cell parameter, and requires it for mutations', async () => {
  const getLeaderSinceMs = async (path: string): Promise<unknown> =>
    ((await (await fetch(gateway.url + path)).json()) as { readonly leaderSinceMs: unknown }).leaderSinceMs;
  const direct = await Promise.all(
    nodes.map(
      async (node) =>
        ((await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { leaderSinceMs: unknown }).leaderSinceMs,
    ),
  );
  expect([await getLeaderSinceMs('/api/v1/cluster'), await getLeaderSinceMs('/api/v1/cluster?cell=c3')]).toEqual([
    direct[0],
    direct[2],
  ]);
  const withoutCell = await fetch(`${gateway.url}/api/v1/cluster/leader`, { method: 'POST' });
  expect([withoutCell.status, await withoutCell.text()]).toEqual([400, expect.stringContaining('one of c1, c2, c3')]);
});

test('exports fail over when a cell is down, and reads are rejected or marked as partial', async () => {
  await nodes[0]?.stopAndKeepData();
  for (let remaining = 20; remaining > 0; remaining -= 1) await send();
  // The first of these exports may also be stored in the stopped cell, so the second cell reports its count as a range.
  const response = await fetch(`${nodes[1]?.url}/api/v1/services?from=0&to=60000000000`);
  const { series, counted } = (await response.json()) as {
    readonly series: readonly [{ readonly calls: readonly number[] }];
    readonly counted: { readonly atLeast: number; readonly atMost: number };
  };
  expect(counted.atMost).toBe(series[0].calls[0]);
  expect(counted.atLeast).toBeLessThan(counted.atMost);
  expect(counted.atLeast).toBeGreaterThan(0);
  const rejected = await fetch(`${gateway.url}/api/v1/traces/${'1'.repeat(32)}`);
  expect([rejected.status, rejected.headers.get('retry-after')]).toEqual([503, '1']);
  const partial = await fetch(`${gateway.url}/api/v1/traces?consistency=stale`);
  expect([partial.status, partial.headers.get('quorate-gaps')]).toEqual([
    200,
    expect.stringContaining('cell-unreachable; cell=c1'),
  ]);
});
