/** Rejects the deletions that a member of release 1.2.0 would interpret differently, whichever route then serves them. */
import type { FastifyInstance } from 'fastify';
import { assertSameMeaningInPreviousRelease } from '../api/deletion/previous-release.ts';
import type { RawParameters } from '../api/parameters/parameters.ts';
import { routes } from '../api/v1/routes.ts';
import { versionHeader } from '../common/version.ts';
import type { CellPool } from './cells.ts';
import type { Member } from './member.ts';

const probeTimeoutMs = 2_000;

/** Applies to the routes that are registered afterward. */
export function guardDeletions(server: FastifyInstance, cells: Pick<CellPool, 'all'>): void {
  server.addHook('preHandler', async ({ body, query, routeOptions }) => {
    const { declaration } = routeOptions.config;
    if (declaration !== routes.previewDeletion && declaration !== routes.deleteTraces) return;
    const verdicts = await Promise.all(cells.all.flatMap(({ members }) => members).map(runsPreviousRelease));
    if (verdicts.includes(true))
      assertSameMeaningInPreviousRelease(body, { isVerbatim: (query as RawParameters)['verbatim'] === 'true' });
  });
}

/** A member that rejects the gateway's status requests has no known version, but since 2.0.0 `/livez` names it. */
async function runsPreviousRelease(member: Member): Promise<boolean> {
  if (member.version !== null) return member.version.startsWith('1.');
  if (member.status !== null || !member.hasResponded) return false;
  const request = { method: 'GET', path: '/livez', headers: {}, body: null };
  const response = await member.send(request, AbortSignal.timeout(probeTimeoutMs)).catch(() => null);
  response?.body.resume();
  return response?.status === 200 && response.headers[versionHeader] === undefined;
}
