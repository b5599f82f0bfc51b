/**
 * Opens what a node's API needs besides the store: metrics, credentials, certificates, the audit log and other
 * configured files. They are opened first, so that an error in one of them fails startup before the node joins its
 * cluster.
 */
import { anyTenant } from '../../common/tenants.ts';
import type { ServerOptions } from '../api-options.ts';
import type { Alerting } from '../alerts/alerting.ts';
import { RuleChecker } from '../alerts/warnings/rule-checker.ts';
import { ClientWarnings } from '../http/client-warnings.ts';
import { ServerMetrics } from '../metrics/server-metrics.ts';
import { openWebhook, type Webhook } from '../changes/webhook.ts';
import { openOutboundClients, type OutboundClients } from '../outbound/outbound-client.ts';
import { type PriceList, FilePriceList } from '../prices/prices.ts';
import { AuditLog } from '../auth/audit.ts';
import { type AuthSetup, openAuth } from '../auth/auth-files.ts';
import { requireRuleTenant } from '../auth/rule-tenants.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { Logger } from '../../common/logger.ts';
import { openCertificates } from '../auth/node-certificates.ts';
import { AuditFile } from '../../platform/real/audit-file.ts';
import type { WatchedFile } from '../watched-file.ts';
import type { QueryRule } from '../../raft/types.ts';
import type { Clock } from '../../platform/clock.ts';
import type { PeerTls } from '../../platform/real/peer-tls.ts';
import { openTeamSettings, type TeamSettingsLookup } from '../ui/team-settings.ts';

export interface ApiResources extends Pick<ServerOptions, 'audit' | 'metrics' | 'tls' | 'warnings'> {
  readonly auth: AuthSetup;
  readonly auditFile: AuditFile | null;
  readonly peerTls: PeerTls | null;
  readonly clients: OutboundClients;
  readonly webhook: Webhook | null;
  readonly alerting: Alerting | null;
  readonly ruleChecker: RuleChecker;
  readonly archiveRules: readonly QueryRule[];
  readonly prices: PriceList | undefined;
  readonly getTeamSettings: TeamSettingsLookup | undefined;
  /** Files that are reloaded while the node runs. The caller starts and stops watching them. */
  readonly watchedFiles: readonly Pick<WatchedFile, 'startWatching' | 'reload' | 'close'>[];
}

export async function openApiResources(config: NodeConfig, clock: Clock, logger: Logger): Promise<ApiResources> {
  const metrics = new ServerMetrics();
  const warnings = new ClientWarnings({ clock, logger });
  const deps = { clock, logger, metrics };
  const auth = await openAuth(config, { ...deps, warnings });
  const auditFile =
    config.audit === null ? null : await AuditFile.open(config.audit, { node: config.id, clock, logger });
  if (auditFile !== null) registerAuditMetrics(auditFile, metrics);
  const audit = new AuditLog({ clock, logger: auditFile ?? logger });
  const { tls, peerTls, files: certificateFiles } = await openCertificates(config, deps);
  const clients = await openOutboundClients(config, logger);
  const webhook =
    config.changeWebhook === null
      ? null
      : await openWebhook(config.changeWebhook, { ...deps, client: clients.external });
  const prices = config.prices === null ? null : await FilePriceList.open(config.prices, deps);
  const teamSettings = config.teamSettings === null ? null : await openTeamSettings(config.teamSettings, deps);
  const ruleChecker = new RuleChecker(config, { clock, getAuthFile: auth.getAuthFile });
  // Loaded on demand, because the YAML parser would slow the start of every node.
  const alerting =
    config.alertRules === null
      ? null
      : await (
          await import('../alerts/alerting.ts')
        ).openAlerting(config.alertRules, config, { ...deps, auth, clients, ruleChecker });
  const { archive } = config;
  auth.addTenantCheck((hasOtherTenants) => {
    for (const { service, tenant = anyTenant } of archive?.keep ?? [])
      requireRuleTenant(`the --archive-keep rule for ${service}`, tenant, hasOtherTenants);
  });
  const archiveRules =
    archive?.rulesFile === undefined
      ? []
      : await (
          await import('../archive/query-rules-file.ts')
        ).loadQueryRules(archive.rulesFile, { ...config, archive }, auth);
  return {
    metrics,
    archiveRules,
    alerting,
    ruleChecker,
    warnings,
    auth,
    audit,
    auditFile,
    tls,
    peerTls,
    clients,
    webhook: webhook?.webhook ?? null,
    prices: prices?.prices,
    getTeamSettings: teamSettings?.lookup,
    watchedFiles: [
      ...certificateFiles,
      prices?.file,
      teamSettings?.file,
      ...auth.files,
      webhook?.file,
      ...(alerting?.files ?? []),
    ].filter((file) => file !== undefined),
  };
}

function registerAuditMetrics(file: AuditFile, metrics: ServerMetrics): void {
  metrics.registerGauge(
    'quorate_audit_failing',
    '1 while the --audit file cannot be written. Requests are still served, and the cause is logged.',
    () => (file.isFailing ? 1 : 0),
  );
  metrics.registerCounter(
    'quorate_audit_lost_lines_total',
    'Audit records dropped because the --audit file was unwritable for too long.',
    () => file.totalDroppedCount,
  );
}
