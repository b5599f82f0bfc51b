/** Real nodes, each a cell of its own, behind the joined routes of a gateway. */
import Fastify, { type FastifyInstance } from 'fastify';
import { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { sendError } from '../../../src/api/http/error-responses.ts';
import { allowAllAuthorizer } from '../../../src/api/auth/authorizer.ts';
import { JsonCodec } from '../../../src/api/json/json-codec.ts';
import { Meters } from '../../../src/api/metrics/meters.ts';
import type { ReadTarget } from '../../../src/gateway/federation/fan-out.ts';
import { createFederationOptions } from '../../../src/gateway/federation/federated-reads.ts';
import { federatedRoutes } from '../../../src/gateway/federation/federated-routes.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { OneNode } from '../../api/one-node.ts';

const silent = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, fatal: () => {} };

export class JoinedCells {
  readonly nodes: readonly OneNode[];
  /** Those that do not answer. */
  readonly silent = new Set<number>();
  /** Changes the answers of a cell. */
  readonly changes = new Map<number, (body: Buffer) => Buffer>();
  readonly #server: FastifyInstance;
  readonly #json: JsonCodec;

  private constructor(nodes: readonly OneNode[], server: FastifyInstance, json: JsonCodec) {
    this.nodes = nodes;
    this.#server = server;
    this.#json = json;
  }

  static async start(count: number): Promise<JoinedCells> {
    return this.of(await Promise.all(Array.from({ length: count }, () => OneNode.start())));
  }

  static async of(nodes: readonly OneNode[]): Promise<JoinedCells> {
    const executor = openRealExecutor();
    const json = new JsonCodec({ clock, executor, logger: silent });
    const server = Fastify({ routerOptions: { maxParamLength: 1_000 } });
    const cells = new JoinedCells(nodes, server, json);
    server.setErrorHandler((error, _request, reply) => sendError(reply, error, silent));
    server.decorateRequest('principal');
    server.decorateRequest('span', null);
    server.addHook('onRequest', async (request) => {
      request.principal = allowAllAuthorizer.authorize(request.raw, 'read');
    });
    const asked = nodes.map((node, at): ReadTarget => ({
      name: `c${at + 1}`,
      request: async ({ path, headers, signal = null }) => {
        if (cells.silent.has(at)) {
          // Mostly, the others have answered by then.
          await delay(200);
          throw new Error('it does not answer');
        }
        // As a gateway asks. Then the length of an answer is known.
        const plain = { ...headers, 'accept-encoding': 'identity' };
        const answer = await fetch(node.url + path, { headers: plain, signal });
        const answered = { status: answer.status, headers: Object.fromEntries(answer.headers) };
        const change = cells.changes.get(at);
        if (change !== undefined)
          return { ...answered, body: Readable.from([change(Buffer.from(await answer.arrayBuffer()))]) };
        const body = Readable.fromWeb(answer.body ?? new ReadableStream());
        // See `Member.send`.
        body.on('error', () => undefined);
        return { ...answered, body };
      },
    }));
    await server.register(federatedRoutes, {
      ...createFederationOptions({ clock, codec, executor, cells: () => asked, lookupTargets: () => asked }),
      json,
      logger: silent,
      meters: new Meters(),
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
    await this.#json.close();
    await Promise.all(this.nodes.map((node) => node.stop()));
  }
}
