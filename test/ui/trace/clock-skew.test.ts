/** Tests the correction of clock skew between services. */
import { expect, test } from 'vitest';
import { adjustClockSkew, undoSkewAdjustment, summarizeSkew } from '../../../ui/trace/clock-skew.ts';
import { iterateChildren, getReportedStartNs, type Trace } from '../../../ui/trace/trace.ts';
import { originMs, createTrace } from './fixtures.ts';

const getStartsMs = ({ startNs }: Trace): number[] => Array.from(startNs, (ns) => ns / 1e6);

test('shifts a remote call and its descendants into the parent span', () => {
  const trace = createTrace(
    { id: 1, from: 50, to: 150, service: 'a' },
    { id: 2, parent: 1, from: 10, to: 70, service: 'b' },
    { id: 3, parent: 2, from: 20, to: 30, service: 'b' },
  );
  const adjusted = adjustClockSkew(trace);
  expect([getStartsMs(trace), getStartsMs(adjusted)]).toEqual([
    [40, 0, 10],
    [0, 20, 30],
  ]);
  expect(summarizeSkew(adjusted)).toEqual({ callCount: 1, maxNs: 60e6 });
  expect(summarizeSkew(trace).callCount).toBe(0);
});

test("preserves the request's duration under large skew in both directions", () => {
  const call = { parent: 1, service: 'a', kind: 3 };
  const sent = createTrace(
    { id: 1, from: 0, to: 220, service: 'a' },
    { ...call, id: 2, from: 10, to: 100 },
    { ...call, id: 3, from: 110, to: 210 },
    { id: 4, parent: 2, from: -6_980, to: -6_910, service: 'behind', kind: 2 },
    { id: 5, parent: 3, from: 90_120, to: 90_200, service: 'ahead', kind: 2 },
  );
  const trace = adjustClockSkew(sent);
  expect(sent.extentNs).toBe(97_180e6);
  expect(trace).toMatchObject({ extentNs: 220e6, originNs: BigInt(originMs) * 1_000_000n });
  expect(getStartsMs(trace)).toEqual([0, 10, 110, 20, 120]);
  // Log lookups need the original timestamps from the sender's clock.
  expect(getReportedStartNs(trace, 4)).toBe(BigInt(originMs + 90_120) * 1_000_000n);
  expect(undoSkewAdjustment(trace)).toEqual(sent);
});

test('keeps siblings ordered by their adjusted start times', () => {
  const trace = adjustClockSkew(
    createTrace(
      { id: 1, from: 0, to: 100, service: 'a' },
      { id: 2, parent: 1, from: 5, to: 95, service: 'a' },
      { id: 3, parent: 1, from: -50, to: -10, service: 'b' },
    ),
  );
  expect([...iterateChildren(trace, 0)]).toEqual([1, 2]);
});

test('shifts a consumer span so that it does not start before its producer', () => {
  const trace = adjustClockSkew(
    createTrace(
      { id: 1, from: 0, to: 10, service: 'a', kind: 4 },
      { id: 2, parent: 1, from: -500, to: -400, service: 'b', kind: 5 },
    ),
  );
  expect(getStartsMs(trace)).toEqual([0, 0]);
});

test('leaves nested spans and asynchronous calls unchanged', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 100, service: 'a' },
    { id: 2, parent: 1, from: 10, to: 90, service: 'b' },
    { id: 3, parent: 1, from: 90, to: 900, service: 'c' },
    { id: 4, parent: 1, from: 95, to: 105, service: 'a' },
    // The parent is not a client span, so it need not have waited.
    { id: 5, parent: 1, from: 95, to: 105, service: 'b' },
  );
  expect(adjustClockSkew(trace)).toBe(trace);
});
