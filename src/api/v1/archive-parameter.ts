/** The parameter `archive` of reports, exports and searches. `service/read-sources.ts` applies it. */
import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import type { ArchiveMode } from '../../service/read-sources.ts';
import { gatewayHeader } from '../auth/authorizer.ts';
import { field } from './fields.ts';
import type { RouteField } from './route.ts';

function parseArchiveMode(value: unknown): ArchiveMode {
  if (value === undefined) return 'auto';
  if (value === 'true' || value === 'false') return value === 'true' ? 'always' : 'never';
  throw badRequest('archive must be true or false');
}

/** `details` describes what is particular to the route. */
export const archiveField = (details = ''): RouteField<ArchiveMode> =>
  field(
    z.boolean().optional(),
    `By default, the archive is read too if the time range needs it, which takes longer. \`false\` reads only the log, and \`true\` always includes the archive. ${details}`.trim(),
    parseArchiveMode,
  );

/** For the routes that cannot read the archive. */
export const logOnlyField: RouteField<ArchiveMode> = field(
  z.literal(false).optional(),
  'This route cannot read the archive, so it fails if the time range needs it. `false` accepts a result from the log alone.',
  (value) => {
    if (value === 'true') throw badRequest('this route cannot read the archive: omit archive=true');
    return parseArchiveMode(value);
  },
);

/** A gateway of release 1.2.0 omits the parameter to read only the log, and would drop the candidates of the archive. */
export function applyPreviousArchiveDefault(server: FastifyInstance): void {
  server.addHook('preHandler', async ({ headers, query, routeOptions }) => {
    if (headers[gatewayHeader] === '1' && routeOptions.config.declaration?.query?.['archive'] !== undefined)
      (query as Record<string, unknown>)['archive'] ??= 'false';
  });
}
