/** The routes of a node that read traces, over several cells: they are the same code, with another store. */
import type { PriceList } from '../../api/prices/prices.ts';
import type { PricesResponse } from '../../common/api-types.ts';
import { AskedCells, type AskOptions } from './asked-cells.ts';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { createErrorHandler } from '../../api/http/error-responses.ts';
import type { ApiOptions } from '../../api/api-options.ts';
import { compressResponse } from '../../api/http/compression.ts';
import { registerReadRoutes } from '../../api/node-routes.ts';
import { tempoTraceRoutes } from '../../api/tempo/tempo-routes.ts';
import { asNodeId } from '../../raft/types.ts';
import type { QueryService } from '../../service/trace-store.ts';
import { cancelSignal, clientSignal } from '../client-signal.ts';
import { askingFor, type AskingClient } from './asked-cells.ts';
import { joinedChanges } from './joined-changes.ts';
import { joinedEventRoutes } from './joined-events.ts';
import { joinedMetricRoutes } from './joined-metrics.ts';
import { JoinedReads, type JoinOptions } from './joined-reads.ts';
import { tempoTagRoutes } from './tempo-tags.ts';

export interface JoinedRoutesOptions extends Pick<ApiOptions, 'json' | 'logger' | 'meters'>, JoinOptions {
  /** What the gateway shows the cells for this client. */
  readonly credentialsFor: (request: FastifyRequest) => Readonly<Record<string, string>>;
}

export async function joinedRoutes(server: FastifyInstance, options: JoinedRoutesOptions): Promise<void> {
  const store: QueryService = {
    id: asNodeId('gateway'),
    ready: true,
    getScopedReads: (services) => new JoinedReads(options, services),
    changes: joinedChanges(options),
  };
  server.addHook('onSend', compressResponse);
  const clients = new WeakMap<FastifyRequest, AskingClient>();
  server.addHook('onRequest', (request, reply, done) => {
    const client = clientOf(request, reply, options.credentialsFor(request));
    clients.set(request, client);
    askingFor(client, done);
  });
  // The events that bring a body belong to nobody.
  server.addHook('preValidation', (request, _reply, done) => askingFor(clients.get(request) as AskingClient, done));
  server.addHook('onSend', async (request, reply) => {
    // The cells have different logs, so no entry says how far the answer goes.
    void reply.removeHeader('quorate-applied-index');
    const client = clients.get(request);
    if (client === undefined) return;
    client.isTold = true;
    const partial = [reply.getHeader('quorate-partial') ?? [], ...client.missing].flat();
    if (partial.length > 0) void reply.header('quorate-partial', partial.join(', '));
  });
  const routes = { ...options, store, prices: joinedPrices(options) };
  await registerReadRoutes(server, routes);
  await server.register(joinedEventRoutes, routes);
  await server.register(tempoTraceRoutes, { ...routes, prefix: '/tempo' });
  await server.register(
    async (tempo) => {
      tempo.setErrorHandler(createErrorHandler(options.logger, (message) => message));
      await tempo.register(tempoTagRoutes, routes);
      await tempo.register(joinedMetricRoutes, routes);
    },
    { prefix: '/tempo' },
  );
}

function clientOf(
  { query }: FastifyRequest,
  reply: FastifyReply,
  headers: Readonly<Record<string, string>>,
): AskingClient {
  const { consistency, archive } = query as { readonly consistency?: unknown; readonly archive?: unknown };
  return {
    headers,
    takesPartial: consistency === 'stale',
    missing: new Set(),
    isTold: false,
    signal: archive === 'true' ? cancelSignal(reply) : clientSignal(reply),
  };
}

/** Combines the `--prices` of all cells. */
const joinedPrices = (options: AskOptions): PriceList => ({
  // Each cell says what its calls cost.
  computeCost: () => null,
  getPrices: (models) =>
    AskedCells.during(options, null, async (cells) => {
      const answers = await cells.json<PricesResponse>('/api/v1/prices', { model: models });
      const byModel = new Map(answers.flatMap(({ prices }) => prices).map((price) => [price.model, price]));
      return { prices: [...byModel.values()] };
    }),
});
