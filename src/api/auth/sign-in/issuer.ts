/**
 * One identity provider: its settings, which it publishes, and its keys. While it does not answer, the last keys count. So what it has
 * signed holds until its end.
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
import { type Claims, claimAt, isEmailUnverified, type Person, textsIn } from '../people.ts';
import { createOutboundFetch } from '../../../platform/real/outbound-fetch.ts';
import { describeProviderError } from './provider-errors.ts';
import { dateOf } from './sealed.ts';

export interface IssuerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isFirst: boolean;
  /** null: nobody signs in there. */
  readonly signIn: Pick<SignInConfig, 'clientId' | 'clientAuth'> | null;
  readonly clientSecret: string | null;
  /** The content of `caFile` and `tokenFile`. */
  readonly ca: string | null;
  readonly readToken: () => string | null;
}

/** Keys that the issuer has withdrawn count no longer than this. */
const keysMs = 5 * 60_000;
/** Between looks for a key that this node does not know. Anybody can send a token that names one. */
const newKeyMs = 10_000;
/** Between attempts to reach an issuer that does not answer. */
const pauseMs = 5_000;
const patienceS = 10;
/** Clocks of machines differ. */
const toleranceS = 30;
/** Only signatures that need the private key of the issuer. */
const algorithms = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');

interface Found {
  readonly configuration: client.Configuration;
  readonly keys: RemoteJWKSet;
}

export class Issuer {
  readonly config: IssuerConfig;
  readonly #options: IssuerOptions;
  readonly #fetch: typeof fetch;
  #found: Promise<Found> | null = null;
  #failedAtMs = Number.NEGATIVE_INFINITY;
  /** When it last showed its keys. */
  #keysAtMs = Number.NEGATIVE_INFINITY;
  /** The last look at them, also if it failed. */
  #look = { beganMs: Number.NEGATIVE_INFINITY, endedMs: Number.NEGATIVE_INFINITY };
  /** The look that is under way. */
  #looking: Promise<void> | null = null;
  #fault = '';
  /** The page where people end their login there; null: it has none, or has not answered yet. */
  signOutAt: string | null = null;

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
    }) as typeof fetch;
  }

  /** Its settings, as it publishes them. Rejects with `unavailable` if it does not answer. */
  async configuration(): Promise<client.Configuration> {
    return (await this.#find()).configuration;
  }

  /** Who the token is for. Rejects with `unauthenticated` if it does not hold, and with `unavailable` if nobody can say. */
  async verify(token: string): Promise<Person> {
    const { clock } = this.#options;
    const beganMs = clock.monotonicMs();
    const { keys } = await this.#find();
    await this.#followKeys(keys);
    const check = async (): Promise<JWTVerifyResult> => {
      try {
        return await jwtVerify(token, keys, {
          issuer: this.config.issuer,
          audience: [...this.config.audience],
          algorithms,
          clockTolerance: toleranceS,
          currentDate: dateOf(clock.nowMs()),
          requiredClaims: ['exp', 'sub'],
        });
      } catch (error) {
        // Only a look that began after the token came can tell that its key does not exist.
        if (!(error instanceof errors.JWKSNoMatchingKey) || this.#look.beganMs >= beganMs) throw error;
        await this.#findNewKey(keys);
        return check();
      }
    };
    try {
      const { payload, protectedHeader } = await check();
      const kind = otherKind(payload, protectedHeader, this.config);
      if (kind !== null)
        throw new QuorateError('unauthenticated', `this is ${kind} of ${this.config.issuer}: send an access token`);
      return this.personFrom(payload);
    } catch (error) {
      if (error instanceof QuorateError) throw error;
      if (!(error instanceof errors.JOSEError)) throw this.#away(error);
      throw new QuorateError('unauthenticated', `the token of ${this.config.issuer} ${faultIn(error, this.config)}`);
    }
  }

  personFrom(claims: Claims & JWTPayload, deadlineMs = Number(claims.exp) * 1_000): Person {
    const { issuer, nameClaim, groupsClaim } = this.config;
    const [named] = textsIn(claimAt(claims, nameClaim)) ?? [];
    // Some issuers let people write any address there, also that of a colleague.
    const isProven = nameClaim !== 'email' || !isEmailUnverified(claims);
    return {
      name: named !== undefined && named !== '' && isProven ? named : String(claims.sub),
      issuer,
      isOfFirstIssuer: this.#options.isFirst,
      groupsClaim,
      groups: listGroups(claimAt(claims, groupsClaim)),
      claims,
      expiresAtMs: deadlineMs,
    };
  }

  #find(): Promise<Found> {
    const { clock, logger } = this.#options;
    if (this.#found !== null) return this.#found;
    if (clock.monotonicMs() - this.#failedAtMs < pauseMs) return Promise.reject(this.#away(this.#fault));
    // All who ask meanwhile get the same answer.
    this.#found = this.#discover().then(
      (found) => {
        if (this.#fault !== '') logger.info({ issuer: this.config.issuer }, 'the identity provider answers again');
        this.#fault = '';
        const { configuration } = found;
        const hasPage = configuration.serverMetadata().end_session_endpoint !== undefined;
        // Only addresses that are registered there could follow. Its own page always does.
        this.signOutAt = hasPage ? client.buildEndSessionUrl(configuration).href : null;
        return found;
      },
      (error: unknown) => {
        this.#found = null;
        this.#failedAtMs = clock.monotonicMs();
        const fault = describeProviderError(error);
        if (fault !== this.#fault)
          logger.warn(
            { issuer: this.config.issuer },
            `identity provider discovery failed (${fault}), so nobody can sign in there: check "issuer" in the --oidc file, and HTTPS_PROXY if the provider is only reachable through a proxy`,
          );
        this.#fault = fault;
        throw this.#away(fault);
      },
    );
    return this.#found;
  }

  async #discover(): Promise<Found> {
    const { clientSecret, signIn } = this.#options;
    const { issuer } = this.config;
    const configuration = await client.discovery(
      new URL(issuer),
      signIn?.clientId ?? 'quorate',
      undefined,
      clientSecret === null ? client.None() : createClientAuth(clientSecret, signIn?.clientAuth ?? null),
      {
        [client.customFetch]: (signIn?.clientAuth == null ? retryWithBasicAuth(this.#fetch) : this.#fetch) as never,
        timeout: patienceS,
        // Only addresses of this machine may be without TLS (src/config/oidc-file.ts).
        execute: [
          client.enableNonRepudiationChecks,
          ...(issuer.startsWith('http:') ? [client.allowInsecureRequests] : []),
        ],
      },
    );
    const { jwks_uri: address } = configuration.serverMetadata();
    if (address === undefined) throw new Error('it names no keys');
    const keys = createRemoteJWKSet(new URL(address), {
      // `#lookAtKeys` alone decides when to ask for them.
      cacheMaxAge: Number.POSITIVE_INFINITY,
      cooldownDuration: Number.POSITIVE_INFINITY,
      timeoutDuration: patienceS * 1_000,
      [customFetch]: this.#fetch,
    });
    await this.#lookAtKeys(keys);
    return { configuration, keys };
  }

  /** Keeps the keys young, so that requests wait for them only after a long silence. */
  async #followKeys(keys: RemoteJWKSet): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs();
    const pausedMs = nowMs - this.#look.endedMs;
    if (nowMs - this.#keysAtMs <= keysMs / 2 || pausedMs < newKeyMs) return;
    // An issuer that does not answer has not withdrawn them.
    const looked = this.#lookAtKeys(keys).catch(() => undefined);
    if (pausedMs > keysMs) await looked;
  }

  /** The issuer may have a new key since the last look. Rejects with `unavailable`, after which clients send their token again. */
  async #findNewKey(keys: RemoteJWKSet): Promise<void> {
    const waitMs = this.#look.endedMs + newKeyMs - this.#options.clock.monotonicMs();
    if (waitMs > 0 && this.#looking === null)
      throw new QuorateError(
        'unavailable',
        `the token of ${this.config.issuer} has a key that this node does not know yet: send it again later`,
        { retryAfterSeconds: Math.ceil(waitMs / 1_000) },
      );
    await this.#lookAtKeys(keys).catch((error: unknown) => {
      throw this.#away(error);
    });
  }

  #lookAtKeys(keys: RemoteJWKSet): Promise<void> {
    this.#looking ??= this.#reload(keys).finally(() => (this.#looking = null));
    return this.#looking;
  }

  async #reload(keys: RemoteJWKSet): Promise<void> {
    const { clock } = this.#options;
    const beganMs = clock.monotonicMs();
    try {
      await keys.reload().catch((error: unknown) => {
        if (error instanceof errors.JWKSTimeout) throw error;
        // The issuer may have closed a connection that was idle.
        return keys.reload();
      });
      this.#keysAtMs = clock.monotonicMs();
    } finally {
      this.#look = { beganMs, endedMs: clock.monotonicMs() };
    }
  }

  #away(error: unknown): QuorateError {
    const fault = typeof error === 'string' ? error : describeProviderError(error);
    return new QuorateError(
      'unavailable',
      `the identity provider ${this.config.issuer} is unavailable or misconfigured (${fault}): try again later`,
      { retryAfterSeconds: pauseMs / 1_000 },
    );
  }
}

/** What the token is if it is no access token. Other programs have ID tokens to know people, and not to act for them. */
function otherKind(claims: JWTPayload, { typ = '' }: JWTHeaderParameters, { idTokens }: IssuerConfig): string | null {
  if (/^(?:application\/)?logout\+jwt$/i.test(typ) || claims['events'] !== undefined) return 'a logout token';
  // See RFC 9068.
  if (idTokens || /^(?:application\/)?at\+jwt$/i.test(typ)) return null;
  // Keycloak names the kind of each token in a claim.
  const isIdToken =
    claims['typ'] === 'ID' || ['nonce', 'at_hash', 'c_hash'].some((name) => Object.hasOwn(claims, name));
  return isIdToken ? 'an ID token' : null;
}

/** The end of a sentence. Messages of the library name claims, and never their values. */
function faultIn(error: errors.JOSEError, { audience }: IssuerConfig): string {
  if (error instanceof errors.JWTExpired) return 'has expired: get a new one';
  if (error instanceof errors.JWTClaimValidationFailed && error.claim === 'aud')
    return audience.length === 0
      ? 'does not count, because the file of --oidc has no "audience" for this issuer: add that of the token'
      : `is for another audience: let the issuer make one for ${audience.join(' or ')}, or add its audience in the file of --oidc`;
  return `is refused (${error.message}): get a new one`;
}

/** Sends the secret in the request body, unless the setting or the provider's metadata requires HTTP Basic. */
function createClientAuth(secret: string, configured: SignInConfig['clientAuth']): client.ClientAuth {
  return (metadata, ...request) => {
    const acceptsPost = metadata.token_endpoint_auth_methods_supported?.includes('client_secret_post') ?? true;
    const usesBasic = configured === null ? !acceptsPost : configured === 'client_secret_basic';
    (usesBasic ? client.ClientSecretBasic : client.ClientSecretPost)(secret)(metadata, ...request);
  };
}

/**
 * Repeats a request with HTTP Basic if the provider rejects the secret in its body. Metadata lists the methods of the provider, but a
 * client can be registered for only one of them. Rejected client authentication does not use up an authorization code.
 */
function retryWithBasicAuth(send: typeof fetch): typeof fetch {
  return async (url, init = {}) => {
    const response = await send(url, init);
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
    return send(url, { ...init, headers, body: form });
  };
}

/** Zitadel sends roles as the keys of an object. */
function listGroups(claim: unknown): string[] | null {
  const isMap = typeof claim === 'object' && claim !== null && !Array.isArray(claim);
  return isMap
    ? Object.entries(claim).flatMap(([name, value]) =>
        value === true || (typeof value === 'object' && value !== null) ? [name] : [],
      )
    : textsIn(claim);
}
