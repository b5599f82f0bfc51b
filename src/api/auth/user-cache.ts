/**
 * Caches authenticated users by credential, because verifying a signature takes a hundred times as long as the rest of
 * authorization. Entries expire after a minute, since the issuer may have rotated its key by then.
 */
import type { Permissions } from '../../config/client-roles.ts';
import type { UserRule } from '../../config/user-rules.ts';
import type { Clock } from '../../platform/clock.ts';
import { TokenBucket } from './token-bucket.ts';
import type { Principal } from './authorizer.ts';
import { type UserResolver, computePermissions, explainMissingRole, findGrants, formatWriter } from './users.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { findServices } from './tenant-access.ts';

/** A signed-in user, a client from the `--auth` file, or the anonymous client. */
export interface AuthenticatedClient {
  /** The roles that the client has in at least one tenant. */
  readonly roles: Permissions['roles'];
  /** Used as is if the server has no tenants. Otherwise `selectTenants` derives each request's principal from it. */
  readonly principal: Principal;
  /** The entries of the `--auth` file that apply to the client. */
  readonly grants: readonly Permissions[];
  /** Why a user has no role. Null if the user has one, and for all other clients. */
  readonly denialReason: string | null;
}

interface CacheEntry {
  readonly authenticated: AuthenticatedClient;
  /** Wall-clock time. */
  readonly expiresAtMs: number;
}

const maxEntries = 1_000;
const ttlMs = 60_000;

export class UserCache {
  readonly #resolver: UserResolver;
  readonly #clock: Clock;
  /** The `people` list of the `--auth` file. */
  rules: readonly UserRule[] = [];
  /** Keyed by the full Authorization header, or by the session cookie. */
  #byCredential = new Map<string, CacheEntry>();
  /**
   * One token bucket per user. The bucket has no rate limit or metric. It only identifies the user to admission
   * control, so that one user cannot reserve all the memory for exports.
   */
  readonly #quotas = new Map<string, TokenBucket>();

  constructor(resolver: UserResolver, clock: Clock) {
    this.#resolver = resolver;
    this.#clock = clock;
  }

  /** Applies a new version of the `people` list. */
  load(rules: readonly UserRule[]): void {
    this.rules = rules;
    this.clear();
  }

  clear(): void {
    // A verification that is still in progress used the old configuration, and adds its result to the discarded map.
    this.#byCredential = new Map();
  }

  /** Returns the cached user, or undefined if the credential is not cached or has expired. */
  get(credential: string): AuthenticatedClient | undefined {
    const entry = this.#byCredential.get(credential);
    return entry !== undefined && entry.expiresAtMs > this.#clock.nowMs() ? entry.authenticated : undefined;
  }

  /**
   * Verifies `token` and caches the user under `credential`. Returns null if it is neither a session nor an issuer's
   * token.
   */
  resolve(token: string, credential: string): Promise<AuthenticatedClient> | null {
    const [rules, cache] = [this.rules, this.#byCredential];
    return (
      this.#resolver.resolveUser(token)?.then((user) => {
        const { roles, services } = computePermissions(user, rules);
        const { name, issuer, expiresAtMs } = user;
        const grants = findGrants(user, rules);
        const principal = {
          name,
          issuer,
          services,
          quota: this.#getQuota(name, issuer),
          writer: formatWriter(user),
          writableServices: findServices(grants, 'write', defaultTenant) ?? undefined,
        };
        const denialReason = roles.size === 0 ? explainMissingRole(user, rules) : null;
        const authenticated = { roles, principal, grants, denialReason };
        if (cache.size >= maxEntries) cache.clear();
        cache.set(credential, { authenticated, expiresAtMs: Math.min(expiresAtMs, this.#clock.nowMs() + ttlMs) });
        return authenticated;
      }) ?? null
    );
  }

  #getQuota(name: string, issuer: string): TokenBucket {
    const key = `${issuer} ${name}`;
    const quota = this.#quotas.get(key) ?? new TokenBucket(name, this.#clock);
    if (this.#quotas.size >= maxEntries) this.#quotas.clear();
    this.#quotas.set(key, quota);
    return quota;
  }
}
