/** Tests that browser tabs do not overwrite each other's changes in local storage. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import {
  recordSuccessfulSearch,
  recordTypedQuery,
  removeSearch,
  saveSearch,
} from '../../ui/search-box/saved-searches.ts';
import { persistSettings, updateSettings } from '../../ui/settings.ts';
import { setStorageOwner } from '../../ui/storage.ts';
import { stubStorage } from './stub-storage.ts';

const readStored = (key: string): unknown => JSON.parse(localStorage.getItem(key) ?? 'null');

beforeEach(() => {
  vi.stubGlobal('document', { documentElement: { dataset: {} } });
  stubStorage('localStorage');
  setStorageOwner('everyone');
});
afterEach(() => {
  setStorageOwner('nobody');
  vi.unstubAllGlobals();
});

test.each([
  ['running', () => recordSuccessfulSearch('error')],
  ['naming', () => saveSearch({ q: 'error', name: 'Errors' })],
  ['removing', () => removeSearch({ q: 'error', name: null })],
])('%s a search keeps one that another tab has saved', (name, change) => {
  const otherSearch = { q: 'service:checkout', name };
  localStorage.setItem('quorate-searches', JSON.stringify([otherSearch]));
  recordTypedQuery('error');
  change();
  expect(readStored('quorate-searches')).toContainEqual(otherSearch);
});

test('changing a setting keeps one that another tab has changed', () => {
  persistSettings();
  localStorage.setItem('quorate', JSON.stringify({ columns: 'user.id' }));
  updateSettings({ namesWidth: 300 });
  expect(readStored('quorate')).toMatchObject({ columns: 'user.id', namesWidth: 300 });
});
