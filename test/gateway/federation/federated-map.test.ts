/** A gateway reads a few traces to find the services behind an address, if its cells cannot. */
import { expect, onTestFinished, test } from 'vitest';
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { hourMs, minuteMs } from '../../../src/common/units.ts';
import { FederatedCells } from './federated-cells.ts';

const fromMs = hourMs * Math.floor(Date.now() / hourMs - 2);
const [keptId, deletedId] = ['1'.repeat(32), '2'.repeat(32)];

const headers = { 'content-type': 'application/json' };

const createAttributes = (key: string, stringValue: string): object[] => [{ key, value: { stringValue } }];

function createCall(
  traceId: string,
  callee: string,
  startMs = fromMs + minuteMs,
  attributes = createAttributes('server.address', 'proxy'),
): object[] {
  const timeNs = `${startMs}000000`;
  const wrapSpan = (service: string, span: object): object => ({
    resource: { attributes: createAttributes('service.name', service) },
    scopeSpans: [{ spans: [{ traceId, name: 'GET', startTimeUnixNano: timeNs, endTimeUnixNano: timeNs, ...span }] }],
  });
  return [
    wrapSpan('web', { spanId: 'a'.repeat(16), kind: 3, attributes }),
    wrapSpan(callee, { spanId: 'b'.repeat(16), parentSpanId: 'a'.repeat(16), kind: 2 }),
  ];
}

async function listEdges({ url }: FederatedCells, startMs = fromMs): Promise<string[]> {
  const response = await fetch(`${url}/api/v1/map?from=${startMs}000000&to=${startMs + hourMs}000000`);
  const { edges } = (await response.json()) as { readonly edges: readonly MapEdge[] };
  return edges.map(({ from, to, calls, about }) => `${from} > ${to}: ${about === true ? '~' : ''}${calls}`).toSorted();
}

test.each([
  ['long ago', fromMs],
  ['just now', Date.now() - minuteMs],
])('finds the services behind an address whose calls of %s all cross cells', async (_, startMs) => {
  const cells = await FederatedCells.start(2);
  onTestFinished(() => cells.stop());
  // With this many traces, the gateway does not read them all.
  const calls = Array.from({ length: 600 }, (__, trace) =>
    createCall(
      String(trace + 1).padStart(32, '0'),
      trace % 2 === 0 ? 'cards' : 'loans',
      startMs + minuteMs + trace - 600,
    ),
  );
  for (const [side, { url }] of cells.nodes.entries()) {
    const body = JSON.stringify({ resourceSpans: calls.map((call) => call[side]) });
    const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body });
    expect(response.status).toBe(200);
  }
  expect(await listEdges(cells, startMs)).toEqual(['proxy > cards: ~300', 'proxy > loans: ~300', 'web > proxy: 600']);
});

test('an estimated map omits a service whose traces were deleted directly on a node', async () => {
  const cells = await FederatedCells.start(1);
  onTestFinished(() => cells.stop());
  // Hide the `backends` field, in which the cell lists the services behind an address, so that the gateway must sample.
  cells.responseTransforms.set(0, (body) =>
    Buffer.from(body.toString('latin1').replace('"backends"', '"ignored"'), 'latin1'),
  );
  const post = async (path: string, body: object): Promise<void> => {
    const request = { method: 'POST', headers, body: JSON.stringify(body) };
    expect((await fetch(`${cells.nodes[0]?.url}${path}`, request)).status).toBe(200);
  };
  const listNodes = async (): Promise<string[]> => {
    const response = await fetch(`${cells.url}/api/v1/map?from=${fromMs}000000&to=${fromMs + hourMs}000000`);
    const { nodes } = (await response.json()) as { readonly nodes: readonly MapNode[] };
    return nodes.map(({ name }) => name).toSorted();
  };
  await post('/v1/traces', { resourceSpans: [...createCall(keptId, 'cards'), ...createCall(deletedId, 'loans')] });
  expect(await listNodes()).toEqual(['cards', 'loans', 'proxy', 'web']);
  await post('/api/v1/deletions', { traceId: deletedId });
  expect(await listNodes()).toEqual(['cards', 'web']);
});

test.each([
  ['each trace is in one cell', (trace: number) => trace % 2],
  ['half of the calls cross cells', (trace: number) => (trace >> 1) % 2],
])('estimates the calls without an address if %s', async (_, getCalleeCell) => {
  const cells = await FederatedCells.start(2);
  onTestFinished(() => cells.stop());
  const exports: object[][] = [[], []];
  for (let trace = 0; trace < 600; trace += 1) {
    const [caller, callee] = createCall(String(trace + 1).padStart(32, '0'), 'cards', fromMs + minuteMs, []);
    exports[trace % 2]?.push(caller as object);
    exports[getCalleeCell(trace)]?.push(callee as object);
  }
  for (const [cell, { url }] of cells.nodes.entries()) {
    const body = JSON.stringify({ resourceSpans: exports[cell] });
    expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  }
  expect(await listEdges(cells)).toEqual(['web > cards: ~600']);
});
