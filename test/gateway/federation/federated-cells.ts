/** Real single-node cells behind a gateway's federated routes. */
import Fastify, { type FastifyInstance } from 'fastify';
import { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { sendError } from '../../../src/api/http/error-responses.ts';
import { allowAllAuthorizer, anonymousPrincipal } from '../../../src/api/auth/authorizer.ts';
import { JsonCodec } from '../../../src/api/json/json-codec.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import type { CellTarget } from '../../../src/gateway/federation/cell-client.ts';
import { createStrictClient } from '../../../src/gateway/federation/fan-out.ts';
import {
  createFederationOptions,
  FederatedReads,
  type SharedFederationOptions,
} from '../../../src/gateway/federation/federated-reads.ts';
import { federatedRoutes } from '../../../src/gateway/federation/federated-routes.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { TestNode } from '../../api/test-node.ts';

const logger = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, fatal: () => {} };

export class FederatedCells {
  readonly nodes: readonly TestNode[];
  /** Indexes of the cells whose requests fail. */
  readonly downCells = new Set<number>();
  /** The indexes of the cells that claim to run release 1.2.0. */
  readonly previousReleaseCells = new Set<number>();
  /** Functions that rewrite a cell's response bodies, by cell index. */
  readonly responseTransforms = new Map<number, (body: Buffer) => Buffer>();
  /** Functions that rewrite the paths of the requests to a cell, by cell index. */
  readonly pathTransforms = new Map<number, (path: string) => string | Promise<string>>();
  readonly #server: FastifyInstance;
  readonly #jsonCodec: JsonCodec;

  private constructor(nodes: readonly TestNode[], server: FastifyInstance, json: JsonCodec) {
    this.nodes = nodes;
    this.#server = server;
    this.#jsonCodec = json;
  }

  static async start(count: number): Promise<FederatedCells> {
    return this.fromNodes(await Promise.all(Array.from({ length: count }, () => TestNode.start())));
  }

  static async fromNodes(nodes: readonly TestNode[]): Promise<FederatedCells> {
    const executor = openRealExecutor();
    const json = new JsonCodec({ clock, executor, logger });
    const server = Fastify({ routerOptions: { maxParamLength: 1_000 } });
    const cells = new FederatedCells(nodes, server, json);
    server.setErrorHandler((error, _request, reply) => sendError(reply, error, logger));
    server.decorate('queryOptions', { authorizer: allowAllAuthorizer, logger, maxQueryMs: 600_000 });
    server.decorateRequest('principal');
    server.decorateRequest('span', null);
    server.addHook('onRequest', async (request) => {
      request.principal = allowAllAuthorizer.authorize(request.raw, 'read');
    });
    const targets = nodes.map((node, index): CellTarget => ({
      name: `c${index + 1}`,
      runsPreviousRelease: async () => cells.previousReleaseCells.has(index),
      request: async ({ method, path, body: content, headers, signal = null }) => {
        if (cells.downCells.has(index)) {
          // Fail late, so that the other cells usually respond first.
          await delay(200);
          throw new Error('the cell is down');
        }
        // Like a real gateway, request an uncompressed response, so that its length is known.
        const identityHeaders = { ...headers, 'accept-encoding': 'identity' };
        const request = { method, body: content, headers: identityHeaders, signal };
        const response = await fetch(node.url + ((await cells.pathTransforms.get(index)?.(path)) ?? path), request);
        const statusAndHeaders = { status: response.status, headers: Object.fromEntries(response.headers) };
        const transform = cells.responseTransforms.get(index);
        if (transform !== undefined)
          return { ...statusAndHeaders, body: Readable.from([transform(Buffer.from(await response.arrayBuffer()))]) };
        const body = Readable.fromWeb(response.body ?? new ReadableStream());
        // Like `Member.send`, keep a stream error from becoming an uncaught exception.
        body.on('error', () => undefined);
        return { ...statusAndHeaders, body };
      },
    }));
    await server.register(federatedRoutes, {
      ...createFederationOptions({ clock, codec, executor, cells: () => targets, getLookupTargets: () => targets }),
      json,
      logger,
      metrics: new ServerMetrics(),
      getCredentials: () => ({}),
    });
    await server.listen({ host: '127.0.0.1', port: 0 });
    return cells;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.server.address() as { port: number }).port}`;
  }

  async stop(): Promise<void> {
    await this.#server.close();
    await this.#jsonCodec.close();
    await Promise.all(this.nodes.map((node) => node.stop()));
  }
}

/** Returns the reads of a client without credentials. */
export function createAnonymousReads(options: SharedFederationOptions): FederatedReads {
  const client = createStrictClient(anonymousPrincipal, {}, new AbortController().signal);
  return new FederatedReads({ ...options, client }, null);
}
