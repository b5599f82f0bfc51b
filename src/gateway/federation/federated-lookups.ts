/**
 * Trace lookups through a gateway with a single cluster. In CP mode, any member can serve them, so they are proxied. In
 * AP mode, all members are queried and their responses are merged.
 */
import type { FastifyInstance } from 'fastify';
import { federatedRoutes, type FederatedRoutesOptions } from './federated-routes.ts';

/**
 * The name of a Fastify route constraint that is satisfied while a lookup has several targets. A constrained route then
 * takes precedence over the proxy route with the same path.
 */
const constraintName = 'holders';
const multipleTargets = 'several';

export async function federatedLookupRoutes(server: FastifyInstance, options: FederatedRoutesOptions): Promise<void> {
  server.addConstraintStrategy({
    name: constraintName,
    storage: () => {
      const handlers = new Map<unknown, unknown>();
      return {
        get: (value) => (handlers.get(value) ?? null) as never,
        set: (value, handler) => void handlers.set(value, handler),
      };
    },
    deriveConstraint: () => (options.getLookupTargets().length > 1 ? multipleTargets : undefined),
  });
  server.addHook('onRoute', (route) => {
    // All routes other than trace lookups are proxied in both modes.
    route.constraints = { [constraintName]: /\/:traceId(?:\/logs)?$/.test(route.url) ? multipleTargets : 'never' };
  });
  await server.register(federatedRoutes, options);
}
