/** Registers the route plugins of a node. The OTLP route is registered in server.ts. */
import type { FastifyInstance } from 'fastify';
import { archiveRoutes } from './admin/archive-routes.ts';
import { checkUpgradeBarrier } from './admin/barrier-check.ts';
import { cellRoutes } from './admin/cell-routes.ts';
import { clusterRoutes } from './admin/cluster-routes.ts';
import { healthRoutes } from './admin/health-routes.ts';
import { holdRoutes } from './admin/hold-routes.ts';
import { proofRoutes } from './admin/proof-routes.ts';
import { backupRoutes } from './admin/backup-routes.ts';
import { alertHistoryRoutes } from './alerts/alert-history-routes.ts';
import { alertRoutes } from './alerts/alert-routes.ts';
import { EventLoopMonitor } from './metrics/loop-delay.ts';
import { metricsRoutes } from './metrics/metrics-routes.ts';
import type { ApiOptions, QueryDeps, StatusOptions } from './api-options.ts';
import { tenantRoutes } from './auth/tenant-routes.ts';
import { compressResponse } from './http/compression.ts';
import { deletionRoutes } from './deletion/deletion-routes.ts';
import { createNodeDeletionBackend } from '../service/deletion/node-deletion-backend.ts';
import { jaegerV1Routes } from './jaeger/v1-routes.ts';
import { jaegerV3Routes } from './jaeger/v3-routes.ts';
import { mcpRoutes } from './mcp/mcp-routes.ts';
import { exportRoutes } from './export/export-routes.ts';
import { aggregateRoutes } from './query/aggregate-routes.ts';
import { changeRoutes } from './query/change-routes.ts';
import { differenceRoutes } from './query/difference-routes.ts';
import { eventRoutes } from './query/event-routes.ts';
import { openApiRoute } from './v1/openapi-route.ts';
import { checkDeletionAndHoldParameters, checkQueryParameters } from './v1/unknown-parameters.ts';
import { checkSubmittedQueries, queryWarningRoutes } from './query/query-warnings.ts';
import { SpanReaderFactory } from './query/span-reader.ts';
import { searchRoutes } from './query/search-routes.ts';
import { statisticsRoutes } from './query/statistics-routes.ts';
import { traceRoutes } from './query/trace-routes.ts';
import { turnRoutes } from './query/turn-routes.ts';
import { usageRoutes } from './query/usage-routes.ts';
import { baselineRoutes } from './query/baseline-routes.ts';
import { createHttpServer, type HttpServer } from './server.ts';
import { tempoRoutes } from './tempo/tempo-routes.ts';
import { uiRoutes } from './ui/ui-routes.ts';
import { zipkinIngestRoutes } from './zipkin/ingest-routes.ts';
import { zipkinRoutes } from './zipkin/zipkin-routes.ts';
import { teamSettingsRoutes } from './ui/team-settings.ts';
import { joinRoutes } from './query/join-routes.ts';
import { applyPreviousArchiveDefault } from './v1/archive-parameter.ts';

/** Creates the HTTP server of a node, without starting to listen. */
export const createServer = (options: ApiOptions): Promise<HttpServer> =>
  createHttpServer(options, async (server) => {
    const loopDelay = new EventLoopMonitor(options.clock);
    server.addHook('onClose', async () => loopDelay.close());
    const statusOptions = { ...options, loopDelay };
    checkUpgradeBarrier(server, options.cluster);
    // The OTLP route is registered earlier and compresses its own responses.
    server.addHook('onSend', compressResponse);
    await server.register(zipkinIngestRoutes, { ...options, prefix: '/zipkin' });
    await registerDataRoutes(server, statusOptions);
    await server.register(healthRoutes, options);
    await server.register(metricsRoutes, statusOptions);
    await server.register(openApiRoute, options);
    await server.register(uiRoutes, options);
    if (options.signInRoutes !== undefined) await server.register(options.signInRoutes, options);
  });

/** Registers the routes for spans and cluster administration. A gateway forwards these to a node. */
export async function registerDataRoutes(server: FastifyInstance, options: StatusOptions): Promise<void> {
  await registerReadRoutes(server, options);
  await server.register(joinRoutes, options);
  await server.register(eventRoutes, options);
  await server.register(tempoRoutes, { ...options, prefix: '/tempo' });
  await server.register(alertRoutes, options);
  await server.register(alertHistoryRoutes, options);
  await server.register(tenantRoutes, options);
  await server.register(teamSettingsRoutes, options);
  await server.register(clusterRoutes, options);
  await server.register(cellRoutes, options);
  await server.register(archiveRoutes, options);
  checkDeletionAndHoldParameters(server);
  await server.register(holdRoutes, options);
  await server.register(proofRoutes, options);
  await server.register(backupRoutes, options);
  const deletionBackend = createNodeDeletionBackend({
    ...options,
    isNamedTenant: (tenant) => options.tenants.isNamed(tenant),
    listSourceWarnings: (traces, client) => options.ruleChecker.listSourceWarnings({ traces }, client),
  });
  await server.register(deletionRoutes, { ...options, deletionBackend });
}

/** Registers the routes that only read traces. A gateway also serves these across several cells. */
export async function registerReadRoutes(
  server: FastifyInstance,
  options: Pick<ApiOptions, 'checkQuery' | 'clock' | 'executor' | 'json' | 'logger' | 'metrics' | 'prices'> &
    Partial<Pick<ApiOptions, 'redaction'>> &
    QueryDeps,
): Promise<void> {
  checkQueryParameters(server);
  applyPreviousArchiveDefault(server);
  checkSubmittedQueries(server, options);
  const readerFactory = new SpanReaderFactory(options);
  await server.register(traceRoutes, options);
  await server.register(searchRoutes, options);
  await server.register(aggregateRoutes, options);
  await server.register(exportRoutes, options);
  await server.register(queryWarningRoutes, options);
  await server.register(statisticsRoutes, options);
  await server.register(differenceRoutes, options);
  await server.register(baselineRoutes, options);
  await server.register(turnRoutes, { ...options, readerFactory });
  await server.register(usageRoutes, options);
  await server.register(changeRoutes, options);
  await server.register(mcpRoutes, { ...options, readerFactory });
  // Grafana's MCP server expects a data source's MCP endpoint under this prefix.
  await server.register(mcpRoutes, { ...options, readerFactory, prefix: '/tempo/api' });
  await server.register(jaegerV1Routes, { ...options, prefix: '/jaeger' });
  await server.register(jaegerV3Routes, { ...options, prefix: '/jaeger/api/v3' });
  await server.register(zipkinRoutes, { ...options, prefix: '/zipkin' });
}
