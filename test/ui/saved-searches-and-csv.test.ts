/** Tests saved searches, and the CSV export of a trace list. */
import { expect, test } from 'vitest';
import type { RankedTrace } from '../../src/common/api-types.ts';
import { suggestSavedSearches } from '../../ui/search-box/completion.ts';
import { type SavedSearch, withSearch } from '../../ui/search-box/saved-searches.ts';
import { formatTracesCsv } from '../../ui/views/traces/list-download.ts';

test('keeps the most recent searches, and never evicts named ones', () => {
  let searches: readonly SavedSearch[] = [];
  for (const q of ['error', ...Array.from({ length: 20 }, (_, index) => `retries=${index}`)])
    searches = withSearch(searches, { q, name: q === 'error' ? 'All errors' : null });
  expect(searches).toHaveLength(9);
  expect(searches.slice(0, 2)).toEqual([
    { q: 'error', name: 'All errors' },
    { q: 'retries=19', name: null },
  ]);
  // Repeating a named search keeps its name.
  expect(withSearch(searches, { q: 'error', name: null })[0]?.name).toBe('All errors');
  expect(suggestSavedSearches(searches, '')).toHaveLength(9);
  expect(suggestSavedSearches(searches, 'errors')).toEqual([{ text: 'error', description: 'All errors' }]);
});

test('keeps a named search with filters apart from the same query without them', () => {
  const slow = { q: 'service:payment', name: 'Slow pay', parameters: { over: '5' } };
  const searches = withSearch([slow], { q: slow.q, name: null });
  expect(suggestSavedSearches(searches, '')).toEqual([
    { text: slow.q, description: 'Slow pay', url: '/ui/?q=service:payment&over=5' },
    { text: slow.q, description: 'Recent search' },
  ]);
});

test('exports one CSV row per trace, and neutralizes spreadsheet formulas', () => {
  const trace: RankedTrace = {
    ...{
      traceId: 'a1',
      startNs: '1798552320000000000',
      durationNs: '9',
      rankNs: '1',
      spans: 3,
      errors: 1,
      services: [],
    },
    root: { service: '=HYPERLINK("x")', name: 'GET /a,b', durationNs: '5240000' },
    columns: { 'tenant.id': ['acme', 'kestrel'] },
  };
  expect(formatTracesCsv([trace, { ...trace, root: null, columns: {} }], ['tenant.id'], 'UTC').split('\r\n')).toEqual([
    'start,service,operation,duration_ms,spans,errors,trace_id,tenant.id',
    `2026-12-29T13:52:00.000Z,"'=HYPERLINK(""x"")","GET /a,b",5.24,3,1,a1,"[""acme"",""kestrel""]"`,
    '2026-12-29T13:52:00.000Z,,,0.000009,3,1,a1,',
    '',
  ]);
});
