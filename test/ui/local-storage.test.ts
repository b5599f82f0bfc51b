/** Tests that browser tabs do not overwrite each other's changes in local storage. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import {
  recordSuccessfulSearch,
  recordTypedQuery,
  removeSearch,
  saveNamedSearch,
} from '../../ui/search-box/saved-searches.ts';
import { persistSettings, updateSettings } from '../../ui/settings.ts';

const storage = new Map<string, string>();
const readStored = (key: string): unknown => JSON.parse(storage.get(key) ?? 'null');

beforeEach(() => {
  storage.clear();
  vi.stubGlobal('document', { documentElement: { dataset: {} } });
  vi.stubGlobal('localStorage', {
    getItem: (key: string) => storage.get(key) ?? null,
    setItem: (key: string, value: string) => void storage.set(key, value),
  });
});
afterEach(() => vi.unstubAllGlobals());

test.each([
  ['running', () => recordSuccessfulSearch('error')],
  ['naming', () => saveNamedSearch('error', 'Errors')],
  ['removing', () => removeSearch('error')],
])('%s a search keeps one that another tab has saved', (name, change) => {
  const otherSearch = { q: 'service:checkout', name };
  storage.set('quorate-searches', JSON.stringify([otherSearch]));
  recordTypedQuery('error');
  change();
  expect(readStored('quorate-searches')).toContainEqual(otherSearch);
});

test('changing a setting keeps one that another tab has changed', () => {
  persistSettings();
  storage.set('quorate', JSON.stringify({ columns: 'user.id' }));
  updateSettings({ namesWidth: 300 });
  expect(readStored('quorate')).toMatchObject({ columns: 'user.id', namesWidth: 300 });
});
