/** A gateway with several clusters: where exports go, what lookups say, and the file that names the clusters. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { CellState } from '../../src/config/cells-file.ts';
import { OneNode } from '../api/one-node.ts';
import { metric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { OneGateway } from './one-gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-cells-'));
const file = join(directory, 'cells.json');
let nodes: readonly OneNode[];
let gateway: OneGateway;

function write(...states: readonly CellState[]): void {
  const cells = states.map((state, at) => ({ name: `c${at + 1}`, state, urls: [nodes[at]?.url] }));
  writeFileSync(file, JSON.stringify({ cells }));
}

beforeAll(async () => {
  nodes = await Promise.all([OneNode.start(), OneNode.start(), OneNode.start()]);
  write('write', 'write', 'read');
  gateway = await OneGateway.start({ cells: file });
  await eventually('random routing', async () => (await metric(gateway.url, 'quorate_gateway_trace_routing')) === 0);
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
  const answer = await fetch(`${gateway.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  });
  expect(answer.status, await answer.text()).toBe(200);
  return traceId;
}

/** The numbers of the nodes that have the trace. */
async function holders(traceId: string): Promise<number[]> {
  const found = await Promise.all(nodes.map(async (node) => (await fetch(`${node.url}/api/v1/traces/${traceId}`)).ok));
  return found.flatMap((has, at) => (has ? [at + 1] : []));
}

test('exports go to all cells that take them, and each to one', async () => {
  const seen = new Set<number>();
  for (let left = 40; left > 0; left -= 1) {
    const traceId = await send();
    const [holder = 0, ...others] = await holders(traceId);
    expect(others).toEqual([]);
    seen.add(holder);
    expect((await fetch(`${gateway.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  }
  expect(seen).toEqual(new Set([1, 2]));
});

test('the file is read again, and a wrong one changes nothing', async () => {
  write('gone', 'read', 'write');
  await eventually('the new file', async () => (await holders(await send())).includes(3));
  expect(await holders(await send())).toEqual([3]);
  writeFileSync(file, '{"cells": [');
  await eventually('the wrong file', async () => (await metric(gateway.url, 'quorate_cells_file_refused')) === 1);
  expect(await holders(await send())).toEqual([3]);
  write('write', 'write', 'read');
  await eventually('the right file', async () => (await metric(gateway.url, 'quorate_cells_file_refused')) === 0);
});

test('a client sends an export again, and another cell gets it: the true number is between the limits', async () => {
  const traceId = 'c'.repeat(32);
  const startTimeUnixNano = `${Date.now()}000000`;
  const common = { traceId, parentSpanId: 'd'.repeat(16), kind: 3, name: 'again', startTimeUnixNano };
  const spans = [1, 2, 3].map((id) => ({ ...common, spanId: `${id}`.repeat(16) }));
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] });
  await eventually('both cells', async () => {
    const headers = { 'content-type': 'application/json' };
    expect((await fetch(`${gateway.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    return (await holders(traceId)).length === 2;
  });
  const answer = await fetch(`${gateway.url}/api/v1/traces/histogram?q=operation:again`);
  const { counted } = (await answer.json()) as {
    readonly counted: { readonly atLeast: number; readonly atMost: number };
  };
  expect(counted.atLeast).toBe(spans.length);
  expect(counted.atMost).toBeGreaterThan(spans.length);
});

test('requests about one cluster name it', async () => {
  const idOf = async (path: string): Promise<unknown> =>
    ((await (await fetch(gateway.url + path)).json()) as { readonly leaderSinceMs: unknown }).leaderSinceMs;
  const direct = await Promise.all(
    nodes.map(
      async (node) =>
        ((await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { leaderSinceMs: unknown }).leaderSinceMs,
    ),
  );
  expect([await idOf('/api/v1/cluster'), await idOf('/api/v1/cluster?cell=c3')]).toEqual([direct[0], direct[2]]);
  const unnamed = await fetch(`${gateway.url}/api/v1/cluster/leader`, { method: 'POST' });
  expect([unnamed.status, await unnamed.text()]).toEqual([400, expect.stringContaining('one of c1, c2, c3')]);
});

test('an export does not fail with its cell', async () => {
  await nodes[0]?.stopAndKeepData();
  for (let left = 20; left > 0; left -= 1) await send();
  // The cell may have stored the first of them.
  const answer = await fetch(`${nodes[1]?.url}/api/v1/services?from=0&to=60000000000&step=60000`);
  const { series, counted } = (await answer.json()) as {
    readonly series: readonly [{ readonly calls: readonly number[] }];
    readonly counted: { readonly atLeast: number; readonly atMost: number };
  };
  expect(counted.atMost).toBe(series[0].calls[0]);
  expect(counted.atLeast).toBeLessThan(counted.atMost);
  expect(counted.atLeast).toBeGreaterThan(0);
  const refused = await fetch(`${gateway.url}/api/v1/traces/${'1'.repeat(32)}`);
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1']);
  const part = await fetch(`${gateway.url}/api/v1/traces?consistency=stale`);
  expect([part.status, part.headers.get('quorate-partial')]).toEqual([200, 'c1']);
});
