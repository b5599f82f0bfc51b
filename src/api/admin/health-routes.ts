/**
 * Health probes. `/livez` succeeds while the process responds. `/readyz` returns 200 if the node can serve writes and
 * linearizable reads, and otherwise 503 with the reason. Proxies and load balancers probe with GET, HEAD or OPTIONS,
 * and many request `/` by default.
 *
 * On a node, `/readyz?cellSummary=CONSISTENCY` returns only whether the cluster has never stored a span, so that a
 * gateway without a token can recognize a new cell. Even a digest would reveal deletions and holds to anyone.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { version, versionHeader } from '../../common/version.ts';
import type { ApiOptions } from '../api-options.ts';
import { publicRoute } from '../auth/authorizer.ts';

/** Marks a node without a leader. In `ap` mode it is still ready, but it may have missed a mode switch or its removal. */
const leaderlessHeader = 'quorate-leaderless';

export interface Readiness {
  readonly ready: boolean;
  /** Why the server is not ready, or null if it is. */
  readonly waiting: string | null;
}

export async function healthRoutes(server: FastifyInstance, options: ApiOptions): Promise<void> {
  server.addHook<{ Querystring: { cellSummary?: unknown } }>('preHandler', async ({ query, routeOptions }, reply) => {
    if (routeOptions.url !== '/readyz') return undefined;
    if (options.cluster.replicaStatus?.leader === null) reply.header(leaderlessHeader, 'true');
    if (query.cellSummary === undefined) return undefined;
    if (query.cellSummary === 'linearizable') await options.cluster.linearize();
    return reply.header('cache-control', 'no-store').send({ isEmpty: options.cluster.isEmpty });
  });
  serveHealthProbes(server, () => {
    const { ready, waiting } = options.cluster.status;
    return { ready, waiting };
  });
}

export function serveHealthProbes(server: FastifyInstance, getReadiness: () => Readiness): void {
  const handleLiveness = async (_request: FastifyRequest, reply: FastifyReply) =>
    reply.header(versionHeader, version).send({ alive: true });
  const handleReadiness = async (_request: FastifyRequest, reply: FastifyReply) => {
    const state = getReadiness();
    return reply.code(state.ready ? 200 : 503).send(state);
  };
  // Fastify adds a HEAD route for each GET route.
  server.get('/livez', publicRoute, handleLiveness).options('/livez', publicRoute, handleLiveness);
  server.get('/readyz', publicRoute, handleReadiness).options('/readyz', publicRoute, handleReadiness);
}

interface ProbeRequest {
  readonly method?: string | undefined;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

/**
 * Returns true for a load balancer's probe of its default path: usually `/`, but `*` for Apache and `/index.html` for
 * Amazon's Classic Load Balancer. Browsers are excluded, so that they reach the web UI.
 */
export const isProbe = ({ method = '', url, headers }: ProbeRequest): boolean =>
  /^(?:\*|\/|\/index\.html)(?:\?|$)/.test(url) &&
  /^(?:GET|HEAD|OPTIONS)$/.test(method) &&
  headers.accept?.includes('text/html') !== true;
