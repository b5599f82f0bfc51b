/** `/metrics` in Prometheus text. */
import type { FastifyInstance } from 'fastify';
import { collectDefaultMetrics, Registry } from 'prom-client';
import type { ServerOptions, StatusOptions } from '../api-options.ts';
import { registerNodeMetrics } from './node-metrics.ts';
import { oncePerTurn } from './once-per-turn.ts';

export async function metricsRoutes(server: FastifyInstance, options: StatusOptions): Promise<void> {
  serveMetrics(server, options, 'node', () => registerNodeMetrics(options));
}

/** `register` adds the metrics that only a node has, or only a gateway. */
export function serveMetrics(
  server: FastifyInstance,
  { intake, meters, selfTraces }: ServerOptions,
  who: 'node' | 'gateway',
  register: () => void,
): void {
  const { registry } = meters;
  collectDefaultMetrics({ register: registry });
  register();
  meters.gauge(
    'quorate_admitted_bytes',
    `Bytes of memory reserved for exports in progress; at --admission-bytes-max the ${who} refuses more with 503.`,
    () => intake.admittedBytes,
  );
  // Scrapes at the same time share the text, which takes some milliseconds to make.
  const text = oncePerTurn(() => registry.metrics());
  const openText = oncePerTurn(() => meters.openMetrics());
  server.get('/metrics', { config: { role: 'metrics' } }, async ({ headers }, reply) => {
    // Only a node with --self-traces has exemplars.
    const isOpen = selfTraces !== null && headers.accept?.includes('application/openmetrics-text') === true;
    return isOpen
      ? reply.type(Registry.OPENMETRICS_CONTENT_TYPE).send(await openText())
      : reply.type(registry.contentType).send(await text());
  });
}
