/** Merkle tree leaves can be computed for traces and files of any size. */
import { expect, test } from 'vitest';
import { hashLeaf } from '../../../src/archive/proofs/merkle-tree.ts';
import { computeTraceLeaf } from '../../../src/archive/proofs/trace-leaves.ts';

test.each([1, 300_000])('computes the leaf of a trace with %i spans', (spanCount) => {
  const traceId = Buffer.alloc(16, 1);
  const bytes = Buffer.alloc(32 * spanCount);
  const spanHashes = Array.from({ length: spanCount }, (_, span) => {
    bytes.writeUInt32BE(span, 32 * span);
    return bytes.subarray(32 * span, 32 * (span + 1));
  });
  expect(computeTraceLeaf(traceId, spanHashes)).toEqual(hashLeaf(traceId, bytes));
});
