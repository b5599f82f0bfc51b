/** Tests the waterfall's rows, with spans collapsed, expanded, grouped and filtered. */
import { expect, test } from 'vitest';
import {
  computeInitialExpansion,
  type ExpansionState,
  expandToSpan,
  findRowForSpan,
  type TraceRows,
  buildRows,
  maskWithAncestors,
} from '../../../ui/trace/rows.ts';
import { getSpanName, type Trace } from '../../../ui/trace/trace.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { type SpanSpec, createTrace } from './fixtures.ts';

const repeatCall = (count: number, spec: Omit<SpanSpec, 'from' | 'to'>): SpanSpec[] =>
  Array.from({ length: count }, (_, index) => ({
    ...spec,
    id: spec.id + index,
    from: 10 * index,
    to: 10 * index + 5,
  }));
const formatRows = (trace: Trace, { count, span, depth, size }: TraceRows): string[] =>
  Array.from({ length: count }, (_, row) => {
    const countSuffix = size[row] === 1 ? '' : ` x${size[row]}`;
    return '  '.repeat(depth[row] ?? 0) + getSpanName(trace, span[row] ?? 0) + countSuffix;
  });
const expandAll = (trace: Trace): ExpansionState => ({
  open: new Uint8Array(trace.count).fill(1),
  openGroups: new Set(),
  isGrouped: true,
  visible: null,
});

const shop = createTrace(
  { id: 1, from: 0, to: 1_000, name: 'order' },
  ...repeatCall(4, { id: 10, parent: 1, name: 'read' }),
  ...repeatCall(2, { id: 20, parent: 1, name: 'write' }),
  { id: 30, parent: 12, from: 21, to: 22, name: 'lock', failed: true },
);

test('groups repeated calls into one row, at the position of the first', () => {
  expect(formatRows(shop, buildRows(shop, expandAll(shop)))).toEqual(['order', '  read x4', '  write', '  write']);
  const ungrouped = buildRows(shop, { ...expandAll(shop), isGrouped: false });
  expect(formatRows(shop, ungrouped)).toEqual([
    'order',
    '  read',
    '  write',
    '  read',
    '  write',
    '  read',
    '    lock',
    '  read',
  ]);
});

test('gives a grouped span its own row when it is revealed', () => {
  const lock = shop.count - 1;
  const collapsed = { ...expandAll(shop), open: new Uint8Array(shop.count) };
  expect(findRowForSpan(buildRows(shop, collapsed), lock)).toBe(-1);
  const rows = buildRows(shop, expandToSpan(shop, collapsed, lock));
  expect(formatRows(shop, rows)[findRowForSpan(rows, lock)]).toBe('      lock');
});

test('filters to errors and their ancestors', () => {
  const visible = maskWithAncestors(shop, (span) => shop.isError[span] === 1);
  expect(formatRows(shop, buildRows(shop, { ...expandAll(shop), visible }))).toEqual(['order', '  read', '    lock']);
});

test('opens a large trace with few rows, expanded along the critical path', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 1_000, name: 'root' },
    ...Array.from({ length: 50 }, (_, index) => ({ id: 2 + index, parent: 1, from: 0, to: 1, name: `a${index}` })),
    ...Array.from({ length: 500 }, (_, index) => ({
      id: 100 + index,
      parent: 2 + (index % 49),
      from: 0,
      to: 1,
      name: `b${index}`,
    })),
    { id: 90, parent: 51, from: 0, to: 900, name: 'slow' },
  );
  const names = formatRows(trace, buildRows(trace, computeInitialExpansion(trace, computeCriticalPath(trace))));
  expect(names).toContain('    slow');
  expect(names.length).toBeLessThanOrEqual(80);
});
