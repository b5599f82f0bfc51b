/** Formats the messages of `quorate recover` and `quorate restore` about the state that the new cluster inherits. */
import { pluralize } from '../../../common/format.ts';
import { type InheritedArchive, listInheritedFiles } from '../../../recovery/inherited-archive.ts';

/** Returns no lines if there are neither deletions nor an archive. */
export function describePreservedState(archive: InheritedArchive | null, deletionCount: number): readonly string[] {
  const preservedItems = [
    ...(deletionCount === 0 ? [] : [pluralize(deletionCount, 'deletion')]),
    ...(archive === null
      ? []
      : [
          pluralize(archive.holds.length, 'legal hold'),
          pluralize(listInheritedFiles(archive).length, 'archived file'),
        ]),
  ];
  return preservedItems.length === 0 ? [] : [`preserved: ${preservedItems.join(', ')}`];
}

export const takeOverInstructions = `
Start all nodes with the same --archive as before. Until you take over the archive, the new cluster treats it as read-only and keeps all unarchived spans:

  quorate archive take-over
`;
