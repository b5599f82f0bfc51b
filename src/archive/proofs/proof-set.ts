/** A proof file holds one proof for each cluster that has spans of the trace: a gateway concatenates those of its cells. */
import type { CheckpointAt } from './checkpoint.ts';
import { scopeHash, spanHash } from './trace-leaves.ts';
import { decodeProof, type ProvenPart, type TraceProof, verifyProof } from './trace-proof.ts';

/** Throws if any proof in the file was changed or cut. */
export const decodeProofs = (file: string): readonly TraceProof[] =>
  file.split(/^(?=quorate-proof )/m).map(decodeProof);

/** Returns the parts of all proofs. Throws if one is invalid, or if they do not belong together. */
export function verifyProofs(
  proofs: readonly TraceProof[],
  checkpoints: readonly CheckpointAt[],
): readonly ProvenPart[] {
  if (new Set(proofs.map(({ traceId }) => traceId.toString('hex'))).size > 1)
    throw new Error('it has proofs of different traces');
  const parts = proofs.map((proof) => verifyProof(proof, checkpoints));
  const epochs = parts.flatMap((own) => [...new Set(own.map(({ epoch }) => epoch))]);
  if (new Set(epochs).size < epochs.length) throw new Error('it has two proofs from the same cluster');
  return parts.flat();
}

/** A retried export can store a span in several files or cells. Each needs it for its hash, but it counts once. */
export const countDistinctSpans = (parts: readonly Pick<ProvenPart, 'scopes'>[]): number =>
  new Set(
    parts.flatMap(({ scopes }) =>
      scopes.flatMap(({ resource, scope, spans }) => {
        const ofScope = scopeHash({ resourceBytes: resource, scopeBytes: scope });
        return spans.map((span) => spanHash(ofScope, span).toString('hex'));
      }),
    ),
  ).size;
