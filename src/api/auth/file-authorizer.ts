/**
 * The authorizer of a server with `--auth`. It accepts the clients whose token or certificate is listed in that file.
 * Tokens are looked up by their hash, so response times reveal nothing about them. The file can be reloaded at any
 * time, and each client keeps its token bucket across reloads.
 */
import { createHash } from 'node:crypto';
import { type AuthFile, type Identity, maxClients } from '../../config/auth-file.ts';
import type { GrantedRole } from '../../config/client-roles.ts';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import type { Clock } from '../../platform/clock.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import { TokenBucket } from './token-bucket.ts';
import { getVerifiedNames } from './client-certificate.ts';
import { ClientDenialError, findRequestedTenants } from './client-denial.ts';
import type { ClientWarnings } from '../http/client-warnings.ts';
import { type Authorizer, gatewayHeader, type Principal, type RequestMetadata, type Role } from './authorizer.ts';
import {
  type UserResolver,
  type User,
  computePermissions,
  trimUserForSession,
  explainMissingRole,
  formatAccessHint,
} from './users.ts';
import { type AuthenticatedClient, UserCache } from './user-cache.ts';
import { selectTenants } from './tenant-access.ts';

export interface FileAuthorizerOptions {
  readonly clock: Clock;
  readonly warnings: Pick<ClientWarnings, 'warn'>;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter'>;
  /** Null if no identity provider is configured. */
  readonly userResolver?: UserResolver | null;
}

export interface AccessDecision {
  /** The user, reduced to the groups and claims that affect authorization. */
  readonly sessionUser: User;
  readonly roles: readonly GrantedRole[];
  /** Why the user has no role, as a clause for an error message. Null if the user has one. */
  readonly denialReason: string | null;
}

interface ClientTable {
  readonly byTokenHash: ReadonlyMap<string, AuthenticatedClient>;
  readonly byCertificateName: ReadonlyMap<string, AuthenticatedClient>;
  readonly anonymous: AuthenticatedClient;
  /** Token buckets by client name. */
  readonly quotas: ReadonlyMap<string, TokenBucket>;
  readonly hasTenants: boolean;
}

/** Authorization headers are cached because hashing a token takes as long as all the rest of authorization. */
const maxCachedHeaders = maxClients;

export class FileAuthorizer implements Authorizer {
  readonly #options: FileAuthorizerOptions;
  #clients: ClientTable;
  /** Keyed by the full value of the Authorization header. */
  readonly #headerCache = new Map<string, AuthenticatedClient>();
  readonly #userCache: UserCache | null;

  constructor(file: AuthFile, options: FileAuthorizerOptions) {
    const { userResolver = null, clock } = options;
    this.#options = options;
    this.#userCache = userResolver === null ? null : new UserCache(userResolver, clock);
    this.#userCache?.load(file.userRules);
    this.#clients = buildClientTable(file, options.clock);
    options.metrics.registerLabeledCounter(
      'name',
      'quorate_client_received_bytes_total',
      'Uncompressed bytes received in export requests, by client name in the --auth file.',
      () => this.#collectQuotaMetric(({ receivedBytes }) => receivedBytes),
    );
    options.metrics.registerLabeledCounter(
      'name',
      'quorate_client_limited_total',
      'Export requests rejected because the client exceeded its bytesPerSecond limit, by client name.',
      () => this.#collectQuotaMetric(({ rejectedRequestCount }) => rejectedRequestCount),
    );
  }

  get hasTenants(): boolean {
    return this.#clients.hasTenants;
  }

  /** Applies a new version of the file. */
  load(file: AuthFile): void {
    this.#clients = buildClientTable(file, this.#options.clock, this.#clients.quotas);
    this.#headerCache.clear();
    this.#userCache?.load(file.userRules);
  }

  /** Evaluates the permissions of a user who is signing in. */
  evaluateAccess(user: User): AccessDecision {
    const rules = this.#userCache?.rules ?? [];
    const roles = [...computePermissions(user, rules).roles];
    return {
      sessionUser: trimUserForSession(user, rules),
      roles,
      denialReason: roles.length === 0 ? explainMissingRole(user, rules) : null,
    };
  }

  /** Forces the tokens and sessions of all users to be verified again. */
  clearUserCache(): void {
    this.#userCache?.clear();
  }

  authorize(request: RequestMetadata, role: Role): Principal | Promise<Principal> {
    if (role === 'open') return this.#clients.anonymous.principal;
    try {
      const client = this.#authenticate(request, role);
      if (!(client instanceof Promise)) return this.#authorizeClient(client, role, request);
      return client
        .then((resolvedClient) => this.#authorizeClient(resolvedClient, role, request))
        .catch((error: unknown) => this.#reject(error, request, role));
    } catch (error) {
      return this.#reject(error, request, role);
    }
  }

  #reject(error: unknown, { socket }: RequestMetadata, role: GrantedRole): never {
    // Exporters do not retry a rejected export, and few of them log the reason.
    if (role === 'write' && error instanceof QuorateError && !errorCodes[error.code].retryable)
      this.#options.warnings.warn(
        socket?.remoteAddress ?? '',
        `rejected export and dropped its spans: ${error.message}`,
      );
    throw error;
  }

  #authorizeClient(client: AuthenticatedClient, role: GrantedRole, request: RequestMetadata): Principal {
    try {
      return this.#checkRole(client, role, request);
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      throw new ClientDenialError(error, client.principal, this.hasTenants ? findRequestedTenants(request) : null);
    }
  }

  #checkRole(client: AuthenticatedClient, role: GrantedRole, request: RequestMetadata): Principal {
    const { roles, principal, grants, denialReason } = client;
    // A token never grants less than anonymous access does.
    if (roles.has(role) || this.#clients.anonymous.roles.has(role))
      return this.#clients.hasTenants ? selectTenants(principal, grants, role, request) : principal;
    const grantedRoles = [...roles].join(', ') || 'no roles';
    const hint =
      denialReason === null
        ? 'ask your administrator to grant the role in the --auth file'
        : formatAccessHint(denialReason);
    throw new QuorateError(
      'forbidden',
      `the ${role} role is required, but ${principal.name} has ${grantedRoles}: ${hint}`,
    );
  }

  /** Identifies the client. A token takes precedence over a client certificate. */
  #authenticate(
    { headers, rawHeaders, socket }: RequestMetadata,
    role: GrantedRole,
  ): AuthenticatedClient | Promise<AuthenticatedClient> {
    const { authorization } = headers;
    if (authorization === undefined) {
      const { anonymous, byCertificateName } = this.#clients;
      const session = this.#options.userResolver?.readSession(headers) ?? null;
      const user =
        session === null ? null : (this.#userCache?.get(session) ?? this.#userCache?.resolve(session, session));
      // A browser may still send an expired session, which must not block a request that anonymous access allows.
      if (user instanceof Promise && anonymous.roles.has(role)) return user.catch(() => anonymous);
      if (user != null) return user;
      // A gateway's certificate does not identify the client whose request it forwards.
      const names =
        byCertificateName.size === 0 || headers[gatewayHeader] !== undefined ? [] : getVerifiedNames(socket);
      const name = names.find((candidate) => byCertificateName.has(candidate));
      const client = name === undefined ? undefined : byCertificateName.get(name);
      if (client !== undefined) return client;
      if (anonymous.roles.has(role)) return anonymous;
      // The web UI matches the prefix "this needs a token".
      throw unauthenticatedError(`this needs a token with the ${role} role: send it as "Authorization: Bearer TOKEN"`);
    }
    // Node.js keeps only the first of duplicate headers, but a proxy in front of it may have checked another one.
    if (rawHeaders.filter((name) => name.length === 13 && name.toLowerCase() === 'authorization').length > 1)
      throw unauthenticatedError('multiple Authorization headers: send only one');
    const cachedClient = this.#headerCache.get(authorization) ?? this.#userCache?.get(authorization);
    if (cachedClient !== undefined) return cachedClient;
    const token = parseToken(authorization);
    // Check the file first, because a listed token can have the format of a session or a JWT.
    const client = this.#clients.byTokenHash.get(createHash('sha256').update(token).digest('hex'));
    const user = client === undefined ? this.#userCache?.resolve(token, authorization) : null;
    if (user != null) return user;
    if (client === undefined)
      throw unauthenticatedError('unknown token: check that it is correct and listed in the --auth file');
    if (this.#headerCache.size === maxCachedHeaders) this.#headerCache.clear();
    this.#headerCache.set(authorization, client);
    return client;
  }

  #collectQuotaMetric(read: (quota: TokenBucket) => number): Record<string, number> {
    return Object.fromEntries([...this.#clients.quotas].map(([name, quota]) => [name, read(quota)]));
  }
}

function buildClientTable(file: AuthFile, clock: Clock, previousQuotas?: ClientTable['quotas']): ClientTable {
  const quotas = new Map<string, TokenBucket>();
  const createClient = (identity: Identity): AuthenticatedClient => {
    const { name, services, roles, writableServices } = identity;
    const quota = quotas.get(name) ?? previousQuotas?.get(name) ?? new TokenBucket(name, clock);
    quota.limit = file.clientLimits.get(name) ?? null;
    quotas.set(name, quota);
    const writer = identity === file.anonymous ? undefined : name;
    const principal = { name, services, quota, writer, writableServices };
    // A token never grants less than anonymous access does.
    return { roles: roles.union(file.anonymous.roles), principal, grants: [identity], denialReason: null };
  };
  const createClients = (identities: ReadonlyMap<string, Identity>): Map<string, AuthenticatedClient> =>
    new Map([...identities].map(([key, identity]) => [key, createClient(identity)]));
  return {
    byTokenHash: createClients(file.tokens),
    byCertificateName: createClients(file.certificates),
    anonymous: createClient(file.anonymous),
    quotas,
    hasTenants: file.tenants.size > 0,
  };
}

const unauthenticatedError = (message: string): QuorateError => new QuorateError('unauthenticated', message);

/** Returns the Bearer token, or the password of Basic credentials. Throws `unauthenticated`. */
function parseToken(authorization: string): string {
  const [, scheme = '', value = ''] = /^(bearer|basic) +([\w.~+/-]+=*)$/i.exec(authorization) ?? [];
  const token = scheme.toLowerCase() === 'basic' ? parseBasicPassword(value) : value;
  if (token === '')
    throw unauthenticatedError(
      'invalid Authorization header: use "Bearer TOKEN", or Basic authentication with the token as the password',
    );
  return token;
}

const parseBasicPassword = (value: string): string =>
  /^[^:]*:(.*)$/s.exec(Buffer.from(value, 'base64').toString())?.[1] ?? '';
