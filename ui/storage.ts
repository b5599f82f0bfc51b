/**
 * The only access to browser storage, apart from the preferences in settings.ts. Every value has a lifetime and belongs
 * to the identity that wrote it, so that a session ends without knowing what the views have stored.
 *
 * All keys include the proxy path, because clusters behind one proxy share the browser's storage.
 */
import { signal } from '@preact/signals';
import { proxyPath } from './proxy-path.ts';

/**
 * - `tab`: private to the tab, and erased when the session ends.
 * - `session`: shared by all tabs, and erased when the session ends.
 * - `user`: what the user has saved by name. It is kept, but only the same identity reads it.
 */
export type StorageLifetime = 'tab' | 'session' | 'user';

/** Whose values the page reads and writes. `everyone` applies without `--auth`, and `nobody` outside a session. */
export type StorageOwner = { readonly clientId: string } | 'everyone' | 'nobody';

/** A JSON value. If storage is unavailable or has no owner, it lasts only until the page is reloaded. */
export interface StorageSlot<Value> {
  /** Returns null if nothing is stored. The value is not validated. A component that calls this follows `write`. */
  read(): Value | null;
  write(value: Value): void;
}

type StorageArea = 'localStorage' | 'sessionStorage';

const sessionPrefix = `quorate-session${proxyPath} `;
const tokenKey = `quorate-token${proxyPath}`;
/** Changes with every sign-out. Each tab keeps a copy, and so detects a sign-out that happened while it was away. */
const signOutKey = `quorate-sign-out${proxyPath}`;
const lastClientKey = `${sessionPrefix}client`;

let owner: StorageOwner = 'nobody';

/** Returns null if the browser denies access to storage, or if it is full. */
function accessStorage<Result>(area: StorageArea, action: (storage: Storage) => Result): Result | null {
  try {
    return action(globalThis[area]);
  } catch {
    return null;
  }
}

export function createStorageSlot<Value>(name: string, lifetime: StorageLifetime): StorageSlot<Value> {
  const area = lifetime === 'tab' ? 'sessionStorage' : 'localStorage';
  const sharedKey = lifetime === 'user' ? `quorate-${name}${proxyPath}` : sessionPrefix + name;
  const getKey = (): string => (typeof owner === 'string' ? sharedKey : `${sharedKey} ${owner.clientId}`);
  const lastWrite = signal<{ readonly value: Value; readonly isStored: boolean } | null>(null);
  return {
    read() {
      if (lastWrite.value?.isStored === false) return lastWrite.value.value;
      if (owner === 'nobody') return null;
      return accessStorage(area, (storage) => {
        if (lifetime === 'user') adoptItem(storage, sharedKey, getKey());
        return JSON.parse(storage.getItem(getKey()) ?? 'null') as Value | null;
      });
    },
    write(value) {
      lastWrite.value = { value, isStored: owner !== 'nobody' && storeItem(area, getKey(), JSON.stringify(value)) };
    },
  };
}

const storeItem = (area: StorageArea, key: string, text: string): boolean =>
  accessStorage(area, (storage) => storage.setItem(key, text)) !== null;

/** What was saved without an identity, before `--auth` was enabled or by 1.2.0, goes to the first one that reads it. */
function adoptItem(storage: Storage, sharedKey: string, key: string): void {
  const text = storage.getItem(sharedKey);
  if (text === null || storage.getItem(key) !== null) return;
  storage.setItem(key, text);
  storage.removeItem(sharedKey);
}

function eraseSessionItems(area: StorageArea): void {
  accessStorage(area, (storage) => {
    for (const key of Object.keys(storage)) if (key.startsWith(sessionPrefix)) storage.removeItem(key);
  });
}

/** Erases the session of the previous client, if that was another one. Other tabs are notified of the change. */
export function setStorageOwner(newOwner: StorageOwner): void {
  owner = newOwner;
  if (typeof newOwner === 'string') return;
  for (const area of ['sessionStorage', 'localStorage'] as const) {
    if (accessStorage(area, (storage) => storage.getItem(lastClientKey)) === newOwner.clientId) continue;
    eraseSessionItems(area);
    storeItem(area, lastClientKey, newOwner.clientId);
  }
}

/** Erases everything that ends with the session, except the token. Later writes stay in memory. */
export function eraseSessionStorage(): void {
  owner = 'nobody';
  eraseSessionItems('sessionStorage');
  eraseSessionItems('localStorage');
}

/** Ends the sessions of all tabs, including those that are suspended or show another site. */
export function recordSignOut(): void {
  clearStoredToken();
  storeItem('localStorage', signOutKey, String(Math.random()));
}

/** Returns the tab's token. After a sign-out in any tab, it erases the tab's session instead, and returns null. */
export function loadStoredToken(): string | null {
  const lastSignOut = accessStorage('localStorage', (storage) => storage.getItem(signOutKey));
  return accessStorage('sessionStorage', (storage) => {
    if (lastSignOut !== null && storage.getItem(signOutKey) !== lastSignOut) {
      clearStoredToken();
      eraseSessionItems('sessionStorage');
      storage.setItem(signOutKey, lastSignOut);
    }
    return storage.getItem(tokenKey);
  });
}

/** Returns false if storage is unavailable. */
export const storeToken = (token: string): boolean => storeItem('sessionStorage', tokenKey, token);

/** The page keeps using the token until it is reloaded. */
export function clearStoredToken(): void {
  accessStorage('sessionStorage', (storage) => storage.removeItem(tokenKey));
}

/** Reports that another tab has signed out, or has begun or ended a session. */
export function watchOtherTabs(listeners: { onSignOut(): void; onSessionChange(): void }): void {
  addEventListener('storage', ({ key }) => {
    if (key === signOutKey) listeners.onSignOut();
    else if (key === lastClientKey) listeners.onSessionChange();
  });
}
