/** What the journal records about the ownership of the archive (rule J8). */
import { getClusterEpoch } from '../store/epoch.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { rangeInName, stemOf } from './file-name.ts';
import { filesOf, keptFiles } from './kept-files.ts';
import type { OwnerClaim } from './location-control.ts';
import type { AdoptedFiles } from './sweep.ts';

/** A cluster changes the archive only while it is `owned`, apart from the take-over itself. */
export type Ownership = 'owned' | 'inherited' | 'taking-over';

export function ownershipOf(entries: readonly JournalEntry[]): Ownership {
  const newest = entries.findLast(({ what }) => what === 'inherit' || what === 'take-over' || what === 'taken-over');
  if (newest?.what === 'inherit') return 'inherited';
  return newest?.what === 'take-over' ? 'taking-over' : 'owned';
}

export const hasNamedFiles = (entries: readonly JournalEntry[]): boolean =>
  entries.some((entry) => filesOf(entry).length > 0);

/** The distinct epochs in these file names. */
export const epochsIn = (names: readonly string[]): readonly string[] => [
  ...new Set(names.flatMap((name) => rangeInName(name)?.epoch ?? [])),
];

export function buildClaim(entries: readonly JournalEntry[], cluster: string): OwnerClaim {
  // Only the owner may write a missing marker.
  if (ownershipOf(entries) !== 'owned') return { cluster, isNew: false, newest: null, epochs: [] };
  const names = entries.flatMap(filesOf).map(({ name }) => name);
  const [newest] = keptFiles(entries).toSorted((a, b) => b.lastMs - a.lastMs);
  return {
    cluster,
    isNew: names.length === 0,
    newest: newest?.name ?? null,
    epochs: [getClusterEpoch(cluster), ...epochsIn(names)],
  };
}

/** Classifies the stems of the files that came from other clusters. `epoch` is that of this cluster. */
export function findAdoptedFiles(entries: readonly JournalEntry[], epoch: string): AdoptedFiles {
  const current = new Map<string, string | null>();
  const spared = new Set<string>();
  if (!entries.some(({ what }) => what === 'take-over')) return { current, spared };
  for (const entry of entries) {
    if (entry.what === 'adopt') for (const name of entry.names) spared.add(stemOf(name));
    for (const { name } of filesOf(entry)) {
      spared.delete(stemOf(name));
      if (entry.what === 'adopt' || rangeInName(name)?.epoch !== epoch) current.set(stemOf(name), null);
    }
  }
  for (const { name } of keptFiles(entries)) if (current.has(stemOf(name))) current.set(stemOf(name), name);
  const skipped = entries.findLast((entry) => entry.what === 'taken-over')?.skipped ?? [];
  for (const { name } of skipped) spared.add(stemOf(name));
  return { current, spared };
}
