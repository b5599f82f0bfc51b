/**
 * The session: who the node takes this page's requests to be from. It is fixed for the life of the page. When it ends or
 * changes, the page is emptied and loaded again, so no cache, worker or stream survives, whichever view created it.
 * storage.ts and router.ts bind what outlives a page, browser storage and history entries, to the same identity.
 */
import { signal } from '@preact/signals';
import { render } from 'preact';
import { anyTenant, type ClientIdentity, type TenantList, tenantHeader } from '../src/common/tenants.ts';
import { ApiError, getAuthToken, getJson, sendRequest, setAuthToken, setErrorListener } from './api.ts';
import { proxyPath } from './proxy-path.ts';
import { formatReturnUrl } from './router.ts';
import { showToast } from './shell/clipboard.ts';
import {
  clearStoredToken,
  eraseSessionStorage,
  loadStoredToken,
  recordSignOut,
  setStorageOwner,
  type StorageOwner,
  storeToken,
  watchOtherTabs,
} from './storage.ts';
import { authError } from './token.ts';

/** Whether the node lets the page read. It is `unknown` if the node, or the cell behind a gateway, did not respond. */
export type Access =
  | { readonly kind: 'granted'; readonly tenantList: TenantList }
  | { readonly kind: 'denied'; readonly error: ApiError }
  | { readonly kind: 'unknown' };

/** The response of `GET /sign-in/session`. Scripts cannot read the session cookie itself. */
interface SignInStatus {
  readonly signInAt: string | null;
  /** The identity provider's logout URL, or null if it has none. */
  readonly signOutAt: string | null;
  readonly person: { readonly name: string; readonly roles: readonly string[] } | null;
}

/** Catches changes that cause no error, such as an expired cookie on a cluster that allows anonymous reads. */
const verifyIntervalMs = 10_000;
const timeoutMs = 10_000;

let state: 'starting' | 'open' | 'closed' = 'starting';
/** Set once, before the first render. */
export const access = signal<Access>({ kind: 'unknown' });
/** Null on clusters without an identity provider. */
export const signInStatus = signal<SignInStatus | null>(null);

/** Returns null without `--auth`, and if access was not granted. */
export const getClient = (): ClientIdentity | null =>
  (access.value.kind === 'granted' ? access.value.tenantList.client : null) ?? null;

export const hasCredentials = (): boolean => getAuthToken() !== null || signInStatus.value?.person != null;

const isAuthError = (error: unknown): error is ApiError =>
  error instanceof ApiError && (error.code === 'unauthenticated' || error.code === 'forbidden');

/** Determines the session, and starts watching for its end. Resolves with false if it has already ended. */
export async function startSession(): Promise<boolean> {
  setAuthToken(loadStoredToken());
  watchOtherTabs({ onSignOut: () => endSession(`${proxyPath}/ui/`), onSessionChange: () => void verifySession() });
  const [initialAccess] = await Promise.all([fetchAccess(), loadSignInStatus()]);
  if (state === 'closed') return false;
  state = 'open';
  access.value = initialAccess;
  setStorageOwner(findStorageOwner());
  if (initialAccess.kind === 'denied') {
    authError.value = initialAccess.error;
    if (initialAccess.error.code === 'unauthenticated' && getAuthToken() !== null) {
      eraseSessionStorage();
      clearStoredToken();
    }
  } else setErrorListener((error) => void handleRequestError(error));
  if (findStorageOwner() !== 'everyone') watchSession();
  return true;
}

/**
 * Identifies the user, or returns null if the node cannot. The users of an authenticating proxy all have its identity,
 * or none, and differ only in the tenants that it selects although the request for the list names none.
 */
export function findUserId(): string | null {
  if (access.value.kind !== 'granted') return null;
  const { client, tenants, canSelectAny, selected } = access.value.tenantList;
  const isSelectedByProxy =
    selected.length > 0 && !selected.includes(anyTenant) && (canSelectAny || selected.length < tenants.length);
  return isSelectedByProxy ? `${client?.id ?? ''}/${selected.join('|')}` : (client?.id ?? null);
}

function findStorageOwner(): StorageOwner {
  const clientId = findUserId();
  if (clientId !== null) return { clientId };
  return access.value.kind === 'granted' && !hasCredentials() ? 'everyone' : 'nobody';
}

async function fetchAccess(): Promise<Access> {
  try {
    // An empty header overrides the selection, which the node would reject if the user may not read that tenant.
    const options = { headers: { [tenantHeader]: '' }, signal: AbortSignal.timeout(timeoutMs), isSilent: true };
    const response = await sendRequest('/api/v1/tenants', options);
    return { kind: 'granted', tenantList: (await response.json()) as TenantList };
  } catch (error) {
    return isAuthError(error) ? { kind: 'denied', error } : { kind: 'unknown' };
  }
}

/** Only nodes with `--oidc` add this tag (src/api/ui/ui-routes.ts). */
const hasIdentityProvider = (): boolean => document.querySelector('meta[name="quorate-sign-in"]') !== null;

async function loadSignInStatus(): Promise<void> {
  if (!hasIdentityProvider()) return;
  const request = getJson<SignInStatus>('/sign-in/session', {}, AbortSignal.timeout(timeoutMs));
  signInStatus.value = await request.catch(() => null);
}

function watchSession(): void {
  const verifyIfVisible = (): void => void (document.hidden || verifySession());
  setInterval(verifyIfVisible, verifyIntervalMs);
  document.addEventListener('visibilitychange', verifyIfVisible);
  // A page in the back/forward cache cannot notice that its session ends, so it enters the cache empty.
  addEventListener('pagehide', ({ persisted }) => persisted && closePage());
  addEventListener('pageshow', ({ persisted }) => persisted && location.reload());
}

/** A rejected request may only lack a role for one action, in which case the session continues. */
async function handleRequestError(error: ApiError): Promise<void> {
  if (!isAuthError(error)) return;
  const currentAccess = await verifySession();
  const isUnconfirmed = currentAccess.kind === 'unknown' && access.peek().kind === 'granted';
  if (isUnconfirmed && error.code === 'unauthenticated') endSession();
  else authError.value = error;
}

/** Whether a page that was loaded with the first access must not continue with the second. */
export function hasAccessChanged(initial: Access, current: Access): boolean {
  if (current.kind === 'unknown') return false;
  if (current.kind === 'denied') return initial.kind !== 'denied' || initial.error.code !== current.error.code;
  if (initial.kind !== 'granted') return true;
  // During a rolling upgrade, some nodes behind a gateway do not name the client.
  const { client = initial.tenantList.client } = current.tenantList;
  return JSON.stringify(initial.tenantList) !== JSON.stringify({ ...current.tenantList, client });
}

async function verifySession(): Promise<Access> {
  const currentAccess = await fetchAccess();
  if (state !== 'open' || !hasAccessChanged(access.peek(), currentAccess)) return currentAccess;
  // If access is still granted, the next page erases the stored session unless the client is the same.
  if (currentAccess.kind === 'denied') endSession();
  else reloadPage();
  return currentAccess;
}

/** Removes everything from the screen at once, because the next page may take long to load. */
function closePage(): void {
  state = 'closed';
  render(null, document.body);
  document.title = 'Quorate';
}

function reloadPage(nextUrl?: string): void {
  if (state === 'closed') return;
  closePage();
  if (nextUrl === undefined) location.reload();
  else location.replace(nextUrl);
}

function endSession(nextUrl?: string): void {
  eraseSessionStorage();
  reloadPage(nextUrl);
}

/** Starts a session with the token. Returns false if the browser cannot store it for the next page. */
export function signInWithToken(token: string): boolean {
  if (!storeToken(token)) return false;
  reloadPage();
  return true;
}

/** Returns a sign-in URL that redirects back to the current view, or null if sign-in is unavailable. */
export function getSignInLink(): string | null {
  const signInUrl = signInStatus.value?.signInAt ?? null;
  return signInUrl === null ? null : `${signInUrl}?to=${encodeURIComponent(formatReturnUrl().replace(/^\/ui\/?/, ''))}`;
}

/** Ends the session in all tabs of this browser. */
export async function signOut(): Promise<void> {
  const status = signInStatus.peek();
  // A cookie may exist even if the page does not know of it, and would take the place of the token.
  const mayHaveCookie = status === null ? hasIdentityProvider() : status.signInAt !== null;
  try {
    if (mayHaveCookie) await sendRequest('/sign-out', { method: 'POST' });
  } catch {
    showToast('Sign-out failed, so you are still signed in. Try again.');
    return;
  }
  recordSignOut();
  endSession((status?.person == null ? null : status.signOutAt) ?? `${proxyPath}/ui/`);
}
