/** Reads the leaves of an archive file's Merkle tree, which are stored at the end of its filter. */
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError, listSkippedFiles } from '../../common/archive-faults.ts';
import { merkleHashSizeBytes, buildMerkleTree } from '../proofs/merkle-tree.ts';
import { toFilterObject, type VerifyingReader } from './verifying-reader.ts';

/**
 * Returns the leaves, including those of deleted traces, or null if the file has no tree. They are verified against the
 * root in the log, so they survive corruption elsewhere in the filter. Rejects with `ArchiveFileError` if the leaves
 * themselves are affected.
 */
export async function readMerkleLeaves(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
): Promise<Uint8Array | null> {
  const { tree, filterBytes } = file;
  if (tree === undefined) return null;
  const chunks: Uint8Array[] = [];
  const fileError = await verifyingReader
    .streamVerified(toFilterObject(file), (chunk) => void chunks.push(chunk))
    .catch((error: unknown) => {
      if (error instanceof ArchiveFileError) return error;
      throw error;
    });
  const leaves = Buffer.concat(chunks).subarray(filterBytes - merkleHashSizeBytes * tree.leaves, filterBytes);
  if (leaves.length === merkleHashSizeBytes * tree.leaves && buildMerkleTree(leaves).root === tree.root) return leaves;
  if (fileError !== undefined) throw fileError;
  return null;
}

/**
 * Returns null if the error reports a permanently lost filter, which must not block a rewrite. Rethrows for a filter
 * that is in cold storage or unreadable, because it may become available again.
 */
export function ignoreLostFilter(error: unknown): null {
  const [fault] = listSkippedFiles(error);
  if (fault === undefined || fault.problem === 'cold' || fault.problem === 'unreadable') throw error;
  return null;
}
