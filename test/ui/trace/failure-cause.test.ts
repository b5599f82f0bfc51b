/** Tests the summary of a trace that contains errors. */
import { expect, test } from 'vitest';
import { buildTrace } from '../../../ui/trace/trace.ts';
import { summarizeFailure, findFailureCause } from '../../../ui/trace/failure-cause.ts';
import { describeFailures } from '../../../ui/views/compare/comparison-summary.ts';
import { createColumns, type SpanSpec } from './fixtures.ts';

const analyze = (...spans: readonly SpanSpec[]) => {
  const columns = createColumns(spans);
  const trace = buildTrace(columns);
  return { trace, failure: findFailureCause(trace, columns) };
};
const summarize = (...spans: readonly SpanSpec[]): string | null => {
  const { trace, failure } = analyze(...spans);
  return failure === null ? null : summarizeFailure(trace, failure);
};

const root = { id: 1, from: 0, to: 100, service: 'edge', name: 'POST', failed: 'Bad Gateway' };
const quote = { id: 2, parent: 1, from: 10, to: 90, service: 'quotes', name: 'Quote' };

test('reports the deepest failed call, preferring its exception to its status message', () => {
  expect(summarize(root)).toBe('Failed in edge POST: Bad Gateway.');
  expect(summarize(root, { ...quote, failed: 'no rate' })).toBe('Failed in quotes Quote: no rate.');
  expect(summarize(root, { ...quote, failed: 'no', exception: 'no rate for XTS.\nat line 3' })).toBe(
    'Failed in quotes Quote: no rate for XTS.',
  );
  expect(summarize(root, { ...quote, failed: '' })).toBe('Failed in quotes Quote (no error message).');
  expect(summarize({ ...root, failed: false })).toBe(null);
});

test('blames the last of several failed calls', () => {
  const first = { ...quote, id: 3, to: 20, failed: 'first' };
  const last = { ...quote, id: 4, from: 30, failed: 'last' };
  const deep = { ...quote, id: 6, parent: 5, from: 40, to: 95, failed: 'an attempt that was retried' };
  expect(summarize(root, last, first)).toContain('last');
  expect(summarize(root, last, first, { ...quote, id: 5, to: 99 }, deep)).toContain('last');
  // If no direct child failed, the search descends through successful spans.
  expect(summarize(root, { ...quote, id: 5 }, deep)).toContain('retried');
});

test('distinguishes a failed call within a successful trace from a failed trace', () => {
  expect(summarize({ ...root, failed: false }, { ...quote, failed: 'no rate' })).toBe(
    'A call failed in quotes Quote: no rate.',
  );
});

// An algorithm that is quadratic in the number of dots would not finish.
test('summarizes a message with a million consecutive dots', () => {
  expect(summarize({ ...root, failed: `waiting${'.'.repeat(1_000_000)}gave up. ` })).toMatch(
    /: waiting\.+…\.+gave up\.$/,
  );
});

test('states which of two compared traces failed', () => {
  const good = analyze({ ...root, failed: false });
  const bad = analyze(root);
  const recovered = analyze({ ...root, failed: false }, { ...quote, failed: 'no rate' });
  expect(describeFailures(good, good)).toBe('');
  expect(describeFailures(bad, good)).toBe('A failed in edge POST: Bad Gateway. ');
  expect(describeFailures(bad, recovered)).toBe(
    'A failed in edge POST: Bad Gateway. B has an error in quotes Quote: no rate. ',
  );
  expect(describeFailures(bad, bad)).toBe('Both failed in edge POST: Bad Gateway. ');
});
