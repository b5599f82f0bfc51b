/** Reads the route table of the servers that start in this process, so that a test also covers routes added later. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance } from 'fastify';

export interface BodyRoute {
  readonly method: string;
  /** Each parameter is replaced by a valid trace ID. */
  readonly path: string;
}

/** Returns the result of `start`, and the routes of its servers that can receive a body. */
export async function recordBodyRoutes<Started>(
  start: () => Promise<Started>,
): Promise<{ readonly started: Started; readonly routes: readonly BodyRoute[] }> {
  const { started, routes } = await recordRoutes(start);
  return {
    started,
    routes: routes
      .filter(({ method }) => !['GET', 'HEAD'].includes(method))
      .map(({ method, path }) => ({ method, path })),
  };
}

type RouteWithRole = BodyRoute & { readonly role: string };

/** Returns the result of `start`, and all routes of its servers. */
export async function recordRoutes<Started>(
  start: () => Promise<Started>,
): Promise<{ readonly started: Started; readonly routes: readonly RouteWithRole[] }> {
  const routes: RouteWithRole[] = [];
  const onServer = (message: unknown): void => {
    (message as { readonly fastify: FastifyInstance }).fastify.addHook(
      'onRoute',
      ({ method: methods, url, config }) => {
        for (const method of [methods].flat())
          routes.push({ method, role: config?.role ?? 'open', path: url.replaceAll(/:\w+/g, 'a1'.repeat(16)) });
      },
    );
  };
  subscribe('fastify.initialization', onServer);
  const started = await start().finally(() => unsubscribe('fastify.initialization', onServer));
  return { started, routes };
}
