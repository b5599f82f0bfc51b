/**
 * Parses the `--oidc` file, which lists the trusted identity providers and configures user sign-in. It contains no
 * secrets, only the paths of files that do.
 */
import { isAbsolute } from 'node:path';
import { parseDurationMs } from './flag-values.ts';
import { expectList, expectObject, parseJsonFile, type WarnAtPath } from './json-file.ts';
import { findIdentityProblem } from './name-problems.ts';
import { ConfigError, type Warn } from './settings.ts';

export interface IssuerConfig {
  /** The issuer URL, as it appears in the `iss` claim. */
  readonly issuer: string;
  /** Accepted audiences of bearer tokens. If empty, API clients cannot use this issuer's tokens. */
  readonly audience: readonly string[];
  /** Whether API clients may also present ID tokens. Some issuers give their access tokens the same form. */
  readonly idTokens: boolean;
  /** The claim that holds the name of the user or program. */
  readonly nameClaim: string;
  readonly groupsClaim: string;
  /** A PEM file with the CAs that sign the issuer's certificate, or null for the system CAs. */
  readonly caFile: string | null;
  /** A file with a token for fetching the issuer's keys, which the Kubernetes API requires. Null if none is needed. */
  readonly tokenFile: string | null;
}

/** Configures user sign-in, which uses the first issuer. */
export interface SignInConfig {
  /** The external URL of Quorate, without a trailing slash. */
  readonly url: string;
  readonly clientId: string;
  readonly clientSecretFile: string | null;
  /** How the client secret is sent, or null to follow the provider's metadata. */
  readonly clientAuth: (typeof clientAuthMethods)[number] | null;
  readonly scopes: string;
  readonly keyFile: string;
  /** The session lifetime, or null to use that of the ID token. */
  readonly sessionMs: number | null;
}

export interface OidcFile {
  readonly issuers: readonly IssuerConfig[];
  /** Null if sign-in is disabled, and only API clients use the issuers' tokens. */
  readonly signIn: SignInConfig | null;
}

const clientAuthMethods = ['client_secret_basic', 'client_secret_post'] as const;
const issuerKeys = ['issuer', 'audience', 'nameClaim', 'groupsClaim', 'caFile', 'tokenFile', 'idTokens'];
const signInKeys = ['url', 'clientId', 'clientSecretFile', 'clientAuth', 'scopes', 'keyFile', 'session'];

/** Throws ConfigError. The message does not name the file. */
export const parseOidcFile = (text: string, warn?: Warn): OidcFile =>
  parseJsonFile(text, decodeOidcFile, { warn, uniqueKeys: /(?:issuers?|audience)$/ });

function decodeOidcFile(value: unknown, warn: WarnAtPath): OidcFile {
  const file = expectObject(value, 'the file', [...signInKeys, 'issuers']);
  const signIn = signInKeys.some((key) => file[key] !== undefined) ? parseSignIn(file) : null;
  const entries = expectList(file['issuers'] ?? null, 'issuers');
  if (entries.length === 0) throw new ConfigError('issuers is empty: add at least one identity provider');
  const issuers = entries.map((item, index) => {
    const path = `issuers[${index}]`;
    return parseIssuer(expectObject(item, path, issuerKeys), path, index === 0 && signIn !== null);
  });
  if (new Set(issuers.map(({ issuer }) => issuer)).size < issuers.length)
    throw new ConfigError('issuers lists the same issuer twice: remove the duplicate');
  for (const [index, { issuer, audience, nameClaim, groupsClaim }] of issuers.entries())
    for (const [key, names] of Object.entries({ issuer, audience, nameClaim, groupsClaim }))
      if ([names].flat().some((name) => findIdentityProblem(name) !== null || /[\s|]/.test(name)))
        warn(
          `issuers[${index}].${key}`,
          'has separators, wildcards or unusual characters, which are matched literally',
        );
  if (/[,;]/.test(signIn?.scopes ?? '')) warn('scopes', 'must be separated by spaces, as in "openid profile email"');
  return { issuers, signIn };
}

function parseSignIn(file: Readonly<Record<string, unknown>>): SignInConfig {
  const readString = createStringReader(file, '');
  const requireString = (key: string, example: string): string => {
    const value = readString(key);
    if (value === null) throw new ConfigError(`${key} is required for sign-in, for example ${example}`);
    return value;
  };
  const session = readString('session');
  const sessionMs = session === null ? null : parseDurationMs(session);
  if (sessionMs !== null && typeof sessionMs !== 'number')
    throw new ConfigError('session must be a duration, such as "8h"');
  const clientAuth = clientAuthMethods.find((method) => method === readString('clientAuth')) ?? null;
  if (clientAuth !== readString('clientAuth'))
    throw new ConfigError(`clientAuth must be ${clientAuthMethods.join(' or ')}`);
  return {
    clientAuth,
    url: expectHttpsUrl(requireString('url', '"https://traces.example.com"'), 'url').replace(/\/+$/, ''),
    clientId: requireString('clientId', '"quorate"'),
    clientSecretFile: expectAbsolutePath(readString('clientSecretFile'), 'clientSecretFile'),
    scopes: readString('scopes') ?? 'openid profile email',
    keyFile: expectAbsolutePath(requireString('keyFile', '"/etc/quorate/session.key"'), 'keyFile'),
    sessionMs,
  };
}

function parseIssuer(entry: Readonly<Record<string, unknown>>, path: string, isForSignIn: boolean): IssuerConfig {
  const readString = createStringReader(entry, `${path}.`);
  const issuer = readString('issuer');
  if (issuer === null) throw new ConfigError(`${path} must specify an issuer URL, such as "https://login.example.com"`);
  const audience = entry['audience'] === undefined ? [] : expectList(entry['audience'], `${path}.audience`);
  // Without an audience, tokens issued for any other application would be accepted.
  const isAudienceMissing = audience.length === 0 && !isForSignIn;
  if (isAudienceMissing || !audience.every((name) => typeof name === 'string' && name !== ''))
    throw new ConfigError(`${path}.audience must specify the expected token audience, such as "quorate"`);
  if (audience.includes('account'))
    throw new ConfigError(
      `${path}.audience must not be "account", which Keycloak adds to the tokens of every client: add an Audience mapper in Keycloak and use its audience instead`,
    );
  const { idTokens = false } = entry;
  if (typeof idTokens !== 'boolean') throw new ConfigError(`${path}.idTokens must be true or false`);
  return {
    issuer: expectHttpsUrl(issuer, `${path}.issuer`),
    audience: audience as string[],
    idTokens,
    nameClaim: readString('nameClaim') ?? 'email',
    groupsClaim: readString('groupsClaim') ?? 'groups',
    caFile: expectAbsolutePath(readString('caFile'), `${path}.caFile`),
    tokenFile: expectAbsolutePath(readString('tokenFile'), `${path}.tokenFile`),
  };
}

/** Creates a function that returns a string field of `entry`, or null if the field is absent. */
const createStringReader =
  (entry: Readonly<Record<string, unknown>>, prefix: string) =>
  (key: string): string | null => {
    const value = entry[key];
    if (value === undefined) return null;
    if (typeof value === 'string' && value !== '') return value;
    throw new ConfigError(`${prefix}${key} must be a non-empty string`);
  };

function expectAbsolutePath<Path extends string | null>(filePath: Path, location: string): Path {
  if (filePath !== null && !isAbsolute(filePath))
    throw new ConfigError(
      `${location} must be an absolute path, such as "/etc/quorate/${location.replace(/.*\./, '')}"`,
    );
  return filePath;
}

/** Allows plain HTTP only on loopback, for tests: an attacker who can modify that traffic could sign in as any user. */
function expectHttpsUrl(text: string, path: string): string {
  const url = URL.parse(text);
  const isLocal = url?.protocol === 'http:' && /^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(url.hostname);
  if (
    url === null ||
    url.search !== '' ||
    url.hash !== '' ||
    url.username !== '' ||
    (url.protocol !== 'https:' && !isLocal)
  )
    throw new ConfigError(`${path} must be an https:// URL, such as "https://login.example.com"`);
  return text;
}
