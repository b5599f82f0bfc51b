/** Formats the messages of `quorate recover` and `quorate restore` about the state that the new cluster inherits. */
import { pluralize } from '../../../common/format.ts';
import type { CarriedState } from '../../../recovery/compliance-state.ts';
import { listInheritedFiles } from '../../../recovery/inherited-archive.ts';
import { listInheritedSettings } from '../../../recovery/inherited-policy.ts';

/** Returns no lines if there are no deletions, no archive and no safety policy. */
export function describePreservedState({ archive, policy = null }: CarriedState, deletionCount: number): string[] {
  const preservedItems = [
    ...(deletionCount === 0 ? [] : [pluralize(deletionCount, 'deletion')]),
    ...(archive === null
      ? []
      : [
          pluralize(archive.holds.length, 'legal hold'),
          pluralize(listInheritedFiles(archive).length, 'archived file'),
        ]),
  ];
  const settings = listInheritedSettings(policy).join(',');
  const policyLine = `safety policy: start the nodes with the same flags, or weaken it with --confirm-policy-change ${settings}`;
  return [
    ...(preservedItems.length === 0 ? [] : [`preserved: ${preservedItems.join(', ')}`]),
    ...(settings === '' ? [] : [policyLine]),
  ];
}

export const takeOverInstructions = `
Start all nodes with the same --archive as before. Until you take over the archive, the new cluster treats it as read-only and keeps all unarchived spans:

  quorate archive take-over
`;
