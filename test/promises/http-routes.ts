/** Every route of the HTTP servers in this process, and what its handler looks for in a request, as fastify tells it. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { onTestFinished } from 'vitest';

/** Adds lines such as `GET /api/v1/traces ?limit` for servers created during the current test. `whose` stands before them. */
export function followServers(lines: Set<string>, whose: () => string): void {
  const instrument = (message: unknown): void => {
    const { fastify: server } = message as { fastify: FastifyInstance };
    const owner = whose();
    const routes: string[] = [];
    server.addHook('onRoute', ({ method, url }) => {
      const methods = [method].flat().filter((one) => one !== 'HEAD');
      // A route for all methods refuses all but one.
      routes.push(...(methods.length > 3 ? ['POST'] : methods).map((one) => `${owner}${one} ${url}`));
    });
    // Some servers are made only to list their routes.
    server.addHook('onListen', async () => routes.forEach((route) => lines.add(route)));
    const answered = new WeakSet<FastifyRequest>();
    server.addHook('preHandler', async (request) => {
      const noting = (value: unknown, show: (name: string) => string): unknown =>
        typeof value !== 'object' || value === null || Array.isArray(value)
          ? value
          : new Proxy(value, {
              get: (target, name) => {
                const route = `${owner}${request.method} ${request.routeOptions.url}`;
                if (typeof name === 'string' && !answered.has(request)) lines.add(`${route} ${show(name)}`);
                return Reflect.get(target, name) as unknown;
              },
            });
      request.query = noting(request.query, (name) => `?${name}`);
      request.body = noting(request.body, (name) => `{${name}}`);
    });
    // Afterwards the audit looks at every name.
    server.addHook('onSend', async (request) => void answered.add(request));
  };
  subscribe('fastify.initialization', instrument);
  // Later test files share this process, and their servers must get the real request bodies.
  onTestFinished(() => void unsubscribe('fastify.initialization', instrument));
}
