/** Spans from a machine with a wrong clock. */
import { expect, test } from 'vitest';
import { adjustClockSkew, undoSkewAdjustment, summarizeSkew } from '../../../ui/trace/clock-skew.ts';
import { iterateChildren, getReportedStartNs, type Trace } from '../../../ui/trace/trace.ts';
import { originMs, traceOf } from './pages.ts';

const starts = ({ startNs }: Trace): number[] => Array.from(startNs, (ns) => ns / 1e6);

test('a call to another service moves into its parent, with what is below it', () => {
  const trace = traceOf(
    { id: 1, from: 50, to: 150, service: 'a' },
    { id: 2, parent: 1, from: 10, to: 70, service: 'b' },
    { id: 3, parent: 2, from: 20, to: 30, service: 'b' },
  );
  const moved = adjustClockSkew(trace);
  expect([starts(trace), starts(moved)]).toEqual([
    [40, 0, 10],
    [0, 20, 30],
  ]);
  expect(summarizeSkew(moved)).toEqual({ calls: 1, maxNs: 60e6 });
  expect(summarizeSkew(trace).calls).toBe(0);
});

test('a request of 220 ms takes 220 ms, however wrong the clocks are', () => {
  const call = { parent: 1, service: 'a', kind: 3 };
  const sent = traceOf(
    { id: 1, from: 0, to: 220, service: 'a' },
    { ...call, id: 2, from: 10, to: 100 },
    { ...call, id: 3, from: 110, to: 210 },
    { id: 4, parent: 2, from: -6_980, to: -6_910, service: 'behind', kind: 2 },
    { id: 5, parent: 3, from: 90_120, to: 90_200, service: 'ahead', kind: 2 },
  );
  const trace = adjustClockSkew(sent);
  expect(sent.lengthNs).toBe(97_180e6);
  expect(trace).toMatchObject({ lengthNs: 220e6, originNs: BigInt(originMs) * 1_000_000n });
  expect(starts(trace)).toEqual([0, 10, 110, 20, 120]);
  // Logs are found by the clock of the machine.
  expect(getReportedStartNs(trace, 4)).toBe(BigInt(originMs + 90_120) * 1_000_000n);
  expect(undoSkewAdjustment(trace)).toEqual(sent);
});

test('siblings stay in the order in which they began', () => {
  const trace = adjustClockSkew(
    traceOf(
      { id: 1, from: 0, to: 100, service: 'a' },
      { id: 2, parent: 1, from: 5, to: 95, service: 'a' },
      { id: 3, parent: 1, from: -50, to: -10, service: 'b' },
    ),
  );
  expect([...iterateChildren(trace, 0)]).toEqual([1, 2]);
});

test('a message is taken after it was sent', () => {
  const trace = adjustClockSkew(
    traceOf(
      { id: 1, from: 0, to: 10, service: 'a', kind: 4 },
      { id: 2, parent: 1, from: -500, to: -400, service: 'b', kind: 5 },
    ),
  );
  expect(starts(trace)).toEqual([0, 0]);
});

test('what fits stays, and so do calls that nobody waited for', () => {
  const trace = traceOf(
    { id: 1, from: 0, to: 100, service: 'a' },
    { id: 2, parent: 1, from: 10, to: 90, service: 'b' },
    { id: 3, parent: 1, from: 90, to: 900, service: 'c' },
    { id: 4, parent: 1, from: 95, to: 105, service: 'a' },
    // It is no client that waits.
    { id: 5, parent: 1, from: 95, to: 105, service: 'b' },
  );
  expect(adjustClockSkew(trace)).toBe(trace);
});
