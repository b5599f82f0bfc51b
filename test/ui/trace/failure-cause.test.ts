/** What the first sentence says about a trace in which something failed. */
import { expect, test } from 'vitest';
import { buildTrace } from '../../../ui/trace/trace.ts';
import { summarizeFailure, findFailureCause } from '../../../ui/trace/failure-cause.ts';
import { failuresSentence } from '../../../ui/views/compare/words.ts';
import { columnsOf, type SpanWords } from './pages.ts';

const lookedAt = (...spans: readonly SpanWords[]) => {
  const columns = columnsOf(spans);
  const trace = buildTrace(columns);
  return { trace, failed: findFailureCause(trace, columns) };
};
const said = (...spans: readonly SpanWords[]): string | null => {
  const { trace, failed } = lookedAt(...spans);
  return failed === null ? null : summarizeFailure(trace, failed);
};

const root = { id: 1, from: 0, to: 100, service: 'edge', name: 'POST', failed: 'Bad Gateway' };
const quote = { id: 2, parent: 1, from: 10, to: 90, service: 'quotes', name: 'Quote' };

test('the deepest failed call has the reason, and its exception says more than its status', () => {
  expect(said(root)).toBe('Failed: Bad Gateway, in edge POST.');
  expect(said(root, { ...quote, failed: 'no rate' })).toBe('Failed: no rate, in quotes Quote.');
  expect(said(root, { ...quote, failed: 'no', exception: 'no rate for XTS.\nat line 3' })).toBe(
    'Failed: no rate for XTS, in quotes Quote.',
  );
  expect(said(root, { ...quote, failed: '' })).toBe('Failed: quotes Quote gives no reason.');
  expect(said({ ...root, failed: false })).toBe(null);
});

test('of several failed calls, the last one made the trace fail', () => {
  const first = { ...quote, id: 3, to: 20, failed: 'first' };
  const last = { ...quote, id: 4, from: 30, failed: 'last' };
  const deep = { ...quote, id: 6, parent: 5, from: 40, to: 95, failed: 'a try that was made again' };
  expect(said(root, last, first)).toContain('last');
  expect(said(root, last, first, { ...quote, id: 5, to: 99 }, deep)).toContain('last');
  // Some calls do not say that they failed, although what they called did.
  expect(said(root, { ...quote, id: 5 }, deep)).toContain('made again');
});

test('a failed call in a trace that succeeded is no failed trace', () => {
  expect(said({ ...root, failed: false }, { ...quote, failed: 'no rate' })).toBe(
    'A call in it failed: no rate, in quotes Quote.',
  );
});

test('a comparison says which trace failed', () => {
  const good = lookedAt({ ...root, failed: false });
  const bad = lookedAt(root);
  const inside = lookedAt({ ...root, failed: false }, { ...quote, failed: 'no rate' });
  expect(failuresSentence(good, good)).toBe('');
  expect(failuresSentence(bad, good)).toBe('A failed: Bad Gateway, in edge POST. ');
  expect(failuresSentence(bad, inside)).toBe(
    'A failed: Bad Gateway, in edge POST. A call in B failed: no rate, in quotes Quote. ',
  );
  expect(failuresSentence(bad, bad)).toBe('Both failed: Bad Gateway, in edge POST. ');
});
