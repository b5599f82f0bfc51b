/** The dependencies that the servers and route plugins receive. */
import type { FastifyPluginAsync } from 'fastify';
import type { Archive } from '../archive/archive.ts';
import type { EdgeTableBuilder } from '../service/edge-table-builder.ts';
import type { DeletionService } from '../service/deletion/deletions.ts';
import type { ClusterAdmin } from '../replication/cluster-admin.ts';
import type { TeamSettings } from '../common/api-types.ts';
import type { ClientLimits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { RedactionRules } from '../otlp/redaction/redaction-rules.ts';
import type { Clock } from '../platform/clock.ts';
import type { Executor } from '../platform/executor.ts';
import type { QueryService, TraceService } from '../service/trace-store.ts';
import type { RuleChecker } from './alerts/warnings/rule-checker.ts';
import type { QueryChecker } from './alerts/warnings/rule-inputs.ts';
import type { AuditLog } from './auth/audit.ts';
import type { ClientWarnings } from './http/client-warnings.ts';
import type { Authorizer } from './auth/authorizer.ts';
import type { HostRules } from './http/host-policy.ts';
import type { ClientTls } from './http/tls.ts';
import type { IngestPipeline } from './otlp/ingest-pipeline.ts';
import type { JsonCodec } from './json/json-codec.ts';
import type { EventLoopMonitor } from './metrics/loop-delay.ts';
import type { ServerMetrics } from './metrics/server-metrics.ts';
import type { PriceList } from './prices/prices.ts';
import type { SelfTracer } from './self-traces/self-traces.ts';
import type { TenantRegistry } from './auth/tenant-registry.ts';

/** Dependencies of the HTTP and gRPC servers, on both a node and a gateway. */
export interface ServerOptions {
  readonly authorizer: Authorizer;
  readonly hasAuthFile?: boolean;
  readonly tenants: Pick<TenantRegistry, 'countQuery' | 'isNamed'>;
  readonly audit: AuditLog;
  /** Null if clients connect without TLS. */
  readonly tls: ClientTls | null;
  readonly ingestPipeline: IngestPipeline;
  readonly metrics: ServerMetrics;
  /** Null if self-tracing is disabled. */
  readonly selfTraces: SelfTracer | null;
  readonly limits: ClientLimits;
  /** Maximum number of connections. It applies separately to the HTTP port and the gRPC port. */
  readonly maxConnections: number;
  /** Returns the maximum age of a new connection. The client then reconnects, possibly to a newly added node. */
  readonly getMaxConnectionAgeMs: () => number;
  /** The upper limit of a query's `timeout`. */
  readonly maxQueryMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Origins of the web pages that may use this node; `*` allows every origin. */
  readonly corsOrigins: readonly string[];
  readonly hostRules: HostRules;
  /** Logs client errors, subject to a rate limit. */
  readonly warnings: ClientWarnings;
  /** The sign-in routes. Undefined if sign-in is not configured. */
  readonly signInRoutes?: FastifyPluginAsync<{ readonly audit: AuditLog }> | undefined;
  /**
   * The bound ports, used in error messages for clients that connect to the wrong port. The values are final once the
   * servers are listening.
   */
  readonly ports: { readonly http: number; readonly grpc: number };
}

/** Dependencies of a node's route plugins. */
export interface ApiOptions extends ServerOptions {
  readonly store: TraceService;
  readonly cluster: ClusterAdmin;
  readonly edgeTables: Pick<EdgeTableBuilder, 'job' | 'pendingCount' | 'readCounts'>;
  readonly archive: Pick<
    Archive,
    | 'status'
    | 'requestChange'
    | 'getPurgeProgress'
    | 'files'
    | 'holds'
    | 'hasUnprotectedSpans'
    | 'dependsOnPreviousOwner'
    | 'indexBytes'
    | 'indexUpdater'
    | 'integrity'
    | 'listFiles'
    | 'latestEntryIndex'
    | 'prover'
    | 'takeOverService'
    | 'loadFiles'
    | 'hasAllSpansSince'
  >;
  readonly deletions: Pick<
    DeletionService,
    'completedDeletions' | 'deleteTraces' | 'getNodeStatuses' | 'listLaggingNodes' | 'prepareSearch'
  >;
  /** The redaction flags of this node, or null if it has none. */
  readonly redaction: RedactionRules | null;
  readonly ruleChecker: Pick<RuleChecker, 'assertEvaluable' | 'listSourceWarnings' | 'listWarnings'>;
  /** Why the `--alert-rules` file was rejected, or null if it was not. Absent without that flag. */
  readonly getRulesProblem?: (() => string | null) | undefined;
  readonly checkQuery: QueryChecker;
  readonly executor: Executor;
  readonly json: JsonCodec;
  /** Token prices of AI models. Undefined without `--prices`. */
  readonly prices?: PriceList | undefined;
  /** Undefined without `--team-settings`. */
  readonly getTeamSettings?: ((tenants: ReadonlySet<string>) => TeamSettings) | undefined;
}

/** The source of trace data for read routes: the local store on a node, or the cells behind a gateway. */
export interface QueryDeps {
  readonly store: QueryService;
}

/** Dependencies of the routes that report the node's status. */
export interface StatusOptions extends ApiOptions {
  readonly loopDelay: EventLoopMonitor;
}
