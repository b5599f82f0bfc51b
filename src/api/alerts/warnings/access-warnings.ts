/**
 * Finds the tenants, services and writers of a rule or a query from which no span can come. A warning repeats only
 * their names, and never one from the `--auth` file.
 */
import { anyTenant, defaultTenant, defaultTenants } from '../../../common/tenants.ts';
import type { AuthFile } from '../../../config/auth-file.ts';
import type { GrantedRole, Permissions } from '../../../config/client-roles.ts';
import type { NodeConfig } from '../../../config/node-config.ts';
import type { TraceCondition } from '../../../query/language/query.ts';
import { findServices } from '../../auth/tenant-access.ts';
import { listQueryLiterals, type Subject } from './rule-inputs.ts';

export type AccessConfig = Pick<NodeConfig, 'oidc' | 'nats' | 'selfTraces'>;

export interface TenantQuery {
  readonly subject: Subject;
  readonly tenant: string;
  readonly traces: TraceCondition;
}

/** Returns the services, writers or tenants that the query asks for by name. */
export const listRequiredNames = (traces: TraceCondition, kind: 'service' | 'writer' | 'tenant'): string[] =>
  listQueryLiterals(traces).flatMap(({ condition, isNegated }) =>
    condition.kind === kind && !isNegated && condition.test.kind === 'equals' ? [condition.test.text] : [],
  );

const hasTenantRole = ({ roles, tenants = defaultTenants }: Permissions, role: GrantedRole, tenant: string): boolean =>
  roles.has(role) && (tenants.has(tenant) || tenants.has(anyTenant));

const listGrants = (config: AccessConfig, auth: AuthFile): Permissions[] => [
  ...auth.tokens.values(),
  ...auth.certificates.values(),
  auth.anonymous,
  ...(config.oidc === null ? [] : auth.userRules),
];

/** A collector that may write to every tenant would otherwise hide a misspelled one. */
const listReaderWarnings = (tenant: string, config: AccessConfig, auth: AuthFile | null): string[] =>
  auth === null || listGrants(config, auth).some((grant) => hasTenantRole(grant, 'read', tenant))
    ? []
    : [`No client in the --auth file can read tenant ${tenant}, so nobody can list the rule. Check \`tenant\`.`];

/** `auth` is null without `--auth`. */
export function listAccessWarnings(query: TenantQuery, config: AccessConfig, auth: AuthFile | null): string[] {
  const { subject, tenant, traces } = query;
  const writerNames = listRequiredNames(traces, 'writer').filter((name) => name !== '');
  if (auth === null)
    return writerNames.length > 0
      ? ['The query tests `quorate.writer:`, but spans have a writer only with --auth.']
      : [];
  const clients = [...auth.tokens.values(), ...auth.certificates.values()];
  const grants = listGrants(config, auth);
  const hasRole = (grant: Permissions, role: GrantedRole): boolean => hasTenantRole(grant, role, tenant);
  // These two sources need no entry in the file.
  const hasNatsIngest = tenant === defaultTenant && config.nats?.ingest != null;
  const services = listRequiredNames(traces, 'service');
  const readsSelfTraces = tenant === defaultTenant && config.selfTraces === 'self' && services.includes('quorate');
  if (!hasNatsIngest && !readsSelfTraces && !grants.some((grant) => hasRole(grant, 'write')))
    return [
      `The ${subject} reads tenant ${tenant}, to which no client in the --auth file can write. ${subject === 'rule' ? 'Set `tenant` to' : 'Select'} the tenant of the spans.`,
    ];
  const writableServices = hasNatsIngest ? null : findServices(grants, 'write', tenant);
  return [
    ...services
      .filter((service) => writableServices?.has(service) === false && !(readsSelfTraces && service === 'quorate'))
      .map(
        (service) =>
          `No client can write spans of the service ${JSON.stringify(service.slice(0, 64))} to tenant ${tenant}. Check "writes" in the --auth file.`,
      ),
    ...writerNames
      .filter((name) => !name.startsWith('user:'))
      .filter((name) => !clients.some((client) => client.name === name && hasRole(client, 'write')))
      .map(
        (name) =>
          `The query tests the writer ${JSON.stringify(name.slice(0, 64))}, but no client of that name can write to tenant ${tenant}.`,
      ),
    ...(subject === 'rule' ? listReaderWarnings(tenant, config, auth) : []),
  ];
}
