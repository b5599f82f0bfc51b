/** Serves the OpenAPI document. It is built on the first request, so that its schemas do not slow startup. */
import type { FastifyInstance } from 'fastify';
import type { ApiOptions } from '../api-options.ts';
import { createRouter } from './route.ts';
import { routes } from './routes.ts';

export async function openApiRoute(server: FastifyInstance, { clock }: Pick<ApiOptions, 'clock'>): Promise<void> {
  const serve = createRouter(server, clock);
  let document: Promise<string> | undefined;
  serve(routes.getOpenApiDocument, async (_input, reply) => {
    document ??= import('./openapi.ts').then(({ buildOpenApiDocument }) => JSON.stringify(buildOpenApiDocument()));
    return reply.type('application/json').send(await document);
  });
}
