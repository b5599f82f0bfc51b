/** The routes that a gateway serves itself: health probes, metrics and the OpenAPI document. */
import type { FastifyInstance } from 'fastify';
import { serveHealthProbes } from '../api/admin/health-routes.ts';
import type { ServerOptions } from '../api/api-options.ts';
import { serveMetrics } from '../api/metrics/metrics-routes.ts';
import { openApiRoute } from '../api/v1/openapi-route.ts';
import type { CellPool } from './cells.ts';
import type { Cell } from './cell.ts';
import { unsupportedReleaseMessage } from './member.ts';

export async function localRoutes(
  server: FastifyInstance,
  { cells, ...options }: ServerOptions & { readonly cells: CellPool },
): Promise<void> {
  // The gateway is ready even without a quorum: it still forwards stale lookups, and the members' 503 tells clients
  // when to retry. If it refuses all members, it is not, so that a rollout keeps the gateways that still work.
  serveHealthProbes(server, () => {
    const respondingMembers = cells.all.flatMap((cell) => cell.respondingMembers);
    if (respondingMembers.some(({ isTooOld }) => !isTooOld)) return { ready: true, waiting: null };
    if (respondingMembers.length > 0) return { ready: false, waiting: unsupportedReleaseMessage };
    const waiting =
      cells.all.map((cell) => cell.outdatedMembersAdvice).find((advice) => advice !== null) ??
      'no cluster member is reachable from this gateway: check that the nodes are running and that --members or --cells has the correct URLs';
    return { ready: false, waiting };
  });

  serveMetrics(server, options, 'gateway', () => registerCellMetrics(cells, options));
  await server.register(openApiRoute, options);
}

function registerCellMetrics(cells: CellPool, { metrics }: Pick<ServerOptions, 'metrics'>): void {
  /** Returns a function that collects one value per member. A member that has left the cluster keeps its last value. */
  const createMemberCollector = (getValue: (member: Cell['members'][number]) => number) => {
    const lastValues: Record<string, number> = {};
    return () => {
      for (const member of cells.all.flatMap(({ knownMembers }) => knownMembers))
        lastValues[member.url] = getValue(member);
      return lastValues;
    };
  };
  metrics.registerLabeledGauge(
    'member',
    'quorate_gateway_member_answers',
    '1 if the member is responding to this gateway, 0 if requests are being routed to other members.',
    createMemberCollector(({ isDown }) => (isDown ? 0 : 1)),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_gateway_member_avoided',
    '1 while this gateway avoids the member because it keeps failing requests, was removed, or has missed a mode switch.',
    createMemberCollector(({ outdatedReason, breakers }) =>
      Number(outdatedReason !== null || breakers.export.isOpen || breakers.read.isOpen),
    ),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_gateway_requests_in_flight',
    'Number of in-flight requests from this gateway to the member.',
    createMemberCollector(({ inFlightCount }) => inFlightCount),
  );
  metrics.registerCounter(
    'quorate_gateway_second_tries_total',
    'Total number of requests retried on a second member after the first one failed.',
    () => cells.all.reduce((sum, cell) => sum + cell.retryCount, 0),
  );
}
