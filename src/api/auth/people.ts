/** Those whom an identity provider knows, and what the file of `--auth` lets them do. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Rights } from '../../config/client-roles.ts';
import type { PeopleEntry } from '../../config/people-list.ts';

/** Somebody, or a program, for whom an issuer vouches. */
export interface Person {
  readonly name: string;
  readonly issuer: string;
  /** Entries that name no issuer hold for those of the first one. */
  readonly isOfFirstIssuer: boolean;
  /** The claim that names groups. */
  readonly groupsClaim: string;
  /** null: there was no such claim. */
  readonly groups: readonly string[] | null;
  readonly claims: Claims;
  /** When their token ends, by the wall clock. */
  readonly expiresAtMs: number;
}

export type Claims = Readonly<Record<string, unknown>>;

/** Reads the tokens of issuers, and sessions. The door has one if there is a file of `--oidc`. */
export interface PeopleReader {
  /** The session in the cookie of a browser; null: none, or the page of another origin sent it. */
  sessionIn(headers: IncomingHttpHeaders): string | null;
  /** null: it is neither a session nor a token of any issuer. Rejects with `unauthenticated`, or `unavailable`. */
  personOf(token: string): Promise<Person> | null;
}

/** What all entries that fit a person allow together. One without roles ends everything. */
export function rightsOf(person: Person, people: readonly PeopleEntry[]): Rights {
  const fitting = people.filter((entry) => fits(person, entry));
  if (fitting.some(endsAccess)) return { roles: new Set(), services: null };
  const reading = fitting.filter(({ roles }) => roles.has('read')).map(({ services }) => services);
  const isLimited = reading.length > 0 && !reading.includes(null);
  return {
    roles: new Set(fitting.flatMap(({ roles }) => [...roles])),
    services: isLimited ? new Set(reading.flatMap((services) => [...(services ?? [])])) : null,
  };
}

const endsAccess = ({ roles }: PeopleEntry): boolean => roles.size === 0;

/** Claims by which an operator may know a user. A revocation matches any of them, and sessions always keep them. */
const identityClaims = ['sub', 'oid', 'email', 'preferred_username', 'upn'];

const foldSpelling = (value: string): string => value.normalize('NFKC').trim().toLowerCase();

/** Providers send the flag as a boolean, a string or a number. Without it, the address counts as verified. */
export function isEmailUnverified(claims: Claims): boolean {
  const values = textsIn(claims['email_verified']);
  return values !== null && !['true', '1'].includes(foldSpelling(values.join()));
}

function fits(person: Person, entry: PeopleEntry): boolean {
  if (entry.issuer === null ? !person.isOfFirstIssuer : entry.issuer !== person.issuer) return false;
  return endsAccess(entry) ? matchesRevocation(person, entry) : matchesGrant(person, entry);
}

/** A grant needs the exact spelling, and never follows from an unverified address. */
function matchesGrant(person: Person, { names, groups, claims }: PeopleEntry): boolean {
  if (names !== null && !names.has(person.name)) return false;
  if (groups !== null && person.groups?.some((group) => groups.has(group)) !== true) return false;
  if (claims.has('email') && isEmailUnverified(person.claims)) return false;
  return [...claims].every(([name, values]) => textsIn(claimAt(person.claims, name))?.some((one) => values.has(one)));
}

/** A revocation fails closed: it matches any spelling of any identity claim, whether verified or not. */
function matchesRevocation(person: Person, { names, groups, claims }: PeopleEntry): boolean {
  const identities = [person.name, ...identityClaims.flatMap((name) => textsIn(person.claims[name]) ?? [])];
  if (names !== null && !hasAnySpelling(names, identities)) return false;
  if (groups !== null && !hasAnySpelling(groups, person.groups)) return false;
  return [...claims].every(([name, values]) => hasAnySpelling(values, textsIn(claimAt(person.claims, name))));
}

/** The folded values of each list in the `--auth` file, computed once per version of the file. */
const foldedLists = new WeakMap<ReadonlySet<string>, ReadonlySet<string>>();

function hasAnySpelling(listed: ReadonlySet<string>, actual: readonly string[] | null): boolean {
  const folded = foldedLists.get(listed) ?? new Set([...listed].map(foldSpelling));
  foldedLists.set(listed, folded);
  return actual?.some((value) => folded.has(foldSpelling(value))) === true;
}

/** Why nothing lets a person in: the end of a sentence. */
export function whyNoRole(person: Person, people: readonly PeopleEntry[]): string {
  const { name, groups, groupsClaim } = person;
  if (people.some((entry) => endsAccess(entry) && fits(person, entry)))
    return `an entry without roles in "people" in the file of --auth has ended the access of ${name}`;
  const { email, _claim_names: referencedClaims } = person.claims;
  const listedNames = people.flatMap(({ names }) => [...(names ?? [])]);
  const findListed = (values: readonly string[]): string | undefined =>
    listedNames.find((listed) => values.some((value) => foldSpelling(value) === foldSpelling(listed)));
  if (isEmailUnverified(person.claims) && findListed(textsIn(email) ?? []) !== undefined)
    return 'the identity provider has not verified the email address: verify it there, then sign in again';
  const similar = findListed([name]);
  if (similar !== undefined && similar !== name)
    return `"people" in the --auth file lists ${name} with different capitalization, and a grant needs the exact spelling`;
  // Entra ID replaces more than 200 groups with a reference.
  if (groups === null && claimAt({ referencedClaims }, `referencedClaims.${groupsClaim}`) !== undefined)
    return `the provider omitted the claim "${groupsClaim}" because the user is in too many groups: use app roles, or emit only the groups assigned to the application`;
  const asksForGroups = people.some((entry) => entry.groups !== null);
  if (groups === null && asksForGroups)
    return `the token has no claim "${groupsClaim}": let the issuer add it, or add ${name} to "people" in the file of --auth`;
  const has =
    groups === null || groups.length === 0
      ? ''
      : `, nor one of the ${groups.length} groups in the claim "${groupsClaim}"`;
  return `"people" in the file of --auth does not name ${name}${has}: add one of them`;
}

/** Keeps the identity claims, and only those groups and other claims that an entry refers to: a cookie is small. */
export function shortened(person: Person, people: readonly PeopleEntry[]): Person {
  const groups = new Set(people.flatMap((entry) => [...(entry.groups ?? [])]));
  const names = new Set(people.flatMap(({ claims }) => [...claims.keys()]));
  const claims = [...names].flatMap((name) => {
    const wanted = new Set(people.flatMap((entry) => [...(entry.claims.get(name) ?? [])]));
    const kept = textsIn(claimAt(person.claims, name))?.filter((one) => wanted.has(one)) ?? [];
    return kept.length === 0 ? [] : [[name, kept] as const];
  });
  const identity = identityClaims.flatMap((name) => {
    const values = textsIn(person.claims[name]);
    return values === null ? [] : [[name, values] as const];
  });
  return {
    ...person,
    groups: person.groups?.filter((group) => groups.has(group)) ?? null,
    claims: {
      ...Object.fromEntries([...claims, ...identity]),
      ...(isEmailUnverified(person.claims) && { email_verified: false }),
    },
  };
}

/** `realm_access.roles` is `roles` in `realm_access`. Names of claims can have dots themselves. */
export function claimAt(claims: Claims, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path];
  for (let dot = path.indexOf('.'); dot >= 0; dot = path.indexOf('.', dot + 1)) {
    const inner = Object.hasOwn(claims, path.slice(0, dot)) ? claims[path.slice(0, dot)] : null;
    if (typeof inner !== 'object' || inner === null) continue;
    const found = claimAt(inner as Claims, path.slice(dot + 1));
    if (found !== undefined) return found;
  }
  return undefined;
}

/** The texts of a claim that is a text, a list, or true or false; null: there is none. */
export function textsIn(value: unknown): string[] | null {
  if (value === undefined || value === null) return null;
  return (Array.isArray(value) ? value : [value]).filter((one) => typeof one !== 'object').map(String);
}
