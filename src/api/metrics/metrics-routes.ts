/** Serves `/metrics` in the Prometheus text format. */
import type { FastifyInstance } from 'fastify';
import { collectDefaultMetrics, Registry } from 'prom-client';
import type { ServerOptions, StatusOptions } from '../api-options.ts';
import { policyConflictMetric, registerNodeMetrics } from './node-metrics.ts';
import { coalescePerTurn } from './coalesce.ts';
import { authenticationSettings } from '../../common/safety-policy.ts';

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
  collectDefaultMetrics({ register: registry });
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
