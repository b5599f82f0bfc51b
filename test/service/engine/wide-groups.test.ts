/** Aggregations of spans that have several values for each key, and are therefore in many groups. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { allKeys } from '../../../src/query/budget/key-partition.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { type MeasureQuery, planMeasures } from '../../../src/query/measure/measure-plan.ts';
import { MeasureTable } from '../../../src/query/measure/measure-table.ts';
import { encodeTable, mergeEncodedTable } from '../../../src/query/measure/table-encoding.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { EngineCluster, inMemoryNode } from './engine-cluster.ts';
import { allSpans, createSpan, lastHour, listNumbers } from './plain-spans.ts';

const request = { traces: allSpans, time: lastHour, measures: [{ kind: 'count' }], by: ['a', 'b', 'c'] } as const;

/** Returns ten values for each key, which put a span into 1,000 groups of its own. */
function createValues(span: number, valueLength: number): Record<(typeof request.by)[number], string[]> {
  const list = (prefix: string): string[] => listNumbers(10).map((n) => `${prefix}-${n}`.padEnd(valueLength, 'z'));
  return { a: list(`a${span}`), b: list('b'), c: list('c') };
}

function fillTable(table: MeasureTable, spanCount: number): MeasureTable {
  for (const span of listNumbers(spanCount)) {
    const rows = table.openRows(Object.values(createValues(span, 36)), 0);
    table.addSpans(rows, 1, false);
    if (table.plan.distincts.length > 0) table.addValues(rows, 0, [new Uint8Array(16).fill(span)], 1);
  }
  table.settle();
  return table;
}

async function measureOneSpan(valueLength: number): ReturnType<typeof measureSpans> {
  const cluster = await EngineCluster.launch([inMemoryNode]);
  const [node] = cluster.nodes;
  await cluster.send(node, [createSpan(0, createValues(0, valueLength))]);
  await cluster.settle();
  return cluster.scheduler.complete(
    node.runningStore.runLong({ timeoutMs: 600_000 }, (reads) => measureSpans(reads, 'stale', request)),
  );
}

test('a span in 1,000 groups with keys of three UUIDs is measured', async () => {
  expect((await measureOneSpan(36)).result).toMatchObject({ groupCount: 1_000, isComplete: true });
});

test('a span in 1,000 groups with keys of 3 KB counts among the others, with a warning', async () => {
  expect((await measureOneSpan(1_000)).result).toMatchObject({
    groups: [],
    others: { spans: 1 },
    measures: [{ isApproximate: true }],
    warnings: [expect.stringContaining('a, b, c')],
  });
});

test('a table overflows if its rows fit in memory, but the keys of their groups do not', () => {
  const table = new MeasureTable(planMeasures(request), { memory: new MemoryBudget(2 * MiB).open() });
  expect(fillTable(table, 20).overflow).toMatchObject({ cause: 'tallies' });
});

test('a ranking yields after each row whose span is in many groups', () => {
  const query: MeasureQuery = { ...request, measures: [{ kind: 'traces' }], distinctState: 'values' };
  const source = fillTable(new MeasureTable(planMeasures(query)), 5);
  const plan = planMeasures({ ...query, groupPartition: allKeys });
  const [local, remote] = [new MeasureTable(plan), new MeasureTable(plan)];
  expect([...local.merge(source.toPart())].length).toBeGreaterThanOrEqual(5);
  expect([...mergeEncodedTable(remote, runSync(encodeTable(source)))].length).toBeGreaterThanOrEqual(10);
  for (const { rows } of [local, remote])
    expect([rows.rowCount, rows.readTally(4_999, true).distincts[0]?.exactCount]).toEqual([5_000, 1]);
});
