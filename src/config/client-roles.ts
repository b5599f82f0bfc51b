/** The roles, tenants and service filters that the `--auth` file grants to a client. */
import { expectList, parseNames, type WarnAtPath } from './json-file.ts';
import { findNameProblem } from './name-problems.ts';
import { ConfigError } from './settings.ts';
import { anyTenant, invalidTenantNameMessage, isTenantName } from '../common/tenants.ts';

/**
 * `write` sends traces, `read` queries traces and cluster status, `admin` changes the cluster, and `metrics` scrapes
 * metrics.
 */
export const roles = ['write', 'read', 'admin', 'metrics'] as const;
export type GrantedRole = (typeof roles)[number];

export interface Permissions {
  readonly roles: ReadonlySet<GrantedRole>;
  /** The services whose spans the client may read, or null for all. */
  readonly services: ReadonlySet<string> | null;
  /** The services that the client may write (`writes` in the file). Absent for all. */
  readonly writableServices?: ReadonlySet<string>;
  /** The tenants in which the roles apply, which can include `anyTenant`. Absent for the default tenant. */
  readonly tenants?: ReadonlySet<string>;
}

const anyService = '*';

export const permissionKeys = ['roles', 'services', 'writes', 'tenants'];

/** Throws ConfigError with a message that starts with `path`. */
export function parsePermissions(
  entry: Readonly<Record<string, unknown>>,
  path: string,
  warn: WarnAtPath,
): Permissions {
  const grantedRoles = parseRoles(entry['roles'], `${path}.roles`);
  const parseServices = (key: string, role: GrantedRole): ReadonlySet<string> | null => {
    if (entry[key] === undefined) return null;
    const names = parseNames(entry[key], `${path}.${key}`, {
      findProblem: (name) => (name === anyService ? null : findNameProblem(name)),
      isStrict: true,
      warn,
    });
    if (names === null)
      throw new ConfigError(
        `${path}.${key} must be a list of service names such as ["cart"]: omit it to allow all services`,
      );
    if (!grantedRoles.has(role)) throw new ConfigError(`${path} sets "${key}", which requires the ${role} role`);
    return [entry[key]].flat().includes(anyService) ? null : new Set(names);
  };
  const [services, writableServices] = [parseServices('services', 'read'), parseServices('writes', 'write')];
  const tenants = entry['tenants'] === undefined ? null : parseTenants(entry['tenants'], `${path}.tenants`);
  if (tenants?.has(anyTenant) === false && grantedRoles.has('metrics'))
    throw new ConfigError(
      `${path} sets "tenants" and has the metrics role, but metrics cover all tenants: move the metrics role to a separate entry`,
    );
  if (tenants !== null && grantedRoles.size === 0)
    throw new ConfigError(`${path} sets "tenants", which requires a role`);
  return { roles: grantedRoles, services, ...(writableServices && { writableServices }), ...(tenants && { tenants }) };
}

/** Throws ConfigError. */
export function parseTenants(value: unknown, path: string): ReadonlySet<string> {
  const names = expectList(value, path);
  if (names.length === 0)
    throw new ConfigError(`${path} must be a list of tenants such as ["production"] or ["default"]`);
  const invalidIndex = names.findIndex((name) => name !== anyTenant && !isTenantName(name));
  if (invalidIndex >= 0) throw new ConfigError(`${path}[${invalidIndex}] ${invalidTenantNameMessage}`);
  return new Set(names as string[]);
}

/** Throws ConfigError. */
export function parseRoles(value: unknown, path: string): ReadonlySet<GrantedRole> {
  const names = expectList(value ?? null, path).flatMap((item) =>
    typeof item === 'string' ? item.split(',') : [item],
  );
  const grantedRoles = names.map((item) => roles.find((role) => role === String(item).trim().toLowerCase()));
  if (grantedRoles.includes(undefined))
    throw new ConfigError(`${path} contains an unknown role: valid roles are ${roles.join(', ')}`);
  return new Set(grantedRoles.filter((role) => role !== undefined));
}
