/** Serves `/metrics` in the Prometheus text format. */
import type { FastifyInstance } from 'fastify';
import { collectDefaultMetrics, type Metric, Registry } from '@prometheus-io/client';
import type { ServerOptions, StatusOptions } from '../api-options.ts';
import { policyConflictMetric, registerNodeMetrics } from './node-metrics.ts';
import { coalescePerTurn } from './coalesce.ts';
import { authenticationSettings } from '../../common/safety-policy.ts';

/**
 * The standard metrics of this process. Their timers and observers cannot be stopped, and would keep the registry of a
 * server, and so the whole server, in memory after it has closed.
 */
const processRegistry = new Registry();

function registerProcessMetrics(registry: Registry): void {
  if (processRegistry.getMetricsAsArray().length === 0)
    collectDefaultMetrics({ register: processRegistry, eventLoopUtilizationTimeout: 1_000 });
  for (const { name } of processRegistry.getMetricsAsArray())
    registry.registerMetric(processRegistry.getSingleMetric(name) as Metric);
}

export async function metricsRoutes(server: FastifyInstance, options: StatusOptions): Promise<void> {
  const { cluster, metrics } = options;
  // Other metrics name tenants and services, so a node that cannot authenticate clients reports only its conflicts.
  server.addHook('preHandler', async (_request, reply) => {
    if (cluster.policy?.getError(authenticationSettings) == null) return undefined;
    const { registry } = metrics;
    return reply.type(registry.contentType).send(`${await registry.getSingleMetricAsString(policyConflictMetric)}\n`);
  });
  serveMetrics(server, options, 'node', () => registerNodeMetrics(options));
}

/** `register` adds the metrics that are specific to a node or a gateway. */
export function serveMetrics(
  server: FastifyInstance,
  { ingestPipeline, metrics, selfTraces }: ServerOptions,
  serverKind: 'node' | 'gateway',
  register: () => void,
): void {
  const { registry } = metrics;
  registerProcessMetrics(registry);
  register();
  metrics.registerGauge(
    'quorate_admitted_bytes',
    `Memory reserved for exports in progress, in bytes. At --admission-bytes-max, the ${serverKind} rejects new exports with status 503.`,
    () => ingestPipeline.admittedBytes,
  );
  // Concurrent scrapes share one rendering, which takes several milliseconds.
  const renderPrometheus = coalescePerTurn(() => registry.metrics());
  const renderOpenMetrics = coalescePerTurn(() => metrics.formatOpenMetrics());
  server.get('/metrics', { config: { role: 'metrics' } }, async ({ headers }, reply) => {
    // Only a node with `--self-traces` has exemplars.
    const useOpenMetrics = selfTraces !== null && headers.accept?.includes('application/openmetrics-text') === true;
    return useOpenMetrics
      ? reply.type(Registry.OPENMETRICS_CONTENT_TYPE).send(await renderOpenMetrics())
      : reply.type(registry.contentType).send(await renderPrometheus());
  });
}
