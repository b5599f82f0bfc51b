/** Selects the archive files that have a Merkle tree, and whose traces can therefore be proven. */
import type { ArchivedFile, ArchiveRecord } from '../../store/log/archive-record.ts';

export type FileWithTree = ArchivedFile & { readonly tree: NonNullable<ArchivedFile['tree']> };

export const hasTree = (file: ArchivedFile): file is FileWithTree => file.tree !== undefined;

export function listProvableFiles(record: ArchiveRecord): readonly FileWithTree[] {
  const files = 'files' in record ? record.files : 'held' in record ? record.held : [];
  return files.filter(hasTree);
}
