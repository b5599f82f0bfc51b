/**
 * Checks each submitted query against the cluster's settings, before its route runs. The warnings go into a header, and
 * the routes of reports add them to their bodies. A gateway lacks those settings, so it asks its cells, which also
 * reject a comparison with a hashed attribute in the requests that the gateway derives from a query.
 */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { formatWarningHeader } from '../../common/warning-header.ts';
import type { QueryInputs } from '../alerts/warnings/rule-inputs.ts';
import type { ApiOptions } from '../api-options.ts';
import type { RawParameters } from '../parameters/parameters.ts';
import { bindParameters, createRouter, type Route } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { rejectHashedComparisons } from './hashed-comparisons.ts';

declare module 'fastify' {
  interface FastifyRequest {
    /** Null unless the route has `checksQuery`. */
    queryWarnings: readonly string[] | null;
  }
}

/** Applies to the routes that are registered afterward. */
export function checkSubmittedQueries(
  server: FastifyInstance,
  { checkQuery, redaction = null }: Pick<ApiOptions, 'checkQuery'> & Partial<Pick<ApiOptions, 'redaction'>>,
): void {
  server.decorateRequest('queryWarnings', null);
  server.addHook('preHandler', async (request, reply) => {
    const parameters = request.query as RawParameters;
    const { declaration } = request.routeOptions.config;
    if (declaration?.query?.['q'] === undefined) return;
    // A gateway has checked the query that it passes on, and the first page of a search has had the warnings.
    const hasWarnings = declaration.checksQuery === true && !('mergeable' in parameters || 'after' in parameters);
    if (!hasWarnings && redaction === null) return;
    const inputs = readInputs(declaration, parameters);
    const baseline = 'against' in parameters ? readInputs(declaration, { q: parameters['against'] }) : null;
    for (const checked of [inputs, baseline]) if (checked !== null) rejectHashedComparisons(checked, redaction);
    if (!hasWarnings || inputs === null) return;
    request.queryWarnings = await checkQuery(inputs, request.principal);
    void reply.headers(formatWarningHeader(request.queryWarnings));
  });
}

/** Returns null if a parameter is invalid, which the route reports itself. */
function readInputs(route: Route, parameters: RawParameters): QueryInputs | null {
  const [q, measure, by, column, columns] = ['q', 'measure', 'by', 'column', 'columns'].map((name) =>
    Object.hasOwn(route.query ?? {}, name) ? parameters[name] : undefined,
  );
  const listed = typeof columns === 'string' ? columns.split(',') : [];
  const key = [by, column, listed].flat().filter((name) => typeof name === 'string');
  try {
    const query = bindParameters(routes.checkQuery.query, { q, measure, key }, 0);
    return { traces: query.q.traces, measures: query.measure, keys: query.key };
  } catch (error) {
    if (error instanceof QuorateError) return null;
    throw error;
  }
}

/** `GET /api/v1/query-warnings` */
export async function queryWarningRoutes(
  server: FastifyInstance,
  { clock, checkQuery }: Pick<ApiOptions, 'clock' | 'checkQuery'>,
): Promise<void> {
  createRouter(server, clock)(routes.checkQuery, async ({ query, principal }) => ({
    warnings: await checkQuery({ traces: query.q.traces, measures: query.measure, keys: query.key }, principal),
  }));
}
