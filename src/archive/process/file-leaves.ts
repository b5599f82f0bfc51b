/** Reads the hash tree of a file of the archive. Its leaves are at the end of the filter. */
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { hashBytes, treeOf } from '../proofs/hash-tree.ts';
import { filterObject, type VerifiedFiles } from './object-store/verified-files.ts';

/**
 * Returns the leaves, including those of deleted traces, or null if the file has no tree. They are verified by the root
 * in the log, so they survive damage elsewhere in the filter. Rejects with `ArchiveFileError` if they do not.
 */
export async function leavesOf(files: VerifiedFiles, file: ArchivedFile): Promise<Uint8Array | null> {
  const { tree, filterBytes } = file;
  if (tree === undefined) return null;
  const pieces: Uint8Array[] = [];
  const fault = await files.copy(filterObject(file), (piece) => void pieces.push(piece)).catch(orFault);
  const leaves = Buffer.concat(pieces).subarray(filterBytes - hashBytes * tree.leaves, filterBytes);
  if (leaves.length === hashBytes * tree.leaves && treeOf(leaves).root === tree.root) return leaves;
  if (fault !== undefined) throw fault;
  return null;
}

function orFault(error: unknown): ArchiveFileError {
  if (error instanceof ArchiveFileError) return error;
  throw error;
}
