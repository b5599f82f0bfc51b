/**
 * The token of this tab. A node with `--auth` asks for one, and every request then sends it as a header. The browser forgets
 * it with the tab.
 */
import { signal } from '@preact/signals';
import { type ApiError, setErrorListener, setAuthToken } from './api.ts';
import { proxyPath } from './proxy-path.ts';

/** Clusters behind one proxy share the storage of the browser, and not their tokens. */
const name = `quorate-token${proxyPath}`;

/** Why a node wants a token, or another one; null: it does not. */
export const refusal = signal<ApiError | null>(null);
/** Grows with each new token, and views then ask again. */
export const tokenTurn = signal(0);

export function enterToken(token: string): void {
  try {
    sessionStorage.setItem(name, token);
  } catch {
    // This page still has it, until it is loaded again.
  }
  setAuthToken(token);
  refusal.value = null;
  tokenTurn.value += 1;
}

/** When the page is loaded again, the tab sends no token. */
export function dropToken(): void {
  try {
    sessionStorage.removeItem(name);
  } catch {
    // It was never there.
  }
}

/** Sends the token that this tab had before it was loaded again, and notices when a node refuses it. */
export function rememberToken(): void {
  try {
    setAuthToken(sessionStorage.getItem(name));
  } catch {
    // The page asks for it.
  }
  setErrorListener((error) => {
    if (error.code === 'unauthenticated' || error.code === 'forbidden') refusal.value = error;
  });
}
