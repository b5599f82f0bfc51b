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
