/** Writes the `--auth` and `--oidc` files for tests that use a local identity provider. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { audience } from './identity-provider.ts';
import { createTokenEntry, writeAuthFile } from './secrets.ts';

/** The permissions of the users in test/support/identity-provider.ts. */
const userRules = [
  { group: 'sre', roles: ['read', 'admin'] },
  { group: 'shop', roles: ['read'], services: ['cart'] },
  { person: 'collector', roles: ['write'] },
];

export interface OidcFiles {
  readonly directory: string;
  readonly auth: string;
  readonly oidc: string;
}

/** `url` is the public URL of Quorate. */
export function writeOidcFiles(url: string, issuer: string, overrides: object = {}): OidcFiles {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-sign-in-'));
  const keyFile = join(directory, 'session.key');
  writeFileSync(keyFile, '5e55'.repeat(16));
  const oidc = join(directory, 'oidc.json');
  const signIn = { url, clientId: 'quorate', scopes: 'openid email groups', keyFile };
  writeFileSync(oidc, JSON.stringify({ ...signIn, issuers: [{ issuer, audience }], ...overrides }));
  const tokens = [createTokenEntry('shop', ['write']), createTokenEntry('ops', ['read'])];
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens, people: userRules });
  return { directory, auth, oidc };
}
