/** Records every route of the Fastify servers in this process, and the parameters that each handler reads. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { onTestFinished } from 'vitest';

/**
 * Adds lines such as `GET /api/v1/traces ?limit` for servers created during the current test, prefixed with
 * `getPrefix()`.
 */
export function recordRoutes(lines: Set<string>, getPrefix: () => string): void {
  const instrument = (message: unknown): void => {
    const { fastify: server } = message as { fastify: FastifyInstance };
    const prefix = getPrefix();
    const routes: string[] = [];
    server.addHook('onRoute', ({ method, url }) => {
      const methods = [method].flat().filter((verb) => verb !== 'HEAD');
      // A route that is registered for all methods accepts only POST.
      routes.push(...(methods.length > 3 ? ['POST'] : methods).map((verb) => `${prefix}${verb} ${url}`));
    });
    // Some servers are created only to list their routes, and never listen.
    server.addHook('onListen', async () => routes.forEach((route) => lines.add(route)));
    const completedRequests = new WeakSet<FastifyRequest>();
    server.addHook('preHandler', async (request) => {
      const trackReads = (value: unknown, format: (name: string) => string): unknown =>
        typeof value !== 'object' || value === null || Array.isArray(value)
          ? value
          : new Proxy(value, {
              get: (target, name) => {
                const route = `${prefix}${request.method} ${request.routeOptions.url}`;
                if (typeof name === 'string' && !completedRequests.has(request)) lines.add(`${route} ${format(name)}`);
                return Reflect.get(target, name) as unknown;
              },
            });
      request.query = trackReads(request.query, (name) => `?${name}`);
      request.body = trackReads(request.body, (name) => `{${name}}`);
    });
    // Stop recording here, because the audit log reads every parameter afterward.
    server.addHook('onSend', async (request) => void completedRequests.add(request));
  };
  subscribe('fastify.initialization', instrument);
  // Later test files share this process, and their servers must get the real request bodies.
  onTestFinished(() => void unsubscribe('fastify.initialization', instrument));
}
