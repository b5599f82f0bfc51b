/** Rejects the deletions that a member of release 1.2.0 would interpret differently, whichever route then serves them. */
import type { FastifyInstance } from 'fastify';
import { assertSameMeaningInPreviousRelease } from '../api/deletion/previous-release.ts';
import type { RawParameters } from '../api/parameters/parameters.ts';
import { routes } from '../api/v1/routes.ts';
import type { CellPool } from './cells.ts';

/** Applies to the routes that are registered afterward. */
export function guardDeletions(server: FastifyInstance, cells: Pick<CellPool, 'all'>): void {
  server.addHook('preHandler', async ({ body, query, routeOptions }) => {
    const { declaration } = routeOptions.config;
    if (declaration !== routes.previewDeletion && declaration !== routes.deleteTraces) return;
    const verdicts = await Promise.all(cells.all.map((cell) => cell.runsPreviousRelease()));
    if (verdicts.includes(true))
      assertSameMeaningInPreviousRelease(body, { isVerbatim: (query as RawParameters)['verbatim'] === 'true' });
  });
}
