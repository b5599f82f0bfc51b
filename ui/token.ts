/**
 * The bearer token for nodes that run with `--auth`. It is sent with every request and kept in session storage, so it
 * lasts until the tab is closed.
 */
import { signal } from '@preact/signals';
import { type ApiError, setErrorListener, setAuthToken } from './api.ts';
import { proxyPath } from './proxy-path.ts';

/** Includes the proxy path, because clusters behind one proxy share the browser's storage. */
const storageKey = `quorate-token${proxyPath}`;

/** The error with which the node rejected the current credentials, or null. */
export const authError = signal<ApiError | null>(null);
/** Incremented whenever the token changes, which makes views reload their data. */
export const tokenVersion = signal(0);

export function saveToken(token: string): void {
  try {
    sessionStorage.setItem(storageKey, token);
  } catch {
    // Storage is unavailable, so the token lasts only until the page is reloaded.
  }
  setAuthToken(token);
  authError.value = null;
  tokenVersion.value += 1;
}

/** Removes the token from session storage. The page keeps using the token until it is reloaded. */
export function clearStoredToken(): void {
  try {
    sessionStorage.removeItem(storageKey);
  } catch {
    // Storage is unavailable, so no token was stored.
  }
}

/** Restores the token from session storage, and starts listening for authentication errors. */
export function restoreToken(): void {
  try {
    setAuthToken(sessionStorage.getItem(storageKey));
  } catch {
    // Storage is unavailable, so the page will prompt for a token.
  }
  setErrorListener((error) => {
    if (error.code === 'unauthenticated' || error.code === 'forbidden') authError.value = error;
  });
}
