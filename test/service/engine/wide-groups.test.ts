/** Aggregations of spans that have several values for each key, and are therefore in many groups. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { allKeys } from '../../../src/query/keys/key-partition.ts';
import { MemoryBudget } from '../../../src/query/keys/memory-budget.ts';
import { type MeasureQuery, planMeasures } from '../../../src/query/measure/measure-plan.ts';
import { MeasureTable } from '../../../src/query/measure/measure-table.ts';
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
    const tally = table.addSpans(table.toRowId(Object.values(createValues(span, 36))), 0, 1, false);
    table.addValue(tally, 0, Uint8Array.of(span), 0, 1);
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
  const table = new MeasureTable(planMeasures(request), new MemoryBudget(2 * MiB).open());
  expect(fillTable(table, 20).overflow).toMatchObject({ cause: 'tallies' });
});

test('a ranking yields after each tally and each value set whose span is in many groups', () => {
  const query: MeasureQuery = { ...request, measures: [{ kind: 'traces' }], distinctState: 'values' };
  const plan = planMeasures({ ...query, groupPartition: allKeys });
  const encoding = fillTable(new MeasureTable(plan, null), 5).encode();
  let step = encoding.next();
  while (step.done !== true) step = encoding.next();
  const ranking = new MeasureTable(plan, new MemoryBudget().open());
  expect([...ranking.merge(step.value)].length).toBeGreaterThanOrEqual(10);
  expect([ranking.groups?.size, ranking.groups?.valueCounts.get(4_999)]).toEqual([5_000, 1]);
});
