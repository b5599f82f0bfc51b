/** The service map of a gateway is exact, or reports that calls may cross cells. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { gatewayHeader, failoverHeader } from '../../../src/api/auth/authorizer.ts';
import { minuteMs } from '../../../src/common/units.ts';
import {
  type CallTree,
  fetchCheckedMap,
  formatEdges,
  listTreeSpans,
  type ServiceMap,
  toRange,
} from '../../api/query/map-fixtures.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { type JsonSpan, sendSpans } from '../../support/json-spans.ts';
import { FederatedCells } from './federated-cells.ts';

let cells: FederatedCells;
let nextStartMs = getFixtureStartMs(150);
beforeAll(async () => {
  cells = await FederatedCells.start(2);
});
afterEach(() => cells.pathTransforms.clear());
afterAll(() => cells.stop());

/** The gateway does not read this many traces itself. */
const manyTraces = 520;

const call: CallTree = {
  service: 'web',
  kind: 'client',
  values: { 'server.address': 'proxy' },
  children: [{ service: 'cards', kind: 'server' }],
};

interface Placement {
  readonly traceCount: number;
  /** Returns the cell of the caller (side 0) or the callee (side 1), or null if the span is lost. */
  readonly getCell: (trace: number, side: number) => number | null;
  /** How much later than the others the callee of trace 0 starts. */
  readonly delayMs?: number;
}

async function sendCalls({ traceCount, getCell, delayMs = 0 }: Placement): Promise<Readonly<Record<string, string>>> {
  const startMs = (nextStartMs += 15 * minuteMs);
  const exports: JsonSpan[][] = [[], []];
  for (let trace = 0; trace < traceCount; trace += 1) {
    const startsMs = [startMs + trace, startMs + trace + (trace === 0 ? delayMs : 0)];
    for (const [side, span] of listTreeSpans(`${startMs} ${trace}`, call, () => startsMs.shift() as number).entries())
      exports[getCell(trace, side) ?? -1]?.push(span);
  }
  for (const [cell, { url }] of cells.nodes.entries()) await sendSpans(url, exports[cell] ?? []);
  return toRange(startMs, startMs + minuteMs);
}

const fetchMap = (range: Readonly<Record<string, string>>): Promise<Response> =>
  fetch(`${cells.url}/api/v1/map?${String(new URLSearchParams(range))}`);

const splitFirst = (trace: number, side: number): number => (trace === 0 ? side : trace % 2);

test.each<[string, Placement, string, string | null]>([
  ['each of many traces is in one cell', { traceCount: manyTraces, getCell: (trace) => trace % 2 }, '520/0', null],
  [
    'the missing parent of a span is in no other cell',
    { traceCount: manyTraces, getCell: (trace, side) => (trace === 0 && side === 0 ? null : trace % 2) },
    '519/0',
    null,
  ],
  ['a few traces are all split', { traceCount: 10, getCell: (_, side) => side }, '10/0', null],
  ['one of many traces is split', { traceCount: manyTraces, getCell: splitFirst }, '520/0', 'split-traces'],
  [
    'a callee in another cell starts after the range',
    { traceCount: manyTraces, getCell: splitFirst, delayMs: 2 * minuteMs },
    '520/0',
    'split-traces',
  ],
])('counts the calls if %s', async (_, placement, counts, gap) => {
  const response = await fetchMap(await sendCalls(placement));
  expect(formatEdges((await response.json()) as ServiceMap)).toEqual([`web > cards: ${counts}`]);
  expect(response.headers.get('quorate-gaps')).toBe(gap);
});

test.each([
  [10, '10/0', null],
  [manyTraces, '521/0', 'split-traces'],
])(
  'of %i traces, counts one that a failover has stored in both cells once, or reports it',
  async (traceCount, counts, gap) => {
    const range = await sendCalls({ traceCount, getCell: (trace) => trace % 2 });
    const copy = listTreeSpans(`${nextStartMs} 0`, call, () => nextStartMs);
    await sendSpans(cells.nodes[1]?.url ?? '', copy, { [gatewayHeader]: '1', [failoverHeader]: '1' });
    const response = await fetchMap(range);
    expect(formatEdges((await response.json()) as ServiceMap)).toEqual([`web > cards: ${counts}`]);
    expect(response.headers.get('quorate-gaps')).toBe(gap);
  },
);

test('the query of an edge selects the calls that cross cells', async () => {
  const range = await sendCalls({ traceCount: 4, getCell: (_, side) => side });
  const other = { ...call, children: [{ service: 'loans', kind: 'server' as const }] };
  for (const [side, span] of listTreeSpans('other', other, () => nextStartMs).entries())
    await sendSpans(cells.nodes[side]?.url ?? '', [span]);
  expect(formatEdges(await fetchCheckedMap(cells.url, range))).toEqual(['web > cards: 4/0', 'web > loans: 1/0']);
});

test('refuses the map if a cell of the previous release returns no call rows', async () => {
  cells.pathTransforms.set(1, (path) => path.replace('rows=true', ''));
  const response = await fetchMap({ from: 'now-1h' });
  expect([response.status, await response.text()]).toEqual([503, expect.stringContaining('cell c2')]);
});

test('a cell refuses the request of a gateway of the previous release', async () => {
  const response = await fetch(`${cells.nodes[0]?.url}/api/v1/map?addresses=false`);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('upgrade the gateway')]);
});
