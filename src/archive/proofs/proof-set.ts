/**
 * A proof file holds one proof for each cluster that has spans of the trace. A gateway concatenates the proofs of its
 * cells.
 */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { type Provenance, readProvenance, withoutWriter } from '../../otlp/provenance.ts';
import type { NumberedCheckpoint } from './checkpoint.ts';
import { hashScopeSpans } from './trace-leaves.ts';
import { decodeProof, type ProvenPart, type TraceProof, verifyProof } from './trace-proof.ts';

/** Throws if any proof in the file was modified or truncated. */
export const decodeProofs = (contents: string): readonly TraceProof[] =>
  contents.split(/^(?=quorate-proof )/m).map(decodeProof);

/** Returns the parts of all proofs. Throws if a proof is invalid, or if the proofs do not belong together. */
export function verifyProofs(
  proofs: readonly TraceProof[],
  checkpoints: readonly NumberedCheckpoint[],
): readonly ProvenPart[] {
  if (new Set(proofs.map(({ traceId }) => traceId.toString('hex'))).size > 1)
    throw new Error('it contains proofs for different traces');
  const parts = proofs.map((proof) => verifyProof(proof, checkpoints));
  const epochs = parts.flatMap((proofParts) => [...new Set(proofParts.map(({ epoch }) => epoch))]);
  if (new Set(epochs).size < epochs.length) throw new Error('it contains two proofs from the same cluster');
  if (new Set(listProvenance(parts.flat()).map(({ tenant }) => tenant)).size > 1)
    throw new Error('it contains traces from more than one tenant');
  return parts.flat();
}

/** Returns the tenant and writer of each scope. Skips scopes without spans, because no hash covers them. */
export const listProvenance = (parts: readonly Pick<ProvenPart, 'scopes'>[]): Provenance[] =>
  parts.flatMap(({ scopes }) =>
    scopes.filter(({ spans }) => spans.length > 0).map(({ resource }) => readProvenance({ resourceBytes: resource })),
  );

/**
 * A retried export can store a span in several files or cells. Each part must include the span to match its hash, but
 * it is counted only once, even if the copies have different writers. Log records are not counted.
 */
export const countDistinctSpans = (parts: readonly Pick<ProvenPart, 'scopes'>[]): number =>
  new Set(
    parts
      .flatMap(({ scopes }) => scopes.filter(({ scope }) => !isRecordScope({ scopeBytes: scope })))
      .flatMap((scope) => hashScopeSpans({ ...scope, resource: Buffer.from(withoutWriter(scope.resource)) }))
      .map((hash) => hash.toString('hex')),
  ).size;
