/**
 * `/api/v1/cluster/checkpoint` and `/api/v1/cluster/proofs`: checkpoints and Merkle proofs with which an auditor
 * verifies a trace.
 */
import type { FastifyInstance } from 'fastify';
import { collectIdentities } from '../../archive/proofs/proof-coverage.ts';
import { deduplicateFaults, type FileFault } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadApi, TraceReadResult } from '../../service/trace-store.ts';
import type { StatusOptions } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { requireOneTenant } from '../../common/tenants.ts';

/** Returns the identities of a trace's stored spans and log records, or null if it has neither. */
async function readIdentities(reads: Pick<TraceReadApi, 'read'>, traceId: Uint8Array) {
  const [spanKeys, recordHashes] = [new Set<string>(), new Set<string>()];
  const skippedFiles: FileFault[] = [];
  let cursor: PageCursor | null = null;
  do {
    const page: TraceReadResult = await reads.read(traceId, null, { after: cursor, contents: 'both' });
    page.release();
    if (page.trace === null) return null;
    if (page.lacksArchive === true && page.skippedFiles === undefined)
      throw new QuorateError('unavailable', 'the archive is unavailable: retry later');
    const identities = collectIdentities([page.trace]);
    for (const key of identities.spanKeys) spanKeys.add(key);
    for (const hash of identities.recordHashes) recordHashes.add(hash);
    skippedFiles.push(...(page.skippedFiles ?? []));
    cursor = page.next;
  } while (cursor !== null);
  return { spanKeys, recordHashes, skippedFiles };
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
    const skippedFiles = deduplicateFaults([...proven.skippedFiles, ...stored.skippedFiles]);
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
