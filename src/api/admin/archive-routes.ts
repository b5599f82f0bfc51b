/**
 * `/api/v1/cluster/archive`: skips archive files that cannot be written, verifies files against the log, accepts files
 * that differ from it, and transfers ownership of the archive to a restored cluster.
 */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { maxTimestampNs } from '../../query/time/time-range.ts';
import type { StatusOptions } from '../api-options.ts';
import { resolveAggregationRange } from '../parameters/time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { getActorName } from '../parameters/ticket.ts';

type Options = Pick<StatusOptions, 'archive' | 'clock' | 'cluster'>;

/** The connection is idle while a large file is downloaded or rewritten. */
const socketTimeoutMs = 300_000;

export async function archiveRoutes(server: FastifyInstance, { archive, clock, cluster }: Options): Promise<void> {
  const serve = createRouter(server, clock);

  serve(routes.changeArchive, async ({ body }) => {
    await archive.requestChange(body);
    return archive.status;
  });

  serve(routes.listArchiveFiles, async ({ query: { from, to }, nowMs }) => {
    if (archive.status === null) throw new QuorateError('conflict', 'this cluster has no archive');
    const time = resolveAggregationRange({ from: from ?? 0n, to: to ?? maxTimestampNs + 1n }, nowMs);
    await cluster.linearize();
    return archive.listFiles(time);
  });

  serve(routes.downloadArchiveJournal, async ({ query }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    const journal = await archive.takeOverService.copyJournal();
    return reply.type('application/octet-stream').send(journal);
  });

  serve(routes.previewArchiveTakeOver, async ({ query: { acceptLoss, inPlace } }) =>
    archive.takeOverService.preview({ acceptLoss, inPlace }),
  );

  serve(routes.takeOverArchive, async ({ body, principal }) => {
    await archive.takeOverService.takeOver({ ...body, by: getActorName(principal) });
    return archive.status;
  });

  await server.register(integrityRoutes, { archive, clock, cluster });
}

async function integrityRoutes(server: FastifyInstance, { archive, clock }: Options): Promise<void> {
  const serve = createRouter(server, clock);
  server.addHook('preValidation', async (_request, reply) => {
    reply.raw.setTimeout(socketTimeoutMs);
  });

  serve(routes.verifyArchive, async ({ query }) => archive.integrity.verify(query.after));

  serve(routes.acceptArchiveFile, async ({ body: { name, ticket, sha256, acceptLoss }, request }) => {
    const inspection = await archive.integrity.inspect(name);
    const { file, faults, stored: storedFile } = inspection;
    const outcome = {
      file: file.name,
      recordedSha256: file.sha256,
      sha256: storedFile?.sha256 ?? null,
      ...(acceptLoss && { holds: 'overridden' }),
    };
    request.outcome = { ...outcome, result: 'not accepted' };
    if (sha256 === undefined) return inspection;
    if (faults.length === 0)
      throw new QuorateError('conflict', 'nothing to accept: the file matches its record in the log');
    if (sha256 !== outcome.sha256)
      throw new QuorateError('conflict', 'the file has changed since it was inspected: inspect it again');
    if (archive.status?.awaitsTakeOver === true)
      throw new QuorateError(
        'conflict',
        'this cluster does not own its archive yet: run `quorate archive take-over` first',
      );
    const actor = getActorName(request.principal);
    request.outcome = { ...outcome, result: 'unconfirmed' };
    const replacedBy = await archive.integrity.fileAcceptor.accept({ file, sha256, acceptLoss, ticket, by: actor });
    request.outcome = { ...outcome, result: 'accepted', replacedBy };
    return { ...inspection, replacedBy };
  });
}
