/** Tests signing out of the web UI. */
import { afterEach, expect, test, vi } from 'vitest';
import { signOut } from '../../ui/session.ts';
import { toastMessage } from '../../ui/shell/clipboard.ts';

afterEach(() => vi.unstubAllGlobals());

test('reports that the user is still signed in if the request fails', async () => {
  vi.stubGlobal('fetch', async () => new Response(null, { status: 502 }));
  await signOut();
  expect(toastMessage.value).toContain('still signed in');
});

test("removes the user's recent searches, but keeps the named ones", async () => {
  vi.stubGlobal('fetch', async () => new Response(null, { status: 204 }));
  vi.stubGlobal('location', { reload: () => undefined });
  const namedSearch = { q: 'error', name: 'Errors' };
  let stored = JSON.stringify([namedSearch, { q: 'customer.id=4711', name: null }]);
  vi.stubGlobal('localStorage', { getItem: () => stored, setItem: (_: string, value: string) => (stored = value) });
  await signOut();
  expect(JSON.parse(stored)).toEqual([namedSearch]);
});
