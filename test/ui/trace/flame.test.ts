/** Tests the layout of the flame graph. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { hitTest, getConnector } from '../../../ui/trace/flame/draw-flame.ts';
import { boxHeightPx, computeFlameLayout } from '../../../ui/trace/flame/flame-layout.ts';
import { type ExpansionState, buildRows } from '../../../ui/trace/rows.ts';
import { getEndNs, getSpanName, noIndex, type Trace } from '../../../ui/trace/trace.ts';
import { createTrace } from './fixtures.ts';

const expandAllSpans = (trace: Trace, openGroups: readonly number[] = []): ExpansionState => ({
  ...{ open: new Uint8Array(trace.count).fill(1), isGrouped: true, visible: null },
  openGroups: new Set(openGroups),
});

test('draws a call directly below its caller, and separates concurrent calls with a gap and a connector', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 100, name: 'order' },
    { id: 2, parent: 1, from: 0, to: 40, name: 'stock' },
    { id: 3, parent: 2, from: 10, to: 20, name: 'SELECT' },
    { id: 4, parent: 1, from: 30, to: 60, name: 'bank' },
    { id: 5, parent: 1, from: 70, to: 90, name: 'mail' },
  );
  const rows = buildRows(trace, expandAllSpans(trace));
  const layout = computeFlameLayout(trace, rows);
  const boxes = rows.span.map((span, row) => [
    getSpanName(trace, span),
    layout.top[row],
    getConnector({ rows, layout }, row),
  ]);
  expect(boxes).toEqual([
    ['order', 0, null],
    ['stock', 21, null],
    ['SELECT', 42, null],
    // Without the gap, bank would appear to be a child of stock.
    ['bank', 70, { from: 21, to: 70 }],
    ['mail', 21, null],
  ]);
  expect(layout.height).toBe(91);
  const findBox = (y: number, ms: number) => hitTest({ trace, rows, layout }, { y, ns: ms * 1e6, toleranceNs: 0 });
  expect([findBox(75, 40)?.span, findBox(75, 65), findBox(65, 40)]).toEqual([3, null, null]);
});

test('draws grouped calls at one height, and replaces the group with its members when expanded', () => {
  const call = (id: number) => ({ id, parent: 1, from: 10 * id, to: 10 * id + 5, name: 'read' });
  const trace = createTrace({ id: 1, from: 0, to: 100, name: 'order' }, call(2), call(3), call(4));
  expect([...computeFlameLayout(trace, buildRows(trace, expandAllSpans(trace))).top]).toEqual([0, 21]);
  expect([...computeFlameLayout(trace, buildRows(trace, expandAllSpans(trace, [1]))).top]).toEqual([
    0,
    noIndex,
    21,
    21,
    21,
  ]);
});

test.each([
  ['the last call', false, 3],
  ['a failed call', true, 2],
])('puts %s on top where grouped calls overlap', (_, failed, span) => {
  const call = (id: number) => ({ id, parent: 1, from: id, to: 50 + id, name: 'read' });
  const trace = createTrace({ id: 1, from: 0, to: 100 }, call(2), { ...call(3), failed }, call(4));
  const rows = buildRows(trace, expandAllSpans(trace));
  const layout = computeFlameLayout(trace, rows);
  expect(hitTest({ trace, rows, layout }, { y: boxHeightPx, ns: 30e6, toleranceNs: 0 })).toEqual({ row: 1, span });
});

test('never overlaps boxes, for arbitrary spans', async () => {
  const spanArbitrary = fc.record({ parent: fc.integer({ min: 0, max: 9 }), from: fc.nat(50), to: fc.nat(90) });
  await fc.assert(
    fc.property(fc.array(spanArbitrary, { maxLength: 20 }), (specs) => {
      const trace = createTrace(...specs.map((spec, index) => ({ ...spec, id: index + 1, name: `${index}` })));
      const rows = buildRows(trace, expandAllSpans(trace));
      const { top } = computeFlameLayout(trace, rows);
      for (const [row, span] of rows.span.entries())
        for (const [otherRow, otherSpan] of rows.span.entries())
          if (
            otherRow !== row &&
            Math.abs((top[row] ?? 0) - (top[otherRow] ?? 0)) < boxHeightPx &&
            trace.startNs[otherSpan] !== trace.startNs[span]
          )
            expect(
              getEndNs(trace, span) <= (trace.startNs[otherSpan] ?? 0) ||
                getEndNs(trace, otherSpan) <= (trace.startNs[span] ?? 0),
            ).toBe(true);
    }),
  );
});
