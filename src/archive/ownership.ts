/**
 * Derives the ownership of the archive from the journal. An archive has exactly one owner (rule J8 in
 * docs/protocol.md).
 */
import { getClusterEpoch } from '../store/epoch.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { parseFileRange, toStem } from './file-name.ts';
import { foldJournal, memoizeByJournal } from './journal-memo.ts';
import { getAddedFiles, listLiveFiles } from './live-files.ts';
import type { OwnerClaim } from './location-control.ts';
import type { AdoptedFiles } from './sweep.ts';

/** Apart from the take-over itself, a cluster changes the archive only in the state `owned`. */
export type Ownership = 'owned' | 'inherited' | 'taking-over';

export const getOwnership = memoizeByJournal((entries): Ownership => {
  if (listDivergences(entries).some(({ epoch }) => epoch === entries.at(-1)?.epoch)) return 'inherited';
  const latestEntry = entries.findLast(
    ({ what }) => what === 'inherit' || what === 'take-over' || what === 'taken-over',
  );
  if (latestEntry?.what === 'inherit') return 'inherited';
  return latestEntry?.what === 'take-over' ? 'taking-over' : 'owned';
});

/** A cluster that finds itself behind its archive inherits the archive from its own cluster ID (rule J9). */
const listDivergences = memoizeByJournal((entries) =>
  entries
    .filter((entry) => entry.what === 'inherit')
    .filter(({ cluster, epoch }) => getClusterEpoch(cluster) === epoch),
);

export const isBehindArchive = (entries: readonly JournalEntry[], clusterId: string | null): boolean =>
  listDivergences(entries).some(({ cluster }) => cluster === clusterId);

/** Returns the number of files that the last take-over could not adopt. */
export const countUnadoptedFiles = memoizeByJournal(
  (entries): number => entries.findLast((entry) => entry.what === 'taken-over')?.skipped.length ?? 0,
);

export const hasEverListedFiles = (entries: readonly JournalEntry[]): boolean =>
  entries.some((entry) => getAddedFiles(entry).length > 0);

/** Returns the distinct epochs in these file names. */
export const listEpochs = (names: readonly string[]): readonly string[] => [
  ...new Set(names.flatMap((name) => parseFileRange(name)?.epoch ?? [])),
];

const collectEpochs = foldJournal(
  () => new Set<string>(),
  (epochs, entry) => {
    for (const epoch of listEpochs(getAddedFiles(entry).map(({ name }) => name))) epochs.add(epoch);
  },
);

const collectClaimEvidence = memoizeByJournal((entries): Omit<OwnerClaim, 'cluster'> => {
  let newestFile: ArchivedFile | undefined;
  for (const file of listLiveFiles(entries)) if (file.lastMs > (newestFile?.lastMs ?? -Infinity)) newestFile = file;
  const epochs = [...collectEpochs(entries)];
  return { isNew: !hasEverListedFiles(entries), newestFileName: newestFile?.name ?? null, epochs };
});

export function buildClaim(entries: readonly JournalEntry[], clusterId: string): OwnerClaim {
  // Only the owner may write a missing marker, so return a claim that gives no evidence of ownership.
  if (getOwnership(entries) !== 'owned') return { cluster: clusterId, isNew: false, newestFileName: null, epochs: [] };
  const { isNew, newestFileName, epochs } = collectClaimEvidence(entries);
  return { cluster: clusterId, isNew, newestFileName, epochs: [getClusterEpoch(clusterId), ...epochs] };
}

/** Classifies the files that came from other clusters, for the sweep. `epoch` is that of this cluster. */
export function findAdoptedFiles(entries: readonly JournalEntry[], epoch: string): AdoptedFiles {
  const liveNameByStem = new Map<string, string | null>();
  const exemptStems = new Set<string>();
  if (!entries.some(({ what }) => what === 'take-over')) return { liveNameByStem, exemptStems };
  for (const entry of entries) {
    if (entry.what === 'adopt') for (const name of entry.names) exemptStems.add(toStem(name));
    for (const { name } of getAddedFiles(entry)) {
      exemptStems.delete(toStem(name));
      if (entry.what === 'adopt' || parseFileRange(name)?.epoch !== epoch) liveNameByStem.set(toStem(name), null);
    }
  }
  for (const { name } of listLiveFiles(entries))
    if (liveNameByStem.has(toStem(name))) liveNameByStem.set(toStem(name), name);
  const skippedFiles = entries.findLast((entry) => entry.what === 'taken-over')?.skipped ?? [];
  for (const { name } of skippedFiles) exemptStems.add(toStem(name));
  return { liveNameByStem, exemptStems };
}
