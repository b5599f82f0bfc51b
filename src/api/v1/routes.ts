/** Every route of /api/v1, by operation ID. */
import { adminRoutes } from './admin-routes.ts';
import { alertRuleRoutes } from './alert-routes.ts';
import { exportRouteDeclarations } from './export-routes.ts';
import { readRoutes } from './read-routes.ts';
import type { Route } from './route.ts';

export const routes = {
  ...readRoutes,
  ...exportRouteDeclarations,
  ...alertRuleRoutes,
  ...adminRoutes,
  getOpenApiDocument: {
    method: 'GET',
    path: '/api/v1/openapi.json',
    summary: 'Get this OpenAPI document',
    role: 'read',
    gateway: 'local',
    audit: { isAudited: false },
    skipsParameterCheck: true,
    response: { description: 'The API of the release that the server runs.', json: 'openApiDocument' },
  },
} as const satisfies Record<string, Route>;
