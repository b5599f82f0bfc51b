/** Where the time of a trace went. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { traceOf } from './pages.ts';

/** ms that the end waited for each span, in the order of the words. */
const waits = (trace: ReturnType<typeof traceOf>): number[] =>
  Array.from(computeCriticalPath(trace).selfNs, (ns) => ns / 1e6);

test('calls one after the other, with pauses between them', () => {
  const root = { id: 1, from: 0, to: 100 };
  expect(waits(traceOf(root, { id: 2, parent: 1, from: 10, to: 40 }, { id: 3, parent: 1, from: 50, to: 90 }))).toEqual([
    30, 30, 40,
  ]);
});

test('of calls side by side, the one that ended last counts', () => {
  const root = { id: 1, from: 0, to: 100 };
  expect(waits(traceOf(root, { id: 2, parent: 1, from: 0, to: 80 }, { id: 3, parent: 1, from: 10, to: 100 }))).toEqual([
    10, 0, 90,
  ]);
});

test('a message that is read later is not waited for', () => {
  expect(waits(traceOf({ id: 1, from: 0, to: 10 }, { id: 2, parent: 1, from: 5, to: 900, kind: 5 }))).toEqual([10, 0]);
});

test('the times add up to the duration of the root, whatever the spans are', () => {
  const word = fc.record({ parent: fc.integer({ min: 1, max: 9 }), from: fc.nat(50), to: fc.nat(90) });
  fc.assert(
    fc.property(fc.array(word, { maxLength: 20 }), (spans) => {
      const trace = traceOf({ id: 1, from: 0, to: 60 }, ...spans.map((span, index) => ({ ...span, id: index + 2 })));
      const { root, selfNs, subtreeNs } = computeCriticalPath(trace);
      const sum = selfNs.reduce((total, ns) => total + ns, 0);
      expect(sum).toBe(trace.durationNs[root]);
      expect(subtreeNs[root]).toBe(sum);
      expect(Math.min(...selfNs)).toBeGreaterThanOrEqual(0);
    }),
  );
});
