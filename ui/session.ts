/**
 * Who the reader is, if this cluster knows people by an identity provider. Their session is in a cookie that no script can read, so
 * the node says who they are, and until when.
 */
import { signal } from '@preact/signals';
import { currentLocation, formatUrl } from './router.ts';
import { getJson, request } from './api.ts';
import { dropToken } from './token.ts';

export interface Reader {
  readonly name: string;
  readonly roles: readonly string[];
}

/** null: nobody has signed in, or the session has ended. */
export const reader = signal<Reader | null>(null);
/** Where people sign in; null: they cannot. */
const signInAt = signal<string | null>(null);
/** Where they also end their login at the identity provider; null: it has no such page. */
const signOutAt = signal<string | null>(null);
/** Whether somebody was signed in on this page. */
export const wasSignedIn = signal(false);

/** Nodes without --oidc are not asked (src/api/ui/ui-routes.ts). */
export async function askWhoReads(): Promise<void> {
  if (document.querySelector('meta[name="quorate-sign-in"]') === null) return;
  const answer = await getJson<{ signInAt: string | null; signOutAt: string | null; person: Reader | null }>(
    '/sign-in/session',
  ).catch(() => null);
  if (answer === null) return;
  signInAt.value = answer.signInAt;
  signOutAt.value = answer.signOutAt;
  reader.value = answer.person;
  if (answer.person !== null) wasSignedIn.value = true;
}

/** The way to the identity provider, and back to what the reader sees now; null: there is none. */
export function signInLink(): string | null {
  const to = formatUrl(currentLocation.value).replace(/^\/ui\/?/, '');
  return signInAt.value === null ? null : `${signInAt.value}?to=${encodeURIComponent(to)}`;
}

export async function signOut(): Promise<void> {
  await request('/sign-out', { method: 'POST' });
  dropToken();
  // Nothing of what the reader saw stays on the page.
  if (signOutAt.value === null) location.reload();
  else location.assign(signOutAt.value);
}
