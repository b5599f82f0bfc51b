/** Which rows a trace has, folded and unfolded. */
import { expect, test } from 'vitest';
import {
  computeInitialExpansion,
  type ExpansionState,
  expandToSpan,
  findRowForSpan,
  type Rows,
  buildRows,
  withAncestors,
} from '../../../ui/trace/rows.ts';
import { getSpanName, type Trace } from '../../../ui/trace/trace.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { type SpanWords, traceOf } from './pages.ts';

const calls = (count: number, words: Omit<SpanWords, 'from' | 'to'>): SpanWords[] =>
  Array.from({ length: count }, (_, index) => ({
    ...words,
    id: words.id + index,
    from: 10 * index,
    to: 10 * index + 5,
  }));
const drawn = (trace: Trace, { count, span, depth, size }: Rows): string[] =>
  Array.from({ length: count }, (_, row) => {
    const times = size[row] === 1 ? '' : ` x${size[row]}`;
    return '  '.repeat(depth[row] ?? 0) + getSpanName(trace, span[row] ?? 0) + times;
  });
const unfolded = (trace: Trace): ExpansionState => ({
  open: new Uint8Array(trace.count).fill(1),
  openGroups: new Set(),
  isGrouped: true,
  visible: null,
});

const shop = traceOf(
  { id: 1, from: 0, to: 1_000, name: 'order' },
  ...calls(4, { id: 10, parent: 1, name: 'read' }),
  ...calls(2, { id: 20, parent: 1, name: 'write' }),
  { id: 30, parent: 12, from: 21, to: 22, name: 'lock', failed: true },
);

test('repeated calls share a row, where the first of them is', () => {
  expect(drawn(shop, buildRows(shop, unfolded(shop)))).toEqual(['order', '  read x4', '  write', '  write']);
  const each = buildRows(shop, { ...unfolded(shop), isGrouped: false });
  expect(drawn(shop, each)).toEqual([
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

test('a span inside a group gets a row when it is asked for', () => {
  const lock = shop.count - 1;
  const closed = { ...unfolded(shop), open: new Uint8Array(shop.count) };
  expect(findRowForSpan(buildRows(shop, closed), lock)).toBe(-1);
  const rows = buildRows(shop, expandToSpan(shop, closed, lock));
  expect(drawn(shop, rows)[findRowForSpan(rows, lock)]).toBe('      lock');
});

test('only errors, with all that is above them', () => {
  const visible = withAncestors(shop, (span) => shop.isError[span] === 1);
  expect(drawn(shop, buildRows(shop, { ...unfolded(shop), visible }))).toEqual(['order', '  read', '    lock']);
});

test('a large trace opens with few rows, where the time went', () => {
  const trace = traceOf(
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
  const names = drawn(trace, buildRows(trace, computeInitialExpansion(trace, computeCriticalPath(trace))));
  expect(names).toContain('    slow');
  expect(names.length).toBeLessThanOrEqual(80);
});
