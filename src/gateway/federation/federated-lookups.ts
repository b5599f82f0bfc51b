/**
 * Trace lookups through a gateway with a single cluster. In CP mode, any member can serve them, so they are proxied. In
 * AP mode, all members are queried and their responses are merged.
 */
import type { FastifyInstance } from 'fastify';
import { federatedRoutes, type FederatedRoutesOptions } from './federated-routes.ts';

/**
 * The name of a Fastify route constraint that is satisfied unless the cluster itself is the only target of a lookup. A
 * constrained route then takes precedence over the proxy route with the same path.
 */
const constraintName = 'lookupTargets';
const perMemberConstraint = 'per-member';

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
    deriveConstraint: () => (options.getLookupTargets()[0] === options.cells()[0] ? undefined : perMemberConstraint),
  });
  server.addHook('onRoute', (route) => {
    // All routes other than trace lookups are proxied in both modes.
    route.constraints = { [constraintName]: /\/:traceId(?:\/logs)?$/.test(route.url) ? perMemberConstraint : 'never' };
  });
  await server.register(federatedRoutes, options);
}
