/** Tests the waterfall's scroll anchoring and event markers. */
import { expect, test } from 'vitest';
import { eventLevels } from '../../../ui/trace/events/event-columns.ts';
import { type TraceRows, pickRows } from '../../../ui/trace/rows.ts';
import { rowHeightPx } from '../../../ui/trace/scene.ts';
import { computeAnchoredScrollTop, selectMarkers } from '../../../ui/trace/waterfall.ts';

test('keeps the topmost visible row in place', () => {
  const span = Array.from({ length: 100 }, (_, row) => row);
  const ones = span.map(() => 1);
  const all: TraceRows = {
    ...{ count: 100, span, depth: ones, parent: ones, firstMember: span, size: ones, members: span },
    ...{ isOpen: span.map(() => null), gaps: new Map() },
  };
  const even = pickRows(
    all,
    span.filter((row) => row % 2 === 0),
  );
  const half = rowHeightPx / 2;
  expect(computeAnchoredScrollTop(all, even, 50 * rowHeightPx + half)).toBe(25 * rowHeightPx + half);
  expect(computeAnchoredScrollTop(even, all, 25 * rowHeightPx + half)).toBe(50 * rowHeightPx + half);
  // Row 51 was removed, so the view anchors on row 52, which was one row lower.
  expect(computeAnchoredScrollTop(all, even, 51 * rowHeightPx)).toBe(25 * rowHeightPx);
  expect(computeAnchoredScrollTop(all, pickRows(all, [0, 1]), 50 * rowHeightPx)).toBe(0);
});

test('draws only the most important of overlapping event markers', () => {
  const { info, exception } = eventLevels;
  const levelByX = new Map<number, number>().set(95, info).set(100, exception).set(106, exception).set(130, info);
  expect(selectMarkers(levelByX).map(([x]) => x)).toEqual([100, 130]);
});
