/**
 * The file of `--oidc`: which identity providers Quorate trusts, and how people sign in. It holds no secret, only the paths of
 * files with secrets.
 */
import { isAbsolute } from 'node:path';
import { parseAge } from './flag-values.ts';
import { listOf, objectOf, readParts } from './json-file.ts';
import { ConfigError } from './settings.ts';

export interface IssuerConfig {
  /** Its address, as its tokens name it. */
  readonly issuer: string;
  /** One of these must be the audience of the token of a program. None: programs cannot use its tokens. */
  readonly audience: readonly string[];
  /** Whether ID tokens count for programs, too. Some issuers make their access tokens in the same form. */
  readonly idTokens: boolean;
  /** The claim with the name of a person or program. */
  readonly nameClaim: string;
  readonly groupsClaim: string;
  /** Authorities that its certificate needs, as a PEM file; null: those that everybody trusts. */
  readonly caFile: string | null;
  /** A token without which it does not show its keys, as for the API of Kubernetes; null: none. */
  readonly tokenFile: string | null;
}

/** How people sign in, at the first issuer. */
export interface SignInConfig {
  /** Where people reach Quorate, without a slash at its end. */
  readonly url: string;
  readonly clientId: string;
  readonly clientSecretFile: string | null;
  /** How the client secret is sent; null: as the provider's metadata requires. */
  readonly clientAuth: (typeof clientAuthMethods)[number] | null;
  readonly scopes: string;
  readonly keyFile: string;
  /** How long a session lasts; null: as long as the ID token. */
  readonly sessionMs: number | null;
}

export interface OidcFile {
  readonly issuers: readonly IssuerConfig[];
  /** null: only programs use the tokens of the issuers. */
  readonly signIn: SignInConfig | null;
}

const clientAuthMethods = ['client_secret_basic', 'client_secret_post'] as const;
const issuerKeys = ['issuer', 'audience', 'nameClaim', 'groupsClaim', 'caFile', 'tokenFile', 'idTokens'];
const signInKeys = ['url', 'clientId', 'clientSecretFile', 'clientAuth', 'scopes', 'keyFile', 'session'];

/** Throws ConfigError, with one sentence that does not name the file. */
export const parseOidcFile = (text: string): OidcFile => readParts(text, oidcFileIn);

function oidcFileIn(value: unknown): OidcFile {
  const file = objectOf(value, 'the file', [...signInKeys, 'issuers']);
  const signIn = signInKeys.some((key) => file[key] !== undefined) ? signInOf(file) : null;
  const entries = listOf(file['issuers'] ?? null, 'issuers');
  if (entries.length === 0) throw new ConfigError('issuers is empty: give the address of an identity provider');
  const issuers = entries.map((one, index) => {
    const at = `issuers[${index}]`;
    return issuerIn(objectOf(one, at, issuerKeys), at, index === 0 && signIn !== null);
  });
  if (new Set(issuers.map(({ issuer }) => issuer)).size < issuers.length)
    throw new ConfigError('issuers names one issuer twice: remove one of them');
  return { issuers, signIn };
}

function signInOf(file: Readonly<Record<string, unknown>>): SignInConfig {
  const text = textsOf(file, '');
  const needed = (key: string, example: string): string => {
    const given = text(key);
    if (given === null)
      throw new ConfigError(`${key} is missing, without which nobody can sign in: give it, such as ${example}`);
    return given;
  };
  const session = text('session');
  const sessionMs = session === null ? null : parseAge(session);
  if (sessionMs !== null && typeof sessionMs !== 'number')
    throw new ConfigError('session must be an age, such as "8h"');
  const clientAuth = clientAuthMethods.find((method) => method === text('clientAuth')) ?? null;
  if (clientAuth !== text('clientAuth')) throw new ConfigError(`clientAuth must be ${clientAuthMethods.join(' or ')}`);
  return {
    clientAuth,
    url: addressIn(needed('url', '"https://traces.example.com"'), 'url').replace(/\/+$/, ''),
    clientId: needed('clientId', '"quorate"'),
    clientSecretFile: pathOf(text('clientSecretFile'), 'clientSecretFile'),
    scopes: text('scopes') ?? 'openid profile email',
    keyFile: pathOf(needed('keyFile', '"/etc/quorate/session.key"'), 'keyFile'),
    sessionMs,
  };
}

function issuerIn(entry: Readonly<Record<string, unknown>>, at: string, isForPeople: boolean): IssuerConfig {
  const text = textsOf(entry, `${at}.`);
  const issuer = text('issuer');
  if (issuer === null) throw new ConfigError(`${at} needs an issuer, such as "https://login.example.com"`);
  const audience = entry['audience'] === undefined ? [] : listOf(entry['audience'], `${at}.audience`);
  // Without this check, the tokens for every other program of the company would count.
  const isMissing = audience.length === 0 && !isForPeople;
  if (isMissing || !audience.every((one) => typeof one === 'string' && one !== ''))
    throw new ConfigError(`${at}.audience must say for whom tokens are made, such as "quorate"`);
  if (audience.includes('account'))
    throw new ConfigError(
      `${at}.audience cannot be "account", which Keycloak writes into the tokens of all its programs: add a mapper *Audience* there, and name its audience here`,
    );
  const { idTokens = false } = entry;
  if (typeof idTokens !== 'boolean') throw new ConfigError(`${at}.idTokens must be true or false`);
  return {
    issuer: addressIn(issuer, `${at}.issuer`),
    audience: audience as string[],
    idTokens,
    nameClaim: text('nameClaim') ?? 'email',
    groupsClaim: text('groupsClaim') ?? 'groups',
    caFile: pathOf(text('caFile'), `${at}.caFile`),
    tokenFile: pathOf(text('tokenFile'), `${at}.tokenFile`),
  };
}

/** Reads the texts of `entry` by their keys; null if there is none. */
const textsOf =
  (entry: Readonly<Record<string, unknown>>, at: string) =>
  (key: string): string | null => {
    const value = entry[key];
    if (value === undefined) return null;
    if (typeof value === 'string' && value !== '') return value;
    throw new ConfigError(`${at}${key} must be a text`);
  };

function pathOf<Path extends string | null>(path: Path, at: string): Path {
  if (path !== null && !isAbsolute(path))
    throw new ConfigError(`${at} must be a whole path, such as "/etc/quorate/${at.replace(/.*\./, '')}"`);
  return path;
}

/** Who can change what goes over plain HTTP could sign everybody in. So it is only for tests on one machine. */
function addressIn(text: string, at: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  const isLocal = url?.protocol === 'http:' && /^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(url.hostname);
  if (
    url === null ||
    url.search !== '' ||
    url.hash !== '' ||
    url.username !== '' ||
    (url.protocol !== 'https:' && !isLocal)
  )
    throw new ConfigError(`${at} must be an address with https://, such as "https://login.example.com"`);
  return text;
}
