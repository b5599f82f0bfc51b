/** What people take with them: their searches, and a list as a file. */
import { expect, test } from 'vitest';
import type { RankedTrace } from '../../src/common/http-answers.ts';
import { suggestSavedSearches } from '../../ui/search-box/completion.ts';
import { type SavedSearch, withSearch } from '../../ui/search-box/saved-searches.ts';
import { csvOf } from '../../ui/views/traces/list-file.ts';

test('the last searches are kept, and the named ones for good', () => {
  let kept: readonly SavedSearch[] = [];
  for (const q of ['error', ...Array.from({ length: 20 }, (_, at) => `retries=${at}`)])
    kept = withSearch(kept, { q, name: q === 'error' ? 'All errors' : null });
  expect(kept).toHaveLength(9);
  expect(kept.slice(0, 2)).toEqual([
    { q: 'error', name: 'All errors' },
    { q: 'retries=19', name: null },
  ]);
  // It is used again.
  expect(withSearch(kept, { q: 'error', name: null })[0]?.name).toBe('All errors');
  expect(suggestSavedSearches(kept, '')).toHaveLength(9);
  expect(suggestSavedSearches(kept, 'errors')).toEqual([{ text: 'error', description: 'All errors' }]);
});

test('a spreadsheet gets a row for each trace, and runs nothing that spans say', () => {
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
  expect(csvOf([trace, { ...trace, root: null, columns: {} }], ['tenant.id']).split('\r\n')).toEqual([
    'start,service,operation,duration_ms,spans,errors,trace_id,tenant.id',
    `2026-12-29T13:52:00.000Z,"'=HYPERLINK(""x"")","GET /a,b",5.24,3,1,a1,acme kestrel`,
    '2026-12-29T13:52:00.000Z,,,0.000009,3,1,a1,',
    '',
  ]);
});
