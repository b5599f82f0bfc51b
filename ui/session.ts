/**
 * The signed-in user, on clusters with an identity provider. The session cookie is not readable by scripts, so the
 * user's identity is fetched from the node.
 */
import { signal } from '@preact/signals';
import { currentLocation, formatUrl } from './router.ts';
import { getJson, sendRequest } from './api.ts';
import { clearRecentSearches } from './search-box/saved-searches.ts';
import { showToast } from './shell/clipboard.ts';
import { clearStoredToken } from './token.ts';

export interface SignedInUser {
  readonly name: string;
  readonly roles: readonly string[];
}

/** Null if no user is signed in or the session has expired. */
export const currentUser = signal<SignedInUser | null>(null);
/** The sign-in URL, or null if sign-in is unavailable. */
const signInUrl = signal<string | null>(null);
/** The identity provider's logout URL, or null if it has none. */
const signOutUrl = signal<string | null>(null);
/** Whether a user has been signed in since the page loaded. */
export const wasSignedIn = signal(false);

/**
 * Fetches the current session. Does nothing on nodes without `--oidc`, which omit the sign-in meta tag
 * (src/api/ui/ui-routes.ts).
 */
export async function loadSession(): Promise<void> {
  if (document.querySelector('meta[name="quorate-sign-in"]') === null) return;
  const session = await getJson<{ signInAt: string | null; signOutAt: string | null; person: SignedInUser | null }>(
    '/sign-in/session',
  ).catch(() => null);
  if (session === null) return;
  signInUrl.value = session.signInAt;
  signOutUrl.value = session.signOutAt;
  currentUser.value = session.person;
  if (session.person !== null) wasSignedIn.value = true;
}

/** Returns a sign-in URL that redirects back to the current view, or null if sign-in is unavailable. */
export function getSignInLink(): string | null {
  const returnPath = formatUrl(currentLocation.value).replace(/^\/ui\/?/, '');
  return signInUrl.value === null ? null : `${signInUrl.value}?to=${encodeURIComponent(returnPath)}`;
}

export async function signOut(): Promise<void> {
  try {
    await sendRequest('/sign-out', { method: 'POST' });
  } catch {
    showToast('Sign-out failed, so you are still signed in. Try again.');
    return;
  }
  clearStoredToken();
  // Queries often contain customer IDs, which the search box would suggest to the next user.
  clearRecentSearches();
  // Leave or reload the page, so that none of the user's data stays on screen.
  if (signOutUrl.value === null) location.reload();
  else location.assign(signOutUrl.value);
}
