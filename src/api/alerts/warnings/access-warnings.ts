/**
 * Finds the tenants, services and writers of a rule from which no span can come. A warning repeats only names from the
 * rule, and never one from the `--auth` file.
 */
import { anyTenant, defaultTenant, defaultTenants } from '../../../common/tenants.ts';
import type { AuthFile } from '../../../config/auth-file.ts';
import type { GrantedRole, Permissions } from '../../../config/client-roles.ts';
import type { NodeConfig } from '../../../config/node-config.ts';
import type { AlertRule } from '../../../service/alerts/alert-rule.ts';
import { findServices } from '../../auth/tenant-access.ts';
import { listQueryLiterals } from './rule-inputs.ts';

export type AccessConfig = Pick<NodeConfig, 'trustsTenantHeader' | 'oidc' | 'nats' | 'selfTraces'>;

/** `auth` is null without `--auth`. */
export function listAccessWarnings(rule: AlertRule, config: AccessConfig, auth: AuthFile | null): string[] {
  const { tenant } = rule;
  const literals = listQueryLiterals(rule.traces);
  const listRequired = (kind: 'service' | 'writer') =>
    literals.flatMap(({ condition, isNegated }) =>
      condition.kind === kind && !isNegated && condition.test.kind === 'equals' ? [condition.test.text] : [],
    );
  const writerNames = listRequired('writer').filter((name) => name !== '');
  if (auth === null) {
    if (tenant !== defaultTenant && !config.trustsTenantHeader)
      return [`The rule reads tenant ${tenant}, but this node has no tenants. Remove \`tenant\` from the rule.`];
    return writerNames.length > 0
      ? ['The query tests `quorate.writer:`, but spans have a writer only with --auth.']
      : [];
  }
  const clients = [...auth.tokens.values(), ...auth.certificates.values()];
  const grants = [...clients, auth.anonymous, ...(config.oidc === null ? [] : auth.userRules)];
  const hasRole = ({ roles, tenants = defaultTenants }: Permissions, role: GrantedRole): boolean =>
    roles.has(role) && (tenants.has(tenant) || tenants.has(anyTenant));
  // These two sources need no entry in the file.
  const hasNatsIngest = tenant === defaultTenant && config.nats?.ingest != null;
  const services = listRequired('service');
  const readsSelfTraces = tenant === defaultTenant && config.selfTraces === 'self' && services.includes('quorate');
  if (!hasNatsIngest && !readsSelfTraces && !grants.some((grant) => hasRole(grant, 'write')))
    return [
      `The rule reads tenant ${tenant}, to which no client in the --auth file can write. Set \`tenant\` to the tenant of the spans.`,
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
    // A collector that may write to every tenant would otherwise hide a misspelled one.
    ...(grants.some((grant) => hasRole(grant, 'read'))
      ? []
      : [`No client in the --auth file can read tenant ${tenant}, so nobody can list the rule. Check \`tenant\`.`]),
  ];
}
