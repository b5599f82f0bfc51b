/**
 * `/api/v1/cluster/checkpoint` and `/api/v1/cluster/proofs`: checkpoints and Merkle proofs with which an auditor
 * verifies a trace.
 */
import type { FastifyInstance } from 'fastify';
import { collectIdentities } from '../../archive/proofs/proof-coverage.ts';
import { deduplicateFaults } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { type Gap, listFaults, paginate, requireReachableArchive } from '../../common/gaps.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { StatusOptions } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { requireOneTenant } from '../../common/tenants.ts';

/** Returns the identities of a trace's stored spans and log records, or null if it has neither. */
async function readIdentities(reads: Pick<TraceReadApi, 'read'>, traceId: Uint8Array) {
  const [spanKeys, recordHashes] = [new Set<string>(), new Set<string>()];
  const readPage = (after: PageCursor | null) => reads.read(traceId, null, { after, contents: 'both' });
  let gaps: readonly Gap[] = [];
  for await (const page of paginate(readPage)) {
    page.release();
    if (page.trace === null) return null;
    ({ gaps } = page);
    requireReachableArchive(gaps);
    const identities = collectIdentities([page.trace]);
    for (const key of identities.spanKeys) spanKeys.add(key);
    for (const hash of identities.recordHashes) recordHashes.add(hash);
  }
  return { spanKeys, recordHashes, gaps };
}

export async function proofRoutes(
  server: FastifyInstance,
  { archive, clock, store }: Pick<StatusOptions, 'archive' | 'clock' | 'store'>,
): Promise<void> {
  const serve = createRouter(server, clock);

  serve(routes.getCheckpoint, async () => ({ checkpoint: await archive.prover.createCheckpoint() }));

  serve(routes.proveTrace, async ({ params, principal, request }) => {
    const traceId = Buffer.from(params.traceId, 'hex');
    const { proof, hasSpansWithoutTree, provableFromMs, ...proven } = await archive.prover.prove(
      traceId,
      requireOneTenant(principal),
    );
    // Read the trace after building the proof, because the trace may have been deleted in the meantime.
    const stored = await readIdentities(
      store.getScopedReadApi({ services: null, tenants: principal.tenants }),
      traceId,
    );
    if (stored === null)
      throw new QuorateError(
        'not-found',
        `trace ${String(request.params['traceId'])} not found: the ID may be wrong, or the trace may have expired or been deleted`,
      );
    const { spanKeys, recordHashes } = stored;
    const skippedFiles = deduplicateFaults([...proven.skippedFiles, ...listFaults(stored.gaps)]);
    const unprovenRecords = recordHashes.difference(proven.recordHashes).size;
    return {
      proof,
      unproven: spanKeys.difference(proven.spanKeys).size,
      ...(unprovenRecords === 0 ? {} : { unprovenRecords }),
      provableFromMs: hasSpansWithoutTree ? null : provableFromMs,
      ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
    };
  });
}
