/** Tests the critical path of a trace. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { computeCriticalPath, computeSelfTimeNs } from '../../../ui/trace/critical-path.ts';
import { createTrace } from './fixtures.ts';

/** Returns each span's milliseconds on the critical path, in input order. */
const getCriticalMs = (trace: ReturnType<typeof createTrace>): number[] =>
  Array.from(computeCriticalPath(trace).selfNs, (ns) => ns / 1e6);

test('attributes sequential calls to the children, and the pauses to the parent', () => {
  const root = { id: 1, from: 0, to: 100 };
  expect(
    getCriticalMs(createTrace(root, { id: 2, parent: 1, from: 10, to: 40 }, { id: 3, parent: 1, from: 50, to: 90 })),
  ).toEqual([30, 30, 40]);
});

test('follows the last of several concurrent calls to end', () => {
  const root = { id: 1, from: 0, to: 100 };
  expect(
    getCriticalMs(createTrace(root, { id: 2, parent: 1, from: 0, to: 80 }, { id: 3, parent: 1, from: 10, to: 100 })),
  ).toEqual([10, 0, 90]);
});

test('excludes an asynchronous consumer', () => {
  expect(
    getCriticalMs(createTrace({ id: 1, from: 0, to: 10 }, { id: 2, parent: 1, from: 5, to: 900, kind: 5 })),
  ).toEqual([10, 0]);
});

test("sums to the root's duration for arbitrary spans", async () => {
  const spanArbitrary = fc.record({ parent: fc.integer({ min: 1, max: 9 }), from: fc.nat(50), to: fc.nat(90) });
  await fc.assert(
    fc.property(fc.array(spanArbitrary, { maxLength: 20 }), (spans) => {
      const trace = createTrace(
        { id: 1, from: 0, to: 60 },
        ...spans.map((span, index) => ({ ...span, id: index + 2 })),
      );
      const { root, selfNs, subtreeNs } = computeCriticalPath(trace);
      const sum = selfNs.reduce((total, ns) => total + ns, 0);
      expect(sum).toBe(trace.durationNs[root]);
      expect(subtreeNs[root]).toBe(sum);
      expect(Math.min(...selfNs)).toBeGreaterThanOrEqual(0);
    }),
  );
});

test('computes self time from all children, including concurrent ones and those that outlive the span', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 100 },
    { id: 2, parent: 1, from: 10, to: 40 },
    { id: 3, parent: 1, from: 20, to: 50 },
    { id: 4, parent: 1, from: 90, to: 130 },
    { id: 5, parent: 1, from: 150, to: 160 },
  );
  expect([0, 1].map((span) => computeSelfTimeNs(trace, span) / 1e6)).toEqual([50, 30]);
});
