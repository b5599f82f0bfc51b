/** Where calls are in a flame graph. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { hitTest, getStem } from '../../../ui/trace/flame/draw-flame.ts';
import { boxHeight, computeFlameLayout } from '../../../ui/trace/flame/flame-layout.ts';
import { type ExpansionState, buildRows } from '../../../ui/trace/rows.ts';
import { getEndNs, getSpanName, none, type Trace } from '../../../ui/trace/trace.ts';
import { traceOf } from './pages.ts';

const folding = (trace: Trace, openGroups: readonly number[] = []): ExpansionState => ({
  ...{ open: new Uint8Array(trace.count).fill(1), isGrouped: true, visible: null },
  openGroups: new Set(openGroups),
});

test('a call touches its caller, and calls side by side have a gap between them, and a line to the caller', () => {
  const trace = traceOf(
    { id: 1, from: 0, to: 100, name: 'order' },
    { id: 2, parent: 1, from: 0, to: 40, name: 'stock' },
    { id: 3, parent: 2, from: 10, to: 20, name: 'SELECT' },
    { id: 4, parent: 1, from: 30, to: 60, name: 'bank' },
    { id: 5, parent: 1, from: 70, to: 90, name: 'mail' },
  );
  const rows = buildRows(trace, folding(trace));
  const layout = computeFlameLayout(trace, rows);
  const drawn = rows.span.map((span, row) => [
    getSpanName(trace, span),
    layout.top[row],
    getStem({ rows, layout }, row),
  ]);
  expect(drawn).toEqual([
    ['order', 0, null],
    ['stock', 21, null],
    ['SELECT', 42, null],
    // Without the gap, stock would seem to have called it.
    ['bank', 70, { from: 21, to: 70 }],
    ['mail', 21, null],
  ]);
  expect(layout.height).toBe(91);
  const at = (y: number, ms: number) => hitTest({ trace, rows, layout }, { y, ns: ms * 1e6, toleranceNs: 0 });
  expect([at(75, 40)?.span, at(75, 65), at(65, 40)]).toEqual([3, null, null]);
});

test('repeated calls are at one height, and unfolded ones stand in their place', () => {
  const call = (id: number) => ({ id, parent: 1, from: 10 * id, to: 10 * id + 5, name: 'read' });
  const trace = traceOf({ id: 1, from: 0, to: 100, name: 'order' }, call(2), call(3), call(4));
  expect([...computeFlameLayout(trace, buildRows(trace, folding(trace))).top]).toEqual([0, 21]);
  expect([...computeFlameLayout(trace, buildRows(trace, folding(trace, [1]))).top]).toEqual([0, none, 21, 21, 21]);
});

test('boxes never overlap, whatever the spans are', () => {
  const word = fc.record({ parent: fc.integer({ min: 0, max: 9 }), from: fc.nat(50), to: fc.nat(90) });
  fc.assert(
    fc.property(fc.array(word, { maxLength: 20 }), (words) => {
      const trace = traceOf(...words.map((one, at) => ({ ...one, id: at + 1, name: `${at}` })));
      const rows = buildRows(trace, folding(trace));
      const { top } = computeFlameLayout(trace, rows);
      for (const [row, span] of rows.span.entries())
        for (const [other, after] of rows.span.entries())
          if (
            other !== row &&
            Math.abs((top[row] ?? 0) - (top[other] ?? 0)) < boxHeight &&
            trace.startNs[after] !== trace.startNs[span]
          )
            expect(
              getEndNs(trace, span) <= (trace.startNs[after] ?? 0) ||
                getEndNs(trace, after) <= (trace.startNs[span] ?? 0),
            ).toBe(true);
    }),
  );
});
