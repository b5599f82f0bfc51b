/** Assembles a node's API on top of an open store: the HTTP and gRPC servers, NATS, alerts and self-tracing. */
import type { ApiOptions } from '../api-options.ts';
import { createGrpcServer } from '../otlp/grpc-server.ts';
import { IngestPipeline } from '../otlp/ingest-pipeline.ts';
import { JsonCodec } from '../json/json-codec.ts';
import { ChangeNotifier } from '../changes/change-notifier.ts';
import { traceLeaderChanges } from '../self-traces/leader-spans.ts';
import { SelfTracer } from '../self-traces/self-traces.ts';
import { createServer } from '../node-routes.ts';
import { createSpanSender } from '../self-traces/span-sender.ts';
import type { NatsConfig } from '../../config/nats-flags.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { Logger } from '../../common/logger.ts';
import type { Redactor } from '../../otlp/redaction/redactor.ts';
import type { Address } from '../../platform/pipe.ts';
import type { Platform } from '../../platform/platform.ts';
import { asNodeId } from '../../raft/types.ts';
import type { EventFeed } from '../../service/events.ts';
import type { TraceStore } from '../../service/trace-store.ts';
import type { ApiResources } from './api-resources.ts';
import { createServerOptions, bindServers } from './servers.ts';
import { withStrictAccessCheck } from '../auth/strict-tenants.ts';
import { withPolicyCheck } from '../auth/policy-check.ts';

export interface NodeApiDeps {
  readonly platform: Pick<Platform, 'clock' | 'executor' | 'random'>;
  readonly logger: Logger;
  readonly resources: ApiResources;
  readonly store: TraceStore;
  readonly redactor: Redactor | null;
}

export interface NodeApi {
  readonly http: Address;
  readonly grpc: Address;
  /** Drains the requests in progress, then closes the servers and the audit log. The store stays open. */
  close(): Promise<void>;
}

/** Resolves once the servers are listening. */
export async function startNodeApi(config: NodeConfig, deps: NodeApiDeps): Promise<NodeApi> {
  const options = createApiOptions(config, deps);
  const { audit, clock, cluster, json, selfTraces } = options;
  const { store } = deps;
  const { alerting, auditFile, webhook } = deps.resources;
  const nats = config.nats === null ? null : await startNats(config.nats, options, store.events);
  const alertOptions = { ...options, changes: store.changes, publisher: store.changePublisher, webhook };
  const alerts = config.watchChanges || webhook !== null ? new ChangeNotifier(alertOptions) : null;
  const servers = { http: await createServer(options), grpc: createGrpcServer(options) };
  alerting?.start(store, options.prices);
  const closeServers = (): Promise<unknown> => {
    alerts?.close();
    alerting?.close();
    webhook?.close();
    return Promise.all([servers.http.close(), servers.grpc.close(), nats?.close()]);
  };
  const addresses = await bindServers(servers, config, options).catch(async (error: unknown) => {
    await closeServers();
    throw error;
  });
  const stopTracingLeaders =
    selfTraces === null ? null : traceLeaderChanges({ id: asNodeId(config.id), clock, cluster, tracer: selfTraces });
  return {
    ...addresses,
    close: async () => {
      await closeServers();
      audit.flush();
      stopTracingLeaders?.();
      selfTraces?.close();
      await Promise.all([json.close(), auditFile?.close()]);
    },
  };
}

function createApiOptions(
  config: NodeConfig,
  { platform, logger, resources, store, redactor }: NodeApiDeps,
): ApiOptions {
  const { clock, executor, random } = platform;
  const { audit, auth, metrics, prices, ruleChecker, tls, warnings } = resources;
  const json = new JsonCodec({ clock, executor, logger });
  if (redactor !== null)
    metrics.registerLabeledCounter(
      'what',
      'quorate_redactions_total',
      'Redactions applied before spans were stored, by type: attributes removed, attributes hashed or card numbers masked.',
      () => redactor.counts,
    );
  const { tenants } = auth;
  const ingestPipeline = new IngestPipeline({ store, json, limits: config.limits, metrics, tenants, warnings });
  ingestPipeline.routingHistory.knownFromMs = clock.nowMs();
  ruleChecker.attach({ cluster: store.cluster, routingHistory: ingestPipeline.routingHistory });
  store.archive.ruleMonitor.listSettingWarnings = (rule) => ruleChecker.listArchiveRuleWarnings(rule);
  const canJoinTraces = (): boolean => config.selfTraces !== 'self' || !tenants.hasTenants;
  const write =
    config.selfTraces === null || config.selfTraces === 'self'
      ? (request: Uint8Array) => store.write(request)
      : createSpanSender(config.selfTraces, resources.clients.internal, logger);
  const selfTraces =
    config.selfTraces === null
      ? null
      : new SelfTracer({ clock, metrics, id: asNodeId(config.id), write, canJoinTraces });
  const serverDeps = { audit, auth, clock, ingestPipeline, logger, metrics, random, selfTraces, tls, warnings };
  const serverOptions = createServerOptions(config, serverDeps);
  return {
    ...serverOptions,
    authorizer: withPolicyCheck(withStrictAccessCheck(serverOptions.authorizer), store.cluster),
    store,
    cluster: store.cluster,
    archive: store.archive,
    edgeTables: store.edgeTables,
    deletions: store.deletions,
    redaction: config.redaction,
    executor,
    json,
    prices,
    ruleChecker,
    getRulesProblem: resources.alerting?.getRulesProblem,
    checkQuery: async (inputs, access) => ruleChecker.listQueryWarnings(inputs, access),
    getTeamSettings: resources.getTeamSettings,
  };
}

/** Few nodes use NATS, so the client library is loaded on demand. */
async function startNats(
  config: NatsConfig,
  { cluster, clock, ingestPipeline, logger, metrics }: ApiOptions,
  events: EventFeed,
): Promise<{ readonly close: () => Promise<unknown> }> {
  const { EventPublisher } = await import('../nats/event-publisher.ts');
  const { ExportConsumer } = await import('../nats/export-consumer.ts');
  const natsOptions = { connectionConfig: config, events, clock, logger };
  const publisher = new EventPublisher({
    ...natsOptions,
    subject: config.subject,
    isLeader: () => cluster.replicaStatus?.role === 'leader',
  });
  metrics.registerGauge(
    'quorate_events_lag_entries',
    'Log entries whose events have not been published to NATS yet. Always 0 on nodes other than the leader.',
    () => publisher.lag,
  );
  const { ingest: subject } = config;
  const consumer = subject === null ? null : new ExportConsumer({ ...natsOptions, ingestPipeline, subject });
  return { close: () => Promise.all([publisher.close(), consumer?.close()]) };
}
