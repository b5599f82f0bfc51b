/** Serves a node's read routes across several cells, by running the same route code against a federated store. */
import type { PriceList } from '../../api/prices/prices.ts';
import { markGaps } from '../../api/query/gap-responses.ts';
import type { PricesResponse } from '../../common/api-types.ts';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { routes } from '../../api/v1/routes.ts';
import { createErrorHandler } from '../../api/http/error-responses.ts';
import type { ApiOptions } from '../../api/api-options.ts';
import { compressResponse } from '../../api/http/compression.ts';
import { registerReadRoutes } from '../../api/node-routes.ts';
import { tempoTraceRoutes } from '../../api/tempo/tempo-routes.ts';
import { createBugError } from '../../common/errors.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import { asNodeId } from '../../raft/types.ts';
import type { QueryService } from '../../service/trace-store.ts';
import { createCancelSignal, createDisconnectSignal } from '../client-signal.ts';
import type { UpstreamHeaders } from '../credentials.ts';
import { CellFanOut, type ClientContext, createStrictClient, listGoneCellGaps } from './fan-out.ts';
import { createFederatedChanges } from './federated-changes.ts';
import { federatedEventRoutes } from './federated-events.ts';
import { federatedMetricRoutes } from './federated-metrics.ts';
import { type ClientOptionsProvider, FederatedReads, type SharedFederationOptions } from './federated-reads.ts';
import { createFederatedQueryChecker } from './query-check.ts';
import { tempoTagRoutes } from './tempo-tags.ts';

export interface FederatedRoutesOptions
  extends Pick<ApiOptions, 'json' | 'logger' | 'metrics'>, SharedFederationOptions {
  /** Returns the credentials to send to the cells on behalf of this client. */
  readonly getCredentials: (request: FastifyRequest) => UpstreamHeaders;
}

export async function federatedRoutes(server: FastifyInstance, options: FederatedRoutesOptions): Promise<void> {
  const clients = new WeakMap<ReadAccess, ClientContext>();
  const getClientOptions: ClientOptionsProvider['getClientOptions'] = (principal) => {
    const client = principal && clients.get(principal);
    if (client == null) throw createBugError('a read across cells has no client');
    return { ...options, client };
  };
  const store: QueryService = {
    id: asNodeId('gateway'),
    ready: true,
    getScopedReadApi: (principal) => new FederatedReads(getClientOptions(principal), principal.services),
    changes: createFederatedChanges({ getClientOptions }),
  };
  server.addHook('onSend', compressResponse);
  server.addHook('onRequest', async (request, reply) => {
    // The principal identifies the request, so it must not be an object that the authorizer reuses.
    request.principal = { ...request.principal };
    clients.set(request.principal, createClientContext(request, reply, options.getCredentials(request)));
    // This also covers the routes that report no freshness, such as event streams, and "not found".
    markGaps(reply, listGoneCellGaps(options));
  });
  server.addHook('onSend', async (request, reply) => {
    // Log indexes are not comparable across cells, so the response has no applied index.
    void reply.removeHeader('quorate-applied-index');
    const client = clients.get(request.principal);
    if (client === undefined) return;
    client.hasSentHeaders = true;
    markGaps(
      reply,
      Array.from(client.missingCells, (cell) => ({ kind: 'cell-unreachable', cell })),
    );
  });
  const routeOptions = {
    ...options,
    store,
    getClientOptions,
    prices: createFederatedPrices({ getClientOptions }),
    checkQuery: createFederatedQueryChecker({ getClientOptions }),
  };
  await registerReadRoutes(server, routeOptions);
  await server.register(federatedEventRoutes, routeOptions);
  await server.register(tempoTraceRoutes, { ...routeOptions, prefix: '/tempo' });
  await server.register(
    async (tempo) => {
      tempo.setErrorHandler(createErrorHandler(options.logger, (message) => message));
      await tempo.register(tempoTagRoutes, routeOptions);
      await tempo.register(federatedMetricRoutes, routeOptions);
    },
    { prefix: '/tempo' },
  );
}

function createClientContext(request: FastifyRequest, reply: FastifyReply, headers: UpstreamHeaders): ClientContext {
  const { query, principal, routeOptions } = request;
  const { consistency, archive } = query as { readonly consistency?: unknown; readonly archive?: unknown };
  const isEventStream = routeOptions.url === routes.followEvents.path || routeOptions.url === routes.tailTraces.path;
  const signal = archive === 'true' ? createCancelSignal(reply) : createDisconnectSignal(reply);
  return {
    ...createStrictClient(principal, headers, signal),
    // An MCP client does not see the header that names the missing cells. An event stream needs a starting position in
    // every cell.
    isPartialAllowed: consistency === 'stale' && routeOptions.url?.endsWith('/mcp') !== true && !isEventStream,
  };
}

/** Combines the `--prices` of all cells. */
const createFederatedPrices = ({ getClientOptions }: ClientOptionsProvider): PriceList => ({
  // Each cell computes the cost of its own calls.
  computeCost: () => null,
  getPrices: (models, { principal = null, provider = null } = {}) =>
    CellFanOut.run(getClientOptions(principal), null, async (fanOut) => {
      const responses = await fanOut.fetchJson<PricesResponse>('/api/v1/prices', { model: models, provider });
      const byModel = new Map(responses.flatMap(({ prices }) => prices).map((price) => [price.model, price]));
      return { prices: [...byModel.values()] };
    }),
});
