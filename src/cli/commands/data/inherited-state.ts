/** Formats the messages of `quorate recover` and `quorate restore` about the state that the new cluster inherits. */
import { type InheritedArchive, listInheritedFiles } from '../../offline/inherited-archive.ts';

export const formatCountWithNoun = (count: number, noun: string): string =>
  `${count.toLocaleString('en-GB')} ${noun}${count === 1 ? '' : 's'}`;

/** Returns no lines if there are neither deletions nor an archive. */
export function describePreservedState(archive: InheritedArchive | null, deletionCount: number): readonly string[] {
  const preservedItems = [
    ...(deletionCount === 0 ? [] : [formatCountWithNoun(deletionCount, 'deletion')]),
    ...(archive === null
      ? []
      : [
          formatCountWithNoun(archive.holds.length, 'legal hold'),
          formatCountWithNoun(listInheritedFiles(archive).length, 'archived file'),
        ]),
  ];
  return preservedItems.length === 0 ? [] : [`preserved: ${preservedItems.join(', ')}`];
}

export const takeOverInstructions = `
Start all nodes with the same --archive as before. The new cluster reads the archive, but does not write to it, and keeps all unarchived spans, until you take it over:

  quorate archive take-over
`;
