/** The ranges of entries that a backup lacks between its files. */
import { formatIsoTime } from '../common/format.ts';
import { formatNewBackupHint } from './backup-store.ts';
import type { BackupWriter } from './backup-writer.ts';
import type { BackupGap, BackupState } from './manifest.ts';

/** The gaps that have cost data. */
export const listLossyGaps = ({ gaps }: Pick<BackupState, 'gaps'>): BackupGap[] =>
  gaps.filter(({ cause }) => cause !== 'reports');

export const formatGap = ({
  first,
  last,
  startMs,
  endMs,
  cause,
}: Omit<BackupGap, 'foundAtMs' | 'isAccepted'>): string =>
  `entries ${first} to ${last}, with the spans stored between ${formatIsoTime(startMs)} and ${formatIsoTime(endMs)}, ${cause === 'missing' ? 'are missing, because their files were lost' : 'expired before they were copied'}`;

export const formatGapError = (gaps: readonly BackupGap[], location: string): string =>
  `the backup in ${location} is incomplete: ${gaps.slice(0, 3).map(formatGap).join('; ')}${gaps.length > 3 ? `; and ${gaps.length - 3} more gaps` : ''}. It continues after the gap, and has all deletions and legal holds`;

export const formatDivergence = (location: string): string =>
  `the node belongs to another cluster or was restored to an earlier point; ${formatNewBackupHint(location)}`;

/** Extends the previous gap if the new one continues it. */
export function recordGap(backup: BackupWriter, range: Omit<BackupGap, 'foundAtMs' | 'isAccepted'>): void {
  const { gaps } = backup.state;
  const previous = gaps.find(({ last, cause }) => last + 1 === range.first && cause === range.cause);
  const start = previous && { first: previous.first, startMs: previous.startMs };
  const gap = { ...range, ...start, foundAtMs: Date.now(), isAccepted: false };
  backup.change({ gaps: [...gaps.filter((other) => other !== previous), gap].toSorted((a, b) => a.first - b.first) });
}

/** Records the gaps between files that the manifest did not list. */
export function recordUnknownGaps(backup: BackupWriter): void {
  let previous: { readonly last: number; readonly endTimeMs: number } | undefined;
  for (const page of backup.catalog.pages)
    for (const file of page.getFiles?.() ?? [page]) {
      const first = (previous?.last ?? Infinity) + 1;
      if (
        previous !== undefined &&
        first < file.first &&
        !backup.state.gaps.some((gap) => gap.first <= first && first <= gap.last)
      )
        recordGap(backup, {
          first,
          last: file.first - 1,
          startMs: previous.endTimeMs,
          endMs: file.endTimeMs,
          cause: 'missing',
        });
      previous = file;
    }
}
