/** Tests scroll anchoring in the waterfall when rows are added or removed. */
import { expect, test } from 'vitest';
import { type Rows, pickRows } from '../../../ui/trace/rows.ts';
import { rowHeight } from '../../../ui/trace/scene.ts';
import { anchorScrollTop } from '../../../ui/trace/waterfall.ts';

test('keeps the topmost visible row in place', () => {
  const span = Array.from({ length: 100 }, (_, row) => row);
  const ones = span.map(() => 1);
  const all: Rows = {
    ...{ count: 100, span, depth: ones, parent: ones, firstMember: span, size: ones, members: span },
    ...{ isOpen: span.map(() => null), gaps: new Map() },
  };
  const even = pickRows(
    all,
    span.filter((row) => row % 2 === 0),
  );
  const half = rowHeight / 2;
  expect(anchorScrollTop(all, even, 50 * rowHeight + half)).toBe(25 * rowHeight + half);
  expect(anchorScrollTop(even, all, 25 * rowHeight + half)).toBe(50 * rowHeight + half);
  // Row 51 was removed, so the view anchors on row 52, which was one row lower.
  expect(anchorScrollTop(all, even, 51 * rowHeight)).toBe(25 * rowHeight);
  expect(anchorScrollTop(all, pickRows(all, [0, 1]), 50 * rowHeight)).toBe(0);
});
