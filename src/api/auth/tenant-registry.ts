/**
 * The tenants that a server knows, with their ingest rate limits and usage metrics. A tenant is known if the `--auth`
 * file names it, or once it has sent an export. Reads never add a tenant, and there are at most `tenantsMax` besides
 * the default one, so clients cannot create arbitrary series.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { anyTenant, defaultTenant } from '../../common/tenants.ts';
import type { AuthFile } from '../../config/auth-file.ts';
import type { Clock } from '../../platform/clock.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import { TokenBucket } from './token-bucket.ts';

export type TenantConfig = Pick<AuthFile, 'tenants' | 'tenantLimits'>;

/** The counters of one tenant. See `counterDefinitions` for their meaning. */
export interface TenantUsage {
  readonly tenant: string;
  /** Enforces the ingest rate limit, and counts the received bytes and rejected requests. */
  readonly quota: TokenBucket;
  readonly spans: { accepted: number; rejected: number };
  /** OTLP log records. */
  readonly records: { accepted: number; rejected: number };
  storedBytes: number;
  shedExportCount: number;
  queryCount: number;
  lastExportMs: number;
}

const counterDefinitions: Readonly<Record<string, readonly [help: string, read: (usage: TenantUsage) => number]>> = {
  quorate_tenant_received_bytes_total: [
    'Uncompressed bytes received in export requests, by tenant.',
    ({ quota }) => quota.receivedBytes,
  ],
  quorate_tenant_stored_bytes_total: [
    'Bytes that acknowledged exports added to log blocks, before compression and replication, by tenant. Expiry and deletion do not reduce it.',
    ({ storedBytes }) => storedBytes,
  ],
  quorate_tenant_spans_accepted_total: [
    'Spans stored and acknowledged to the client, by tenant.',
    ({ spans }) => spans.accepted,
  ],
  quorate_tenant_spans_rejected_total: [
    'Spans rejected individually and not stored, by tenant.',
    ({ spans }) => spans.rejected,
  ],
  quorate_tenant_log_records_accepted_total: [
    'Log records stored and acknowledged to the client, by tenant.',
    ({ records }) => records.accepted,
  ],
  quorate_tenant_log_records_rejected_total: [
    'Log records rejected individually and not stored, including those that --logs does not cover, by tenant.',
    ({ records }) => records.rejected,
  ],
  quorate_tenant_limited_total: [
    'Export requests rejected because the tenant exceeded its rate limit, by tenant.',
    ({ quota }) => quota.rejectedRequestCount,
  ],
  quorate_tenant_shed_total: [
    'Export requests rejected because the tenant had used up its share of the memory or the queue for exports, by tenant.',
    ({ shedExportCount }) => shedExportCount,
  ],
};

/** Labels the queries of tenants that are not known. It is not a valid tenant name. */
const otherTenantsLabel = '(other)';

export class TenantRegistry {
  readonly #clock: Clock;
  #config: TenantConfig = { tenants: new Set(), tenantLimits: new Map() };
  /** Empty on a server without tenants. Otherwise it includes the default tenant. */
  readonly #usages = new Map<string, TenantUsage>();
  #otherQueryCount = 0;

  constructor({ clock, metrics }: { clock: Clock; metrics: Pick<ServerMetrics, 'registerLabeledCounter'> }) {
    this.#clock = clock;
    const collect = (read: (usage: TenantUsage) => number): Record<string, number> =>
      Object.fromEntries(this.#usages.values().map((usage) => [usage.tenant, read(usage)]));
    for (const [name, [help, read]] of Object.entries(counterDefinitions))
      metrics.registerLabeledCounter('tenant', name, help, () => collect(read));
    metrics.registerLabeledCounter(
      'tenant',
      'quorate_tenant_queries_total',
      `Authorized read requests, by selected tenant. ${otherTenantsLabel} covers the tenants that are not in the --auth file and have sent no export to this server.`,
      () => ({
        ...collect(({ queryCount }) => queryCount),
        [otherTenantsLabel]: this.#config.tenants.has(anyTenant) ? this.#otherQueryCount : null,
      }),
    );
  }

  get hasTenants(): boolean {
    return this.#usages.size > 0;
  }

  /** Whether the `--auth` file names the tenant. */
  isNamed(tenant: string): boolean {
    return this.#config.tenants.has(tenant);
  }

  /** Applies a new configuration. Tenants that remain keep their counters and token buckets. */
  load(config: TenantConfig): void {
    const { tenants } = config;
    this.#config = config;
    if (tenants.size === 0) {
      this.#usages.clear();
      return;
    }
    for (const tenant of [defaultTenant, ...tenants])
      if (tenant !== anyTenant && !this.#usages.has(tenant)) this.#add(tenant);
    const unlisted = this.#getUnlistedUsages().toSorted((a, b) => a.lastExportMs - b.lastExportMs);
    const excessCount = tenants.has(anyTenant) ? Math.max(0, this.#tenantCount - limits.tenantsMax) : unlisted.length;
    for (const { tenant } of unlisted.slice(0, excessCount)) this.#usages.delete(tenant);
    for (const usage of this.#usages.values()) this.#applyLimit(usage);
  }

  /**
   * Returns the usage that an export counts against, or null on a server without tenants. Throws `forbidden` if the
   * tenant is new and there are too many.
   */
  admitExport(tenant = defaultTenant): TenantUsage | null {
    if (this.#usages.size === 0) return null;
    const usage = this.#usages.get(tenant) ?? this.#addUnlisted(tenant);
    usage.lastExportMs = this.#clock.monotonicMs();
    return usage;
  }

  /** Counts a read once for each tenant that it selects. */
  countQuery(tenants: ReadonlySet<string> | undefined): void {
    for (const tenant of tenants ?? []) {
      const usage = this.#usages.get(tenant);
      if (usage === undefined) this.#otherQueryCount += 1;
      else usage.queryCount += 1;
    }
  }

  /** Excludes the default tenant. */
  get #tenantCount(): number {
    return this.#usages.size - 1;
  }

  /** Returns the usage of the tenants that were added by an export and are not named in the `--auth` file. */
  #getUnlistedUsages(): TenantUsage[] {
    return [...this.#usages.values()].filter(
      ({ tenant }) => tenant !== defaultTenant && !this.#config.tenants.has(tenant),
    );
  }

  #addUnlisted(tenant: string): TenantUsage {
    if (this.#tenantCount >= limits.tenantsMax) {
      const cutoffMs = this.#clock.monotonicMs() - limits.tenantIdleMs;
      const idle = this.#getUnlistedUsages().find(({ lastExportMs }) => lastExportMs <= cutoffMs);
      if (idle === undefined)
        throw new QuorateError(
          'forbidden',
          `cannot add tenant "${tenant}", because the limit of ${limits.tenantsMax} tenants has been reached: check the X-Scope-OrgID header, or use an existing tenant`,
          { limit: 'tenantsMax' },
        );
      this.#usages.delete(idle.tenant);
    }
    return this.#add(tenant);
  }

  #add(tenant: string): TenantUsage {
    const usage = {
      tenant,
      quota: new TokenBucket(`tenant "${tenant}"`, this.#clock),
      spans: { accepted: 0, rejected: 0 },
      records: { accepted: 0, rejected: 0 },
      storedBytes: 0,
      shedExportCount: 0,
      queryCount: 0,
      lastExportMs: this.#clock.monotonicMs(),
    };
    this.#applyLimit(usage);
    this.#usages.set(tenant, usage);
    return usage;
  }

  #applyLimit({ tenant, quota }: TenantUsage): void {
    const { tenantLimits } = this.#config;
    quota.limit = tenantLimits.get(tenant) ?? tenantLimits.get(anyTenant) ?? null;
  }
}
