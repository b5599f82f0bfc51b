/** The roles and the service filter that the `--auth` file grants to a client. */
import { expectList } from './json-file.ts';
import { ConfigError } from './settings.ts';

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
}

/** Throws ConfigError with a message that starts with `path`. */
export function parsePermissions(entry: Readonly<Record<string, unknown>>, path: string): Permissions {
  const { services } = entry;
  const grantedRoles = parseRoles(entry['roles'], `${path}.roles`);
  if (services === undefined) return { roles: grantedRoles, services: null };
  const list = expectList(services, `${path}.services`);
  const names = list.filter((service) => typeof service === 'string');
  if (names.length === 0 || names.length < list.length)
    throw new ConfigError(
      `${path}.services must be a list of service names such as ["cart"]: omit it to allow all services`,
    );
  if (!grantedRoles.has('read')) throw new ConfigError(`${path} sets "services", which requires the read role`);
  return { roles: grantedRoles, services: new Set(names) };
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
