/**
 * Parses the `people` list of the `--auth` file, which grants permissions to users that an identity provider
 * authenticates (`--oidc`). A rule matches a user who meets all of its conditions. A user gets the union of the
 * permissions of all matching rules.
 */
import { type Permissions, parsePermissions, permissionKeys } from './client-roles.ts';
import { expectList, expectObject, parseNames, type WarnAtPath } from './json-file.ts';
import { findIdentityProblem } from './name-problems.ts';
import { ConfigError } from './settings.ts';
import { maxTenants } from '../common/tenants.ts';

export interface UserRule extends Permissions {
  /** The required issuer, or null for the first issuer in the `--oidc` file. */
  readonly issuer: string | null;
  /** The user must have one of these names. Null matches any name. */
  readonly names: ReadonlySet<string> | null;
  /** The user must be in one of these groups. Null matches any user. */
  readonly groups: ReadonlySet<string> | null;
  /** For each claim, the user must have one of these values. */
  readonly claims: ReadonlyMap<string, ReadonlySet<string>>;
}

type StringSetParser = (value: unknown, path: string) => ReadonlySet<string>;

const maxRules = 5 * maxTenants;

/** Throws ConfigError. */
export function parseUserRules(value: unknown, warn: WarnAtPath = () => undefined): readonly UserRule[] {
  const entries = expectList(value, 'people');
  if (entries.length > maxRules) throw new ConfigError(`too many entries in "people": the limit is ${maxRules}`);
  return entries.map((item, index) => {
    const path = `people[${index}]`;
    const entry = expectObject(item, path, ['person', 'group', 'claims', 'issuer', ...permissionKeys]);
    // A revocation that matches nobody leaves access open. A user whom a grant misses gets an error at sign-in.
    const isRevocation = Array.isArray(entry['roles']) && entry['roles'].length === 0;
    // Revocations match regardless of Unicode form and surrounding whitespace.
    const findProblem = (name: string) => findIdentityProblem(isRevocation ? name.normalize('NFKC').trim() : name);
    const parseStringSet: StringSetParser = (list, listPath) => {
      const values = parseNames(list, listPath, { findProblem, isStrict: isRevocation, warn });
      if (values === null || values.includes(''))
        throw new ConfigError(`${listPath} must be a string or a list of strings`);
      return new Set(values);
    };
    const readValues = (key: 'person' | 'group'): ReadonlySet<string> | null =>
      entry[key] === undefined ? null : parseStringSet(entry[key], `${path}.${key}`);
    const names = readValues('person');
    const groups = readValues('group');
    const claims = parseClaims(entry['claims'] ?? {}, `${path}.claims`, parseStringSet);
    // A rule without conditions would match every user of the issuer, such as every Google account.
    if (names === null && groups === null && claims.size === 0)
      throw new ConfigError(`${path} must specify "person", "group" or "claims"`);
    const issuer = entry['issuer'] ?? null;
    if (issuer !== null && typeof issuer !== 'string') throw new ConfigError(`${path}.issuer must be a string`);
    return { issuer, names, groups, claims, ...parsePermissions(entry, path, warn) };
  });
}

function parseClaims(
  value: unknown,
  path: string,
  parseStringSet: StringSetParser,
): ReadonlyMap<string, ReadonlySet<string>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new ConfigError(`${path} must be an object that maps claims to values, such as { "department": "shop" }`);
  return new Map(Object.entries(value).map(([name, claimValues]) => [name, parseStringSet(claimValues, path)]));
}
