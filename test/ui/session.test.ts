/** Tests when a session ends, and what remains of it in browser storage. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { ApiError } from '../../ui/api.ts';
import { type Access, hasAccessChanged, signInStatus, signOut } from '../../ui/session.ts';
import { findTokenProblem } from '../../ui/shell/auth-banner.tsx';
import { toastMessage } from '../../ui/shell/clipboard.ts';
import {
  createStorageSlot,
  eraseSessionStorage,
  loadStoredToken,
  recordSignOut,
  setStorageOwner,
  storeToken,
} from '../../ui/storage.ts';
import { stubStorage } from './stub-storage.ts';

beforeEach(() => {
  stubStorage('localStorage');
  stubStorage('sessionStorage');
});
afterEach(() => {
  setStorageOwner('nobody');
  signInStatus.value = null;
  vi.unstubAllGlobals();
});

const signIn = (clientId: string): void => setStorageOwner({ clientId });

test('reports that the user is still signed in if the request fails', async () => {
  signInStatus.value = { signInAt: '/sign-in', signOutAt: null, person: { name: 'ada', roles: [] } };
  vi.stubGlobal('fetch', async () => new Response(null, { status: 502 }));
  await signOut();
  expect(toastMessage.value).toContain('still signed in');
});

describe.each([
  ['tab', null],
  ['session', null],
  ['user', 'secret'],
] as const)('a value with the lifetime %s', (lifetime, afterSession) => {
  const createSlot = () => createStorageSlot<string>('test', lifetime);
  beforeEach(() => {
    signIn('ada');
    createSlot().write('secret');
  });

  test('survives a reload', () => {
    signIn('ada');
    expect(createSlot().read()).toBe('secret');
  });

  test.each([
    ['the end of the session', eraseSessionStorage],
    ['a sign-in of another client', () => signIn('bob')],
  ])('is hidden after %s, and returns only if the user saved it', (_, end) => {
    end();
    expect(createSlot().read()).toBeNull();
    signIn('ada');
    expect(createSlot().read()).toBe(afterSession);
  });

  test('is not stored once the session has ended', () => {
    eraseSessionStorage();
    createSlot().write('late');
    expect(JSON.stringify([localStorage, sessionStorage])).not.toContain('late');
  });
});

test('gives what was saved without an identity to the first client only', () => {
  localStorage.setItem('quorate-charts', '["old"]');
  const readAs = (client: string): unknown => {
    signIn(client);
    return createStorageSlot('charts', 'user').read();
  };
  expect(['ada', 'bob', 'ada'].map(readAs)).toEqual([['old'], null, ['old']]);
});

test('keeps a value in memory if storage is unavailable', () => {
  vi.stubGlobal('localStorage', undefined);
  signIn('ada');
  const slot = createStorageSlot<number>('test', 'user');
  slot.write(1);
  expect(slot.read()).toBe(1);
});

test('drops the token of a tab that was away during a sign-out, but not one that is entered later', () => {
  storeToken('old');
  const awayTab = sessionStorage;
  stubStorage('sessionStorage');
  recordSignOut();
  vi.stubGlobal('sessionStorage', awayTab);
  expect(loadStoredToken()).toBeNull();
  storeToken('new');
  expect(loadStoredToken()).toBe('new');
});

const grant = (id: string | null, tenants = ['acme']): Access => {
  const client = id === null ? {} : { client: { id, name: 'name', isAnonymous: false } };
  return { kind: 'granted', tenantList: { tenants, canSelectAny: false, selected: tenants, ...client } };
};
const deny = (code: string): Access => ({ kind: 'denied', error: new ApiError(code, '') });

test.each<[string, Access, Access, boolean]>([
  ['nothing changes', grant('ada'), grant('ada'), false],
  ['the node stops responding', grant('ada'), { kind: 'unknown' }, false],
  ['a node of the previous release responds', grant('ada'), grant(null), false],
  ['another client signs in', grant('ada'), grant('bob'), true],
  ['a tenant is withdrawn', grant('ada', ['acme', 'globex']), grant('ada'), true],
  ['the token is revoked', grant('ada'), deny('unauthenticated'), true],
  ['the role is withdrawn', grant('ada'), deny('forbidden'), true],
  ['--auth is enabled', grant(null), deny('unauthenticated'), true],
  ['access stays denied', deny('forbidden'), deny('forbidden'), false],
  ['access is granted', deny('forbidden'), grant('ada'), true],
  ['the client becomes known', { kind: 'unknown' }, grant('ada'), true],
])('decides whether to reload the page when %s', (_, initial, current, expected) => {
  expect(hasAccessChanged(initial, current)).toBe(expected);
});

test.each([
  ['“qrt_abc”', '“'],
  ['Bearer qrt_abc', 'spaces'],
  ['qrt_\u200Babc', 'invisible'],
  ['qrt_é', 'é'],
])('rejects the token %j before sending it', (token, reason) => {
  expect(findTokenProblem(token)).toContain(reason);
});

test.each(['qrt_a-B_9', 'eyJh.eyJz.c2ln', 'YQ+/~=='])('accepts the token %s', (token) => {
  expect(findTokenProblem(token)).toBeNull();
});
