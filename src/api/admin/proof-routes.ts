/** `/api/v1/cluster/checkpoint` and `/api/v1/cluster/proofs`: what an auditor needs to believe a trace. */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { readTrace } from '../../otlp/read-trace.ts';
import type { StatusOptions } from '../api-options.ts';
import { parseTraceId } from '../query/parameters.ts';

export async function proofRoutes(
  server: FastifyInstance,
  { archive, store }: Pick<StatusOptions, 'archive' | 'store'>,
): Promise<void> {
  server.get('/api/v1/cluster/checkpoint', { config: { role: 'admin', isAudited: false } }, async () => ({
    checkpoint: await archive.proofs.checkpoint(),
  }));

  server.get<{ Params: { traceId: string } }>(
    '/api/v1/cluster/proofs/:traceId',
    { config: { role: 'admin', readsSpans: true } },
    async ({ params, principal: { name, services } }) => {
      if (services !== null)
        throw new QuorateError(
          'forbidden',
          `${name} may read only some services, and a proof has the spans of all: use another token`,
        );
      const traceId = Buffer.from(parseTraceId(params.traceId), 'hex');
      const { proof, spanIds, lacksTree, provableFromMs, skippedFiles } = await archive.proofs.prove(traceId);
      // Afterwards: the trace may have been deleted meanwhile.
      const { trace, release } = await store.readsFor(null).read(traceId, null);
      release();
      if (trace === null)
        throw new QuorateError(
          'not-found',
          `no span of trace ${params.traceId} is stored: check the trace id; the trace may also have expired`,
        );
      const unproven = new Set(readTrace(trace).map(({ spanId }) => spanId)).difference(spanIds).size;
      return {
        proof,
        unproven,
        provableFromMs: lacksTree ? null : provableFromMs,
        ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
      };
    },
  );
}
