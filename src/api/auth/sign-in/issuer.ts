/**
 * One OpenID Connect identity provider: its discovery metadata and its signing keys (JWKS). If the provider is down,
 * the last known keys stay in use, so the tokens that it has signed remain valid until they expire.
 */
import {
  createRemoteJWKSet,
  customFetch,
  errors,
  type JWTHeaderParameters,
  jwtVerify,
  type JWTPayload,
  type JWTVerifyResult,
  type RemoteJWKSet,
} from 'jose';
import * as client from 'openid-client';
import type { IssuerConfig, SignInConfig } from '../../../config/oidc-file.ts';
import { QuorateError } from '../../../common/errors.ts';
import type { Logger } from '../../../common/logger.ts';
import type { Clock } from '../../../platform/clock.ts';
import { type Claims, getClaim, isEmailUnverified, type User, toClaimStrings } from '../users.ts';
import { createOutboundFetch, type Fetch } from '../../../platform/real/outbound-fetch.ts';
import { isObject } from '../../json/json-fields.ts';
import { describeProviderError } from './provider-errors.ts';
import { toDate } from './sealer.ts';

export interface IssuerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether this is the first issuer in the `--oidc` file, which is the default for rules in the `--auth` file. */
  readonly isFirst: boolean;
  /** Null if users do not sign in with this issuer. */
  readonly signIn: Pick<SignInConfig, 'clientId' | 'clientAuth'> | null;
  readonly clientSecret: string | null;
  /** The content of `caFile`. */
  readonly ca: string | null;
  /** Returns the current content of `tokenFile`. */
  readonly readToken: () => string | null;
}

/** Maximum time for which a key is still trusted after a reachable issuer has withdrawn it. */
const keysMaxAgeMs = 5 * 60_000;
/** Minimum interval between key refreshes, because anyone can send a token with an unknown key ID. */
const keyRefreshCooldownMs = 10_000;
/** Delay before retrying a failed discovery. */
const discoveryRetryDelayMs = 5_000;
const requestTimeoutSeconds = 10;
/** Allows for clock skew between machines. */
const clockToleranceSeconds = 30;
/** Asymmetric algorithms only, so that signing requires the issuer's private key. */
const algorithms = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');

interface Discovery {
  readonly configuration: client.Configuration;
  readonly keys: RemoteJWKSet;
}

export class Issuer {
  readonly config: IssuerConfig;
  readonly #options: IssuerOptions;
  readonly #fetch: Fetch;
  #discovery: Promise<Discovery> | null = null;
  #discoveryFailedAtMs = Number.NEGATIVE_INFINITY;
  /** When the keys were last fetched successfully. */
  #keysLoadedAtMs = Number.NEGATIVE_INFINITY;
  /** The last key refresh, whether or not it succeeded. */
  #lastRefresh = { startMs: Number.NEGATIVE_INFINITY, endMs: Number.NEGATIVE_INFINITY };
  #refreshInFlight: Promise<void> | null = null;
  #lastDiscoveryError = '';
  /** The issuer's logout URL. Null if it has none, or if discovery has not succeeded yet. */
  signOutUrl: string | null = null;

  constructor(config: IssuerConfig, options: IssuerOptions) {
    const { ca, readToken } = options;
    this.config = config;
    this.#options = options;
    const outboundFetch = createOutboundFetch(ca);
    this.#fetch = ((url: string, init: RequestInit = {}) => {
      const token = readToken();
      const headers = new Headers(init.headers);
      if (token !== null) headers.set('authorization', `Bearer ${token}`);
      return outboundFetch(url, { ...init, headers: Object.fromEntries(headers) });
    }) as Fetch;
  }

  /** Returns the discovered configuration. Rejects with `unavailable` if discovery fails. */
  async getConfiguration(): Promise<client.Configuration> {
    return (await this.#getDiscovery()).configuration;
  }

  /**
   * Returns the user of an access token. Rejects with `unauthenticated` if it is invalid, or `unavailable` if it cannot
   * be verified now.
   */
  async verify(token: string): Promise<User> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    const { keys } = await this.#getDiscovery();
    await this.#refreshStaleKeys(keys);
    const verifyJwt = async (): Promise<JWTVerifyResult> => {
      try {
        return await jwtVerify(token, keys, {
          issuer: this.config.issuer,
          audience: [...this.config.audience],
          algorithms,
          clockTolerance: clockToleranceSeconds,
          currentDate: toDate(clock.nowMs()),
          requiredClaims: ['exp', 'sub'],
        });
      } catch (error) {
        // Only a refresh that started after the token arrived can prove that its key does not exist.
        if (!(error instanceof errors.JWKSNoMatchingKey) || this.#lastRefresh.startMs >= startMs) throw error;
        await this.#refreshForUnknownKey(keys);
        return verifyJwt();
      }
    };
    try {
      const { payload, protectedHeader } = await verifyJwt();
      const nonAccessTokenKind = describeNonAccessToken(payload, protectedHeader, this.config);
      if (nonAccessTokenKind !== null)
        throw new QuorateError(
          'unauthenticated',
          `expected an access token, got ${nonAccessTokenKind} from ${this.config.issuer}`,
        );
      return this.createUser(payload);
    } catch (error) {
      if (error instanceof QuorateError) throw error;
      if (!(error instanceof errors.JOSEError)) throw this.#createUnavailableError(error);
      throw new QuorateError(
        'unauthenticated',
        `the token from ${this.config.issuer} ${describeTokenError(error, this.config)}`,
      );
    }
  }

  createUser(claims: Claims & JWTPayload, expiresAtMs = Number(claims.exp) * 1_000): User {
    const { issuer, nameClaim, groupsClaim } = this.config;
    const [claimedName] = toClaimStrings(getClaim(claims, nameClaim)) ?? [];
    // Some issuers let users enter any email address, including a colleague's.
    const isVerified = nameClaim !== 'email' || !isEmailUnverified(claims);
    return {
      name: claimedName !== undefined && claimedName !== '' && isVerified ? claimedName : String(claims.sub),
      issuer,
      isFromFirstIssuer: this.#options.isFirst,
      groupsClaim,
      groups: listGroups(getClaim(claims, groupsClaim)),
      claims,
      expiresAtMs,
    };
  }

  #getDiscovery(): Promise<Discovery> {
    const { clock, logger } = this.#options;
    if (this.#discovery !== null) return this.#discovery;
    if (clock.monotonicMs() - this.#discoveryFailedAtMs < discoveryRetryDelayMs)
      return Promise.reject(this.#createUnavailableError(this.#lastDiscoveryError));
    // Concurrent callers share one discovery request.
    this.#discovery = this.#discover().then(
      (discovery) => {
        logger.info({ issuer: this.config.issuer }, 'identity provider discovery succeeded');
        this.#lastDiscoveryError = '';
        const { configuration } = discovery;
        const hasSignOutPage = configuration.serverMetadata().end_session_endpoint !== undefined;
        // Use the issuer's own logout page, which always works. A post-logout redirect would have to be registered with
        // the issuer.
        this.signOutUrl = hasSignOutPage ? client.buildEndSessionUrl(configuration).href : null;
        return discovery;
      },
      (error: unknown) => {
        this.#discovery = null;
        this.#discoveryFailedAtMs = clock.monotonicMs();
        const reason = describeProviderError(error);
        if (reason !== this.#lastDiscoveryError)
          logger.warn(
            { issuer: this.config.issuer },
            `identity provider discovery failed (${reason}): check "issuer" in the --oidc file, and HTTPS_PROXY if the provider is only reachable through a proxy`,
          );
        this.#lastDiscoveryError = reason;
        throw this.#createUnavailableError(reason);
      },
    );
    return this.#discovery;
  }

  async #discover(): Promise<Discovery> {
    const { clientSecret, signIn } = this.#options;
    const { issuer } = this.config;
    const configuration = await client.discovery(
      new URL(issuer),
      signIn?.clientId ?? 'quorate',
      undefined,
      clientSecret === null ? client.None() : createClientAuth(clientSecret, signIn?.clientAuth ?? null),
      {
        [client.customFetch]: (signIn?.clientAuth == null ? withBasicAuthRetry(this.#fetch) : this.#fetch) as never,
        timeout: requestTimeoutSeconds,
        // The configuration allows plain HTTP only for loopback addresses (src/config/oidc-file.ts).
        execute: [
          client.enableNonRepudiationChecks,
          ...(issuer.startsWith('http:') ? [client.allowInsecureRequests] : []),
        ],
      },
    );
    const { jwks_uri: jwksUri } = configuration.serverMetadata();
    if (jwksUri === undefined) throw new Error('the discovery document has no jwks_uri');
    const keys = createRemoteJWKSet(new URL(jwksUri), {
      // Disable automatic refreshes: only `#refreshKeys` fetches the keys.
      cacheMaxAge: Number.POSITIVE_INFINITY,
      cooldownDuration: Number.POSITIVE_INFINITY,
      timeoutDuration: requestTimeoutSeconds * 1_000,
      [customFetch]: this.#fetch,
    });
    await this.#refreshKeys(keys);
    return { configuration, keys };
  }

  /**
   * Refreshes aging keys in the background. A request waits for the refresh only if the previous refresh is older than
   * `keysMaxAgeMs`.
   */
  async #refreshStaleKeys(keys: RemoteJWKSet): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs();
    const sinceRefreshMs = nowMs - this.#lastRefresh.endMs;
    if (nowMs - this.#keysLoadedAtMs <= keysMaxAgeMs / 2 || sinceRefreshMs < keyRefreshCooldownMs) return;
    // Keep the current keys if the issuer is unreachable.
    const refresh = this.#refreshKeys(keys).catch(() => undefined);
    if (sinceRefreshMs > keysMaxAgeMs) await refresh;
  }

  /**
   * Fetches the keys in case the issuer has added one. Rejects with `unavailable`, so that the client retries with the
   * same token.
   */
  async #refreshForUnknownKey(keys: RemoteJWKSet): Promise<void> {
    const waitMs = this.#lastRefresh.endMs + keyRefreshCooldownMs - this.#options.clock.monotonicMs();
    if (waitMs > 0 && this.#refreshInFlight === null)
      throw new QuorateError(
        'unavailable',
        `the token from ${this.config.issuer} is signed with an unknown key: retry shortly, when the issuer's keys can be fetched again`,
        { retryAfterSeconds: Math.ceil(waitMs / 1_000) },
      );
    await this.#refreshKeys(keys).catch((error: unknown) => {
      throw this.#createUnavailableError(error);
    });
  }

  #refreshKeys(keys: RemoteJWKSet): Promise<void> {
    this.#refreshInFlight ??= this.#reloadKeys(keys).finally(() => (this.#refreshInFlight = null));
    return this.#refreshInFlight;
  }

  async #reloadKeys(keys: RemoteJWKSet): Promise<void> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    try {
      await keys.reload().catch((error: unknown) => {
        if (error instanceof errors.JWKSTimeout) throw error;
        // Retry once, because the issuer may have closed an idle connection.
        return keys.reload();
      });
      this.#keysLoadedAtMs = clock.monotonicMs();
    } finally {
      this.#lastRefresh = { startMs, endMs: clock.monotonicMs() };
    }
  }

  #createUnavailableError(error: unknown): QuorateError {
    const reason = typeof error === 'string' ? error : describeProviderError(error);
    return new QuorateError(
      'unavailable',
      `the identity provider ${this.config.issuer} is unavailable or misconfigured (${reason}): retry later`,
      { retryAfterSeconds: discoveryRetryDelayMs / 1_000 },
    );
  }
}

/**
 * Returns a description of the token if it is not an access token, and null otherwise. An ID token identifies a user to
 * another application, but does not authorize that application to act for the user.
 */
function describeNonAccessToken(
  claims: JWTPayload,
  { typ = '' }: JWTHeaderParameters,
  { idTokens }: IssuerConfig,
): string | null {
  if (/^(?:application\/)?logout\+jwt$/i.test(typ) || claims['events'] !== undefined) return 'a logout token';
  // RFC 9068 marks an access token with the type `at+jwt`.
  if (idTokens || /^(?:application\/)?at\+jwt$/i.test(typ)) return null;
  // Keycloak records the token type in a claim.
  const isIdToken =
    claims['typ'] === 'ID' || ['nonce', 'at_hash', 'c_hash'].some((name) => Object.hasOwn(claims, name));
  return isIdToken ? 'an ID token' : null;
}

/** Returns a clause for an error message. The library's messages contain claim names, but never their values. */
function describeTokenError(error: errors.JOSEError, { audience }: IssuerConfig): string {
  if (error instanceof errors.JWTExpired) return 'has expired: request a new one';
  if (error instanceof errors.JWTClaimValidationFailed && error.claim === 'aud')
    return audience.length === 0
      ? 'cannot be accepted because the --oidc file has no "audience" for this issuer: set it to the audience of the token'
      : `has the wrong audience: request a token for ${audience.join(' or ')}, or add its audience to the --oidc file`;
  return `is invalid (${error.message}): request a new one`;
}

/** Sends the secret in the request body, unless the setting or the provider's metadata requires HTTP Basic. */
function createClientAuth(secret: string, configuredMethod: SignInConfig['clientAuth']): client.ClientAuth {
  return (metadata, ...request) => {
    const acceptsPost = metadata.token_endpoint_auth_methods_supported?.includes('client_secret_post') ?? true;
    const usesBasic = configuredMethod === null ? !acceptsPost : configuredMethod === 'client_secret_basic';
    (usesBasic ? client.ClientSecretBasic : client.ClientSecretPost)(secret)(metadata, ...request);
  };
}

/**
 * Wraps `baseFetch` so that it retries a request with HTTP Basic if the provider rejects the secret in the request
 * body. Metadata lists the methods of the provider, but a client may be registered for only one of them. Failed client
 * authentication does not consume an authorization code.
 */
function withBasicAuthRetry(baseFetch: Fetch): Fetch {
  return async (url, init = {}) => {
    const response = await baseFetch(url, init);
    const form = new URLSearchParams(init.body instanceof URLSearchParams ? init.body : '');
    const secret = form.get('client_secret');
    if (
      secret === null ||
      (response.status !== 401 &&
        !(response.status === 400 && (await response.clone().text()).includes('invalid_client')))
    )
      return response;
    await response.body?.cancel();
    form.delete('client_secret');
    const credentials = [form.get('client_id') ?? '', secret].map(encodeURIComponent).join(':');
    const headers = new Headers(init.headers);
    headers.set('authorization', `Basic ${btoa(credentials)}`);
    return baseFetch(url, { ...init, headers, body: form });
  };
}

/** Returns the group names in a claim. It is usually a list, but Zitadel sends roles as the keys of an object. */
function listGroups(claim: unknown): string[] | null {
  return isObject(claim)
    ? Object.entries(claim).flatMap(([name, value]) =>
        value === true || (typeof value === 'object' && value !== null) ? [name] : [],
      )
    : toClaimStrings(claim);
}
