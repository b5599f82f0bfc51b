/** `/api/v1/cluster/archive/…`: verifies the archive's files against the log, and accepts one that differs from it. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { StatusOptions } from '../api-options.ts';
import { givenIn, type Parameters } from '../query/parameters.ts';
import { parseTicket } from './ticket.ts';

const sha256Pattern = /^[\da-f]{64}$/;
/** Nothing is sent while a large file is downloaded or rewritten. */
const socketTimeoutMs = 300_000;

export async function archiveRoutes(
  server: FastifyInstance,
  { archive }: Pick<StatusOptions, 'archive'>,
): Promise<void> {
  server.addHook('preValidation', async ({ principal }: FastifyRequest, reply: FastifyReply) => {
    // File names can contain the IDs of held traces.
    if (principal.services !== null)
      throw new QuorateError(
        'forbidden',
        `${principal.name} may read only some services, and archive files have the spans of all: use another token`,
      );
    reply.raw.setTimeout(socketTimeoutMs);
  });

  server.get<{ Querystring: Parameters }>(
    '/api/v1/cluster/archive/verification',
    { config: { role: 'read', isAudited: false } },
    async ({ query }) => {
      const after = givenIn(query, 'after');
      if (after !== null && !sha256Pattern.test(after))
        throw badRequest('after is not the start of a page: take it from `next` of the previous page');
      return archive.integrity.verify(after);
    },
  );

  server.post(
    '/api/v1/cluster/archive/accept',
    { config: { role: 'admin' }, bodyLimit: limits.adminBodyBytesMax },
    async (request, _reply) => {
      const { name, ticket, sha256 } = parseAcceptance(request.body);
      const inspection = await archive.integrity.inspect(name);
      const { file, faults, stored } = inspection;
      const outcome = { file: file.name, recordedSha256: file.sha256, sha256: stored?.sha256 ?? null };
      request.outcome = { ...outcome, result: 'not accepted' };
      if (sha256 === undefined) return inspection;
      if (faults.length === 0)
        throw new QuorateError('conflict', 'the file matches the log, so there is nothing to accept');
      if (sha256 !== outcome.sha256)
        throw new QuorateError('conflict', 'the file has changed since it was inspected: inspect it again');
      if (archive.status?.awaitsTakeOver === true)
        throw new QuorateError(
          'conflict',
          'this cluster does not own its archive yet: run `quorate archive take-over` first',
        );
      const by = request.principal.name.slice(0, limits.ticketCharactersMax);
      request.outcome = { ...outcome, result: 'unconfirmed' };
      const replacedBy = await archive.integrity.acceptance.accept({ file, sha256, ticket, by });
      request.outcome = { ...outcome, result: 'accepted', replacedBy };
      return { ...inspection, replacedBy };
    },
  );
}

interface AcceptanceRequest {
  readonly name: string;
  readonly ticket: string;
  /** Undefined only inspects the file. Null accepts that it is lost. */
  readonly sha256: string | null | undefined;
}

const bodyShape =
  'the body must be {"file": "NAME", "ticket": "TICKET"} to inspect a file; to accept it, add "accept": {"sha256": "HASH"} with the stored hash, or with null for a lost file';

function parseAcceptance(body: unknown): AcceptanceRequest {
  const { file, ticket, accept, ...others } = (body ?? {}) as Record<string, unknown>;
  if (typeof file !== 'string' || typeof ticket !== 'string' || Object.keys(others).length > 0)
    throw badRequest(bodyShape);
  const request = { name: file, ticket: parseTicket(ticket) };
  if (accept === undefined) return { ...request, sha256: undefined };
  const { sha256, ...rest } = (accept ?? {}) as Record<string, unknown>;
  const isHash = sha256 === null || (typeof sha256 === 'string' && sha256Pattern.test(sha256));
  if (!isHash || Object.keys(rest).length > 0) throw badRequest(bodyShape);
  return { ...request, sha256 };
}
