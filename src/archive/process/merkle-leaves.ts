/** Reads the leaves of an archive file's Merkle tree, which are stored at the end of its filter. */
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { hashBytes, buildMerkleTree } from '../proofs/merkle-tree.ts';
import { toFilterObject, type VerifiedFiles } from './object-store/verified-files.ts';

/**
 * Returns the leaves, including those of deleted traces, or null if the file has no tree. They are verified against the
 * root in the log, so they survive corruption elsewhere in the filter. Rejects with `ArchiveFileError` if the leaves
 * themselves are affected.
 */
export async function readMerkleLeaves(files: VerifiedFiles, file: ArchivedFile): Promise<Uint8Array | null> {
  const { tree, filterBytes } = file;
  if (tree === undefined) return null;
  const chunks: Uint8Array[] = [];
  const fault = await files.copy(toFilterObject(file), (chunk) => void chunks.push(chunk)).catch(catchFileError);
  const leaves = Buffer.concat(chunks).subarray(filterBytes - hashBytes * tree.leaves, filterBytes);
  if (leaves.length === hashBytes * tree.leaves && buildMerkleTree(leaves).root === tree.root) return leaves;
  if (fault !== undefined) throw fault;
  return null;
}

function catchFileError(error: unknown): ArchiveFileError {
  if (error instanceof ArchiveFileError) return error;
  throw error;
}
