/** Every route of /api/v1, by operation ID. */
import { adminRoutes } from './admin-routes.ts';
import { readRoutes } from './read-routes.ts';
import type { Route } from './route.ts';

export const routes = { ...readRoutes, ...adminRoutes } as const satisfies Record<string, Route>;
