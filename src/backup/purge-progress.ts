/** The progress of a purge, as ranges of entries with the number of parts that they have been purged of. */
import type { BackupState } from './manifest.ts';

type PurgedRanges = BackupState['purged'];

export const getPurgedParts = (ranges: PurgedRanges, index: number): number =>
  ranges.find(({ through }) => through >= index)?.parts ?? 0;

/** Returns the ranges with a new value for the entries [first, last]. Equal neighbors are merged. */
export function setPurgedParts(
  ranges: PurgedRanges,
  { first, last }: { readonly first: number; readonly last: number },
  parts: number,
): PurgedRanges {
  const updated = [
    ...ranges.filter(({ through }) => through < first - 1),
    ...(first > 1 ? [{ through: first - 1, parts: getPurgedParts(ranges, first - 1) }] : []),
    { through: last, parts },
    ...ranges.filter(({ through }) => through > last),
  ];
  return updated.filter((range, position) => range.parts !== updated[position + 1]?.parts);
}

/** Returns the parts of [first, last] that are purged of fewer than `partCount` parts, furthest behind first. */
export function listUnpurgedRanges(
  ranges: PurgedRanges,
  { first, last }: { readonly first: number; readonly last: number },
  partCount: number,
): { readonly first: number; readonly last: number; readonly parts: number }[] {
  return [...ranges, { through: Infinity, parts: 0 }]
    .map(({ through, parts }, position) => ({
      first: Math.max(first, (ranges[position - 1]?.through ?? 0) + 1),
      last: Math.min(last, through),
      parts,
    }))
    .filter((range) => range.first <= range.last && range.parts < partCount)
    .toSorted((a, b) => a.parts - b.parts);
}
