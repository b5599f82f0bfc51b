/**
 * The runtime state of the `--oidc` file: the trusted issuers, and user sessions. A session exists only in an encrypted
 * cookie, so any node can verify it without shared storage or a request to the issuer.
 */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { decodeJwt } from 'jose';
import { type OidcFile, parseOidcFile, type SignInConfig } from '../../../config/oidc-file.ts';
import { ConfigError, type Warn } from '../../../config/settings.ts';
import { QuorateError } from '../../../common/errors.ts';
import type { Logger } from '../../../common/logger.ts';
import type { Clock } from '../../../platform/clock.ts';
import { decodeTextFile, TextEncodingError } from '../../../platform/text-file.ts';
import type { UserResolver, User } from '../users.ts';
import { readCookie, getCookieNames } from './cookies.ts';
import { Issuer } from './issuer.ts';
import { Sealer } from './sealer.ts';

export interface SignInOptions {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The current configuration for interactive sign-in. */
export interface SignInContext extends SignInConfig {
  readonly issuer: Issuer;
  readonly sealer: Sealer;
}

const minKeyLength = 32;
const maxQuotedIssuerLength = 200;

/** File contents by path. */
type Secrets = Map<string, string>;

export class SignInService implements UserResolver {
  readonly #options: SignInOptions;
  #issuers: ReadonlyMap<string, Issuer> = new Map();
  /**
   * The same issuers, keyed by their serialized settings. An unchanged issuer is reused on reload, because a new
   * instance would have to fetch the keys again, and the provider may be down.
   */
  #issuersBySettings: ReadonlyMap<string, Issuer> = new Map();
  /** The secret files that `load` has read. */
  #secrets: Secrets = new Map();
  /** Null if interactive sign-in is not configured, so that only access tokens are accepted. */
  context: SignInContext | null = null;

  constructor(options: SignInOptions) {
    this.#options = options;
  }

  /** Applies a new version of the file. Throws `ConfigError` and changes nothing if it is invalid. */
  load(content: string, warn?: Warn): void {
    const file = parseOidcFile(content, warn);
    const { signIn } = file;
    const secrets: Secrets = new Map();
    const issuersBySettings = new Map(file.issuers.map((_, index) => this.#getOrCreateIssuer(file, index, secrets)));
    const issuers = [...issuersBySettings.values()];
    const [firstIssuer] = issuers;
    const key = signIn === null ? '' : readSecret(signIn.keyFile, 'keyFile', secrets);
    if (signIn !== null && key.length < minKeyLength)
      throw new ConfigError(
        `keyFile must contain at least ${minKeyLength} characters: generate a key with \`openssl rand -hex 32\`, and use the same key on all nodes`,
      );
    this.context =
      signIn === null || firstIssuer === undefined ? null : { ...signIn, issuer: firstIssuer, sealer: new Sealer(key) };
    this.#issuers = new Map(issuers.map((issuer) => [issuer.config.issuer, issuer]));
    this.#issuersBySettings = issuersBySettings;
    this.#secrets = secrets;
    // Start discovery now, so that configuration errors are logged early and the keys are cached before any outage of
    // the issuer.
    for (const issuer of issuers) issuer.getConfiguration().catch(() => undefined);
  }

  /** Returns true if a secret file has changed or is unreadable. In the latter case, `load` reports the error. */
  async hasChanged(): Promise<boolean> {
    const changeChecks = [...this.#secrets].map(async ([path, previousContent]) => {
      const currentContent = await readFile(path)
        .then(decodeTextFile)
        .catch(() => null);
      return currentContent?.trim() !== previousContent;
    });
    return (await Promise.all(changeChecks)).includes(true);
  }

  hasIssuer(issuer: string): boolean {
    return this.#issuers.has(issuer);
  }

  /** The issuers whose access tokens are accepted. */
  get accessTokenIssuers(): readonly string[] {
    return [...this.#issuers].filter(([, { config }]) => config.audience.length > 0).map(([name]) => name);
  }

  readSession(headers: IncomingHttpHeaders): string | null {
    if (this.context === null || headers.cookie === undefined) return null;
    return isSameOriginRequest(headers, this.context.url)
      ? readCookie(headers, getCookieNames(this.context.url).session)
      : null;
  }

  resolveUser(token: string): Promise<User> | null {
    // A session is a JWE, which has five segments. An access token is a signed JWT, which has three.
    const segmentCount = token.split('.').length;
    if (segmentCount === 5 && this.context !== null) return this.#openSession(token, this.context);
    return segmentCount === 3 && token.startsWith('eyJ') ? this.#verify(token) : null;
  }

  /** Returns the encrypted session for a cookie or for the command line. */
  createSession(
    { sealer }: SignInContext,
    { name, issuer, groupsClaim, groups, claims, expiresAtMs }: User,
  ): Promise<string> {
    return sealer.seal('session', expiresAtMs, { iss: issuer, name, groupsClaim, groups, claims });
  }

  async #openSession(session: string, { sealer, issuer }: SignInContext): Promise<User> {
    const content = await sealer.open('session', session, this.#options.clock.nowMs()).catch(() => null);
    // The configured issuer may have changed since the session was created.
    if (content === null || content.iss !== issuer.config.issuer)
      // The web UI matches the prefix "the session has ended".
      throw new QuorateError('unauthenticated', 'the session has ended: sign in again');
    const { name, groupsClaim, groups, claims } = content as unknown as User;
    const expiresAtMs = content.exp * 1_000;
    return { name, groupsClaim, groups, claims, expiresAtMs, issuer: issuer.config.issuer, isFromFirstIssuer: true };
  }

  async #verify(token: string): Promise<User> {
    let issuerName: string;
    try {
      // The claim is not verified yet, so it may be an object for which `String` throws.
      issuerName = String(decodeJwt(token).iss);
    } catch {
      throw new QuorateError('unauthenticated', 'malformed token: request a new one');
    }
    const issuer = this.#issuers.get(issuerName);
    if (issuer !== undefined) return issuer.verify(token);
    throw new QuorateError(
      'unauthenticated',
      `the token is from unknown issuer ${JSON.stringify(issuerName.slice(0, maxQuotedIssuerLength))}: add exactly this value to "issuers" in the --oidc file`,
    );
  }

  /** Returns the serialized settings and the issuer. */
  #getOrCreateIssuer({ issuers, signIn }: OidcFile, index: number, secrets: Secrets): readonly [string, Issuer] {
    const config = issuers[index] as OidcFile['issuers'][number];
    const { caFile, tokenFile } = config;
    const isFirst = index === 0;
    const secretPath = isFirst ? (signIn?.clientSecretFile ?? null) : null;
    // Read the token on every use, because Kubernetes rotates service account tokens every hour.
    const readToken = (): string | null => (tokenFile === null ? null : readSecret(tokenFile, 'tokenFile'));
    // Fail the load if the file is unreadable.
    readToken();
    const clientSecret = secretPath === null ? null : readSecret(secretPath, 'clientSecretFile', secrets);
    const ca = caFile === null ? null : readSecret(caFile, 'caFile', secrets);
    const clientSettings = isFirst ? [signIn?.clientId, signIn?.clientAuth] : null;
    const settings = JSON.stringify([config, isFirst, clientSettings, clientSecret, ca]);
    const issuerOptions = { isFirst, signIn: isFirst ? signIn : null, readToken, clientSecret, ca };
    return [
      settings,
      this.#issuersBySettings.get(settings) ?? new Issuer(config, { ...this.#options, ...issuerOptions }),
    ];
  }
}

/** Reads a secret file, and records its content in `secrets`. Throws `ConfigError`. */
function readSecret(path: string, settingName: string, secrets?: Secrets): string {
  try {
    const secret = decodeTextFile(readFileSync(path), path).trim();
    secrets?.set(path, secret);
    return secret;
  } catch (error) {
    if (error instanceof TextEncodingError) throw new ConfigError(`${settingName} ${error.message}`);
    throw new ConfigError(`${settingName} cannot be read (${String((error as NodeJS.ErrnoException).code)})`);
  }
}

/**
 * Guards against CSRF by checking that the request did not come from another origin. Browsers attach cookies
 * automatically, and some also do so for pages on sibling subdomains.
 */
function isSameOriginRequest({ origin, 'sec-fetch-site': site }: IncomingHttpHeaders, url: string): boolean {
  const isFetchSiteAllowed = site === undefined || site === 'same-origin' || site === 'none';
  return isFetchSiteAllowed && (origin === undefined || origin === new URL(url).origin);
}
