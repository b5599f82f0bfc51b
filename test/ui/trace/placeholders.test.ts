/** A placeholder holds the log records of a missing span, and must not affect anything that is derived from spans. */
import { expect, test } from 'vitest';
import { placeholderKey } from '../../../src/otlp/logs/placeholder.ts';
import { adjustClockSkew } from '../../../ui/trace/clock-skew.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { rasterizeTrace } from '../../../ui/trace/minimap.ts';
import { getTraceDurationNs, isRootMissing } from '../../../ui/trace/trace-summary.ts';
import { findMainRoot, noIndex, type Trace } from '../../../ui/trace/trace.ts';
import { createTrace, type SpanSpec } from './fixtures.ts';

const createPlaceholder = (id: number, from: number, to: number): SpanSpec => ({
  id,
  from,
  to,
  service: 'crashed',
  attributes: { [placeholderKey]: true },
});

const summarize = (trace: Trace): object => ({
  spanCount: trace.spanCount,
  originNs: trace.originNs,
  extentNs: trace.extentNs,
  durationNs: getTraceDurationNs(trace),
  root: findMainRoot(trace),
  isRootMissing: isRootMissing(trace),
  orphanCount: trace.orphanCount,
  selfNs: computeCriticalPath(trace).selfNs.slice(0, trace.spanCount),
  hasMinimap: rasterizeTrace(trace, 10, 4).service.some((cell) => cell > 0),
});

test.for([
  ['starts before the root', undefined, createPlaceholder(9, -5_000, 5_000)],
  ['starts long after the root', undefined, createPlaceholder(9, 60_000, 60_000)],
  ['is the parent of all spans', 9, createPlaceholder(9, 50, 60_000)],
] as const)('a placeholder that %s does not change the summary of a trace', ([, parent, placeholder]) => {
  const spans: SpanSpec[] = [
    { id: 1, from: 0, to: 100, ...(parent === undefined ? {} : { parent }) },
    // This span needs a clock skew adjustment, which recomputes the origin and the extent.
    { id: 2, parent: 1, from: -10, to: 20, service: 'db' },
  ];
  const [actual, expected] = [createTrace(...spans, placeholder), createTrace(...spans)];
  expect(summarize(actual)).toEqual(summarize(expected));
  expect(summarize(adjustClockSkew(actual))).toEqual(summarize(adjustClockSkew(expected)));
});

test('a trace with only placeholders has no root, and covers the times of its records', () => {
  const trace = createTrace(createPlaceholder(1, 10, 20), createPlaceholder(2, 30, 50));
  expect(summarize(trace)).toMatchObject({ spanCount: 0, root: noIndex, extentNs: 40e6 });
});
