/**
 * `/api/v1/cluster/checkpoint` and `/api/v1/cluster/proofs`: checkpoints and Merkle proofs with which an auditor
 * verifies a trace.
 */
import type { FastifyInstance } from 'fastify';
import { collectIdentities } from '../../archive/proofs/proof-coverage.ts';
import { QuorateError } from '../../common/errors.ts';
import type { StatusOptions } from '../api-options.ts';
import { requireOneTenant } from '../auth/tenant-access.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

export async function proofRoutes(
  server: FastifyInstance,
  { archive, clock, store }: Pick<StatusOptions, 'archive' | 'clock' | 'store'>,
): Promise<void> {
  const serve = createRouter(server, clock);

  serve(routes.getCheckpoint, async () => ({ checkpoint: await archive.prover.createCheckpoint() }));

  serve(routes.proveTrace, async ({ params, principal, request }) => {
    const traceId = Buffer.from(params.traceId, 'hex');
    const { proof, hasSpansWithoutTree, provableFromMs, skippedFiles, ...proven } = await archive.prover.prove(
      traceId,
      requireOneTenant(principal),
    );
    // Read the trace after building the proof, because the trace may have been deleted in the meantime.
    const { trace, release } = await store
      .getScopedReadApi({ services: null, tenants: principal.tenants })
      .read(traceId, null, { contents: 'both' });
    release();
    if (trace === null)
      throw new QuorateError(
        'not-found',
        `trace ${String(request.params['traceId'])} not found: the ID may be wrong, or the trace may have expired or been deleted`,
      );
    const { spanIds, recordHashes } = collectIdentities([trace]);
    const unprovenRecords = recordHashes.difference(proven.recordHashes).size;
    return {
      proof,
      unproven: spanIds.difference(proven.spanIds).size,
      ...(unprovenRecords === 0 ? {} : { unprovenRecords }),
      provableFromMs: hasSpansWithoutTree ? null : provableFromMs,
      ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
    };
  });
}
