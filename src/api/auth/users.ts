/** Users authenticated by an identity provider, and the permissions that `people` in the `--auth` file grants them. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Permissions } from '../../config/client-roles.ts';
import type { UserRule } from '../../config/user-rules.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { findServices } from './tenant-access.ts';

/** A person or program that an issuer has authenticated. */
export interface User {
  readonly name: string;
  readonly issuer: string;
  /** Rules that specify no issuer apply only to users of the first configured issuer. */
  readonly isFromFirstIssuer: boolean;
  /** The name of the claim that lists groups. */
  readonly groupsClaim: string;
  /** Null if the groups claim is absent. */
  readonly groups: readonly string[] | null;
  readonly claims: Claims;
  /** When the user's token or session expires, in wall-clock time. */
  readonly expiresAtMs: number;
}

export type Claims = Readonly<Record<string, unknown>>;

/** Verifies issuer tokens and sessions. The authorizer has one only with `--oidc`. */
export interface UserResolver {
  /** Returns the session cookie, or null if there is none or the request is cross-origin. */
  readSession(headers: IncomingHttpHeaders): string | null;
  /**
   * Returns null if `token` has the format of neither a session nor a JWT. Rejects with `unauthenticated` or
   * `unavailable`.
   */
  resolveUser(token: string): Promise<User> | null;
}

/** Returns the rules that grant permissions to a user. A matching rule without roles revokes all access. */
export function findGrants(user: User, rules: readonly UserRule[]): readonly UserRule[] {
  const matchingRules = rules.filter((rule) => matchesRule(user, rule));
  return matchingRules.some(isRevocation) ? [] : matchingRules;
}

/**
 * Returns the union of the user's roles across all tenants, and the services that the user may read in the default
 * tenant.
 */
export function computePermissions(user: User, rules: readonly UserRule[]): Permissions {
  const grants = findGrants(user, rules);
  return {
    roles: new Set(grants.flatMap(({ roles }) => [...roles])),
    services: findServices(grants, 'read', defaultTenant),
  };
}

/** Returns the writer recorded for a user's spans. The prefix distinguishes a user from a token of the same name. */
export const formatWriter = ({ name, issuer, isFromFirstIssuer }: User): string =>
  isFromFirstIssuer ? `user:${name}` : `user:${name} (${issuer})`;

const isRevocation = ({ roles }: UserRule): boolean => roles.size === 0;

/** Claims that can identify a user. A revocation matches any of them, and sessions always keep them. */
const identityClaims = ['sub', 'oid', 'email', 'preferred_username', 'upn'];

const normalizeIdentifier = (value: string): string => value.normalize('NFKC').trim().toLowerCase();

/** Providers send `email_verified` as a boolean, a string or a number. Without it, the address counts as verified. */
export function isEmailUnverified(claims: Claims): boolean {
  const values = toClaimStrings(claims['email_verified']);
  return values !== null && !['true', '1'].includes(normalizeIdentifier(values.join()));
}

function matchesRule(user: User, rule: UserRule): boolean {
  if (rule.issuer === null ? !user.isFromFirstIssuer : rule.issuer !== user.issuer) return false;
  return isRevocation(rule) ? matchesRevocation(user, rule) : matchesGrant(user, rule);
}

/** A grant requires the exact spelling, and never matches an unverified email address. */
function matchesGrant(user: User, { names, groups, claims }: UserRule): boolean {
  if (names !== null && !names.has(user.name)) return false;
  if (groups !== null && user.groups?.some((group) => groups.has(group)) !== true) return false;
  if (claims.has('email') && isEmailUnverified(user.claims)) return false;
  return [...claims].every(([name, values]) =>
    toClaimStrings(getClaim(user.claims, name))?.some((value) => values.has(value)),
  );
}

/** A revocation fails closed: it matches any spelling of any identity claim, whether verified or not. */
function matchesRevocation(user: User, { names, groups, claims }: UserRule): boolean {
  const identities = [user.name, ...identityClaims.flatMap((name) => toClaimStrings(user.claims[name]) ?? [])];
  if (names !== null && !hasNormalizedMatch(names, identities)) return false;
  if (groups !== null && !hasNormalizedMatch(groups, user.groups)) return false;
  return [...claims].every(([name, values]) => hasNormalizedMatch(values, toClaimStrings(getClaim(user.claims, name))));
}

/** The normalized values of each list in the `--auth` file, computed once per version of the file. */
const normalizedListCache = new WeakMap<ReadonlySet<string>, ReadonlySet<string>>();

function hasNormalizedMatch(listedValues: ReadonlySet<string>, actualValues: readonly string[] | null): boolean {
  const normalized = normalizedListCache.getOrInsertComputed(
    listedValues,
    () => new Set([...listedValues].map(normalizeIdentifier)),
  );
  return actualValues?.some((value) => normalized.has(normalizeIdentifier(value))) === true;
}

/** Explains why a user has no role, as a clause for an error message. */
export function explainMissingRole(user: User, rules: readonly UserRule[]): string {
  const { name, groups, groupsClaim } = user;
  if (rules.some((rule) => isRevocation(rule) && matchesRule(user, rule)))
    return `access for ${name} is revoked by a "people" entry with no roles in the --auth file`;
  const { email, _claim_names: distributedClaimNames } = user.claims;
  const listedNames = rules.flatMap(({ names }) => [...(names ?? [])]);
  const findListedName = (values: readonly string[]): string | undefined =>
    listedNames.find((listedName) =>
      values.some((value) => normalizeIdentifier(value) === normalizeIdentifier(listedName)),
    );
  if (isEmailUnverified(user.claims) && findListedName(toClaimStrings(email) ?? []) !== undefined)
    return 'the email address is not verified: verify it with the identity provider, then sign in again';
  const similarName = findListedName([name]);
  if (similarName !== undefined && similarName !== name)
    return `"people" in the --auth file lists ${name} with different capitalization, but grants require an exact match`;
  // Microsoft Entra ID replaces the groups claim with a reference if the user is in more than 200 groups.
  if (groups === null && getClaim({ distributedClaimNames }, `distributedClaimNames.${groupsClaim}`) !== undefined)
    return `the provider omitted the "${groupsClaim}" claim because the user is in too many groups: use app roles, or emit only the groups assigned to the application`;
  const hasGroupRules = rules.some((rule) => rule.groups !== null);
  if (groups === null && hasGroupRules)
    return `the token has no "${groupsClaim}" claim: request it with "scopes" in the --oidc file, configure the provider to send it, or add ${name} to "people" in the --auth file`;
  const groupsClause = groups === null || groups.length === 0 ? '' : ` or any group in the "${groupsClaim}" claim`;
  return `"people" in the --auth file has no entry that matches ${name}${groupsClause}`;
}

/** Wraps the result of `explainMissingRole` in advice for the user, who cannot edit the configuration. */
export const formatAccessHint = (denialReason: string): string => `ask your administrator for access (${denialReason})`;

/**
 * Keeps the identity claims, and only the groups and other claims that a rule refers to, so that the user fits in a
 * cookie.
 */
export function trimUserForSession(user: User, rules: readonly UserRule[]): User {
  const referencedGroups = new Set(rules.flatMap((rule) => [...(rule.groups ?? [])]));
  const referencedClaimNames = new Set(rules.flatMap(({ claims }) => [...claims.keys()]));
  const claims = [...referencedClaimNames].flatMap((name) => {
    const referencedValues = new Set(rules.flatMap((rule) => [...(rule.claims.get(name) ?? [])]));
    const retainedValues =
      toClaimStrings(getClaim(user.claims, name))?.filter((value) => referencedValues.has(value)) ?? [];
    return retainedValues.length === 0 ? [] : [[name, retainedValues] as const];
  });
  const identityEntries = identityClaims.flatMap((name) => {
    const values = toClaimStrings(user.claims[name]);
    return values === null ? [] : [[name, values] as const];
  });
  return {
    ...user,
    groups: user.groups?.filter((group) => referencedGroups.has(group)) ?? null,
    claims: {
      ...Object.fromEntries([...claims, ...identityEntries]),
      ...(isEmailUnverified(user.claims) && { email_verified: false }),
    },
  };
}

/** Looks up a claim by a dotted path such as `realm_access.roles`. Claim names may themselves contain dots. */
export function getClaim(claims: Claims, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path];
  for (let dotIndex = path.indexOf('.'); dotIndex >= 0; dotIndex = path.indexOf('.', dotIndex + 1)) {
    const nestedClaims = Object.hasOwn(claims, path.slice(0, dotIndex)) ? claims[path.slice(0, dotIndex)] : null;
    if (typeof nestedClaims !== 'object' || nestedClaims === null) continue;
    const value = getClaim(nestedClaims as Claims, path.slice(dotIndex + 1));
    if (value !== undefined) return value;
  }
  return undefined;
}

/** Converts a scalar or array claim to strings. Returns null if the claim is absent. */
export function toClaimStrings(value: unknown): string[] | null {
  if (value === undefined || value === null) return null;
  return (Array.isArray(value) ? value : [value]).filter((item) => typeof item !== 'object').map(String);
}
