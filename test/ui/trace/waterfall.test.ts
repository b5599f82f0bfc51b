/** Rows that come and go while people read. */
import { expect, test } from 'vitest';
import { type Rows, pickRows } from '../../../ui/trace/rows.ts';
import { rowHeight } from '../../../ui/trace/scene.ts';
import { anchorScrollTop } from '../../../ui/trace/waterfall.ts';

test('what people look at stays where it is', () => {
  const span = Array.from({ length: 100 }, (_, row) => row);
  const one = span.map(() => 1);
  const all: Rows = {
    ...{ count: 100, span, depth: one, parent: one, from: span, size: one, members: span },
    ...{ isOpen: span.map(() => null), gaps: new Map() },
  };
  const even = pickRows(
    all,
    span.filter((row) => row % 2 === 0),
  );
  const half = rowHeight / 2;
  expect(anchorScrollTop(all, even, 50 * rowHeight + half)).toBe(25 * rowHeight + half);
  expect(anchorScrollTop(even, all, 25 * rowHeight + half)).toBe(50 * rowHeight + half);
  // Row 51 is gone, and row 52 was one below it.
  expect(anchorScrollTop(all, even, 51 * rowHeight)).toBe(25 * rowHeight);
  expect(anchorScrollTop(all, pickRows(all, [0, 1]), 50 * rowHeight)).toBe(0);
});
